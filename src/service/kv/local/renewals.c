/* Lease renewals and TTL queries ("asks"). The lessor, the member that times all leases, answers
 * them after a read round (a batched ReadIndex) has confirmed its role. Other members forward them
 * to it.
 *
 * An ask uses its request's scratch fields: `subject` is the lease, `index` says whether to renew,
 * and `sequence` is the id under which it was sent. */
#include "service/kv/local/internal.h"

#define ASK_AGAIN_NS SECOND
#define NUMBER_BITS 24 /* the top of an id, which counts the asks */
#define REMOTE_ASKS_MAX 100000u

/* The body of a message to or from the lessor (doc/formats/message.md). */
struct lease_message {
    uint64_t id;
    bool renew; /* in a question */
    bool found; /* in an answer; false: the sender is not the lessor, so ask again */
    struct lease_result lease;
};

struct remote_ask {
    struct request request;
    struct lessor *lessor;
    uint16_t from;
    uint64_t id;
};

static void code_message(struct codec *c, struct lease_message *m, bool is_answer)
{
    code_u64(c, &m->id);
    code_u64(c, (uint64_t *)&m->lease.id);
    code_bool(c, is_answer ? &m->found : &m->renew);
    if (is_answer) {
        code_u64(c, (uint64_t *)&m->lease.ttl);
        code_u64(c, (uint64_t *)&m->lease.ttl_granted);
    }
}

static void send_message(struct lessor *l, uint16_t to, bool is_answer, struct lease_message m)
{
    uint8_t storage[LESSOR_MESSAGE_MAX];
    struct buffer out = buffer_over(storage, sizeof storage);
    code_message(&(struct codec){.out = &out}, &m, is_answer);
    ensure(!out.failed);
    replica_send_lessor(l->replica, to, is_answer, buffer_bytes(&out));
}

static bool renews(const struct request *request)
{
    return request->index != 0;
}

static void ask_finish(struct request *request, struct lease_result lease)
{
    struct result result = {0};
    *LEASE_RESULT(&result) = lease;
    request_finish(request, STATUS_OK, &result);
}

static void ask_begin(struct lessor *l, struct request *request, int64_t id, bool renew)
{
    if (!request_admit(l->replica, request, REQUEST_OTHER))
        return;
    request->subject = id;
    request->index = renew;
    list_push(&l->asks, &request->link);
    l->ask_retry_ns = 0;
}

void lease_renew(struct replica *replica, struct request *request, int64_t id)
{
    ask_begin(lessor_of(replica), request, id, true);
}

void lease_query(struct replica *replica, struct request *request, int64_t id)
{
    ask_begin(lessor_of(replica), request, id, false);
}

/* --- At the lessor --------------------------------------------------------------------------- */

static struct lease_result carry_out(struct lessor *l, const struct request *request,
                                     struct lease_timer *timer)
{
    bool renew = renews(request);
    if (timer == NULL)
        return (struct lease_result){.id = request->subject, .ttl = renew ? 0 : -1};
    if (renew)
        timer_restart(l, timer);
    uint64_t now = replica_service_time(l->replica);
    uint64_t left = timer->due.key > now ? timer->due.key - now : 0;
    l->counts.renewed += renew;
    return (struct lease_result){.id = request->subject,
                                 .ttl = renew ? timer->ttl : (int64_t)(left / SECOND),
                                 .ttl_granted = timer->ttl};
}

/* A read round has shown who was the lessor when the ask arrived. If the timer has expired, the ask
 * waits: the expiry is on its way to the log, unless another lessor has restarted the timer. A
 * renewal also waits until the lease's checkpoint is cleared. A lease that has moved to another
 * cluster counts as gone, because a renewal here would not keep its keys there. */
static void on_confirmed(struct replica *r, struct request *request)
{
    struct lessor *l = lessor_of(r);
    bool moved = fence_lease(replica_machine(r), request->subject, false) == REFUSAL_PREFIX_MOVED ||
                 fence_mark(replica_machine(r), request->subject, false) == REFUSAL_PREFIX_MOVED;
    struct lease_timer *timer = moved ? NULL : timer_find(l, request->subject);
    bool ending = timer != NULL && (timer->expiring || timer->due.key <= replica_service_time(r));
    bool clearing = timer != NULL && timer->checkpointed && renews(request);
    if (!replica_is_lessor(r) || ending || clearing) {
        if (replica_is_lessor(r) && !ending)
            checkpoint_clear(l, timer);
        list_push(l->asks.next, &request->link); /* in front: it has waited longest */
        l->ask_retry_ns = replica_now(r) + 5 * MILLISECOND;
        return;
    }
    struct lease_result lease = carry_out(l, request, timer);
    if (replica_read_holds(r, request))
        ask_finish(request, lease);
    else
        replica_confirm(r, request, on_confirmed);
}

