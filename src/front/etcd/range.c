/* etcd's Range and RangeStream. A small response is built at once. A large one is walked
 * (store/range.h), a few bounded steps per loop iteration and no faster than the client reads it. A
 * response of 1 GB thus holds a few hundred kilobytes, and delays no other client. Sorting, if
 * requested, happens first, also in steps.
 *
 * A gRPC message begins with its size. So a large Range is walked twice at the same revision: to
 * measure the message, and then to write it. RangeStream splits the same response into separate
 * messages and is walked once. Merging them gives the response of Range.
 *
 * Invariant: once a message has begun, exactly the measured number of bytes follows, or the call
 * fails. */
#include "front/etcd/handler.h"

#include "store/reader.h"
#include "store/repack.h"

/* The budget of a response that is built at once (store_range_within): a few hundred keys. */
#define AT_ONCE ((uint64_t)FRONT_OUTPUT_HIGH)
#define SLICE_KEYS 1024U /* looked at in one slice */
#define SLICES_PER_WAKE 4U
#define COUNTING_STEPS_MAX 65536U
#define TINY_PAIRS_SIZE (OUTPUT_TINY - 16) /* `more` and `count` follow them */
#define TINY_LIMIT 16                      /* the order of so few keys never waits for memory */
#define KVS_FIELD 2U                       /* RangeResponse.kvs */
#define RESPONSE_TAG ((1U << 3) | 2U)      /* RangeStreamResponse.range_response */

enum range_phase {
    RANGE_WAITING,   /* until the local state is fresh, or its order fits */
    RANGE_SORTING,   /* the keys, if requested */
    RANGE_MEASURING, /* the message's size */
    RANGE_WRITING,   /* the message */
    RANGE_STREAMING, /* messages */
};

/* A read that is not answered at once; its keys follow it in memory. */
struct range {
    enum range_phase phase;
    struct range_query query;
    struct store_reader reader;
    struct range_walk walk;
    struct buffer from;        /* the walk's position */
    struct range_order *order; /* if it is sorted, the source of pairs instead of the walk */
    size_t order_size;         /* what it had grown to when it was dropped */
    uint32_t at;               /* the index of the next pair in `order` */
    uint64_t size;             /* of the pairs in the message */
    int64_t began;             /* the store's revision when the fence was checked */
    uint8_t keys[];
};

/* Key-value pairs, and their encoded size. */
struct slice {
    struct kv *kvs;
    uint32_t count;
    uint64_t size;
};

static struct range *range_keep(struct call *call, const struct range_query *query)
{
    struct bytes key = query->range.key;
    struct bytes end = query->range.end;
    struct range *range = call_state(call, sizeof *range + key.size + end.size);
    range->query = *query;
    range->query.range.key = bytes_copy(range->keys, key);
    range->query.range.end = bytes_copy(range->keys + key.size, end);
    buffer_init(&range->from, call->front->mem, INT32_MAX);
    return range;
}

/* Clients retry UNAVAILABLE. If they have named the revision, they then learn of the compaction. */
void read_interrupted(struct call *call, const struct store_reader *reader)
{
    if (reader->state == READER_CANCELLED) {
        call_log_limit(call, LIMIT_OUTPUT);
        call_fail_text(call, GRPC_UNAVAILABLE,
                       "synod: the read was cancelled because it blocked a compaction while the "
                       "store was over its quota: read faster, or raise --quota-backend-bytes");
    } else {
        call_fail_text(call, GRPC_UNAVAILABLE,
                       "etcdserver: the state was replaced while it was read: try again");
    }
}

/* Like call_passes, for a step of a read that has begun. */
static bool step_passes(struct call *call, const struct range *range, enum refusal refusal)
{
    if (refusal != REFUSAL_COMPACTED)
        return call_passes(call, refusal);
    read_interrupted(call, &range->reader);
    return false;
}

/* --- Slices -----------------------------------------------------------------------------------*/

/* The next pairs, measured, in the front's arena for replies. */
static enum refusal slice_take(struct front *front, struct range *range, uint64_t bytes_max,
                               struct slice *ret_slice)
{
    struct store *store = front_store(front);
    enum refusal refusal;
    arena_reset(&front->slice);
    struct range_query *query = range->order == NULL ? &range->walk.query : &range->order->query;
    query->sizes_only = true;
    if (range->order == NULL) {
        refusal = range_walk_next(store, &range->walk, &front->slice, SLICE_KEYS, bytes_max,
                                  &ret_slice->kvs, &ret_slice->count);
    } else {
        refusal = range_order_next(store, range->order, &range->at, &front->slice, SLICE_KEYS,
                                   bytes_max, &ret_slice->kvs, &ret_slice->count);
        range->walk.done = range->at == range->order->count;
    }
    ret_slice->size = 0;
    for (uint32_t i = 0; refusal == REFUSAL_NONE && i < ret_slice->count; i++)
        ret_slice->size += pair_size(&ret_slice->kvs[i]);
    return refusal;
}

