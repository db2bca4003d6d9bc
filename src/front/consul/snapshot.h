/* /v1/snapshot: a Synod backup in the container of a Consul snapshot. */
#ifndef SYNOD_FRONT_CONSUL_SNAPSHOT_H
#define SYNOD_FRONT_CONSUL_SNAPSHOT_H

#include "front/consul/api.h"

unsigned consul_snapshot_get(struct query *query, struct json *out);
void consul_snapshot_put(struct query *query, struct decoder *body);

#define CONSUL_SNAPSHOT_TYPE "application/x-gzip"
/* In a response that a root token has authorized, so that an agent may pass it on without TLS. */
#define CONSUL_SNAPSHOT_ROOT_HEADER "X-Synod-Root-Token"

/* They precede the routes for all other paths. */
extern const struct http_route consul_snapshot_routes[];

#endif
