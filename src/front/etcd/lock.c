/* The gRPC methods of locks, elections and barriers, both etcd's and Synod's. They only translate:
 * service/lock decides. An election is a lock whose key has a value.
 *
 * Invariant: if a client cannot have received its grant, its key is withdrawn. The exception is a
 * member that stops: the key then stays, so that the client keeps its position when it retries at
 * another member. */
#include "front/etcd/handler.h"
#include "front/server/space_limits.h"
#include "service/lock/local/locks.h"

/* --- A call that waits -------------------------------------------------------------------------*/

/* How a method reports the outcome of its wait. */
struct wording {
    /* Sends a response. `granted`: it holds the lock, or the phase is open. */
    void (*send)(struct call *call, const struct wait_state *state, bool granted);
    struct failure lost;
};

struct waiter {
    struct wait *wait;
    const struct wording *wording;
    bool answered; /* whether the response was delivered is known only when the call is gone */
    size_t name_size;
    uint8_t name[];
};

/* Not the fence's own error, which would tell a proxy that the request has changed nothing. */
static void call_wait_fenced(struct call *call)
{
    const struct waiter *waiter = call->state;
    struct front *front = call->front;
    if (!fence_active(front_machine(front)))
        return;
    struct arena arena;
    arena_init(&arena, front->mem);
    struct key_range queue = lock_keys(&arena, bytes_of(waiter->name, waiter->name_size));
    if (fence_mark(front_machine(front), call->stream.foreign_lease, true) != REFUSAL_NONE)
        call_fail_text(call, GRPC_UNAVAILABLE,
                       "synod: the lease has moved, or is moving, to another cluster: call again");
    else if (call_fence_range(call, &queue) == REFUSAL_PREFIX_MOVED)
        call_fail_text(call, GRPC_UNAVAILABLE,
                       "synod: the key has moved to another cluster during this call: call again");
    arena_release(&arena);
}

static void on_event(void *owner, enum wait_event event, const struct wait_state *state)
{
    struct call *call = owner;
    struct waiter *waiter = call->state;
    bool hold = call_method(call)->stream;
    if (event != WAIT_FAILED)
        call_wait_fenced(call);
    if (call->finished)
        return;
    if (call_check_corrupt(call) != REFUSAL_NONE) {
        call_refuse(call, call_check_corrupt(call));
    } else if (event == WAIT_FAILED && state->status == STATUS_NO_SPACE) {
        call_refuse(call, REFUSAL_NO_SPACE);
    } else if (event == WAIT_FAILED && state->status != STATUS_OK) {
        call_fail(call, failure_of_status(state->status));
    } else if (event == WAIT_FAILED) {
        call_refuse(call, state->refusal);
    } else if (event == WAIT_LOST) {
        call_fail(call, waiter->wording->lost);
    } else if (event == WAIT_PROBE) {
        call_ping(call);
    } else if (hold || event != WAIT_QUEUED) {
        waiter->wording->send(call, state, event == WAIT_GRANTED);
        waiter->answered = !hold || event == WAIT_GAVE_UP;
        if (waiter->answered)
            call_finish(call);
    }
}

/* A lock's key is limited like a put. A barrier's arrivals are not, because the last one deletes
 * them all. False: the call has failed. */
static bool fits_space_limit(struct call *call, const struct command *command)
{
    if (call->front->space_limits == NULL || command->kind != COMMAND_LOCK)
        return true;
    const struct command_lock *lock = LOCK_COMMAND(command);
    const struct put put = {.key = lock_key(&call->front->arena, lock),
                            .value = lock->value,
                            .ignore_value = !lock->has_value};
    return space_limits_admit(call, &(struct command){.kind = COMMAND_PUT, .put = put});
}

