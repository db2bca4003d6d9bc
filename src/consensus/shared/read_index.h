/* Linearizable reads by read index (Ongaro 2014, section 6.4) and by leader lease, for engines with
 * a leader. Finds a slot at which the state includes every write that completed before the read
 * arrived.
 *
 * The leader notes its current slot, then asks the members whether it still leads (a "round"). It
 * is confirmed when every phase 1 quorum includes a member that said yes, because no other leader
 * can then have taken over. A round is sent after the reads that it confirms were registered, and
 * its number is never reused. Reads that arrive while rounds are in flight share the next one.
 * Followers ask their leader for a slot. Such a request is sent after its read arrived, so it
 * counts as that follower's yes. If that confirms the leader, as among three members, it needs no
 * round. A leader with a lease (read_lease.h) needs no round, and a follower with a follower lease
 * (quorum_lease.h) need not ask.
 *
 * In Fast Paxos, in Mencius and with direct acknowledgements, other members may learn a slot before
 * the leader does, so a write may be complete that the leader has not delivered. Such slots are
 * "exposed". A read includes them, and is not answered until the leader's host has seen them,
 * because one of them may have ended the era. */
#ifndef SYNOD_CONSENSUS_READ_INDEX_H
#define SYNOD_CONSENSUS_READ_INDEX_H

#include "consensus/shared/election.h"
#include "consensus/shared/quorum_lease.h"
#include "consensus/shared/window.h"

#define READS_MAX 128
#define READ_INDEX_ROUNDS_NEAR 4
#define READ_INDEX_ROUNDS_MAX 16

/* The kinds of read message. Every engine has a message for each, in this order. */
enum read_kind {
    READ_ROUND,    /* id, lease: do you still follow me? */
    READ_ACK,      /* id, lease: I do */
    READ_INDEX,    /* id: a follower asks for a safe slot */
    READ_INDEX_OK, /* id, slot */
};

struct read_index_message {
    enum read_kind kind;
    uint64_t id;
    uint64_t slot;
    uint64_t lease;
    bool confirms;  /* of a received READ_INDEX: see read_index_on_message */
    uint64_t until; /* drop the message once the clock reaches this */
};

enum read_state {
    READ_FREE,
    READ_WAITING,    /* for a leader, or for the next round */
    READ_CONFIRMING, /* leader: its round is under way */
    READ_FORWARDED,  /* follower: the leader was asked */
    READ_CONFIRMED,  /* leader: it waits for exposed slots */
};

struct pending_read {
    enum read_state state;
    uint16_t from;  /* NODE_NONE: this member's host; else the peer that asked */
    uint64_t token; /* the host's */
    uint64_t id;    /* identifies the read in messages; chosen by the asker */
    uint64_t slot;
    uint64_t lease_slot; /* the slot at which a follower lease makes it safe; 0: none */
    uint64_t round;
    uint64_t deadline;
};

struct read_index_round {
    uint64_t id; /* 0: free */
    member_set acks;
    member_set grants; /* of the lease that was asked for with it */
    uint64_t lease;    /* its length; 0: none */
    uint64_t began_ns; /* when it was first sent */
    uint64_t sent_ns;  /* when it was last sent */
};

struct read_index {
    struct read_lease lease;
    struct local_reads local;
    uint64_t read_id;
    uint64_t round_id;
    uint64_t exposed_upto;
    uint64_t settled_upto; /* delivered in earlier steps; updated only while below exposed_upto */
    uint32_t count;
    struct pending_read reads[READS_MAX];
    struct read_index_round rounds[READ_INDEX_ROUNDS_MAX];
};

/* The engine's current state, and its function for sending read messages. */
struct read_index_view {
    const struct local *my;
    const struct election *election;
    bool ready;    /* it leads, and every acknowledged write is at or below `slot` */
    uint64_t slot; /* the read index */
    uint64_t last; /* while it leads, no member delivers a slot beyond this */
    void (*send)(const struct local *my, uint16_t to, const struct read_index_message *message,
                 struct effects *fx);
    const struct window *log;
};

void read_index_init(struct read_index *reads, const struct engine_config *config);
/* Call on INPUT_START. Picks read ids that no earlier incarnation of this member used. */
void read_index_start(struct read_index *reads, const struct local *my, uint64_t unique);
/* Handles an INPUT_READ. */
void read_index_ask(struct read_index *reads, struct read_index_view view,
                    const struct input *input, struct effects *fx);
/* The engine must pass on a READ_ROUND only if it follows the sender, and a READ_ACK only if it is
 * for the current ballot. A READ_INDEX `confirms` only if it is for the current ballot, and has the
 * flag that its sender sets while it may vote. */
void read_index_on_message(struct read_index *reads, struct read_index_view view, struct peer *from,
                           const struct read_index_message *message, struct effects *fx);
/* Leader: from now on, other members may learn first that this slot is chosen. */
void read_index_expose(struct read_index *reads, uint64_t slot);
/* An engine that exposes slots calls this in each step, before it delivers any. Answers the reads
 * that waited for slots delivered in earlier steps. */
void read_index_settle(struct read_index *reads, struct read_index_view view, struct effects *fx);
/* True if read_index_settle has work once `delivered_upto` is delivered. */
bool read_index_unsettled(const struct read_index *reads, uint64_t delivered_upto);
/* Call on INPUT_PEER. Drops the peer's pending reads, which it repeats. Its memory may have been
 * reverted, and then it would take the answers for those of later reads with the same ids. */
void read_index_on_peer(struct read_index *reads, uint16_t node);
/* Call when the leader changes. Drops the lease, and restarts this member's pending reads. */
void read_index_reset(struct read_index *reads);
void read_index_tick(struct read_index *reads, struct read_index_view view, struct effects *fx);
void read_index_pump(struct read_index *reads, struct read_index_view view, struct effects *fx);
/* How many rounds may be in flight. Few on a fast network, so that reads share them. More on a slow
 * one, because a read that finds none free waits for part of a long round trip. */
uint32_t read_index_rounds(uint64_t round_trip_ns);
/* The next deadline of the reads and of the election. */
uint64_t read_index_wake(const struct read_index *reads, const struct election *election,
                         const struct local *my);
/* True if this member leads and is not transferring leadership. Only then does it use or renew a
 * lease. */
bool read_index_may_lease(struct read_index_view view);
/* The last slot that this member may reveal as chosen. The next one may affect the holder of a
 * follower lease, which has not heard of it. */
uint64_t read_index_limit(const struct read_index *reads, const struct local *my);

/* Panics if an invariant is broken. No read may be answered below `barrier`. */
void read_index_check(const struct read_index *reads, struct read_index_view view,
                      uint64_t barrier);
uint64_t read_index_fold(const struct read_index *reads, const struct local *my, uint64_t hash);

#endif
