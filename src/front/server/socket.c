/* All sockets of an I/O thread read into one buffer and gather what they write in one buffer; only
 * what the system did not take at once is copied into the stream's own. So an idle connection costs
 * its structures and nothing else. */
#include "front/grpc/gateway.h"
#include "front/server/call.h"

#define HANDSHAKE_MS 5000  /* from connecting, or a request's first byte, to its header's end */
#define IDLE_HTTP_MS 60000 /* HTTP/1.1 between requests */
#define KEEPALIVE_S 60
#define WRITE_STALL_MS 60000 /* the peer took nothing for so long */
#define PROBES_MAX 16u       /* connections more, for HTTP/1.1: who asks what is wrong is heard */
#define REJECTING_MS 1000    /* between log lines about TLS failures */

static const uint8_t preface[3] = {'P', 'R', 'I'};

static void close_after(struct front_socket *socket, enum limit limit, uint64_t ms)
{
    socket->timer_limit = limit;
    socket->unsent = socket->stream.writing ? net_stream_unsent(&socket->stream) : 0;
    timer_set(&socket->io->timers, &socket->timer, ms);
}

static void on_timer(struct timer *timer)
{
    struct front_socket *socket = container_of(timer, struct front_socket, timer);
    if (socket->stream.writing && net_stream_unsent(&socket->stream) < socket->unsent) {
        close_after(socket, LIMIT_WRITE_STALL, WRITE_STALL_MS); /* slow, but not stalled */
        return;
    }
    limit_log_socket(socket, socket->timer_limit, "");
    front_socket_close(socket);
}

static void on_http_output(void *owner)
{
    front_socket_touch(owner);
}

static struct front_socket *socket_new(struct io_thread *io)
{
    struct front_socket *socket = mem_zero(io->mem, sizeof *socket);
    socket->io = io;
    list_init(&socket->dirty);
    list_push(&io->sockets, &socket->link);
    timer_init(&socket->timer, on_timer);
    input_init(socket);
    return socket;
}

static void on_closed(struct net_stream *stream)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    struct io_thread *io = socket->io;
    bool detached = stream->detached;
    list_remove(&socket->link);
    if (!socket->uncounted)
        atomic_fetch_sub_explicit(&io->front->connections, 1, memory_order_relaxed);
    mem_free(io->mem, socket, sizeof *socket);
    io_check_end(io);
    if (!detached)
        io_handle_closed(io);
}

static void log_http_limit(struct front_socket *socket)
{
    static const enum limit limits[] = {[HTTP_LIMIT_SIZE] = LIMIT_REQUEST_SIZE,
                                        [HTTP_LIMIT_HOLD] = LIMIT_INPUT_SHARE,
                                        [HTTP_LIMIT_PIPELINE] = LIMIT_PIPELINE};
    enum http_limit limit = http_session_limit(socket->http);
    if (limit != HTTP_LIMIT_NONE)
        limit_log_socket(socket, limits[limit], "");
}

void front_socket_close(struct front_socket *socket)
{
    if (socket->closing)
        return;
    socket->closing = true;
    if (socket->http != NULL)
        log_http_limit(socket);
    list_remove(&socket->dirty);
    timer_clear(&socket->io->timers, &socket->timer);
    timer_clear(&socket->io->timers, &socket->stall_timer);
    if (socket->session != NULL)
        front_session_close(socket->session);
    gateway_close(socket->gateway);
    if (socket->http != NULL)
        http_session_free(socket->http);
    socket->session = NULL;
    socket->raw = NULL;
    socket->gateway = NULL;
    socket->http = NULL;
    net_stream_close(&socket->stream);
}

/* --- Receiving --------------------------------------------------------------------------------*/

/* The timeouts of an HTTP/1.1 connection that has no call. */
static void watch_http(struct front_socket *socket, bool was_idle)
{
    if (gateway_busy(socket->gateway))
        return;
    /* A head may take so long to arrive, but a page may wait longer for what it shows. */
    if (http_session_idle(socket->http) || http_session_waiting(socket->http)) {
        close_after(socket, LIMIT_IDLE, IDLE_HTTP_MS);
    } else if (http_session_uploading(socket->http)) {
        timer_clear(&socket->io->timers, &socket->timer); /* a body only has to make progress */
        input_watch(socket);
    } else if (was_idle || !heap_contains(&socket->timer.item)) {
        close_after(socket, LIMIT_HANDSHAKE, HANDSHAKE_MS);
    }
}

