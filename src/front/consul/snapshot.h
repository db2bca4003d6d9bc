/* /v1/snapshot: a Synod backup in the container of a Consul snapshot. */
#ifndef SYNOD_FRONT_CONSUL_SNAPSHOT_H
#define SYNOD_FRONT_CONSUL_SNAPSHOT_H

#include "front/consul/api.h"

unsigned consul_snapshot_get(struct query *query, struct json *out);
void consul_snapshot_put(struct query *query, struct decoder *body);
/* They precede the routes for all other paths. */
extern const struct http_route consul_snapshot_routes[];

#endif
