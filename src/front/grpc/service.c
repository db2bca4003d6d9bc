/* Registers gRPC services and their routes, and writes their metrics under gRPC's and etcd's usual
 * names. doc/operations/metrics.md describes each metric. */
#include "front/grpc/gateway.h"
#include "front/pages/pages.h"

#define LABELS_MAX 192

struct grpc_server {
    struct http_router clients;
    struct http_router monitoring;
    struct http_pages pages;
    struct http_route gateway[5];
};

static void decode_request(struct call *call, struct bytes message)
{
    if (rpc_of(&call->stream)->cross_origin && !gateway_check_origin(call))
        return;
    const void *request = call_decode(call, message);
    if (request != NULL)
        call_method(call)->request(call, request);
}

const struct rpc_traits *grpc_traits(const struct grpc_service *service, const struct method *row)
{
    char path[128];
    (void)snprintf(path, sizeof path, "/%s/%s", service->type->name, row->name);
    return rpc_traits_of(path);
}

struct method *grpc_add_method(struct front *front, const struct grpc_service *service,
                               const struct method *row)
{
    struct method *method = front_add_method(front, row);
    method->service = service->type->name;
    method->reword = service->reword;
    method->schema = protobuf_c_service_descriptor_get_method_by_name(service->type, row->name);
    ensure(method->schema != NULL && grpc_traits(service, row) != NULL);
    if (method->request != NULL)
        method->message = decode_request;
    return method;
}

/* A monitoring listener has the gateway's routes too, and answers them with a JSON error. */
static void add_routes(struct grpc_server *server, struct http_router *router,
                       const struct http_route *pages)
{
    http_router_init(router, http_transports);
    if (!server->pages.front->config.no_gateway)
        http_router_add(router, server->gateway, NULL);
    http_router_add(router, pages, &server->pages);
}

void grpc_open(struct front *front, const struct http_route *pages, const char *api_version)
{
    struct grpc_server *server = mem_zero(front->mem, sizeof *server);
    struct http_route json = {.body_max = json_request_max(front), .streaming = &gateway_streaming};
    server->gateway[0] =
        (struct http_route){"OPTIONS", GATEWAY_SHARED_ROUTE, .handle = gateway_preflight};
    server->gateway[1] = (struct http_route){"OPTIONS", "*", .handle = http_options};
    server->gateway[2] = server->gateway[3] = json;
    server->gateway[2].path = "/v3*";
    server->gateway[3].path = "/synod/*";
    http_pages_init(&server->pages, front, api_version);
    add_routes(server, &server->clients, pages);
    add_routes(server, &server->monitoring, pages);
    front->clients = &server->clients.protocol;
    front->monitoring = &server->monitoring.protocol;
}

void grpc_free(struct front *front)
{
    struct grpc_server *server = container_of(front->clients, struct grpc_server, clients.protocol);
    mem_free(front->mem, server, sizeof *server);
}

/* --- Metrics ----------------------------------------------------------------------------------*/

static const char *method_labels(const struct method *method, char labels[LABELS_MAX])
{
    const char *stream = method->duplex ? "bidi_stream" : "server_stream";
    (void)snprintf(labels, LABELS_MAX, "grpc_method=\"%s\",grpc_service=\"%s\",grpc_type=\"%s\"",
                   method->name, method->service, method->stream ? stream : "unary");
    return labels;
}

static void write_by_method(const struct front *front, struct buffer *out, const char *name,
                            const char *help, enum io_stat stat)
{
    char labels[LABELS_MAX];
    metric_header(out, METRIC_COUNTER, name, help);
    for (size_t i = 0; i < front->methods_count; i++)
        metric_sample(out, name, method_labels(&front->methods[i], labels),
                      (double)front_counted(front, &front->methods[i], stat));
}

/* A rate misses the first failures unless it has seen a zero before them. Methods that were never
 * called omit these samples, which would be most of the page. */
static void write_handled(const struct front *front, struct buffer *out)
{
    static const char name[] = "grpc_server_handled_total";
    char labels[LABELS_MAX];
    metric_header(out, METRIC_COUNTER, name, "Completed calls, by method and status code.");
    for (size_t i = 0; i < front->methods_count; i++) {
        unsigned codes =
            front_counted(front, &front->methods[i], METHOD_STARTED) > 0 ? GRPC_CODES : 1;
        method_labels(&front->methods[i], labels);
        for (unsigned code = 0; code < codes; code++)
            metric_labelled(out, name,
                            (double)front_counted(front, &front->methods[i], METHOD_HANDLED + code),
                            "grpc_code=\"%s\",%s", grpc_code_name(code), labels);
    }
}

static void write_durations(const struct front *front, struct buffer *out)
{
    static const char name[] = "grpc_server_handling_seconds";
    char labels[LABELS_MAX];
    struct histogram unary = {0};
    metric_header(out, METRIC_HISTOGRAM, name, "Duration of calls, by method.");
    for (size_t i = 0; i < front->methods_count; i++) {
        struct histogram took = {0};
        front_add_durations(front, &front->methods[i], &took);
        if (took.count > 0 && !front->methods[i].waits) /* waiting for a lock is not latency */
            metric_buckets(out, name, method_labels(&front->methods[i], labels), &took,
                           SHORT_FIRST_NS / 1e9, 1e9);
        if (!method_lasts(&front->methods[i]))
            front_add_durations(front, &front->methods[i], &unary);
    }
    metric_seconds(out, "synod_front_call_duration_seconds", "Duration of unary calls.", &unary,
                   SHORT_FIRST_NS);
}

void grpc_metrics_write(const struct front *front, struct buffer *out)
{
    static const char name[] = "etcd_server_client_requests_total";
    uint64_t started[2] = {0};
    for (size_t i = 0; i < front->methods_count; i++)
        started[front->methods[i].stream] +=
            front_counted(front, &front->methods[i], METHOD_STARTED);
    metric_header(out, METRIC_COUNTER, name, "Started calls, by type.");
    metric_sample(out, name, "type=\"unary\"", (double)started[0]);
    metric_sample(out, name, "type=\"stream\"", (double)started[1]);
    write_by_method(front, out, "grpc_server_started_total", "Started calls, by method.",
                    METHOD_STARTED);
    write_by_method(front, out, "grpc_server_msg_received_total", "Messages received from clients.",
                    METHOD_RECEIVED);
    write_by_method(front, out, "grpc_server_msg_sent_total", "Messages sent to clients.",
                    METHOD_SENT);
    write_handled(front, out);
    write_durations(front, out);
}
