/* etcd's Lock and Election services. An election is a lock whose key has a value. */
#include "front/etcd/lock/lock.h"
#include "front/etcd/message.h"
#include "front/server/call.h"
#include "locks/observer.h"
#include "service/service.h"

#include <etcd_election.pb-c.h>

#define NOT_LEADER "election: not leader"
#define OWN_LEASE_TTL 60 /* for who names no lease; nobody renews it */

static void join_line(struct call *call, struct command_lock lock, const struct wording *wording)
{
    struct command command = {.kind = COMMAND_LOCK, .lock = lock};
    struct wait_spec spec = {.command = &command,
                             .limit_ns = WAIT_FOREVER,
                             .grant_ttl = lock.lease == 0 ? OWN_LEASE_TTL : 0};
    call_wait(call, spec, wording);
}

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    V3lockpb__UnlockResponse reply = V3LOCKPB__UNLOCK_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header(call->front, result->revision);
    reply.header = &header;
    call_reply(call, &reply.base);
}

/* --- Lock ------------------------------------------------------------------------------------ */

static void send_locked(struct call *call, const struct wait_state *state, bool granted)
{
    (void)granted;
    V3lockpb__LockResponse reply = V3LOCKPB__LOCK_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    if (state->at_once)
        header.revision = state->revision;
    reply.header = &header;
    reply.key = message_data(state->key);
    call_send(call, &reply.base);
}

void call_lock(struct call *call, struct bytes message)
{
    static const struct wording wording = {send_locked,
                                           {GRPC_UNKNOWN, "mutex: session is expired"}};
    const V3lockpb__LockRequest *request =
        call_decode(call, &v3lockpb__lock_request__descriptor, message);
    if (request == NULL)
        return;
    struct command_lock lock = {.name = message_bytes(request->name), .lease = request->lease};
    join_line(call, lock, &wording);
}

void call_unlock(struct call *call, struct bytes message)
{
    const V3lockpb__UnlockRequest *request =
        call_decode(call, &v3lockpb__unlock_request__descriptor, message);
    if (request == NULL)
        return;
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
    Etcdserverpb__ResponseHeader header = message_header(call->front, state->revision);
    if (state->token != state->revision) /* etcd names the one at which it found the key */
        header.revision--;
    leader.name = message_data(state->command.lock.name);
    leader.key = message_data(state->key);
    leader.rev = state->token;
    leader.lease = state->command.lock.lease;
    reply.header = &header;
    reply.leader = &leader;
    call_send(call, &reply.base);
}

void call_campaign(struct call *call, struct bytes message)
{
    static const struct wording wording = {send_elected, {GRPC_UNKNOWN, NOT_LEADER}};
    const V3electionpb__CampaignRequest *request =
        call_decode(call, &v3electionpb__campaign_request__descriptor, message);
    if (request == NULL)
        return;
    struct command_lock lock = {.name = message_bytes(request->name),
                                .lease = request->lease,
                                .has_value = true,
                                .value = message_bytes(request->value)};
    join_line(call, lock, &wording);
}

static bool names_leader(struct call *call, const V3electionpb__LeaderKey *leader)
{
    if (leader == NULL)
        call_fail(call, (struct failure){GRPC_UNKNOWN, "\"leader\" field must be provided"});
    return leader != NULL;
}

static void on_proclaimed(struct request *request, enum status status, const struct result *result)
{
    if (status == STATUS_OK && result->refusal == REFUSAL_NONE && !result->txn.succeeded)
        call_fail(container_of(request, struct call, request),
                  (struct failure){GRPC_UNKNOWN, NOT_LEADER});
    else
        on_done(request, status, result);
}

void call_proclaim(struct call *call, struct bytes message)
{
    const V3electionpb__ProclaimRequest *request =
        call_decode(call, &v3electionpb__proclaim_request__descriptor, message);
    if (request == NULL || !names_leader(call, request->leader))
        return;
    struct put put = {.key = message_bytes(request->leader->key),
                      .value = message_bytes(request->value),
                      .lease = request->leader->lease,
                      .ignore_lease = request->leader->lease == 0}; /* or it would lead for ever */
    struct command command = lock_proclaim(&call->front->arena, &put, request->leader->rev);
    call_submit(call, &command, on_proclaimed);
}

void call_resign(struct call *call, struct bytes message)
{
    const V3electionpb__ResignRequest *request =
        call_decode(call, &v3electionpb__resign_request__descriptor, message);
    if (request == NULL || !names_leader(call, request->leader))
        return;
    struct command command = lock_release(&call->front->arena, message_bytes(request->leader->key),
                                          request->leader->rev);
    call_submit(call, &command, on_done);
}

/* --- Who leads ------------------------------------------------------------------------------- */

struct observing {
    struct observer observer;
    uint8_t name[];
};

static void wake(void *call)
{
    call_wake(call);
}

/* Leader is an Observe that ends with its first step. The steps are taken when the call is woken:
 * one may read a whole line, and woken calls share the time of a turn. */
void call_observe(struct call *call, struct bytes message)
{
    const V3electionpb__LeaderRequest *request =
        call_decode(call, &v3electionpb__leader_request__descriptor, message);
    if (request == NULL)
        return;
    struct bytes name = message_bytes(request->name);
    struct key_range line = lock_line(&call->front->arena, name);
    enum refusal refusal =
        name.size > LOCK_NAME_MAX ? REFUSAL_LOCK_NAME : access_range(call, &line);
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    struct observing *observing = call_state(call, sizeof *observing + name.size);
    name.data = memcpy(observing->name, line.key.data, name.size);
    observing->observer = (struct observer){.name = name, .wakeup = {wake, call}};
    call_wake(call);
}

static void send_leader(struct call *call, const struct observation *seen)
{
    V3electionpb__LeaderResponse reply = V3ELECTIONPB__LEADER_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header(call->front, seen->revision);
    Mvccpb__KeyValue kv;
    message_kv(&kv, &seen->leader);
    reply.header = &header;
    reply.kv = &kv;
    (call_method(call)->stream ? call_send : call_reply)(call, &reply.base);
}

void call_observe_woken(struct call *call)
{
    struct front *front = call->front;
    struct observing *observing = call->state;
    struct observation seen;
    if (observing == NULL || (call_method(call)->stream && !call_has_room(call)))
        return;
    struct key_range line = lock_line(&front->arena, observing->observer.name);
    enum refusal refusal = call_standing(call);
    if (refusal == REFUSAL_NONE)
        refusal = access_range_still(call, &line);
    if (refusal == REFUSAL_NONE)
        refusal = observer_next(&observing->observer, front_store(front), &front->arena, &seen);
    if (refusal == REFUSAL_NONE)
        send_leader(call, &seen);
    else if (refusal != REFUSAL_KEY_NOT_FOUND)
        call_refuse(call, refusal);
    else if (!call_method(call)->stream)
        call_fail(call, (struct failure){GRPC_UNKNOWN, "election: no leader"});
    arena_reset(&front->arena); /* no request is being handled while calls are woken */
}

void call_observe_over(struct call *call)
{
    struct observing *observing = call->state;
    observer_close(&observing->observer, front_store(call->front));
}