static void receive_http(struct front_socket *socket, struct bytes bytes)
{
    bool was_idle = http_session_idle(socket->http);
    if (!http_session_receive(socket->http, bytes) && socket->websocket == NULL)
        socket->ending = true;
    front_socket_touch(socket);
    watch_http(socket, was_idle);
}

static void receive_known(struct front_socket *socket, struct bytes bytes)
{
    if (bytes.size == 0 || socket->ending)
        return;
    if (socket->raw != NULL) {
        raw_receive(socket->raw, bytes);
    } else if (socket->session != NULL) {
        if (!front_session_receive(socket->session, bytes))
            socket->ending = true;
        front_socket_touch(socket);
    } else if (socket->websocket != NULL) {
        gateway_websocket_receive(socket->gateway, bytes);
        front_socket_touch(socket);
        if (gateway_congested(socket->gateway))
            front_socket_read(socket, false);
    } else {
        receive_http(socket, bytes);
    }
}

static void socket_open_session(struct front_socket *socket)
{
    if (socket->protocol == NULL) {
        socket->session = front_session_open(socket);
        return;
    }
    socket->raw = raw_open(socket);
    timer_clear(&socket->io->timers, &socket->timer);
}

/* Lets another I/O thread have the connection, with what was read of it; false: it stays here. */
static bool socket_move(struct front_socket *socket, struct bytes bytes)
{
    struct io_thread *io = front_io_for(socket->io->front);
    struct net_passage passage;
    if (io == socket->io || !net_stream_leave(&socket->stream, &passage))
        return false;
    struct buffer *mail = &socket->io->gather;
    buffer_clear(mail);
    buffer_append(mail, bytes_of(&passage, sizeof passage));
    buffer_append(mail, bytes_of(socket->sniffed, socket->sniffed_size));
    buffer_append(mail, bytes);
    io_order(io, &(struct mail){.kind = ORDER_ADOPT, .about = socket->protocol},
             buffer_bytes(mail));
    socket->uncounted = true;
    front_socket_close(socket);
    return true;
}

/* Somebody is turned away. */
static void refusing(struct front_socket *socket)
{
    char line[64];
    io_count(socket->io, NULL, CONNECTIONS_REFUSED, 1);
    snprintf(line, sizeof line, ",\"connections\":%u", front_connections(socket->io->front));
    limit_log_socket(socket, LIMIT_CONNECTIONS, line);
}

/* Looks at the first bytes; what was looked at is handed on to whoever they are for. */
static void receive_unknown(struct front_socket *socket, struct bytes bytes)
{
    const struct front *front = socket->io->front;
    struct front_protocol *shared = socket->pages_only ? NULL : front->config.shared_protocol;
    if (socket->protocol == NULL && shared != NULL && socket->sniffed_size == 0 && bytes.size > 0 &&
        bytes.data[0] == shared->first_byte)
        socket->protocol = shared;
    size_t at = 0;
    while (at < bytes.size && socket->sniffed_size + at < sizeof preface &&
           bytes.data[at] == preface[socket->sniffed_size + at])
        at++;
    if (socket->sniffed_size + at < sizeof preface && at == bytes.size) {
        memcpy(socket->sniffed + socket->sniffed_size, bytes.data, at);
        socket->sniffed_size = (uint8_t)(socket->sniffed_size + at);
        return;
    }
    if (socket->protocol != NULL || socket->sniffed_size + at == sizeof preface) {
        if (front_connections(front) > front->config.connections_max) {
            refusing(socket);
            front_socket_close(socket);
            return;
        }
        if (!socket->pages_only && socket_move(socket, bytes))
            return;
        socket_open_session(socket);
    } else {
        socket->http = http_session_new(socket->io->front->http, socket, on_http_output);
    }
    receive_known(socket, bytes_of(socket->sniffed, socket->sniffed_size));
    receive_known(socket, bytes);
}

void front_socket_receive(struct front_socket *socket, struct bytes bytes)
{
    io_count(socket->io, NULL, BYTES_RECEIVED, bytes.size);
    socket->silent_checks = 0;
    if (socket->session == NULL && socket->http == NULL)
        receive_unknown(socket, bytes);
    else
        receive_known(socket, bytes);
}

