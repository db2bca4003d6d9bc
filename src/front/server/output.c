/* The output budget, which bounds the memory for responses that clients have not read. Each
 * connection has a share. Output beyond it is held on the core thread, where all of this runs. When
 * held output exceeds the budget, the call whose client has not read for the longest time fails. */
#include "front/server/call.h"

#define POSTING_KEPT ((size_t)1024 * 1024)
#define OUTPUT_TINY ((size_t)1024) /* never held while less than UNREAD_HIGH is unread */
#define SHARE_MIN ((uint64_t)64 * 1024)
#define SHARE_MAX ((uint64_t)4 * 1024 * 1024)
#define WOKEN_AT_ONCE 16U

const struct failure failure_response_lost = {
    GRPC_RESOURCE_EXHAUSTED,
    "grpc: trying to send message larger than max; the request was applied, but its response is "
    "too large to send: read the data separately, with a limit"};

struct held_output {
    struct buffer bytes;
    size_t sent;
    size_t held; /* the part that counts against the budget */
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
    return call_output_waiting(call) + (pending != NULL ? pending->bytes.size - pending->sent : 0);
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
           holders->next != &call->holding) {
        struct call *slowest = container_of(holders->next, struct call, holding);
        front->calls_cut++;
        call_log_limit(slowest, LIMIT_OUTPUT);
        call_cut(slowest, FAULT_UNREAD);
    }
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

uint8_t *call_extend(struct call *call, size_t size)
{
    if (call->finished)
        return NULL;
    meter_output(call, &call->meter, size);
    if (call->pending == NULL) {
        if ((size <= OUTPUT_TINY && call_output_waiting(call) < UNREAD_HIGH) ||
            (size <= FRONT_OUTPUT_HIGH && call_can_write(call)))
            return io_extend(call, size);
        call->pending = mem_zero(call->front->mem, sizeof *call->pending);
        buffer_init(&call->pending->bytes, call->front->mem, INT32_MAX);
    }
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
    call_wake(call);
    call_hold(call, more, 0);
}

void output_send_held(struct call *call)
{
    struct held_output *pending = call->pending;
    size_t left = pending->bytes.size - pending->sent;
    size_t piece = min_u64(connection_share(call), FRONT_OUTPUT_HIGH);
    while (left > 0 && call_output_waiting(call) < FRONT_OUTPUT_HIGH &&
           connection_has_space(call)) {
        size_t size = left < piece ? left : piece;
        memcpy(io_extend(call, size), pending->bytes.data + pending->sent, size);
        io_push(call);
        pending->sent += size;
        left -= size;
        call_hold(call, 0, 0);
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