/* Fills the output at `at` with the pairs and `end`. They are one write, because a second one could
 * find the window full and be held. */
static void slice_write(struct call *call, const struct slice *slice, struct bytes end, uint8_t *at)
{
    for (uint32_t i = 0; i < slice->count; i++)
        at = pair_send(call, &slice->kvs[i], KVS_FIELD, at);
    (void)bytes_copy(at, end);
    call_push(call);
}

/* --- Walking ----------------------------------------------------------------------------------*/

/* Encodes the fields around the pairs: the header before them, or `more` and `count` after them. A
 * client that reads the latest state starts its watch after the header's revision. So that must be
 * the revision that was read, however far the store has advanced since. */
static struct bytes range_edge(struct call *call, const struct range *range, bool header,
                               bool count)
{
    struct front *front = call->front;
    Etcdserverpb__RangeResponse reply = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    int64_t revision = range->query.revision <= 0 ? range->walk.query.revision : range->began;
    reply.more = count && range->walk.more;
    reply.count = count ? range->walk.count : 0;
    return message_pack(&front->slice,
                        header ? with_header(call, &reply.base, revision) : &reply.base);
}

/* After measuring, begins the message and rewinds to the first pair. */
static void range_begin_message(struct call *call, struct range *range)
{
    struct bytes header = range_edge(call, range, true, false);
    struct bytes end = range_edge(call, range, false, true);
    if (!call_begin_message(call, header.size + range->size + end.size))
        return;
    call_write(call, header);
    range->phase = RANGE_WRITING;
    range->at = 0;
    range->walk.done = false;
    if (range->order != NULL)
        return;
    /* It keeps the count, so that it ends where the limit does. */
    range->walk = (struct range_walk){.query = range->walk.query,
                                      .from = range->query.range.key,
                                      .count = range->walk.count,
                                      .counted = true};
}

static void range_write_slice(struct call *call, struct range *range, const struct slice *slice)
{
    range->size -= slice->size;
    if (range->walk.done && range->size != 0) {
        call_refuse(call, REFUSAL_COMPACTED); /* impossible: the revision is the same */
        return;
    }
    struct bytes end = range->walk.done ? range_edge(call, range, false, true) : BYTES_EMPTY;
    uint8_t *at = slice->size + end.size == 0 ? NULL : call_extend(call, slice->size + end.size);
    if (at != NULL)
        slice_write(call, slice, end, at);
    if (range->walk.done)
        call_finish(call);
}

static void range_stream_slice(struct call *call, struct range *range, const struct slice *slice)
{
    if (slice->size == 0 && !range->walk.done)
        return; /* no key in this slice passes the filters */
    struct bytes end = range->walk.done ? range_edge(call, range, true, true) : BYTES_EMPTY;
    uint8_t buffer[1 + VARINT_SIZE_MAX];
    struct writer header = writer_of(buffer, sizeof buffer);
    write_varint(&header, RESPONSE_TAG);
    write_varint(&header, slice->size + end.size);
    uint8_t *at = call_extend_message(call, writer_size(&header) + slice->size + end.size);
    if (at == NULL)
        return;
    slice_write(call, slice, end, at + bytes_copy(at, writer_bytes(&header)).size);
    if (range->walk.done)
        call_finish(call);
}

static enum range_phase phase_of_pairs(const struct call *call)
{
    return call_method(call)->stream ? RANGE_STREAMING : RANGE_MEASURING;
}

static void range_free_order(struct call *call, struct range *range)
{
    store_unpin_keys(front_store(call->front));
    range_order_release(range->order);
    mem_free(call->front->mem, range->order, sizeof *range->order);
    range->order = NULL;
}

static void range_walk(struct call *call, struct range *range);

static void range_sort_again(struct call *call)
{
    struct range *range = call->state;
    if (!call_passes(call, access_range(call, &range->query.range)) ||
        !call_passes(call, call_fence_range(call, &range->query.range)))
        return;
    if (call_await_order(call, range->order_size))
        range_walk(call, range);
    else
        call->again = range_sort_again;
}

