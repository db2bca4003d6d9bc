/* The input side of a gRPC, JSON or routed HTTP stream, on the I/O thread: reads its headers, sets
 * its deadline, and passes complete messages to the core thread, which runs the handlers.
 *
 * A unary call costs one block from a free list and one buffer for its response. Its request is
 * usually read in place. Input that has to be buffered counts against the server's input budget. */
#include "front/grpc/gateway.h"

#define DEADLINE_GRACE_MS 5000

static struct io_thread *io_of(const struct rpc *rpc)
{
    return rpc->call.stream.session->io;
}

/* Most requests are read where they arrive, and hold none of the input budget. */
static void input_count(struct rpc *rpc, size_t more, size_t less)
{
    if (more != less)
        (void)input_hold(rpc->call.stream.session, more, less);
}

static void input_release(struct rpc *rpc)
{
    input_count(rpc, 0, rpc->framing.message.size + rpc->backlog.size - rpc->backlog_read);
    framing_release(&rpc->framing);
    buffer_release(&rpc->backlog);
    rpc->backlog_read = 0;
}

PRINTF_LIKE(3)
static void fail_as(struct rpc *rpc, enum grpc_code code, const char *format, ...)
{
    char why[160];
    va_list values;
    va_start(values, format);
    vsnprintf(why, sizeof why, format, values);
    va_end(values);
    stream_fail(&rpc->call.stream, (struct failure){code, why});
}

/* --- Deadlines --------------------------------------------------------------------------------*/

static void on_grace_over(struct timer *timer)
{
    struct rpc *rpc = container_of(timer, struct rpc, call.stream.deadline);
    (void)nghttp2_submit_rst_stream(rpc->http2->nghttp2, NGHTTP2_FLAG_NONE, rpc->id,
                                    NGHTTP2_CANCEL);
    stream_fault(&rpc->call.stream, FAULT_DEADLINE);
}

/* Go's gRPC client reports "unexpected EOF" if a stream ends inside a message, whether by a status
 * or by a reset, even after its deadline. So a response that has begun continues, and the client
 * cancels the call itself. Only a client that fails to do so gets a reset. */
static void on_deadline(struct timer *timer)
{
    struct rpc *rpc = container_of(timer, struct rpc, call.stream.deadline);
    if (!rpc->responding || rpc->json != NULL) {
        stream_fault(&rpc->call.stream, FAULT_DEADLINE);
        return;
    }
    timer_init(timer, on_grace_over);
    timer_set(&io_of(rpc)->timers, timer, DEADLINE_GRACE_MS);
}

/* etcd's Go client resends a write that fails with DEADLINE_EXCEEDED before its own deadline. The
 * extra 0.1% covers a clock that runs faster than the client's. */
static void set_deadline(struct rpc *rpc)
{
    uint64_t ms = rpc->timeout_ns / MILLISECOND + 1;
    rpc->call.stream.timeout_ms = ms;
    timer_init(&rpc->call.stream.deadline, on_deadline);
    timer_set(&io_of(rpc)->timers, &rpc->call.stream.deadline, ms + ms / 1000);
}

/* --- Headers ----------------------------------------------------------------------------------*/

/* "application/grpc", alone or followed by a format or parameters. */
static bool is_grpc(struct bytes type)
{
    struct reader r = reader_of(type);
    return read_if(&r, "application/grpc") &&
           (reader_done(&r) || read_if(&r, "+") || read_if(&r, ";"));
}

/* A path that is too long, or contains a NUL, names no gRPC method. */
static void header_path(struct rpc *rpc, struct bytes value)
{
    if (!bytes_to_string(value, rpc->path, sizeof rpc->path)) {
        rpc->path[0] = '\0';
        http2_keep_field(rpc->http2, bytes_text(":path"), value);
    }
}

static void header_method(struct rpc *rpc, struct bytes value)
{
    rpc->get = bytes_is(value, "GET");
    rpc->post = bytes_is(value, "POST");
    if (!rpc->post)
        http2_keep_field(rpc->http2, bytes_text(":method"), value);
}

