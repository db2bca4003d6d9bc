/* Space limits: refuses a write that would take the live etcd keys under a prefix over their limit.
 * The store counts the bytes (store/counters.h). A write is checked on the local state before it
 * enters the log, so writes in flight can overshoot the limit. */
#ifndef SYNOD_FRONT_SERVER_SPACE_LIMITS_H
#define SYNOD_FRONT_SERVER_SPACE_LIMITS_H

#include "front/server/call.h"
#include "front/server/client_limit.h"

struct space_limit_state {
    uint64_t used;
    uint64_t exceeded; /* writes that were refused or warned about since the limit was set */
    bool counting;     /* `used` does not include all existing keys yet */
};

/* Replaces the space limits with copies of the prefix limits among these, which must be disjoint.
 */
void space_limits_set(struct front *front, const struct client_limit *limits, uint32_t count);
/* All zero for a prefix that has no limit. */
struct space_limit_state space_limits_state(const struct front *front,
                                            const struct client_limit *limit);
void space_limits_metrics(const struct front *front, struct buffer *out);
void space_limits_free(struct front *front);

/* The following two need front->space_limits. */

/* Checks the puts that the command is or carries. False: the call has failed. */
bool space_limits_admit(struct call *call, const struct command *command);
/* Counts a slice of the existing keys, and wakes the front if more are left. */
void space_limits_count(struct front *front);

#endif
