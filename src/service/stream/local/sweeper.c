/* Looks for jobs whose last attempt has timed out, and for idle consumers, and proposes a SWEEP for
 * them. Only a member that proposes by itself does so. It visits all groups in turn, a bounded
 * number of rows at a time. A SWEEP checks everything again, so it may be late, lost or repeated.
 */
#include "service/stream/local/internal.h"

#define STEP_ROWS 1024u
#define STEP_PROPOSALS 16u
#define STEP_PAUSE_MS 20u
#define ROUND_PAUSE_MS 250u
#define SWEEP_ITEMS 128u

struct step {
    struct sweeper *at;
    const struct keyspace *keys;
    uint64_t now_ms;
    uint32_t rows; /* that it may still visit */
    struct group_info group;
    struct stream_id ids[SWEEP_ITEMS];
    struct bytes consumers[SWEEP_ITEMS];
    struct stream_sweep found;
};

static void cursor_set(struct name_cursor *cursor, struct bytes name)
{
    cursor->name = bytes_copy(cursor->storage, name);
}

/* For the `_next` functions of read.h. */
static const struct bytes *cursor_after(const struct name_cursor *cursor)
{
    return cursor->name.data != NULL ? &cursor->name : NULL;
}

/* These two return whether they have finished the group. */
static bool visit_jobs(struct step *s)
{
    struct pending_info pending;
    struct stream_id least = s->at->id;
    if (s->group.settings.max_deliveries == 0 || s->group.pending == s->group.dead ||
        !stream_id_next(&least))
        return true;
    struct stream_walk walk = streams_pendings(s->keys, &s->group, 0, least, STREAM_ID_MAX);
    for (; s->rows > 0 && s->found.ids_count < SWEEP_ITEMS; s->rows--) {
        if (!streams_pendings_next(s->keys, &s->group, &walk, &pending))
            return true;
        s->at->id = pending.id;
        if (streams_pending_spent(&s->group, &pending, s->now_ms))
            s->ids[s->found.ids_count++] = pending.id;
    }
    return false;
}

static bool visit_consumers(struct step *s)
{
    struct consumer_info consumer;
    for (; s->rows > 0 && s->found.consumers_count < SWEEP_ITEMS; s->rows--) {
        if (s->group.settings.hold_ms == 0 ||
            !streams_consumer_next(s->keys, &s->group, cursor_after(&s->at->consumer), &consumer))
            return true;
        cursor_set(&s->at->consumer, consumer.name);
        if (streams_consumer_idle(s->keys, &s->group, &consumer, s->now_ms))
            s->consumers[s->found.consumers_count++] = consumer.name;
    }
    return false;
}

/* Continues with the first group after the cursors. False: the round is complete. */
static bool visit_next(struct step *s, struct stream_info *ret_stream)
{
    struct sweeper *at = s->at;
    s->found = (struct stream_sweep){.ids = s->ids, .consumers = s->consumers};
    s->rows--;
    if (!streams_next(s->keys, cursor_after(&at->stream), ret_stream)) {
        at->stream.name = (struct bytes){0};
        return false;
    }
    if (!streams_group_next(s->keys, ret_stream, cursor_after(&at->group), &s->group)) {
        cursor_set(&at->stream, ret_stream->name);
        at->group.name = (struct bytes){0};
    } else if (visit_jobs(s) && visit_consumers(s)) {
        cursor_set(&at->group, s->group.name);
        at->id = STREAM_ID_ZERO;
        at->consumer.name = (struct bytes){0};
    }
    return true;
}

static bool has_work(const struct waiting *w)
{
    return keyspace_rows(waiting_keys(w)) > 1 && replica_proposes(w->replica) &&
           replica_serving(w->replica) == STATUS_OK;
}

void sweeper_tick(struct waiting *w, uint64_t now)
{
    if (now < w->sweeper.next_ns || !has_work(w))
        return;
    struct step s = {.at = &w->sweeper,
                     .keys = waiting_keys(w),
                     .now_ms = replica_log_time(w->replica),
                     .rows = STEP_ROWS};
    struct stream_info stream;
    bool more = replica_writable(w->replica) && !replica_crowded(w->replica);
    for (uint32_t proposals = 0; more && s.rows > 0 && proposals < STEP_PROPOSALS;) {
        more = visit_next(&s, &stream);
        if (s.found.ids_count + s.found.consumers_count == 0)
            continue;
        const struct command command = {
            .kind = COMMAND_STREAM_SWEEP,
            .payload = STREAM_PAYLOAD(stream.name, s.group.name, .sweep = s.found)};
        replica_propose(w->replica, &command);
        proposals++;
    }
    w->sweeper.next_ns = waiting_after(w, more ? STEP_PAUSE_MS : ROUND_PAUSE_MS);
}

uint64_t sweeper_deadline(const struct waiting *w)
{
    return has_work(w) ? w->sweeper.next_ns : TIME_NEVER;
}