static void header_encoding(struct rpc *rpc, struct bytes value)
{
    size_t size = value.size < sizeof rpc->encoding ? value.size : sizeof rpc->encoding - 1;
    if (size > 0 && !bytes_is(value, "identity"))
        memcpy(rpc->encoding, value.data, size);
    rpc->framing.gzip = bytes_is(value, "gzip");
}

static void header_scope(struct stream *stream, struct bytes value)
{
    stream->scoped = true;
    buffer_clear(&stream->scope);
    struct reader digits = reader_of(value);
    uint8_t *prefix = buffer_extend(&stream->scope, value.size / 2);
    if (prefix != NULL)
        read_hex(&digits, prefix, value.size / 2);
    stream->scope.failed |= !reader_done(&digits);
}

/* etcd's own clients send "token", and HTTP clients "authorization". */
static void header_metadata(struct rpc *rpc, struct bytes name, struct bytes value)
{
    struct stream *stream = &rpc->call.stream;
    if (bytes_is(name, "grpc-timeout"))
        rpc->timed = grpc_timeout_parse(value, &rpc->timeout_ns);
    else if (bytes_is(name, "grpc-encoding"))
        header_encoding(rpc, value);
    else if (bytes_is(name, "token") ||
             (bytes_is(name, "authorization") && stream->token.size == 0))
        http_set_token(stream, value);
    else if (bytes_is(name, "hasleader"))
        rpc->requires_leader = bytes_is(value, "true");
    else if (bytes_is(name, "client-api-version"))
        stream->old_etcd_client = bytes_is(value, "3.4") || bytes_is(value, "3.5");
    else if (bytes_is(name, GRPC_SCOPE_FIELD))
        header_scope(stream, value);
    else if (bytes_is(name, "user-agent"))
        rpc->truncation.carrier = status_carrier_of(value);
}

/* Until the content type says gRPC, headers are also kept for the HTTP router. */
void rpc_header(struct rpc *rpc, struct bytes name, struct bytes value)
{
    ensure(rpc->call.stream.method == NULL); /* trailers are not passed here */
    if (bytes_is(name, ":path")) {
        header_path(rpc, value);
    } else if (bytes_is(name, ":method")) {
        header_method(rpc, value);
    } else if (bytes_is(name, "content-type") && is_grpc(value)) {
        rpc->grpc = true;
    } else {
        if (!rpc->grpc)
            http2_keep_field(rpc->http2, name, value);
        if (name.size > 0 && name.data[0] != ':')
            header_metadata(rpc, name, value);
    }
}

/* The path is "/service/method". */
static void begin_method(struct rpc *rpc)
{
    const struct front *front = io_of(rpc)->front;
    char *service = rpc->path + 1;
    char *name = strrchr(service, '/');
    bool service_known = false;
    if (rpc->path[0] != '/' || name == NULL) {
        fail_as(rpc, GRPC_UNIMPLEMENTED, "malformed method name: \"%s\"", rpc->path);
        return;
    }
    *name++ = '\0';
    for (uint32_t i = 0; i < front->methods_count; i++) {
        if (strcmp(service, front->methods[i].service) != 0)
            continue;
        if (strcmp(name, front->methods[i].name) == 0) {
            rpc_begin_call(rpc, &front->methods[i]);
            return;
        }
        service_known = true;
    }
    if (service_known)
        fail_as(rpc, GRPC_UNIMPLEMENTED, "unknown method %s for service %s", name, service);
    else
        fail_as(rpc, GRPC_UNIMPLEMENTED, "unknown service %s", service);
}

void rpc_begin(struct rpc *rpc)
{
    if (!rpc->grpc || rpc->get)
        http2_route(rpc);
    else if (rpc->http2->socket->protocol != io_of(rpc)->front->clients)
        rpc_reject(rpc, "404");
    else if (!rpc->post)
        rpc_reject(rpc, "405");
    else
        begin_method(rpc);
}

