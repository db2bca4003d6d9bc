/* Consul's DNS interface, over UDP and TCP. See README.md. Every function but consul_dns_new does
 * nothing for NULL. */
#ifndef SYNOD_FRONT_CONSUL_DNS_DNS_H
#define SYNOD_FRONT_CONSUL_DNS_DNS_H

#include "front/consul/config.h"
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
/* Right before front_close, also if consul_dns_open has failed. */
void consul_dns_stop(struct consul_dns *dns);
/* After the server has closed. */
void consul_dns_free(struct consul_dns *dns);

#endif
