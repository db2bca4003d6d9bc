/* The state that every engine keeps about the member it runs on: its identity, the time, how much
 * of its log is durable, and which peers are reachable. Every engine's state begins with it.
 *
 * Liveness is judged from messages alone, in both directions. A peer is "heard" while its last
 * message is younger than the election timeout, and it reports whether it hears this member. */
#ifndef SYNOD_CONSENSUS_LOCAL_H
#define SYNOD_CONSENSUS_LOCAL_H

#include "consensus/engine.h"
#include "consensus/resend.h"
#include "consensus/shared/delay.h"

/* Further allowances are added to the newest one. */
#define ALLOWANCES_MAX 16

/* The silence that a peer is allowed until it has applied the slot. */
struct allowance {
    uint64_t slot;
    uint64_t ns;
};

struct peer {
    uint16_t node;
    uint32_t index;
    bool down;     /* the host reported it down, and nothing arrived since */
    bool hears_us; /* as the peer last reported */
    uint64_t delivered_upto;
    uint64_t heard_ns;     /* 0: never */
    uint64_t applied_upto; /* the slot reported by its last heartbeat */
    uint64_t excused_ns;   /* its silence counts only from then on; 0: it is not excused */
    uint64_t pinged_ns;
    uint64_t arriving_ns; /* when bulk data last came from it; 0: never */
    uint64_t backlog_began_ns;
    uint64_t backlog_ns;       /* when bulk data to or from it was last in transit; 0: never */
    uint64_t reads_locally_ns; /* when it last reported local reads; 0: never */
    uint64_t lease_ns;         /* the read lease or follower lease that it last asked for, */
    uint64_t lease_asked_ns;   /* and when; 0: never */
    struct blob *lease_scope;  /* of the follower lease that it holds; NULL: none, or all data */
    uint64_t stamp;            /* its clock in its last heartbeat */
    uint64_t stamp_ns;         /* when that heartbeat arrived */
    uint64_t round_trip_ns;
    uint64_t distance_ns; /* the round trip without queueing: the last sample, if that is shorter */
    bool gap_ignored;     /* the gap before its next message is no delay of its own */
    bool replaced;        /* it was replaced as the leader, and has been silent since */
    struct delays delays;
    uint32_t allowances_count;
    struct allowance allowances[ALLOWANCES_MAX]; /* for slots above applied_upto, oldest first */
};

struct local {
    struct engine_config config;
    uint32_t index; /* of this member */
    member_set self;
    member_set everybody;
    member_set voters;
    member_set sick;       /* too slow to wait for, according to the last input */
    member_set slow_disks; /* likewise. The model checker gives none of these hints */
    member_set better;
    member_set worse;
    uint64_t lease_ns; /* the longest read lease that the host allows now */
    uint64_t now;
    struct lsn durable;
    bool started;
    bool nonvoting;     /* some of its state is lost: it learns but does not vote */
    bool observes;      /* it is in no quorum: it stores proposals, but its votes do not count */
    bool again;         /* bounded work is left over: wake at once */
    uint64_t told_upto; /* the highest slot that any leader reported as chosen */
    struct peer peers[MEMBERS_MAX]; /* by member index */
    struct engine_counters counters;
    uint64_t resumed_ns;  /* when the last stall of this member ended; 0: there was none */
    struct delays pauses; /* that caused an election */
};

/* Notes that a leader reports everything up to `upto` as chosen. Every leader of a higher ballot
 * has the same values there. A deposed leader may still propose different values after `upto`, so a
 * mismatch with entries fetched since from other members is not a conflict. */
void local_told(struct local *my, uint64_t upto);
void local_init(struct local *my, const struct engine_config *config);
void local_release(struct local *my);
/* When this incarnation (run of the process) started. Call it on INPUT_START. */
uint64_t local_alive(const struct local *my);
/* The peer with that node number; NULL for an unknown node and for this member. */
struct peer *local_peer(const struct local *my, uint16_t node);
/* Is the set a quorum of phase 1, or of phase 2? */
bool local_phase1(const struct local *my, member_set set);
/* True if the set is enough both to elect a leader and to commit. A candidate with less would only
 * disrupt the cluster. */
bool local_suffice(const struct local *my, member_set set);
bool local_phase2(const struct local *my, member_set set);
/* The highest slot that a phase 2 quorum holds, where member i holds all slots up to held[i]. */
uint64_t local_quorum_slot(const struct local *my, const uint64_t held[MEMBERS_MAX]);
/* May this step do more bulk work? If not, `again` is set, and the step is continued at once. */
bool local_may_add(struct local *my, const struct effects *fx);
/* Counters and peers. */
void local_status(const struct local *my, struct engine_status *ret_status);

/* Replaces the peer's lease_scope, which may be NULL. */
void peer_set_lease_scope(struct peer *peer, struct blob *scope);

/* Iterates over all other members, in index order. */
/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is a name that is declared here */
#define peers_each(peer, my)                                                                       \
    for (struct peer *peer = peer_next((my), NULL); peer != NULL; peer = peer_next((my), peer))