/* Admits spec.command, and starts the wait. A lease that is to be granted gets its ID here. */
static void call_wait(struct call *call, struct wait_spec spec, const struct wording *wording)
{
    struct front *front = call->front;
    struct command command = *spec.command;
    if (spec.grant_ttl != 0) {
        struct command grant = lease_grant_command(call, 0, spec.grant_ttl);
        LOCK_COMMAND(&command)->lease = LEASE_COMMAND(&grant)->id;
        spec.grant_ttl = LEASE_COMMAND(&grant)->ttl;
    }
    struct bytes name = command.kind == COMMAND_LOCK ? LOCK_COMMAND(&command)->name
                                                     : ARRIVE_COMMAND(&command)->name;
    meter_key(call, &call->meter, LOAD_ETCD, name);
    if (!call_may_submit(call, &command) || !fits_space_limit(call, &command))
        return;
    command.who = access_who(call);
    spec.command = &command;
    spec.sender = call_sender(call);
    spec.owner = call;
    spec.on_event = on_event;
    struct waiter *waiter = call_state(call, sizeof *waiter + name.size);
    waiter->name_size = bytes_copy(waiter->name, name).size;
    waiter->wording = wording;
    waiter->wait = wait_begin(locks_of(front->replica), &spec);
    if (waiter->wait == NULL)
        call_fail(call, failure_too_many_requests);
}

static void call_wait_alive(struct call *call)
{
    const struct waiter *waiter = call->state;
    wait_renew(waiter->wait);
}

static void end(struct call *call, bool withdraw)
{
    struct waiter *waiter = call->state;
    if (waiter->wait != NULL)
        wait_end(waiter->wait, withdraw && !call->front->core.stopping);
    waiter->wait = NULL;
}

static void call_wait_over(struct call *call)
{
    const struct waiter *waiter = call->state;
    if (!waiter->answered)
        end(call, true);
}

static void call_wait_gone(struct call *call)
{
    end(call, !call->stream.delivered);
}

/* --- etcd's locks ------------------------------------------------------------------------------*/

#define NOT_LEADER "election: not leader"
#define OWN_LEASE_TTL 60 /* for a client that names no lease; never renewed */

/* etcd serves these methods through an internal client, which loses the codes of errors. */
void election_reword(const struct call *call, enum status status, enum refusal refusal,
                     struct failure *failure)
{
    (void)call;
    if (status == STATUS_OK && refusal != REFUSAL_NONE && !refusal_is_fence(refusal))
        failure->code = GRPC_UNKNOWN;
}

static void join_queue(struct call *call, struct command_lock lock, const struct wording *wording)
{
    struct command command = {.kind = COMMAND_LOCK,
                              .payload = PAYLOAD_OF(struct command_lock, lock)};
    struct wait_spec spec = {.command = &command,
                             .limit_ns = WAIT_FOREVER,
                             .grant_ttl = lock.lease == 0 ? OWN_LEASE_TTL : 0};
    call_wait(call, spec, wording);
}

static void on_done(struct call *call, const struct result *result)
{
    V3lockpb__UnlockResponse reply = V3LOCKPB__UNLOCK_RESPONSE__INIT;
    reply_at(call, &reply.base, result->revision);
}

static void send_locked(struct call *call, const struct wait_state *state, bool granted)
{
    (void)granted;
    V3lockpb__LockResponse reply = V3LOCKPB__LOCK_RESPONSE__INIT;
    reply.key = message_data(state->key);
    send_at(call, &reply.base, state->at_once ? state->revision : revision_now(call));
}

static void call_lock(struct call *call, const void *message)
{
    static const struct wording wording = {send_locked,
                                           {GRPC_UNKNOWN, "mutex: session is expired"}};
    const V3lockpb__LockRequest *request = message;
    struct command_lock lock = {.name = message_bytes(request->name), .lease = request->lease};
    join_queue(call, lock, &wording);
}

static void call_unlock(struct call *call, const void *message)
{
    const V3lockpb__UnlockRequest *request = message;
    struct command command = {.kind = COMMAND_DELETE,
                              .delete.range.key = message_bytes(request->key)};
    call_submit(call, &command, on_done);
}

