/* Waiting for a counter: the function that a front end calls. */
#ifndef SYNOD_SERVICE_COUNTER_LOCAL_WAIT_H
#define SYNOD_SERVICE_COUNTER_LOCAL_WAIT_H

#include "replica/request.h"
#include "service/counter/command.h"

/* Waits until the counter is at least `target` on this member. `name` is copied. A `timeout_ns` of
 * TIME_NEVER means no timeout. `done` may run before this returns, and gets:
 *
 *   OK       with a value of at least `target` in COUNTER_RESULT, or with REFUSAL_COUNTER_NAME
 *   TIMEOUT  this member has not seen the target in time; other members may have
 *   BUSY     the waiters would use more than local_config.wait_bytes
 *   STOPPED  or another reason why this member does not serve (replica_serving)
 *
 * Counters only grow, so OK is correct even on a lagging member and needs no replica_confirm. */
void counter_wait(struct replica *replica, struct request *request, struct bytes name,
                  uint64_t target, uint64_t timeout_ns);

#endif
