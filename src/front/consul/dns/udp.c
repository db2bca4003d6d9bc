/* DNS over UDP, on the core loop. Nothing is queued: a response that the socket cannot take at once
 * is dropped, and the client asks again.
 *
 * libuv's UDP handle does not report the address that a datagram was sent to. A wildcard listener
 * must respond from that address, so the socket is used directly. */
#include "front/consul/dns/internal.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

/* For each socket and loop iteration. Further queries wait in the socket's receive buffer. */
#define QUERIES_MAX 64
#define WORK_NS MILLISECOND

/* Turns the received destination into the source of the response. Routing chooses the interface,
 * except for a link-local address. */
static void respond_from_destination(struct msghdr *message)
{
    struct cmsghdr *control = CMSG_FIRSTHDR(message);
    if (control == NULL)
        return;
    if (control->cmsg_level == IPPROTO_IP) {
        struct in_pktinfo info;
        memcpy(&info, CMSG_DATA(control), sizeof info);
        info.ipi_ifindex = 0;
        memcpy(CMSG_DATA(control), &info, sizeof info);
    } else {
        struct in6_pktinfo info;
        memcpy(&info, CMSG_DATA(control), sizeof info);
        if (!IN6_IS_ADDR_LINKLOCAL(&info.ipi6_addr))
            info.ipi6_ifindex = 0;
        memcpy(CMSG_DATA(control), &info, sizeof info);
    }
}

struct datagram {
    struct dns_pending pending;
    struct dns_socket *udp;
    struct msghdr message;
    struct sockaddr_storage client;
    _Alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(struct in6_pktinfo))];
};

static void reply(struct dns_pending *pending, struct bytes response)
{
    struct datagram *d = container_of(pending, struct datagram, pending);
    struct iovec data = {(void *)response.data, response.size};
    d->message.msg_iov = &data;
    if (response.size > 0) {
        respond_from_destination(&d->message);
        (void)sendmsg(d->udp->fd, &d->message, 0);
    }
    mem_free(d->udp->dns->mem, d, sizeof *d);
}

/* False: no datagram is waiting. */
static bool serve_one(struct dns_socket *udp)
{
    uint8_t packet[DNS_QUERY_MAX + 1]; /* one more, so that the parser sees an oversized query */
    struct iovec data = {packet, sizeof packet};
    struct datagram *d = mem_alloc(udp->dns->mem, sizeof *d);
    *d = (struct datagram){.pending.reply = reply,
                           .udp = udp,
                           .message = {.msg_name = &d->client,
                                       .msg_namelen = sizeof d->client,
                                       .msg_iov = &data,
                                       .msg_iovlen = 1,
                                       .msg_control = d->control,
                                       .msg_controllen = sizeof d->control}};
    ssize_t size = recvmsg(udp->fd, &d->message, 0);
    if (size < 0)
        reply(&d->pending, BYTES_EMPTY);
    else
        dns_serve(udp->dns, bytes_of(packet, (size_t)size), &d->pending);
    return size >= 0;
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct dns_socket *udp = container_of(poll, struct dns_socket, poll);
    uint64_t until = uv_hrtime() + WORK_NS;
    (void)events;
    if (status != 0) /* libuv has stopped polling; recvmsg clears the socket's error */
        (void)uv_poll_start(poll, UV_READABLE, on_readable);
    for (int i = 0; i < QUERIES_MAX; i++) {
        if (!serve_one(udp) || uv_hrtime() >= until)
            break;
    }
}

static int set_option(int fd, int level, int name, int value)
{
    return setsockopt(fd, level, name, &value, sizeof value);
}

/* As for TCP, the IPv6 wildcard accepts both families. */
static int bind_socket(int fd, const struct sockaddr_storage *at, int size)
{
    bool ready = at->ss_family == AF_INET
                     ? set_option(fd, IPPROTO_IP, IP_PKTINFO, 1) == 0
                     : set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 0) == 0 &&
                           set_option(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1) == 0;
    return ready && bind(fd, (const struct sockaddr *)at, (socklen_t)size) == 0
               ? 0
               : uv_translate_sys_error(errno);
}

int dns_udp_open(struct consul_dns *dns, const struct front_listener *listener)
{
    struct sockaddr_storage at;
    int size = sizeof at;
    int failed = uv_tcp_getsockname(&listener->handle.tcp, (struct sockaddr *)&at, &size);
    if (failed != 0)
        return failed;
    struct dns_socket *udp = &dns->sockets[dns->sockets_count];
    udp->dns = dns;
    udp->fd = socket(at.ss_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (udp->fd < 0)
        return uv_translate_sys_error(errno);
    failed = bind_socket(udp->fd, &at, size);
    if (failed == 0)
        failed = uv_poll_init(dns->front->loop, &udp->poll, udp->fd);
    if (failed != 0) {
        (void)close(udp->fd);
        return failed;
    }
    dns->sockets_count++;
    dns->front->handles++;
    return uv_poll_start(&udp->poll, UV_READABLE, on_readable);
}

static void on_closed(uv_handle_t *handle)
{
    struct dns_socket *udp = container_of((uv_poll_t *)handle, struct dns_socket, poll);
    (void)close(udp->fd);
    front_handle_closed(udp->dns->front);
}

void dns_udp_close(struct consul_dns *dns)
{
    while (dns->sockets_count > 0)
        uv_close((uv_handle_t *)&dns->sockets[--dns->sockets_count].poll, on_closed);
}
