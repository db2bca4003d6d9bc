/* The proxy's API. It has a member's methods and JSON routes; net/rpc_methods.h says which it
 * forwards. */
#include "proxy/internal.h"

#include "front/etcd/etcd.h"
#include "front/synod/synod.h"

static enum forwarding forwarding_of(const struct proxy *proxy, const struct rpc_traits *traits)
{
    if (traits->reach == RPC_MEMBER ||
        (traits->reach == RPC_UNSHARDED && proxy->config.prefix.size > 0))
        return FORWARD_NEVER;
    /* The proxy looks into the messages of these. */
    if (strcmp(traits->path, "/etcdserverpb.KV/Txn") == 0)
        return FORWARD_TXN;
    if (strcmp(traits->path, "/etcdserverpb.Auth/Authenticate") == 0)
        return FORWARD_LOGIN;
    if (strcmp(traits->path, "/etcdserverpb.Cluster/MemberList") == 0)
        return FORWARD_MEMBER_LIST;
    return traits->kind == RPC_READ ? FORWARD_READ : FORWARD_ONCE;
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

static void relay_renewal(struct call *call, struct bytes message)
{
    route_note_lease(&proxy_of(call->front)->route, lease_of_renewal(message));
    relay_message(call, message);
}

static void add_method(struct front *front, const struct grpc_service *service,
                       const struct method *row)
{
    const struct rpc_traits *traits = grpc_traits(service, row);
    enum forwarding forwarding = forwarding_of(proxy_of(front), traits);
    struct method relayed = {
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
    if (strcmp(traits->path, "/etcdserverpb.Lease/LeaseKeepAlive") == 0)
        relayed.message = relay_renewal;
    const struct method *method =
        grpc_add_method(front, &(struct grpc_service){.type = service->type}, &relayed);
    struct forwarded_method *entry = &proxy_of(front)->methods[method->number];
    entry->forwarding = forwarding;
    entry->writes_keys = strcmp(method->service, "etcdserverpb.KV") == 0;
    entry->path = traits->path;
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
