/* Client sockets: accepting, choosing a transport, reading and writing.
 *
 * All sockets of an I/O thread share one read buffer and one gather buffer. Only output that the
 * kernel did not take at once is copied, so an idle connection has no buffers. */
#include "front/server/call.h"

/* A write takes several loop iterations, so a flood of uploads must not make each of them long. */
#define READ_BURST_MAX (128U * 1024)
/* The kernel would otherwise take megabytes for a stalled client, and charge them to the member's
 * memory limit. Bytes in flight do not count, so this does not limit throughput. */
#define KERNEL_UNSENT_MAX (128 * 1024)
/* Small responses, such as those to renewals, queue behind a write and the kernel's backlog. So on
 * a slow link, both shrink to what the link carries in WRITE_TARGET_MS, but not below WRITE_MIN. */
#define WRITE_TARGET_MS 250U
#define WRITE_MIN (16U * 1024)
/* A handshake that had to wait for CPU time gets as long as a gRPC client waits for it. */
#define POSTPONED_MS 20000
#define RESUMED_MAX 16U /* handshakes per loop iteration; more than its budget has time for */
#define CLOSED_MAX 64U  /* ended connections per loop iteration */
#define KEEPALIVE_S 60
#define WRITE_STALL_MS 60000
#define SPARES_MAX 16U    /* connections beyond the limit, for health checks and the operator */
#define REJECTING_MS 1000 /* between log lines about TLS failures */

void front_socket_expire(struct front_socket *socket, enum limit limit, uint64_t ms)
{
    socket->timer_limit = limit;
    socket->unsent = socket->stream.writing ? net_stream_unsent(&socket->stream) : 0;
    timer_set(&socket->io->timers, &socket->timer, ms);
}

static void on_timer(struct timer *timer)
{
    struct front_socket *socket = container_of(timer, struct front_socket, timer);
    if (socket->stream.writing && net_stream_unsent(&socket->stream) < socket->unsent) {
        front_socket_expire(socket, LIMIT_WRITE_STALL, WRITE_STALL_MS); /* slow, but not stalled */
        return;
    }
    /* A half-closed connection is not idle while a rate limit paces its requests. */
    if (socket->timer_limit == LIMIT_IDLE && socket->session != NULL &&
        atomic_exchange(&socket->session->paced, false)) {
        front_socket_expire(socket, LIMIT_IDLE, SOCKET_HANDSHAKE_MS);
        return;
    }
    limit_log_socket(socket, socket->timer_limit, "");
    front_socket_close(socket);
}

static struct front_socket *socket_new(struct io_thread *io, struct front_protocol *protocol)
{
    struct front_socket *socket = mem_zero(io->mem, sizeof *socket);
    socket->io = io;
    socket->protocol = protocol;
    socket->write_max = FRONT_GATHER_SIZE;
    list_init(&socket->dirty);
    list_init(&socket->spare);
    list_init(&socket->postponed);
    list_init(&socket->unsettled);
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
        host_subtract(socket->host, RESOURCE_CONNECTIONS, 1);
    host_drop(socket->host);
    mem_free(io->mem, socket, sizeof *socket);
    io_check_end(io);
    if (!detached)
        io_handle_closed(io);
}

void front_socket_close(struct front_socket *socket)
{
    if (socket->closing)
        return;
    socket->closing = true;
    if (socket->accepted_for != NULL)
        socket->accepted_for->connections--;
    list_remove(&socket->dirty);
    if (!list_empty(&socket->spare))
        socket->io->front->spares_count--;
    list_remove(&socket->spare);
    list_remove(&socket->postponed);
    list_remove(&socket->unsettled);
    if (socket->session != NULL)
        front_session_close(socket->session);
    timer_clear(&socket->io->timers, &socket->timer);
    timer_clear(&socket->io->timers, &socket->stall_timer);
    socket->session = NULL;
    socket->transport = NULL;
    socket->state = NULL;
    net_stream_close(&socket->stream);
}

/* --- Choosing a transport ---------------------------------------------------------------------*/

/* NULL: more bytes are needed. */
static const struct transport *recognize(const struct front_protocol *protocol, struct bytes first)
{
    if (protocol->transports == NULL)
        return &raw_transport;
    for (const struct transport *const *at = protocol->transports; *at != NULL; at++) {
        enum recognition seen = (*at)->recognize != NULL ? (*at)->recognize(first) : RECOGNIZED_YES;
        if (seen != RECOGNIZED_NO)
            return seen == RECOGNIZED_YES ? *at : NULL;
    }
    panic("the last transport of a protocol must accept any input");
}

