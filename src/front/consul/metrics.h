/* The metrics of Consul's API (doc/operations/metrics.md). */
#ifndef SYNOD_FRONT_CONSUL_METRICS_H
#define SYNOD_FRONT_CONSUL_METRICS_H

#include "front/server/server.h"

/* The `metrics` hook of the HTTP protocol. */
void consul_metrics_write(struct front_protocol *protocol, struct front *front, struct buffer *out);

#endif
