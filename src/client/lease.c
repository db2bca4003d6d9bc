/*
 * Leases that are kept alive.
 *
 * A lease's TTL starts somewhere between a request and its response, so it is counted from the
 * request. The lease is renewed after a quarter of the TTL, and a member has a fifth to answer,
 * which leaves time to try the others.
 *
 * A lease lives in one cluster. Its task's scope (a key prefix) covers every key that this client
 * has attached to it, and it follows a moved prefix only if all of them have moved:
 *
 * - With keys, it was copied, and the source answers its renewals with TTL 0. The target has
 *   started its full TTL after the last renewal that succeeded, so `held_until_ms` stays true.
 * - Without keys, it is granted again under the same ID when a request needs it at the target.
 *
 * Invariant: a request attaches a key only at the cluster that has last confirmed the lease.
 */
#include "client/task.h"

#define LEASE "/etcdserverpb.Lease/"
#define TTL_S 10

struct lease {
    struct synod_task task;
    int64_t id;
    struct synod_cluster *confirmed_at;
    bool moving; /* a request waits until it is confirmed at another cluster */
};

static void handle_renewal(struct synod_task *task, struct reply *reply);

static void lose(struct synod_task *task)
{
    task_end(task, SYNOD_LOST, 0, "lost: the lease expired or was revoked");
}

/* A renewal returned TTL 0, and the lookup found no other cluster with the lease's keys. */
static bool renewal_refused(struct synod_task *task, const struct grpc_status *status)
{
    if (status->error == ERROR_PREFIX_MOVED)
        lose(task);
    else if (status->error == ERROR_CANNOT_FOLLOW)
        task_end(task, SYNOD_LOST, 0, status->message);
    return task->over;
}

static void renew(struct lease *lease)
{
    static const struct task_method method = {
        LEASE "LeaseKeepAlive", &etcdserverpb__lease_keep_alive_response__descriptor,
        SYNOD_CALL_READS, .handle = handle_renewal, .refused = renewal_refused};
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = lease->id;
    task_ask(&lease->task, &method, &request.base);
}

static void confirmed(struct lease *lease, struct reply *reply, int64_t ttl_s, bool report)
{
    struct synod_task *task = &lease->task;
    if (ttl_s <= 0 || ttl_s > TASK_HOLD_MS_MAX / 1000) {
        lose(task);
        return;
    }
    if (lease->moving)
        list_splice(&task->client->runnable, &task->client->blocked);
    lease->moving = false;
    lease->confirmed_at = task->cluster;
    task->client->renewed_ms = task_now(task);
    list_move(&task->client->leases, &task->lease_link);
    uint64_t ttl_ms = (uint64_t)ttl_s * 1000;
    task->held_until_ms = task->sent_ms + ttl_ms / 10 * 9;
    task->retry_ms = task->sent_ms + ttl_ms / 4;
    task->attempt_ms = ttl_ms / 5;
    /* The lease may outlive its TTL, because a new leader restarts the full TTL. */
    if (task->deadline_ms != GRPC_NEVER)
        task->deadline_ms = task_now(task) + ttl_ms + task->client->timeout_ms;
    task->patient = true;
    reply->view.lease = lease->id;
    reply->view.ttl_s = ttl_s;
    if (report)
        task_reply(task, reply);
    if (task->parent != NULL)
        task_schedule(task->parent);
    renew(lease);
}

static void handle_renewal(struct synod_task *task, struct reply *reply)
{
    const Etcdserverpb__LeaseKeepAliveResponse *response = reply->response;
    if (response->ttl <= 0 && !task->cluster->only_etcd && route_follow(task))
        return;
    confirmed((struct lease *)task, reply, response->ttl,
              task->give_back == NULL && task->unread == 0);
}

/* A lease that is not found counts as revoked. */
static bool revoked_before(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_NOT_FOUND)
        task_succeed(task);
    return task->over;
}

static struct synod_task *revoke_lease(struct synod_task *task)
{
    static const struct task_method method = {LEASE "LeaseRevoke",
                                              &etcdserverpb__lease_revoke_response__descriptor,
                                              SYNOD_CALL_REPEATABLE, .refused = revoked_before};
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    request.id = ((struct lease *)task)->id;
    struct synod_task *revocation = task_once(task->client, &method, &request.base);
    if (revocation != NULL)
        revocation->scope = task->scope;
    return client_send_to(revocation, task->cluster);
}

static void handle_grant(struct synod_task *task, struct reply *reply)
{
    const Etcdserverpb__LeaseGrantResponse *response = reply->response;
    struct lease *lease = (struct lease *)task;
    lease->id = response->id;
    task->give_back = revoke_lease;
    confirmed(lease, reply, response->ttl, true);
}