static void open_transport(struct front_socket *socket, const struct transport *transport,
                           uint64_t heard_ms)
{
    socket->transport = transport;
    socket->session = front_session_open(socket, transport == &raw_transport);
    socket->session->heard_ms = heard_ms;
    if (socket->hung_up)
        front_session_hang_up(socket->session);
    transport->open(socket);
}

static bool is_operator(const struct transport *transport, struct bytes first)
{
    return transport->is_operator != NULL && transport->is_operator(first);
}

static void pass_input(struct front_socket *socket, struct bytes bytes)
{
    if (bytes.size > 0 && !socket->ending)
        socket->transport->input(socket, bytes);
}

/* Moves the connection, with what was read from it, to another I/O thread. False: it stays here. */
static bool socket_move(struct front_socket *socket, struct bytes bytes, uint64_t heard_ms)
{
    struct io_thread *io = front_io_for(socket->io->front);
    struct adoption adoption = {.waited = socket->waited, .heard_ms = heard_ms};
    if (io == socket->io || !net_stream_export(&socket->stream, &adoption.handoff))
        return false;
    adoption.host = host_hold(socket->host);
    struct buffer *mail = &socket->io->gather;
    buffer_clear(mail);
    buffer_append(mail, bytes_of(&adoption, sizeof adoption));
    buffer_append(mail, bytes_of(socket->sniffed, socket->sniffed_size));
    buffer_append(mail, bytes);
    io_send_action(io, &(struct mail){.kind = ACTION_ADOPT, .about = socket->protocol},
                   buffer_bytes(mail));
    socket->uncounted = true;
    front_socket_close(socket);
    return true;
}

static void log_refusal(struct front_socket *socket)
{
    char line[64];
    io_count(socket->io, NULL, CONNECTIONS_REFUSED, 1);
    snprintf(line, sizeof line, ",\"connections\":%u", front_connections(socket->io->front));
    limit_log_socket(socket, LIMIT_CONNECTIONS, line);
}

static void receive_first(struct front_socket *socket, struct bytes bytes, uint64_t heard_ms)
{
    const struct front *front = socket->io->front;
    struct front_protocol *shared = front->config.shared_protocol;
    if (bytes.size == 0)
        return;
    struct bytes rest = bytes;
    struct bytes more = bytes_take(&rest, SOCKET_SNIFF_MAX - socket->sniffed_size);
    memcpy(socket->sniffed + socket->sniffed_size, more.data, more.size);
    struct bytes first = bytes_of(socket->sniffed, socket->sniffed_size + more.size);
    if (socket->protocol == front->clients && shared != NULL && first.data[0] == shared->first_byte)
        socket->protocol = shared;
    const struct transport *transport = recognize(socket->protocol, first);
    if (transport == NULL) {
        ensure(first.size < SOCKET_SNIFF_MAX);
        socket->sniffed_size = (uint8_t)first.size;
        return;
    }
    bool spare = !list_empty(&socket->spare);
    socket->of_operator = is_operator(transport, bytes);
    if (spare && !transport->local && !socket->of_operator) {
        log_refusal(socket);
        front_socket_close(socket);
        return;
    }
    bool stays = spare || transport->local || socket->of_status;
    if (!stays && socket->protocol != front->monitoring && socket_move(socket, bytes, heard_ms))
        return;
    open_transport(socket, transport, heard_ms);
    pass_input(socket, bytes_of(socket->sniffed, socket->sniffed_size));
    pass_input(socket, bytes);
}

/* --- Reading ----------------------------------------------------------------------------------*/

void front_socket_receive(struct front_socket *socket, struct bytes bytes)
{
    io_count(socket->io, NULL, BYTES_RECEIVED, bytes.size);
    socket->silent_checks = 0;
    uint64_t heard_ms = pause_date_input(socket, bytes.size);
    if (socket->transport == NULL) {
        receive_first(socket, bytes, heard_ms);
        return;
    }
    atomic_store_explicit(&socket->session->heard_ms, heard_ms, memory_order_relaxed);
    pass_input(socket, bytes);
}

static uv_buf_t on_buffer(struct net_stream *stream)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    return uv_buf_init((char *)socket->io->read_buffer, FRONT_READ_SIZE);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    front_socket_receive(container_of(stream, struct front_socket, stream), bytes);
}

