/* The proxy's API. It has a member's methods and JSON routes; this table says which it forwards. */
#include "proxy/internal.h"

#include "front/etcd/etcd.h"
#include "front/synod/synod.h"

struct rule {
    const char *service;
    const char *method; /* NULL: all others of the service */
    enum forwarding forwarding;
};

/* The first match counts. Anything else concerns one particular member, or administers the cluster,
 * and is refused. So is Hold, whose pings would show only that the proxy is alive. */
static const struct rule rules[] = {
    {"etcdserverpb.KV", "Range", FORWARD_READ},
    {"etcdserverpb.KV", "RangeStream", FORWARD_READ},
    {"etcdserverpb.KV", "Txn", FORWARD_TXN},
    {"etcdserverpb.KV", NULL, FORWARD_ONCE},
    {"etcdserverpb.Watch", NULL, FORWARD_ONCE},
    {"etcdserverpb.Lease", "LeaseTimeToLive", FORWARD_READ},
    {"etcdserverpb.Lease", "LeaseLeases", FORWARD_READ},
    {"etcdserverpb.Lease", NULL, FORWARD_ONCE},
    {"etcdserverpb.Cluster", "MemberList", FORWARD_MEMBER_LIST},
    {"etcdserverpb.Maintenance", "Status", FORWARD_READ},
    {"etcdserverpb.Maintenance", "Alarm", FORWARD_ONCE},
    {"etcdserverpb.Auth", "Authenticate", FORWARD_LOGIN},
    {"etcdserverpb.Auth", "AuthStatus", FORWARD_READ},
    {"etcdserverpb.Auth", "UserGet", FORWARD_READ},
    {"etcdserverpb.Auth", "UserList", FORWARD_READ},
    {"etcdserverpb.Auth", "RoleGet", FORWARD_READ},
    {"etcdserverpb.Auth", "RoleList", FORWARD_READ},
    {"etcdserverpb.Auth", NULL, FORWARD_ONCE},
    {"v3lockpb.Lock", NULL, FORWARD_ONCE},
    {"v3electionpb.Election", "Leader", FORWARD_READ},
    {"v3electionpb.Election", NULL, FORWARD_ONCE},
    {"synod.v1.Lock", "Hold", FORWARD_NEVER},
    {"synod.v1.Lock", "List", FORWARD_READ},
    {"synod.v1.Lock", NULL, FORWARD_ONCE},
    {"synod.v1.Barrier", NULL, FORWARD_ONCE},
    {"synod.v1.Stream", "Describe", FORWARD_READ},
    {"synod.v1.Stream", NULL, FORWARD_ONCE},
    {"synod.v1.Clock", NULL, FORWARD_READ},
    {"synod.v1.Shard", "List", FORWARD_READ},
    {"synod.Cluster", "Health", FORWARD_READ},
    {"synod.Cluster", "Agreement", FORWARD_READ},
    {"grpc.health.v1.Health", NULL, FORWARD_READ},
};

static enum forwarding forwarding_of(const char *service, const char *method)
{
    for (size_t i = 0; i < COUNT_OF(rules); i++) {
        if (strcmp(rules[i].service, service) == 0 &&
            (rules[i].method == NULL || strcmp(rules[i].method, method) == 0))
            return rules[i].forwarding;
    }
    return FORWARD_NEVER;
}

static void refuse(struct call *call, struct bytes message)
{
    char text[160];
    (void)message;
    (void)snprintf(text, sizeof text,
                   "synod: a proxy does not forward %s: send the request directly to a member",
                   call_method(call)->name);
    call_fail_text(call, GRPC_UNIMPLEMENTED, text);
}

static void add_method(struct front *front, const struct grpc_service *service,
                       const struct method *row)
{
    enum forwarding forwarding = forwarding_of(service->type->name, row->name);
    if (proxy_of(front)->config.prefix.size > 0 &&
        strcmp(service->type->name, "synod.v1.Stream") == 0)
        forwarding = FORWARD_NEVER; /* streams do not move with a prefix */
    const struct method relayed = {
        .name = row->name,
        .route = row->route,
        .old_route = row->old_route,
        .access = ACCESS_ASKED,
        .stream = row->stream,
        .duplex = row->duplex,
        .waits = row->waits,
        .message = forwarding == FORWARD_NEVER ? refuse : relay_message,
        .half_closed = relay_half_closed,
        .woken = relay_woken,
        .over = relay_over,
    };
    const struct method *method =
        grpc_add_method(front, &(struct grpc_service){.type = service->type}, &relayed);
    struct forwarded_method *entry = &proxy_of(front)->methods[method->number];
    entry->forwarding = forwarding;
    entry->writes_keys = strcmp(method->service, "etcdserverpb.KV") == 0;
    (void)snprintf(entry->path, sizeof entry->path, "/%s/%s", method->service, method->name);
}

static void *api_open(struct front *front)
{
    grpc_open(front, proxy_page_routes, ETCD_API_VERSION);
    for (const struct grpc_service *service = synod_services; service->type != NULL; service++) {
        for (const struct method *row = service->methods; row->name != NULL; row++)
            add_method(front, service, row);
    }
    return NULL;
}

const struct front_api proxy_api = {
    .errors = &synod_errors, .open = api_open, .metrics = proxy_metrics_write, .free = grpc_free};
