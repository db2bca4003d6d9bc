/* The output budget, which bounds the memory for responses that clients have not read. Each
 * connection has a share. Output beyond it is held on the core thread, where all of this runs.
 * Reads wait while half of the budget is held. The other half is for output that cannot wait. When
 * held output exceeds the budget, the call whose client has not read for the longest time fails. */
#include "front/server/call.h"

#define POSTING_KEPT ((size_t)1024 * 1024)
#define OUTPUT_TINY ((size_t)1024) /* never held while less than UNREAD_HIGH is unread */
#define SHARE_MIN ((uint64_t)64 * 1024)
#define SHARE_MAX ((uint64_t)4 * 1024 * 1024)
#define WOKEN_AT_ONCE 16U
#define FRAMING_MAX ((size_t)1024) /* what a protocol may add to the size that a handler names */
/* While reads wait for the budget, a client must take STALL_BYTES within this many checks. Counting
 * checks rather than time does not blame the client for a pause of this member. */
#define STALL_CHECKS 10U
#define STALL_CHECK_MS 100
#define STALL_BYTES ((uint64_t)256 * 1024)

const struct failure failure_response_lost = {
    GRPC_RESOURCE_EXHAUSTED,
    "grpc: trying to send message larger than max; the request was applied, but its response is "
    "too large to send: read the data separately, with a limit"};

#define SHARED_SEARCHED 32U

/* Bytes that several calls hold. They count once against the budget, and in full for each call. */
struct shared_output {
    struct list link; /* in front->shared */
    size_t holders;
    size_t size;
    uint8_t data[];
};

/* The shared parts are sent first, and then `bytes`. */
struct held_output {
    struct buffer shared; /* pointers to struct shared_output */
    size_t shared_size;   /* of all that they point to */
    struct buffer bytes;
    size_t sent;   /* of the first part */
    size_t held;   /* how much of `bytes` counts against the budget */
    uint64_t mark; /* the connection's held_sent when `checks` was 0 */
    unsigned checks;
};

/* --- Checking the size of a response in advance ----------------------------------------------- */

static bool txn_reads(const struct txn *txn)
{
    for (uint32_t i = 0; i < txn->compares_count; i++) {
        const struct compare *compare = &txn->compares[i];
        /* The size of a value bounds a test for equality, but not a comparison of order. */
        bool orders = compare->result == COMPARE_GREATER || compare->result == COMPARE_LESS;
        if (!key_range_single(&compare->range) || (compare->target == COMPARE_VALUE && orders))
            return true;
    }
    for (uint32_t i = 0; i < txn->success_count + txn->failure_count; i++) {
        const struct command *op =
            i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
        if (op->kind == COMMAND_RANGE || (op->kind == COMMAND_PUT && op->put.want_previous) ||
            (op->kind == COMMAND_DELETE && op->delete.want_previous) ||
            (op->kind == COMMAND_TXN && txn_reads(&op->txn)))
            return true;
    }
    return false;
}

uint64_t response_bytes_max(const struct front *front)
{
    return max_u64(2 * front->config.request_bytes_max + FRONT_MESSAGE_SLACK, WHOLE_RESPONSE_MAX);
}

bool response_too_large(struct front *front, const struct command *command)
{
    struct command buffer;
    const struct command *op = command_operation(command, &buffer);
    if (op == NULL || !command_type(command->kind)->returns_operation)
        return false;
    struct txn alone = {.success = op, .success_count = 1};
    const struct txn *txn = op->kind == COMMAND_TXN ? &op->txn : &alone;
    if (!txn_reads(txn))
        return false;
    /* Encoding moves a response once for each transaction around it. */
    uint64_t most =
        response_bytes_max(front) / (1 + (command_txn_depth(txn) - 1) / COMMAND_TXN_DEPTH_USUAL);
    arena_reset(&front->slice);
    bool exceeds = machine_txn_exceeds(front_machine(front), txn, &front->slice, most);
    arena_reset(&front->slice);
    return exceeds;
}

/* --- Capacity --------------------------------------------------------------------------------- */

