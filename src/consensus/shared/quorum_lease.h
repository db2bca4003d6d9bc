/* Quorum leases: linearizable reads at followers without asking anybody (Moraru, Andersen and
 * Kaminsky 2014). First the rules, then the messages.
 *
 * A leader that holds a lease (read_lease.h) knows that nothing is decided without it. It gives
 * followers a *share* of that lease, which is a promise: "until it ends, nobody delivers a slot
 * that you have not heard of". So the leader *announces* each new slot to the holders, and holds
 * the slot back until each has *noted* it, or its share has run out. A holder reads at the last
 * slot that it has heard of; if nothing is under way, it has delivered that one already.
 *
 * Nothing of this is written down. A holder that restarts has no share; a leader that restarts
 * keeps quiet for a lease; and the next era has a new engine, and begins with a slot that every
 * holder has noted.
 *
 * Invariant: while a share lasts on its holder's clock, no member has delivered a slot beyond
 * share.slot. It rests on the assumption of read_lease.h, that clocks drift no more than so much.
 * Times are nanoseconds on the clock of the member that keeps the structure. */
#ifndef SYNOD_CONSENSUS_QUORUM_LEASE_H
#define SYNOD_CONSENSUS_QUORUM_LEASE_H

#include "consensus/shared/local.h"
#include "consensus/shared/read_lease.h"

/* What a holder has; zero at first. */
struct share {
    uint64_t until;
    uint64_t slot; /* the last that it has heard of */
};

/* What a leader has given out; zero at first. It outlives the ballot: the leader may be elected
 * again without the holders hearing of it. */
struct shares {
    member_set holders;
    struct share of[MEMBERS_MAX]; /* by place */
};

/* The last slot that may be delivered now; UINT64_MAX while no share is out. */
uint64_t shares_limit(const struct shares *shares, uint64_t now);

/* Local reads: the messages by which shares are asked for, renewed and honoured.
 * They are the same for every engine, name no ballot, and wait for no disk; so a learner may hold
 * a share as well as a voter. A version that does not know them drops them, and grants nothing.
 *
 * All that an engine does for them: it passes them on, says which slot may be under way
 * (read_index_view.last), and lets nobody learn of a slot beyond read_index_limit(). */

/* Election timeouts after its last read at which a member stops making writes wait for it. */
#define SHARE_IDLE_TIMEOUTS 10

/* An answer repeats `life` and `stamp` of its question. */
enum share_kind {
    SHARE_ASK = HEAD_KIND_COMMON, /* life, stamp, lease: 0 if it only tries the link */
    SHARE_GRANT,                  /* life, stamp, slot, lease: 0 for none */
    SHARE_ANNOUNCE,               /* life, slot */
    SHARE_NOTED,                  /* life, slot */
    SHARE_MODE,                   /* to all, now and then: I am one that reads locally */
    SHARE_KINDS,
};

struct share_message {
    uint8_t kind;
    uint8_t flags;
    uint64_t life;  /* of the member that asks or announces */
    uint64_t stamp; /* its clock */
    uint64_t lease; /* nanoseconds */
    uint64_t slot;
};

extern const struct head_format share_messages; /* of struct share_message */

struct local_reads {
    uint64_t life; /* unlike that of any earlier start of this member */
    uint64_t wake; /* of local_reads_pump() */
    /* Holder. */
    struct share share;
    uint64_t wanted_until; /* it renews its share until then */
    uint64_t ask_at;
    uint64_t answered_ns; /* when it sent the last request that was answered */
    uint64_t told_ns;     /* and its last SHARE_MODE */
    /* Leader. */
    struct shares shares;
    uint64_t announced_upto;
};

struct read_index;
struct read_index_view;

/* A read has come. True if it is safe at local->share.slot. */
bool local_reads_use(struct local_reads *local, const struct local *my);
/* Handles an INPUT_MESSAGE if it is one of the above. False: it is the engine's to judge. */
bool local_reads_on_message(struct read_index *reads, struct read_index_view view,
                            const struct input *input, struct effects *fx);
/* Ends a step: announces new slots, and asks for a share when it is time. */
void local_reads_pump(struct read_index *reads, struct read_index_view view, struct effects *fx);

#endif
