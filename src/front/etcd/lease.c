/* The Lease service. Granting and revoking are writes; how long a lease has to live only its lessor
 * knows, so renewals and questions go there through the replica. */
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"

/* --- Grant and revoke -------------------------------------------------------------------------*/

static void on_granted(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    Etcdserverpb__LeaseGrantResponse reply = ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.id = result->lease.id;
    reply.ttl = result->lease.ttl;
    call_reply(call, &reply.base);
}

/* A positive id that is not in use here; if it is in use by the time, the grant is refused. */
static int64_t lease_new_id(struct front *front)
{
    struct lease_info info;
    int64_t id;
    do {
        id = (int64_t)(replica_random(front->replica) & INT64_MAX);
    } while (id == 0 || store_lease_get(front_store(front), id, &info));
    return id;
}

struct command front_lease_grant(struct front *front, int64_t id, int64_t ttl)
{
    int64_t least = replica_lease_ttl_min(front->replica);
    return (struct command){
        .kind = COMMAND_LEASE_GRANT,
        .lease = {.id = id == 0 ? lease_new_id(front) : id, .ttl = ttl < least ? least : ttl}};
}

void call_lease_grant(struct call *call, struct bytes message)
{
    struct front *front = call->front;
    const Etcdserverpb__LeaseGrantRequest *request =
        call_decode(call, &etcdserverpb__lease_grant_request__descriptor, message);
    if (request == NULL)
        return;
    if (request->ttl > LEASE_TTL_MAX) {
        call_refuse(call, REFUSAL_LEASE_TTL_TOO_LARGE);
        return;
    }
    struct command command = front_lease_grant(front, request->id, request->ttl);
    call_submit(call, &command, on_granted);
}

static void on_revoked(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    Etcdserverpb__LeaseRevokeResponse reply = ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    call_reply(call, &reply.base);
}

void call_lease_revoke(struct call *call, struct bytes message)
{
    const Etcdserverpb__LeaseRevokeRequest *request =
        call_decode(call, &etcdserverpb__lease_revoke_request__descriptor, message);
    if (request == NULL)
        return;
    struct command command = {.kind = COMMAND_LEASE_REVOKE, .lease = {.id = request->id}};
    call_submit(call, &command, on_revoked);
}

/* --- Keep alive -------------------------------------------------------------------------------*/

struct keep_alive {
    int64_t id;
    int64_t revision; /* when the renewal was asked for */
};

static void on_renewed(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    const struct keep_alive *renewal = call->state;
    Etcdserverpb__LeaseKeepAliveResponse reply = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header(call->front, renewal->revision);
    reply.header = &header;
    reply.id = renewal->id;
    reply.ttl = request->value.ttl;
    call_send(call, &reply.base);
    call_resume(call);
}

/* One renewal at a time, answered in order; a lease that is gone has 0 seconds, which is no error.
 */
void call_lease_keep_alive(struct call *call, struct bytes message)
{
    struct front *front = call->front;
    const Etcdserverpb__LeaseKeepAliveRequest *request =
        call_decode(call, &etcdserverpb__lease_keep_alive_request__descriptor, message);
    if (request == NULL)
        return;
    enum refusal refusal = access_lease(call, request->id, PERMISSION_WRITE);
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    if (call->state == NULL)
        (void)call_state(call, sizeof(struct keep_alive));
    struct keep_alive *renewal = call->state;
    renewal->id = request->id;
    renewal->revision = store_revision(front_store(front));
    call->busy = true;
    call_ask(call, on_renewed);
    replica_lease_renew(front->replica, &call->request, request->id);
}

/* --- Questions --------------------------------------------------------------------------------*/

struct time_to_live {
    int64_t id;
    bool keys;
};

static void on_queried(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    struct front *front = call->front;
    const struct time_to_live *query = call->state;
    enum refusal refusal =
        query->keys ? access_lease(call, query->id, PERMISSION_READ) : REFUSAL_NONE;
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    Etcdserverpb__LeaseTimeToLiveResponse reply = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(front);
    reply.header = &header;
    reply.id = query->id;
    reply.ttl = request->value.ttl;
    reply.grantedttl = request->value.ttl < 0 ? 0 : request->value.ttl_granted;
    arena_reset(&front->reply);
    if (query->keys && request->value.ttl >= 0) {
        uint32_t count;
        struct bytes *keys = store_lease_keys(front_store(front), query->id, &front->reply, &count);
        reply.n_keys = count;
        reply.keys = arena_alloc(&front->reply, count * sizeof *reply.keys);
        for (uint32_t i = 0; i < count; i++)
            reply.keys[i] = message_data(keys[i]);
    }
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
}

static void lease_query(struct call *call)
{
    const struct time_to_live *query = call->state;
    call_ask(call, on_queried);
    replica_lease_query(call->front->replica, &call->request, query->id);
}

static void on_keys_fresh(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call != NULL && call_read_holds(call))
        lease_query(call);
}

void call_lease_time_to_live(struct call *call, struct bytes message)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *request =
        call_decode(call, &etcdserverpb__lease_time_to_live_request__descriptor, message);
    if (request == NULL)
        return;
    struct time_to_live *query = call_state(call, sizeof *query);
    query->id = request->id;
    query->keys = request->keys;
    if (query->keys)
        call_read(call, on_keys_fresh);
    else
        lease_query(call);
}

/* Who may not read all keys that hang on leases sees none of these. */
void call_lease_leases(struct call *call, struct bytes message)
{
    (void)message;
    struct front *front = call->front;
    enum refusal refusal = REFUSAL_NONE;
    uint32_t count;
    const int64_t *ids = replica_leases(front->replica, &front->arena, &count);
    for (uint32_t i = 0; i < count && refusal == REFUSAL_NONE; i++)
        refusal = access_lease(call, ids[i], PERMISSION_READ);
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    arena_reset(&front->reply);
    Etcdserverpb__LeaseStatus *messages = arena_alloc(&front->reply, count * sizeof *messages);
    Etcdserverpb__LeaseLeasesResponse reply = ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(front);
    reply.header = &header;
    reply.n_leases = count;
    reply.leases = arena_alloc(&front->reply, count * sizeof(void *));
    for (uint32_t i = 0; i < count; i++) {
        etcdserverpb__lease_status__init(&messages[i]);
        messages[i].id = ids[i];
        reply.leases[i] = &messages[i];
    }
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
}
