/* Streams: headers in, messages in, and where a stream begins and ends. What goes out is in
 * stream_output.c. A unary call costs one block from a free list and one buffer for its answer; its
 * request is usually read where it arrived. */
#include "front/grpc/gateway.h"
#include "front/server/call.h"

#include <openssl/crypto.h>

#define CALLS_FREE_MAX 1024U
#define DEADLINE_GRACE_MS 5000

static struct io_thread *stream_io(const struct stream *stream)
{
    return stream->session->io;
}

void stream_tell(struct stream *stream, enum news news, struct bytes bytes)
{
    stream->known = true;
    io_tell(stream_io(stream), news, container_of(stream, struct call, stream), bytes);
}

/* --- Beginning and end ------------------------------------------------------------------------*/

static void on_grace_over(struct timer *timer)
{
    struct stream *stream = container_of(timer, struct stream, deadline);
    (void)nghttp2_submit_rst_stream(stream->session->http2, NGHTTP2_FLAG_NONE, stream->id,
                                    NGHTTP2_CANCEL);
    stream_fail(stream, failure_deadline);
}

/* Go's gRPC client reports "unexpected EOF" if a stream ends inside a message, whether by a status
 * or by a reset, even after its deadline. So a response that has begun continues, and the client
 * cancels the call itself. Only a client that fails to do so gets a reset. */
static void on_deadline(struct timer *timer)
{
    struct stream *stream = container_of(timer, struct stream, deadline);
    if (!stream->responding || stream->is_json) {
        stream_fail(stream, failure_deadline);
        return;
    }
    timer_init(timer, on_grace_over);
    timer_set(&stream_io(stream)->timers, timer, DEADLINE_GRACE_MS);
}

/* etcd's Go client resends a write that fails with DEADLINE_EXCEEDED before its own deadline. The
 * extra 0.1% covers a clock that runs faster than the client's. */
static void set_deadline(struct stream *stream)
{
    uint64_t ms = stream->timeout_ns / MILLISECOND + 1;
    timer_set(&stream_io(stream)->timers, &stream->deadline, ms + ms / 1000);
}

static struct call *block_take(struct io_thread *io)
{
    io->blocks++;
    if (list_empty(&io->calls_free))
        return mem_alloc(io->mem, sizeof(struct call));
    struct list *first = io->calls_free.next;
    list_remove(first);
    io->calls_free_count--;
    return container_of(container_of(first, struct stream, link), struct call, stream);
}

static void block_give_back(struct io_thread *io, struct call *call)
{
    io->blocks--;
    if (io->closing || io->calls_free_count >= CALLS_FREE_MAX) {
        mem_free(io->mem, call, sizeof *call);
        return;
    }
    list_push(&io->calls_free, &call->stream.link);
    io->calls_free_count++;
}

struct stream *stream_new(struct front_session *session, int32_t id)
{
    struct io_thread *io = session->io;
    struct call *call = block_take(io);
    call_init(call, io->front);
    struct stream *stream = &call->stream;
    stream->session = session;
    stream->id = id;
    stream->began_ns = uv_hrtime();
    list_init(&stream->woken);
    list_init(&stream->pinged);
    list_push(&session->streams, &stream->link);
    timer_init(&stream->deadline, on_deadline);
    framing_init(&stream->framing, io->mem,
                 io->front->config.request_bytes_max + FRONT_MESSAGE_SLACK);
    buffer_init(&stream->backlog, io->mem, SIZE_MAX / 2);
    buffer_init(&stream->output, io->mem, INT32_MAX);
    buffer_init(&stream->token, io->mem, INT32_MAX);
    session->holds++;
    atomic_fetch_add_explicit(&io->front->calls, 1, memory_order_relaxed);
    return stream;
}

/* Bytes that are held of requests, more and less. Most requests are read where they arrive, and
 * hold none. */
static void input_count(struct stream *stream, size_t more, size_t less)
{
    if (more != less)
        (void)input_hold(stream->session, more, less);
}

/* A token of the usual size is part of what every call costs: it is neither counted, nor refused
 * when others have used up the budget. */
static size_t token_weight(size_t size)
{
    return size > 1024 ? size : 0;
}

static void token_release(struct stream *stream)
{
    if (stream->token.data != NULL)
        OPENSSL_cleanse(stream->token.data, stream->token.capacity);
    input_count(stream, 0, token_weight(stream->token.size));
    buffer_release(&stream->token);
}

