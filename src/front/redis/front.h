/* The Redis front end serves streams and pub/sub to Redis clients (doc/compatibility/redis.md). It
 * owns no socket: the client server (front/server) runs its connections. */
#ifndef SYNOD_FRONT_REDIS_FRONT_H
#define SYNOD_FRONT_REDIS_FRONT_H

#include "front/server/server.h"

/* Returns a protocol for the front_config of one client server. */
struct front_protocol *redis_front_new(struct mem *mem);
/* Call it after that server has closed. Accepts NULL. */
void redis_front_free(struct front_protocol *protocol);

#endif
