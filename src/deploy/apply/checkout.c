/* The guard against outdated checkouts (checkout.h). */
#include "deploy/apply/checkout.h"

#include "deploy/apply/conflicts.h"
#include "deploy/apply/copies.h"

#include <errno.h>
#include <unistd.h>

#define LISTED_MAX 12

/* The Helm chart's descriptions are exempt, because a rollback repeats one. */
static bool is_guarded(const struct apply *apply)
{
    return (apply->ssh || !apply->view.chart) &&
           apply->description.recorded[RECORDED_TOKEN].text != NULL;
}

static const char *text_hash_of(const struct description *description, struct arena *arena)
{
    struct facts facts = facts_of_text(description, arena);
    return facts_hash(&facts, FACT_MEMBER, arena);
}

static void know_stamp(struct apply *apply, const char *stamp)
{
    if (stamp[0] != '\0' && stamp[strspn(stamp, "0123456789abcdef")] == '\0' &&
        !lines_have(&apply->checkout.stamps, stamp))
        lines_add(&apply->arena, &apply->checkout.stamps, stamp);
}

/* An invalid description was never applied, and must not block the commit that corrects it. */
static bool read_previous(struct apply *apply, const char *path)
{
    struct description previous;
    char *data = arena_alloc(&apply->round, DESCRIPTION_SIZE_MAX + 1);
    FILE *file = fopen(path, "re");
    size_t size = file != NULL ? fread(data, 1, DESCRIPTION_SIZE_MAX + 1, file) : 0;
    int error = file == NULL || ferror(file) ? errno : 0;
    if (file != NULL)
        fclose(file);
    if (error != 0)
        return text_fail(&apply->why, "--previous: cannot read %s: %s", path, strerror(error));
    if (description_parse(path, bytes_of(data, size), apply->description.serve, &previous,
                          &apply->why)) {
        lines_add(&apply->arena, &apply->checkout.previous, text_hash_of(&previous, &apply->round));
        know_stamp(apply, description_stamp(&previous, &apply->arena));
    } else {
        report_why(apply, "warning: ignoring --previous: ");
    }
    text_cut(&apply->why, 0);
    description_release(&previous);
    return true;
}

bool checkout_read_previous(struct apply *apply, const char *const *paths, size_t count)
{
    bool good = true;
    for (size_t i = 0; good && i < count; i++) {
        good = read_previous(apply, paths[i]);
        arena_reset(&apply->round);
    }
    return good;
}

/* The number of the last entry with the first of those descriptions that has one; 0: none has. */
static uint64_t previous_entry(const struct apply *apply)
{
    const struct history *history = &apply->copies.history;
    for (size_t i = 0; i < apply->checkout.previous.count; i++) {
        for (size_t k = history->entries_count; k-- > 0;) {
            if (strcmp(history->entries[k].text_hash, apply->checkout.previous.of[i]) == 0)
                return history->entries[k].number;
        }
    }
    return 0;
}

/* --- What the record cannot show ------------------------------------------------------------- */

static void add_serious(struct apply *apply, struct findings *found, const char *line)
{
    lines_add(&apply->round, &found->lines, line);
    found->serious = true;
}

static void know_recorded_stamps(struct apply *apply)
{
    for (size_t i = 0; i < apply->copies.history.entries_count; i++)
        know_stamp(apply, apply->copies.history.entries[i].stamp);
}

static bool has_known_member(struct apply *apply, const char *peer_url)
{
    const struct facts *facts = &apply->copies.history.facts;
    const char *end = arena_print(&apply->round, " (%s)", peer_url);
    for (size_t i = 0; i < facts->count; i++) {
        if (facts->of[i].kind == FACT_MEMBER && facts->of[i].from <= apply->checkout.known &&
            strstr(facts->of[i].text, end) != NULL)
            return true;
    }
    return false;
}

