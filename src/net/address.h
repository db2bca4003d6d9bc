/* Addresses: what people write, as http://host:port or unix:///path, and what the system connects
 * to and listens on.
 *
 * Invariant: an address comes once, however often the system names it; listening on it twice would
 * fail. */
#ifndef SYNOD_NET_ADDRESS_H
#define SYNOD_NET_ADDRESS_H

#include "base/base.h"

#include <netdb.h>
#include <sys/socket.h>

#define NET_HOST_MAX 256
#define NET_ADDRESSES_MAX 4 /* that a name is taken to mean */

struct net_address {
    char host[NET_HOST_MAX]; /* a name or a number, without brackets; or the path of a socket */
    uint16_t port;
    bool local; /* a Unix socket */
    bool tls;
};

/* Reads "http://host:port" or "unix:///path", or the same as https and unixs, where TLS is spoken;
 * a host with colons stands in brackets, and nothing follows the port. Returns NULL, or what is
 * wrong with it, and then the address is all zero. */
const char *net_address_parse(const char *url, struct net_address *ret_address);
/* The same, where `scheme` ("redis") is understood as http is, and with an "s" as https. It is for
 * listeners, so an empty host means 0.0.0.0. */
const char *net_address_parse_as(const char *url, const char *scheme,
                                 struct net_address *ret_address);
/* Both lead to the same place, spoken to in the same way. */
bool net_address_equal(const struct net_address *a, const struct net_address *b);
/* Would listeners at both need the same socket? TLS is ignored, and all wildcards are one. */
bool net_address_same_socket(const struct net_address *a, const struct net_address *b);
/* Is `other` a specific IPv6 address on the port of `address`? A dual-stack wildcard listener
 * would collide with it. */
bool net_address_takes_ipv6(const struct net_address *address, const struct net_address *other);
/* Turns a wildcard into the one that accepts both IP families: [::], or 0.0.0.0 on a system without
 * IPv6. Other addresses stay. */
void net_address_dual_stack(struct sockaddr_storage *at);
/* As a person would write it, without the scheme. */
void net_address_text(const struct net_address *address, struct text *text);

/* Numbers, paths and "localhost" are understood without asking anybody; false: it is a name. */
bool net_address_numeric(const struct net_address *address, struct sockaddr_storage *ret);
/* Distinct ones of those that a name means, at most NET_ADDRESSES_MAX, with the port filled in. */
uint32_t net_address_collect(const struct addrinfo *found, uint16_t port,
                             struct sockaddr_storage *ret_addresses);
/* Both steps, waiting for the name service. Returns 0 or getaddrinfo's error. */
int net_address_resolve(const struct net_address *address, struct sockaddr_storage *ret_addresses,
                        uint32_t *ret_count);

/* What net_stream_peer writes for a Unix socket. */
#define NET_PEER_LOCAL "a local socket"

/* What an errno means, to stand in the middle of a line. */
void net_errno_text(int number, struct text *text);

#endif
