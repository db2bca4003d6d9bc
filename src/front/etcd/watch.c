/* etcd's Watch service: many watches on one stream. No events are queued for a watch. It is marked
 * ready when the store has something for it, and reads from the store's history at the end of the
 * loop iteration, while the stream's output is not full. A slow client therefore costs only its
 * position in the history.
 *
 * Invariant: all of a stream's responses go through its one output, in the order in which they
 * became true. A progress notification for revision R is written only when no event up to R is
 * unsent. */
#include "front/etcd/handler.h"

#include "service/shard/command.h"
#include "store/reader.h"

#define BATCH_REVISIONS 1000U
#define BATCH_STEP ((size_t)4 * 1024)
#define PULLS_PER_WAKE 64U
#define PARTS_PER_WAKE 4U
#define DROPS_AT_ONCE 64U    /* when a stream ends */
#define DROPS_PER_TICK 4096U /* of the rest */
#define ID_NONE (-1)         /* the whole stream, or a watch that was refused */
#define REASON_MAX 160

/* A revision that is too large for one batch (store/watch.h): a deletion of very many keys, or one
 * with large previous values. Its events are still one message, unless the client accepts
 * fragments. So they are read twice, like a large range: a few parts per loop iteration, and no
 * faster than the client reads them.
 *
 * Invariant: nothing else is sent on the stream from its beginning to its end. */
struct watch_large {
    struct watch *watch; /* NULL: there is none */
    bool measured;
    struct store_reader reader;
    struct watch_position position;
    uint64_t size; /* of the events */
};

struct watch_stream {
    struct call *call; /* NULL: it has ended, and waits in etcd->ended_streams */
    struct list ended;
    struct id_tree watches;
    struct list ready; /* watches that have something to read */
    struct watch_large large;
    struct buffer later; /* a request that came meanwhile */
    int64_t id_next;
    bool progress_asked;
    struct timer tick;   /* progress notifications */
    struct id_node *due; /* the next watch that the last tick has yet to visit; or NULL */
};

/* Stored in its watcher's allocation (store/watch.h). */
struct watch {
    struct id_node id;
    struct list ready;
    struct watch_stream *stream;
    int64_t told; /* the revision of its last event, or else the one before its start */
    bool fragment;
    bool previous;
    bool progress_notify;
    bool quiet; /* nothing was sent since the last tick */
};

static struct watch *watch_of(struct id_node *id)
{
    return container_of(id, struct watch, id);
}

static struct watcher *watcher_of(struct watch *watch)
{
    return watch_of_owner(watch, sizeof *watch);
}

static struct watch_stream *stream_in(const struct call *call)
{
    return *(struct watch_stream **)call->state;
}

static struct store *stream_store(const struct watch_stream *stream)
{
    return front_store(stream->call->front);
}

/* --- Responses -------------------------------------------------------------------------------- */

/* A response without events. With only an id, it is a progress notification. */
struct notice {
    int64_t id;
    bool created; /* a refused watch is created and cancelled in one response */
    bool cancelled;
    const char *reason;  /* why it is cancelled */
    enum refusal denied; /* or the refusal of access to its keys */
    int64_t compacted;   /* or the compacted revision that overtook it */
    int64_t revision;    /* of the header; 0: the current one */
};

static void notify(struct call *call, struct notice notice)
{
    char reason[REASON_MAX];
    Etcdserverpb__WatchResponse response = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    response.watch_id = notice.id;
    response.created = notice.created;
    response.canceled = notice.cancelled;
    response.compact_revision = notice.compacted;
    if (notice.denied != REFUSAL_NONE) {
        struct failure failure = failure_of_refusal(notice.denied);
        snprintf(reason, sizeof reason, "rpc error: code = %s desc = %s",
                 grpc_code_name(failure.code), failure.text);
        response.cancel_reason = reason;
    } else if (notice.reason != NULL) {
        response.cancel_reason = (char *)(uintptr_t)notice.reason;
    }
    /* After a compaction the header's revision is 0, as in etcd. */
    if (notice.revision == 0 && notice.compacted == 0)
        notice.revision = revision_now(call);
    send_at(call, &response.base, notice.revision);
}

