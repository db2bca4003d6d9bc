/* Decides whether a member continues the archive's newest history, and otherwise begins a new one.
 *
 * The cluster ID and generation do not identify a history: restoring one file twice repeats both.
 * So the member must also have the same digests or the same entry at the end of the archive. */
#include "archive/run/archiver.h"

#define BEHIND_WAIT_MS 1000
#define BEGIN_DELAY_MS 100
#define RELOAD_IDLES                                                                               \
    10                  /* a hole or another archiver's history is noticed within so many idle_ms  \
                         */
#define RELOAD_SHARE 20 /* unless loading would take over one part in so many of the time */
#define NO_COMMON_END "the cluster's log differs from the archive's; it was restored or wiped"

enum judgement {
    CONTINUES,
    BREAKS,
    NO_ANSWER,
};

static enum judgement breaks(const char **ret_reason, const char *reason)
{
    *ret_reason = reason;
    return BREAKS;
}

/* The end of the history, including the pending entries. */
static struct archive_position pending_end(const struct archiver *a)
{
    struct archive_position end = a->history->end;
    uint32_t anchor = a->pending.count;
    while (anchor > 0 && a->pending.entries[anchor - 1].entry.size == 0)
        anchor--;
    if (anchor > 0) {
        end.anchor_slot = end.next_slot + anchor - 1;
        archive_hash(a->pending.entries[anchor - 1].entry, end.anchor);
    }
    if (a->pending.count > 0) {
        end.history_digest = a->pending.entries[a->pending.count - 1].history_digest;
        end.state_digest = a->pending.entries[a->pending.count - 1].state_digest;
    }
    end.next_slot += a->pending.count;
    return end;
}

/* The member must have the anchor's entry, and only no-ops from there to the end. */
static enum judgement compare_entries(struct archiver *a, const struct archive_position *end,
                                      const char **ret_reason)
{
    for (uint64_t slot = end->anchor_slot; slot < end->next_slot;) {
        const Synod__V1__FollowResponse *got = feed_follow(&a->feed, slot, 0, BEHIND_WAIT_MS);
        if (got == NULL)
            return NO_ANSWER;
        if (got->trimmed || got->n_entries == 0)
            return breaks(ret_reason, "the members have trimmed the last archived entry");
        for (size_t i = 0; i < got->n_entries && slot < end->next_slot; i++, slot++) {
            uint8_t hash[ARCHIVE_HASH_SIZE];
            archive_hash(bytes_pb(got->entries[i]->entry), hash);
            if (slot == end->anchor_slot ? memcmp(hash, end->anchor, sizeof hash) != 0
                                         : got->entries[i]->entry.len != 0)
                return breaks(ret_reason, NO_COMMON_END);
        }
    }
    return CONTINUES;
}

static enum judgement judge(struct archiver *a, const Synod__V1__PositionResponse *position,
                            const char **ret_reason)
{
    const struct archive_history *history = a->history;
    if (history == NULL)
        return breaks(ret_reason, "the archive is empty");
    if (history->damage[0] != '\0')
        return breaks(ret_reason, history->damage);
    if (history->catalog.bases_count == ARCHIVE_BASES_MAX)
        return breaks(ret_reason, "the history has the maximum number of bases");
    if (position->header->cluster_id != history->cluster)
        return breaks(ret_reason, "the cluster ID has changed; if two clusters share this archive, "
                                  "give each its own");
    if (position->generation != history->generation)
        return breaks(ret_reason, "the cluster was restored, wiped, or recovered by force");
    if (clock_break(a) != NULL)
        return breaks(ret_reason, clock_break(a));
    const struct archive_position end = pending_end(a);
    /* A linearizable read need not see the very last slots if they changed nothing. */
    const Synod__V1__FollowResponse *got = feed_follow(
        &a->feed, end.next_slot, 0, position->slot + 1 < end.next_slot ? BEHIND_WAIT_MS : 0);
    if (got == NULL)
        return NO_ANSWER;
    if (got->applied_slot + 1 < end.next_slot)
        return breaks(ret_reason,
                      "the cluster's log is shorter than the archive's; it was restored or wiped");
    if (got->trimmed)
        return breaks(ret_reason, "the members have trimmed entries that were not yet archived");
    struct archive_entry theirs = entry_of((struct bytes){0}, got->previous);
    struct archive_entry ours = {{0}, end.history_digest, end.state_digest};
    if (digests_differ(ours, theirs))
        return breaks(ret_reason, NO_COMMON_END);
    if ((ours.history_digest != 0 && theirs.history_digest != 0) || end.next_slot == 1)
        return CONTINUES;
    if (end.anchor_slot == 0)
        return breaks(ret_reason, "the history has no entry to compare with the cluster's log");
    return compare_entries(a, &end, ret_reason);
}

