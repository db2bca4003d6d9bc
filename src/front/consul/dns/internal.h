/* What the DNS server shares with its two transports. */
#ifndef SYNOD_FRONT_CONSUL_DNS_INTERNAL_H
#define SYNOD_FRONT_CONSUL_DNS_INTERNAL_H

#include "front/consul/dns/dns.h"
#include "front/consul/dns/resolver.h"
#include "front/server/call.h"

#define DNS_ADDRESSES_MAX 8u

struct dns_socket {
    struct consul_dns *dns;
    uv_poll_t poll;
    int fd;
};

struct consul_dns {
    struct front_protocol protocol;
    struct mem *mem;
    const struct consul_config *config;
    struct front *front; /* NULL until consul_dns_open */
    struct directory *directory;
    struct dns_zone zone;
    bool started;
    dns_forward_fn *forward; /* NULL on a member */
    void *forward_owner;
    struct prng prng;
    struct arena arena;   /* reset after each query */
    uint64_t next_log_ms; /* no refusal is logged before this time */
    uint64_t responses[ns_r_badvers + 1];
    char url_texts[DNS_ADDRESSES_MAX][80];
    const char *urls[DNS_ADDRESSES_MAX];
    struct dns_socket sockets[DNS_ADDRESSES_MAX];
    size_t sockets_count;
    uint8_t response[DNS_RESPONSE_MAX];
};

/* Answers the query now, or forwards it. */
void dns_serve(struct consul_dns *dns, struct bytes packet, struct dns_pending *pending);

/* tcp.c */
extern const struct method dns_tcp_method;

/* udp.c: opens a socket at the listener's address. Returns 0, or libuv's number of the error. */
int dns_udp_open(struct consul_dns *dns, const struct front_listener *listener);
void dns_udp_close(struct consul_dns *dns);

#endif
