/* The output budget, which bounds the memory for responses that clients have not read. Each
 * connection has a share. Output beyond it is held on the core thread, where all of this runs.
 * A call whose output would be held waits in one of three lanes (front.h). What they leave of the
 * budget is for output that cannot wait. When held output exceeds the budget, the call whose client
 * has not read for the longest time fails. */
#include "front/server/call.h"

#define POSTING_KEPT ((size_t)1024 * 1024)
#define OUTPUT_TINY ((size_t)1024) /* never held while less than UNREAD_HIGH is unread */
#define SHARE_MIN ((uint64_t)64 * 1024)
#define SHARE_MAX ((uint64_t)4 * 1024 * 1024)
#define WOKEN_AT_ONCE 16U
#define FRAMING_MAX ((size_t)1024) /* what a protocol may add to the size that a handler names */
/* While calls wait for the budget, a client must take STALL_BYTES within this many checks. Counting
 * checks rather than time does not blame the client for a pause of this member. */
#define STALL_CHECKS 10U
#define STALL_CHECK_MS 100
#define STALL_BYTES ((uint64_t)256 * 1024)

const struct failure failure_response_lost = {
    GRPC_RESOURCE_EXHAUSTED,
    "grpc: trying to send message larger than max; the request was applied, but its response is "
    "too large to send: read the data separately, with a limit"};

#define SHARED_SEARCHED 32U
#define PART_MIN ((size_t)256)
#define PART_JOINED_MAX ((size_t)16 * 1024) /* small writes are joined into parts of this size */
#define ORDER_SMALL ((size_t)8 * 1024)      /* such an order never waits */

/* A part of held output. If several calls hold it, it counts once against the budget, and in full
 * for each call. Such a part has no spare capacity. */
struct part {
    struct list link; /* in front->shared, if calls may share it */
    size_t holders;
    size_t size;
    size_t capacity;
    uint8_t data[];
};

