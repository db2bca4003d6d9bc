/* Consul's API (doc/compatibility/consul.md): a protocol of the client server, with its health
 * probes and DNS. This header is for the code that opens and stops a member. Every function but
 * consul_front_new does nothing for NULL. */
#ifndef SYNOD_FRONT_CONSUL_FRONT_H
#define SYNOD_FRONT_CONSUL_FRONT_H

#include "front/consul/config.h"
#include "front/consul/dns/dns.h"
#include "front/server/server.h"

struct consul_front;

/* Returns NULL if a setting is invalid, and `error` says which. */
struct consul_front *consul_front_new(struct mem *mem, const struct consul_config *config,
                                      struct text *error);
/* For front_config.listen_protocols. */
struct front_protocol *consul_front_http(struct consul_front *api);
/* NULL if the configuration has no address for DNS. */
struct consul_dns *consul_front_dns(struct consul_front *api);
/* Right after front_open. May block to resolve the member's own host name. */
bool consul_front_open(struct consul_front *api, struct front *front, struct text *error);
/* The member has joined its cluster. It now registers itself, and runs health checks. */
void consul_front_start(struct consul_front *api);
/* Right before front_close. */
void consul_front_stop(struct consul_front *api);
/* After the server has closed. */
void consul_front_free(struct consul_front *api);

#endif
