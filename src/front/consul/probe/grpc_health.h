/* One call of grpc.health.v1.Health/Check, as HTTP/2 bytes. It does no I/O. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_GRPC_HEALTH_H
#define SYNOD_FRONT_CONSUL_PROBE_GRPC_HEALTH_H

#include "front/consul/target.h"

struct grpc_health;

/* Copies what it needs of the target. */
struct grpc_health *grpc_health_new(struct mem *mem, const struct consul_target *target);
/* NULL is allowed. */
void grpc_health_free(struct grpc_health *call);
/* Appends the bytes that are due to be sent. */
void grpc_health_output(struct grpc_health *call, struct buffer *out);
/* Takes bytes from the server. Returns true once the call has ended. */
bool grpc_health_feed(struct grpc_health *call, struct bytes input);
/* Appends the outcome of a call that has ended. */
enum consul_health grpc_health_result(const struct grpc_health *call, struct text *output);

#endif
