/* Listen: the sockets on which other members reach us.
 *
 * Invariant: every configured address is listened on, or the start fails and says which. A
 * name that means several addresses may lack some of them (a machine without IPv6), not all. */
#include "world/real_internal.h"

#define LISTEN_BACKLOG 128

static void listen_closed(uv_handle_t *handle)
{
    const struct listener *listener = handle->data;
    real_world_unhold(listener->real);
}

static void listen_connection(uv_stream_t *handle, int status)
{
    struct listener *listener = handle->data;
    if (status == 0 && !listener->real->stopping)
        incoming_accept(listener->real, listener);
}

static int listen_on(struct real_world *real, const struct sockaddr_storage *address, bool tls,
                     bool plain)
{
    struct listener *listener = &real->listeners[real->listeners_count++];
    listener->real = real;
    listener->tls = tls;
    listener->plain = plain;
    listener->handle.any.data = listener;
    real_world_hold(real);
    int error = net_listen(&listener->handle, real->config.loop, address, LISTEN_BACKLOG,
                           listen_connection);
    if (error != 0) {
        /* The slot is not reused: the array has one for every attempt of a start. */
        uv_close(&listener->handle.any, listen_closed);
    }
    return error;
}

static struct net_address configured(const struct real_world *real, uint32_t index)
{
    struct net_address address = real->config.listen[index];
    if (address.host[0] == '\0')
        memcpy(address.host, "0.0.0.0", sizeof "0.0.0.0");
    return address;
}

/* What all configured addresses together ask of the socket of one of them. */
struct demands {
    bool served; /* by the listener of an earlier address */
    bool tls;
    bool plain;
    bool ipv6_taken;
};

static struct demands demands_on(const struct real_world *real, uint32_t index)
{
    struct net_address address = configured(real, index);
    struct demands demands = {0};
    for (uint32_t i = 0; i < real->config.listen_count; i++) {
        struct net_address other = configured(real, i);
        demands.ipv6_taken |= net_address_takes_ipv6(&address, &other);
        if (i != index && !net_address_same_socket(&address, &other))
            continue;
        demands.served |= i < index;
        demands.tls |= other.tls;
        demands.plain |= !other.tls;
    }
    return demands;
}

/* Blocks for name resolution, which is acceptable during startup. */
static int listen_on_name(struct real_world *real, const struct net_address *address,
                          struct demands demands)
{
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX];
    uint32_t count;
    uint32_t good = 0;
    int missing = 0;
    int error = net_address_resolve(address, addresses, &count) == 0 ? 0 : UV_EAI_NONAME;
    for (uint32_t i = 0; error == 0 && i < count; i++) {
        if (!demands.ipv6_taken)
            net_address_dual_stack(&addresses[i]);
        error = listen_on(real, &addresses[i], demands.tls, demands.tls && demands.plain);
        good += error == 0;
        if (error == UV_EADDRNOTAVAIL || error == UV_EAFNOSUPPORT) {
            missing = error;
            error = 0;
        }
    }
    return error == 0 && good == 0 ? missing : error;
}

enum status listen_start(struct real_world *real, struct text *error)
{
    for (uint32_t i = 0; i < real->config.listen_count; i++) {
        struct net_address address = configured(real, i);
        struct demands demands = demands_on(real, i);
        if (demands.served)
            continue;
        bool possible = !demands.tls || real->tls_accept != NULL;
        int failed = possible ? listen_on_name(real, &address, demands) : UV_EINVAL;
        if (failed != 0) {
            text_add(error, "cannot listen for peers on ");
            net_address_text(&address, error);
            text_print(error, ": %s", possible ? uv_strerror(failed) : NO_TLS);
            return failed == UV_EADDRINUSE ? STATUS_EXISTS : STATUS_IO;
        }
    }
    return STATUS_OK;
}

void listen_stop(struct real_world *real)
{
    for (uint32_t i = 0; i < real->listeners_count; i++) {
        uv_handle_t *listener = &real->listeners[i].handle.any;
        if (!uv_is_closing(listener))
            uv_close(listener, listen_closed);
    }
    real->listeners_count = 0;
}
