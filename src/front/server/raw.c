/* The raw transport: a connection that is one call, whose messages are the bytes as they arrive.
 *
 * Backpressure means not reading the socket, with two exceptions. Client libraries write a whole
 * pipeline before they read any response, so reading continues during a blocked write, within the
 * input budget. And only a read shows that a client has gone, so one is made every second. */
#include "front/server/call.h"

#define BACKLOG_MAX ((size_t)64 * 1024 * 1024)
#define PROBE_MS 1000

struct raw {
    struct call call;
    struct buffer backlog; /* input that waits while the call is busy */
    size_t backlog_taken;  /* the part of it that the call has received */
};

static size_t backlog_left(const struct raw *raw)
{
    return raw->backlog.size - raw->backlog_taken;
}

/* --- The stream -------------------------------------------------------------------------------*/

static void on_push(struct stream *stream)
{
    stream->session->socket->aborted |= stream->code != GRPC_OK;
    front_socket_touch(stream->session->socket);
}

static void on_close(struct stream *stream)
{
    struct raw *raw = container_of(stream, struct raw, call.stream);
    (void)input_hold(stream->session, 0, raw->backlog.size);
    buffer_release(&raw->backlog);
}

static const struct stream_ops raw_ops = {
    .size = sizeof(struct raw), .push = on_push, .close = on_close, .next = on_push};

/* A delay can last so long that probes would fill the backlog, which would close the connection. */
static void on_probe(struct timer *timer)
{
    struct stream *stream = container_of(timer, struct stream, deadline);
    struct front_socket *socket = stream->session->socket;
    if (stream->session->delayed)
        timer_set(&socket->io->timers, timer, PROBE_MS);
    else
        (void)net_stream_read(&socket->stream, !socket->ending);
}

/* Passes input to the core thread. `held` keeps further input in the backlog until the core asks
 * for the next message. */
static void deliver(struct raw *raw, enum io_event event, struct bytes bytes)
{
    raw->call.stream.held = true;
    stream_emit(&raw->call.stream, event, bytes);
}

static void deliver_backlog(struct raw *raw)
{
    struct buffer *backlog = &raw->backlog;
    size_t size = (size_t)min_u64(backlog_left(raw), FRONT_READ_SIZE);
    deliver(raw, EVENT_MESSAGE, bytes_of(backlog->data + raw->backlog_taken, size));
    raw->backlog_taken += size;
    if (raw->backlog_taken < backlog->size / 2)
        return;
    (void)input_hold(raw->call.stream.session, 0, raw->backlog_taken);
    buffer_consume(backlog, raw->backlog_taken);
    raw->backlog_taken = 0;
    if (backlog->size == 0)
        buffer_release(backlog);
}

/* --- The connection ---------------------------------------------------------------------------*/

static void raw_open(struct front_socket *socket)
{
    struct raw *raw = container_of(stream_new(socket->session, &raw_ops), struct raw, call.stream);
    raw->call.stream.method = &socket->protocol->method;
    buffer_init(&raw->backlog, socket->io->mem, SIZE_MAX / 2);
    timer_init(&raw->call.stream.deadline, on_probe);
    timer_clear(&socket->io->timers, &socket->timer);
    socket->state = raw;
}

static void raw_read(struct front_socket *socket, bool allowed)
{
    struct raw *raw = socket->state;
    bool full = !socket->stream.writing && backlog_left(raw) >= RAW_BACKLOG_HIGH;
    (void)net_stream_read(&socket->stream, allowed && !full && !socket->ending);
    if (full)
        timer_set(&socket->io->timers, &raw->call.stream.deadline, PROBE_MS);
}

static void raw_input(struct front_socket *socket, struct bytes bytes)
{
    struct raw *raw = socket->state;
    struct stream *stream = &raw->call.stream;
    if (stream->finished)
        return;
    input_watch(socket);
    if (!stream->held && backlog_left(raw) == 0) {
        deliver(raw, EVENT_MESSAGE, bytes);
        return;
    }
    buffer_append(&raw->backlog, bytes);
    bool fits =
        input_hold(stream->session, bytes.size, 0) || raw->backlog.size <= FRONT_INPUT_SMALL;
    if (!fits || backlog_left(raw) > BACKLOG_MAX) {
        limit_log_socket(socket, LIMIT_INPUT_SHARE, "");
        stream_fault(stream, FAULT_OVERLOADED);
    } else {
        raw_read(socket, !socket->io->waiting);
    }
}

static bool raw_output(struct front_socket *socket)
{
    struct raw *raw = socket->state;
    struct stream *stream = &raw->call.stream;
    if (!stream->held && !stream->finished) {
        if (backlog_left(raw) > 0)
            deliver_backlog(raw);
        else if (socket->ending)
            deliver(raw, EVENT_HALF_CLOSED, BYTES_EMPTY);
    }
    if (stream->output.size > 0) {
        buffer_append(&socket->io->gather, buffer_bytes(&stream->output));
        stream_output_taken(stream, stream->output.size);
    }
    /* Taking the output can make the call end, or write more. */
    return !stream->finished || stream->output.size > 0;
}

static void raw_written(struct front_socket *socket)
{
    if (socket->ending)
        front_socket_expire(socket, LIMIT_IDLE, SOCKET_HANDSHAKE_MS);
}

/* A client such as netcat stops sending and still reads, so its requests are answered. False closes
 * the connection now. That includes TLS, which before version 1.3 has no half-close. */
static bool raw_half_closed(struct front_socket *socket)
{
    if (socket->stream.secure != NULL || socket->ending)
        return false;
    front_socket_stop(socket);
    front_socket_expire(socket, LIMIT_IDLE, SOCKET_HANDSHAKE_MS);
    return true;
}

/* A raw connection cannot drop one request and continue, so a stalled upload closes it. Returns
 * whether the check must be repeated later. */
static bool raw_check_uploads(struct front_socket *socket)
{
    const struct stream *stream = &((struct raw *)socket->state)->call.stream;
    if (stream->held || !stream->awaits_input || !input_stalled(socket, &socket->silent_checks))
        return stream->held || socket->session->input_bytes > 0;
    front_socket_close(socket);
    return false;
}

static void raw_close(struct front_socket *socket)
{
    (void)socket; /* the state is the stream's block, which the core releases */
}

const struct transport raw_transport = {.open = raw_open,
                                        .input = raw_input,
                                        .output = raw_output,
                                        .close = raw_close,
                                        .check_uploads = raw_check_uploads,
                                        .read = raw_read,
                                        .written = raw_written,
                                        .half_closed = raw_half_closed};
