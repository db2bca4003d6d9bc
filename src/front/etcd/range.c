/* Range and RangeStream. A small answer is made at once; a large one is walked (store/walk.h), some
 * keys a turn and no further ahead than the client takes it, so that a gigabyte costs a few hundred
 * kilobytes and nobody else waits for it. If it has to be sorted, that is done before, some keys a
 * turn as well (store/order.h).
 *
 * A message of gRPC begins with its size. So a large Range is walked twice over the same revision:
 * to measure the message, then to write it. RangeStream cuts the same answer into messages of their
 * own and is walked once; what its client gets by merging them is what Range answers.
 *
 * Invariant: of an answer that was begun, exactly as many bytes follow as were measured, or
 * the call fails. */
#include "front/etcd/convert.h"
#include "front/etcd/handlers.h"
#include "front/server/call.h"
#include "store/store.h"

/* Budget of an answer that is made at once (store_range_within): some hundred keys. */
#define AT_ONCE ((uint64_t)FRONT_OUTPUT_HIGH)
#define SLICE_KEYS 1024U /* looked at in one slice */
#define SLICES_PER_TURN 4U
#define KVS_TAG ((2U << 3) | 2U)      /* RangeResponse.kvs, length-delimited */
#define RESPONSE_TAG ((1U << 3) | 2U) /* RangeStreamResponse.range_response */

enum range_phase {
    RANGE_WAITING,   /* until the local state is fresh */
    RANGE_SORTING,   /* the keys, if it was asked for */
    RANGE_MEASURING, /* the message's size */
    RANGE_WRITING,   /* the message */
    RANGE_STREAMING, /* messages */
};

/* A read that is not answered at once; its keys follow it in memory. */
struct range {
    enum range_phase phase;
    bool stream;
    struct range_query query;
    struct range_walk walk;
    struct buffer from;        /* the walk's place */
    struct range_order *order; /* if it is sorted: what the pairs come from in place of a walk, */
    uint32_t at;               /* and the next of them */
    uint64_t size;             /* of the pairs in the message */
    uint8_t keys[];
};

/* Pairs, and how much they take in a message. */
struct slice {
    struct kv *kvs;
    uint32_t count;
    uint64_t size;
};

static enum refusal query_check(struct call *call, const struct range_query *query)
{
    if (query->range.key.size == 0)
        return REFUSAL_KEY_EMPTY;
    if ((unsigned)query->order > SORT_DESCEND || (unsigned)query->target > SORT_VALUE)
        return REFUSAL_INVALID_SORT;
    return call_standing(call);
}

static struct range *range_keep(struct call *call, const struct range_query *query, bool stream)
{
    struct bytes key = query->range.key;
    struct bytes end = query->range.end;
    struct range *range = call_state(call, sizeof *range + key.size + end.size);
    range->stream = stream;
    range->query = *query;
    memcpy(range->keys, key.data, key.size);
    if (end.size > 0)
        memcpy(range->keys + key.size, end.data, end.size);
    range->query.range.key = bytes_of(range->keys, key.size);
    range->query.range.end = bytes_of(range->keys + key.size, end.size);
    buffer_init(&range->from, call->front->mem, INT32_MAX);
    return range;
}

/* --- Slices -----------------------------------------------------------------------------------*/

static size_t pair_size(const struct kv *kv)
{
    Mvccpb__KeyValue message;
    message_kv(&message, kv);
    return protobuf_c_message_get_packed_size(&message.base);
}

/* The next pairs, measured, in the front's arena for replies. */
static enum refusal slice_take(struct front *front, struct range *range, uint64_t bytes_max,
                               struct slice *ret_slice)
{
    struct store *store = front_store(front);
    enum refusal refusal;
    arena_reset(&front->reply);
    if (range->order == NULL) {
        refusal = range_walk_next(store, &range->walk, &front->reply, SLICE_KEYS, bytes_max,
                                  &ret_slice->kvs, &ret_slice->count);
    } else {
        refusal = range_order_next(store, range->order, &range->at, &front->reply, SLICE_KEYS,
                                   bytes_max, &ret_slice->kvs, &ret_slice->count);
        range->walk.done = range->at == range->order->count;
    }
    ret_slice->size = 0;
    for (uint32_t i = 0; refusal == REFUSAL_NONE && i < ret_slice->count; i++) {
        size_t packed = pair_size(&ret_slice->kvs[i]);
        ret_slice->size += 1 + varint_size(packed) + packed;
    }
    return refusal;
}

