/* The table of methods, the busiest first, and the words for everything that is not in it. */
#include "front/server/call.h"

#include "front/etcd/etcd.h"
#include "front/etcd/handlers.h"
#include "front/etcd/lock/lock.h"
#include "front/etcd/streams/streams.h"

#define KV "etcdserverpb.KV"
#define WATCH "etcdserverpb.Watch"
#define LEASE "etcdserverpb.Lease"
#define STREAM "synod.v1.Stream"
#define CLUSTER "etcdserverpb.Cluster"
#define MAINTENANCE "etcdserverpb.Maintenance"
#define AUTH "etcdserverpb.Auth"
#define ETCD_LOCK "v3lockpb.Lock"
#define ELECTION "v3electionpb.Election"
#define LOCK "synod.v1.Lock"
#define BARRIER "synod.v1.Barrier"
#define HEALTH "grpc.health.v1.Health"
#define TREE "synod.v1.Tree"
#define IMPORT "synod.v1.Import"
#define CLOCK "synod.v1.Clock"
#define AGREEMENT "synod.Cluster"

#define IN_LINE .waits = true, .over = call_wait_over, .gone = call_wait_gone
#define OBSERVES                                                                                   \
    .fresh = true, .message = call_observe, .woken = call_observe_woken, .over = call_observe_over

static const struct method methods[] = {
    {KV, "Range", ACCESS_ASKED, .message = call_range, .woken = call_range_woken,
     .over = call_range_over},
    {KV, "Put", ACCESS_ASKED, .message = call_put},
    {KV, "Txn", ACCESS_ASKED, .message = call_txn, .woken = call_txn_woken},
    {KV, "DeleteRange", ACCESS_ASKED, .message = call_delete_range},
    {KV, "Compact", ACCESS_ASKED, .fresh = true, .message = call_compact},
    {KV, "RangeStream", ACCESS_ASKED, .stream = true, .message = call_range_stream,
     .half_closed = call_range_half_closed, .woken = call_range_woken, .over = call_range_over},
    {WATCH, "Watch", ACCESS_ASKED, .stream = true, .duplex = true, .message = call_watch,
     .half_closed = call_watch_half_closed, .woken = call_watch_woken, .over = call_watch_over},
    {STREAM, "Publish", ACCESS_ASKED, .message = call_stream_publish},
    {STREAM, "Take", ACCESS_ASKED, .waits = true, .message = call_stream_take},
    {STREAM, "Settle", ACCESS_ASKED, .message = call_stream_settle},
    {STREAM, "Read", ACCESS_ASKED, .stream = true, .waits = true, .fresh = true,
     .woken = call_stream_read_woken, .message = call_stream_read},
    {STREAM, "Configure", ACCESS_ASKED, .fresh = true, .message = call_stream_configure},
    {STREAM, "Describe", ACCESS_ASKED, .fresh = true, .message = call_stream_describe},
    {STREAM, "Delete", ACCESS_ASKED, .message = call_stream_delete},
    {STREAM, "Retry", ACCESS_ASKED, .message = call_stream_retry},
    {LEASE, "LeaseKeepAlive", ACCESS_ASKED, .stream = true, .duplex = true,
     .message = call_lease_keep_alive},
    {LEASE, "LeaseGrant", ACCESS_ASKED, .message = call_lease_grant},
    {LEASE, "LeaseRevoke", ACCESS_ASKED, .message = call_lease_revoke},
    {ETCD_LOCK, "Lock", ACCESS_ASKED, .uncoded = true, .message = call_lock, IN_LINE},
    {ETCD_LOCK, "Unlock", ACCESS_ASKED, .uncoded = true, .message = call_unlock},
    {ELECTION, "Campaign", ACCESS_ASKED, .uncoded = true, .message = call_campaign, IN_LINE},
    {ELECTION, "Proclaim", ACCESS_ASKED, .uncoded = true, .message = call_proclaim},
    {ELECTION, "Resign", ACCESS_ASKED, .uncoded = true, .message = call_resign},
    {ELECTION, "Leader", ACCESS_ASKED, .uncoded = true, OBSERVES},
    {ELECTION, "Observe", ACCESS_ASKED, .uncoded = true, .stream = true, .waits = true, OBSERVES},
    {LOCK, "Acquire", ACCESS_ASKED, .message = call_acquire, IN_LINE},
    {LOCK, "Hold", ACCESS_ASKED, .stream = true, .message = call_acquire, .alive = call_wait_alive,
     IN_LINE},
    {LOCK, "Release", ACCESS_ASKED, .message = call_release},
    {LOCK, "List", ACCESS_USER, .fresh = true, .message = call_lock_list,
     .woken = call_lock_list_woken},
    {BARRIER, "Arrive", ACCESS_ASKED, .message = call_arrive, IN_LINE},
    {LEASE, "LeaseTimeToLive", ACCESS_USER, .message = call_lease_time_to_live},
    {LEASE, "LeaseLeases", ACCESS_USER, .message = call_lease_leases},
    {CLUSTER, "MemberList", ACCESS_USER, .message = call_member_list},
    {CLUSTER, "MemberAdd", ACCESS_ROOT, .fresh = true, .message = call_member_add},
    {CLUSTER, "MemberRemove", ACCESS_ROOT, .fresh = true, .message = call_member_remove},
    {CLUSTER, "MemberUpdate", ACCESS_ROOT, .fresh = true, .message = call_member_update},
    {CLUSTER, "MemberPromote", ACCESS_ROOT, .fresh = true, .message = call_member_promote},
    {MAINTENANCE, "Status", ACCESS_USER, .message = call_status},
    {MAINTENANCE, "Alarm", ACCESS_USER, .message = call_alarm},
    {MAINTENANCE, "Hash", ACCESS_ROOT, .message = call_hash, .woken = call_hash_woken},
    {MAINTENANCE, "HashKV", ACCESS_ROOT, .message = call_hash_kv, .woken = call_hash_woken},
    {MAINTENANCE, "Defragment", ACCESS_ROOT, .message = call_defragment},
    {MAINTENANCE, "MoveLeader", ACCESS_ROOT, .message = call_move_leader},
    {MAINTENANCE, "Snapshot", ACCESS_ROOT, .stream = true, .message = call_snapshot,
     .half_closed = call_snapshot_half_closed, .woken = call_snapshot_woken,
     .over = call_snapshot_over},
    {AUTH, "Authenticate", ACCESS_ANYBODY, .message = call_authenticate,
     .over = call_password_over},
    {AUTH, "AuthStatus", ACCESS_ANYBODY, .message = call_auth_status},
    {AUTH, "AuthEnable", ACCESS_ASKED, .message = call_auth_enable},
    {AUTH, "AuthDisable", ACCESS_ASKED, .message = call_auth_disable},
    {AUTH, "UserAdd", ACCESS_ROOT, .message = call_user_add, .over = call_password_over},
    {AUTH, "UserGet", ACCESS_ASKED, .message = call_user_get},
    {AUTH, "UserList", ACCESS_ROOT, .message = call_user_list},
    {AUTH, "UserDelete", ACCESS_ASKED, .message = call_user_delete},
    {AUTH, "UserChangePassword", ACCESS_ROOT, .message = call_user_change_password,
     .over = call_password_over},
    {AUTH, "UserGrantRole", ACCESS_ASKED, .message = call_user_grant_role},
    {AUTH, "UserRevokeRole", ACCESS_ASKED, .message = call_user_revoke_role},
    {AUTH, "RoleAdd", ACCESS_ROOT, .message = call_role_add},
    {AUTH, "RoleGet", ACCESS_ASKED, .message = call_role_get},
    {AUTH, "RoleList", ACCESS_ROOT, .message = call_role_list},
    {AUTH, "RoleDelete", ACCESS_ASKED, .message = call_role_delete},
    {AUTH, "RoleGrantPermission", ACCESS_ROOT, .message = call_role_grant_permission},
    {AUTH, "RoleRevokePermission", ACCESS_ASKED, .message = call_role_revoke_permission},
    {CLOCK, "Moment", ACCESS_USER, .fresh = true, .message = call_moment},
    {CLOCK, "AsOf", ACCESS_USER, .fresh = true, .message = call_as_of},
    {IMPORT, "Copy", ACCESS_ROOT, .message = call_copy},
    {TREE, "Graft", ACCESS_ROOT, .message = call_graft},
    {TREE, "Leaves", ACCESS_ROOT, .fresh = true, .message = call_leaves},
    {AGREEMENT, "Health", ACCESS_ANYBODY, .message = call_cluster_health},
    {AGREEMENT, "Agreement", ACCESS_USER, .message = call_agreement},
    {AGREEMENT, "Change", ACCESS_ROOT, .fresh = true, .message = call_change},
    {HEALTH, "Check", ACCESS_ANYBODY, .message = call_health_check},
    {HEALTH, "Watch", ACCESS_ANYBODY, .stream = true, .message = call_health_watch,
     .half_closed = call_health_watch_half_closed, .over = call_health_watch_over},
    {NULL},
};