/* The record lacks what was changed by hand, so the cluster is compared too. */
static void find_unknown(struct apply *apply, struct findings *found)
{
    const struct plan_view *view = &apply->view;
    const struct lines *known = &apply->checkout.stamps;
    const struct lines stamps = record_lines(apply, "stamp");
    const char *newest = history_newest(&apply->copies.history)->stamp;
    for (size_t i = 0; i < stamps.count; i++)
        know_stamp(apply, stamps.of[i]);
    know_stamp(apply, description_stamp(&apply->description, &apply->round));
    if (!found->settings)
        know_recorded_stamps(apply);
    found->serious |= !plan_has_member(view) && newest[0] != '\0' && !lines_have(known, newest) &&
                      record_lines(apply, "cluster").count > 0;
    for (const struct plan_host *host = view->hosts; host < view->hosts + view->hosts_count;
         host++) {
        if (host->state == HOST_MEMBER && host->stamp[0] != '\0' && !lines_have(known, host->stamp))
            add_serious(apply, found,
                        arena_print(&apply->round,
                                    "replace the settings of %s, which this directory has never "
                                    "applied",
                                    host->name));
    }
    for (size_t i = 0; apply->has_quorum && i < view->members_count; i++) {
        const struct plan_member *member = &view->members[i];
        if (plan_host_of(view, member) == NULL && record_lacks_member(apply, member->peer_url) &&
            !has_known_member(apply, member->peer_url))
            add_serious(
                apply, found,
                arena_print(&apply->round,
                            "leave out the member %s, which this directory has never listed",
                            member->label));
    }
}

/* --- The decision ----------------------------------------------------------------------------- */

/* Sets `known`. Returns the entry that has replaced this description; NULL: there is none, or the
 * checkout names the newest entry, and so reverts on purpose. */
static const struct history_entry *locate(struct apply *apply)
{
    const struct history *history = &apply->copies.history;
    const struct history_entry *newest = history_newest(history);
    const struct history_entry *replacement = NULL;
    const struct lines named = record_lines(apply, CHECKOUT_LINE);
    struct facts own = completed_facts(apply, false);
    const char *hash = facts_hash(&own, FACT_CAS, &apply->round);
    const char *text_hash = facts_hash(&own, FACT_MEMBER, &apply->round);
    /* A former text has been replaced, whatever secrets it comes with. */
    bool same_text = strcmp(text_hash, newest->text_hash) == 0;
    apply->checkout.known = previous_entry(apply);
    for (size_t i = 0; i < history->entries_count; i++) {
        const struct history_entry *entry = &history->entries[i];
        if (lines_have(&named, checkout_entry_name(apply, entry)))
            apply->checkout.known = max_u64(apply->checkout.known, entry->number);
        if (same_text ? strcmp(hash, entry->hash) == 0 : strcmp(text_hash, entry->text_hash) == 0)
            replacement = entry != newest ? entry + 1 : NULL;
    }
    return apply->overwrite || lines_have(&named, checkout_entry_name(apply, newest)) ? NULL
                                                                                      : replacement;
}

static const char *replaced_text(struct apply *apply, const struct history_entry *replacement)
{
    bool same_text = strcmp(text_hash_of(&apply->description, &apply->round),
                            history_newest(&apply->copies.history)->text_hash) == 0;
    return arena_print(&apply->round, "%s replaced by %s at %s",
                       same_text ? "these secrets were" : "this description was",
                       same_text ? "others" : "another", history_time(replacement, &apply->round));
}

static const char *nothing_changed(const struct apply *apply)
{
    return apply->sent ? "Nothing more was changed" : "Nothing was changed";
}

static void describe(struct apply *apply, const struct findings *found)
{
    const struct history_entry *newest = history_newest(&apply->copies.history);
    text_add(&apply->why, "this checkout or its secrets may be outdated.");
    if (newest->number != 0)
        text_print(&apply->why, " The newest description was applied at %s.",
                   history_time(newest, &apply->round));
    text_add(&apply->why, "\nThis run would:");
    for (size_t i = 0; i < found->lines.count && i < LISTED_MAX; i++)
        text_print(&apply->why, "\n  %.200s", found->lines.of[i]);
    if (found->lines.count > LISTED_MAX)
        text_print(&apply->why, "\n  undo %zu more changes", found->lines.count - LISTED_MAX);
}