static void input_release(struct stream *stream)
{
    input_count(stream, 0, stream->framing.message.size + stream->backlog.size);
    framing_release(&stream->framing);
    buffer_release(&stream->backlog);
}

void stream_gone(struct stream *stream)
{
    struct front_session *session = stream->session;
    timer_clear(&session->io->timers, &stream->deadline);
    input_release(stream);
    stream_output_drop(stream);
    if (stream->json != NULL)
        json_call_free(stream->json);
    list_remove(&stream->woken);
    list_remove(&stream->pinged);
    list_remove(&stream->link);
    atomic_fetch_sub_explicit(&session->io->front->calls, 1, memory_order_relaxed);
    if (!stream->finished)
        stream_count_end(stream, GRPC_CANCELED);
    stream->gone = true;
    stream->finished = true;
    if (stream->known)
        stream_tell(stream, NEWS_GONE, BYTES_EMPTY);
    else
        stream_release(stream);
}

void stream_release(struct stream *stream)
{
    struct front_session *session = stream->session;
    struct io_thread *io = session->io;
    ensure(stream->gone);
    token_release(stream);
    blob_drop(stream->text);
    block_give_back(io, container_of(stream, struct call, stream));
    front_session_let_go(session);
    io_check_end(io);
}

void stream_fail(struct stream *stream, struct failure failure)
{
    if (stream->finished)
        return;
    stream_finish(stream, failure.code, bytes_text(failure.text));
    if (stream->known)
        stream_tell(stream, NEWS_CANCELLED, BYTES_EMPTY);
}

void stream_fail_input(struct stream *stream, struct failure failure)
{
    stream_fail(stream, failure);
    input_release(stream);
}

PRINTF_LIKE(3)
static void fail_as(struct stream *stream, enum grpc_code code, const char *format, ...)
{
    char why[160];
    va_list values;
    va_start(values, format);
    vsnprintf(why, sizeof why, format, values);
    va_end(values);
    stream_fail(stream, (struct failure){code, why});
}

/* --- Headers ----------------------------------------------------------------------------------*/

/* "application/grpc", alone or with a format or parameters behind it. */
static bool is_grpc(struct bytes type)
{
    struct reader r = reader_of(type);
    return read_if(&r, "application/grpc") &&
           (reader_done(&r) || read_if(&r, "+") || read_if(&r, ";"));
}

/* One that is too long, or would end early, is none. */
static void header_path(struct stream *stream, struct bytes value)
{
    if (!bytes_to_string(value, stream->path, sizeof stream->path)) {
        stream->path[0] = '\0';
        http2_keep_field(stream, bytes_text(":path"), value);
    }
}

static void header_method(struct stream *stream, struct bytes value)
{
    stream->get = bytes_is(value, "GET");
    stream->post = bytes_is(value, "POST");
    if (!stream->post)
        http2_keep_field(stream, bytes_text(":method"), value);
}

static void header_encoding(struct stream *stream, struct bytes value)
{
    size_t size = value.size < sizeof stream->encoding ? value.size : sizeof stream->encoding - 1;
    if (size > 0 && !bytes_is(value, "identity"))
        memcpy(stream->encoding, value.data, size);
    if (stream->method == NULL) /* trailers do not change it */
        stream->framing.gzip = bytes_is(value, "gzip");
}

/* etcd's own clients call it a token; what comes from HTTP, an authorization. */
void stream_set_token(struct stream *stream, struct bytes value)
{
    static const char bearer[] = "Bearer ";
    size_t size = sizeof bearer - 1;
    if (value.size > size && memcmp(value.data, bearer, size) == 0)
        value = bytes_of(value.data + size, value.size - size);
    input_count(stream, token_weight(value.size), token_weight(stream->token.size));
    buffer_clear(&stream->token);
    buffer_append(&stream->token, value);
}

static void header_metadata(struct stream *stream, struct bytes name, struct bytes value)
{
    if (bytes_is(name, "grpc-timeout"))
        stream->timed = grpc_timeout_parse(value, &stream->timeout_ns);
    else if (bytes_is(name, "grpc-encoding"))
        header_encoding(stream, value);
    else if (stream->method == NULL && /* behind the messages the core reads it */
             (bytes_is(name, "token") ||
              (bytes_is(name, "authorization") && stream->token.size == 0)))
        stream_set_token(stream, value);
    else if (bytes_is(name, "hasleader"))
        stream->requires_leader = bytes_is(value, "true");
}

