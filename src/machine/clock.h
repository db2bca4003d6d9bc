/* The log clock. It has the same value on every member at the same log position, so visibility
 * timeouts and delays expire identically everywhere. See doc/time.md.
 *
 * Only the TICK command advances it. A batch has a TICK before its first timed command (service.h),
 * which the leader stamps just before proposing the batch. Consecutive TICKs from one clock owner
 * form a clock epoch. The owner stamps the milliseconds since it applied the first TICK of its
 * epoch, and the clock adds them to its value at that TICK. A TICK from a different owner starts a
 * new epoch and does not advance the clock. The clocks of two members are therefore never compared,
 * and the log clock stops while there is no leader.
 *
 * Invariant: the log clock never runs early. Its advance since a timed command was applied is at
 * most the real time since that command was proposed, apart from drift and 1 ms of rounding. */
#ifndef SYNOD_MACHINE_CLOCK_H
#define SYNOD_MACHINE_CLOCK_H

#include "base/base.h"

struct machine;

#define CLOCK_CLUSTER_VERSION 3 /* of TICK, and of keyspaces in snapshots */
#define CLOCK_NEVER UINT64_MAX
/* The clock stops here, after 140,000 years. Adding a duration of up to this value cannot
 * overflow. */
#define CLOCK_MAX (UINT64_C(1) << 52)
/* The most timers that one TICK runs. */
#define CLOCK_TIMERS_MAX 1000u

/* The fields of a TICK. */
struct stamp {
    uint64_t owner; /* clock owner: random for each leadership; 0: unstamped, so a no-op */
    uint64_t epoch; /* the clock epoch in which `ms` was measured */
    uint64_t ms;
};

#define STAMP_SIZE 24u
#define TICK_SIZE (6u + STAMP_SIZE) /* in a batch */

struct clock {
    uint64_t now; /* milliseconds; never decreases */
    uint64_t owner;
    uint64_t epoch;  /* the current clock epoch, counted from 1 */
    uint64_t base;   /* `now` when this epoch began */
    uint64_t tokens; /* the last token issued, as for a delivery; strictly increasing */
};

const struct clock *machine_clock(const struct machine *machine);
/* When the first timer of any service is due, by the clock; or CLOCK_NEVER. */
uint64_t machine_due(const struct machine *machine);

/* The offset of the stamp of a batch's first TICK; 0 if it has none. */
size_t stamp_offset(struct bytes entry);
/* Writes a stamp at that offset. */
void stamp_store(uint8_t *at, const struct stamp *stamp);

/* For the machine: applies a TICK. */
void clock_tick(struct machine *machine, const struct stamp *stamp);

#endif
