/* The adaptive election timeout: how long to wait for a silent leader, based on the delays that
 * this member has measured.
 *
 * Every member sends a heartbeat to every other in each interval. A longer gap between two messages
 * of a peer is a delay of that peer. Its longest recent delay predicts how long it may be silent
 * while it is healthy. One member's delays say nothing about another member, except that a
 * pause which caused an election counts for every later leader.
 *
 * This only decides when a member asks for an election, or agrees to one. Safety does not depend on
 * it: read leases and client leases have their own timers. */
#ifndef SYNOD_CONSENSUS_DELAY_H
#define SYNOD_CONSENSUS_DELAY_H

#include "consensus/engine.h"

struct delays {
    uint64_t longest_ns;
    uint64_t at_ns; /* when that was observed */
};

/* Notes a gap that ends now. One of a whole election timeout is a failure, and is ignored. */
void delays_observe(struct delays *delays, const struct engine_config *config, uint64_t now,
                    uint64_t gap_ns);
/* The silence since `since` after which a leader is suspected: from 220 ms with default timings
 * up to the election timeout. `round_trip_ns` is the longest to any peer. */
uint64_t delays_timeout(const struct delays *delays, const struct engine_config *config,
                        uint64_t since, uint64_t round_trip_ns);

#endif
