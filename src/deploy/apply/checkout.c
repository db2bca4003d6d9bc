/* The rule for outdated checkouts (checkout.h). */
#include "deploy/apply/checkout.h"

#include "deploy/apply/copies.h"

#include <errno.h>

/* An invalid description was never applied, and must not block the commit that corrects it. */
static bool read_previous(struct apply *apply, const char *path)
{
    struct description previous;
    const char *text_hash = "";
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
        struct facts facts = facts_of_text(&previous, &apply->round);
        text_hash = facts_hash(&facts, FACT_MEMBER, &apply->round);
    } else {
        report_why(apply, "warning: ignoring --previous: ");
    }
    lines_add(&apply->arena, &apply->checkout.previous, text_hash);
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

/* --- Where a checkout starts ------------------------------------------------------------------ */

static bool was_applied(const struct history *history, const char *text_hash)
{
    for (size_t i = 0; i < history->entries_count; i++) {
        if (strcmp(history->entries[i].text_hash, text_hash) == 0)
            return true;
    }
    return false;
}

/* The first file that was applied counts, because a pipeline can skip commits. */
static bool previous_is_newest(const struct apply *apply)
{
    const struct history *history = &apply->copies.history;
    const struct lines *previous = &apply->checkout.previous;
    for (size_t i = 0; i < previous->count; i++) {
        if (was_applied(history, previous->of[i]))
            return strcmp(previous->of[i], history_newest(history)->text_hash) == 0;
    }
    return false;
}

/* One description can have several entries in a row. In an outage only the hosts' copies are known,
 * which lack the runs without --ssh. The rule applies again once the members answer. */
static bool bootstrapped_has_newest(struct apply *apply)
{
    const struct history *history = &apply->copies.history;
    const struct history_entry *newest = history_newest(history);
    const struct lines named = record_lines(apply, APPLIED_LINE);
    for (size_t i = history->entries_count;
         i-- > 0 && strcmp(history->entries[i].hash, newest->hash) == 0;) {
        if (lines_have(&named, checkout_entry_name(apply, &history->entries[i])))
            return true;
    }
    return !apply->has_quorum && checkout_highest_named(apply) > newest->number;
}

/* Git does not carry these secrets, so only their fingerprints show that they are outdated. */
static const struct fact *replaced_secret(const struct apply *apply, const struct facts *own)
{
    const struct facts *recorded = &apply->copies.history.facts;
    const struct facts *secrets = &apply->checkout.secrets;
    for (size_t i = 0; i < secrets->count; i++) {
        const struct fact *fact = &secrets->of[i];
        const struct fact *same = facts_find(recorded, fact->kind, fact->text);
        bool is_set = facts_find(own, fact->kind, fact->text) != NULL &&
                      (fact->kind == FACT_CAS || apply->set_passwords);
        if (is_set && (same != NULL ? same->until != 0 : fact->is_doubtful) &&
            facts_holding_like(recorded, fact) != NULL)
            return fact;
    }
    return NULL;
}

static bool is_newest(struct apply *apply, const struct facts *own)
{
    return strcmp(facts_hash(own, FACT_CAS, &apply->round),
                  history_newest(&apply->copies.history)->hash) == 0;
}

/* The Helm chart is exempt, because its rollbacks repeat descriptions. */
static bool is_exempt(const struct apply *apply)
{
    return apply->overwrite || (apply->view.chart && !apply->ssh) ||
           apply->description.recorded[RECORDED_TOKEN].text == NULL;
}

