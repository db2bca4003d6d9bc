/* Shares of connections, and what calls hold, in the order in which their clients last took
 * something. All of it is the core's. */
#include "front/server/call.h"

#define SHARE_MIN ((uint64_t)64 * 1024)
#define SHARE_MAX ((uint64_t)4 * 1024 * 1024)
#define WOKEN_AT_ONCE 16U

struct answer {
    struct buffer bytes;
    size_t sent;
    size_t held; /* counted of it */
};

/* --- Before the log ---------------------------------------------------------------------------*/

static bool branch_reads(const struct command *commands, uint32_t count);

static bool txn_reads(const struct txn *txn)
{
    for (uint32_t i = 0; i < txn->compares_count; i++) {
        if (!key_range_single(&txn->compares[i].range))
            return true;
    }
    return branch_reads(txn->success, txn->success_count) ||
           branch_reads(txn->failure, txn->failure_count);
}

static bool command_reads(const struct command *command)
{
    if (command->kind == COMMAND_PUT)
        return command->put.want_previous;
    if (command->kind == COMMAND_DELETE)
        return command->delete.want_previous;
    return command->kind == COMMAND_RANGE ||
           (command->kind == COMMAND_TXN && txn_reads(&command->txn));
}

static bool branch_reads(const struct command *commands, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (command_reads(&commands[i]))
            return true;
    }
    return false;
}

uint64_t answer_bytes_max(const struct front *front)
{
    uint64_t two = 2 * front->config.request_bytes_max + FRONT_MESSAGE_SLACK;
    return two > ANSWER_BYTES_MAX ? two : ANSWER_BYTES_MAX;
}

bool answer_too_large(struct front *front, const struct command *command)
{
    struct txn alone = {.success = command, .success_count = 1};
    const struct txn *txn = command->kind == COMMAND_TXN ? &command->txn : &alone;
    if (command->kind == COMMAND_STREAM_SETTLE && command->stream.settle.txn != NULL)
        txn = command->stream.settle.txn;
    struct result result;
    if (!txn_reads(txn))
        return false;
    /* Encoding moves an answer once for each transaction around it. */
    uint64_t most =
        answer_bytes_max(front) / (1 + (command_txn_depth(txn) - 1) / COMMAND_TXN_DEPTH_USUAL);
    arena_reset(&front->slice);
    machine_txn_read(front_machine(front), txn, &front->slice, most, &result);
    arena_reset(&front->slice);
    return result.refusal == REFUSAL_READS_TOO_MUCH;
}

/* --- Room -------------------------------------------------------------------------------------*/

/* How much may wait on the call's connection. */
static size_t connection_share(const struct call *call)
{
    const struct front *front = call->front;
    uint64_t share = front->config.output_bytes_max / (front_connections(front) + 1);
    share = share < SHARE_MIN ? SHARE_MIN : share;
    return (size_t)(share < SHARE_MAX ? share : SHARE_MAX);
}

static bool connection_has_room(const struct call *call)
{
    return call_connection_waiting(call) < connection_share(call);
}

bool call_room(const struct call *call)
{
    return call->answer == NULL && call_output_waiting(call) < FRONT_OUTPUT_HIGH &&
           connection_has_room(call);
}

bool call_has_room(struct call *call)
{
    if (call_room(call))
        return true;
    /* What it has on its I/O thread itself wakes it when it was taken. */
    if (call_output_waiting(call) < FRONT_OUTPUT_HIGH && !connection_has_room(call)) {
        list_remove(&call->woken);
        list_push(&call->stream.session->crowded, &call->woken);
        call->crowded = true;
    }
    return false;
}

/* Who was woken does this as well when it has run, so that the last one is woken too. */
void answer_make_way(struct call *call)
{
    struct list *crowded = &call->stream.session->crowded;
    for (unsigned i = 0; i < WOKEN_AT_ONCE && !list_empty(crowded); i++) {
        if (!connection_has_room(call))
            return;
        call_wake(container_of(crowded->next, struct call, woken));
    }
}

/* --- What is held -----------------------------------------------------------------------------*/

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
        front->calls_cut++;
        call_cut(container_of(holders->next, struct call, holding), failure_not_taken);
    }
}

uint8_t *answer_extend(struct call *call, size_t size)
{
    struct front *front = call->front;
    if (call->answer == NULL) {
        call->answer = mem_zero(front->mem, sizeof *call->answer);
        buffer_init(&call->answer->bytes, front->mem, INT32_MAX);
    }
    return buffer_extend(&call->answer->bytes, size);
}

void answer_keep(struct call *call)
{
    struct answer *answer = call->answer;
    size_t more = answer->bytes.capacity - answer->held;
    answer->held += more;
    call_wake(call);
    call_hold(call, more, 0);
}

void answer_go_on(struct call *call)
{
    struct answer *answer = call->answer;
    size_t left = answer->bytes.size - answer->sent;
    size_t share = connection_share(call);
    size_t piece = share < FRONT_OUTPUT_HIGH ? share : FRONT_OUTPUT_HIGH;
    while (left > 0 && call_output_waiting(call) < FRONT_OUTPUT_HIGH && connection_has_room(call)) {
        size_t size = left < piece ? left : piece;
        call_give(call, bytes_of(answer->bytes.data + answer->sent, size));
        answer->sent += size;
        left -= size;
        call_hold(call, 0, 0);
    }
    if (left > 0) {
        (void)call_has_room(call);
        return;
    }
    answer_drop(call);
    call_gave_all(call);
}

void answer_drop(struct call *call)
{
    struct front *front = call->front;
    struct answer *answer = call->answer;
    if (answer == NULL)
        return;
    call->answer = NULL;
    call_hold(call, 0, answer->held);
    buffer_release(&answer->bytes);
    mem_free(front->mem, answer, sizeof *answer);
}