size_t call_output_waiting(const struct call *call)
{
    return atomic_load_explicit(&call->stream.waiting, memory_order_relaxed);
}

size_t call_output_unread(const struct call *call)
{
    const struct held_output *pending = call->pending;
    return call_output_waiting(call) +
           (pending != NULL ? pending->shared_size + pending->bytes.size - pending->sent : 0);
}

/* How much unread output the call's connection may have. */
static size_t connection_share(const struct call *call)
{
    const struct front *front = call->front;
    uint64_t share = front->config.output_bytes_max / (front_connections(front) + 1);
    return (size_t)min_u64(max_u64(share, SHARE_MIN), SHARE_MAX);
}

static bool connection_has_space(const struct call *call)
{
    return call->stream.session->output_bytes < connection_share(call);
}

bool call_can_write(const struct call *call)
{
    return call->pending == NULL && call_output_waiting(call) < FRONT_OUTPUT_HIGH &&
           connection_has_space(call);
}

/* The margin is for the last value, which may exceed the size. */
size_t call_piece_size(const struct call *call)
{
    size_t large = FRONT_OUTPUT_HIGH - OUTPUT_PIECE / 2;
    return call->stream.session->output_bytes + large <= connection_share(call) ? large
                                                                                : OUTPUT_PIECE;
}

bool call_await_space(struct call *call)
{
    if (call->wanted > 0)
        return false; /* it waits for the budget */
    if (call_can_write(call))
        return true;
    /* If the call has much output of its own, EVENT_DRAINED wakes it. */
    if (call_output_waiting(call) < FRONT_OUTPUT_HIGH && !connection_has_space(call)) {
        list_move(&call->stream.session->blocked, &call->woken);
        call->set_aside = true;
    }
    return false;
}

/* Each woken call does this again after it has run, so that all are woken eventually. */
void output_wake_blocked(struct call *call)
{
    struct list *blocked = &call->stream.session->blocked;
    for (unsigned i = 0; i < WOKEN_AT_ONCE && !list_empty(blocked); i++) {
        if (!connection_has_space(call))
            return;
        call_wake(container_of(blocked->next, struct call, woken));
    }
}

/* --- Waiting for the budget ------------------------------------------------------------------- */

static bool budget_fits(const struct front *front, size_t size)
{
    return front->unsent_bytes == 0 ||
           front->unsent_bytes + size <= front->config.output_bytes_max / 2;
}

/* The oldest and the newest call take turns. So every call is served, and a new one does not wait
 * for a whole crowd of clients that will not read. */
struct call *output_next_queued(const struct front *front)
{
    if (list_empty(&front->queued))
        return NULL;
    struct call *call = container_of(front->newest_next ? front->queued.prev : front->queued.next,
                                     struct call, woken);
    return budget_fits(front, call->wanted) ? call : NULL;
}

bool call_await_budget(struct call *call, size_t size)
{
    struct front *front = call->front;
    if (size <= OUTPUT_TINY || call->finished)
        return true;
    if (!call_await_space(call))
        return false;
    if (size + FRAMING_MAX <= FRONT_OUTPUT_HIGH ||
        ((list_empty(&front->queued) || front->admitted == call) && budget_fits(front, size)))
        return true;
    if (!heap_contains(&front->stall_timer.item))
        timer_set(front_timers(front), &front->stall_timer, STALL_CHECK_MS);
    list_move(&front->queued, &call->woken);
    call->set_aside = true;
    call->wanted = size;
    front_wake(front);
    return false;
}

static void cut_unread(struct call *call)
{
    call->front->calls_cut++;
    call_log_limit(call, LIMIT_OUTPUT);
    call_cut(call, FAULT_UNREAD);
}

/* Progress is that of the connection, because its calls take turns. */
static bool check_stalled(struct call *call)
{
    struct held_output *pending = call->pending;
    uint64_t sent = call->stream.session->held_sent;
    if (sent - pending->mark >= STALL_BYTES) {
        pending->mark = sent;
        pending->checks = 0;
    } else if (list_empty(&call->woken) || call->set_aside) { /* it waits for its client */
        pending->checks++;
    }
    return pending->checks >= STALL_CHECKS;
}