void archiver_unload(struct archiver *a)
{
    a->history = NULL;
    a->attached = false;
    a->reload_ms = 0;
}

/* `began_ms` is when the last load began. */
static void plan_reload(struct archiver *a, uint64_t began_ms)
{
    uint64_t took_ms = min_u64(archiver_now() - began_ms, 3 * a->idle_ms);
    a->reload_ms = archiver_now() + max_u64(RELOAD_IDLES * a->idle_ms, RELOAD_SHARE * took_ms);
}

static uint64_t others_written_ms(struct archiver *a)
{
    uint64_t written_ms = 0;
    for (uint32_t i = 0; i < archive_histories_count(a->archive); i++) {
        const struct archive_history *history = archive_history(a->archive, i);
        if (history->cluster != a->others.own)
            written_ms = max_u64(written_ms, max_u64(history->created_ms, history->end.written_ms));
    }
    return written_ms;
}

/* A restore leaves histories of another cluster too, but those no longer grow. */
static void look_for_others(struct archiver *a)
{
    uint64_t written_ms = others_written_ms(a);
    if (a->others.own != 0 && written_ms > a->others.written_ms)
        a->others.shared_ms = a->reload_ms + (a->reload_ms - archiver_now());
    a->others.written_ms = written_ms;
}

static void note_cluster(struct archiver *a, uint64_t cluster)
{
    if (cluster == a->others.own)
        return;
    /* What is pending still goes to the former cluster's history, before the next load. */
    bool first = a->others.own == 0;
    a->others.own = cluster;
    a->others.written_ms = first ? others_written_ms(a) : UINT64_MAX;
    a->others.shared_ms = 0;
}

static void take_newest_history(struct archiver *a, uint64_t began_ms)
{
    uint32_t count = archive_histories_count(a->archive);
    a->history = count > 0 ? archive_history(a->archive, count - 1) : NULL;
    uint64_t number = count > 0 ? a->history->number : 0;
    plan_reload(a, began_ms);
    look_for_others(a);
    if (number != a->number) {
        upload_end(a);
        verifier_end(a);
        rereader_reset(a);
        if (a->number == 0 && newest_base(a->history) != NULL)
            a->verifier.doubted_id = newest_base(a->history)->id;
        a->number = number;
        a->pending.revision = 0;
        a->pending.awaited = (struct coverage){0};
        a->leads = false;
        a->announced_epoch = a->doubt_epoch = 0;
        clock_restart(a);
    }
    rereader_note_load(a);
    archiver_report_holes(a);
    archiver_show(a);
}

/* First writes what is pending, because that belongs to the loaded history. */
static bool load(struct archiver *a)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    if (!archiver_may_try(a, ACTIVITY_BUCKET) || !flush_pending(a))
        return false;
    uint64_t began_ms = archiver_now();
    uint64_t number = a->number;
    uint64_t chunks = a->history != NULL ? a->history->chunks : 0;
    if (!archive_load(a->archive, &error)) {
        if (a->history != NULL) /* archiving goes on even if only lists fail */
            plan_reload(a, began_ms);
        return archiver_failed(a, ACTIVITY_BUCKET, why);
    }
    a->attached = false;
    take_newest_history(a, began_ms);
    if (a->number < number || (a->number == number && chunks > 0 && a->history->chunks < chunks))
        (void)archiver_failed(a, ACTIVITY_CHAIN, "the newest objects have disappeared");
    return true;
}