static void send_encoded(struct watch *watch, int64_t revision, struct bytes events, bool more)
{
    struct call *call = watch->stream->call;
    Etcdserverpb__WatchResponse response = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    response.watch_id = watch->id.id;
    response.fragment = more;
    call_send(call, with_header(call, &response.base, revision), events);
}

/* Events that are about to be sent. NULL: the call has failed. */
static const struct watch_events *encode_events(struct call *call, const struct watch_batch *batch)
{
    struct etcd *etcd = etcd_of(call->front);
    const struct watch_events *events =
        watch_cache_get(&etcd->watch_cache, front_store(call->front), batch);
    if (events == NULL) {
        call_fail_text(call, GRPC_RESOURCE_EXHAUSTED,
                       "grpc: trying to send message larger than max; the events of one revision "
                       "are too large: watch fewer keys, or without prev_kv");
        return NULL;
    }
    etcd->events += batch->count;
    if (batch->count > 0)
        meter_key(call, &call->meter, LOAD_ETCD, batch->events[0].kv.key);
    return events;
}

static void send_events(struct watch *watch, const struct watch_batch *batch)
{
    struct call *call = watch->stream->call;
    const struct watch_events *events = encode_events(call, batch);
    uint64_t fragment_max = call->front->config.request_bytes_max + FRONT_MESSAGE_SLACK;
    for (uint32_t from = 0, to; events != NULL && from < events->count; from = to) {
        to = watch->fragment ? from + 1 : events->count;
        while (to < events->count && watch_events_encoded(events, from, to).size < fragment_max)
            to++;
        send_encoded(watch, batch->revision, watch_events_encoded(events, from, to),
                     to < events->count);
    }
    watch->told = batch->events[batch->count - 1].kv.mod_revision;
    watch->quiet = false;
}

/* Would a notice leave at once? If not, the call is woken when it would. */
static bool await_notice(struct call *call)
{
    return (call->pending == NULL && call_output_waiting(call) < UNREAD_HIGH) ||
           call_await_space(call);
}

/* A batch only fills its stream's window, so that a paused stream takes little of its connection's.
 * The size is rounded, so that streams that keep up read equal batches and share their encoding. */
static uint64_t batch_bytes(const struct call *call)
{
    size_t piece = call_piece_size(call);
    size_t used = call_output_waiting(call) / BATCH_STEP * BATCH_STEP;
    return used < piece ? piece - used : BATCH_STEP;
}

/* The store counts only keys and values, which are a small part of small events. This shortens the
 * batch to about `bytes_max` when encoded, and returns the events that it has removed. */
static struct watch_batch batch_trim(struct watch_batch *batch, uint64_t bytes_max,
                                     bool whole_revisions)
{
    uint64_t size = 0;
    for (uint32_t i = 1; i < batch->count; i++) {
        struct event *next = &batch->events[i];
        size += watch_events_size(&(struct watch_batch){.events = next - 1, .count = 1});
        if (size < bytes_max ||
            (whole_revisions && next->kv.mod_revision == next[-1].kv.mod_revision))
            continue;
        struct watch_batch rest = {.events = next, .count = batch->count - i};
        batch->count = i;
        batch->revision = next->kv.mod_revision - 1;
        return rest;
    }
    return (struct watch_batch){0};
}

/* Events that another watch holds already need no budget. False: the call is woken later. */
static bool await_events(struct call *call, const struct watch_batch *batch)
{
    uint64_t size = watch_events_size(batch);
    const struct watch_events *events =
        call_would_share(call, size)
            ? watch_cache_get(&etcd_of(call->front)->watch_cache, front_store(call->front), batch)
            : NULL;
    return events != NULL
               ? call_await_budget_for(call, watch_events_encoded(events, 0, events->count))
               : call_await_budget(call, size);
}

/* What is not sent now is read again later. */
static void send_batch(struct watch *watch, struct watch_batch *batch)
{
    struct call *call = watch->stream->call;
    struct watch_batch rest = batch_trim(batch, batch_bytes(call), true);
    if (await_events(call, batch))
        send_events(watch, batch);
    else
        rest = *batch;
    if (rest.count > 0)
        watch_put_back(watcher_of(watch), &rest);
}

