/* Consul's DNS interface, over UDP and TCP. See README.md. The functions that open and stop it do
 * nothing for NULL. */
#ifndef SYNOD_FRONT_CONSUL_DNS_DNS_H
#define SYNOD_FRONT_CONSUL_DNS_DNS_H

#include "front/consul/config.h"
#include "front/consul/dns/options.h"
#include "front/server/server.h"

struct consul_dns;
struct directory;

/* Borrows the configuration, whose datacenter and domain must be valid. Returns NULL if an address
 * is invalid, and `error` says which. */
struct consul_dns *consul_dns_new(struct mem *mem, const struct consul_config *config,
                                  struct directory *directory, struct text *error);
/* For front_config: the protocol for TCP, and one URL for each address. */
struct front_protocol *consul_dns_protocol(struct consul_dns *dns);
const char *const *consul_dns_urls(const struct consul_dns *dns);
/* Opens a UDP socket beside each TCP listener. */
bool consul_dns_open(struct consul_dns *dns, struct front *front, struct text *error);
/* The member has caught up with its cluster. Until then, queries get SERVFAIL. */
void consul_dns_start(struct consul_dns *dns);
/* False while every query gets SERVFAIL, because the member has no usable state. */
bool consul_dns_serves(const struct consul_dns *dns);
/* Returns the response, which is valid until the next call; empty if the packet gets none. An empty
 * `user` stands for --consul-default-user. */
struct bytes consul_dns_answer(struct consul_dns *dns, struct bytes packet, bool over_tcp,
                               struct bytes user, const struct dns_options *options);

/* A query that waits for its response. */
struct dns_pending {
    bool over_tcp;
    /* Must be called exactly once, and frees the struct. An empty response is not sent. */
    void (*reply)(struct dns_pending *pending, struct bytes response);
};

typedef void dns_forward_fn(void *owner, struct bytes packet, struct dns_pending *pending);
/* For an agent, instead of consul_dns_start: passes every query to `forward`. */
void consul_dns_forward(struct consul_dns *dns, dns_forward_fn *forward, void *owner);

/* Right before front_close, also if consul_dns_open has failed. */
void consul_dns_stop(struct consul_dns *dns);
/* After the server has closed. */
void consul_dns_free(struct consul_dns *dns);

#endif
