/* Verifies the archive after each new base. That runs in a child process, because a replay needs a
 * member's memory, and running out of that must not stop the archiving.
 *
 * A replay begins at the newest verified base. If it fails, the next one begins at the newest base,
 * and if that fails too, a fresh base is taken. So retention resumes after any damage. */
#include "archive/run/archiver.h"

void verifier_end(struct archiver *a)
{
    if (a->verifier.running)
        a->config.verify->kill(a->config.verify);
    memset(&a->verifier, 0, sizeof a->verifier);
}

/* The log after it may have been damaged since, so a restart verifies it again. */
static bool is_verified(const struct archiver *a, const struct archive_base *base)
{
    return base->verified_ms != 0 && base->id != a->verifier.doubted_id;
}

bool verifier_wants_base(const struct archiver *a)
{
    return a->verifier.failed && a->verifier.from_id == newest_base(a->history)->id &&
           !is_verified(a, newest_base(a->history)) && archiver_may_try(a, ACTIVITY_VERIFY);
}

static void start(struct archiver *a, const struct archive_base *from)
{
    a->verifier.from_id = from->id;
    a->verifier.newest_id = newest_base(a->history)->id;
    a->verifier.running = true;
    archiver_log_base(a, "verifying the archive from a base", from);
    a->config.verify->start(a->config.verify, a->number, from->slot);
}

static void finish(struct archiver *a)
{
    struct verifier *verifier = &a->verifier;
    const struct verify_outcome *outcome = &verifier->outcome;
    verifier->running = false;
    if (outcome->kind == OUTCOME_PASSED) {
        verifier->failed = false;
        verifier->doubted_id = 0;
        a->flush_now = true;
        archiver_succeeded(a, ACTIVITY_VERIFY);
        archiver_log(a, LOG_INFO, "verified the archive", "up-to",
                     format_utc(outcome->verified_ms).text);
    } else if (outcome->kind == OUTCOME_BUCKET_DOWN) { /* it starts again after the next chunk */
        verifier->from_id = verifier->newest_id = 0;
        (void)archiver_failed(a, ACTIVITY_BUCKET, outcome->why);
    } else {
        verifier->failed = true;
        if (outcome->kind == OUTCOME_DAMAGED && verifier->from_id == verifier->newest_id)
            verifier->useless_id = verifier->from_id;
        if (outcome->kind == OUTCOME_DAMAGED)
            rereader_search(a, verifier->from_id);
        (void)archiver_failed(a, ACTIVITY_VERIFY, outcome->why);
        archiver_show(a);
    }
}

void verifier_step(struct archiver *a)
{
    struct verifier *verifier = &a->verifier;
    if (verifier->running) {
        if (a->config.verify->finish(a->config.verify, &verifier->outcome))
            finish(a);
        return;
    }
    const struct archive_base *newest = a->attached && a->leads ? newest_base(a->history) : NULL;
    if (newest != NULL && is_verified(a, newest))
        verifier->failed = false; /* another archiver has verified it */
    if (newest == NULL || is_verified(a, newest) || verifier->outcome.ids_count > 0 ||
        a->history->end.covered_ms < newest->time_ms ||
        a->backoffs[ACTIVITY_BUCKET].delay_ms != 0 ||
        newest->id == (verifier->failed ? verifier->from_id : verifier->newest_id))
        return;
    const struct archive_base *from = newest;
    while (!verifier->failed && from > a->history->catalog.bases && from->verified_ms == 0 &&
           archive_base_is_whole(a->history, from - 1))
        from--;
    start(a, from);
}
