/* A steady load on a demo's cluster, as the planner knows it: one put a second, through each member
 * in turn, and linearizable gets through all of them meanwhile. Nothing waits for an answer. */
#ifndef SYNOD_CLI_PLAN_STEADY_H
#define SYNOD_CLI_PLAN_STEADY_H

#include "cli/demo/demo.h"

/* Times in milliseconds, by member. */
struct steady {
    double put[DEMO_MEMBERS_MAX]; /* the median: they are few, and all alike */
    double get[DEMO_MEMBERS_MAX]; /* the mean: some meet a put, and most do not */
};

/* Each member takes `puts` in all, and about `gets` a second, which begin `warmup_ms` earlier.
 * All that is done `passes` times, and each request counts with its median. False after a message.
 */
bool steady_measure(struct demo *demo, uint32_t puts, uint32_t gets, uint32_t passes,
                    uint64_t warmup_ms, struct steady *ret_steady);

#endif
