/* Leader leases: reads at the leader without a round trip (Gray and Cheriton 1989; Chandra et al.
 * 2007, section 5.2). Shared by the engines that have a leader.
 *
 * A member that confirms a leader's read round (a batched ReadIndex) grants it a lease: it helps no
 * other member to lead until its own clock has advanced by the lease length plus the drift margin.
 * The leader holds the lease while every phase 1 quorum includes a grantor. It counts on its own
 * clock from when it sent the round, minus the margin. The grantor starts later and counts longer,
 * so the leader's lease ends first, whatever the message delays.
 *
 * A leader with read traffic renews when half of the lease has passed. One without asks for no
 * lease, so nothing delays its successor. Leadership transfer needs no exception: the leader stops
 * renewing, and tells its successor to take over once the existing leases have expired.
 *
 * The only assumption is that no member's clock drifts from true time by more than `lease_drift`
 * parts per million. Clocks need not agree on the time of day. A restarted member does not know
 * what it granted before, so it helps no member to lead for the longest lease period. */
#ifndef SYNOD_CONSENSUS_READ_LEASE_H
#define SYNOD_CONSENSUS_READ_LEASE_H

#include "consensus/engine.h"

struct read_lease {
    uint64_t length_ns; /* the longest that is granted, and what is asked for; 0: none */
    uint32_t drift;     /* parts per million */
    bool reads;         /* this member reads by leases when it leads */
    /* Grantor. */
    uint64_t granted_until;
    uint16_t granted_to;  /* NODE_NONE: an unknown member, before the restart */
    uint64_t quiet_until; /* when its earlier grants to other members expire */
    /* Leader. */
    uint64_t held_until;
    bool asked;          /* a read arrived since the last round, so renew the lease */
    bool delegated;      /* a follower lease (quorum_lease.h) was requested since the last round */
    uint64_t renewed_ns; /* when it last asked for one */
};

void read_lease_init(struct read_lease *lease, const struct engine_config *config);
/* The margin that a grantor adds and a holder subtracts. With all clocks within `drift` of true
 * time, length*(1 - drift) on the slowest clock ends before length*(1 + drift) on the fastest. */
uint64_t read_lease_margin(const struct read_lease *lease, uint64_t length_ns);
/* Call after a restart, when the member may have granted a lease that it does not remember. */
void read_lease_start(struct read_lease *lease, uint64_t now);
/* May this member help `node` to lead? */
bool read_lease_lets(const struct read_lease *lease, uint64_t now, uint16_t node);
/* When it may help `node`; at most `now` if it may already. */
uint64_t read_lease_free_at(const struct read_lease *lease, uint16_t node);
/* Grants `node` a lease. Returns its length, or 0 if that length is not allowed. */
uint64_t read_lease_grant(struct read_lease *lease, uint64_t now, uint16_t node,
                          uint64_t length_ns);

/* Leader. The length to ask for with a round that is sent now, 0: none. Grants it to itself. */
uint64_t read_lease_ask(struct read_lease *lease, uint64_t now, uint16_t self);
/* Extends the lease: enough grantors have confirmed a round that asked for this length, and was
 * first sent at `sent`. */
void read_lease_hold(struct read_lease *lease, uint64_t sent, uint64_t length_ns);
/* Until when a read needs no round; 0 if it needs one. Marks the lease as worth renewing. A
 * `local` read is one that this member would serve under a follower lease. */
uint64_t read_lease_use(struct read_lease *lease, uint64_t now, bool local);
/* Notes a request for a follower lease. The next round asks for a lease, whatever this member's own
 * read mode. */
void read_lease_delegate(struct read_lease *lease);
/* True if the lease should be renewed now, even though no read is waiting. */
bool read_lease_ends(const struct read_lease *lease, uint64_t now);
/* Drops the lease when this member stops leading. */
void read_lease_drop(struct read_lease *lease);

#endif