/* NOLINTEND(bugprone-macro-parentheses) */
struct peer *peer_next(const struct local *my, const struct peer *last);
static inline member_set peer_bit(const struct peer *peer)
{
    ensure(peer->index < MEMBERS_MAX);
    return (member_set)1 << peer->index;
}

/* Notes a message from the peer. `state` is set for a heartbeat, which reports the current state;
 * other messages may be stale. */
void peer_heard(struct local *my, struct peer *peer, uint64_t delivered_upto, bool state);
/* The peer's current silence is a failure, and says nothing about its delays. */
void peer_ignore_gap(struct peer *peer);
/* Advances the clock, and notices if this member has stalled since its last input. */
void local_advance(struct local *my, uint64_t now);
/* Excuses the silence of the peers that were heard at the last input; `now` is that of this one. */
void peers_excuse(struct local *my, const struct slow_entry *slow, uint64_t now);
/* The longest silence since its last message that a peer is allowed; 0 if none is excused now. */
uint64_t peers_excused_silence(const struct local *my);
/* Heard lately, whatever the host says about the connection? */
bool peer_hears(const struct local *my, const struct peer *peer);
bool peer_up(const struct local *my, const struct peer *peer);
void peer_on_backlog(const struct local *my, struct peer *peer);
/* True if earlier messages to it are still being sent, or they or their answers seem to be in
 * transit. See resend.h for when to repeat them all the same. */
bool peer_backlogged(const struct local *my, const struct peer *peer);
/* True if large messages from it are arriving. */
bool peer_arriving(const struct local *my, const struct peer *peer);
/* The members that are reachable in both directions, including this one. */
member_set peers_connected(const struct local *my);
/* True if the connected members are a quorum, but only with one of these slow disks. */
bool peers_need_slow_disk(const struct local *my, member_set among);
/* True if the peer may be sent an extra heartbeat now. At most one per quarter interval. */
bool peer_may_ping(struct local *my, struct peer *peer);
/* Round-trip measurement. A heartbeat carries the sender's clock (`stamp`), and the receiver's last
 * stamp plus the time since it arrived (`echo`). The receiver's clock minus the echo is the round
 * trip. */
uint64_t peer_echo(const struct local *my, const struct peer *peer);
void peer_measure(struct local *my, struct peer *peer, uint64_t stamp, uint64_t echo);
/* The longest round trip to a live peer, which is how long a request to all of them takes. */
uint64_t peers_round_trip(const struct local *my);
/* The same without the time that messages spent in queues, as after a member was frozen. */
uint64_t peers_distance(const struct local *my);
/* The read lease with which renewals over this round trip leave no gap, as far as the
 * configuration allows it. */
uint64_t local_lease_for(const struct local *my, uint64_t round_trip_ns);
/* Notes that the peer has asked for a lease of this length, which may be 0. */
void peer_asks_for_lease(const struct local *my, struct peer *peer, uint64_t length_ns);
/* Hashes the fields that affect future behaviour (engine_ops.fingerprint). */
uint64_t local_fold(const struct local *my, uint64_t hash);

/* True if `duration` has passed since `since`, or if `since` is 0 (never). */
bool local_passed(const struct local *my, uint64_t since, uint64_t duration);
/* Folds numbers into a fingerprint, in their order. */
#define FOLD(hash, ...)                                                                            \
    hash_bytes(hash, bytes_of((uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__})))
uint64_t fold_ballot(uint64_t hash, struct ballot ballot);
uint64_t fold_entry(uint64_t hash, const struct blob *entry);
/* Hashes a record's distance from the durable lsn, not its absolute lsn. */
uint64_t local_fold_lsn(const struct local *my, uint64_t hash, struct lsn lsn);

/* Decides when to ask the host for missing chosen slots. The host decides which peer to ask. */

struct missing {
    bool arriving;        /* this step received fetched entries */
    uint64_t asked_ns;    /* 0: never */
    uint64_t asked_upto;  /* the delivered slot at that time */
    uint64_t ticked_upto; /* the delivered slot at the last tick */
};

/* Emits EFFECT_FETCH if a live peer has delivered more than `upto`. */
void missing_ask(struct missing *missing, const struct local *my, uint64_t upto,
                 struct effects *fx);
/* True if a fetch was requested within the last heartbeat interval, or a sixteenth of it for a
 * non-voting member. The leader sends such a member no entries, so it learns only by fetching, and
 * its clients wait for that. */
bool missing_asked(const struct missing *missing, const struct local *my);
/* At each heartbeat: fetches if delivery has stalled. Whatever was in flight at the last one has
 * arrived or is lost. */
void missing_tick(struct missing *missing, const struct local *my, uint64_t upto,
                  struct effects *fx);
/* Call after a step. Hosts answer a fetch in parts; true if the next part should be requested. */
bool missing_more(struct missing *missing, const struct local *my, uint64_t upto);
uint64_t missing_fold(const struct missing *missing, const struct local *my, uint64_t hash);

#endif