/* --- A large revision --------------------------------------------------------------------------*/

/* After measuring, begins the message unless it is empty, and rewinds to the first event. */
static void large_begin_message(struct call *call, struct watch_large *large)
{
    Etcdserverpb__WatchResponse response = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    response.watch_id = large->watch->id.id;
    struct bytes header = message_pack(&call->front->slice,
                                       with_header(call, &response.base, large->position.revision));
    large->measured = true;
    if (large->size == 0 || !call_begin_message(call, header.size + large->size))
        return;
    call_write(call, header);
    large->position = (struct watch_position){.revision = large->position.revision};
}

static void large_write(struct call *call, struct watch_large *large,
                        const struct watch_batch *batch)
{
    const struct watch_events *events = encode_events(call, batch);
    if (events == NULL)
        return;
    struct bytes encoded = watch_events_encoded(events, 0, events->count);
    large->watch->told = large->position.revision;
    if (large->watch->fragment) {
        large->size += encoded.size;
        if (encoded.size > 0 || (large->position.done && large->size > 0))
            send_encoded(large->watch, large->position.revision, encoded, !large->position.done);
    } else if (encoded.size > large->size || (large->position.done && encoded.size < large->size)) {
        call_fail(call, failure_not_taken); /* impossible: the revision is the same */
    } else {
        large->size -= encoded.size;
        call_write(call, encoded);
    }
}

/* Measures or sends the next events. After the last, `large->watch` is NULL. The call may have
 * failed. */
static void large_step(struct call *call, struct watch_large *large)
{
    struct front *front = call->front;
    struct watch_batch batch;
    const struct watch_position from = large->position;
    uint64_t bytes_max = large->measured ? batch_bytes(call) : UINT64_MAX;
    arena_reset(&front->slice);
    if (!store_reader_ready(front_store(front), &large->reader))
        return;
    if (large->reader.state != READER_OPEN ||
        watch_part(front_store(front), watcher_of(large->watch), &large->position, &front->slice,
                   bytes_max, &batch) == WATCH_COMPACTED) {
        read_interrupted(call, &large->reader);
        return;
    }
    struct watch_batch rest = batch_trim(&batch, bytes_max, false);
    if (rest.count > 0)
        large->position = (struct watch_position){from.revision, .sub = rest.events[0].sub};
    if (large->measured && !await_events(call, &batch)) {
        large->position = from;
        return;
    }
    if (large->measured)
        large_write(call, large, &batch);
    else
        large->size += watch_events_size(&batch);
    if (large->position.done && !large->measured)
        large_begin_message(call, large);
    if (large->position.done && large->measured) {
        watch_pass(watcher_of(large->watch), large->position.revision);
        store_reader_close(&large->reader);
        large->watch = NULL;
    }
}

/* --- Watches ----------------------------------------------------------------------------------*/

static void watch_enqueue(struct watch *watch)
{
    etcd_of(watch->stream->call->front)->watches_behind++;
    list_push(&watch->stream->ready, &watch->ready);
}

static void watch_dequeue(struct watch *watch)
{
    etcd_of(watch->stream->call->front)->watches_behind -= !list_empty(&watch->ready);
    list_remove(&watch->ready);
}

static void watch_drop(struct watch *watch)
{
    struct watch_stream *stream = watch->stream;
    if (stream->due == &watch->id)
        stream->due = id_tree_next(&stream->watches, stream->due);
    id_tree_remove(&stream->watches, &watch->id);
    watch_dequeue(watch);
    call_return_shared(stream->call, 1);
    watch_close(stream_store(stream), watcher_of(watch));
}

/* Initializes the list link. That must wait until the watch is copied to its final address, because
 * an unlinked item points to itself. */
static void watch_settle(struct watch *watch)
{
    if (watch->ready.next == NULL)
        list_init(&watch->ready);
}

