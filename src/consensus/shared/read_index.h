/* Linearizable reads by read index (Ongaro 2014, section 6.4), and by leases of the leader: at
 * which slot does the state contain everything that was complete when the read came? For engines
 * with a leader.
 *
 * The leader notes how far it has got, then asks whether it still leads, and believes it when no
 * phase 1 quorum can do without one of those who said yes: then nobody took over in between. A
 * round is sent after the reads that it confirms were registered, and its number is never used
 * twice; reads that wait while rounds are under way share the next one. Followers ask their leader
 * for a slot. While a lease is held (read_lease.h) no round is needed, and a follower that holds a
 * share of it (quorum_lease.h) need not ask.
 *
 * Where others may learn of a slot before the leader does (Fast Paxos, Mencius, direct
 * acknowledgements), a write may be complete that the leader has not delivered. Such slots are
 * *exposed*: a read includes them, and is not answered before the leader's host has seen them, for
 * one of them may have ended the era. */
#ifndef SYNOD_CONSENSUS_READ_INDEX_H
#define SYNOD_CONSENSUS_READ_INDEX_H

#include "consensus/shared/election.h"
#include "consensus/shared/quorum_lease.h"

#define READS_MAX 128
#define READ_INDEX_ROUNDS_NEAR 4
#define READ_INDEX_ROUNDS_MAX 16

/* What members say to each other; every engine has a message for each, in this order. */
enum read_word {
    READ_ROUND,    /* id, lease: do you still follow me? */
    READ_ACK,      /* id, lease: I do */
    READ_INDEX,    /* id: a follower asks for a safe slot */
    READ_INDEX_OK, /* id, slot */
};

struct read_index_message {
    enum read_word word;
    uint64_t id;
    uint64_t slot;
    uint64_t lease;
    uint64_t until; /* not to be sent once the clock is there */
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
    uint64_t id;    /* between members; of the one that asks */
    uint64_t slot;
    uint64_t shared_slot; /* a share said that it is safe there; 0: none did */
    uint64_t round;
    uint64_t deadline;
};

struct read_index_round {
    uint64_t id; /* 0: free */
    member_set acks;
    member_set grants; /* of the lease that was asked for with it */
    uint64_t lease;    /* its length; 0: none */
    uint64_t began_ns; /* first sent, */
    uint64_t sent_ns;  /* and last */
};

struct read_index {
    struct read_lease lease;
    struct local_reads local;
    uint64_t read_id;
    uint64_t round_id;
    uint64_t exposed_upto;
    uint64_t settled_upto; /* delivered in earlier steps; kept up while it is less than that */
    uint32_t count;
    struct pending_read reads[READS_MAX];
    struct read_index_round rounds[READ_INDEX_ROUNDS_MAX];
};

/* How the engine stands at the moment, and how it sends. */
struct read_index_view {
    const struct local *my;
    const struct election *election;
    bool ready;    /* it leads, and all that was ever acknowledged is at or below */
    uint64_t slot; /* this one */
    uint64_t last; /* while it leads, nobody delivers a later slot before it has raised this */
    void (*send)(const struct local *my, uint16_t to, const struct read_index_message *message,
                 struct effects *fx);
};

void read_index_init(struct read_index *reads, const struct engine_config *config);
/* The member has started; its numbers are unlike any that an earlier life of it used. */
void read_index_start(struct read_index *reads, const struct local *my, uint64_t unique);
void read_index_ask(struct read_index *reads, struct read_index_view view, uint64_t token,
                    struct effects *fx);
/* A ROUND is only passed on if its sender is followed, an ACK only if it is for this leadership. */
void read_index_on_message(struct read_index *reads, struct read_index_view view, struct peer *from,
                           const struct read_index_message *message, struct effects *fx);
/* Leader: from now on others may learn before it that this slot is chosen. */
void read_index_expose(struct read_index *reads, uint64_t slot);
/* Who exposes slots calls this in each step before it delivers any: reads that waited for what
 * earlier steps delivered are answered. */
void read_index_settle(struct read_index *reads, struct read_index_view view, struct effects *fx);
/* With so much delivered, is there work for read_index_settle? */
bool read_index_unsettled(const struct read_index *reads, uint64_t delivered_upto);
/* The leader changed: no lease is held, and what was under way with the old one starts over. */
void read_index_reset(struct read_index *reads);
void read_index_tick(struct read_index *reads, struct read_index_view view, struct effects *fx);
void read_index_pump(struct read_index *reads, struct read_index_view view, struct effects *fx);
/* How many rounds may be under way. Nearby a few, so that reads share them; far apart more, for a
 * read that finds none free waits a part of that long round trip. */
uint32_t read_index_rounds(uint64_t round_trip_ns);
/* The next deadline of the reads and of the election. */
uint64_t read_index_wake(const struct read_index *reads, const struct election *election,
                         const struct local *my);
/* Does this member lead, and mean to go on? Only then it uses or renews a lease. */
bool read_index_may_lease(struct read_index_view view);
/* The last slot of which this member may let anybody know that it is chosen: the holders of its
 * shares have not heard of later ones. */
uint64_t read_index_limit(const struct read_index *reads, const struct local *my);

/* Panics if something is wrong; `barrier`: no read is answered below it. */
void read_index_check(const struct read_index *reads, struct read_index_view view,
                      uint64_t barrier);
uint64_t read_index_fold(const struct read_index *reads, const struct local *my, uint64_t hash);

#endif
