/* The output and the input of a stream that wait in the kernel (net.h). */
#include "net/net.h"

#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>

/* From <linux/sockios.h>, which a musl toolchain may lack. The same on every architecture. */
#ifndef SIOCOUTQNSD
#define SIOCOUTQNSD 0x894B
#endif

/* -1 if there is none, which makes the system calls below fail. */
static int descriptor(const struct net_stream *stream)
{
    uv_os_fd_t file;
    return !stream->detached && uv_fileno(&stream->handle.any, &file) == 0 ? file : -1;
}

/* Includes the bytes that were sent, but not acknowledged. */
static size_t kernel_queued(const struct net_stream *stream)
{
    int size = 0;
    return ioctl(descriptor(stream), TIOCOUTQ, &size) == 0 ? (size_t)size : 0;
}

bool net_stream_backlogged(const struct net_stream *stream)
{
    int unsent = 0;
    return net_stream_unsent(stream) > 0 ||
           (ioctl(descriptor(stream), SIOCOUTQNSD, &unsent) == 0 && unsent > 0);
}

/* The queues include the overhead of TLS or of a Unix socket, and `written` does not. So a write
 * can lower `delivered`, but only the receiver can raise it. A backlog can be empty for a moment
 * between two writes, so progress that is found then is kept for the next call. */
bool net_stream_delivering(struct net_stream *stream)
{
    int64_t now = stream->written - (int64_t)(net_stream_unsent(stream) + kernel_queued(stream));
    bool delivering = now > stream->delivered && net_stream_backlogged(stream);
    if (delivering || now < stream->delivered)
        stream->delivered = now;
    return delivering;
}

size_t net_stream_unread(const struct net_stream *stream)
{
    int size = 0;
    return ioctl(descriptor(stream), FIONREAD, &size) == 0 ? (size_t)size : 0;
}

static bool polls_ready(int file, short events)
{
    return poll(&(struct pollfd){.fd = file, .events = events}, 1, 0) == 1;
}

bool net_stream_hung_up(const struct net_stream *stream)
{
    return polls_ready(descriptor(stream), POLLRDHUP);
}

bool net_stream_silence(const struct net_stream *stream, uint64_t *ret_ms)
{
    struct tcp_info info = {0};
    socklen_t size = sizeof info;
    bool known = getsockopt(descriptor(stream), IPPROTO_TCP, TCP_INFO, &info, &size) == 0;
    *ret_ms = info.tcpi_last_data_recv;
    return known;
}

bool net_listener_has_queue(const union net_handle *listener)
{
    uv_os_fd_t file;
    return uv_fileno(&listener->any, &file) == 0 && polls_ready(file, POLLIN);
}

void net_stream_limit_unsent(struct net_stream *stream, int size)
{
    (void)setsockopt(descriptor(stream), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &size, sizeof size);
}

void net_stream_discard_on_close(struct net_stream *stream)
{
    struct linger none = {.l_onoff = 1, .l_linger = 0};
    (void)setsockopt(descriptor(stream), SOL_SOCKET, SO_LINGER, &none, sizeof none);
}
