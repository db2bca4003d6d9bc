/* The proxy's health checks and metrics. doc/operations/proxy.md describes them. */
#include "proxy/internal.h"

#include "front/http/pages.h"

#define HEALTH_BYTES_MAX 4096

static void write_endpoints(const struct upstream *upstream, struct buffer *out, const char *name,
                            bool active)
{
    bool serves = upstream != NULL && upstream == route_upstream(&upstream->proxy->route);
    for (size_t i = 0; upstream != NULL && i < upstream->backends_count; i++) {
        const struct backend *backend = &upstream->backends[i];
        char room[1024];
        struct text labels = text_of(room, sizeof room);
        metric_label(&labels, "endpoint", bytes_text(backend->url));
        metric_sample(out, name, room,
                      active ? serves && backend == upstream->active
                             : backend->lanes[LANE_PROBES].state == GRPC_READY);
    }
}

void proxy_metrics_write(struct front *front, struct buffer *out)
{
    static const char active[] = "synod_proxy_endpoint_active";
    static const char connected[] = "synod_proxy_endpoint_connected";
    const struct proxy *proxy = proxy_of(front);
    grpc_metrics_write(front, out);
    metric_gauge(out, "synod_proxy_healthy", "1 if the member in use answers linearizable reads.",
                 route_problem(&proxy->route) == NULL);
    metric_gauge(out, "synod_proxy_two_owners",
                 "1 if a cluster that the prefix has left serves it again.",
                 sources_serve(&proxy->route.sources));
    metric_head(out, METRIC_GAUGE, active, "1 for the member in use.");
    write_endpoints(proxy->route.cluster, out, active, true);
    write_endpoints(proxy->route.etcd, out, active, true);
    metric_head(out, METRIC_GAUGE, connected, "1 if the proxy has a connection to the member.");
    write_endpoints(proxy->route.cluster, out, connected, false);
    write_endpoints(proxy->route.etcd, out, connected, false);
    metric_counter(out, "synod_proxy_requests_total", "Calls accepted for forwarding.",
                   proxy->counts.requests);
    metric_counter(out, "synod_proxy_retries_total", "Calls that were sent again.",
                   proxy->counts.retries);
    metric_counter(out, "synod_proxy_failovers_total", "Changes of the member in use.",
                   proxy->counts.failovers);
    metric_counter(out, "synod_proxy_moves_total", "Changes of the cluster in use.",
                   proxy->route.changes);
    metric_counter(out, "synod_proxy_writes_in_doubt_total",
                   "Writes whose member was lost before it answered.", proxy->counts.in_doubt);
    metric_counter(out, "synod_proxy_stalled_calls_total",
                   "Calls that were ended because their clients did not read.",
                   proxy->counts.stalled);
}

static void write_all(struct http_pages *pages, struct buffer *out)
{
    front_metrics_write(pages->front, out);
    http_process_metrics(pages, out);
}

static void metrics(struct call *call, const struct route_request *request)
{
    http_respond_metrics(call, request->owner, write_all);
}

static void health(struct call *call, const struct route_request *request)
{
    const struct proxy *proxy = proxy_of(call->front);
    const char *problem = route_problem(&proxy->route);
    bool healthy = problem == NULL;
    struct buffer body;
    (void)request;
    buffer_init(&body, proxy->mem, HEALTH_BYTES_MAX);
    buffer_print(&body, "{\"health\":\"%s\",\"reason\":", healthy ? "true" : "false");
    json_quoted(&body, bytes_text(healthy ? "" : problem));
    buffer_text(&body, "}");
    http_respond(call, &(struct http_response){healthy ? 200 : 503, HTTP_TYPE_JSON,
                                               .body = buffer_bytes(&body)});
    buffer_release(&body);
}

static void live(struct call *call, const struct route_request *request)
{
    (void)request;
    http_respond_text(call, 200, "ok\n");
}

static void ready(struct call *call, const struct route_request *request)
{
    const char *problem = route_problem(&proxy_of(call->front)->route);
    char text[400];
    (void)request;
    (void)snprintf(text, sizeof text, "%s\n", problem != NULL ? problem : "ok");
    http_respond_text(call, problem != NULL ? 503 : 200, text);
}

static void home(struct call *call, const struct route_request *request)
{
    (void)request;
    http_respond_text(call, 200,
                      "This is synod proxy. It serves etcd's API, /health, /livez, /readyz, "
                      "/metrics and /version. For the dashboard, open a member's address.\n");
}

const struct http_route proxy_page_routes[] = {
    {"OPTIONS", "*", .handle = http_options},
    {NULL, "/metrics", .handle = metrics},
    {"GET", "/", .handle = home},
    {"GET", "/version", .handle = http_version},
    {"GET", "/health", .handle = health},
    {"GET", "/livez", .handle = live},
    {"GET", "/readyz", .handle = ready},
    {0},
};
