/* synod.v1.Lock and synod.v1.Barrier. */
#include "front/etcd/lock/lock.h"
#include "front/etcd/message.h"
#include "service/service.h"

#include <synod_barrier.pb-c.h>
#include <synod_lock.pb-c.h>

#define HOLD_TTL_DEFAULT 10
#define WAIT_MS_RULE "synod: wait_ms is a number of milliseconds, 0 (no limit) or -1 (do not wait)"

static bool demand(struct call *call, bool holds, const char *rule)
{
    if (!holds)
        call_fail(call, (struct failure){GRPC_INVALID_ARGUMENT, rule});
    return holds;
}

static uint64_t limit_of(int64_t wait_ms)
{
    if (wait_ms == 0 || wait_ms > (int64_t)(WAIT_FOREVER / MILLISECOND))
        return WAIT_FOREVER;
    return wait_ms < 0 ? 0 : (uint64_t)wait_ms * MILLISECOND;
}

static void send_acquired(struct call *call, const struct wait_state *state, bool granted)
{
    Synod__V1__AcquireResponse reply = SYNOD__V1__ACQUIRE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.acquired = granted;
    reply.key = message_data(state->key);
    reply.token = state->token;
    reply.lease = state->command.lock.lease;
    reply.ahead = granted ? 0 : state->others;
    call_send(call, &reply.base);
}

/* Hold as well. */
void call_acquire(struct call *call, struct bytes message)
{
    static const struct wording wording = {
        send_acquired,
        {GRPC_ABORTED, "synod: the lock, or the place in its line, is lost: its key was deleted or "
                       "its lease not renewed in time; stop what it guarded, and ask anew"}};
    bool hold = call_method(call)->stream;
    const Synod__V1__AcquireRequest *request =
        call_decode(call, &synod__v1__acquire_request__descriptor, message);
    if (request == NULL || !demand(call, request->name.len > 0, "synod: give the lock a name") ||
        !demand(call, request->wait_ms >= -1, WAIT_MS_RULE) ||
        !demand(call, hold || request->lease != 0,
                "synod: Acquire needs a lease: grant one and renew it, or use Hold") ||
        !demand(call, request->ttl >= 0 && request->ttl <= LEASE_TTL_MAX,
                "synod: ttl is a number of seconds, 9000000000 at most"))
        return;
    struct command command = {
        .kind = COMMAND_LOCK,
        .lock = {.name = message_bytes(request->name),
                 .lease = request->lease,
                 .shared_by = request->shared_by,
                 .try_only = request->wait_ms<0, .has_value = request->value.len> 0,
                 .value = message_bytes(request->value)}};
    struct wait_spec spec = {
        .command = &command, .limit_ns = limit_of(request->wait_ms), .hold = hold};
    if (request->lease == 0)
        spec.grant_ttl = request->ttl != 0 ? request->ttl : HOLD_TTL_DEFAULT;
    call_wait(call, spec, &wording);
}

static void on_released(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    Synod__V1__ReleaseResponse reply = SYNOD__V1__RELEASE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header(call->front, result->revision);
    reply.header = &header;
    reply.released = result->txn.succeeded;
    call_reply(call, &reply.base);
}

void call_release(struct call *call, struct bytes message)
{
    const Synod__V1__ReleaseRequest *request =
        call_decode(call, &synod__v1__release_request__descriptor, message);
    if (request == NULL || !demand(call, request->key.len > 0 && request->token > 0,
                                   "synod: name the key and the token that came with the lock"))
        return;
    struct command command =
        lock_release(&call->front->arena, message_bytes(request->key), request->token);
    call_submit(call, &command, on_released);
}

static void send_arrived(struct call *call, const struct wait_state *state, bool granted)
{
    Synod__V1__ArriveResponse reply = SYNOD__V1__ARRIVE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.phase = state->phase;
    reply.open = granted;
    reply.arrived = state->others;
    call_send(call, &reply.base);
}

void call_arrive(struct call *call, struct bytes message)
{
    static const struct wording wording = {
        send_arrived,
        {GRPC_ABORTED, "synod: the arrival counts no more: its key was deleted or its lease has "
                       "ended; arrive again, as the same party"}};
    const Synod__V1__ArriveRequest *request =
        call_decode(call, &synod__v1__arrive_request__descriptor, message);
    if (request == NULL || !demand(call, request->wait_ms >= -1, WAIT_MS_RULE))
        return;
    struct command command = {.kind = COMMAND_ARRIVE,
                              .arrive = {.name = message_bytes(request->name),
                                         .party = message_bytes(request->party),
                                         .lease = request->lease,
                                         .parties = request->parties,
                                         .phase = request->phase}};
    call_wait(call, (struct wait_spec){.command = &command, .limit_ns = limit_of(request->wait_ms)},
              &wording);
}