/* Writes the pairs into the message that was begun. */
static void slice_write(struct call *call, const struct slice *slice)
{
    uint8_t *at = slice->size == 0 ? NULL : call_extend(call, slice->size);
    if (at == NULL)
        return;
    for (uint32_t i = 0; i < slice->count; i++) {
        struct writer head = writer_of(at, 1 + VARINT_SIZE_MAX);
        write_varint(&head, KVS_TAG);
        write_varint(&head, pair_size(&slice->kvs[i]));
        Mvccpb__KeyValue message;
        message_kv(&message, &slice->kvs[i]);
        at += writer_size(&head);
        at += protobuf_c_message_pack(&message.base, at);
    }
    call_push(call);
}

/* --- Walking ----------------------------------------------------------------------------------*/

/* The fields around the pairs: the header in front of them, or what is known when they end. A
 * reader of the newest state goes on watching behind the header's revision: it has to be the one
 * that was read, however far the store has come since. */
static struct bytes range_edge(struct call *call, const struct range *range, bool header,
                               bool count)
{
    struct front *front = call->front;
    Etcdserverpb__RangeResponse reply = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader head = message_header_now(front);
    if (range->query.revision <= 0)
        head.revision = range->walk.query.revision;
    reply.header = header ? &head : NULL;
    reply.more = count && range->walk.more;
    reply.count = count ? range->walk.count : 0;
    uint8_t *at = arena_alloc(&front->reply, protobuf_c_message_get_packed_size(&reply.base));
    return bytes_of(at, protobuf_c_message_pack(&reply.base, at));
}

/* Measured: begins the message, and goes back to the first pair to write them. */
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
    struct range_query query = range->query;
    query.revision = range->walk.query.revision;
    int64_t count = range->walk.count;
    enum refusal refusal = range_walk_begin(front_store(call->front), &query, &range->walk);
    if (refusal != REFUSAL_NONE)
        call_refuse(call, refusal);
    range->walk.count = count;
    range->walk.counted = true; /* so that it ends where the limit does */
}

static void range_write_slice(struct call *call, struct range *range, const struct slice *slice)
{
    slice_write(call, slice);
    range->size -= slice->size;
    if (!range->walk.done)
        return;
    if (range->size != 0) {
        call_refuse(call, REFUSAL_COMPACTED); /* cannot be: the revision is the same */
        return;
    }
    call_write(call, range_edge(call, range, false, true));
    call_finish(call);
}

static void range_stream_slice(struct call *call, struct range *range, const struct slice *slice)
{
    if (slice->size == 0 && !range->walk.done)
        return; /* nothing that passes the bounds */
    struct bytes end = range->walk.done ? range_edge(call, range, true, true) : BYTES_EMPTY;
    uint8_t room[1 + VARINT_SIZE_MAX];
    struct writer head = writer_of(room, sizeof room);
    write_varint(&head, RESPONSE_TAG);
    write_varint(&head, slice->size + end.size);
    if (!call_begin_message(call, writer_size(&head) + slice->size + end.size))
        return;
    call_write(call, writer_bytes(&head));
    slice_write(call, slice);
    call_write(call, end);
    if (range->walk.done)
        call_finish(call);
}

/* The place of a walk is borrowed from the store only until the turn ends. */
static void range_keep_place(struct range *range)
{
    buffer_clear(&range->from);
    buffer_append(&range->from, range->walk.from);
    range->walk.from = buffer_bytes(&range->from);
}

/* What a sorted range holds grows with its keys. */
static void range_sort_slice(struct call *call, struct range *range)
{
    struct front *front = call->front;
    struct range_order *order = range->order;
    size_t size = range_order_size(order);
    arena_reset(&front->reply);
    enum refusal refusal = range_order_go_on(front_store(front), order, &front->reply, SLICE_KEYS);
    call_hold(call, range_order_size(order), size);
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
    } else if (order->ready) {
        range->walk.query.revision = order->query.revision;
        range->walk.more = order->more;
        range->walk.count = range_order_keys(order);
        range->phase = RANGE_MEASURING;
    }
}

static void range_go_on(struct call *call, struct range *range)
{
    struct slice slice;
    bool measuring = range->phase == RANGE_MEASURING;
    if (range->phase == RANGE_SORTING) {
        range_sort_slice(call, range);
        return;
    }
    enum refusal refusal =
        slice_take(call->front, range, measuring ? UINT64_MAX : ANSWER_PIECE, &slice);
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    range_keep_place(range);
    if (measuring)
        range->size += slice.size;
    else if (range->phase == RANGE_STREAMING)
        range_stream_slice(call, range, &slice);
    else
        range_write_slice(call, range, &slice);
    if (measuring && range->walk.done)
        range_begin_message(call, range);
}

void call_range_woken(struct call *call)
{
    struct range *range = call->state;
    if (range == NULL || range->phase == RANGE_WAITING)
        return;
    for (unsigned i = 0; i < SLICES_PER_TURN; i++) {
        if (call->finished || !call_has_room(call))
            return; /* goes on when there is room */
        range_go_on(call, range);
    }
    call_wake(call);
}

