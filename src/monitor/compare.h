/* Compares this member's state with that of every peer, using the digests in their reports. It
 * reads no clock and does no I/O, so the simulator runs it too.
 *
 * Invariant: a peer is marked as differing only after two digests of the same slot were unequal.
 * This member is outvoted only after a peer has seen a majority agree on another digest. */
#ifndef SYNOD_MONITOR_COMPARE_H
#define SYNOD_MONITOR_COMPARE_H

#include "monitor/report.h"
#include "replica/request.h"

/* A peer's reported digest at one slot. An unreported digest is 0; slot 0 means no claim. */
struct claim {
    uint64_t slot;
    uint32_t state; /* slot_digests.state */
};

struct peer_comparison {
    uint16_t node;
    uint64_t incarnation;
    uint64_t report_ns;    /* arrival of the last report that was compared */
    struct claim matched;  /* the latest that was equal; claims before it are out of date */
    struct claim majority; /* a digest that it saw a majority agree on; waits like `ahead` */
    struct claim ahead;    /* waits until this member has applied its slot */
    struct claim mismatch; /* the latest that differed; a match at a later slot clears it */
};

/* Initially zero. */
struct comparison {
    uint64_t base_slot;     /* machine_base_slot at the last update */
    uint64_t outvoted_slot; /* at which a majority of the voters had another state; 0: none */
    uint32_t peers_count;
    struct peer_comparison peers[MEMBERS_MAX]; /* in the order of replica_status.peers */
};

/* Compares the reports that have arrived since the last call. Then fills in these parts of this
 * member's report: the slot, the digests, the peers' nodes, `differing_peers` and the majority's
 * claim. */
void comparison_update(struct comparison *comparison, const struct machine *machine,
                       const struct replica_status *status, uint64_t now, struct report *own);

#endif