struct held_output {
    struct buffer parts; /* pointers to struct part; each is freed when it has been sent */
    size_t unsent;       /* of all parts */
    size_t sent;         /* of the first part */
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

#define NO_READS 0U
#define TOO_LARGE UINT64_MAX

/* At least 1 if the command reads, in whichever branch. */
static uint64_t response_size(struct front *front, const struct command *command)
{
    struct command buffer;
    const struct command *op = command_operation(command, &buffer);
    if (op == NULL || !command_type(command->kind)->returns_operation)
        return NO_READS;
    struct txn alone = {.success = op, .success_count = 1};
    const struct txn *txn = op->kind == COMMAND_TXN ? &op->txn : &alone;
    if (!txn_reads(txn))
        return NO_READS;
    /* Encoding moves a response once for each transaction around it. */
    uint64_t most =
        response_bytes_max(front) / (1 + (command_txn_depth(txn) - 1) / COMMAND_TXN_DEPTH_USUAL);
    arena_reset(&front->slice);
    uint64_t size = machine_txn_size(front_machine(front), txn, &front->slice, most);
    arena_reset(&front->slice);
    return size > most ? TOO_LARGE : max_u64(size, 1);
}

bool response_too_large(struct front *front, const struct command *command)
{
    return command != front->measured && response_size(front, command) == TOO_LARGE;
}

/* --- Capacity --------------------------------------------------------------------------------- */

size_t call_output_waiting(const struct call *call)
{
    return atomic_load_explicit(&call->stream.waiting, memory_order_relaxed);
}

size_t call_output_unread(const struct call *call)
{
    return call_output_waiting(call) + (call->pending != NULL ? call->pending->unsent : 0);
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
    struct io_thread *io = call->stream.session->io;
    if (io->behind) {
        list_move(&io->postponed, &call->woken);
        call->set_aside = false; /* its client is not the cause */
        return false;
    }
    /* An I/O thread can lower these two counts at any time, so each is read only once. */
    if (call_output_waiting(call) >= FRONT_OUTPUT_HIGH)
        return false; /* EVENT_DRAINED wakes it */
    if (!connection_has_space(call)) {
        list_move(&call->stream.session->blocked, &call->woken);
        call->set_aside = true;
        return false;
    }
    if (call->pending != NULL)
        call_wake(call); /* to send its held output */
    return call->pending == NULL;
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

static struct output_lane *lane_for(struct front *front, size_t size)
{
    return &front->lanes[size > front->config.output_bytes_max / 4 ? LANE_HUGE : LANE_LARGE];
}

/* Large responses have half of the budget. They leave half of that to a huge one, of which there is
 * one at a time. So neither lane can stop the other. */
static bool lane_fits(const struct front *front, const struct output_lane *lane, size_t size)
{
    const struct output_lane *large = &front->lanes[LANE_LARGE];
    const struct output_lane *huge = &front->lanes[LANE_HUGE];
    uint64_t quarter = front->config.output_bytes_max / 4;
    if (lane == huge)
        return huge->used == 0 && large->used <= quarter;
    if (lane == large)
        return large->used + size <=
               (huge->used > 0 || !list_empty(&huge->queued) ? quarter : 2 * quarter);
    return lane->used <= quarter / 2;
}

static bool lane_admits(const struct call *call, const struct output_lane *lane, size_t size)
{
    return (list_empty(&lane->queued) || call->front->admitted == call) &&
           lane_fits(call->front, lane, size);
}

static void lane_join(struct call *call, struct output_lane *lane, size_t size)
{
    struct front *front = call->front;
    if (!heap_contains(&front->stall_timer.item))
        timer_set(front_timers(front), &front->stall_timer, STALL_CHECK_MS);
    list_move(&lane->queued, &call->woken);
    call->set_aside = true;
    call->wanted = size;
    front->lanes_waiting = true;
    front_wake(front);
}

/* The oldest and the newest call take turns. So every call is served, and a new one does not wait
 * for a whole crowd of clients that will not read. */
static struct call *lane_next(const struct front *front, const struct output_lane *lane)
{
    if (list_empty(&lane->queued))
        return NULL;
    struct call *call =
        container_of(lane->newest_next ? lane->queued.prev : lane->queued.next, struct call, woken);
    return lane_fits(front, lane, call->wanted) ? call : NULL;
}

bool output_can_admit(const struct front *front)
{
    for (unsigned i = 0; front->lanes_waiting && i < OUTPUT_LANES; i++) {
        if (lane_next(front, &front->lanes[i]) != NULL)
            return true;
    }
    return false;
}

struct call *output_admit(struct front *front)
{
    for (unsigned i = 0; i < OUTPUT_LANES; i++) {
        front->lane_turn = (front->lane_turn + 1) % OUTPUT_LANES;
        struct output_lane *lane = &front->lanes[front->lane_turn];
        struct call *call = lane_next(front, lane);
        if (call == NULL)
            continue;
        lane->newest_next = !lane->newest_next;
        call->wanted = 0;
        call->set_aside = false;
        return call;
    }
    return NULL;
}

bool output_budget_in_use(const struct front *front)
{
    return front->lanes_waiting || front->lanes[LANE_LARGE].used + front->lanes[LANE_HUGE].used > 0;
}

bool call_await_budget(struct call *call, size_t size)
{
    if (size <= OUTPUT_TINY || call->finished)
        return true;
    if (!call_await_space(call))
        return false;
    struct output_lane *lane = lane_for(call->front, size);
    if (size + FRAMING_MAX <= FRONT_OUTPUT_HIGH || lane_admits(call, lane, size))
        return true;
    lane_join(call, lane, size);
    return false;
}

/* A response that fits in its connection's share needs nothing else. A larger one could also leave
 * at once, but a whole batch of them is posted together, and then copied by the I/O threads. */
static bool reserve(struct call *call, size_t size)
{
    struct front_session *session = call->stream.session;
    if (size + FRAMING_MAX > FRONT_OUTPUT_HIGH ||
        session->output_bytes + session->reserved + size > connection_share(call)) {
        struct output_lane *lane = lane_for(call->front, size);
        if (!lane_admits(call, lane, size)) {
            lane_join(call, lane, size);
            return false;
        }
        lane->used += size;
        call->reserved_in_lane = true;
    }
    session->reserved += size;
    call->reserved = size;
    return true;
}

static void unreserve(struct call *call)
{
    if (call->reserved == 0)
        return;
    if (call->reserved_in_lane)
        lane_for(call->front, call->reserved)->used -= call->reserved;
    call->stream.session->reserved -= call->reserved;
    call->reserved = 0;
}

/* Clients that race for a key read each other's values, which are not in the state yet. So a write
 * that reads expects at least its own size. */
bool call_submit_within_budget(struct call *call, const struct command *command,
                               call_applied_fn applied)
{
    struct front *front = call->front;
    uint64_t size = NO_READS;
    if (command->kind != COMMAND_PUT || command->put.want_previous) {
        /* Waiting reveals something about the data, so only a permitted user's write waits. */
        if (front_users(front)->enabled &&
            (front_admit(front, command, call->message_size) != REFUSAL_NONE ||
             access_command(call, command) != REFUSAL_NONE)) {
            call_submit(call, command, applied);
            return true;
        }
        size = response_size(front, command);
    }
    if (size != NO_READS && size != TOO_LARGE) {
        size = max_u64(size, call->message_size);
        if (size > OUTPUT_TINY && !call->finished && !reserve(call, size))
            return false;
    }
    front->measured = size != TOO_LARGE ? command : NULL;
    call_submit(call, command, applied);
    front->measured = NULL;
    return true;
}

static void restart_stall_checks(struct call *call)
{
    call->stall_mark = call->stream.session->held_sent;
    call->stall_checks = 0;
}

bool call_await_order(struct call *call, size_t size)
{
    struct output_lane *lane = &call->front->lanes[LANE_ORDERS];
    if (size <= call->ordered)
        return true;
    call_drop_order(call);
    if (size > ORDER_SMALL && !lane_fits(call->front, lane, size)) {
        lane_join(call, lane, size);
        return false;
    }
    lane->used += size;
    call->ordered = size;
    restart_stall_checks(call);
    call_hold(call, size, 0);
    return true;
}

void call_drop_order(struct call *call)
{
    call->front->lanes[LANE_ORDERS].used -= call->ordered;
    call_hold(call, 0, call->ordered);
    call->ordered = 0;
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
    bool runnable = !list_empty(&call->woken) && !call->set_aside;
    if (call->stream.session->held_sent - call->stall_mark >= STALL_BYTES)
        restart_stall_checks(call);
    else if (!runnable && call->wanted == 0 && front_readable(call->front) == STATUS_OK)
        call->stall_checks++; /* it waits for its client */
    return call->stall_checks >= STALL_CHECKS;
}

static void on_stall_check(struct timer *timer)
{
    struct front *front = container_of(timer, struct front, stall_timer);
    bool orders_wait = !list_empty(&front->lanes[LANE_ORDERS].queued);
    front->lanes_waiting = orders_wait || !list_empty(&front->lanes[LANE_LARGE].queued) ||
                           !list_empty(&front->lanes[LANE_HUGE].queued);
    if (!front->lanes_waiting)
        return;
    timer_set(front_timers(front), timer, STALL_CHECK_MS);
    /* Ending one call can end others, so no position in the list is kept across it. */
    struct list unchecked;
    list_init(&unchecked);
    list_splice(&unchecked, &front->holders);
    while (!list_empty(&unchecked)) {
        struct call *call = container_of(unchecked.next, struct call, holding);
        list_move(&front->holders, &call->holding);
        if ((call->pending != NULL || (orders_wait && call->ordered > 0)) && check_stalled(call))
            cut_unread(call);
    }
}

void output_init(struct front *front)
{
    list_init(&front->holders);
    for (unsigned i = 0; i < OUTPUT_LANES; i++)
        list_init(&front->lanes[i].queued);
    list_init(&front->shared);
    timer_init(&front->stall_timer, on_stall_check);
}

/* --- Held output ------------------------------------------------------------------------------ */

/* The call has just become the last of the holders. */
static void enforce_budget(struct call *call)
{
    struct front *front = call->front;
    while (front->held_bytes > front->config.output_bytes_max && call->held > 0 &&
           front->holders.next != &call->holding)
        cut_unread(container_of(front->holders.next, struct call, holding));
}

void call_hold(struct call *call, size_t more, size_t less)
{
    struct front *front = call->front;
    call->held += more - less;
    front->held_bytes += more - less;
    list_remove(&call->holding);
    if (call->held > 0)
        list_push(&front->holders, &call->holding);
    if (more > 0)
        enforce_budget(call);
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
    if (call->front->packed.size > 0)
        packed_post(call);
    else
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

static struct part *part_new(struct front *front, size_t capacity)
{
    struct part *part = mem_alloc(front->mem, sizeof *part + capacity);
    *part = (struct part){.capacity = capacity};
    list_init(&part->link);
    lane_for(front, capacity)->used += capacity;
    return part;
}

static struct part **parts_of(const struct held_output *pending)
{
    return (struct part **)(void *)pending->parts.data;
}

static void append_part(struct call *call, struct part *part)
{
    if (call->pending == NULL) {
        call->pending = mem_zero(call->front->mem, sizeof *call->pending);
        buffer_init(&call->pending->parts, call->front->mem, INT32_MAX);
        restart_stall_checks(call);
        unreserve(call);
    }
    buffer_append(&call->pending->parts, bytes_of(&part, sizeof(void *)));
    call->pending->unsent += part->size;
    call->held += part->capacity;
    if (part->holders++ == 0)
        call->front->held_bytes += part->capacity;
}

static void drop_first_part(struct call *call, struct held_output *pending)
{
    struct front *front = call->front;
    struct part *part = parts_of(pending)[0];
    buffer_consume(&pending->parts, sizeof(void *));
    pending->sent = 0;
    call_hold(call, 0, part->capacity);
    if (--part->holders > 0) {
        front->held_bytes += part->capacity;
        return;
    }
    lane_for(front, part->capacity)->used -= part->capacity;
    list_remove(&part->link);
    mem_free(front->mem, part, sizeof *part + part->capacity);
}

static uint8_t *held_extend(struct call *call, size_t size)
{
    const struct held_output *pending = call->pending;
    struct part *last =
        pending != NULL ? parts_of(pending)[pending->parts.size / sizeof(void *) - 1] : NULL;
    if (last == NULL || size > last->capacity - last->size) {
        size_t least = last != NULL && last->capacity <= PART_JOINED_MAX
                           ? min_u64(2 * last->capacity, PART_JOINED_MAX)
                           : PART_MIN;
        last = part_new(call->front, max_u64(size, least));
        append_part(call, last);
    }
    last->size += size;
    call->pending->unsent += size;
    return last->data + last->size - size;
}

uint8_t *call_extend(struct call *call, size_t size)
{
    if (call->finished)
        return NULL;
    meter_output(call, &call->meter, size);
    if (leaves_at_once(call, size))
        return io_extend(call, size);
    if (size + call_output_unread(call) <= INT32_MAX)
        return held_extend(call, size);
    call_refuse(call, REFUSAL_READS_TOO_MUCH);
    return NULL;
}

void call_push(struct call *call)
{
    if (call->pending == NULL) {
        io_push(call);
        return;
    }
    call_wake(call);
    call_hold(call, 0, 0);
    enforce_budget(call);
}

void call_progress(struct call *call, size_t size)
{
    call->stream.session->held_sent += size;
    call_hold(call, 0, 0);
}

void output_send_held(struct call *call)
{
    struct held_output *pending = call->pending;
    size_t piece = min_u64(connection_share(call), FRONT_OUTPUT_HIGH);
    while (pending->unsent > 0 && call_output_waiting(call) < FRONT_OUTPUT_HIGH &&
           connection_has_space(call)) {
        const struct part *part = parts_of(pending)[0];
        size_t size = min_u64(part->size - pending->sent, piece);
        memcpy(io_extend(call, size), part->data + pending->sent, size);
        io_push(call);
        pending->sent += size;
        pending->unsent -= size;
        call_progress(call, size);
        if (pending->sent == part->size)
            drop_first_part(call, pending);
    }
    if (pending->unsent > 0) {
        (void)call_await_space(call);
        return;
    }
    output_drop_held(call);
    call_held_sent(call);
}

void output_drop_held(struct call *call)
{
    struct held_output *pending = call->pending;
    unreserve(call);
    if (pending == NULL)
        return;
    call->pending = NULL;
    while (pending->parts.size > 0)
        drop_first_part(call, pending);
    buffer_release(&pending->parts);
    mem_free(call->front->mem, pending, sizeof *pending);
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
static struct part *shared_for(struct front *front, struct bytes bytes)
{
    struct list *at = front->shared.prev;
    for (unsigned i = 0; i < SHARED_SEARCHED && at != &front->shared; i++, at = at->prev) {
        struct part *recent = container_of(at, struct part, link);
        if (recent->size == bytes.size && memcmp(recent->data, bytes.data, bytes.size) == 0)
            return recent;
    }
    struct part *part = part_new(front, bytes.size);
    part->size = bytes_copy(part->data, bytes).size;
    list_push(&front->shared, &part->link);
    return part;
}

void call_write_shared(struct call *call, struct bytes bytes)
{
    if (bytes.size <= UNREAD_HIGH || call->finished || leaves_at_once(call, bytes.size)) {
        call_write(call, bytes);
        return;
    }
    meter_output(call, &call->meter, bytes.size);
    append_part(call, shared_for(call->front, bytes));
    call_push(call);
}
