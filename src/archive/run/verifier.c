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

bool verifier_wants_base(const struct archiver *a)
{
    return a->verifier.failed && a->verifier.from_id == newest_base(a->history)->id &&
           newest_base(a->history)->verified_ms == 0 && archiver_may_try(a, ACTIVITY_VERIFY);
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
    const struct verdict *verdict = &verifier->verdict;
    verifier->running = false;
    if (verdict->kind == VERDICT_PASSED) {
        verifier->failed = false;
        a->flush_now = true;
        archiver_succeeded(a, ACTIVITY_VERIFY);
        archiver_log(a, LOG_INFO, "verified the archive", "up-to",
                     format_utc(verdict->verified_ms).text);
    } else if (verdict->kind == VERDICT_BUCKET_DOWN) { /* it starts again after the next chunk */
        verifier->from_id = verifier->newest_id = 0;
        (void)archiver_failed(a, ACTIVITY_BUCKET, verdict->why);
    } else {
        verifier->failed = true;
        if (verdict->kind == VERDICT_DAMAGED && verifier->from_id == verifier->newest_id)
            verifier->useless_id = verifier->from_id;
        (void)archiver_failed(a, ACTIVITY_VERIFY, verdict->why);
        archiver_show(a);
    }
}

void verifier_step(struct archiver *a)
{
    struct verifier *verifier = &a->verifier;
    if (verifier->running) {
        if (a->config.verify->finish(a->config.verify, &verifier->verdict))
            finish(a);
        return;
    }
    const struct archive_base *newest = a->attached && a->leads ? newest_base(a->history) : NULL;
    if (newest != NULL && newest->verified_ms != 0)
        verifier->failed = false; /* another archiver has verified it */
    if (newest == NULL || newest->verified_ms != 0 || verifier->verdict.ids_count > 0 ||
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