/* Why this checkout is outdated, and what to do; NULL: it starts from the newest description. */
static const char *objection_to(struct apply *apply, const struct facts *own)
{
    struct arena *arena = &apply->round;
    const struct history *history = &apply->copies.history;
    const struct history_entry *newest = history_newest(history);
    const struct fact *secret = replaced_secret(apply, own);
    const char *text_hash = facts_hash(own, FACT_MEMBER, arena);
    bool is_pipeline = apply->checkout.previous.count > 0;
    if (newest->number == 0 || is_newest(apply, own))
        return NULL;
    const char *last = arena_print(arena, "The newest description was applied by %s at %s.",
                                   history->author[0] != '\0' ? history->author : "release 0.7",
                                   history_time(newest, arena));
    if (secret != NULL)
        return arena_print(arena,
                           "this checkout lacks the newest version of %.*s.\n%s\nUpdate your copy "
                           "of the secrets. To replace that secret with yours, add --overwrite.",
                           (int)fact_subject_size(secret), secret->text, last);
    if (is_pipeline && strcmp(text_hash, newest->text_hash) == 0)
        return NULL;
    if (is_pipeline && was_applied(history, text_hash))
        return arena_print(arena,
                           "this description was applied earlier, and then replaced.\n%s\nRun the "
                           "job of the newest commit. To revert on purpose, add --overwrite.",
                           last);
    if (previous_is_newest(apply) || bootstrapped_has_newest(apply))
        return NULL;
    return arena_print(arena,
                       "this checkout does not start from the newest description.\n%s\nGet that "
                       "run's " DESCRIPTION_FILE ", bootstrapped and secrets (git pull). If it did "
                       "not commit bootstrapped, name its " DESCRIPTION_FILE " with --previous. To "
                       "discard its changes, add --overwrite.",
                       last);
}

/* --- The decision ----------------------------------------------------------------------------- */

bool checkout_allows(struct apply *apply)
{
    const struct facts own = checkout_facts(apply);
    const char *objection = objection_to(apply, &own);
    if (history_holds(&apply->copies.history, FACT_RESTORE, RESTORE_FACT) && !apply->restores)
        objection = "a restore was interrupted, and some hosts may still have the old data.\n"
                    "To finish it, run `synod apply DIR --ssh --restore FILE`. That discards all "
                    "writes since the snapshot.\n"
                    "If every host was restored, or none, update your checkout and add --overwrite "
                    "instead.";
    apply->checkout.is_allowed = objection == NULL || is_exempt(apply);
    if (apply->checkout.is_allowed)
        return true;
    text_cut(&apply->why, 0);
    return text_fail(&apply->why, "%s\n%s", objection,
                     apply->sent ? "Nothing more was changed." : "Nothing was changed.");
}

enum round checkout_read(struct apply *apply)
{
    enum round read = link_is_limited(apply) ? ROUND_OK : copies_read_members(apply);
    apply->checkout.is_allowed &= read != ROUND_PROGRESS; /* another run has come in between */
    if (read != ROUND_WAIT)
        return ROUND_OK;
    text_add(&apply->why, "a member to report which description is the newest");
    return ROUND_WAIT;
}

/* A run that only compares is not refused. It records an edit if the cluster has it already, as
 * after an install by hand. */
static bool is_only_comparing(struct apply *apply)
{
    const struct facts own = checkout_facts(apply);
    const char *objection = objection_to(apply, &own);
    if (objection == NULL)
        return !apply->sent && apply->kept.count + apply->unlisted.count + apply->unset.count > 0 &&
               !is_newest(apply, &own);
    apply->unlisted = (struct lines){0}; /* the newest description may list them */
    for (struct bytes rest = bytes_text(objection); rest.size > 0;)
        lines_add(&apply->round, &apply->kept, arena_string(&apply->round, bytes_cut(&rest, '\n')));
    return true;
}

enum round checkout_round(struct apply *apply, bool changes)
{
    if (link_is_limited(apply) ||
        (!changes && !apply->ssh && !is_exempt(apply) && is_only_comparing(apply)))
        return ROUND_OK;
    if (!apply->checkout.is_allowed && !checkout_allows(apply))
        return ROUND_FAILED;
    if (checkout_record(apply))
        return ROUND_OK;
    return apply->view.chart ? ROUND_WAIT : ROUND_FAILED; /* an earlier Job may still run */
}