/* --- Candidates ------------------------------------------------------------------------------ */

static void send_elected(struct call *call, const struct wait_state *state, bool granted)
{
    (void)granted;
    V3electionpb__CampaignResponse reply = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    leader.name = message_data(LOCK_COMMAND(&state->command)->name);
    leader.key = message_data(state->key);
    leader.rev = state->token;
    leader.lease = LOCK_COMMAND(&state->command)->lease;
    reply.leader = &leader;
    /* etcd names the revision at which it found the key. */
    send_at(call, &reply.base, state->revision - (state->token != state->revision));
}

static void call_campaign(struct call *call, const void *message)
{
    static const struct wording wording = {send_elected, {GRPC_UNKNOWN, NOT_LEADER}};
    const V3electionpb__CampaignRequest *request = message;
    struct command_lock lock = {.name = message_bytes(request->name),
                                .lease = request->lease,
                                .has_value = true,
                                .value = message_bytes(request->value)};
    join_queue(call, lock, &wording);
}

static bool names_leader(struct call *call, const V3electionpb__LeaderKey *leader)
{
    if (leader == NULL)
        call_fail(call, (struct failure){GRPC_UNKNOWN, "\"leader\" field must be provided"});
    return leader != NULL;
}

static void on_proclaimed(struct call *call, const struct result *result)
{
    if (result->txn.succeeded)
        on_done(call, result);
    else
        call_fail_text(call, GRPC_UNKNOWN, NOT_LEADER);
}

static void call_proclaim(struct call *call, const void *message)
{
    const V3electionpb__ProclaimRequest *request = message;
    if (!names_leader(call, request->leader))
        return;
    struct put put = {.key = message_bytes(request->leader->key),
                      .value = message_bytes(request->value),
                      .lease = request->leader->lease,
                      /* or it would lose its lease and lead forever */
                      .ignore_lease = request->leader->lease == 0};
    struct command command = lock_proclaim(&call->front->arena, &put, request->leader->rev);
    call_submit(call, &command, on_proclaimed);
}

static void call_resign(struct call *call, const void *message)
{
    const V3electionpb__ResignRequest *request = message;
    if (!names_leader(call, request->leader))
        return;
    struct command command = lock_release(&call->front->arena, message_bytes(request->leader->key),
                                          request->leader->rev);
    call_submit(call, &command, on_done);
}

/* --- Leader and Observe ----------------------------------------------------------------------- */

struct observing {
    struct observer observer;
    uint8_t name[];
};

static void wake(void *call)
{
    call_wake(call);
}

/* Leader is an Observe that ends after its first step. Steps run when the call is woken, because
 * one may read a whole wait queue, and woken calls share the time of a loop iteration. */
static void call_observe(struct call *call, const void *message)
{
    const V3electionpb__LeaderRequest *request = message;
    struct bytes name = message_bytes(request->name);
    struct key_range queue = lock_keys(&call->front->arena, name);
    if (!call_passes(call,
                     name.size > LOCK_NAME_MAX ? REFUSAL_LOCK_NAME : access_range(call, &queue)))
        return;
    struct observing *observing = call_state(call, sizeof *observing + name.size);
    name.data = memcpy(observing->name, queue.key.data, name.size);
    observing->observer = (struct observer){.name = name, .wakeup = {wake, call}};
    call_wake(call);
}

static void send_leader(struct call *call, const struct observation *seen)
{
    V3electionpb__LeaderResponse reply = V3ELECTIONPB__LEADER_RESPONSE__INIT;
    Mvccpb__KeyValue kv;
    message_kv(&kv, &seen->leader);
    reply.kv = &kv;
    (call_method(call)->stream ? send_at : reply_at)(call, &reply.base, seen->revision);
}