static uv_buf_t on_room(struct net_stream *stream)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    return uv_buf_init((char *)socket->io->read_buffer, FRONT_READ_SIZE);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    front_socket_receive(container_of(stream, struct front_socket, stream), bytes);
}

/* TLS failed: he does not speak it, could not show who he is, or does not believe us. */
static void rejecting(struct front_socket *socket, int error)
{
    struct front *front = socket->io->front;
    uint64_t now = uv_now(socket->io->loop);
    if (socket->io != &front->core || now < front->rejecting_ms)
        return;
    front->rejecting_ms = now + REJECTING_MS;
    char host[64];
    char line[512];
    struct text peer = text_of(host, sizeof host);
    struct text fields = text_of(line, sizeof line);
    net_stream_peer(&socket->stream, &peer);
    describe_text(&fields, "remote-addr", bytes_text(host));
    text_add(&fields, ",\"error\":");
    text_json(&fields, bytes_text(net_loop_why(&socket->io->net, error)));
    front_log(front, LOG_WARN, "rejected connection on client endpoint", line);
}

static void on_lost(struct net_stream *stream, int error)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    if (error == UV_EPROTO)
        rejecting(socket, error);
    if (error != UV_EOF || socket->raw == NULL || stream->secure != NULL || socket->ending) {
        front_socket_close(socket);
        return;
    }
    front_socket_stop(socket); /* it may still listen, as netcat does */
    close_after(socket, LIMIT_IDLE, HANDSHAKE_MS);
}

void front_socket_read(struct front_socket *socket, bool on)
{
    if (socket->raw != NULL)
        raw_read(socket->raw, on);
    else if (!socket->closing && !socket->stream.writing)
        (void)net_stream_read(&socket->stream, on && !gateway_congested(socket->gateway));
}

/* --- Writing ----------------------------------------------------------------------------------*/

void front_socket_touch(struct front_socket *socket)
{
    if (socket->closing || !list_empty(&socket->dirty))
        return;
    list_push(&socket->io->dirty, &socket->dirty);
    io_wake(socket->io);
}

static void on_written(struct net_stream *stream)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    timer_clear(&socket->io->timers, &socket->timer);
    if (socket->http != NULL && !gateway_busy(socket->gateway))
        close_after(socket, LIMIT_IDLE, IDLE_HTTP_MS);
    else if (socket->raw != NULL && socket->ending)
        close_after(socket, LIMIT_IDLE, HANDSHAKE_MS);
    front_socket_read(socket, !socket->io->waiting);
    front_socket_touch(socket);
}

/* If the system takes only a part, nothing more is asked for until the rest is gone. */
static bool socket_write(struct front_socket *socket, struct bytes bytes)
{
    uv_buf_t buf = uv_buf_init((char *)(uintptr_t)bytes.data, (unsigned)bytes.size);
    io_count(socket->io, NULL, BYTES_SENT, bytes.size);
    int waits = net_stream_write(&socket->stream, &buf, 1, true);
    if (waits > 0) {
        (void)net_stream_read(&socket->stream, false);
        close_after(socket, LIMIT_WRITE_STALL, WRITE_STALL_MS);
    }
    return waits >= 0;
}

/* Fills io->gather; false: the connection is of no use any more. */
static bool socket_produce(struct front_socket *socket)
{
    struct buffer *gather = &socket->io->gather;
    buffer_clear(gather);
    if (socket->raw != NULL)
        raw_produce(socket->raw);
    else if (socket->session != NULL)
        return front_session_produce(socket->session);
    bool was_busy = gateway_busy(socket->gateway);
    if (socket->gateway != NULL)
        gateway_produce(socket->gateway);
    if (was_busy)
        watch_http(socket, true);
    if (socket->http != NULL) {
        struct buffer *output = http_session_output(socket->http);
        buffer_append(gather, buffer_bytes(output));
        buffer_release(output);
        if (http_session_uploading(socket->http))
            input_watch(socket); /* a pipelined request begins when the one before it is answered */
    }
    return true;
}

static bool socket_done(const struct front_socket *socket)
{
    if (socket->raw != NULL)
        return socket->raw->finished;
    if (socket->session != NULL)
        return front_session_done(socket->session);
    if (socket->http != NULL && http_session_waiting(socket->http))
        return false;
    return socket->ending || (socket->http != NULL && http_session_ended(socket->http));
}