static void remote_done(struct request *request, enum status status, const struct result *result)
{
    struct remote_ask *ask = container_of(request, struct remote_ask, request);
    struct lessor *l = ask->lessor;
    struct lease_message answer = {.id = ask->id, .lease.id = request->subject};
    answer.found = status == STATUS_OK;
    if (answer.found)
        answer.lease = *LEASE_RESULT(result);
    send_message(l, ask->from, true, answer);
    l->remote_count--;
    mem_free(l->mem, ask, sizeof *ask);
}

static void on_question(struct lessor *l, uint16_t from, const struct lease_message *message)
{
    if (l->remote_count == REMOTE_ASKS_MAX)
        return; /* the sender repeats it */
    struct remote_ask *ask = mem_alloc(l->mem, sizeof *ask);
    *ask = (struct remote_ask){.lessor = l, .from = from, .id = message->id};
    l->remote_count++;
    request_init(&ask->request, remote_done);
    ask->request.subject = message->lease.id;
    if (replica_is_lessor(l->replica))
        ask_begin(l, &ask->request, message->lease.id, message->renew);
    else
        request_finish(&ask->request, STATUS_NOT_LEADER, NULL);
}

/* --- On the way to the lessor ---------------------------------------------------------------- */

/* The clock keeps an id new after a revert of the memory. */
static uint64_t next_id(struct lessor *l)
{
    uint64_t number = ++l->ask_number;
    return number << (64 - NUMBER_BITS) |
           hash_u64(l->ask_salt + replica_now(l->replica)) >> NUMBER_BITS;
}

/* Answers mostly arrive in order, so the search is short. That includes the second answer to a
 * repeated question, whose id precedes all that are pending. */
static struct request *sent_find(struct lessor *l, uint64_t id)
{
    list_each (at, &l->sent) {
        struct request *request = container_of(at, struct request, link);
        if ((int64_t)(request->sequence - id) >= 0)
            return request->sequence == id ? request : NULL;
    }
    return NULL;
}

static void on_answer(struct lessor *l, const struct lease_message *message)
{
    struct request *request = sent_find(l, message->id);
    if (request == NULL || request->subject != message->lease.id)
        return;
    if (message->found) {
        ask_finish(request, message->lease);
    } else {
        asks_reset(l);
        l->ask_retry_ns = replica_now(l->replica) + 10 * MILLISECOND;
    }
}

void asks_on_message(void *state, uint16_t from, bool is_answer, struct bytes body)
{
    struct codec c = {.in = reader_of(body)};
    struct lease_message message = {0};
    code_message(&c, &message, is_answer);
    if (!reader_done(&c.in))
        return;
    if (is_answer)
        on_answer(state, &message);
    else
        on_question(state, from, &message);
}

static void ask_send(struct lessor *l, const struct request *request)
{
    struct lease_message question = {
        .id = request->sequence, .renew = renews(request), .lease.id = request->subject};
    send_message(l, replica_lessor(l->replica).node, false, question);
}

/* They are the oldest, so they go to the front. */
void asks_reset(struct lessor *l)
{
    list_splice(&l->sent, &l->asks);
    list_splice(&l->asks, &l->sent);
}

/* A repeated question keeps its id, so that a late answer to the first one counts. */
static void asks_repeat(struct lessor *l)
{
    uint16_t lessor = replica_lessor(l->replica).node;
    if (lessor == NODE_NONE || lessor == replica_node(l->replica)) {
        asks_reset(l);
        return;
    }
    list_each (at, &l->sent)
        ask_send(l, container_of(at, struct request, link));
}

/* Sends each new ask where it can be answered: into a read round here, or to the lessor. */
static void asks_dispatch(struct lessor *l)
{
    list_each (at, &l->asks) {
        struct request *request = container_of(at, struct request, link);
        if (replica_is_lessor(l->replica)) {
            list_remove(&request->link);
            replica_confirm(l->replica, request, on_confirmed);
        } else if (replica_lessor(l->replica).node != NODE_NONE) {
            request->sequence = next_id(l);
            list_move(&l->sent, &request->link);
            ask_send(l, request);
        }
    }
}

void asks_tick(struct lessor *l, uint64_t now)
{
    bool repeat = time_for(&l->ask_again_ns, now, ASK_AGAIN_NS);
    if (list_empty(&l->asks) && list_empty(&l->sent))
        return;
    requests_fail(l->replica, &l->sent, now, STATUS_TIMEOUT);
    requests_fail(l->replica, &l->asks, now, STATUS_TIMEOUT);
    if (repeat)
        asks_repeat(l);
    if (now >= l->ask_retry_ns)
        asks_dispatch(l);
}

uint64_t asks_deadline(const struct lessor *l)
{
    if (list_empty(&l->asks) && list_empty(&l->sent))
        return TIME_NEVER;
    uint64_t wake = requests_wake(&l->asks, requests_wake(&l->sent, l->ask_again_ns));
    return l->ask_retry_ns > replica_now(l->replica) ? min_u64(wake, l->ask_retry_ns) : wake;
}