static void on_stall_check(struct timer *timer)
{
    struct front *front = container_of(timer, struct front, stall_timer);
    if (list_empty(&front->queued))
        return;
    timer_set(front_timers(front), timer, STALL_CHECK_MS);
    /* Ending one call can end others, so no position in the list is kept across it. */
    struct list unchecked;
    list_init(&unchecked);
    list_splice(&unchecked, &front->holders);
    while (!list_empty(&unchecked)) {
        struct call *call = container_of(unchecked.next, struct call, holding);
        list_move(&front->holders, &call->holding);
        if (call->pending != NULL && check_stalled(call))
            cut_unread(call);
    }
}

void output_init(struct front *front)
{
    list_init(&front->holders);
    list_init(&front->queued);
    list_init(&front->shared);
    timer_init(&front->stall_timer, on_stall_check);
}

/* --- Held output ------------------------------------------------------------------------------ */

void call_hold(struct call *call, size_t more, size_t less)
{
    struct front *front = call->front;
    struct list *holders = &front->holders;
    call->held += more - less;
    front->held_bytes += more - less;
    list_remove(&call->holding);
    if (call->held > 0)
        list_push(holders, &call->holding);
    while (more > 0 && front->held_bytes > front->config.output_bytes_max &&
           holders->next != &call->holding)
        cut_unread(container_of(holders->next, struct call, holding));
}

/* Returns space for output, counted as unread. On the core's I/O thread it is in the stream's
 * buffer. Otherwise it is in the front's buffer, and is posted later. */
static uint8_t *io_extend(struct call *call, size_t size)
{
    struct front *front = call->front;
    struct stream *stream = &call->stream;
    atomic_fetch_add_explicit(&stream->waiting, size, memory_order_relaxed);
    atomic_fetch_add_explicit(&stream->session->output_bytes, size, memory_order_relaxed);
    if (!call->stream.session->io->posts)
        return stream_extend(stream, size);
    buffer_clear(&front->posting);
    return buffer_extend(&front->posting, size);
}

static void io_push(struct call *call)
{
    if (!call->stream.session->io->posts) {
        call->stream.ops->push(&call->stream);
        return;
    }
    struct buffer *posting = &call->front->posting;
    call_send_action(call, (struct mail){.kind = ACTION_OUTPUT}, buffer_bytes(posting));
    if (posting->capacity > POSTING_KEPT)
        buffer_release(posting);
}

static bool leaves_at_once(const struct call *call, size_t size)
{
    return call->pending == NULL &&
           ((size <= OUTPUT_TINY && call_output_waiting(call) < UNREAD_HIGH) ||
            (size <= FRONT_OUTPUT_HIGH && call_can_write(call)));
}

static void begin_holding(struct call *call)
{
    if (call->pending != NULL)
        return;
    call->pending = mem_zero(call->front->mem, sizeof *call->pending);
    buffer_init(&call->pending->shared, call->front->mem, INT32_MAX);
    buffer_init(&call->pending->bytes, call->front->mem, INT32_MAX);
    call->pending->mark = call->stream.session->held_sent;
}

uint8_t *call_extend(struct call *call, size_t size)
{
    if (call->finished)
        return NULL;
    meter_output(call, &call->meter, size);
    if (leaves_at_once(call, size))
        return io_extend(call, size);
    begin_holding(call);
    uint8_t *at = buffer_extend(&call->pending->bytes, size);
    if (at == NULL)
        call_refuse(call, REFUSAL_READS_TOO_MUCH);
    return at;
}

void call_push(struct call *call)
{
    struct held_output *pending = call->pending;
    if (pending == NULL) {
        io_push(call);
        return;
    }
    size_t more = pending->bytes.capacity - pending->held;
    pending->held += more;
    call->front->unsent_bytes += more;
    call_wake(call);
    call_hold(call, more, 0);
}

static struct shared_output *first_shared(const struct held_output *pending)
{
    return *(struct shared_output **)(void *)pending->shared.data;
}

