/* Streams and listeners on libuv's TCP and pipe handles (net.h). A write is first attempted
 * synchronously, and only the remainder is queued. secure.c adds TLS. */
#include "net/net.h"
#include "net/secure.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

void net_loop_init(struct net_loop *net, uv_loop_t *loop, struct mem *mem)
{
    (void)signal(SIGPIPE, SIG_IGN);
    *net = (struct net_loop){.loop = loop, .mem = mem};
}

const char *net_loop_why(const struct net_loop *net, int error)
{
    return error == UV_EPROTO && net->reason[0] != '\0' ? net->reason : uv_strerror(error);
}

static void handle_init(union net_handle *handle, uv_loop_t *loop, bool local)
{
    if (local)
        (void)uv_pipe_init(loop, &handle->pipe, 0);
    else
        (void)uv_tcp_init(loop, &handle->tcp);
}

static void stream_init(struct net_stream *stream, struct net_loop *net,
                        const struct net_events *events)
{
    memset(stream, 0, sizeof *stream);
    stream->handle.any.data = stream;
    stream->net = net;
    stream->events = events;
    buffer_init(&stream->rest, net->mem, SIZE_MAX / 2);
}

static void stream_open(struct net_stream *stream, struct net_loop *net, bool local,
                        const struct net_events *events)
{
    stream_init(stream, net, events);
    handle_init(&stream->handle, net->loop, local);
}

static void stream_lost(struct net_stream *stream, int error)
{
    if (!stream->closing)
        stream->events->lost(stream, error);
}

/* --- Opening ---------------------------------------------------------------------------------- */

int net_stream_accept(struct net_stream *stream, struct net_loop *net, uv_stream_t *listener,
                      const struct net_events *events)
{
    stream_open(stream, net, listener->type == UV_NAMED_PIPE, events);
    return uv_accept(listener, &stream->handle.stream);
}

static void on_connected(uv_connect_t *request, int status)
{
    struct net_stream *stream = request->data;
    stream->answered = status == 0;
    if (status != 0)
        stream_lost(stream, status);
    else if (stream->closing)
        return;
    else if (stream->secure != NULL)
        secure_connect(stream);
    else
        stream->events->connected(stream);
}

int net_stream_connect(struct net_stream *stream, struct net_loop *net,
                       const struct net_address *address, const struct sockaddr_storage *to,
                       struct net_tls *tls, const struct net_events *events)
{
    stream_open(stream, net, to->ss_family == AF_UNIX, events);
    if (address->tls)
        secure_attach(stream, secure_begin(tls, address));
    uv_connect_t *connect = &stream->request.connect;
    connect->data = stream;
    if (to->ss_family != AF_UNIX)
        return uv_tcp_connect(connect, &stream->handle.tcp, (const struct sockaddr *)to,
                              on_connected);
    uv_pipe_connect(connect, &stream->handle.pipe, ((const struct sockaddr_un *)to)->sun_path,
                    on_connected);
    return 0;
}

void net_stream_detached(struct net_stream *stream, struct net_loop *net,
                         const struct net_events *events)
{
    stream_init(stream, net, events);
    stream->detached = true;
}

void net_stream_tune(struct net_stream *stream, unsigned keepalive_s)
{
    if (stream->detached || stream->handle.any.type != UV_TCP)
        return;
    (void)uv_tcp_nodelay(&stream->handle.tcp, 1);
    (void)uv_tcp_keepalive(&stream->handle.tcp, 1, keepalive_s);
}

/* --- Reading and writing ---------------------------------------------------------------------- */

static void on_buffer(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buffer)
{
    struct net_stream *stream = handle->data;
    (void)suggested;
    if (stream->events->burst_max != 0 && stream->burst >= stream->events->burst_max)
        *ret_buffer = uv_buf_init(NULL, 0);
    else if (stream->secure != NULL)
        *ret_buffer = secure_buffer(stream);
    else
        *ret_buffer = stream->events->buffer(stream);
}

