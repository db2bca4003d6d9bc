/* Disaster recovery, for the host of a replica that was opened with config.alone. */
#ifndef SYNOD_REPLICA_RAISE_H
#define SYNOD_REPLICA_RAISE_H

#include "replica/replica.h"

/* Removes all other members and raises the counters (machine/raise.h), in one entry. Call it after
 * on_ready. Completes like replica_change, or with INVALID if the wall clock is wrong. */
void replica_recover_alone(struct replica *replica, struct request *request);

#endif
