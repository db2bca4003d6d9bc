/* HTTP/2 requests other than gRPC. They are routed like those of HTTP/1.1: to the JSON gateway, or
 * to the pages. */
#include "front/grpc/gateway.h"
#include "front/server/call.h"

#define RESPONSE_STALL_MS 60000

/* --- Requests ---------------------------------------------------------------------------------*/

void http2_keep_field(struct stream *stream, struct bytes name, struct bytes value)
{
    struct buffer *fields = &stream->session->fields;
    if (bytes_is(name, ":scheme"))
        return;
    buffer_sized(fields, name);
    buffer_sized(fields, value);
}

/* False: the request is malformed. The result borrows from the stream and its session. */
static bool read_request(const struct stream *stream, struct http_request *ret_request)
{
    struct reader r = reader_of(buffer_bytes(&stream->session->fields));
    struct bytes method = bytes_text(stream->post ? "POST" : "");
    struct bytes target = bytes_text(stream->path);
    struct bytes authority = BYTES_EMPTY;
    *ret_request = (struct http_request){.keep_alive = true};
    while (reader_left(&r) > 0 && !r.failed) {
        struct bytes name = read_sized(&r);
        struct bytes value = read_sized(&r);
        if (bytes_is(name, ":method"))
            method = value;
        else if (bytes_is(name, ":path"))
            target = value;
        else if (bytes_is(name, ":authority"))
            authority = value;
        else
            http_request_field(ret_request, name, value);
    }
    if (authority.size > 0)
        ret_request->host = authority;
    return !r.failed && http_request_target(ret_request, method, target);
}

void http2_fail(struct stream *stream, const char *status)
{
    static const char name[] = ":status";
    nghttp2_nv field = {(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)status, sizeof name - 1,
                        3, NGHTTP2_NV_FLAG_NO_COPY_NAME};
    (void)nghttp2_submit_response(stream->session->http2, stream->id, &field, 1, NULL);
    stream->responding = true;
    stream->finished = true;
    front_socket_touch(stream->session->socket);
}

/* Pages read the replica, so they are calls on the core thread. The message is an HTTP/1.1 head. */
static void begin_page(struct stream *stream, const struct http_request *request)
{
    struct buffer head;
    buffer_init(&head, stream->session->io->mem, INT32_MAX);
    buffer_append(&head, request->method);
    buffer_u8(&head, ' ');
    buffer_append(&head, request->path);
    if (request->query.size > 0)
        buffer_u8(&head, '?');
    buffer_append(&head, request->query);
    buffer_text(&head, " HTTP/1.1\r\nHost: synod\r\n\r\n");
    stream->method = &page_method;
    stream->taken = true;
    stream_tell(stream, NEWS_MESSAGE, buffer_bytes(&head));
    buffer_release(&head);
}

static void on_stall(struct timer *timer)
{
    struct stream *stream = container_of(timer, struct json_call, stall)->stream;
    limit_log_socket(stream->session->socket, LIMIT_WRITE_STALL, "");
    (void)nghttp2_submit_rst_stream(stream->session->http2, NGHTTP2_FLAG_NONE, stream->id,
                                    NGHTTP2_CANCEL);
    front_socket_touch(stream->session->socket);
}

void http2_begin_request(struct stream *stream)
{
    struct http_request request;
    if (!read_request(stream, &request)) {
        http2_fail(stream, "400");
    } else if (http_is_api(stream->session->io->front->http, &request)) {
        request.websocket = false; /* HTTP/2 has no Upgrade */
        json_call_begin(stream, &request);
        timer_init(&stream->json->stall, on_stall);
    } else if (stream->post && strchr(stream->path, '.') != NULL) {
        http2_fail(stream, "415"); /* a gRPC method, with another content type */
    } else {
        begin_page(stream, &request);
    }
}

/* --- JSON responses ---------------------------------------------------------------------------*/

/* JSON text counts against the input budget, so a client may not leave it unread for ever. */
static void watch_progress(struct json_call *json)
{
    struct timers *timers = &json->stream->session->io->timers;
    if (json->text.size > 0)
        timer_set(timers, &json->stall, RESPONSE_STALL_MS);
    else
        timer_clear(timers, &json->stall);
}

static ssize_t read_text(nghttp2_session *http2, int32_t id, uint8_t *into, size_t size_max,
                         uint32_t *flags, nghttp2_data_source *source, void *user)
{
    (void)http2;
    (void)id;
    (void)user;
    struct json_call *json = source->ptr;
    json_call_produce(json);
    size_t size = (size_t)min_u64(json->text.size - json->sent, size_max);
    if (size > 0)
        memcpy(into, json->text.data + json->sent, size);
    json->sent += size;
    if (json->sent == json->text.size) {
        json->sent = 0;
        buffer_release(&json->text);
        if (json->complete)
            *flags |= NGHTTP2_DATA_FLAG_EOF;
        json_call_produce(json);
    }
    watch_progress(json);
    if (size == 0 && !(*flags & NGHTTP2_DATA_FLAG_EOF)) {
        json->stream->paused = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    json->stream->session->pings = PINGS_BURST;
    return (ssize_t)size;
}

static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

static void submit_response(struct stream *stream)
{
    struct json_call *json = stream->json;
    char status[16];
    char length[24];
    snprintf(status, sizeof status, "%u", json->status);
    snprintf(length, sizeof length, "%zu", json->text.size);
    nghttp2_nv fields[5] = {field(":status", status), field("content-type", "application/json"),
                            field("x-content-type-options", "nosniff")};
    size_t count = 3;
    if (!json->streaming)
        fields[count++] = field("content-length", length);
    if (json->status == 401)
        fields[count++] = field("www-authenticate", "Bearer");
    nghttp2_data_provider provider = {.source = {.ptr = json}, .read_callback = read_text};
    stream->responding = true;
    (void)nghttp2_submit_response(stream->session->http2, stream->id, fields, count,
                                  json->headless ? NULL : &provider);
}

void http2_respond(struct stream *stream)
{
    if (stream->responding && !stream->paused)
        return;
    json_call_produce(stream->json);
    if (stream->json->status == 0)
        return;
    watch_progress(stream->json);
    if (stream->responding)
        (void)nghttp2_session_resume_data(stream->session->http2, stream->id);
    else
        submit_response(stream);
    stream->paused = false;
    front_socket_touch(stream->session->socket);
}

/* --- Pages, on the core thread ----------------------------------------------------------------*/

struct page {
    struct call *call;
    struct http_session *session;
};

static void on_answered(void *owner)
{
    const struct page *page = owner;
    call_write(page->call, buffer_bytes(http_session_output(page->session)));
    call_finish(page->call);
}

static void call_page(struct call *call, struct bytes request)
{
    struct page *page = call_state(call, sizeof *page);
    page->call = call;
    page->session = http_session_new(call->front->http, page, on_answered);
    (void)http_session_receive(page->session, request);
    if (!http_session_waiting(page->session))
        on_answered(page);
}

static void call_page_over(struct call *call)
{
    const struct page *page = call->state;
    http_session_free(page->session);
}

const struct method page_method = {
    .name = "GET", .access = ACCESS_ANYBODY, .message = call_page, .over = call_page_over};
