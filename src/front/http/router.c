/* The HTTP router (router.h), shared by HTTP/1.1 and HTTP/2. Routing runs on the connection's I/O
 * thread. The request then travels to the core thread, where its handler runs, as one message: the
 * owner of its route, its method, path, query and headers, and its body. */
#include "front/http/exchange.h"

#include "net/http/syntax.h"

#include <time.h>

#define RESPONSE_HEADER_MAX ((size_t)64 * 1024)
#define EXEMPT_SIZE_MAX 2048

/* --- Decoding ---------------------------------------------------------------------------------*/

static bool percent_decode(struct arena *arena, struct bytes text, bool query, struct bytes *ret)
{
    struct buffer out = buffer_over(arena_alloc(arena, text.size + 1), text.size + 1);
    bool valid = buffer_percent_decode(&out, text, query);
    *ret = buffer_bytes(&out);
    return valid;
}

bool http_query_value(struct arena *arena, struct bytes *query, const char *name,
                      struct bytes *ret_value)
{
    if (!http_query_next(query, name, ret_value))
        return false;
    (void)percent_decode(arena, *ret_value, true, ret_value);
    return true;
}

bool http_header_value(const struct route_request *request, const char *name,
                       struct bytes *ret_value)
{
    return http_fields_find(request->headers, name, ret_value);
}

/* --- Calls, on the core thread ----------------------------------------------------------------*/

static const struct http_route *route_of(const struct call *call)
{
    return call->stream.context;
}

static void on_request(struct call *call, struct bytes message)
{
    const struct front_session *session = call->stream.session;
    struct route_request request = {.remote = session->remote, .certificate = session->certified};
    struct reader r = reader_of(message);
    (void)bytes_copy((void *)&request.owner, read_bytes(&r, sizeof request.owner));
    request.method = read_sized(&r);
    request.path = request.raw_path = read_sized(&r);
    request.query = read_sized(&r);
    request.headers = read_sized(&r);
    request.body = read_rest(&r);
    ensure(!r.failed);
    if (front_readable(call->front) == STATUS_CATCHING_UP && route_of(call)->needs_data != NULL &&
        route_of(call)->needs_data(request.raw_path))
        call_postpone(call, message);
    else if (!route_of(call)->decodes_path ||
             percent_decode(&call->front->arena, request.raw_path, false, &request.path))
        route_of(call)->handle(call, &request);
    else
        http_respond_text(call, 400, "invalid percent-encoding in the request path\n");
}

static void on_over(struct call *call)
{
    if (route_of(call)->over != NULL)
        route_of(call)->over(call);
}

static void on_woken(struct call *call)
{
    if (route_of(call)->woken != NULL)
        route_of(call)->woken(call);
}

#define ROUTE_METHOD                                                                               \
    .name = "http", .access = ACCESS_ASKED, .message = on_request, .over = on_over,                \
    .woken = on_woken, .anytime = true

static const struct method exempt_method = {ROUTE_METHOD, .exempt = true};
static const struct method prompt_method = {ROUTE_METHOD};
static const struct method waiting_method = {ROUTE_METHOD, .waits = true};

/* --- Responses --------------------------------------------------------------------------------*/

/* A value is cut at a line break, so that a client's text in it cannot add a header. */
static void encode_field(struct buffer *out, const char *name, const char *value)
{
    buffer_sized(out, bytes_text(name));
    buffer_sized(out, bytes_of(value, strcspn(value, "\r\n")));
}

const char *http_date(void)
{
    static _Thread_local char text[32];
    static _Thread_local time_t cached;
    time_t now = time(NULL);
    if (now != cached)
        (void)strftime(text, sizeof text, "%a, %d %b %Y %T GMT", gmtime_r(&now, &(struct tm){0}));
    cached = now;
    return text;
}

void http_encode_header(struct buffer *out, const struct http_response *response)
{
    buffer_varint(out, response->status);
    buffer_varint(out, response->body.size);
    encode_field(out, "Content-Type", response->type);
    encode_field(out, "X-Content-Type-Options", "nosniff");
    encode_field(out, "Date", http_date());
    for (const struct http_header *at = response->headers; at != NULL && at->name != NULL; at++)
        encode_field(out, at->name, at->value);
}

void http_respond_header(struct call *call, const struct http_response *response)
{
    struct buffer header;
    buffer_init(&header, call->front->mem, RESPONSE_HEADER_MAX);
    http_encode_header(&header, response);
    if (header.failed)
        call_fail_text(call, GRPC_INTERNAL, "the response headers exceed 64 KiB");
    call_metadata(call, buffer_bytes(&header));
    buffer_release(&header);
}

void http_respond(struct call *call, const struct http_response *response)
{
    http_respond_header(call, response);
    call_write(call, response->body);
    call_finish(call);
}

void http_respond_text(struct call *call, unsigned status, const char *text)
{
    http_respond(call, &(struct http_response){status, HTTP_TYPE_TEXT, NULL, bytes_text(text)});
}