void rpc_begin_call(struct rpc *rpc, const struct method *method)
{
    struct stream *stream = &rpc->call.stream;
    stream->method = method;
    io_count(io_of(rpc), method, METHOD_STARTED, 1);
    if (io_of(rpc)->stopping) {
        stream_fault(stream, FAULT_STOPPED);
        return;
    }
    if (!stream_admit_token(stream))
        return;
    if (stream->scope.failed) {
        fail_as(rpc, GRPC_INVALID_ARGUMENT,
                "synod: the header " GRPC_SCOPE_FIELD " takes at most %u bytes in hexadecimal",
                FENCE_PREFIX_MAX);
        return;
    }
    if (rpc->timed && rpc->timeout_ns == 0) { /* a retry that was sent after its deadline */
        stream_fault(stream, FAULT_DEADLINE);
        return;
    }
    if (rpc->timed)
        set_deadline(rpc);
    if (rpc->requires_leader)
        stream_emit(stream, EVENT_NEEDS_LEADER, BYTES_EMPTY);
}

/* --- Messages ---------------------------------------------------------------------------------*/

static void fail_compressed(struct rpc *rpc)
{
    if (rpc->encoding[0] == '\0')
        fail_as(rpc, GRPC_INTERNAL, "grpc: compressed flag set with identity or empty encoding");
    else if (rpc->framing.gzip)
        fail_as(rpc, GRPC_INTERNAL, "grpc: received unexpected payload format %u",
                rpc->framing.header[0]);
    else
        fail_as(rpc, GRPC_UNIMPLEMENTED,
                "grpc: Decompressor is not installed for grpc-encoding \"%s\"", rpc->encoding);
}

static enum io_event event_of(const struct rpc *rpc, struct bytes message)
{
    const struct stream *stream = &rpc->call.stream;
    if (framing_compressed(&rpc->framing))
        return EVENT_COMPRESSED;
    if (stream->burst > 0 && message.size <= CALL_STATE_INLINE && !input_full(stream->session))
        return EVENT_BURST;
    return EVENT_MESSAGE;
}

/* Gives a message to the core. Except within a burst, the next message of a stream waits until the
 * core asks for it. */
static void deliver(struct rpc *rpc, struct bytes message)
{
    struct stream *stream = &rpc->call.stream;
    enum io_event event = event_of(rpc, message);
    if (event == EVENT_BURST)
        stream->burst--;
    else if (method_takes_several(stream->method))
        stream->held = true;
    else
        stream->taken = true;
    io_count(io_of(rpc), stream->method, METHOD_RECEIVED, 1);
    stream_emit(stream, event, message);
    if (stream->taken)
        input_release(rpc);
}

static bool wants_input(const struct rpc *rpc)
{
    const struct stream *stream = &rpc->call.stream;
    return !stream->finished && !stream->taken && !stream->held;
}

static struct bytes feed_json(struct rpc *rpc, struct bytes input)
{
    while (wants_input(rpc) && input.size > 0) {
        if (json_call_must_yield(rpc->json)) {
            stream_wake(&rpc->call.stream);
            break;
        }
        size_t held = rpc->framing.message.size;
        struct bytes message;
        bool complete = json_call_next(rpc->json, &input, &message);
        input_count(rpc, rpc->framing.message.size, held);
        if (complete) {
            deliver(rpc, message);
            json_call_request_taken(rpc->json);
        }
    }
    return input;
}

static struct bytes feed_route(struct rpc *rpc, struct bytes input)
{
    if (input.size > rpc->body_left) {
        const struct http_route *route = rpc->call.stream.context;
        enum grpc_code code = route->unimplemented ? GRPC_UNIMPLEMENTED : GRPC_OUT_OF_RANGE;
        if (route->too_large != NULL)
            stream_fail(&rpc->call.stream, (struct failure){code, route->too_large});
        else
            rpc_reject(rpc, "413");
        input_release(rpc);
    } else {
        rpc->body_left -= input.size;
        buffer_append(&rpc->framing.message, input);
        input_count(rpc, input.size, 0);
    }
    return BYTES_EMPTY;
}