/* A sorted range's memory grows with its keys, and counts as held output. If it does not fit, the
 * range waits without it. The size doubles each time, which bounds the repeated work. */
static void range_sort_slice(struct call *call, struct range *range)
{
    struct front *front = call->front;
    struct range_order *order = range->order;
    arena_reset(&front->slice);
    enum refusal refusal = range_order_step(front_store(front), order, &front->slice, SLICE_KEYS);
    if (!step_passes(call, range, refusal))
        return;
    range->order_size = range_order_size(order);
    if (!call_await_order(call, range->order_size)) {
        range_free_order(call, range);
        if (range->query.revision <= 0) /* it will restart at the latest revision */
            store_reader_close(&range->reader);
        range->phase = RANGE_WAITING;
        call->again = range_sort_again;
    } else if (order->ready) {
        range->walk.query.revision = order->query.revision;
        range->walk.more = order->more;
        range->walk.count = range_order_keys(order);
        range->phase = phase_of_pairs(call);
    }
}

static void range_step(struct call *call, struct range *range)
{
    struct slice slice;
    bool measuring = range->phase == RANGE_MEASURING;
    if (range->phase == RANGE_SORTING) {
        range_sort_slice(call, range);
        return;
    }
    const struct range_walk walk = range->walk;
    uint32_t at = range->at;
    if (!step_passes(
            call, range,
            slice_take(call->front, range, measuring ? UINT64_MAX : call_piece_size(call), &slice)))
        return;
    if (!measuring && !call_await_budget(call, slice.size)) {
        range->walk = walk;
        range->at = at;
        return;
    }
    /* The walk's position is borrowed from the store only until the loop iteration ends. */
    buffer_clear(&range->from);
    buffer_append(&range->from, range->walk.from);
    range->walk.from = buffer_bytes(&range->from);
    if (range->walk.done && range->order == NULL && range->phase != RANGE_WRITING)
        range_walk_remember(front_store(call->front), &range->walk);
    if (measuring)
        range->size += slice.size;
    else if (range->phase == RANGE_STREAMING)
        range_stream_slice(call, range, &slice);
    else
        range_write_slice(call, range, &slice);
    if (measuring && range->walk.done)
        range_begin_message(call, range);
}

/* A tiny response passes a full connection window, even if finding it takes many steps. */
static bool range_may_be_tiny(const struct call *call, const struct range *range)
{
    if (range->phase == RANGE_SORTING)
        return range->query.limit > 0 && range->query.limit <= TINY_LIMIT;
    return (range->phase == RANGE_MEASURING || range->phase == RANGE_WRITING) &&
           range->size <= TINY_PAIRS_SIZE && call_output_unread(call) <= OUTPUT_TINY;
}

static void call_range_woken(struct call *call)
{
    struct range *range = call->state;
    if (range->phase == RANGE_WAITING)
        return;
    for (unsigned i = 0; i < SLICES_PER_WAKE; i++) {
        if (call->finished || (!range_may_be_tiny(call, range) && !call_await_space(call)))
            return; /* continues when the output has drained */
        range_step(call, range);
    }
    call_wake(call);
}

static void call_range_over(struct call *call)
{
    struct range *range = call->state;
    store_reader_close(&range->reader);
    buffer_release(&range->from);
    if (range->order == NULL)
        return;
    call_drop_order(call);
    range_free_order(call, range);
}

static void range_walk(struct call *call, struct range *range)
{
    range->began = revision_now(call);
    struct front *front = call->front;
    struct store *store = front_store(front);
    enum refusal refusal;
    if (range_walk_possible(&range->query)) {
        refusal = range_walk_begin(store, &range->query, &range->walk);
        if (refusal == REFUSAL_NONE)
            range_walk_count(store, &range->walk, COUNTING_STEPS_MAX);
        range->phase = phase_of_pairs(call);
    } else {
        range->order = mem_zero(front->mem, sizeof *range->order);
        store_pin_keys(store);
        refusal = range->reader.state == READER_OPEN
                      ? range_order_restart(store, &range->query, front->mem, range->order)
                      : range_order_begin(store, &range->query, front->mem, range->order);
        range->phase = RANGE_SORTING;
    }
    if (!call_passes(call, refusal))
        return;
    store_reader_open(store, &range->reader,
                      range->query.revision > 0 ? range->query.revision : store_revision(store));
    call_wake(call);
}

/* --- At once ----------------------------------------------------------------------------------*/

void when_readable(struct call *call, bool serializable, bool covered, call_then_fn then)
{
    if (serializable)
        call_when_recent(call, then);
    else if (covered)
        call_when_covered(call, then);
    else
        call_when_fresh(call, then);
}

