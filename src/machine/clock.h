/* Time in the log: a clock that reads the same on every member at the same place in the log, so
 * that holds and delays end alike everywhere.
 *
 * Only the command TICK moves it. A batch has one in front of its first timed command (service.h),
 * which the leader stamps just before it proposes the batch (replica/clock/clock.c). A run
 * of TICKs from one keeper is a shift. The keeper counts the milliseconds since it applied the
 * first TICK of its shift, and the clock shows these on top of what it showed then. Any other
 * keeper's TICK begins a new shift and moves nothing. So no two members' clocks are ever compared,
 * and time stands still while nobody leads.
 *
 * Invariant: since any timed command was proposed, at least as much time has passed as the clock
 * has advanced since it was applied, but for drift and a millisecond of rounding. */
#ifndef SYNOD_MACHINE_CLOCK_H
#define SYNOD_MACHINE_CLOCK_H

#include "base/base.h"

struct machine;

#define CLOCK_LEVEL 3 /* of TICK, and of keyspaces in snapshots */
#define CLOCK_NEVER UINT64_MAX
/* The clock stops here, after 140,000 years: a sum of it and a duration up to this cannot wrap. */
#define CLOCK_MAX (UINT64_C(1) << 52)
/* One TICK runs no more timers. */
#define CLOCK_TIMERS_MAX 1000u

/* What a TICK says. */
struct stamp {
    uint64_t keeper; /* drawn at random for each leadership; 0: no stamp, the TICK does nothing */
    uint64_t shift;  /* in which the keeper counted */
    uint64_t ms;
};

#define STAMP_SIZE 24u
#define TICK_SIZE (6u + STAMP_SIZE) /* in a batch */

struct clock {
    uint64_t now; /* milliseconds; never goes back */
    uint64_t keeper;
    uint64_t shift;  /* how many have begun */
    uint64_t base;   /* `now` when this one began */
    uint64_t tokens; /* the last one that was given: each is above all before it */
};

const struct clock *machine_clock(const struct machine *machine);
/* When the first timer of any service is due, by the clock; or CLOCK_NEVER. */
uint64_t machine_due(const struct machine *machine);

/* Where in a batch the stamp of its first TICK stands; 0 if it has none. */
size_t stamp_place(struct bytes entry);
/* Writes a stamp to such a place. */
void stamp_store(uint8_t *at, const struct stamp *stamp);

/* For the machine: applies a TICK. */
void clock_tick(struct machine *machine, const struct stamp *stamp);

#endif
