/* The raise of all counters that clients compare: the revision, the term, delivery tokens and those
 * of the services. It follows every restore and recovery, because clients may have seen higher
 * values in the history that was lost.
 *
 * Nothing of that history is known, so the new values come from the wall clock. They grow faster
 * than a cluster can write, and stay below 10^14 for 30 years: Lua prints only 14 digits. */
#ifndef SYNOD_MACHINE_RAISE_H
#define SYNOD_MACHINE_RAISE_H

#include "machine/machine.h"

#define CLUSTER_VERSION_RAISE 10

/* Raises the counters to its floor, and compacts the history, so that watchers reload. It takes
 * effect only after the COMMAND_ERA of its own entry, whose ballots then begin at the new term. */
#define COMMAND_RAISE COMMAND_KIND(SERVICE_OF(COMMAND_ERA), 8)
#define RAISE_FLOOR(command) (*PAYLOAD_AS(uint64_t, command))

#define RAISE_PER_SECOND 100000u

/* The floor for a raise at this time; 0: the clock is wrong. */
uint64_t raise_floor_at(uint64_t wall_ms);
#define RAISE_CLOCK_WRONG                                                                          \
    "this machine's clock is not between the years 2027 and 2100, and the revisions after a "      \
    "restore or recovery come from it: set the clock"

/* The new value of a counter: the floor, or 10^9 more than a counter that has reached it. */
uint64_t raise_counter(uint64_t counter, uint64_t floor);

/* Marks a restored machine that has applied nothing yet. It must serve no client before a raise. */
void machine_await_raise(struct machine *machine);
bool machine_awaits_raise(const struct machine *machine);
/* The floor of the last raise; 0: there was none. A service that was unused then starts from it. */
uint64_t machine_raised_to(const struct machine *machine);
/* The store's part of a raise. A shard's target postpones it until its activation, because its
 * revision shows how much it has received. */
void machine_raise_revision(struct machine *machine);

#endif
