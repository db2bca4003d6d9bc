/* The routes of the monitoring endpoints ("pages"), and the handlers of the small ones: the
 * dashboard's files, /status.json, /version and /debug/vars. */
#include "front/pages/internal.h"

#include "front/http/origin.h"

#include <time.h>

#define DAY_MINUTES 1440

extern const struct bytes dashboard_page, dashboard_style, dashboard_script; /* dashboard/ */

void http_pages_init(struct http_pages *pages, struct front *front, const char *api_version)
{
    const struct front_api *api = front->config.api;
    *pages = (struct http_pages){.front = front,
                                 .errors = api != NULL ? api->errors : &generic_errors,
                                 .api_version = api_version,
                                 .started_s = (uint64_t)time(NULL)};
}

void http_respond_page(struct call *call, struct http_response response, struct buffer *body)
{
    response.body = buffer_bytes(body);
    http_respond(call, &response);
    buffer_release(body);
}

void http_status_write(const struct front *front, struct bytes query, struct buffer *out)
{
    struct monitor_query question = {.history = http_query_has(query, "history", NULL)};
    int64_t number;
    if (http_query_number(query, "era", &number))
        question.era = (uint32_t)number;
    if (http_query_number(query, "running", &number))
        question.running = (member_set)number;
    question.zoned =
        http_query_number(query, "zone", &number) && number > -DAY_MINUTES && number < DAY_MINUTES;
    question.zone_minutes = question.zoned ? (int)number : 0;
    if (front->config.monitor != NULL)
        monitor_document(front->config.monitor, &question, out);
}

/* The policy forbids loading other resources, turning text into markup, and being framed. */
static void dashboard(struct call *call, const struct route_request *request)
{
    static const struct http_header headers[] = {
        {"Content-Security-Policy",
         "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; "
         "img-src data:; connect-src *; require-trusted-types-for 'script'; "
         "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"},
        {"Cache-Control", "no-cache"},
        {0}};
    (void)request;
    http_respond(call,
                 &(struct http_response){200, "text/html; charset=utf-8", headers, dashboard_page});
}

static void dashboard_file(struct call *call, const struct route_request *request)
{
    static const struct http_header headers[] = {{"Cache-Control", "no-cache"}, {0}};
    bool style = bytes_is(request->path, "/dashboard.css");
    const char *type = style ? "text/css; charset=utf-8" : "text/javascript; charset=utf-8";
    http_respond(call, &(struct http_response){200, type, headers,
                                               style ? dashboard_style : dashboard_script});
}

/* Each dashboard queries all members, so the pages of the other members may read this one. */
static void status_document(struct call *call, const struct route_request *request)
{
    static const struct http_header own[] = {{"Cache-Control", "no-store"}, {0}};
    static const struct http_header shared[] = {
        {"Access-Control-Allow-Origin", "*"}, {"Cache-Control", "no-store"}, {0}};
    const struct http_header *headers = http_origin_in_cluster(call->front, request) ? shared : own;
    if (headers == own && !http_admit_browser(call, request))
        return;
    struct buffer body;
    buffer_init(&body, call->front->mem, PAGE_BYTES_MAX);
    http_status_write(call->front, request->query, &body);
    http_respond_page(call, (struct http_response){200, HTTP_TYPE_JSON, .headers = headers}, &body);
}

void http_version(struct call *call, const struct route_request *request)
{
    const char *api = ((const struct http_pages *)request->owner)->api_version;
    struct buffer body;
    buffer_init(&body, call->front->mem, PAGE_BYTES_MAX);
    buffer_print(&body, "{\"etcdserver\":\"%s\",\"etcdcluster\":\"%s\",", api, api);
    buffer_print(&body, "\"storage\":\"%s\",\"synod\":\"%s\"}", api, SYNOD_VERSION);
    http_respond_page(call, (struct http_response){200, .type = HTTP_TYPE_JSON}, &body);
}

/* etcd's own variables in Go's expvar format. The command line is left out: it can hold secrets. */
static void debug_vars(struct call *call, const struct route_request *request)
{
    const struct replica_status *status = front_status(call->front);
    struct buffer body;
    if (!http_admit_browser(call, request))
        return;
    buffer_init(&body, call->front->mem, PAGE_BYTES_MAX);
    buffer_print(&body, "{\n\"file_descriptor_limit\": %" PRIu64 ",\n", process_descriptors().most);
    buffer_print(&body, "\"raft.status\": {\"id\":\"%" PRIx64 "\",\"term\":%" PRIu64 ",",
                 status->member, status->term);
    buffer_print(&body, "\"commit\":%" PRIu64 ",\"lead\":\"%" PRIx64 "\",", status->slot_chosen,
                 status->leader);
    buffer_print(&body, "\"raftState\":\"%s\",\"applied\":%" PRIu64 "}\n}\n",
                 status->leading ? "StateLeader" : "StateFollower", status->slot_applied);
    http_respond_page(call, (struct http_response){200, .type = HTTP_TYPE_JSON}, &body);
}

void http_respond_metrics(struct call *call, const struct route_request *request,
                          void (*write)(struct http_pages *pages, struct buffer *out))
{
    static const char type[] = "text/plain; version=0.0.4; charset=utf-8";
    struct buffer body;
    if (!http_admit_browser(call, request))
        return;
    buffer_init(&body, call->front->mem, PAGE_BYTES_MAX);
    write(request->owner, &body);
    http_respond_page(call, (struct http_response){200, .type = type}, &body);
}

static void metrics(struct call *call, const struct route_request *request)
{
    http_respond_metrics(call, request, http_metrics_write);
}

/* There are no CORS headers, so a browser's preflight request permits nothing. */
void http_options(struct call *call, const struct route_request *request)
{
    (void)request;
    http_respond_text(call, 200, "");
}

static void not_allowed(struct call *call, const struct route_request *request)
{
    static const struct http_header headers[] = {{"Allow", "GET, HEAD, OPTIONS"}, {0}};
    (void)request;
    http_respond(call, &(struct http_response){405, HTTP_TYPE_TEXT, headers,
                                               bytes_text("Method Not Allowed\n")});
}

/* A Consul client would read status 404 as an empty result. */
static void wrong_port(struct call *call, const struct route_request *request)
{
    (void)request;
    http_respond_text(call, 501,
                      "This port does not serve Consul's API. Use the address that is set by "
                      "--listen-consul-urls.\n");
}

/* Like etcd, answers OPTIONS with 200 on any path, and serves metrics to any method. */
const struct http_route http_page_routes[] = {
    {"OPTIONS", "*", .handle = http_options},
    {NULL, "/metrics", .handle = metrics},
    {"GET", "/", .handle = dashboard},
    {"GET", "/status.json", .handle = status_document},
    {"GET", "/dashboard.css", .handle = dashboard_file},
    {"GET", "/dashboard.js", .handle = dashboard_file},
    {"GET", "/version", .handle = http_version},
    {"GET", "/health", .handle = http_health},
    {"GET", "/debug/vars", .handle = debug_vars},
    {NULL, "/v1/*", .handle = wrong_port},
    {"GET", "*", .handle = http_probe},
    {NULL, "*", .handle = not_allowed},
    {0},
};
