/* etcd's Lease service. Grants and revocations are replicated writes. Only one member, the lessor,
 * knows a lease's remaining time, so renewals (keep_alive.c) and TTL queries are forwarded to it.
 */
#include "front/etcd/handler.h"
#include "store/import_leases.h"

/* --- Grant and revoke -------------------------------------------------------------------------*/

static void on_granted(struct call *call, const struct result *result)
{
    Etcdserverpb__LeaseGrantResponse reply = ETCDSERVERPB__LEASE_GRANT_RESPONSE__INIT;
    reply.id = LEASE_RESULT(result)->id;
    reply.ttl = LEASE_RESULT(result)->ttl;
    lease_uses_note(call, reply.id, false);
    reply_now(call, &reply.base);
}

struct command lease_grant_command(const struct call *call, int64_t id, int64_t ttl)
{
    struct front *front = call->front;
    struct lease_info info;
    int64_t least = lease_ttl_min(front->replica);
    bool chosen_here = id == 0; /* if another grant takes the ID first, this one is refused */
    while (id == 0 || (chosen_here && store_lease_get(front_store(front), id, &info)))
        id = fence_lease_id(buffer_bytes(&call->stream.scope), replica_random(front->replica));
    return (struct command){.kind = COMMAND_LEASE_GRANT,
                            .payload = LEASE_PAYLOAD(.id = id, .ttl = ttl < least ? least : ttl)};
}

/* Checked before proposing, because the state machine does not know the reserved IDs. */
static bool may_change(struct call *call, int64_t id)
{
    return !lease_is_reserved(id) || call_passes(call, access_root(call));
}

static void call_lease_grant(struct call *call, const void *message)
{
    const Etcdserverpb__LeaseGrantRequest *request = message;
    if (request->ttl > LEASE_TTL_MAX) {
        call_refuse(call, REFUSAL_LEASE_TTL_TOO_LARGE);
        return;
    }
    if (!may_change(call, request->id))
        return;
    struct command command = lease_grant_command(call, request->id, request->ttl);
    call_submit(call, &command, on_granted);
}

static void call_lease_revoke(struct call *call, const void *message)
{
    const Etcdserverpb__LeaseRevokeRequest *request = message;
    struct command command = {.kind = COMMAND_LEASE_REVOKE,
                              .payload = LEASE_PAYLOAD(.id = request->id)};
    if (may_change(call, request->id))
        call_submit(call, &command, reply_done);
}

/* --- Queries ---------------------------------------------------------------------------------- */

enum refusal lease_receiving(const struct call *call)
{
    return fence_receiving(front_machine(call->front)) ? REFUSAL_PREFIX_MOVING : REFUSAL_NONE;
}

struct time_to_live {
    int64_t id;
    bool keys;
    struct lease_result lease;
};

static void reply_time_to_live(struct call *call)
{
    struct front *front = call->front;
    const struct time_to_live *query = call->state;
    if (query->keys && !call_passes(call, access_lease(call, query->id, PERMISSION_READ)))
        return;
    Etcdserverpb__LeaseTimeToLiveResponse reply = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    reply.id = query->id;
    reply.ttl = query->lease.ttl;
    reply.grantedttl = query->lease.ttl < 0 ? 0 : query->lease.ttl_granted;
    if (query->keys && query->lease.ttl >= 0) {
        uint32_t count;
        struct bytes *keys = store_lease_keys(front_store(front), query->id, &front->arena, &count);
        reply.n_keys = count;
        reply.keys = arena_alloc(&front->arena, count * sizeof *reply.keys);
        for (uint32_t i = 0; i < count; i++)
            reply.keys[i] = message_data(keys[i]);
    }
    reply_now(call, &reply.base);
}

static void on_query_confirmed(struct call *call)
{
    if (call_read_holds(call))
        reply_time_to_live(call);
}

/* The lessor does not know a proxy's prefix. Its answer holds only if a later read shows that the
 * prefix has not moved; the server checks that after every read. */
static void on_queried(struct call *call, const struct result *result)
{
    struct time_to_live *query = call->state;
    query->lease = *LEASE_RESULT(result);
    if (call->stream.scoped)
        call_when_fresh(call, on_query_confirmed);
    else
        reply_time_to_live(call);
}

static void query_lessor(struct call *call)
{
    const struct time_to_live *query = call->state;
    lease_query(call->front->replica, call_when_applied(call, on_queried), query->id);
}

static void on_keys_fresh(struct call *call)
{
    if (call_read_holds(call))
        query_lessor(call);
}

static void call_lease_time_to_live(struct call *call, const void *message)
{
    const Etcdserverpb__LeaseTimeToLiveRequest *request = message;
    if (!call_passes(call, lease_receiving(call)))
        return;
    struct time_to_live *query = call_state(call, sizeof *query);
    query->id = request->id;
    query->keys = request->keys;
    if (query->keys)
        call_when_fresh(call, on_keys_fresh);
    else
        query_lessor(call);
}

/* The call is refused unless the user may read every key that is attached to a lease. */
static void call_lease_leases(struct call *call, struct bytes message)
{
    (void)message;
    struct front *front = call->front;
    uint32_t count;
    const int64_t *ids = lease_ids(front->replica, &front->arena, &count);
    Etcdserverpb__LeaseLeasesResponse reply = ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;
    reply.n_leases = count;
    reply.leases = message_list(&front->arena, &etcdserverpb__lease_status__descriptor, count);
    for (uint32_t i = 0; i < count; i++) {
        if (!call_passes(call, access_lease(call, ids[i], PERMISSION_READ)))
            return;
        reply.leases[i]->id = ids[i];
    }
    reply_now(call, &reply.base);
}

const struct method lease_methods[] = {
    {"LeaseKeepAlive", "/v3/lease/keepalive", ACCESS_ASKED, .stream = true, .duplex = true,
     .bursts = true, .request = keep_alive_request, .half_closed = keep_alive_half_closed,
     .over = keep_alive_over},
    {"LeaseGrant", "/v3/lease/grant", ACCESS_ASKED, .request = call_lease_grant},
    {"LeaseRevoke", "/v3/lease/revoke", ACCESS_ASKED, .unlimited = true,
     .request = call_lease_revoke, .old_route = "/v3/kv/lease/revoke"},
    {"LeaseTimeToLive", "/v3/lease/timetolive", ACCESS_USER, .request = call_lease_time_to_live,
     .old_route = "/v3/kv/lease/timetolive"},
    {"LeaseLeases", "/v3/lease/leases", ACCESS_USER, .message = call_lease_leases,
     .old_route = "/v3/kv/lease/leases"},
    {0},
};