/* Until the content type says gRPC, fields are also kept for the HTTP router. */
void stream_header(struct stream *stream, struct bytes name, struct bytes value)
{
    if (bytes_is(name, ":path")) {
        header_path(stream, value);
    } else if (bytes_is(name, ":method")) {
        header_method(stream, value);
    } else if (bytes_is(name, "content-type")) {
        stream->grpc |= is_grpc(value); /* for good: later fields are not kept */
    } else {
        if (!stream->grpc)
            http2_keep_field(stream, name, value);
        if (name.size > 0 && name.data[0] != ':')
            header_metadata(stream, name, value);
    }
}

/* The path is "/service/method". */
static void begin_method(struct stream *stream)
{
    const struct front *front = stream_io(stream)->front;
    char *service = stream->path + 1;
    char *name = strrchr(service, '/');
    bool service_known = false;
    if (stream->path[0] != '/' || name == NULL) {
        fail_as(stream, GRPC_UNIMPLEMENTED, "malformed method name: \"%s\"", stream->path);
        return;
    }
    *name++ = '\0';
    for (uint32_t i = 0; i < front->methods_count; i++) {
        if (strcmp(service, front->methods[i].service->type->name) != 0)
            continue;
        if (strcmp(name, front->methods[i].name) == 0) {
            stream_begin_call(stream, &front->methods[i]);
            return;
        }
        service_known = true;
    }
    if (service_known)
        fail_as(stream, GRPC_UNIMPLEMENTED, "unknown method %s for service %s", name, service);
    else
        fail_as(stream, GRPC_UNIMPLEMENTED, "unknown service %s", service);
}

void stream_begin(struct stream *stream)
{
    if (!stream->grpc || stream->get)
        http2_begin_request(stream);
    else if (stream->session->socket->pages_only)
        http2_fail(stream, "404");
    else if (!stream->post)
        http2_fail(stream, "405");
    else
        begin_method(stream);
}

void stream_begin_call(struct stream *stream, const struct method *method)
{
    stream->method = method;
    io_count(stream_io(stream), stream->method, METHOD_STARTED, 1);
    if (stream_io(stream)->stopping) {
        stream_fail(stream, failure_stopped);
        return;
    }
    if (token_weight(stream->token.size) > 0 && input_full(stream->session)) {
        limit_log_socket(stream->session->socket, LIMIT_INPUT_SHARE, "");
        stream_fail(stream, failure_too_many_requests);
        token_release(stream);
        return;
    }
    if (stream->timed && stream->timeout_ns == 0) { /* a retry that was sent after its deadline */
        stream_fail(stream, failure_deadline);
        return;
    }
    if (stream->timed)
        set_deadline(stream);
    if (stream->requires_leader)
        stream_tell(stream, NEWS_LEADER, BYTES_EMPTY);
}

/* --- Messages in ------------------------------------------------------------------------------*/

static void fail_compressed(struct stream *stream)
{
    if (stream->encoding[0] == '\0')
        fail_as(stream, GRPC_INTERNAL, "grpc: compressed flag set with identity or empty encoding");
    else if (stream->framing.gzip)
        fail_as(stream, GRPC_INTERNAL, "grpc: received unexpected payload format %u",
                stream->framing.head[0]);
    else
        fail_as(stream, GRPC_UNIMPLEMENTED,
                "grpc: Decompressor is not installed for grpc-encoding \"%s\"", stream->encoding);
}

/* The core has the message from here on; of a stream the next one waits until it says so. */
static void hand_over(struct stream *stream, struct bytes message)
{
    if (method_takes_several(stream->method))
        stream->held = true;
    else
        stream->taken = true;
    io_count(stream_io(stream), stream->method, METHOD_RECEIVED, 1);
    stream_tell(stream, NEWS_MESSAGE, message);
    if (stream->taken)
        input_release(stream);
}

static bool wants_input(const struct stream *stream)
{
    return !stream->finished && !stream->taken && !stream->held;
}

static struct bytes feed_json(struct stream *stream, struct bytes input)
{
    while (wants_input(stream) && input.size > 0) {
        if (json_call_must_yield(stream->json)) {
            stream_wake(stream);
            break;
        }
        size_t held = stream->framing.message.size;
        struct bytes message;
        bool complete = json_call_next(stream->json, &input, &message);
        input_count(stream, stream->framing.message.size, held);
        if (complete) {
            hand_over(stream, message);
            json_call_request_taken(stream->json);
        }
    }
    return input;
}

