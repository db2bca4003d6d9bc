/* Host names: resolving one into all its addresses, and endpoints that stand for one of them. */
#include "client/grpc/internal.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

bool grpc_address_equal(const union grpc_address *a, const union grpc_address *b)
{
    return bytes_equal(bytes_of(a, sizeof *a), bytes_of(b, sizeof *b));
}

bool grpc_addresses_contain(const struct grpc_addresses *all, const union grpc_address *one)
{
    for (uint32_t i = 0; i < all->count; i++) {
        if (grpc_address_equal(&all->of[i], one))
            return true;
    }
    return false;
}

bool grpc_endpoint_is_name(const struct grpc_endpoint *endpoint)
{
    struct sockaddr_storage ignored;
    return !grpc_endpoint_is_pinned(endpoint) && !net_address_numeric(&endpoint->url, &ignored);
}

struct grpc_endpoint grpc_endpoint_pin(const struct grpc_endpoint *name,
                                       const union grpc_address *address)
{
    struct grpc_endpoint pinned = {.url = name->url, .address = *address};
    struct net_address numeric = {.port = name->url.port};
    struct text text = text_of(pinned.text, sizeof pinned.text);
    (void)getnameinfo(&address->any, sizeof *address, numeric.host, sizeof numeric.host, NULL, 0,
                      NI_NUMERICHOST);
    net_address_text(&numeric, &text);
    memcpy(pinned.name, name->text, sizeof pinned.name);
    return pinned;
}

void grpc_resolve(const struct net_address *name, struct grpc_addresses *ret_found)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_family = AF_UNSPEC};
    struct addrinfo *all = NULL;
    memset(ret_found, 0, sizeof *ret_found);
    if (getaddrinfo(name->host, NULL, &hints, &all) != 0)
        return;
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX];
    ret_found->count = net_address_collect(all, name->port, addresses);
    for (uint32_t i = 0; i < ret_found->count; i++)
        memcpy(&ret_found->of[i], &addresses[i], sizeof *ret_found->of);
    freeaddrinfo(all);
}

struct lookup {
    struct net_address name;
    int socket;
};

/* The thread shares no memory with its starter, which therefore never has to wait for it. */
static void *look_up(void *owned)
{
    struct lookup lookup = *(struct lookup *)owned;
    struct grpc_addresses found;
    free(owned);
    grpc_resolve(&lookup.name, &found);
    (void)send(lookup.socket, &found, sizeof found, MSG_NOSIGNAL);
    close(lookup.socket);
    return NULL;
}

int grpc_lookup_start(const struct net_address *name)
{
    int ends[2];
    pthread_t thread;
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, ends) != 0)
        return -1;
    struct lookup *lookup = malloc(sizeof *lookup);
    if (lookup != NULL)
        *lookup = (struct lookup){*name, ends[1]};
    if (lookup != NULL && grpc_thread_start(&thread, look_up, lookup)) {
        pthread_detach(thread);
        return ends[0];
    }
    free(lookup);
    close(ends[0]);
    close(ends[1]);
    errno = ENOMEM;
    return -1;
}

bool grpc_lookup_read(int lookup, struct grpc_addresses *ret_found)
{
    ret_found->count = 0;
    return recv(lookup, ret_found, sizeof *ret_found, 0) >= 0 || errno != EAGAIN;
}