/* Only marks the watch, because the store is in the middle of a change. */
static void on_ready(void *owner, struct watcher *watcher)
{
    struct watch *watch = owner;
    (void)watcher;
    if (watch->stream->call == NULL)
        return;
    watch_settle(watch); /* perhaps it is still being opened */
    if (list_empty(&watch->ready))
        watch_enqueue(watch);
    call_wake(watch->stream->call);
}

/* Once its keys have moved, this cluster's events and revisions mean nothing to a watch. */
static enum refusal watch_fence(struct watch *watch)
{
    struct key_range range = watch_range(watcher_of(watch));
    return call_fence_range(watch->stream->call, &range);
}

/* Has it been sent everything up to the current revision? */
static bool watch_current(struct watch *watch)
{
    return watch_synced(stream_store(watch->stream), watcher_of(watch)) &&
           watch_fence(watch) == REFUSAL_NONE;
}

/* A proxy's stream ends as a whole when its prefix has moved, once each watch has been told how far
 * it has come. */
static bool stream_has_moved(const struct watch_stream *stream)
{
    return call_fence_scope(stream->call, false) == REFUSAL_PREFIX_MOVED;
}

/* Tells the client where to resume in the cluster that has the keys now. Its last event may be long
 * compacted. Older Go clients resume at the notified revision instead of after it, so the revision
 * of an event is never notified: they would get that event twice. */
static void watch_hand_over(struct watch *watch)
{
    struct call *call = watch->stream->call;
    struct key_range range = watch_range(watcher_of(watch));
    int64_t reached = watch_reached(front_store(call->front), watcher_of(watch));
    int64_t shared =
        shard_last_shared(front_machine(call->front), &range, buffer_bytes(&call->stream.scope));
    int64_t revision = reached < shared ? reached : shared;
    if (revision > watch->told)
        notify(call, (struct notice){watch->id.id, .revision = revision});
}

/* Sends the next batch of one watch. Returns the work done, in pulls. */
static uint32_t watch_pull(struct watch *watch)
{
    struct watch_stream *stream = watch->stream;
    struct arena *arena = &stream->call->front->slice;
    struct watch_batch batch;
    struct key_range range = watch_range(watcher_of(watch));
    enum refusal refusal = access_range_still(stream->call, &range);
    watch_dequeue(watch);
    if (stream_has_moved(stream)) {
        watch_hand_over(watch);
        watch_drop(watch);
        return 1;
    }
    if (!call_passes(stream->call, call_fence_scope(stream->call, false)))
        return 1;
    if (refusal == REFUSAL_NONE)
        refusal = watch_fence(watch);
    if (refusal == REFUSAL_PREFIX_MOVED && watch->progress_notify)
        watch_hand_over(watch); /* libsynod follows the move */
    if (refusal != REFUSAL_NONE) {
        notify(stream->call, (struct notice){watch->id.id, .cancelled = true, .denied = refusal});
        watch_drop(watch);
        return 1;
    }
    arena_reset(arena);
    switch (watch_next(stream_store(stream), watcher_of(watch), arena, batch_bytes(stream->call),
                       BATCH_REVISIONS, &batch)) {
    case WATCH_EVENTS:
        send_batch(watch, &batch);
        watch_enqueue(watch);
        break;
    case WATCH_AGAIN:
        watch_enqueue(watch);
        break;
    case WATCH_LARGE:
        stream->large = (struct watch_large){watch, .measured = watch->fragment,
                                             .position.revision = batch.revision + 1};
        /* The previous values belong to the revision before. */
        store_reader_open(stream_store(stream), &stream->large.reader,
                          watch->previous ? batch.revision : batch.revision + 1);
        watch->quiet = false;
        watch_enqueue(watch);
        break;
    case WATCH_COMPACTED:
        notify(stream->call,
               (struct notice){watch->id.id, .cancelled = true, .compacted = batch.compacted});
        watch_drop(watch);
        break;
    case WATCH_IDLE:
        break;
    }
    arena_reset(arena);
    return 1 + batch.steps / WATCH_SLICE;
}

/* The response to a progress request covers all watches of the stream. If one is behind, there is
 * no response, and the client asks again. */