static void drop_first_shared(struct call *call, struct held_output *pending)
{
    struct front *front = call->front;
    struct shared_output *shared = first_shared(pending);
    buffer_consume(&pending->shared, sizeof(void *));
    pending->shared_size -= shared->size;
    pending->sent = 0;
    call_hold(call, 0, shared->size);
    if (--shared->holders > 0) {
        front->held_bytes += shared->size;
        return;
    }
    front->unsent_bytes -= shared->size;
    list_remove(&shared->link);
    mem_free(front->mem, shared, sizeof *shared + shared->size);
}

void output_send_held(struct call *call)
{
    struct held_output *pending = call->pending;
    size_t left = pending->shared_size + pending->bytes.size - pending->sent;
    size_t piece = min_u64(connection_share(call), FRONT_OUTPUT_HIGH);
    while (left > 0 && call_output_waiting(call) < FRONT_OUTPUT_HIGH &&
           connection_has_space(call)) {
        bool shared = pending->shared.size > 0;
        struct bytes part = shared
                                ? bytes_of(first_shared(pending)->data, first_shared(pending)->size)
                                : buffer_bytes(&pending->bytes);
        size_t size = min_u64(part.size - pending->sent, piece);
        memcpy(io_extend(call, size), part.data + pending->sent, size);
        io_push(call);
        pending->sent += size;
        call->stream.session->held_sent += size;
        left -= size;
        call_hold(call, 0, 0);
        if (shared && pending->sent == part.size)
            drop_first_shared(call, pending);
    }
    if (left > 0) {
        (void)call_await_space(call);
        return;
    }
    output_drop_held(call);
    call_held_sent(call);
}

void output_drop_held(struct call *call)
{
    struct front *front = call->front;
    struct held_output *pending = call->pending;
    if (pending == NULL)
        return;
    call->pending = NULL;
    while (pending->shared.size > 0)
        drop_first_shared(call, pending);
    buffer_release(&pending->shared);
    front->unsent_bytes -= pending->held;
    call_hold(call, 0, pending->held);
    buffer_release(&pending->bytes);
    mem_free(front->mem, pending, sizeof *pending);
}

void call_write(struct call *call, struct bytes bytes)
{
    uint8_t *at = bytes.size == 0 ? NULL : call_extend(call, bytes.size);
    if (at == NULL)
        return;
    memcpy(at, bytes.data, bytes.size);
    call_push(call);
}

/* Returns a recent copy of the bytes, or a new one without holders. */
static struct shared_output *shared_for(struct front *front, struct bytes bytes)
{
    struct list *at = front->shared.prev;
    for (unsigned i = 0; i < SHARED_SEARCHED && at != &front->shared; i++, at = at->prev) {
        struct shared_output *recent = container_of(at, struct shared_output, link);
        if (recent->size == bytes.size && memcmp(recent->data, bytes.data, bytes.size) == 0)
            return recent;
    }
    struct shared_output *shared = mem_alloc(front->mem, sizeof *shared + bytes.size);
    shared->holders = 0;
    shared->size = bytes.size;
    memcpy(shared->data, bytes.data, bytes.size);
    list_init(&shared->link);
    list_push(&front->shared, &shared->link);
    front->unsent_bytes += bytes.size;
    return shared;
}

void call_write_shared(struct call *call, struct bytes bytes)
{
    if (bytes.size <= UNREAD_HIGH || call->finished || leaves_at_once(call, bytes.size) ||
        (call->pending != NULL && call->pending->bytes.size > 0)) {
        call_write(call, bytes);
        return;
    }
    meter_output(call, &call->meter, bytes.size);
    begin_holding(call);
    struct shared_output *shared = shared_for(call->front, bytes);
    if (shared->holders++ > 0)
        call->front->held_bytes -= bytes.size; /* call_hold adds it again */
    buffer_append(&call->pending->shared, bytes_of(&shared, sizeof(void *)));
    call->pending->shared_size += bytes.size;
    call_wake(call);
    call_hold(call, bytes.size, 0);
}
