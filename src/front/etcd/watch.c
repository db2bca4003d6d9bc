/* The Watch service: many watches on one stream. Nothing is queued for a watch: it is noted as
 * ready when the store has something for it, and pulled along the history at the end of the turn,
 * as long as the stream's output is not full. So a slow client costs its place in the history.
 *
 * Invariant: everything a stream says goes through its one output, in the order in which it
 * became true. A promise "all up to revision R was sent" is written when nothing up to R is left.
 */
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/etcd/watch_large.h"
#include "front/server/call.h"
#include "store/store.h"

#define BATCH_REVISIONS 1000U
/* With its last revision a batch stays below the 4 MiB that gRPC's clients take unless told. */
#define BATCH_BYTES ((uint64_t)1024 * 1024)
#define PULLS_PER_TURN 64U
#define PARTS_PER_TURN 4U
#define WATCHES_MAX 1000000U
#define ID_NONE (-1) /* of no watch: of the whole stream, or of one that was refused */
#define NS_PER_MS UINT64_C(1000000)
#define REASON_MAX 160

struct watch_stream {
    struct call *call;
    struct id_tree watches;
    struct list ready; /* watches that have something to read */
    struct watch_large large;
    struct buffer later; /* a request that came meanwhile */
    bool half_closed;    /* so did the end of them */
    int64_t id_next;
    bool progress_asked;
    bool ticking;
    struct timer tick; /* progress notifications */
};

