/* The guard against outdated checkouts (checkout.h). */
#include "cli/deploy/apply/checkout.h"

#include "cli/deploy/apply/copies.h"

#include <errno.h>
#include <time.h>
#include <unistd.h>

#define NAMED "applied" /* the kind of line in DIR/bootstrapped */
#define NAMED_MAX UINT64_C(1000000000000)
#define LISTED_MAX 12

bool checkout_is_guarded(const struct apply *apply)
{
    return !apply->view.chart && apply->description.recorded[RECORDED_TOKEN].text != NULL;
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
bool checkout_read_previous(struct apply *apply, const char *path)
{
    struct description previous;
    char *data = arena_alloc(&apply->arena, DESCRIPTION_SIZE_MAX + 1);
    FILE *file = fopen(path, "re");
    size_t size = file != NULL ? fread(data, 1, DESCRIPTION_SIZE_MAX + 1, file) : 0;
    int error = file == NULL || ferror(file) ? errno : 0;
    if (file != NULL)
        fclose(file);
    if (error != 0)
        return text_fail(&apply->why, "--previous: cannot read %s: %s", path, strerror(error));
    if (description_parse(path, bytes_of(data, size), &previous, &apply->why)) {
        apply->checkout.previous_hash = text_hash_of(&previous, &apply->arena);
        know_stamp(apply, description_stamp(&previous, &apply->arena));
    } else {
        report_why(apply, "warning: ignoring --previous: ");
    }
    text_cut(&apply->why, 0);
    description_release(&previous);
    return true;
}

/* --- This checkout's facts -------------------------------------------------------------------- */

static void add_password(struct apply *apply, struct facts *facts, const char *user)
{
    char password[PASSWORD_MAX];
    size_t before = apply->why.size;
    facts_add_password(facts, &apply->description, user,
                       secret_read(apply, user, password) ? password : NULL, &apply->arena);
    text_cut(&apply->why, before);
}

static const struct facts *own_facts(struct apply *apply)
{
    struct facts *facts = &apply->checkout.facts;
    if (facts->count > 0)
        return facts;
    *facts = facts_of_text(&apply->description, &apply->arena);
    facts_add_recorded(facts, &apply->description, &apply->arena);
    facts_add_cas(facts, apply->directory, &apply->arena);
    add_password(apply, facts, "root");
    for (size_t i = 0; passwords_user(apply, i) != NULL; i++)
        add_password(apply, facts, passwords_user(apply, i));
    facts_sort(facts);
    return facts;
}

/* The same secret, with any fingerprint, as it holds now. */
static const struct fact *holding_like(const struct facts *facts, const struct fact *secret)
{
    size_t size = fact_subject_size(secret) + strlen(" (");
    for (size_t i = 0; i < facts->count && facts->of[i].kind <= secret->kind; i++) {
        if (facts->of[i].until == 0 && strncmp(facts->of[i].text, secret->text, size) == 0)
            return &facts->of[i];
    }
    return NULL;
}

static bool is_password_of(const struct fact *fact, const char *user)
{
    const char *name = fact->text + strlen("user ");
    return fact->kind == FACT_PASSWORD && strncmp(name, user, strlen(user)) == 0 &&
           name[strlen(user)] == ':';
}

/* Does the cluster have this secret, or get it in this run? */
static bool is_in_effect(const struct apply *apply, const struct fact *secret)
{
    if (secret->kind != FACT_PASSWORD)
        return apply->ssh || apply->overwrite ||
               facts_find(&apply->copies.history.facts, secret->kind, secret->text) == NULL;
    for (size_t i = 0; passwords_user(apply, i) != NULL; i++) {
        if (is_password_of(secret, passwords_user(apply, i)))
            return apply->set_passwords || apply->passwords[i] == PASSWORD_WORKS;
    }
    return apply->has_quorum; /* root has logged in */
}

/* Git does not carry the secrets, so one that is missing is taken from the record. With
 * `in_effect`, so is one that stays unused. */
static struct facts completed_facts(struct apply *apply, bool in_effect)
{
    const struct facts *own = own_facts(apply);
    struct facts facts = {0};
    for (size_t i = 0; i < own->count; i++) {
        const struct fact *fact = &own->of[i];
        const struct fact *holding =
            fact->kind < FACT_MEMBER ? holding_like(&apply->copies.history.facts, fact) : NULL;
        if (strcmp(fact->text + fact_subject_size(fact), " ()") == 0 ||
            (holding != NULL && in_effect && !is_in_effect(apply, fact)))
            fact = holding;
        if (fact != NULL)
            facts_add(&facts, &apply->round, (struct fact){fact->kind, .text = fact->text});
    }
    facts_sort(&facts);
    return facts;
}

/* --- What it would undo ----------------------------------------------------------------------- */

enum conflict {
    CONFLICT_NONE,
    CONFLICT_LEFT,   /* the checkout does not know the change, and this run leaves it alone */
    CONFLICT_UNDONE, /* this run undoes it */
};

static enum conflict undone_if(bool undoes)
{
    return undoes ? CONFLICT_UNDONE : CONFLICT_LEFT;
}

/* apply changes nothing of a user that is not listed. */
static bool lists_owner(struct apply *apply, const struct facts *own, const struct fact *fact)
{
    const char *user =
        arena_print(&apply->round, "%.*s", (int)strcspn(fact->text, ":"), fact->text);
    return facts_find(own, FACT_USER, user) != NULL || is_password_of(fact, ARCHIVER_NAME);
}

/* `fact` is the record's. A secret that returns is suspect even in a current checkout. */
static enum conflict conflict_of(struct apply *apply, const struct facts *own,
                                 const struct fact *fact)
{
    bool has = facts_find(own, fact->kind, fact->text) != NULL;
    bool untracked = fact->kind == FACT_CAS || fact->kind == FACT_PASSWORD;
    uint64_t known = apply->checkout.known;
    bool returns = has && fact->until > (untracked ? 0 : known);
    if (!returns && (has || fact->until != 0 || fact->from <= known))
        return CONFLICT_NONE;
    switch (fact->kind) {
    case FACT_GONE:
        return CONFLICT_NONE;
    case FACT_USER:
        return returns ? CONFLICT_UNDONE : CONFLICT_NONE;
    case FACT_PASSWORD:
        return apply->set_passwords && lists_owner(apply, own, fact) ? CONFLICT_UNDONE
                                                                     : CONFLICT_NONE;
    case FACT_PERMISSION:
        return lists_owner(apply, own, fact) ? undone_if(returns || apply->prune) : CONFLICT_NONE;
    case FACT_MEMBER:
        return undone_if(returns || apply->prune);
    default:
        return undone_if(apply->ssh);
    }
}

struct findings {
    struct lines lines; /* each completes "this run would" */
    bool serious;       /* only a person may accept them */
    bool settings;      /* one is about a setting */
    bool left;          /* CONFLICT_LEFT */
};

static struct findings find_conflicts(struct apply *apply)
{
    const struct facts *recorded = &apply->copies.history.facts;
    struct facts own = completed_facts(apply, true);
    struct findings found = {0};
    for (const struct fact *fact = recorded->of; fact != recorded->of + recorded->count; fact++) {
        enum conflict conflict = conflict_of(apply, &own, fact);
        bool returns = fact->until != 0;
        found.left |= conflict == CONFLICT_LEFT;
        if (conflict != CONFLICT_UNDONE)
            continue;
        const char *verb = fact->kind < FACT_MEMBER
                               ? returns ? "go back to a former version of" : "replace"
                           : returns ? "bring back"
                                     : "take away";
        lines_add(
            &apply->round, &found.lines,
            arena_print(&apply->round, "%s %.*s", verb, (int)fact_subject_size(fact), fact->text));
        found.settings |= fact->kind == FACT_SETTING;
        found.serious |= returns ? fact->kind == FACT_CAS || fact->kind == FACT_ARCHIVE_KEY
                                 : fact->kind == FACT_BALANCER;
    }
    return found;
}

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

/* The record lacks what was changed by hand or by release 0.6, so the cluster is compared too. */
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

static const char *name_of(struct apply *apply, const struct history_entry *entry)
{
    return arena_print(&apply->round, "%" PRIu64 " %s", entry->number, entry->text_hash);
}

/* Sets `known`. Returns the entry that has replaced this description; NULL: there is none, or the
 * checkout names the newest entry, and so reverts on purpose. */
static const struct history_entry *locate(struct apply *apply)
{
    const struct history *history = &apply->copies.history;
    const struct history_entry *newest = history_newest(history);
    const struct history_entry *replacement = NULL;
    const struct lines named = record_lines(apply, NAMED);
    const char *previous = apply->checkout.previous_hash;
    struct facts own = completed_facts(apply, false);
    const char *hash = facts_hash(&own, FACT_CAS, &apply->round);
    for (size_t i = 0; i < history->entries_count; i++) {
        const struct history_entry *entry = &history->entries[i];
        if (lines_have(&named, name_of(apply, entry)) ||
            (previous != NULL && strcmp(previous, entry->text_hash) == 0))
            apply->checkout.known = entry->number;
        if (strcmp(hash, entry->hash) == 0)
            replacement = entry != newest ? entry + 1 : NULL;
    }
    return apply->overwrite || lines_have(&named, name_of(apply, newest)) ? NULL : replacement;
}

static const char *replaced_text(struct apply *apply, const struct history_entry *replacement)
{
    return arena_print(&apply->round,
                       "this description, with these secrets, was replaced by another at %s",
                       history_time(replacement, &apply->round));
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
    if (asks || !found->serious) {
        report_why(apply, "warning: ");
        text_cut(&apply->why, 0);
    }
    if (asks ? report_confirmed() : !found->serious) {
        apply->checkout.confirmed = asks;
        return true;
    }
    return text_fail(&apply->why,
                     "%sNothing was changed. If another copy is newer, update this one (git pull) "
                     "and its secrets. Otherwise add --overwrite.%s",
                     asks ? "not confirmed. " : "\n",
                     asks || apply->checkout.previous_hash != NULL
                         ? ""
                         : "\nA pipeline that clones afresh can add --previous FILE instead.");
}

bool checkout_allows(struct apply *apply)
{
    struct checkout *checkout = &apply->checkout;
    const struct history_entry *replacement = locate(apply);
    text_cut(&apply->why, 0);
    if (replacement != NULL)
        return text_fail(&apply->why,
                         "%s, so nothing was changed.\nUpdate this checkout (git pull) and its "
                         "secrets. To go back to this description, add --overwrite.",
                         replaced_text(apply, replacement));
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

/* --- Hosts that a restore has left out -------------------------------------------------------- */

static bool is_recorded_gone(const struct apply *apply, size_t index)
{
    const struct fact *fact = facts_find(&apply->copies.history.facts, FACT_GONE,
                                         apply->description.members[index].peer_url);
    return fact != NULL && fact->until == 0;
}

bool checkout_trusts_quorum(const struct apply *apply)
{
    bool any_restored = false;
    for (size_t i = 0; apply->has_quorum && i < apply->view.hosts_count; i++) {
        if (!is_recorded_gone(apply, i) && apply->usable[i])
            return true;
        any_restored |= !is_recorded_gone(apply, i);
    }
    return apply->has_quorum && !any_restored;
}

bool checkout_is_gone(const struct apply *apply, size_t index)
{
    if (apply->checkout.is_restored)
        return (apply->gone >> index & 1) != 0;
    const struct plan_member *member = plan_member_of(&apply->view, &apply->view.hosts[index]);
    return is_recorded_gone(apply, index) &&
           !(checkout_trusts_quorum(apply) && member != NULL && member->started);
}

/* --- Recording -------------------------------------------------------------------------------- */

static bool lists_host(const struct apply *apply, const char *peer_url)
{
    for (size_t i = 0; i < apply->description.members_count; i++) {
        if (strcmp(apply->description.members[i].peer_url, peer_url) == 0)
            return true;
    }
    return false;
}

/* Returns whether more has changed than the hash of `own` shows. */
static bool advance_facts(struct apply *apply, const struct facts *own, uint64_t number,
                          struct facts *ret)
{
    const struct facts *recorded = &apply->copies.history.facts;
    bool changed = false;
    *ret = (struct facts){0};
    for (size_t i = 0; i < recorded->count; i++) {
        struct fact fact = recorded->of[i];
        bool has = facts_find(own, fact.kind, fact.text) != NULL;
        bool stays = fact.kind == FACT_GONE
                         ? !lists_host(apply, fact.text)
                         : !apply->overwrite && conflict_of(apply, own, &fact) == CONFLICT_LEFT;
        if (has != (fact.until == 0) && !stays) {
            fact.from = has ? number : fact.from;
            fact.until = has ? 0 : number;
            changed = true;
        }
        facts_add(ret, &apply->round, fact);
    }
    for (const struct fact *fact = own->of; fact != own->of + own->count; fact++) {
        if (facts_find(recorded, fact->kind, fact->text) != NULL)
            continue;
        facts_add(ret, &apply->round, (struct fact){fact->kind, fact->text, number, 0});
        changed |= fact->kind == FACT_GONE;
    }
    return changed;
}

/* The numbers go on even if all copies are lost. */
static uint64_t next_number(struct apply *apply)
{
    const struct lines named = record_lines(apply, NAMED);
    uint64_t highest = max_u64(history_newest(&apply->copies.history)->number, apply->copies.taken);
    for (size_t i = 0; i < named.count; i++) {
        struct reader digits = reader_of(bytes_text(named.of[i]));
        uint64_t number = read_digits(&digits, 10, NAMED_MAX);
        highest = digits.failed ? highest : max_u64(highest, number);
    }
    return min_u64(highest + 1, HISTORY_NUMBER_MAX);
}

static void advance(struct apply *apply)
{
    struct arena *arena = &apply->round;
    const struct history *history = &apply->copies.history;
    const struct history_entry *newest = history_newest(history);
    struct facts own = completed_facts(apply, true);
    struct history next = {.entries_count = history->entries_count + 1};
    const struct history_entry entry = {
        next_number(apply), (uint64_t)time(NULL), facts_hash(&own, FACT_CAS, arena),
        facts_hash(&own, FACT_MEMBER, arena), description_stamp(&apply->description, arena)};
    for (size_t i = 0; i < apply->description.members_count; i++) {
        if (checkout_is_gone(apply, i))
            facts_add(&own, arena,
                      (struct fact){FACT_GONE, .text = apply->description.members[i].peer_url});
    }
    facts_sort(&own);
    bool changed = advance_facts(apply, &own, entry.number, &next.facts);
    if (entry.number == newest->number ||
        (!changed && strcmp(entry.hash, newest->hash) == 0 && apply->copies.taken < newest->number))
        return;
    next.entries = arena_alloc(arena, next.entries_count * sizeof entry);
    for (size_t i = 0; i < next.entries_count; i++)
        next.entries[i] = i < history->entries_count ? history->entries[i] : entry;
    copies_adopt(apply, &next);
}

bool checkout_record(struct apply *apply)
{
    size_t before = apply->why.size;
    if (apply->dry_run)
        return true;
    advance(apply);
    if (apply->has_quorum && !copies_share(apply))
        return false;
    const struct lines named = record_lines(apply, NAMED);
    const char *name = name_of(apply, history_newest(&apply->copies.history));
    if (apply->checkout.is_current && record_lines(apply, "cluster").count > 0 &&
        !lines_have(&named, name))
        (void)record_append(apply, NAMED, name); /* a round warns if the file is read-only */
    text_cut(&apply->why, before);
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
                                 (!apply->sent && !runs_own_settings(apply)));
}

enum round checkout_round(struct apply *apply, bool changes, bool records)
{
    if (!checkout_is_guarded(apply) || link_is_limited(apply))
        return ROUND_OK;
    if (!apply->checkout.is_allowed) {
        if (copies_read_members(apply) != ROUND_OK) {
            text_cut(&apply->why, 0);
            text_add(&apply->why, "a member to report which description is the newest");
            return ROUND_WAIT;
        }
        if (!apply->copies.is_kept) {
            lines_add(&apply->round, &apply->unchecked,
                      "whether this description is the newest, because members before 0.7 do not "
                      "record that; with --ssh, their hosts do");
            return ROUND_OK;
        }
        if (!changes && is_only_comparing(apply))
            return ROUND_OK;
        const char *waits_for = arena_print(&apply->round, "%s", apply->why.data);
        if (!checkout_allows(apply))
            return ROUND_FAILED;
        text_add(&apply->why, waits_for);
    }
    return !records || checkout_record(apply) ? ROUND_OK : ROUND_FAILED;
}
