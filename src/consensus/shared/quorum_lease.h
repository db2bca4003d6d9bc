/* Follower leases: linearizable reads at followers without a round trip (the quorum leases of
 * Moraru, Andersen and Kaminsky 2014).
 *
 * A leader that holds a lease (read_lease.h) knows that nothing is decided without it. It can
 * therefore grant a follower lease (a "share" of its own, in message names), which promises: until
 * it expires, no member delivers a slot that the holder has not heard of. So the leader announces
 * each new slot to the holders, and holds the slot back until each has acknowledged it
 * (SHARE_NOTED) or that holder's lease has expired. A holder reads at the last slot that it has
 * heard of. If no write is in flight, it has already delivered that slot.
 *
 * A lease may have a scope: the part of the data that it covers. The holder sends it with each
 * request, and only hosts interpret it. The leader's host says which holders a proposal spares.
 * Every other slot is "marked" for a holder. Only marked slots are announced and held back, and
 * only covered reads use the lease. A lease without a scope has every slot marked. A release that
 * ignores scopes grants such a lease, which is safe for any scope.
 *
 * None of this is persisted. A restarted holder has no lease. A restarted leader waits for one
 * lease period. The next era has a new engine, and begins with a slot that every holder has
 * acknowledged.
 *
 * Invariant: while a follower lease is valid on its holder's clock, no member has delivered a
 * marked slot beyond that lease's `slot`. This relies on the bounded clock drift of read_lease.h.
 * Times are nanoseconds on the clock of the member that keeps the struct. */
#ifndef SYNOD_CONSENSUS_QUORUM_LEASE_H
#define SYNOD_CONSENSUS_QUORUM_LEASE_H

#include "consensus/shared/local.h"
#include "consensus/shared/read_lease.h"

/* One follower lease. Initially zero. */
struct follower_lease {
    uint64_t until;
    uint64_t slot; /* the last slot that the holder has heard of */
};

struct granted_lease {
    struct follower_lease lease;
    uint64_t marked; /* the last slot that is marked for the holder */
    uint64_t clear;  /* the holder has heard of every marked slot up to here */
};

/* The follower leases that a leader has granted. Initially zero. They outlive the ballot, because
 * the leader may be re-elected without the holders noticing. */
struct follower_leases {
    member_set holders;
    struct granted_lease of[MEMBERS_MAX]; /* by member index */
};

/* The last slot that may be delivered now; UINT64_MAX while no follower lease is valid. */
uint64_t follower_leases_limit(const struct follower_leases *granted, uint64_t now);

/* The messages that request, renew and honour follower leases. They are the same for every engine,
 * carry no ballot and wait for no disk, so a learner can hold a lease too. A release that does not
 * know them drops them, and grants nothing.
 *
 * An engine only has to pass them on, report the last slot that may be in flight
 * (read_index_view.last), and let no member learn of a slot beyond read_index_limit(). */

/* A holder stops renewing, and so stops delaying writes, this many election timeouts after its last
 * read. */
#define LEASE_IDLE_TIMEOUTS 10

/* A reply echoes the incarnation and `stamp` of its request. */
enum lease_kind {
    SHARE_ASK = HEADER_KIND_COMMON, /* incarnation, stamp, lease: 0 to only probe; entry: scope */
    SHARE_GRANT,                    /* incarnation, stamp, slot, lease: 0 for none */
    SHARE_ANNOUNCE,                 /* incarnation, slot */
    SHARE_NOTED,                    /* incarnation, slot */
    SHARE_MODE,                     /* periodically, to all: the sender uses local reads */
    SHARE_KINDS,
};

struct lease_message {
    uint8_t kind;
    uint8_t flags;
    uint64_t incarnation; /* of the member that asks or announces */
    uint64_t stamp;       /* its clock */
    uint64_t lease;       /* nanoseconds */
    uint64_t slot;
};

extern const struct header_format lease_messages; /* of struct lease_message */

struct local_reads {
    uint64_t incarnation; /* differs from that of every earlier run of this member */
    uint64_t wake;        /* of local_reads_pump() */
    /* Holder. */
    struct follower_lease grant;
    uint64_t wanted_until; /* it renews its lease until then */
    uint64_t ask_at;
    uint64_t answered_ns; /* when it sent the last request that was answered */
    uint64_t mode_ns;     /* when it sent its last SHARE_MODE */
    uint64_t target_slot; /* what the leader had delivered */
    uint64_t target_ns;   /* at this time */
    uint64_t current_ns;  /* the last such time whose slot is delivered here; 0: none */
    /* Leader. */
    struct follower_leases granted;
    uint64_t announced_upto; /* the last slot that was examined for marks */
    uint64_t reset_upto;     /* slots up to here are marked for all: see local_reads_reset */
};

struct read_index;
struct read_index_view;

/* Notes a new covered read. True if the lease is valid, so the read is safe at its `slot`. */
bool local_reads_use(struct local_reads *local, const struct local *my);
/* Call when the leader changes. Marks all slots so far, because their values may change. */
void local_reads_reset(struct local_reads *local);
/* Handles an INPUT_MESSAGE of one of the kinds above. False if the engine must handle it. */
bool local_reads_on_message(struct read_index *reads, struct read_index_view view,
                            const struct input *input, struct effects *fx);
/* Ends a step: announces new slots, and requests a lease when that is due. */
void local_reads_pump(struct read_index *reads, struct read_index_view view, struct effects *fx);

#endif
