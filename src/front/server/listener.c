/* Listeners. A host is an address or "localhost". Names are not resolved, so the addresses that a
 * member listens on never depend on DNS. */
#include "front/server/call.h"

#define BACKLOG 65535 /* the kernel lowers it to net.core.somaxconn */
/* In one loop iteration. Otherwise libuv accepts for as long as clients keep arriving, and the
 * leader sends no heartbeats meanwhile. */
#define ACCEPTED_MAX 32U

/* libuv stops polling a listener until its pending connection is accepted. */
static void on_connection(uv_stream_t *stream, int status)
{
    struct front_listener *listener = stream->data;
    if (status != 0)
        return;
    listener->paused = ++listener->front->accepted > ACCEPTED_MAX;
    if (!listener->paused)
        front_socket_accept(listener, stream);
}

void front_listeners_resume(struct front *front)
{
    for (uint32_t i = 0; front->accepted > ACCEPTED_MAX && i < front->config.listen_urls_count;
         i++) {
        struct front_listener *listener = &front->listeners[i];
        if (listener->paused && listener->open)
            front_socket_accept(listener, &listener->handle.stream);
        listener->paused = false;
    }
    front->accepted = 0;
}

/* The listener of an earlier URL with the same socket address, or NULL. */
static struct front_listener *earlier_listener(const struct front_listener *listener)
{
    for (struct front_listener *at = listener->front->listeners; at < listener; at++) {
        if (at->open && net_address_same_socket(&listener->address, &at->address))
            return at;
    }
    return NULL;
}

static const char *parse(const struct front_config *config, uint32_t index,
                         struct net_address *ret_address)
{
    const struct front_protocol *protocol =
        config->listen_protocols != NULL ? config->listen_protocols[index] : NULL;
    return net_address_parse_as(config->listen_urls[index],
                                protocol != NULL ? protocol->method.name : "http", ret_address);
}

static bool ipv6_is_taken(const struct front_listener *listener)
{
    const struct front_config *config = &listener->front->config;
    struct net_address other;
    for (uint32_t i = 0; i < config->listen_urls_count; i++) {
        if (parse(config, i, &other) == NULL && net_address_takes_ipv6(&listener->address, &other))
            return true;
    }
    return false;
}

static const char *listener_open(struct front_listener *listener, uint32_t index)
{
    struct sockaddr_storage at;
    const char *problem = parse(&listener->front->config, index, &listener->address);
    if (problem != NULL)
        return problem;
    if (!net_address_numeric(&listener->address, &at))
        return "the host must be an address or localhost";
    if (listener->address.tls && listener->front->config.tls == NULL)
        return "TLS needs --cert-file and --key-file, or --auto-tls";
    struct front_listener *there = earlier_listener(listener);
    if (there != NULL && there->protocol == listener->front->clients &&
        listener->protocol == listener->front->monitoring)
        return "it is already a client address, which also serves metrics";
    if (there != NULL && there->protocol != listener->protocol)
        return "it is in use for another protocol; choose another port";
    struct front_listener *serving = there != NULL ? there : listener;
    serving->plain |= !listener->address.tls;
    serving->tls |= listener->address.tls;
    if (there != NULL)
        return NULL;
    if (!ipv6_is_taken(listener))
        net_address_dual_stack(&at);
    listener->handle.any.data = listener;
    listener->open = true;
    listener->front->handles++;
    int failed = net_listen(&listener->handle, listener->front->loop, &at, BACKLOG, on_connection);
    return failed == 0 ? NULL : uv_strerror(failed);
}

enum status front_listeners_open(struct front *front, struct text *error)
{
    uint32_t count = front->config.listen_urls_count;
    front->listeners = mem_zero(front->mem, (count + 1) * sizeof *front->listeners);
    for (uint32_t i = 0; i < count; i++) {
        const char *url = front->config.listen_urls[i];
        front->listeners[i].front = front;
        front->listeners[i].of_status = i < front->config.status_urls_count;
        struct front_protocol *const *named = front->config.listen_protocols;
        bool monitoring = i + front->config.pages_urls_count >= count;
        front->listeners[i].protocol = named != NULL && named[i] != NULL ? named[i]
                                       : monitoring                      ? front->monitoring
                                                                         : front->clients;
        ensure(front->listeners[i].protocol != NULL);
        const char *problem = listener_open(&front->listeners[i], i);
        if (problem == NULL)
            continue;
        text_print(error, "cannot listen on %s: %s", url, problem);
        return STATUS_IO;
    }
    return STATUS_OK;
}

static void on_closed(uv_handle_t *handle)
{
    struct front_listener *listener = handle->data;
    front_handle_closed(listener->front);
}

void front_listeners_close(struct front *front)
{
    if (front->listeners == NULL)
        return;
    for (uint32_t i = 0; i < front->config.listen_urls_count; i++) {
        struct front_listener *listener = &front->listeners[i];
        if (listener->open)
            uv_close(&listener->handle.any, on_closed);
        listener->open = false;
    }
}