void front_socket_flush(struct front_socket *socket)
{
    if (socket->raw != NULL && socket->raw->code != GRPC_OK) {
        front_socket_close(socket); /* which frees one without a descriptor at once */
        return;
    }
    if (socket->stream.writing || socket->closing)
        return;
    bool alive = socket_produce(socket);
    struct bytes bytes = buffer_bytes(&socket->io->gather);
    if (bytes.size > 0 && !socket_write(socket, bytes))
        alive = false;
    if (!alive || (!socket->stream.writing && socket_done(socket)))
        front_socket_close(socket);
    else if (socket->raw == NULL && bytes.size >= FRONT_GATHER_SIZE)
        front_socket_touch(socket); /* there may be more */
    else if (socket->raw != NULL || socket->websocket != NULL)
        front_socket_read(socket, !socket->io->waiting);
}

/* --- Beginning and end ------------------------------------------------------------------------*/

static const struct net_events events = {
    .room = on_room, .read = on_read, .written = on_written, .lost = on_lost, .closed = on_closed};

/* A connection too many is taken out of the kernel's queue and closed without a word, so that its
 * client can try another member at once. */
void front_socket_accept(const struct front_listener *listener, uv_stream_t *queue)
{
    struct front *front = listener->front;
    struct io_thread *io = &front->core;
    struct net_tls *tls = listener->tls ? front->config.tls : NULL;
    struct front_protocol *protocol = listener->protocol;
    uint32_t probes = protocol == NULL ? PROBES_MAX : 0;
    struct front_socket *socket = socket_new(io);
    io->handles++;
    int error = net_stream_accept(&socket->stream, &io->net, queue, &events);
    if (io->stopping || front_connections(front) >= front->config.connections_max + probes) {
        if (!io->stopping)
            refusing(socket);
        socket->uncounted = true;
        front_socket_close(socket);
        return;
    }
    atomic_fetch_add_explicit(&front->connections, 1, memory_order_relaxed);
    io_count(io, NULL, CONNECTIONS_ACCEPTED, 1);
    socket->pages_only = listener->pages_only;
    socket->protocol = protocol;
    if (tls != NULL)
        net_stream_secure(&socket->stream, tls, listener->plain);
    if (error != 0 || net_stream_read(&socket->stream, true) != 0) {
        front_socket_close(socket);
        return;
    }
    net_stream_tune(&socket->stream, KEEPALIVE_S);
    if (protocol == NULL || !protocol->pooled || tls != NULL)
        close_after(socket, LIMIT_HANDSHAKE, HANDSHAKE_MS);
    if (protocol != NULL && protocol->counts && tls == NULL && !socket_move(socket, BYTES_EMPTY)) {
        socket_open_session(socket);
        raw_receive(socket->raw, BYTES_EMPTY);
    }
}

void front_socket_adopt(struct io_thread *io, const struct net_passage *passage,
                        struct front_protocol *protocol, struct bytes bytes)
{
    struct front_socket *socket = socket_new(io);
    io->handles++;
    if (net_stream_enter(&socket->stream, &io->net, passage, &events) != 0) {
        front_socket_close(socket);
        return;
    }
    close_after(socket, LIMIT_HANDSHAKE, HANDSHAKE_MS);
    socket->protocol = protocol;
    socket_open_session(socket);
    if (socket->raw != NULL && bytes.size == 0)
        raw_receive(socket->raw, bytes);
    receive_known(socket, bytes); /* counted where they were read */
    if (!io->waiting && net_stream_read(&socket->stream, true) != 0)
        front_socket_close(socket);
    else if (io->stopping)
        front_socket_stop(socket);
}

struct front_socket *front_socket_detached(struct io_thread *io)
{
    struct front_socket *socket = socket_new(io);
    atomic_fetch_add_explicit(&io->front->connections, 1, memory_order_relaxed);
    net_stream_detached(&socket->stream, &io->net, &events);
    return socket;
}

void front_socket_take(struct front_socket *socket, struct buffer *into)
{
    net_stream_take(&socket->stream, into);
    front_socket_touch(socket);
}

void front_socket_stop(struct front_socket *socket)
{
    if (socket->closing)
        return;
    if (socket->session != NULL && socket->raw == NULL)
        front_session_stop(socket->session);
    else
        socket->ending = true;
    gateway_stop(socket->gateway);
    front_socket_touch(socket);
}
