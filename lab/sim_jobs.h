/* Runs simulator seeds in parallel worker processes, one whole run at a time. A run is a pure
 * function of its options, so it does not matter which worker executes it.
 *
 * Invariant: every task is reported exactly once. If its worker crashes or hangs, it is reported as
 * a failure of the oracle "crash" or "hang". */
#ifndef SYNOD_CLI_SIM_JOBS_H
#define SYNOD_CLI_SIM_JOBS_H

#include "sim/run.h"

struct sim_jobs {
    uint32_t workers;
    uint64_t tasks;       /* 0 .. tasks - 1; UINT64_MAX: until `deadline_ns` */
    uint64_t deadline_ns; /* monotonic clock; no task starts after it; 0: none */
    uint64_t hang_ns;     /* of processor time; a task that takes more is a failure */
    void *owner;
    /* Returns the options of task i. Called in the worker. */
    void (*task)(void *owner, uint64_t i, struct sim_options *ret_options);
    /* Called in the parent process, in order of completion. */
    void (*done)(void *owner, uint64_t i, const struct sim_result *result);
    /* Called a few times per second. */
    void (*tick)(void *owner);
};

/* Returns false, after printing a message, if the workers cannot be started. */
bool sim_jobs_run(const struct sim_jobs *jobs);
uint64_t sim_jobs_clock_ns(void);

#endif