/* The client does not speak TLS, has no valid certificate, or does not trust this member's. */
static void log_tls_failure(struct front_socket *socket, int error)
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

/* Closing takes about 60 microseconds, and a load balancer can drop all connections at once. */
static void close_paced(struct front_socket *socket)
{
    if (++socket->io->closes <= CLOSED_MAX) {
        front_socket_close(socket);
        return;
    }
    socket->close_due = socket->ending = true;
    (void)net_stream_read(&socket->stream, false);
    front_socket_touch(socket);
}

static void on_lost(struct net_stream *stream, int error)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    const struct transport *transport = socket->transport;
    if (socket->close_due)
        return;
    if (socket->session != NULL)
        front_session_hang_up(socket->session);
    if (error == UV_EPROTO)
        log_tls_failure(socket, error);
    if (error != UV_EOF || transport == NULL || transport->half_closed == NULL ||
        !transport->half_closed(socket))
        close_paced(socket);
}

/* Thousands of readable sockets would make every poll long, and delay the messages of peers. So a
 * handshake waits in a queue instead. Those that have begun go first, so that clients get in one
 * after another, instead of all timing out together. */
static void on_postponed(struct net_stream *stream, bool begun)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    struct list *queue = &socket->io->front->postponed;
    (void)net_stream_read(stream, false);
    list_remove(&socket->postponed);
    list_push(begun || socket->was_postponed ? queue->next : queue, &socket->postponed);
    if (!socket->was_postponed)
        front_socket_expire(socket, LIMIT_HANDSHAKE, POSTPONED_MS);
    socket->was_postponed = true;
}

void front_sockets_resume(struct front *front)
{
    for (unsigned i = 0; i < RESUMED_MAX && !list_empty(&front->postponed); i++) {
        struct front_socket *socket =
            container_of(front->postponed.next, struct front_socket, postponed);
        list_remove(&socket->postponed);
        if (net_stream_read(&socket->stream, true) != 0)
            front_socket_close(socket);
    }
}

void front_socket_read(struct front_socket *socket, bool on)
{
    if (socket->transport != NULL && socket->transport->read != NULL)
        socket->transport->read(socket, on);
    else if (!socket->closing && !socket->close_due && !socket->stream.writing)
        (void)net_stream_read(&socket->stream, on);
}

/* --- Writing ----------------------------------------------------------------------------------*/

void front_socket_touch(struct front_socket *socket)
{
    if (socket->closing || !list_empty(&socket->dirty))
        return;
    list_push(&socket->io->dirty, &socket->dirty);
    io_wake(socket->io);
}

static void set_write_max(struct front_socket *socket, uint64_t size)
{
    uint64_t unsent_before = min_u64(socket->write_max, KERNEL_UNSENT_MAX);
    socket->write_max = (uint32_t)min_u64(max_u64(size, WRITE_MIN), FRONT_GATHER_SIZE);
    uint64_t unsent = min_u64(socket->write_max, KERNEL_UNSENT_MAX);
    if (unsent != unsent_before)
        net_stream_limit_unsent(&socket->stream, (int)unsent);
}

static void on_written(struct net_stream *stream)
{
    struct front_socket *socket = container_of(stream, struct front_socket, stream);
    uint64_t took_ms = uv_now(socket->io->loop) - socket->blocked_ms;
    if (took_ms > WRITE_TARGET_MS)
        set_write_max(socket, (uint64_t)socket->blocked_size * WRITE_TARGET_MS / took_ms);
    else if (took_ms < WRITE_TARGET_MS / 4 && socket->blocked_size >= socket->write_max)
        set_write_max(socket, 2 * (uint64_t)socket->write_max);
    timer_clear(&socket->io->timers, &socket->timer);
    socket->reads_first = !stream->detached;
    if (socket->session != NULL)
        front_session_unblock(socket->session);
    if (socket->transport != NULL && socket->transport->written != NULL)
        socket->transport->written(socket);
    front_socket_read(socket, !socket->io->waiting);
    front_socket_touch(socket);
}

/* Takes bytes up to the end of the current packet, which begins with its length in 4 bytes, as in
 * ZooKeeper's protocol. The text that answers a four-letter word counts as one very long packet. */