static void on_read(uv_stream_t *handle, ssize_t size, const uv_buf_t *buffer)
{
    struct net_stream *stream = handle->data;
    struct bytes bytes = bytes_of(buffer->base, size > 0 ? (size_t)size : 0);
    /* libuv reads again at once only if it has filled the buffer. */
    stream->burst = size > 0 && bytes.size == buffer->len ? stream->burst + (uint32_t)size : 0;
    if (size > 0 && stream->secure != NULL)
        secure_input(stream, bytes);
    else if (size > 0)
        stream->events->read(stream, bytes);
    else if (size < 0 && size != UV_ENOBUFS) /* on_buffer has postponed the read */
        stream_lost(stream, (int)size);
    else if (size < 0 && stream->secure != NULL && !stream->secure->established &&
             stream->events->postponed != NULL)
        stream->events->postponed(stream, !SSL_in_before(stream->secure->ssl));
}

int net_stream_read(struct net_stream *stream, bool on)
{
    if (stream->closing || stream->detached)
        return 0;
    int error = on ? uv_read_start(&stream->handle.stream, on_buffer, on_read)
                   : uv_read_stop(&stream->handle.stream);
    return error == UV_EALREADY ? 0 : error;
}

static void on_written(uv_write_t *write, int status)
{
    struct net_stream *stream = write->data;
    stream->writing = false;
    buffer_release(&stream->rest);
    if (status != 0)
        stream_lost(stream, status);
    else if (!stream->closing && stream->events->written != NULL)
        stream->events->written(stream);
}

/* Skips the bytes that were sent. Returns how many vectors remain at *vectors. */
static unsigned skip(uv_buf_t **vectors, unsigned count, size_t gone)
{
    while (count > 0 && gone >= (*vectors)->len) {
        gone -= (*vectors)->len;
        ++*vectors;
        count--;
    }
    if (count > 0)
        **vectors = uv_buf_init((*vectors)->base + gone, (unsigned)((*vectors)->len - gone));
    return count;
}

static void keep(struct net_stream *stream, const uv_buf_t *vectors, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        buffer_append(&stream->rest, bytes_of(vectors[i].base, vectors[i].len));
}

int net_stream_write(struct net_stream *stream, uv_buf_t *vectors, unsigned count, bool copy)
{
    ensure(!stream->writing && !stream->closing);
    for (unsigned i = 0; i < count; i++)
        stream->written += (int64_t)vectors[i].len;
    if (stream->detached) {
        keep(stream, vectors, count);
        stream->writing = true;
        return 1;
    }
    if (stream->secure != NULL)
        return secure_write(stream, vectors, count);
    int taken = uv_try_write(&stream->handle.stream, vectors, count);
    if (taken < 0 && taken != UV_EAGAIN)
        return taken;
    count = skip(&vectors, count, taken < 0 ? 0 : (size_t)taken);
    if (count == 0)
        return 0;
    uv_buf_t whole;
    if (copy) {
        keep(stream, vectors, count);
        whole = net_vector(stream->rest.data, stream->rest.size);
        vectors = &whole;
        count = 1;
    }
    stream->request.write.data = stream;
    int error =
        uv_write(&stream->request.write, &stream->handle.stream, vectors, count, on_written);
    stream->writing = error == 0;
    return error == 0 ? 1 : error;
}

size_t net_stream_unsent(const struct net_stream *stream)
{
    if (stream->detached)
        return stream->rest.size;
    return stream->writing ? uv_stream_get_write_queue_size(&stream->handle.stream) : 0;
}

void net_stream_take(struct net_stream *stream, struct buffer *into)
{
    buffer_append(into, buffer_bytes(&stream->rest));
    buffer_clear(&stream->rest);
    if (!stream->writing)
        return;
    stream->writing = false;
    stream->events->written(stream);
}