static void stream_answer_progress(struct watch_stream *stream)
{
    stream->progress_asked = false;
    struct id_node *at = NULL;
    while ((at = id_tree_next(&stream->watches, at)) != NULL) {
        if (!watch_current(watch_of(at)))
            return;
    }
    notify(stream->call, (struct notice){.id = ID_NONE});
}

/* Continues the notifications of the last tick. If the output is full, the call is woken later. A
 * cancellation meanwhile can move another watch in the tree, which is then early or a tick late. */
static void stream_notify_due(struct watch_stream *stream)
{
    struct call *call = stream->call;
    while (stream->due != NULL && stream->large.watch == NULL && !call->finished) {
        struct watch *watch = watch_of(stream->due);
        if (watch->progress_notify && watch->quiet && watch_current(watch)) {
            if (!await_notice(call))
                return;
            notify(call, (struct notice){.id = watch->id.id});
        }
        watch->quiet = true;
        stream->due = id_tree_next(&stream->watches, stream->due);
    }
}

/* Handles the request that arrived while a large revision was being sent. False: it still waits. */
static bool stream_catch_up(struct watch_stream *stream)
{
    struct call *call = stream->call;
    struct buffer later = stream->later;
    if (!await_notice(call))
        return false;
    buffer_init(&stream->later, later.mem, later.limit);
    call->busy = false;
    call_message(call, buffer_bytes(&later));
    buffer_release(&later);
    return true;
}

/* Sends a few parts of a large revision. Returns true when it is complete. */
static bool stream_send_large(struct watch_stream *stream)
{
    struct call *call = stream->call;
    for (unsigned i = 0; i < PARTS_PER_WAKE && stream->large.watch != NULL; i++) {
        if (call->finished || !call_await_space(call))
            return false; /* continues when the output has drained */
        large_step(call, &stream->large);
    }
    if (stream->large.watch != NULL)
        call_wake(call);
    return stream->large.watch == NULL && !call->finished;
}

/* False: the output is full, or a large revision has begun. The call is woken again. */
static bool stream_pull(struct watch_stream *stream)
{
    struct call *call = stream->call;
    for (unsigned i = 0; i < PULLS_PER_WAKE && !list_empty(&stream->ready);) {
        if (call->finished || !call_await_space(call))
            return false;
        i += watch_pull(container_of(stream->ready.next, struct watch, ready));
        if (stream->large.watch != NULL) {
            call_wake(call);
            return false;
        }
    }
    return true;
}

/* A failure drops held output, so it waits until the last notification has left. */
static void stream_end_moved(struct watch_stream *stream)
{
    if (stream->call->pending == NULL)
        call_refuse(stream->call, REFUSAL_PREFIX_MOVED);
}

/* Events go first, because the notifications of one tick can fill many windows. */
static void call_watch_woken(struct call *call)
{
    struct watch_stream *stream = stream_in(call);
    if (stream->large.watch != NULL && !stream_send_large(stream))
        return;
    if (stream->later.size > 0 && (!stream_catch_up(stream) || call->finished))
        return;
    bool pulled = stream_pull(stream);
    if (pulled && !list_empty(&stream->ready))
        call_wake(call);
    else if (stream->watches.count == 0 && stream_has_moved(stream))
        stream_end_moved(stream);
    else if (pulled && stream->progress_asked && !call->finished && await_notice(call))
        stream_answer_progress(stream);
    stream_notify_due(stream);
}

/* --- Progress notifications ------------------------------------------------------------------- */

static void stream_set_tick(struct watch_stream *stream)
{
    struct front *front = stream->call->front;
    uint64_t interval = front->config.progress_interval_ns / MILLISECOND;
    uint64_t jitter = interval / 10 > 0 ? replica_random(front->replica) % (interval / 10) : 0;
    timer_set(front_timers(front), &stream->tick, interval + jitter);
}

static void on_tick(struct timer *timer)
{
    struct watch_stream *stream = container_of(timer, struct watch_stream, tick);
    if (stream->due == NULL)
        stream->due = id_tree_next(&stream->watches, NULL);
    stream_notify_due(stream);
    stream_set_tick(stream);
}