/* Hands over messages for as long as the call accepts them. Returns the rest of the input. */
static struct bytes feed(struct rpc *rpc, struct bytes input)
{
    if (rpc->json != NULL)
        return feed_json(rpc, input);
    if (rpc->routed)
        return feed_route(rpc, input);
    while (wants_input(rpc)) {
        size_t held = rpc->framing.message.size;
        struct bytes message;
        enum framing_event event = framing_next(&rpc->framing, &input, &message);
        input_count(rpc, rpc->framing.message.size, held);
        if (event == FRAMING_MORE)
            break;
        if (event == FRAMING_COMPRESSED)
            fail_compressed(rpc);
        else if (event == FRAMING_TOO_LARGE)
            fail_as(rpc, GRPC_RESOURCE_EXHAUSTED,
                    "grpc: received message larger than max (%u vs. %zu)", rpc->framing.size,
                    rpc->framing.message.limit);
        else
            deliver(rpc, message);
    }
    return input;
}

/* Opens the stream's window. */
static void consume(struct rpc *rpc, size_t size)
{
    if (size > 0 && rpc->http2 != NULL)
        (void)nghttp2_session_consume_stream(rpc->http2->nghttp2, rpc->id, size);
    else if (size > 0)
        front_socket_touch(rpc->call.stream.session->socket); /* a WebSocket may be read again */
}

/* Fails the stream if its buffered input puts the connection over its share. */
static void check_held(struct rpc *rpc)
{
    struct stream *stream = &rpc->call.stream;
    if (rpc->framing.message.size + rpc->backlog.size == 0)
        return;
    rpc->silent_checks = 0;
    input_watch(stream->session->socket);
    if (!stream->finished && input_full(stream->session)) {
        limit_log_socket(stream->session->socket, LIMIT_INPUT_SHARE, "");
        stream_fault(stream, FAULT_OVERLOADED);
        input_release(rpc);
    }
}

bool rpc_check_upload(struct stream *stream)
{
    struct rpc *rpc = rpc_of(stream);
    if (rpc->framing.message.size == 0)
        return false;
    if (!stream->held && input_stalled(stream->session->socket, &rpc->silent_checks)) {
        stream_fault(stream, FAULT_UPLOAD_STALLED);
        input_release(rpc);
    }
    return true;
}

void rpc_begin_route(struct rpc *rpc, struct route_match match, const struct http_request *request,
                     struct bytes headers)
{
    rpc->routed = true;
    rpc->body_left = match.route->body_max;
    framing_init(&rpc->framing, io_of(rpc)->mem, INT32_MAX);
    if (!http_route_begin(&rpc->call.stream, match, request, headers, &rpc->framing.message))
        return;
    input_count(rpc, rpc->framing.message.size, 0);
    if (match.route->body_max == 0)
        deliver(rpc, buffer_bytes(&rpc->framing.message));
    check_held(rpc);
}

void rpc_data(struct rpc *rpc, struct bytes bytes)
{
    const struct stream *stream = &rpc->call.stream;
    if (stream->finished || stream->taken) {
        consume(rpc, bytes.size);
        return;
    }
    /* A backlog is processed at the end of the loop iteration, so new input queues behind it. */
    bool queued = stream->held || rpc->backlog.size > 0;
    struct bytes rest = queued ? bytes : feed(rpc, bytes);
    if (rest.size > 0 && !stream->taken && !stream->finished) {
        input_count(rpc, rest.size, 0);
        buffer_append(&rpc->backlog, rest);
        consume(rpc, bytes.size - rest.size);
    } else {
        consume(rpc, bytes.size);
    }
    check_held(rpc);
}