/* --- Closing ---------------------------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    struct net_stream *stream = handle->data;
    secure_release(stream);
    buffer_release(&stream->rest);
    stream->events->closed(stream);
}

void net_stream_close(struct net_stream *stream)
{
    if (stream->closing)
        return;
    if (stream->secure != NULL)
        secure_shutdown(stream);
    stream->closing = true;
    if (stream->detached)
        on_closed(&stream->handle.any);
    else
        uv_close(&stream->handle.any, on_closed);
}

uint16_t net_stream_peer(const struct net_stream *stream, struct text *text)
{
    struct sockaddr_storage address;
    int size = sizeof address;
    char host[64];
    if (stream->detached || stream->handle.any.type != UV_TCP) {
        text_add(text, NET_PEER_LOCAL);
    } else if (uv_tcp_getpeername(&stream->handle.tcp, (struct sockaddr *)&address, &size) != 0 ||
               uv_ip_name((struct sockaddr *)&address, host, sizeof host) != 0) {
        text_add(text, "unknown");
    } else {
        /* A dual-stack listener sees IPv4 clients as ::ffff:a.b.c.d. */
        bool mapped = address.ss_family == AF_INET6 &&
                      IN6_IS_ADDR_V4MAPPED(&((struct sockaddr_in6 *)&address)->sin6_addr);
        text_add(text, mapped ? strrchr(host, ':') + 1 : host);
        return ntohs(address.ss_family == AF_INET6 ? ((struct sockaddr_in6 *)&address)->sin6_port
                                                   : ((struct sockaddr_in *)&address)->sin_port);
    }
    return 0;
}

/* --- Moving to another thread ----------------------------------------------------------------- */

/* The descriptor is duplicated, so closing the stream does not end the connection. */
bool net_stream_export(struct net_stream *stream, struct net_handoff *ret_handoff)
{
    uv_os_fd_t descriptor;
    if (stream->detached || stream->writing || uv_fileno(&stream->handle.any, &descriptor) != 0 ||
        (stream->secure != NULL && !secure_is_idle(stream->secure)))
        return false;
    *ret_handoff = (struct net_handoff){.descriptor = fcntl(descriptor, F_DUPFD_CLOEXEC, 0),
                                        .local = stream->handle.any.type == UV_NAMED_PIPE};
    if (ret_handoff->descriptor >= 0 && stream->secure != NULL)
        ret_handoff->secure = secure_detach(stream->secure);
    return ret_handoff->descriptor >= 0;
}

int net_stream_adopt(struct net_stream *stream, struct net_loop *net,
                     const struct net_handoff *handoff, const struct net_events *events)
{
    stream_open(stream, net, handoff->local, events);
    int error = handoff->local ? uv_pipe_open(&stream->handle.pipe, handoff->descriptor)
                               : uv_tcp_open(&stream->handle.tcp, handoff->descriptor);
    if (error != 0)
        net_handoff_close(handoff);
    else if (handoff->secure != NULL)
        secure_attach(stream, handoff->secure);
    return error;
}

void net_handoff_close(const struct net_handoff *handoff)
{
    SSL_free(handoff->secure);
    (void)close(handoff->descriptor);
}

/* Listening. A Unix socket file that a dead process has left is removed. One that still accepts
 * connections stays. */

static bool is_abandoned(const struct sockaddr_un *at)
{
    struct stat found;
    if (lstat(at->sun_path, &found) != 0 || !S_ISSOCK(found.st_mode))
        return false;
    int probe = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    bool abandoned = probe >= 0 && connect(probe, (const struct sockaddr *)at, sizeof *at) != 0 &&
                     errno == ECONNREFUSED;
    if (probe >= 0)
        (void)close(probe);
    return abandoned;
}

int net_listen(union net_handle *listener, uv_loop_t *loop, const struct sockaddr_storage *at,
               int backlog, uv_connection_cb on_connection)
{
    int error;
    handle_init(listener, loop, at->ss_family == AF_UNIX);
    if (at->ss_family == AF_UNIX) {
        const struct sockaddr_un *local = (const struct sockaddr_un *)at;
        if (is_abandoned(local))
            (void)unlink(local->sun_path);
        error = uv_pipe_bind(&listener->pipe, local->sun_path);
    } else {
        error = uv_tcp_bind(&listener->tcp, (const struct sockaddr *)at, 0);
    }
    return error == 0 ? uv_listen(&listener->stream, backlog, on_connection) : error;
}