static void etcd_metrics(struct front *front, struct buffer *out)
{
    static const char name[] = "synod_front_reads_total";
    static const char *const kinds[READ_KINDS] = {"quorum", "lease", "bounded", "serializable"};
    uint64_t all = 0;
    metric_head(out, METRIC_COUNTER, name, "Reads of keys, by what vouched for their freshness.");
    for (unsigned i = 0; i < READ_KINDS; i++) {
        metric_labelled(out, name, (double)etcd_of(front)->reads[i], "kind=\"%s\"", kinds[i]);
        all += etcd_of(front)->reads[i];
    }
    metric_counter(out, "etcd_mvcc_range_total", "Reads of keys.", (double)all);
    metric_counter(out, "etcd_debugging_mvcc_events_total", "Events sent to watches.",
                   (double)etcd_of(front)->events);
    metric_gauge(out, "etcd_debugging_mvcc_slow_watcher_total", "Watches for which events wait.",
                 (double)etcd_of(front)->watches_behind);
    metric_gauge(out, "synod_front_watches", "Watches of clients.",
                 (double)etcd_of(front)->watches);
    lock_metrics_write(front, out);
}

static void *etcd_open(struct front *front)
{
    struct etcd *etcd = mem_zero(front->mem, sizeof *etcd);
    etcd->front = front;
    watch_events_init(&etcd->watch_events, front->mem);
    etcd_locks_open(etcd);
    return etcd;
}

static void etcd_free(struct front *front)
{
    struct etcd *etcd = etcd_of(front);
    locks_free(etcd->locks);
    watch_events_release(&etcd->watch_events);
    mem_free(front->mem, etcd, sizeof *etcd);
}

const struct front_api etcd_api = {methods, etcd_open, etcd_locks_turn, etcd_metrics, etcd_free};
