/* Leases that are kept alive.
 *
 * A lease's time begins somewhere between a request and its answer, so it is counted from the
 * request. It is renewed after a quarter, and a member has a fifth to answer: there is time to ask
 * the others. */
#include "client/task.h"

#define LEASE "/etcdserverpb.Lease/"
#define TTL_S 10

struct lease {
    struct synod_task task;
    int64_t id;
};

static void hear_renewal(struct synod_task *task, struct parcel *parcel);

static void renew(struct lease *lease)
{
    static const struct task_method method = {LEASE "LeaseKeepAlive",
                                              &etcdserverpb__lease_keep_alive_response__descriptor,
                                              SYNOD_CALL_READS, .hear = hear_renewal};
    Etcdserverpb__LeaseKeepAliveRequest request = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    request.id = lease->id;
    task_ask(&lease->task, &method, &request.base);
}

static void confirmed(struct lease *lease, struct parcel *parcel, int64_t ttl_s, bool tell)
{
    struct synod_task *task = &lease->task;
    if (ttl_s <= 0 || ttl_s > TASK_HOLD_MS_MAX / 1000) {
        task_end(task, SYNOD_LOST, 0, "lost: the lease expired or was revoked");
        return;
    }
    uint64_t ttl_ms = (uint64_t)ttl_s * 1000;
    task->held_until_ms = task->sent_ms + ttl_ms / 10 * 9;
    task->retry_ms = task->sent_ms + ttl_ms / 4;
    task->attempt_ms = ttl_ms / 5;
    /* It may well live longer than its time: a new leader gives it all of that again. */
    task->deadline_ms = task_now(task) + ttl_ms + task->client->timeout_ms;
    task->patient = true;
    parcel->reply.lease = lease->id;
    parcel->reply.ttl_s = ttl_s;
    if (tell)
        task_reply(task, parcel);
    if (task->parent != NULL)
        task_schedule(task->parent);
    renew(lease);
}

static void hear_renewal(struct synod_task *task, struct parcel *parcel)
{
    const Etcdserverpb__LeaseKeepAliveResponse *response = parcel->response;
    confirmed((struct lease *)task, parcel, response->ttl,
              task->give_back == NULL && task->unread == 0);
}

/* A lease that is not found is as revoked as can be. */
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
    return task_once(task->client, &method, &request.base);
}

static void hear_grant(struct synod_task *task, struct parcel *parcel)
{
    const Etcdserverpb__LeaseGrantResponse *response = parcel->response;
    struct lease *lease = (struct lease *)task;
    lease->id = response->id;
    task->give_back = revoke_lease;
    confirmed(lease, parcel, response->ttl, true);
}

struct synod_task *synod_lease(struct synod *client, int64_t ttl_s)
{
    /* As good as a read: a lease that nobody knows of runs out, and that is all. */
    static const struct task_method method = {LEASE "LeaseGrant",
                                              &etcdserverpb__lease_grant_response__descriptor,
                                              SYNOD_CALL_READS, .hear = hear_grant};
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    if (ttl_s < 0)
        return task_invalid(client, "a lease TTL cannot be negative");
    struct lease *lease = task_new(client, sizeof *lease);
    if (lease == NULL)
        return NULL;
    request.ttl = ttl_s != 0 ? ttl_s : TTL_S;
    lease->task.attempt_ms = client->timeout_ms / 2; /* etcd drops what it gave a dead leader */
    task_ask(&lease->task, &method, &request.base);
    return task_start(&lease->task);
}

struct synod_task *synod_keep_alive(struct synod *client, int64_t lease)
{
    struct lease *kept = task_new(client, sizeof *kept);
    if (kept == NULL)
        return NULL;
    kept->id = lease;
    renew(kept);
    return task_start(&kept->task);
}