static bool accepts(struct apply *apply, const struct findings *found)
{
    bool asks = !apply->dry_run && !apply->unattended && isatty(STDIN_FILENO) == 1;
    describe(apply, found);
    if (!asks && !found->serious && !apply->dry_run)
        text_add(&apply->why, "\nContinuing, because it cannot ask for confirmation.");
    if (asks || !found->serious) {
        report_why(apply, "warning: ");
        text_cut(&apply->why, 0);
    }
    if (asks ? report_confirmed() : !found->serious) {
        apply->checkout.confirmed = asks;
        return true;
    }
    return text_fail(&apply->why,
                     "%s%s. If another copy is newer, update this one (git pull) "
                     "and its secrets. Otherwise add --overwrite.%s",
                     asks ? "not confirmed. " : "\n", nothing_changed(apply),
                     asks || !found->settings || apply->checkout.previous.count > 0
                         ? ""
                         : "\nA pipeline that clones afresh can add --previous FILE instead.");
}

bool checkout_allows(struct apply *apply)
{
    struct checkout *checkout = &apply->checkout;
    if (!is_guarded(apply))
        return true;
    const struct history_entry *replacement = locate(apply);
    checkout->confirmed = false;
    text_cut(&apply->why, 0);
    if (checkout_sees_restore(apply) && !apply->restores && !apply->overwrite)
        return text_fail(&apply->why, RESTORE_INTERRUPTED);
    if (replacement != NULL)
        return text_fail(&apply->why,
                         "%s.\n%s. Update this checkout (git pull) and its "
                         "secrets. To go back on purpose, add --overwrite.",
                         replaced_text(apply, replacement), nothing_changed(apply));
    struct findings found = find_conflicts(apply);
    if (apply->restores)
        found.serious = false; /* the restore has a confirmation of its own */
    else if (apply->ssh)
        find_unknown(apply, &found);
    if (!apply->overwrite && (found.lines.count > 0 || found.serious) && !accepts(apply, &found))
        return false;
    if (checkout->confirmed)
        know_recorded_stamps(apply);
    for (size_t i = 0; checkout->confirmed && i < apply->view.hosts_count; i++)
        know_stamp(apply, apply->view.hosts[i].stamp);
    checkout->is_current =
        apply->overwrite || (!found.left && (found.lines.count == 0 || checkout->confirmed));
    checkout->is_allowed = true;
    return true;
}

/* --- In a round ------------------------------------------------------------------------------- */

static bool runs_own_settings(struct apply *apply)
{
    const char *own = description_stamp(&apply->description, &apply->round);
    for (size_t i = 0; i < apply->view.hosts_count; i++) {
        if (apply->view.hosts[i].stamp[0] != '\0' && strcmp(apply->view.hosts[i].stamp, own) != 0)
            return false;
    }
    return true;
}

/* A run that only compares is not refused. It records its description if the cluster has it, as
 * after an install by hand. */
static bool is_only_comparing(struct apply *apply)
{
    const struct history_entry *replacement = locate(apply);
    struct findings found = find_conflicts(apply);
    if (replacement != NULL)
        lines_add(&apply->round, &apply->kept,
                  arena_print(&apply->round, "%s; update this checkout (git pull) and its secrets",
                              replaced_text(apply, replacement)));
    return !apply->overwrite && (replacement != NULL || found.left || found.lines.count > 0 ||
                                 (!apply->sent && (found.unpruned || !runs_own_settings(apply))));
}

enum round checkout_round(struct apply *apply, bool changes, bool records)
{
    if (!is_guarded(apply) || link_is_limited(apply))
        return ROUND_OK;
    enum round read = copies_read_members(apply);
    if (read == ROUND_WAIT) {
        text_cut(&apply->why, 0);
        text_add(&apply->why, "a member to report which description is the newest");
        return ROUND_WAIT;
    }
    apply->checkout.is_allowed &= read == ROUND_OK; /* another run may have come in between */
    if (!apply->checkout.is_allowed) {
        if (!changes && !apply->ssh && is_only_comparing(apply))
            return ROUND_OK;
        const char *waits_for = arena_print(&apply->round, "%s", apply->why.data);
        if (!checkout_allows(apply))
            return ROUND_FAILED;
        text_add(&apply->why, waits_for);
    }
    return !records || checkout_record(apply) ? ROUND_OK : ROUND_FAILED;
}