unsigned http_status_of(enum grpc_code code)
{
    static const uint16_t statuses[GRPC_CODES] = {
        [GRPC_OK] = 200,
        [GRPC_CANCELED] = 499,
        [GRPC_INVALID_ARGUMENT] = 400,
        [GRPC_DEADLINE_EXCEEDED] = 504,
        [GRPC_NOT_FOUND] = 404,
        [GRPC_PERMISSION_DENIED] = 403,
        [GRPC_RESOURCE_EXHAUSTED] = 429,
        [GRPC_FAILED_PRECONDITION] = 400,
        [GRPC_ABORTED] = 409,
        [GRPC_OUT_OF_RANGE] = 400,
        [GRPC_UNIMPLEMENTED] = 501,
        [GRPC_UNAVAILABLE] = 503,
        [GRPC_UNAUTHENTICATED] = 401,
    };
    return statuses[code] == 0 ? 500 : statuses[code];
}

void http_render_failure(struct stream *stream)
{
    static const struct http_header paused[] = {{HTTP_PAUSED_HEADER, "true"}, {}};
    bool is_paused = strcmp(stream_text(stream), failure_paused.text) == 0;
    uint8_t space[256];
    struct buffer header = buffer_over(space, sizeof space);
    const struct http_router *router =
        container_of(stream->session->socket->protocol, struct http_router, protocol);
    ensure(stream->finished && stream->output.size == 0);
    stream_output_add(stream, bytes_text(stream_text(stream)));
    stream_output_add(stream,
                      bytes_text(stream->text != NULL && !router->exact_errors ? "\n" : ""));
    http_encode_header(
        &header, &(struct http_response){router->status_of(stream->code), HTTP_TYPE_TEXT,
                                         is_paused ? paused : nullptr, stream_unsent(stream)});
    stream->ops->metadata(stream, buffer_bytes(&header));
}

/* --- Routing, on the I/O thread ---------------------------------------------------------------*/

void http_router_init(struct http_router *router, const struct transport *const *transports)
{
    *router = (struct http_router){.protocol = {.method.name = "http", .transports = transports},
                                   .status_of = http_status_of};
}

void http_router_add(struct http_router *router, const struct http_route *routes, void *owner)
{
    ensure(router->tables_count < HTTP_ROUTE_TABLES_MAX);
    router->tables[router->tables_count].routes = routes;
    router->tables[router->tables_count++].owner = owner;
}

static bool matches(const struct http_route *route, const struct http_request *request)
{
    struct bytes path = bytes_text(route->path);
    bool prefix = path.data[path.size - 1] == '*';
    if (!(prefix ? bytes_begin(request->path, bytes_of(path.data, path.size - 1))
                 : bytes_equal(request->path, path)))
        return false;
    return route->method == NULL || bytes_is(request->method, route->method) ||
           (bytes_is(request->method, "HEAD") && strcmp(route->method, "GET") == 0);
}

static void not_found(struct call *call, const struct route_request *request)
{
    (void)request;
    http_respond_text(call, 404, "404 page not found\n");
}

struct route_match http_route_find(const struct front_socket *socket,
                                   const struct http_request *request)
{
    static const struct http_route fallback = {.path = "*", .handle = not_found};
    const struct http_router *router = container_of(socket->protocol, struct http_router, protocol);
    for (uint32_t i = 0; i < router->tables_count; i++) {
        for (const struct http_route *at = router->tables[i].routes; at->path != NULL; at++) {
            if (matches(at, request))
                return (struct route_match){at, router->tables[i].owner};
        }
    }
    return (struct route_match){&fallback, NULL};
}

void http_set_token(struct stream *stream, struct bytes value)
{
    static const char bearer[] = "Bearer ";
    size_t size = sizeof bearer - 1;
    bool prefixed = value.size > size && memcmp(value.data, bearer, size) == 0;
    stream_set_token(stream, bytes_from(value, prefixed ? size : 0));
}

/* Health checks and metrics must answer under overload. HTTP/2 can have thousands of calls on one
 * connection, so beside other calls the parts that a call may keep must be small. */
static bool is_exempt(const struct stream *stream, const struct http_route *route,
                      const struct http_request *request)
{
    const struct list *streams = &stream->session->streams;
    bool alone = streams->next == streams->prev;
    return !route->waits && route->body_max == 0 &&
           (alone ||
            request->path.size + request->query.size + stream->token.size <= EXEMPT_SIZE_MAX);
}

bool http_route_begin(struct stream *stream, struct route_match match,
                      const struct http_request *request, struct bytes headers,
                      struct buffer *message)
{
    stream->context = match.route;
    stream->ignores_certificate = true; /* a browser presents its certificate for any page */
    http_set_token(stream, http_request_token(request));
    stream->method = is_exempt(stream, match.route, request) ? &exempt_method
                     : match.route->waits                    ? &waiting_method
                                                             : &prompt_method;
    if (match.route->waits && stream->session->io->stopping)
        stream_fault(stream, FAULT_STOPPED);
    if (stream->finished || (!stream->method->exempt && !stream_admit_token(stream)))
        return false;
    buffer_append(message, bytes_of((const void *)&match.owner, sizeof match.owner));
    buffer_sized(message, request->method);
    buffer_sized(message, request->path);
    buffer_sized(message, request->query);
    buffer_sized(message, headers);
    return true;
}