static struct bytes take_packet(struct packet_cursor *cursor, struct bytes *rest)
{
    size_t header = 0;
    for (; cursor->header_taken < sizeof(uint32_t) && header < rest->size; cursor->header_taken++)
        cursor->left = cursor->left << 8 | rest->data[header++];
    uint32_t body = (uint32_t)min_u64(cursor->left, rest->size - header);
    cursor->left -= body;
    if (cursor->header_taken == sizeof(uint32_t) && cursor->left == 0)
        cursor->header_taken = 0;
    return bytes_take(rest, header + body);
}

/* Gives each packet its own TLS record. kazoo reads one packet and then polls the socket, so it
 * would not notice a second packet that is already decrypted. */
static int write_packets(struct front_socket *socket, struct bytes bytes)
{
    unsigned count = 0;
    struct packet_cursor ahead = socket->packet;
    for (struct bytes rest = bytes; rest.size > 0; (void)take_packet(&ahead, &rest))
        count += 2;
    uv_buf_t *vectors = mem_zero(socket->io->mem, count * sizeof *vectors);
    for (unsigned i = 0; i < count; i += 2) {
        struct bytes packet = take_packet(&socket->packet, &bytes);
        vectors[i] = net_vector(packet.data, packet.size);
    }
    int waits = net_stream_write(&socket->stream, vectors, count, true);
    mem_free(socket->io->mem, vectors, count * sizeof *vectors);
    return waits;
}

/* If the kernel takes only a part, reading pauses until the rest is written, or until
 * transport->read resumes it. */
static bool socket_write(struct front_socket *socket, struct bytes bytes)
{
    uv_buf_t buf = uv_buf_init((char *)(uintptr_t)bytes.data, (unsigned)bytes.size);
    io_count(socket->io, NULL, BYTES_SENT, bytes.size);
    int waits = socket->stream.secure != NULL && socket->protocol->record_per_packet
                    ? write_packets(socket, bytes)
                    : net_stream_write(&socket->stream, &buf, 1, true);
    if (waits > 0) {
        (void)net_stream_read(&socket->stream, false);
        front_socket_expire(socket, LIMIT_WRITE_STALL, WRITE_STALL_MS);
        /* A larger write is a JSON response, which counts against the input budget. */
        socket->blocked_size = (uint32_t)min_u64(bytes.size, 2 * FRONT_GATHER_SIZE);
        socket->blocked_ms = uv_now(socket->io->loop);
        front_session_block(socket->session, socket->blocked_size);
    } else if (bytes.size >= socket->write_max) {
        set_write_max(socket, (uint64_t)socket->write_max + WRITE_MIN);
    }
    return waits >= 0;
}

void front_socket_flush(struct front_socket *socket)
{
    const struct transport *transport = socket->transport;
    if (socket->close_due && !socket->aborted) {
        close_paced(socket);
        return;
    }
    if (socket->aborted || (transport == NULL && socket->ending)) {
        front_socket_close(socket); /* frees a detached socket at once */
        return;
    }
    if (transport == NULL || socket->stream.writing)
        return;
    /* On a slow link every write blocks. Requests, such as lease renewals, must still be read. */
    if (socket->reads_first && !socket->io->stopping) {
        socket->reads_first = false;
        front_socket_touch(socket);
        return;
    }
    buffer_clear(&socket->io->gather);
    bool open = transport->output(socket);
    streams_shrink(socket->io);
    struct bytes bytes = buffer_bytes(&socket->io->gather);
    bool filled = bytes.size >= socket->write_max;
    if ((bytes.size > 0 && !socket_write(socket, bytes)) || (!open && !socket->stream.writing)) {
        close_paced(socket);
        return;
    }
    if (filled)
        front_socket_touch(socket); /* there may be more */
    if (transport->read != NULL)
        transport->read(socket, !socket->io->waiting);
}

/* --- Opening and stopping ---------------------------------------------------------------------*/

static const struct net_events events = {.burst_max = READ_BURST_MAX,
                                         .buffer = on_buffer,
                                         .read = on_read,
                                         .written = on_written,
                                         .lost = on_lost,
                                         .postponed = on_postponed,
                                         .closed = on_closed};

/* Closes the oldest spare, but the operator's last. So a leak cannot keep the spares for itself. */
static void close_a_spare(struct front *front)
{
    struct front_socket *oldest = container_of(front->spares.next, struct front_socket, spare);
    list_each (at, &front->spares) {
        struct front_socket *socket = container_of(at, struct front_socket, spare);
        if (!socket->of_operator) {
            oldest = socket;
            break;
        }
    }
    log_refusal(oldest);
    front_socket_close(oldest);
}