static void begin_history(struct archiver *a, const Synod__V1__PositionResponse *position,
                          const char *reason)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    uint64_t began_ms = archiver_now();
    uint64_t rewind_ms = a->rewind_ms;
    /* A store that damages what it gets must not be filled with histories. */
    a->begin_ms = began_ms + a->begin_delay_ms;
    a->begin_delay_ms = min_u64(2 * a->begin_delay_ms + BEGIN_DELAY_MS, 10 * MINUTE_MS);
    clock_restart(a);
    struct archive_entry last = entry_of((struct bytes){0}, position->digests);
    const struct archive_position start = {.next_slot = position->slot + 1,
                                           .history_digest = last.history_digest,
                                           .state_digest = last.state_digest,
                                           .revision = position->header->revision,
                                           .written_ms = archiver_time(a)};
    archiver_unload(a);
    enum archive_result result = archive_begin(a->archive, position->header->cluster_id,
                                               position->generation, &start, &error);
    if (result != ARCHIVE_OK)
        a->rewind_ms = rewind_ms;
    if (result == ARCHIVE_FAILED) {
        a->begin_delay_ms = min_u64(a->begin_delay_ms, a->idle_ms);
        (void)archiver_failed(a, ACTIVITY_BUCKET, why);
        return;
    }
    take_newest_history(a, began_ms);
    a->attached = a->leads = result == ARCHIVE_OK;
    if (a->leads)
        archiver_log(a, a->number == 1 ? LOG_INFO : LOG_WARN, "began a new history", "reason",
                     reason);
}

/* A new history costs a base, so every member and any other archiver get their chance first. */
static void give_up_history(struct archiver *a, const Synod__V1__PositionResponse *position,
                            const char *judged)
{
    char reason[sizeof a->history->damage];
    const struct grpc_connection *connection = &a->feed.connection;
    uint64_t number = a->number;
    uint64_t next_slot = a->history != NULL ? archiver_next_slot(a) : 0;
    snprintf(reason, sizeof reason, "%s", judged);
    if (a->doubt_epoch == 0)
        a->doubt_epoch = a->feed.epoch + 1;
    uint64_t tried = a->feed.epoch + 2 - a->doubt_epoch;
    if (a->history != NULL && tried < grpc_connection_choices(connection))
        (void)feed_leave(&a->feed, reason);
    else if (archiver_now() < a->begin_ms)
        a->backoffs[ACTIVITY_MEMBER].retry_ms = min_u64(a->begin_ms, archiver_now() + a->idle_ms);
    else if (load(a) && a->number == number && (number == 0 || archiver_next_slot(a) == next_slot))
        begin_history(a, position, reason);
}

void attach_step(struct archiver *a)
{
    const char *reason = NULL;
    if (archiver_now() >= a->reload_ms && (a->history == NULL || a->stop_wall_ms == 0))
        (void)load(a);
    if (a->attached || a->reload_ms == 0 || !archiver_may_try(a, ACTIVITY_MEMBER) ||
        (a->doubt_epoch != 0 && !archiver_may_try(a, ACTIVITY_BUCKET)))
        return;
    uint64_t sent_wall_ms = archiver_wall();
    const Synod__V1__PositionResponse *position =
        feed_connect(&a->feed) ? feed_position(&a->feed, 0) : NULL;
    if (position != NULL) {
        clock_note_member(a, (uint64_t)position->time_ms, sent_wall_ms);
        note_cluster(a, position->header->cluster_id);
    }
    enum judgement verdict = position != NULL ? judge(a, position, &reason) : NO_ANSWER;
    if (verdict == BREAKS && a->stop_wall_ms == 0) {
        /* A login in `judge` would have replaced the response. */
        position = feed_position(&a->feed, 0);
        if (position != NULL)
            give_up_history(a, position, reason);
    }
    if (position == NULL || verdict == NO_ANSWER)
        (void)archiver_failed(a, ACTIVITY_MEMBER, a->feed.why);
    else if (verdict == BREAKS && a->stop_wall_ms != 0)
        a->feed.cancelled = true;
    a->attached |= verdict == CONTINUES;
    if (!a->attached)
        return;
    a->doubt_epoch = 0;
    archiver_succeeded(a, ACTIVITY_MEMBER);
    if (a->announced_epoch != a->feed.epoch + 1) {
        archiver_log(a, LOG_INFO, "following a member", "endpoint", feed_member(&a->feed));
        if (feed_is_stranded(&a->feed))
            archiver_log(a, LOG_WARN,
                         "--endpoints lists no current member by its client URL, and the archiver "
                         "needs one that works to restart",
                         NULL, NULL);
        a->announced_epoch = a->feed.epoch + 1;
        a->flush_now = true;
    }
}
