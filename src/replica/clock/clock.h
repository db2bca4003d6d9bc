/* Service time, the log's clock as this member drives it, and requests that wait for the wall
 * clock. */
#ifndef SYNOD_REPLICA_CLOCK_H
#define SYNOD_REPLICA_CLOCK_H

#include "replica/internal.h"

void service_time_init(struct replica *r);
/* In every loop iteration, before any timer runs. */
void service_time_tick(struct replica *r, uint64_t now);

void log_clock_init(struct replica *r);
void log_clock_stop(struct replica *r);
void log_clock_on_leadership(struct replica *r);
/* Returns a reference to the entry to propose: the batch, or a stamped copy if it has a TICK. */
struct blob *log_clock_stamp(struct replica *r, struct blob *entry);
void log_clock_tick(struct replica *r, uint64_t now);
uint64_t log_clock_wake(const struct replica *r);

#endif
