/* The targets of health checks, and the guard that decides where a member may connect.
 *
 * Checks let a client make members open connections. A member therefore connects only to the
 * address that registered the check, to networks that the operator has listed, and to its own
 * loopback addresses if the check was registered from its machine. The guard checks the resolved
 * address, so a host name cannot bypass it. */
#ifndef SYNOD_FRONT_CONSUL_TARGET_H
#define SYNOD_FRONT_CONSUL_TARGET_H

#include "net/net.h"
#include "service/consul/local/consul.h"

#define CONSUL_NETWORKS_MAX 64u
/* Marks the requests of probes. The API refuses such writes, because their address is a member's.
 */
#define CONSUL_PROBE_HEADER "X-Synod-Health-Check"
/* A definition stores DisableRedirects as that header with this value. */
#define CONSUL_NO_REDIRECTS "no-redirects"
/* A definition stores FailuresBeforeWarning as this header. */
#define CONSUL_WARNING_HEADER "X-Synod-Failures-Before-Warning"

/* An IPv4 address is stored as ::ffff:a.b.c.d. */
struct consul_ip {
    uint8_t bytes[16];
};

bool consul_ip_parse(struct bytes text, struct consul_ip *ret_ip);
/* False if it is neither IPv4 nor IPv6. */
bool consul_ip_of(const struct sockaddr *address, struct consul_ip *ret_ip);
bool consul_ip_is_v4(const struct consul_ip *ip);
bool consul_ip_is_unspecified(const struct consul_ip *ip);
/* Includes the unspecified addresses, because a connection to them reaches the same machine. */
bool consul_ip_is_loopback(const struct consul_ip *ip);

struct consul_guard {
    struct consul_network {
        struct consul_ip ip;
        unsigned bits; /* of its 128 */
    } networks[CONSUL_NETWORKS_MAX];
    size_t networks_count;
    const char *member_address; /* NULL in an agent, which may reach all addresses of its machine */
};

/* Adds a network in CIDR notation, or one address. False: it is malformed, or there are too many.
 */
bool consul_guard_add(struct consul_guard *guard, const char *network);
/* Adds the values of --consul-check-networks. */
bool consul_guard_add_all(struct consul_guard *guard, const char *const *networks, size_t count,
                          struct text *error);
/* May this member connect to the address for the check? */
bool consul_guard_allows(const struct consul_guard *guard,
                         const struct consul_definition *definition, const struct consul_ip *ip);
/* Appends why a connection to `host` is not allowed, and the remedy. */
void consul_guard_explain(const struct consul_guard *guard,
                          const struct consul_definition *definition, const char *host,
                          struct text *text);

/* A gRPC check is stored as a TCP check with the target grpc[s]://HOST:PORT[/SERVICE], and with
 * this offset in `failures`. */
#define CONSUL_GRPC_FAILURES_OFFSET (UINT32_C(1) << 31)
/* A stored check may have this output before its first probe. */
#define CONSUL_GRPC_FIRST_OUTPUT "The gRPC check has not run yet"

bool consul_is_grpc(const struct consul_definition *definition);

/* Borrows from the definition. */
struct consul_target {
    struct net_address address; /* host, port and TLS */
    struct bytes authority;     /* HOST[:PORT] as it was written, for the Host header */
    struct bytes credentials;   /* USER:PASSWORD, still percent-encoded; or empty */
    struct bytes path; /* with the query; may be empty, or begin with "?". gRPC: the service. */
};

/* Parses the target of an HTTP, TCP or gRPC check. Returns NULL, or what is wrong with it. */
const char *consul_target_parse(const struct consul_definition *definition,
                                struct consul_target *ret_target);

#endif
