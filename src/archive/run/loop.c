/* The archiver's loop: it opens the archive, runs the steps in turn, and stops. */
#include "archive/run/archiver.h"

#define IDLE_FLUSHES 6
#define ASK_AGAIN_MS 1000

/* Only some endpoints may refuse, such as a proxy among members. */
static bool all_refuse(const struct archiver *a)
{
    return a->feed.refused &&
           a->feed.connection.epoch >= grpc_connection_choices(&a->feed.connection);
}

/* False: the cluster has no record of an archive in this directory. */
static bool may_be_gone(struct archiver *a)
{
    if (!archiver_may_try(a, ACTIVITY_MEMBER))
        return true;
    const Synod__V1__PositionResponse *position =
        feed_connect(&a->feed) ? feed_position(&a->feed, a->config.archive_id) : NULL;
    if (position == NULL)
        return !archiver_failed(a, ACTIVITY_MEMBER, a->feed.why);
    archiver_succeeded(a, ACTIVITY_MEMBER);
    if (!position->archive_known)
        return false;
    a->missing = a->reported_covered = true;
    a->shown.cluster = position->header->cluster_id;
    a->backoffs[ACTIVITY_MEMBER].retry_ms = archiver_now() + ASK_AGAIN_MS;
    (void)archiver_failed(a, ACTIVITY_BUCKET,
                          "the archive that was written here is gone: check that its disk is "
                          "mounted; if it was deleted, stop the archiver, run `synod archive "
                          "retire`, and start it again");
    return true;
}

/* An empty directory may be the mount point of a missing volume, so the cluster is asked first. */
static bool await_volume(struct archiver *a, struct text *error)
{
    if (a->config.archive_id == 0 || !archive_is_absent(a->config.bucket))
        return true;
    feed_open(&a->feed, &a->config.feed);
    bool refused = false;
    while (a->stop_wall_ms == 0 && !refused && archive_is_absent(a->config.bucket) &&
           may_be_gone(a)) {
        refused = !a->missing && all_refuse(a);
        report_step(a);
        uv_run(a->config.feed.loop, UV_RUN_ONCE);
    }
    feed_close(&a->feed);
    if (refused)
        return text_fail(error, "%s", a->feed.why);
    a->feed = (struct feed){.cancelled = a->feed.cancelled};
    a->missing = a->reported_covered = false;
    a->backoffs[ACTIVITY_BUCKET].retry_ms = a->backoffs[ACTIVITY_MEMBER].retry_ms = 0;
    return true;
}

/* Waits while the bucket is down. */
static bool open_archive(struct archiver *a, struct text *error)
{
    while (a->stop_wall_ms == 0 && a->archive == NULL) {
        if (!archiver_may_try(a, ACTIVITY_BUCKET)) {
            uv_run(a->config.feed.loop, UV_RUN_ONCE);
            continue;
        }
        text_cut(error, 0);
        if (!await_volume(a, error))
            return false;
        if (a->stop_wall_ms != 0)
            break;
        a->archive = archive_open(a->config.bucket, a->config.key, true, error);
        if (a->archive != NULL)
            archiver_succeeded(a, ACTIVITY_BUCKET);
        else if (!archive_is_down(NULL))
            return false;
        else
            (void)archiver_failed(a, ACTIVITY_BUCKET, error->data);
    }
    return true;
}

static void finish(struct archiver *a)
{
    if (a->upload.state != UPLOAD_READY)
        upload_end(a);
    a->backoffs[ACTIVITY_BUCKET].retry_ms = a->backoffs[ACTIVITY_MEMBER].retry_ms = 0;
    while (!a->feed.cancelled &&
           (a->history == NULL || a->history->end.covered_ms < a->stop_wall_ms)) {
        attach_step(a);
        flush_step(a);
        uv_run(a->config.feed.loop, UV_RUN_ONCE);
    }
    bool written = flush_pending(a);
    archiver_log(a, written ? LOG_INFO : LOG_WARN,
                 written ? "stopped" : "stopped without writing the last entries",
                 a->shown.covered_ms != 0 ? "covered" : NULL, format_utc(a->shown.covered_ms).text);
}

static bool follow(struct archiver *a, struct text *error)
{
    bool accepted = false;
    while (a->stop_wall_ms == 0) {
        attach_step(a);
        accepted |= a->attached || a->doubt_epoch != 0;
        if (!accepted && all_refuse(a))
            return text_fail(error, "%s", a->feed.why);
        bool behind = follow_step(a);
        upload_step(a);
        flush_step(a);
        report_step(a);
        verifier_step(a);
        rereader_step(a);
        collect_step(a);
        if (a->attached)
            feed_keep(&a->feed, keep_slot_of(a->history));
        uv_run(a->config.feed.loop, behind ? UV_RUN_NOWAIT : UV_RUN_ONCE);
    }
    finish(a);
    return true;
}

bool archiver_run(struct archiver *a, struct text *error)
{
    a->idle_ms = min_u64(IDLE_FLUSHES * a->config.flush_ms, MINUTE_MS);
    bool good = open_archive(a, error);
    if (a->archive == NULL)
        return good;
    arena_init(&a->pending.arena, mem_system());
    feed_open(&a->feed, &a->config.feed);
    good = follow(a, error);
    upload_end(a);
    verifier_end(a);
    feed_close(&a->feed);
    arena_release(&a->pending.arena);
    archive_close(a->archive);
    return good;
}

void archiver_stop(struct archiver *a)
{
    a->stop_wall_ms = archiver_time(a);
}
