/* A member by itself, for the parts that engines hold. */
#ifndef SYNOD_TEST_CONSENSUS_SUPPORT_LOCAL_H
#define SYNOD_TEST_CONSENSUS_SUPPORT_LOCAL_H

#include "consensus/shared/local.h"
#include "consensus/support_cluster.h" /* MS */

/* Member 1 of so many, with majorities; 100 ms heartbeats, 1 s elections, at 10 s on its clock. It
 * has heard nobody yet. */
void local_make(struct local *my, uint32_t members);
/* Everybody is heard, and hears this member, at this moment. */
void local_hear_all(struct local *my);

#endif