/* --- Ended streams ---------------------------------------------------------------------------- */

void watch_drop_ended(struct etcd *etcd, size_t count)
{
    while (!list_empty(&etcd->ended_streams)) {
        struct watch_stream *stream =
            container_of(etcd->ended_streams.prev, struct watch_stream, ended);
        for (; count > 0 && stream->watches.count > 0; count--) {
            struct watch *watch = watch_of(id_tree_next(&stream->watches, NULL));
            id_tree_remove(&stream->watches, &watch->id);
            etcd->watches_behind -= !list_empty(&watch->ready);
            list_remove(&watch->ready);
            watch_close(front_store(etcd->front), watcher_of(watch));
        }
        if (stream->watches.count > 0)
            return;
        list_remove(&stream->ended);
        mem_free(etcd->front->mem, stream, sizeof *stream);
    }
}

static void drop_some(struct etcd *etcd, size_t count)
{
    watch_drop_ended(etcd, count);
    if (!list_empty(&etcd->ended_streams) && !etcd->front->closing &&
        !heap_contains(&etcd->drop_timer.item))
        timer_set(front_timers(etcd->front), &etcd->drop_timer, 1);
}

void watch_on_drop_timer(struct timer *timer)
{
    drop_some(container_of(timer, struct etcd, drop_timer), DROPS_PER_TICK);
}

/* --- Requests ---------------------------------------------------------------------------------*/

static struct watch_spec watch_spec_of(const Etcdserverpb__WatchCreateRequest *request)
{
    static const uint8_t first[1] = {0};
    struct watch_spec spec = {
        .range = {message_bytes(request->key), message_bytes(request->range_end)},
        .start_revision = request->start_revision,
        .previous = request->prev_kv,
        .sizes_only = true, /* the values are read when they are encoded */
        .on_ready = on_ready,
    };
    if (spec.range.key.size == 0)
        spec.range.key = bytes_of(first, sizeof first); /* the smallest possible key */
    for (size_t i = 0; i < request->n_filters; i++) {
        spec.no_put |=
            request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
        spec.no_delete |=
            request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    }
    return spec;
}

/* Why the watch cannot be created, or NULL. */
static const char *create_refusal(struct watch_stream *stream,
                                  const Etcdserverpb__WatchCreateRequest *request,
                                  const struct key_range *range)
{
    if (request->start_revision < 0)
        return failure_of_refusal(REFUSAL_COMPACTED).text;
    if (range_is_empty(range))
        return "mvcc: watcher range is empty";
    if (request->watch_id != 0 && id_tree_find(&stream->watches, request->watch_id) != NULL)
        return "mvcc: duplicate watch ID provided on the WatchStream";
    return NULL;
}

static int64_t stream_take_id(struct watch_stream *stream, int64_t wanted)
{
    if (wanted != 0)
        return wanted;
    while (id_tree_find(&stream->watches, stream->id_next) != NULL)
        stream->id_next++;
    return stream->id_next++;
}

static void watch_create(struct watch_stream *stream,
                         const Etcdserverpb__WatchCreateRequest *request)
{
    struct front *front = stream->call->front;
    struct watch_spec spec = watch_spec_of(request);
    meter_key(stream->call, &stream->call->meter, LOAD_ETCD, spec.range.key);
    enum refusal denied =
        request->start_revision < 0 ? REFUSAL_NONE : access_range(stream->call, &spec.range);
    if (denied == REFUSAL_NONE)
        denied = call_fence_range(stream->call, &spec.range);
    if (denied == REFUSAL_PREFIX_MOVING) { /* clients open the stream again */
        call_refuse(stream->call, denied);
        return;
    }
    const char *reason = create_refusal(stream, request, &spec.range);
    if (denied == REFUSAL_NONE && reason == NULL &&
        !call_take_shared(stream->call, RESOURCE_WATCHES, 1)) {
        reason = failure_too_many_requests.text;
        meter_refusal(stream->call, &stream->call->meter);
    }
    if (denied != REFUSAL_NONE || reason != NULL) {
        notify(stream->call, (struct notice){ID_NONE, .created = true, .cancelled = true,
                                             .reason = reason, .denied = denied});
        return;
    }
    const struct watch watch = {
        .id.id = stream_take_id(stream, request->watch_id),
        .stream = stream,
        .told = request->start_revision > 0 ? request->start_revision - 1 : 0,
        .fragment = request->fragment,
        .previous = request->prev_kv,
        .progress_notify = request->progress_notify,
        .quiet = true,
    };
    watch_drop_ended(etcd_of(front), 1); /* so those of ended streams stay within the limit */
    spec.owner = &watch;
    spec.owner_size = sizeof watch;
    notify(stream->call, (struct notice){watch.id.id, .created = true});
    struct watch *opened = watch_owner(watch_open(front_store(front), &spec));
    watch_settle(opened);
    id_tree_add(&stream->watches, &opened->id);
    if (watch.progress_notify && !heap_contains(&stream->tick.item))
        stream_set_tick(stream);
}