struct synod_task *synod_lease(struct synod *client, int64_t ttl_s)
{
    /* Retried like a read: a duplicate lease is never used and simply expires. */
    static const struct task_method method = {LEASE "LeaseGrant",
                                              &etcdserverpb__lease_grant_response__descriptor,
                                              SYNOD_CALL_READS, .handle = handle_grant};
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    if (ttl_s < 0)
        return task_invalid(client, "a lease TTL cannot be negative");
    struct lease *lease = task_new(client, sizeof *lease);
    if (lease == NULL)
        return NULL;
    request.ttl = ttl_s != 0 ? ttl_s : TTL_S;
    lease->task.attempt_ms = client->timeout_ms / 2; /* etcd drops requests to a dead leader */
    task_ask(&lease->task, &method, &request.base);
    return task_start(&lease->task);
}

struct synod_task *synod_keep_alive(struct synod *client, int64_t lease)
{
    struct lease *kept = task_new(client, sizeof *kept);
    if (kept == NULL)
        return NULL;
    kept->id = lease;
    kept->confirmed_at = kept->task.cluster;
    list_push(&client->leases, &kept->task.lease_link);
    renew(kept);
    return task_start(&kept->task);
}

/* --- Bringing a lease to the cluster of its keys --------------------------------------------- */

static void handle_regrant(struct synod_task *task, struct reply *reply)
{
    (void)reply;
    renew((struct lease *)task);
}

/* The move has copied it. */
static bool granted_before(struct synod_task *task, const struct grpc_status *status)
{
    if (status->error != ERROR_LEASE_EXISTS)
        return false;
    renew((struct lease *)task);
    return true;
}

/* It has keys here, which this client may not know. An empty scope keeps it from moving. */
static void stay(struct lease *lease)
{
    lease->task.scope.size = 0;
    renew(lease);
}

static bool keys_refused(struct synod_task *task, const struct grpc_status *status)
{
    (void)status;
    stay((struct lease *)task);
    return true;
}

static void handle_keys(struct synod_task *task, struct reply *reply)
{
    static const struct task_method method = {
        LEASE "LeaseGrant", &etcdserverpb__lease_grant_response__descriptor, SYNOD_CALL_READS,
        .handle = handle_regrant, .refused = granted_before};
    const Etcdserverpb__LeaseTimeToLiveResponse *response = reply->response;
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    struct lease *lease = (struct lease *)task;
    struct synod_cluster *owner = route_owner(task->cluster, &task->scope);
    if (response->ttl < 0) { /* it has moved with its keys, or has ended */
        route_move(task, owner);
        renew(lease);
    } else if (response->n_keys > 0 || owner == task->cluster) {
        stay(lease);
    } else {
        struct synod_task *revocation = task->give_back != NULL ? revoke_lease(task) : NULL;
        if (revocation != NULL)
            revocation->scope.known = false; /* of the empty lease that stays behind */
        task_orphan(revocation);
        route_move(task, owner);
        request.id = lease->id;
        request.ttl = response->grantedttl;
        task_ask(task, &method, &request.base);
    }
}

static void bring(struct lease *lease)
{
    static const struct task_method method = {
        LEASE "LeaseTimeToLive", &etcdserverpb__lease_time_to_live_response__descriptor,
        SYNOD_CALL_READS, .handle = handle_keys, .refused = keys_refused};
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    bool in_progress = lease->moving || lease->task.cluster != lease->confirmed_at;
    lease->moving = true;
    if (in_progress)
        return;
    request.id = lease->id;
    request.keys = true;
    lease->task.retry_ms = 0;
    task_ask(&lease->task, &method, &request.base);
    task_schedule(&lease->task);
}

struct admission {
    struct synod_task *task;
    bool waits;
    bool refused;
};

static void admit(void *owner, int64_t id)
{
    struct admission *admission = owner;
    struct synod_task *task = admission->task;
    list_each (at, &task->client->leases) {
        struct lease *lease = container_of(at, struct lease, task.lease_link);
        if (lease->id != id)
            continue;
        struct scope scope = lease->task.scope;
        scope_add(&scope, scope_bytes(&task->scope));
        bool here = lease->confirmed_at == task->cluster && lease->task.cluster == task->cluster;
        if (!here && route_owner(lease->task.cluster, &scope) != task->cluster) {
            admission->refused = true;
            continue;
        }
        lease->task.scope = scope;
        admission->waits |= !here;
        if (!here)
            bring(lease);
    }
}

bool leases_admit(struct synod_task *task, struct bytes request)
{
    struct admission admission = {.task = task};
    if (!list_empty(&task->client->leases))
        (void)scope_of(task->method->path, request, admit, &admission);
    if (admission.refused)
        task_refuse(task, ERROR_PREFIX_MOVED, ROUTE_SPANS);
    return !admission.refused && !admission.waits;
}