/* Lies in its watcher's block (store/watch.h). */
struct watch {
    struct id_node id;
    struct list ready;
    struct watch_stream *stream;
    bool fragment;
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

static struct store *stream_store(const struct watch_stream *stream)
{
    return front_store(stream->call->front);
}

/* --- What a stream says -----------------------------------------------------------------------*/

static Etcdserverpb__WatchResponse watch_response(int64_t id, Etcdserverpb__ResponseHeader *header)
{
    Etcdserverpb__WatchResponse response = ETCDSERVERPB__WATCH_RESPONSE__INIT;
    response.header = header;
    response.watch_id = id;
    return response;
}

static void say_created(struct watch_stream *stream, int64_t id)
{
    Etcdserverpb__ResponseHeader header = message_header_now(stream->call->front);
    Etcdserverpb__WatchResponse response = watch_response(id, &header);
    response.created = true;
    call_send(stream->call, &response.base);
}

/* A watch that was refused is created and cancelled in one breath. */
static void say_refused(struct watch_stream *stream, const char *reason)
{
    char room[REASON_MAX];
    struct text text = text_of(room, sizeof room);
    text_add(&text, reason);
    Etcdserverpb__ResponseHeader header = message_header_now(stream->call->front);
    Etcdserverpb__WatchResponse response = watch_response(ID_NONE, &header);
    response.created = true;
    response.canceled = true;
    response.cancel_reason = room;
    call_send(stream->call, &response.base);
}

/* Its client may not see these keys any more. */
static void say_denied(struct watch_stream *stream, int64_t id, enum refusal refusal)
{
    char room[REASON_MAX];
    struct text text = text_of(room, sizeof room);
    Etcdserverpb__ResponseHeader header = message_header_now(stream->call->front);
    Etcdserverpb__WatchResponse response = watch_response(id, &header);
    failure_print(failure_of_refusal(refusal), &text);
    response.canceled = true;
    response.cancel_reason = room;
    call_send(stream->call, &response.base);
}

static void say_cancelled(struct watch_stream *stream, int64_t id)
{
    Etcdserverpb__ResponseHeader header = message_header_now(stream->call->front);
    Etcdserverpb__WatchResponse response = watch_response(id, &header);
    response.canceled = true;
    call_send(stream->call, &response.base);
}

/* Compaction overtook the watch. The header's revision is 0, as clients know it. */
static void say_compacted(struct watch_stream *stream, int64_t id, int64_t compacted)
{
    Etcdserverpb__ResponseHeader header = message_header(stream->call->front, 0);
    Etcdserverpb__WatchResponse response = watch_response(id, &header);
    response.canceled = true;
    response.compact_revision = compacted;
    call_send(stream->call, &response.base);
}

static void say_progress(struct watch_stream *stream, int64_t id)
{
    Etcdserverpb__ResponseHeader header = message_header_now(stream->call->front);
    Etcdserverpb__WatchResponse response = watch_response(id, &header);
    call_send(stream->call, &response.base);
}

/* --- Events -----------------------------------------------------------------------------------*/

/* How many of the events from `at` on go into one fragment: at least one, and up to `size_max`. */
static uint32_t fragment_count(const struct watch_events *events, uint32_t at, size_t size_max)
{
    uint32_t taken = 1;
    while (at + taken < events->count &&
           watch_events_encoded(events, at, at + taken).size < size_max)
        taken++;
    return taken;
}

static void say_events(struct watch *watch, const struct watch_batch *batch)
{
    struct call *call = watch->stream->call;
    struct front *front = call->front;
    struct watch_events *events = &etcd_of(front)->watch_events;
    if (!watch_events_hold(events, batch)) {
        call_fail_text(call, GRPC_RESOURCE_EXHAUSTED,
                       "grpc: trying to send a message that is larger than max");
        return;
    }
    Etcdserverpb__ResponseHeader header = message_header(front, batch->revision);
    size_t size_max = (size_t)(front->config.request_bytes_max + FRONT_MESSAGE_SLACK);
    for (uint32_t at = 0; at < events->count;) {
        Etcdserverpb__WatchResponse response = watch_response(watch->id.id, &header);
        uint32_t taken =
            watch->fragment ? fragment_count(events, at, size_max) : events->count - at;
        response.fragment = at + taken < events->count;
        call_send_with(call, &response.base, watch_events_encoded(events, at, at + taken));
        at += taken;
    }
    etcd_of(front)->events += events->count;
    watch->quiet = false;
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
    id_tree_remove(&stream->watches, &watch->id);
    watch_dequeue(watch);
    etcd_of(stream->call->front)->watches--;
    watch_close(stream_store(stream), watcher_of(watch));
}

/* A watch is copied to where it stays, and an item of a list that is in none points to itself. */
static void watch_settle(struct watch *watch)
{
    if (watch->ready.next == NULL)
        list_init(&watch->ready);
}

/* Only takes note: the store is in the middle of its work. */
static void on_ready(void *owner, struct watcher *watcher)
{
    struct watch *watch = owner;
    (void)watcher;
    watch_settle(watch); /* perhaps it is still being opened */
    if (list_empty(&watch->ready))
        watch_enqueue(watch);
    call_wake(watch->stream->call);
}

/* A large batch is held for as long as its client takes to read it. Where many are slow they get
 * pieces, which are made only when there is room: so nobody is cut off for being behind. */
static uint64_t batch_bytes(const struct front *front)
{
    return front->held_bytes < front->config.output_bytes_max / 8 ? BATCH_BYTES : ANSWER_PIECE;
}

/* Pulls the next batch of one watch; returns for how many pulls that counts. */
static uint32_t watch_pull(struct watch *watch)
{
    struct watch_stream *stream = watch->stream;
    struct arena *arena = &stream->call->front->reply;
    struct watch_batch batch;
    struct key_range range = watch_range(watcher_of(watch));
    enum refusal refusal = access_range_still(stream->call, &range);
    watch_dequeue(watch);
    if (refusal != REFUSAL_NONE) {
        say_denied(stream, watch->id.id, refusal);
        watch_drop(watch);
        return 1;
    }
    arena_reset(arena);
    switch (watch_next(stream_store(stream), watcher_of(watch), arena,
                       batch_bytes(stream->call->front), BATCH_REVISIONS, &batch)) {
    case WATCH_EVENTS:
        say_events(watch, &batch);
        watch_enqueue(watch);
        break;
    case WATCH_AGAIN:
        watch_enqueue(watch);
        break;
    case WATCH_LARGE:
        watch_large_begin(&stream->large, watcher_of(watch), watch->id.id, watch->fragment,
                          batch.revision + 1);
        watch->quiet = false;
        watch_enqueue(watch);
        break;
    case WATCH_COMPACTED:
        say_compacted(stream, watch->id.id, batch.compacted);
        watch_drop(watch);
        break;
    case WATCH_IDLE:
        break;
    }
    arena_reset(arena);
    return 1 + batch.slices;
}

/* An answer to a question for progress is a promise for all watches; if it cannot be made now, the
 * client asks again. */
static void stream_answer_progress(struct watch_stream *stream)
{
    stream->progress_asked = false;
    struct id_node *at = NULL;
    while ((at = id_tree_next(&stream->watches, at)) != NULL) {
        if (!watch_synced(stream_store(stream), watcher_of(watch_of(at))))
            return;
    }
    say_progress(stream, ID_NONE);
}

/* What came while a large revision was being sent. */
static void stream_catch_up(struct watch_stream *stream)
{
    struct call *call = stream->call;
    struct buffer later = stream->later;
    if (stream->half_closed) {
        call_finish(call);
    } else if (later.size > 0) {
        buffer_init(&stream->later, later.mem, later.limit);
        call->busy = false;
        call_message(call, buffer_bytes(&later));
        buffer_release(&later);
    }
}

/* Some parts of a large revision. True when it is through. */
static bool stream_go_on_large(struct watch_stream *stream)
{
    struct call *call = stream->call;
    for (unsigned i = 0; i < PARTS_PER_TURN && stream->large.watcher != NULL; i++) {
        if (call->finished || !call_has_room(call))
            return false; /* goes on when there is */
        watch_large_go_on(&stream->large, call);
    }
    if (stream->large.watcher == NULL)
        stream_catch_up(stream);
    else
        call_wake(call);
    return stream->large.watcher == NULL && !call->finished;
}

void call_watch_woken(struct call *call)
{
    struct watch_stream *stream = call->state;
    if (stream == NULL || (stream->large.watcher != NULL && !stream_go_on_large(stream)))
        return;
    for (unsigned i = 0; i < PULLS_PER_TURN && !list_empty(&stream->ready);) {
        if (call->finished || !call_has_room(call))
            return; /* goes on when there is */
        i += watch_pull(container_of(stream->ready.next, struct watch, ready));
        if (stream->large.watcher != NULL) {
            call_wake(call);
            return;
        }
    }
    if (!list_empty(&stream->ready))
        call_wake(call);
    else if (stream->progress_asked)
        stream_answer_progress(stream);
}

/* --- Notifications of progress ----------------------------------------------------------------*/

static void stream_set_tick(struct watch_stream *stream)
{
    struct front *front = stream->call->front;
    uint64_t interval = front->config.progress_interval_ns / NS_PER_MS;
    uint64_t jitter = interval / 10 > 0 ? replica_random(front->replica) % (interval / 10) : 0;
    timer_set(front_timers(front), &stream->tick, interval + jitter);
}

static void on_tick(struct timer *timer)
{
    struct watch_stream *stream = container_of(timer, struct watch_stream, tick);
    struct id_node *at = NULL;
    while (stream->large.watcher == NULL && (at = id_tree_next(&stream->watches, at)) != NULL) {
        struct watch *watch = watch_of(at);
        if (!watch->progress_notify)
            continue;
        if (watch->quiet && call_room(stream->call) &&
            watch_synced(stream_store(stream), watcher_of(watch)))
            say_progress(stream, at->id);
        watch->quiet = true;
    }
    stream_set_tick(stream);
}

/* --- Requests ---------------------------------------------------------------------------------*/

static void watch_spec_filters(const Etcdserverpb__WatchCreateRequest *request,
                               struct watch_spec *spec)
{
    for (size_t i = 0; i < request->n_filters; i++) {
        if (request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT)
            spec->no_put = true;
        if (request->filters[i] == ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE)
            spec->no_delete = true;
    }
}

static struct watch_spec watch_spec_of(const Etcdserverpb__WatchCreateRequest *request)
{
    static const uint8_t first[1] = {0};
    struct watch_spec spec = {
        .range = {message_bytes(request->key), message_bytes(request->range_end)},
        .start_revision = request->start_revision,
        .previous = request->prev_kv,
        .on_ready = on_ready,
    };
    if (spec.range.key.size == 0)
        spec.range.key = bytes_of(first, sizeof first); /* the least key that there is */
    watch_spec_filters(request, &spec);
    return spec;
}

static bool range_is_empty(const struct key_range *range)
{
    bool open_end = range->end.size == 1 && range->end.data[0] == 0;
    return range->end.size > 0 && !open_end && bytes_compare(range->key, range->end) >= 0;
}

/* NULL, or why the watch cannot be. */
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
    if (etcd_of(stream->call->front)->watches >= WATCHES_MAX)
        return failure_too_many_requests.text;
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
    enum refusal denied =
        request->start_revision < 0 ? REFUSAL_NONE : access_range(stream->call, &spec.range);
    if (denied != REFUSAL_NONE) {
        char room[REASON_MAX];
        struct text text = text_of(room, sizeof room);
        failure_print(failure_of_refusal(denied), &text);
        say_refused(stream, room);
        return;
    }
    const char *refusal = create_refusal(stream, request, &spec.range);
    if (refusal != NULL) {
        say_refused(stream, refusal);
        return;
    }
    const struct watch watch = {
        .id.id = stream_take_id(stream, request->watch_id),
        .stream = stream,
        .fragment = request->fragment,
        .progress_notify = request->progress_notify,
        .quiet = true,
    };
    spec.owner = &watch;
    spec.owner_size = sizeof watch;
    say_created(stream, watch.id.id);
    struct watch *opened = watch_owner(watch_open(front_store(front), &spec));
    watch_settle(opened);
    id_tree_add(&stream->watches, &opened->id);
    etcd_of(front)->watches++;
    if (watch.progress_notify && !stream->ticking) {
        stream->ticking = true;
        stream_set_tick(stream);
    }
}

