/* Registers all gRPC services of the client port, etcd's and Synod's own, with the server. */
#include "front/pages/pages.h"
#include "front/synod/applied.h"
#include "front/synod/internal.h"
#include "front/synod/limit_store.h"
#include "monitor/monitor.h"

/* Methods are looked up in this order, so the busiest come first. */
const struct grpc_service synod_services[] = {
    {&etcdserverpb__kv__descriptor, range_methods, NULL},
    {&etcdserverpb__kv__descriptor, kv_methods, kv_reword},
    {&etcdserverpb__watch__descriptor, watch_methods, NULL},
    {&synod__v1__stream__descriptor, stream_work_methods, stream_reword},
    {&synod__v1__stream__descriptor, stream_read_methods, stream_reword},
    {&etcdserverpb__lease__descriptor, lease_methods, NULL},
    {&v3lockpb__lock__descriptor, etcd_lock_methods, election_reword},
    {&v3electionpb__election__descriptor, election_methods, election_reword},
    {&synod__v1__lock__descriptor, lock_methods, NULL},
    {&synod__v1__lock__descriptor, lock_list_methods, NULL},
    {&synod__v1__barrier__descriptor, barrier_methods, NULL},
    {&etcdserverpb__cluster__descriptor, cluster_methods, NULL},
    {&etcdserverpb__maintenance__descriptor, maintenance_methods, NULL},
    {&etcdserverpb__maintenance__descriptor, snapshot_methods, NULL},
    {&etcdserverpb__auth__descriptor, auth_methods, NULL},
    {&synod__v1__stream__descriptor, stream_list_methods, stream_reword},
    {&synod__v1__stream__descriptor, stream_manage_methods, stream_reword},
    {&synod__v1__clock__descriptor, clock_methods, NULL},
    {&synod__v1__clock__descriptor, history_methods, NULL},
    {&synod__v1__import__descriptor, import_methods, NULL},
    {&synod__v1__shard__descriptor, shard_methods, NULL},
    {&synod__v1__shard__descriptor, shard_range_methods, NULL},
    {&synod__v1__tree__descriptor, tree_methods, NULL},
    {&synod__v1__tokens__descriptor, token_methods, NULL},
    {&synod__v1__consul_import__descriptor, consul_import_methods, NULL},
    {&synod__cluster__descriptor, agreement_methods, NULL},
    {&synod__v1__consul_browser__descriptor, consul_browser_methods, NULL},
    {&synod__v1__consul_browser__descriptor, consul_editor_methods, NULL},
    {&synod__v1__browser__descriptor, browser_key_methods, NULL},
    {&synod__v1__browser__descriptor, browser_lease_methods, NULL},
    {&synod__v1__browser__descriptor, browser_znode_methods, NULL},
    {&synod__v1__browser__descriptor, znode_editor_methods, NULL},
    {&synod__v1__space__descriptor, space_methods, NULL},
    {&synod__v1__top__descriptor, top_methods, NULL},
    {&synod__v1__limits__descriptor, limit_methods, NULL},
    {&synod__v1__archive__descriptor, archive_methods, NULL},
    {&grpc__health__v1__health__descriptor, health_methods, NULL},
    {0},
};

void reply_empty(struct call *call, const struct result *result)
{
    (void)result;
    call_reply(call, message_new(&call->front->arena, method_types(call_method(call))->output));
}

static void on_snapshot(struct front *front, bool refused)
{
    if (front->config.monitor != NULL)
        monitor_note_backup(front->config.monitor, BACKUP_SNAPSHOT, refused);
}

static void *api_open(struct front *front)
{
    grpc_open(front, http_page_routes, ETCD_API_VERSION);
    for (const struct grpc_service *service = synod_services; service->type != NULL; service++) {
        for (const struct method *row = service->methods; row->name != NULL; row++)
            (void)grpc_add_method(front, service, row);
    }
    struct etcd *etcd = etcd_open(front);
    etcd->on_snapshot = on_snapshot;
    return etcd;
}

static void api_metrics(struct front *front, struct buffer *out)
{
    grpc_metrics_write(front, out);
    etcd_metrics(front, out);
}

static void api_free(struct front *front)
{
    applied_close(front);
    limit_store_close(front);
    etcd_free(front);
    grpc_free(front);
}

/* None of these reveals or changes client data. Authenticate tells a client that has a password
 * that it needs none. */
static bool is_status(const struct method *method)
{
    static const char *const allowed[][2] = {
        {"synod.Cluster", "Health"},
        {"synod.Cluster", "State"},
        {"grpc.health.v1.Health", "Check"},
        {"grpc.health.v1.Health", "Watch"},
        {"grpc.health.v1.Health", "List"},
        {"etcdserverpb.Maintenance", "Status"},
        {"etcdserverpb.Cluster", "MemberList"},
        {"etcdserverpb.Auth", "AuthStatus"},
        {"etcdserverpb.Auth", "Authenticate"},
    };
    if (method->service == NULL) /* the pages, which the metrics listeners serve too */
        return !method->raw && strcmp(method->name, "http") == 0;
    for (size_t i = 0; i < COUNT_OF(allowed); i++) {
        if (strcmp(method->service, allowed[i][0]) == 0 && strcmp(method->name, allowed[i][1]) == 0)
            return true;
    }
    return false;
}

const struct front_api synod_api = {.errors = &synod_errors,
                                    .open = api_open,
                                    .metrics = api_metrics,
                                    .free = api_free,
                                    .is_status = is_status};