/* Reports the end of the request once, after every complete message was handled. */
static void input_check_end(struct rpc *rpc)
{
    struct stream *stream = &rpc->call.stream;
    if (!rpc->half_closed || rpc->half_close_seen || stream->held || rpc->backlog.size > 0)
        return;
    rpc->half_close_seen = true;
    if (stream->method == NULL || stream->finished || stream->taken)
        return;
    if (rpc->routed)
        deliver(rpc, buffer_bytes(&rpc->framing.message));
    else if (rpc->json != NULL && rpc->framing.message.size > 0)
        json_call_reject(rpc->json, "the request ends inside a JSON object");
    else if (rpc->json != NULL && !method_takes_several(stream->method))
        deliver(rpc, BYTES_EMPTY); /* an empty body stands for {} */
    else if (!method_takes_several(stream->method) || framing_partial(&rpc->framing))
        fail_as(rpc, GRPC_INTERNAL, "the request ended before its message");
    else
        stream_emit(stream, EVENT_HALF_CLOSED, BYTES_EMPTY);
}

void rpc_half_close(struct rpc *rpc)
{
    rpc->half_closed = true;
    input_check_end(rpc);
}

/* --- Operations of the stream -----------------------------------------------------------------*/

static void on_next(struct stream *stream)
{
    const struct rpc *rpc = rpc_of(stream);
    if (rpc->backlog.size > 0 || (rpc->half_closed && !rpc->half_close_seen))
        stream_wake(stream);
}

/* An I/O thread takes one message at a time, so copying the rest each time would be quadratic. */
static void feed_backlog(struct rpc *rpc)
{
    struct buffer backlog = rpc->backlog;
    struct bytes unread = bytes_from(buffer_bytes(&backlog), rpc->backlog_read);
    buffer_init(&rpc->backlog, backlog.mem, backlog.limit);
    rpc->backlog_read = 0;
    struct bytes rest = feed(rpc, unread);
    if (rest.size > backlog.size / 2) {
        rpc->backlog = backlog;
        rpc->backlog_read = backlog.size - rest.size;
    } else {
        buffer_append(&rpc->backlog, rest);
        buffer_release(&backlog);
    }
    input_count(rpc, rest.size, unread.size);
    consume(rpc, unread.size - rest.size);
}

static void on_woken(struct stream *stream)
{
    struct rpc *rpc = rpc_of(stream);
    if (rpc->json != NULL && rpc->http2 != NULL)
        gateway_http2_respond(rpc);
    if (stream->held || stream->finished)
        return;
    if (rpc->backlog.size > 0) {
        feed_backlog(rpc);
        if (rpc->framing.message.size > 0)
            input_watch(stream->session->socket);
    }
    input_check_end(rpc);
}

static void on_close(struct stream *stream)
{
    struct rpc *rpc = rpc_of(stream);
    input_release(rpc);
    if (rpc->json != NULL)
        json_call_free(rpc->json);
    list_remove(&rpc->pinged);
}

static const struct stream_ops rpc_ops = {.size = sizeof(struct rpc),
                                          .recycled = true,
                                          .push = rpc_push,
                                          .close = on_close,
                                          .metadata = rpc_metadata,
                                          .next = on_next,
                                          .woken = on_woken,
                                          .ping = http2_ping,
                                          .decompress = rpc_decompress};

struct rpc *rpc_new(struct front_session *session, struct http2 *http2, int32_t id)
{
    struct io_thread *io = session->io;
    struct rpc *rpc = rpc_of(stream_new(session, &rpc_ops));
    rpc->http2 = http2;
    rpc->id = id;
    if (http2 != NULL)
        pause_hold(&rpc->call.stream);
    list_init(&rpc->pinged);
    framing_init(&rpc->framing, io->mem, io->front->config.request_bytes_max + FRONT_MESSAGE_SLACK);
    buffer_init(&rpc->backlog, io->mem, SIZE_MAX / 2);
    return rpc;
}