bool read_stands(struct call *call, bool serializable)
{
    uint64_t *reads = etcd_of(call->front)->reads;
    if (!call_read_holds(call))
        return false;
    if (serializable)
        reads[call_report_age(call) ? READ_BOUNDED : READ_SERIALIZABLE]++;
    else
        reads[call->request.until == UINT64_MAX ? READ_BY_QUORUM : READ_BY_LEASE]++;
    return true;
}

/* Values are read as they are sent, so a range that proves too large has wasted little. */
static enum refusal read_at_once(struct front *front, const struct range_query *query,
                                 struct range_result *ret_result)
{
    struct range_query sizes = *query;
    uint64_t budget = AT_ONCE;
    sizes.sizes_only = query->target != SORT_VALUE;
    return store_range_within(front_store(front), &sizes, &front->arena, &budget, ret_result);
}

/* False: nothing was sent, because the response would be held. */
static bool reply_at_once(struct call *call, const struct range_result *result)
{
    Etcdserverpb__RangeResponse start = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__RangeResponse end = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    end.more = result->more;
    end.count = result->count;
    size_t size =
        protobuf_c_message_get_packed_size(with_header(call, &start.base, revision_now(call))) +
        protobuf_c_message_get_packed_size(&end.base);
    for (uint32_t i = 0; i < result->kvs_count; i++)
        size += pair_size(&result->kvs[i]);
    if (FRAMING_HEADER_SIZE + size > call_reply_max(call))
        return false;
    uint8_t *at = call_extend_message(call, size);
    if (at == NULL)
        return true;
    at += protobuf_c_message_pack(&start.base, at);
    for (uint32_t i = 0; i < result->kvs_count; i++)
        at = pair_send(call, &result->kvs[i], KVS_FIELD, at);
    (void)protobuf_c_message_pack(&end.base, at);
    call_push(call);
    call_finish(call);
    return true;
}

static void range_answer(struct call *call, const struct range_query *query)
{
    struct front *front = call->front;
    struct range_result result = {0};
    enum refusal refusal = access_range(call, &query->range);
    if (refusal == REFUSAL_NONE)
        refusal = call_fence_range(call, &query->range);
    /* That is how `synod compact now` learns the revision. */
    call->meter.exempt |= query->count_only && key_range_single(&query->range);
    if (refusal == REFUSAL_NONE && !rates_admit(call))
        return;
    if (refusal == REFUSAL_NONE && call_method(call)->stream)
        refusal = REFUSAL_READS_TOO_MUCH;
    if (refusal == REFUSAL_NONE)
        refusal = read_at_once(front, query, &result);
    if (!read_stands(call, query->serializable))
        return;
    if (refusal == REFUSAL_READS_TOO_MUCH ||
        (call_passes(call, refusal) && !reply_at_once(call, &result)))
        range_walk(call, call->state != NULL ? call->state : range_keep(call, query));
}

static void on_readable(struct call *call)
{
    const struct range *range = call->state;
    ensure(range != NULL);
    range_answer(call, &range->query);
}

static enum refusal query_check(struct call *call, const struct range_query *query)
{
    enum refusal refusal = range_query_check(query);
    if (refusal != REFUSAL_NONE)
        return refusal;
    return call_check_corrupt(call);
}

static void call_range(struct call *call, struct bytes message)
{
    struct range_query query;
    if (!call_understands(call, convert_range(message, &query)) ||
        !call_passes(call, query_check(call, &query)))
        return;
    meter_key(call, &call->meter, LOAD_ETCD, query.range.key);
    call->meter.waits = false; /* a streamed range can be slow too */
    if (query.serializable && call_recent(call)) {
        range_answer(call, &query); /* usually without keeping anything */
    } else {
        (void)range_keep(call, &query);
        /* A split relies on the header's revision. */
        bool covered =
            !call_method(call)->unfenced && replica_covers_query(call->front->replica, &query);
        when_readable(call, query.serializable, covered, on_readable);
    }
}

const struct method range_methods[] = {
    {"Range", "/v3/kv/range", ACCESS_ASKED, .message = call_range, .woken = call_range_woken,
     .over = call_range_over},
    {"RangeStream", NULL, ACCESS_ASKED, .stream = true, .message = call_range,
     .woken = call_range_woken, .over = call_range_over},
    {0},
};

const struct method shard_range_methods[] = {
    {"Range", NULL, ACCESS_ROOT, .unfenced = true, .message = call_range, .woken = call_range_woken,
     .over = call_range_over},
    {0},
};