void call_range_over(struct call *call)
{
    struct range *range = call->state;
    buffer_release(&range->from);
    if (range->order == NULL)
        return;
    call_hold(call, 0, range_order_size(range->order));
    range_order_release(range->order);
    mem_free(call->front->mem, range->order, sizeof *range->order);
}

static void range_walk(struct call *call, struct range *range)
{
    struct front *front = call->front;
    struct store *store = front_store(front);
    enum refusal refusal;
    if (range_walk_possible(&range->query)) {
        refusal = range_walk_begin(store, &range->query, &range->walk);
        range->phase = range->stream ? RANGE_STREAMING : RANGE_MEASURING;
    } else {
        range->order = mem_zero(front->mem, sizeof *range->order);
        refusal = range_order_begin(store, &range->query, front->mem, range->order);
        range->phase = RANGE_SORTING;
    }
    if (refusal == REFUSAL_NONE)
        call_wake(call);
    else
        call_refuse(call, refusal);
}

/* --- At once ----------------------------------------------------------------------------------*/

static void range_reply(struct call *call, const struct range_result *result)
{
    struct front *front = call->front;
    Etcdserverpb__RangeResponse reply;
    convert_range_result(result, &front->reply, &reply);
    Etcdserverpb__ResponseHeader header = message_header_now(front);
    reply.header = &header;
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
}

/* The local state may be read. `range` NULL: nothing was kept of the request yet. */
static void range_answer(struct call *call, const struct range_query *query, struct range *range)
{
    struct front *front = call->front;
    struct range_result result;
    uint64_t budget = AT_ONCE;
    enum refusal refusal = access_range(call, &query->range);
    arena_reset(&front->reply);
    if (refusal == REFUSAL_NONE)
        refusal = REFUSAL_READS_TOO_MUCH;
    if (refusal == REFUSAL_READS_TOO_MUCH && call_room(call) && (range == NULL || !range->stream))
        refusal = store_range_within(front_store(front), query, &front->reply, &budget, &result);
    if (!call_read_holds(call))
        return;
    call_has_read(call, query->serializable);
    if (refusal == REFUSAL_NONE)
        range_reply(call, &result);
    else if (refusal == REFUSAL_READS_TOO_MUCH)
        range_walk(call, range == NULL ? range_keep(call, query, false) : range);
    else
        call_refuse(call, refusal);
}

/* --- Requests ---------------------------------------------------------------------------------*/

static void on_range_read(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    struct range *range = call->state;
    ensure(range != NULL);
    range_answer(call, &range->query, range);
}

/* Until the local state is as fresh as was asked for. */
static void range_wait(struct call *call, const struct range *range)
{
    if (range->query.serializable)
        call_read_recent(call, on_range_read);
    else
        call_read(call, on_range_read);
}

static bool range_request(struct call *call, struct bytes message, struct range_query *ret_query)
{
    if (!call_understands(call, convert_range(message, ret_query)))
        return false;
    enum refusal refusal = query_check(call, ret_query);
    if (refusal != REFUSAL_NONE)
        call_refuse(call, refusal);
    return refusal == REFUSAL_NONE;
}

void call_range(struct call *call, struct bytes message)
{
    struct range_query query;
    if (!range_request(call, message, &query))
        return;
    if (query.serializable && call_recent(call))
        range_answer(call, &query, NULL);
    else
        range_wait(call, range_keep(call, &query, false));
}

void call_range_stream(struct call *call, struct bytes message)
{
    struct range_query query;
    if (call->state != NULL || !range_request(call, message, &query))
        return;
    if (query.order != SORT_NONE && (query.order != SORT_ASCEND || query.target != SORT_KEY)) {
        call_refuse(call, REFUSAL_INVALID_SORT);
        return;
    }
    struct range *range = range_keep(call, &query, true);
    range->query.target = SORT_KEY;
    if (query.serializable && call_recent(call))
        range_answer(call, &range->query, range);
    else
        range_wait(call, range);
}

/* The client has asked; what it waits for is still to come. */
void call_range_half_closed(struct call *call)
{
    if (call->state == NULL)
        call_fail_text(call, GRPC_INTERNAL, "the request ended before its message");
}

void call_has_read(struct call *call, bool serializable)
{
    struct front *front = call->front;
    uint64_t age;
    if (serializable) {
        etcd_of(front)
            ->reads[replica_age(front->replica, &age) ? READ_BOUNDED : READ_SERIALIZABLE]++;
        call_tell_age(call);
    } else {
        etcd_of(front)->reads[call->request.until == UINT64_MAX ? READ_BY_QUORUM : READ_BY_LEASE]++;
    }
}
