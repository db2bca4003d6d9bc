/* Network addresses: parses URLs such as http://host:port and unix:///path, and resolves them to
 * socket addresses.
 *
 * Invariant: resolving returns each address once, even if the resolver repeats it. Listening on it
 * twice would fail. */
#ifndef SYNOD_NET_ADDRESS_H
#define SYNOD_NET_ADDRESS_H

#include "base/base.h"

#include <netdb.h>
#include <sys/socket.h>

#define NET_HOST_MAX 256
#define NET_ADDRESSES_MAX 16 /* per host name; further ones are ignored */

struct net_address {
    char host[NET_HOST_MAX]; /* a name, an IP address without brackets, or a socket's path */
    uint16_t port;
    bool local; /* a Unix socket */
    bool tls;
};

/* Parses "http://host:port" or "unix:///path"; https and unixs select TLS. An IPv6 address needs
 * brackets, and nothing may follow the port. Returns NULL, or the problem, and then the address is
 * zeroed. */
const char *net_address_parse(const char *url, struct net_address *ret_address);
/* The same, but also accepts `scheme` (such as "redis") for http, and with an added "s" for https.
 * It is for listeners, so an empty host means 0.0.0.0. */
const char *net_address_parse_as(const char *url, const char *scheme,
                                 struct net_address *ret_address);
/* Compares the host's text, the port, the kind of socket and the use of TLS. */
bool net_address_equal(const struct net_address *a, const struct net_address *b);
/* Would listeners at both need the same socket? TLS is ignored, and all wildcards are one. */
bool net_address_same_socket(const struct net_address *a, const struct net_address *b);
/* Is `other` a specific IPv6 address on the port of `address`? A dual-stack wildcard listener
 * would collide with it. */
bool net_address_takes_ipv6(const struct net_address *address, const struct net_address *other);
/* Turns a wildcard into the one that accepts both IP families: [::], or 0.0.0.0 on a system without
 * IPv6. Other addresses stay. */
void net_address_dual_stack(struct sockaddr_storage *at);
/* Appends host:port, or the socket's path, without a scheme. */
void net_address_text(const struct net_address *address, struct text *text);

/* Converts an IP address, a socket path or "localhost" without a lookup. False: it is a host
 * name. */
bool net_address_numeric(const struct net_address *address, struct sockaddr_storage *ret);
/* Takes up to NET_ADDRESSES_MAX distinct addresses from getaddrinfo's result, and sets their
 * port. The two IP families take turns (RFC 8305), so one that does not work cannot crowd out the
 * other. The resolver's first address stays first. */
uint32_t net_address_collect(const struct addrinfo *found, uint16_t port,
                             struct sockaddr_storage *ret_addresses);
/* Resolves any address, and blocks during a lookup. Returns 0 or getaddrinfo's error. */
int net_address_resolve(const struct net_address *address, struct sockaddr_storage *ret_addresses,
                        uint32_t *ret_count);

/* What net_stream_peer writes for a Unix socket. */
#define NET_PEER_LOCAL "a local socket"

/* The causes of a failed connection that have their own remedy. */
enum net_cause {
    NET_CAUSE_OTHER,
    NET_CAUSE_NO_LISTENER, /* connection refused, or no such socket */
    NET_CAUSE_NOT_TLS,     /* the remote side does not speak TLS */
    /* The remote side's certificate: */
    NET_CAUSE_CERT_HOST,
    NET_CAUSE_CERT_EXPIRED,
    NET_CAUSE_CERT_NOT_YET_VALID,
    NET_CAUSE_CERT_UNTRUSTED,
    NET_CAUSE_CERT_OTHER,
    /* This side's certificate, according to the remote side: */
    NET_CAUSE_OWN_CERT_EXPIRED,
    NET_CAUSE_OWN_CERT_UNTRUSTED,
    NET_CAUSE_OWN_CERT_REJECTED, /* for another reason, or missing */
};

static inline bool net_cause_is_certificate(enum net_cause cause)
{
    return cause >= NET_CAUSE_CERT_HOST;
}

static inline bool net_cause_is_own_certificate(enum net_cause cause)
{
    return cause >= NET_CAUSE_OWN_CERT_EXPIRED;
}

/* Appends the text of an errno value, in lower case for use inside a sentence. */
void net_errno_text(int number, struct text *text);

#endif
