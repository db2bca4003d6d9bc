/* Runs the HTTP, TCP and gRPC checks that are assigned to this member. See README.md. Every
 * function but consul_prober_start does nothing for NULL. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_PROBER_H
#define SYNOD_FRONT_CONSUL_PROBE_PROBER_H

#include "front/consul/target.h"
#include "front/server/server.h"

struct consul_prober;

/* Becomes the observer of the Consul service. The guard is borrowed. */
struct consul_prober *consul_prober_start(struct front *front, const struct consul_guard *guard);
/* Right before front_close, which then waits for the probes' connections to close. */
void consul_prober_stop(struct consul_prober *prober);
/* After the server has closed. */
void consul_prober_free(struct consul_prober *prober);
void consul_prober_metrics(const struct consul_prober *prober, struct buffer *out);

#endif