/* Counts a new connection in its host's share, or else makes it a spare until its first bytes show
 * who it is. False: it is neither. */
static bool socket_admit(struct front_socket *socket)
{
    struct front *front = socket->io->front;
    char name[sizeof socket->host->name];
    struct text peer = text_of(name, sizeof name);
    (void)net_stream_peer(&socket->stream, &peer);
    socket->host = host_open(&front->hosts, bytes_text(name));
    socket->uncounted = !host_admits(socket->host, RESOURCE_CONNECTIONS, 1, false);
    if (!socket->uncounted) {
        host_add(socket->host, RESOURCE_CONNECTIONS, 1);
        return true;
    }
    if (socket->protocol != front->clients && socket->protocol != front->monitoring) {
        log_refusal(socket);
        return false;
    }
    if (front->spares_count == SPARES_MAX)
        close_a_spare(front);
    list_push(&front->spares, &socket->spare);
    front->spares_count++;
    return true;
}

/* A connection over the limit is accepted and closed, so that its client can try another member at
 * once. */
void front_socket_accept(const struct front_listener *listener, uv_stream_t *queue)
{
    struct front *front = listener->front;
    struct io_thread *io = &front->core;
    struct net_tls *tls = listener->tls ? front->config.tls : NULL;
    struct front_protocol *protocol = listener->protocol;
    struct front_socket *socket = socket_new(io, protocol);
    socket->accepted_for = protocol;
    socket->of_status = listener->of_status;
    protocol->connections++;
    io->handles++;
    int error = net_stream_accept(&socket->stream, &io->net, queue, &events);
    if (!socket_admit(socket) || io->stopping) {
        front_socket_close(socket);
        return;
    }
    io_count(io, NULL, CONNECTIONS_ACCEPTED, 1);
    protocol->accepted++;
    if (tls != NULL)
        net_stream_secure(&socket->stream, tls, listener->plain);
    if (tls != NULL && protocol->certificate_optional)
        net_stream_allow_anonymous(&socket->stream);
    if (error != 0 || net_stream_read(&socket->stream, true) != 0) {
        front_socket_close(socket);
        return;
    }
    pause_date_accepted(socket, listener);
    net_stream_tune(&socket->stream, KEEPALIVE_S);
    net_stream_limit_unsent(&socket->stream, KERNEL_UNSENT_MAX);
    if (!protocol->pooled || tls != NULL)
        front_socket_expire(socket, LIMIT_HANDSHAKE, SOCKET_HANDSHAKE_MS);
    uint64_t now_ms = pause_now_ms();
    if (protocol->counts && tls == NULL && !socket_move(socket, BYTES_EMPTY, now_ms)) {
        open_transport(socket, &raw_transport, now_ms);
        raw_transport.input(socket, BYTES_EMPTY);
    }
}

void front_socket_adopt(struct io_thread *io, const struct adoption *adoption,
                        struct front_protocol *protocol, struct bytes bytes)
{
    struct front_socket *socket = socket_new(io, protocol);
    socket->accepted_for = protocol;
    protocol->connections++;
    socket->host = adoption->host;
    io->handles++;
    if (net_stream_adopt(&socket->stream, &io->net, &adoption->handoff, &events) != 0) {
        front_socket_close(socket);
        return;
    }
    front_socket_expire(socket, LIMIT_HANDSHAKE, SOCKET_HANDSHAKE_MS);
    const struct transport *transport = recognize(protocol, bytes);
    ensure(transport != NULL); /* the accepting thread has recognized the same bytes */
    socket->of_operator = is_operator(transport, bytes);
    pause_adopt(socket, adoption->waited);
    open_transport(socket, transport, adoption->heard_ms);
    transport->input(socket, bytes); /* they were counted where they were read */
    if (!io->waiting && net_stream_read(&socket->stream, true) != 0)
        front_socket_close(socket);
    else if (io->stopping)
        front_socket_stop(socket);
}

struct front_socket *front_socket_detached(struct io_thread *io)
{
    struct front_socket *socket = socket_new(io, io->front->clients);
    net_stream_detached(&socket->stream, &io->net, &events);
    (void)socket_admit(socket); /* the client port always has a spare */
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
    if (socket->transport != NULL && socket->transport->stop != NULL)
        socket->transport->stop(socket);
    else
        socket->ending = true;
    front_socket_touch(socket);
}