static void call_observe_woken(struct call *call)
{
    struct front *front = call->front;
    struct observing *observing = call->state;
    struct observation seen;
    if (call_method(call)->stream && !call_await_space(call))
        return;
    /* An observation cannot be taken back, so the current leader's value stands in for its size. */
    if (lock_leader(front_store(front), observing->observer.name, &front->arena, &seen.leader) ==
            REFUSAL_NONE &&
        !call_await_budget(call, seen.leader.value.size))
        return;
    struct key_range queue = lock_keys(&front->arena, observing->observer.name);
    enum refusal refusal = call_check_corrupt(call);
    if (refusal == REFUSAL_NONE)
        refusal = access_range_still(call, &queue);
    if (refusal == REFUSAL_NONE)
        refusal = call_fence_range(call, &queue);
    if (refusal == REFUSAL_NONE)
        refusal = observer_next(&observing->observer, front_store(front), &front->arena, &seen);
    if (refusal == REFUSAL_NONE)
        send_leader(call, &seen);
    else if (refusal != REFUSAL_KEY_NOT_FOUND)
        call_refuse(call, refusal);
    else if (!call_method(call)->stream)
        call_fail(call, (struct failure){GRPC_UNKNOWN, "election: no leader"});
}

static void call_observe_fenced(struct call *call)
{
    const struct observing *observing = call->state;
    struct arena arena;
    arena_init(&arena, call->front->mem);
    struct key_range queue = lock_keys(&arena, observing->observer.name);
    (void)call_passes(call, call_fence_range(call, &queue));
    arena_release(&arena);
}

static void call_observe_over(struct call *call)
{
    struct observing *observing = call->state;
    observer_close(&observing->observer, front_store(call->front));
}

/* --- Synod's locks and barriers ----------------------------------------------------------------*/

#define HOLD_TTL_DEFAULT 10
#define WAIT_MS_RULE                                                                               \
    "synod: wait_ms must be a number of milliseconds, 0 (no limit) or -1 (do not wait)"

static uint64_t limit_of(int64_t wait_ms)
{
    if (wait_ms == 0 || wait_ms > (int64_t)(WAIT_FOREVER / MILLISECOND))
        return WAIT_FOREVER;
    return wait_ms < 0 ? 0 : (uint64_t)wait_ms * MILLISECOND;
}

static void send_acquired(struct call *call, const struct wait_state *state, bool granted)
{
    Synod__V1__AcquireResponse reply = SYNOD__V1__ACQUIRE_RESPONSE__INIT;
    reply.acquired = granted;
    reply.key = message_data(state->key);
    reply.token = state->token;
    reply.lease = LOCK_COMMAND(&state->command)->lease;
    reply.ahead = granted ? 0 : state->others;
    send_at(call, &reply.base, revision_now(call));
}

/* Also serves Hold. */
static void call_acquire(struct call *call, const void *message)
{
    static const struct wording wording = {
        send_acquired,
        {GRPC_ABORTED,
         "synod: the lock, or the position in its wait queue, is lost: its key was deleted or its "
         "lease expired; stop the work that it protects, then acquire it again"}};
    bool hold = call_method(call)->stream;
    const Synod__V1__AcquireRequest *request = message;
    if (!call_require(call, request->name.len > 0, "synod: the lock needs a name") ||
        !call_require(call, request->wait_ms >= -1, WAIT_MS_RULE) ||
        !call_require(call, hold || request->lease != 0,
                      "synod: Acquire needs a lease: grant one and renew it, or use Hold") ||
        !call_require(call, request->ttl >= 0 && request->ttl <= LEASE_TTL_MAX,
                      "synod: ttl must be a number of seconds, at most 9000000000"))
        return;
    struct command command = {
        .kind = COMMAND_LOCK,
        .payload = LOCK_PAYLOAD(.name = message_bytes(request->name), .lease = request->lease,
                                .shared_by = request->shared_by, .try_only = request->wait_ms == -1,
                                .has_value = request->value.len > 0,
                                .value = message_bytes(request->value))};
    struct wait_spec spec = {
        .command = &command, .limit_ns = limit_of(request->wait_ms), .hold = hold};
    if (request->lease == 0)
        spec.grant_ttl = request->ttl != 0 ? request->ttl : HOLD_TTL_DEFAULT;
    call_wait(call, spec, &wording);
}

