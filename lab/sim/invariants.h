/* Checks the internal invariants of a simulated member. A violation panics, which ends the run. */
#ifndef SYNOD_SIM_INVARIANTS_H
#define SYNOD_SIM_INVARIANTS_H

struct sim_member;

/* After every event that the member has handled. Does nothing if it is down. */
void invariants_after_event(const struct sim_member *m);
/* After every loop iteration: now and then, runs the checks that are too slow for each event. */
void invariants_after_iteration(struct sim_member *m);

#endif
