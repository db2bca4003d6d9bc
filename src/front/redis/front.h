/* The Redis front end serves streams and pub/sub to Redis clients (doc/compatibility/redis.md). It
 * owns no socket: the client server (front/server) runs its connections. */
#ifndef SYNOD_FRONT_REDIS_FRONT_H
#define SYNOD_FRONT_REDIS_FRONT_H

#include "front/server/server.h"

/* Returns a protocol for the front_config of one client server. */
struct front_protocol *redis_front_new(struct mem *mem);
/* Call it before the first connection. The ports are those of its own listeners at the advertised
 * host; 0: none. `loopback` is a plain listener that only local clients reach; its port is 0 if
 * there is none. */
void redis_front_set_ports(struct front_protocol *protocol, uint16_t port, uint16_t tls_port,
                           const struct net_address *loopback);
/* Starts the work of a sentinel. Call it once, when the replica is ready. */
void redis_front_start(struct front_protocol *protocol, struct front *carrier);
/* Call it before that server closes. Accepts NULL, and a front that has not started. */
void redis_front_stop(struct front_protocol *protocol);
/* Call it after that server has closed. Accepts NULL. */
void redis_front_free(struct front_protocol *protocol);

#endif