/* Hands messages over while they are taken; returns what is left over. */
static struct bytes feed(struct stream *stream, struct bytes input)
{
    if (stream->is_json)
        return feed_json(stream, input);
    while (wants_input(stream)) {
        size_t held = stream->framing.message.size;
        struct bytes message;
        enum framing_event event = framing_next(&stream->framing, &input, &message);
        input_count(stream, stream->framing.message.size, held);
        if (event == FRAMING_MORE)
            break;
        if (event == FRAMING_COMPRESSED)
            fail_compressed(stream);
        else if (event == FRAMING_TOO_LARGE)
            fail_as(stream, GRPC_RESOURCE_EXHAUSTED,
                    "grpc: received message larger than max (%u vs. %zu)", stream->framing.size,
                    stream->framing.message.limit);
        else
            hand_over(stream, message);
    }
    return input;
}

static void consume(struct stream *stream, size_t size)
{
    if (size > 0 && stream->session->http2 != NULL)
        (void)nghttp2_session_consume_stream(stream->session->http2, stream->id, size);
    else if (size > 0)
        front_socket_touch(stream->session->socket); /* a WebSocket may be read again */
}

/* Fails the stream if its buffered input puts the connection over its share. */
static void check_held(struct stream *stream)
{
    size_t held = stream->framing.message.size + stream->backlog.size;
    if (held == 0)
        return;
    stream->silent_checks = 0;
    input_watch(stream->session->socket);
    if (!stream->finished && input_full(stream->session)) {
        limit_log_socket(stream->session->socket, LIMIT_INPUT_SHARE, "");
        stream_fail_input(stream, failure_too_many_requests);
    }
}

void stream_data(struct stream *stream, struct bytes bytes)
{
    if (stream->finished || stream->taken) {
        consume(stream, bytes.size);
        return;
    }
    /* A stream that may go on takes its backlog at the end of the turn: until then, what comes
     * queues up behind that. */
    bool queued = stream->held || stream->backlog.size > 0;
    struct bytes rest = queued ? bytes : feed(stream, bytes);
    if (rest.size > 0 && !stream->taken && !stream->finished) {
        input_count(stream, rest.size, 0);
        buffer_append(&stream->backlog, rest);
        consume(stream, bytes.size - rest.size);
    } else {
        consume(stream, bytes.size);
    }
    check_held(stream);
}

/* If the client has sent its last byte, and every whole message was handled: says so, once. */
static void input_check_end(struct stream *stream)
{
    if (!stream->half_closed || stream->half_closed_told || stream->held ||
        stream->backlog.size > 0)
        return;
    stream->half_closed_told = true;
    if (stream->method == NULL || stream->finished || stream->taken)
        return;
    if (stream->is_json && stream->framing.message.size > 0)
        json_call_reject(stream->json, "the request ends inside a JSON object");
    else if (stream->is_json && !method_takes_several(stream->method))
        hand_over(stream, BYTES_EMPTY); /* an empty body stands for {} */
    else if (!method_takes_several(stream->method) || framing_partial(&stream->framing))
        stream_fail(stream,
                    (struct failure){GRPC_INTERNAL, "the request ended before its message"});
    else
        stream_tell(stream, NEWS_HALF_CLOSED, BYTES_EMPTY);
}

void stream_half_close(struct stream *stream)
{
    stream->half_closed = true;
    input_check_end(stream);
}

void stream_next(struct stream *stream)
{
    stream->held = false;
    if (stream->method->raw && !stream->finished) {
        front_socket_touch(stream->session->socket);
        return;
    }
    bool more = stream->backlog.size > 0 || (stream->half_closed && !stream->half_closed_told);
    if (more && !stream->finished)
        stream_wake(stream);
}

void stream_wake(struct stream *stream)
{
    if (!list_empty(&stream->woken))
        return;
    list_push(&stream_io(stream)->woken, &stream->woken);
    io_wake(stream_io(stream));
}

void stream_run_woken(struct stream *stream)
{
    if (stream->is_json && stream->session->http2 != NULL)
        http2_respond(stream);
    if (stream->held || stream->finished)
        return;
    if (stream->backlog.size > 0) {
        struct buffer backlog = stream->backlog;
        buffer_init(&stream->backlog, backlog.mem, backlog.limit);
        struct bytes rest = feed(stream, buffer_bytes(&backlog));
        size_t size = rest.size;
        buffer_append(&stream->backlog, rest);
        input_count(stream, size, backlog.size);
        consume(stream, backlog.size - size);
        buffer_release(&backlog);
        if (stream->framing.message.size > 0)
            input_watch(stream->session->socket);
    }
    input_check_end(stream);
}