static void watch_cancel(struct watch_stream *stream, int64_t id)
{
    struct id_node *watch = id_tree_find(&stream->watches, id);
    if (watch == NULL)
        return; /* no answer, as etcd does */
    watch_drop(watch_of(watch));
    notify(stream->call, (struct notice){id, .cancelled = true});
}

static struct watch_stream *stream_of(struct call *call)
{
    if (call->state != NULL)
        return stream_in(call);
    struct watch_stream *stream = mem_zero(call->front->mem, sizeof *stream);
    *(struct watch_stream **)call_state(call, sizeof(struct watch_stream *)) = stream;
    stream->call = call;
    list_init(&stream->ready);
    buffer_init(&stream->later, call->front->mem, SIZE_MAX / 2);
    timer_init(&stream->tick, on_tick);
    return stream;
}

static void call_watch(struct call *call, struct bytes message)
{
    const Etcdserverpb__WatchRequest *request = call_decode(call, message);
    if (request == NULL || !call_passes(call, call_check_corrupt(call)))
        return;
    struct watch_stream *stream = stream_of(call);
    if (stream->large.watch != NULL && message.size > 0) { /* an empty one asks for nothing */
        buffer_append(&stream->later, message);
        call->busy = true;
        return;
    }
    switch (request->request_union_case) {
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST:
        watch_create(stream, request->create_request);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST:
        watch_cancel(stream, request->cancel_request->watch_id);
        break;
    case ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST:
        stream->progress_asked = true;
        call_wake(call);
        break;
    default:
        break; /* an unknown request gets no response, as in etcd */
    }
}

/* As in etcd, the stream stays open until the client cancels it. */
static void call_watch_half_closed(struct call *call)
{
    (void)call;
}

static void call_watch_fenced(struct call *call)
{
    struct watch_stream *stream = stream_in(call);
    if (stream->large.watch == NULL && !stream_has_moved(stream) &&
        !call_passes(call, call_fence_scope(call, false)))
        return;
    for (struct id_node *at = NULL; (at = id_tree_next(&stream->watches, at)) != NULL;) {
        if (list_empty(&watch_of(at)->ready) && watch_fence(watch_of(at)) != REFUSAL_NONE)
            watch_enqueue(watch_of(at));
    }
    call_wake(call);
}

/* Closing a million watches is too long for one step, so the stream outlives its call. */
static void call_watch_over(struct call *call)
{
    struct watch_stream *stream = stream_in(call);
    timer_clear(front_timers(call->front), &stream->tick);
    buffer_release(&stream->later);
    store_reader_close(&stream->large.reader);
    stream->call = NULL;
    list_push(&etcd_of(call->front)->ended_streams, &stream->ended);
    drop_some(etcd_of(call->front), DROPS_AT_ONCE);
}

const struct method watch_methods[] = {
    {"Watch", "/v3/watch", ACCESS_ASKED, .stream = true, .duplex = true, .message = call_watch,
     .half_closed = call_watch_half_closed, .woken = call_watch_woken, .over = call_watch_over,
     .fenced = call_watch_fenced},
    {0},
};
