/* The proxy's health checks and metrics. doc/operations/proxy.md describes them. */
#include "proxy/internal.h"

#include "front/pages/pages.h"

#define HEALTH_BYTES_MAX 4096

static bool is_active(const struct backend *backend)
{
    const struct upstream *upstream = backend->upstream;
    return backend == upstream->active && upstream == route_upstream(&upstream->proxy->route);
}

static bool is_connected(const struct backend *backend)
{
    return backend->lanes[LANE_PROBES].state == GRPC_READY;
}

/* One sample for each listed endpoint: how many of its addresses pass the test, up to `most`. */
static void write_endpoints(const struct route *route, struct buffer *out, const char *name,
                            bool (*test)(const struct backend *backend), size_t most)
{
    const struct upstream *upstreams[] = {route->cluster, route->etcd};
    for (size_t k = 0; k < COUNT_OF(upstreams) && upstreams[k] != NULL; k++) {
        for (size_t i = 0; i < upstreams[k]->listed_count; i++) {
            const struct listed_endpoint *listed = &upstreams[k]->listed[i];
            char buffer[1024];
            struct text labels = text_of(buffer, sizeof buffer);
            metric_label(&labels, "endpoint", bytes_text(listed->url));
            metric_sample(out, name, buffer,
                          (double)min_u64(upstream_count(upstreams[k], listed, test), most));
        }
    }
}

void proxy_metrics_write(struct front *front, struct buffer *out)
{
    static const char active[] = "synod_proxy_endpoint_active";
    static const char connected[] = "synod_proxy_endpoint_connected";
    static const char addresses[] = "synod_proxy_endpoint_addresses";
    const struct proxy *proxy = proxy_of(front);
    grpc_metrics_write(front, out);
    metric_gauge(out, "synod_proxy_healthy", "1 if the member in use answers linearizable reads.",
                 route_problem(&proxy->route) == NULL);
    metric_gauge(out, "synod_proxy_two_owners",
                 "1 if a cluster that the prefix has left serves it again.",
                 sources_serve(&proxy->route.sources));
    metric_header(out, METRIC_GAUGE, active, "1 for the member in use.");
    write_endpoints(&proxy->route, out, active, is_active, 1);
    metric_header(out, METRIC_GAUGE, connected, "1 if the proxy has a connection to the member.");
    write_endpoints(&proxy->route, out, connected, is_connected, 1);
    metric_header(out, METRIC_GAUGE, addresses, "Connected addresses of the endpoint.");
    write_endpoints(&proxy->route, out, addresses, is_connected, BACKENDS_MAX);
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
    http_respond_metrics(call, request, write_all);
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
    {"OPTIONS", "*", .handle = http_options},    {NULL, "/metrics", .handle = metrics},
    {NULL, "/proxy/metrics", .handle = metrics}, {"GET", "/", .handle = home},
    {"GET", "/version", .handle = http_version}, {"GET", "/health", .handle = health},
    {"GET", "/proxy/health", .handle = health},  {"GET", "/livez", .handle = live},
    {"GET", "/readyz", .handle = ready},         {0},
};