static void watch_cancel(struct watch_stream *stream, int64_t id)
{
    struct id_node *watch = id_tree_find(&stream->watches, id);
    if (watch == NULL)
        return; /* no answer, as etcd does */
    watch_drop(watch_of(watch));
    say_cancelled(stream, id);
}

static struct watch_stream *stream_of(struct call *call)
{
    if (call->state != NULL)
        return call->state;
    struct watch_stream *stream = call_state(call, sizeof *stream);
    stream->call = call;
    list_init(&stream->ready);
    buffer_init(&stream->later, call->front->mem, SIZE_MAX / 2);
    timer_init(&stream->tick, on_tick);
    return stream;
}

void call_watch(struct call *call, struct bytes message)
{
    const Etcdserverpb__WatchRequest *request =
        call_decode(call, &etcdserverpb__watch_request__descriptor, message);
    if (request == NULL)
        return;
    enum refusal refusal = call_standing(call);
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    struct watch_stream *stream = stream_of(call);
    if (stream->large.watcher != NULL) {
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
        break; /* a newer client's question: not answered, as etcd does */
    }
}

void call_watch_half_closed(struct call *call)
{
    struct watch_stream *stream = call->state;
    if (stream != NULL && stream->large.watcher != NULL)
        stream->half_closed = true;
    else
        call_finish(call);
}

void call_watch_over(struct call *call)
{
    struct watch_stream *stream = call->state;
    timer_clear(front_timers(call->front), &stream->tick);
    while (stream->watches.count > 0)
        watch_drop(watch_of(id_tree_next(&stream->watches, NULL)));
    buffer_release(&stream->later);
}