static void on_released(struct call *call, const struct result *result)
{
    Synod__V1__ReleaseResponse reply = SYNOD__V1__RELEASE_RESPONSE__INIT;
    reply.released = result->txn.succeeded;
    reply_at(call, &reply.base, result->revision);
}

static void call_release(struct call *call, const void *message)
{
    const Synod__V1__ReleaseRequest *request = message;
    if (!call_require(
            call, request->key.len > 0 && request->token > 0,
            "synod: the request needs the key and the token that were returned with the lock"))
        return;
    struct command command =
        lock_release(&call->front->arena, message_bytes(request->key), request->token);
    call_submit(call, &command, on_released);
}

static void send_arrived(struct call *call, const struct wait_state *state, bool granted)
{
    Synod__V1__ArriveResponse reply = SYNOD__V1__ARRIVE_RESPONSE__INIT;
    reply.phase = state->phase;
    reply.open = granted;
    reply.arrived = state->others;
    send_at(call, &reply.base, revision_now(call));
}

static void call_arrive(struct call *call, const void *message)
{
    static const struct wording wording = {
        send_arrived,
        {GRPC_ABORTED, "synod: the arrival is no longer valid: its key was deleted or its lease "
                       "has ended; arrive again as the same party"}};
    const Synod__V1__ArriveRequest *request = message;
    if (!call_require(call, request->wait_ms >= -1, WAIT_MS_RULE))
        return;
    struct command command = {
        .kind = COMMAND_ARRIVE,
        .payload = ARRIVE_PAYLOAD(.name = message_bytes(request->name),
                                  .party = message_bytes(request->party), .lease = request->lease,
                                  .parties = request->parties, .phase = request->phase)};
    call_wait(call, (struct wait_spec){.command = &command, .limit_ns = limit_of(request->wait_ms)},
              &wording);
}

#define WAITING                                                                                    \
    .waits = true, .over = call_wait_over, .gone = call_wait_gone, .fenced = call_wait_fenced

const struct method etcd_lock_methods[] = {
    {"Lock", "/v3/lock/lock", ACCESS_ASKED, .request = call_lock, WAITING},
    {"Unlock", "/v3/lock/unlock", ACCESS_ASKED, .unlimited = true, .request = call_unlock},
    {0},
};

const struct method election_methods[] = {
    {"Campaign", "/v3/election/campaign", ACCESS_ASKED, .request = call_campaign, WAITING},
    {"Proclaim", "/v3/election/proclaim", ACCESS_ASKED, .request = call_proclaim},
    {"Resign", "/v3/election/resign", ACCESS_ASKED, .unlimited = true, .request = call_resign},
    {"Leader", "/v3/election/leader", ACCESS_ASKED, .fresh = true, .request = call_observe,
     .woken = call_observe_woken, .over = call_observe_over},
    {"Observe", "/v3/election/observe", ACCESS_ASKED, .stream = true, .waits = true, .fresh = true,
     .request = call_observe, .woken = call_observe_woken, .over = call_observe_over,
     .fenced = call_observe_fenced},
    {0},
};

const struct method lock_methods[] = {
    {"Acquire", "/synod/v1/lock/acquire", ACCESS_ASKED, .request = call_acquire, WAITING},
    {"Hold", "/synod/v1/lock/hold", ACCESS_ASKED, .stream = true, .request = call_acquire,
     .alive = call_wait_alive, WAITING},
    {"Release", "/synod/v1/lock/release", ACCESS_ASKED, .unlimited = true, .request = call_release},
    {0},
};

const struct method barrier_methods[] = {
    {"Arrive", "/synod/v1/barrier/arrive", ACCESS_ASKED, .request = call_arrive, WAITING},
    {0},
};
