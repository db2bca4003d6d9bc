/* What every engine knows of the member that it runs on: who it is, what time it is, how far its
 * disk has come, and which peers it hears. Every engine's state begins with it.
 *
 * Liveness is judged from messages alone, in both directions: a peer is *heard* while its last
 * message is younger than the election timeout, and says itself whether it hears this member. */
#ifndef SYNOD_CONSENSUS_LOCAL_H
#define SYNOD_CONSENSUS_LOCAL_H

#include "consensus/engine.h"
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
    bool down;     /* the host said so, and nothing came since */
    bool hears_us; /* it said so */
    uint64_t delivered_upto;
    uint64_t heard_ns;     /* 0: never */
    uint64_t applied_upto; /* the slot reported by its last heartbeat */
    uint64_t excused_ns;   /* its silence counts only from then on; 0: it is not excused */
    uint64_t greeted_ns;
    uint64_t arriving_ns; /* when bulk data last came from it; 0: never */
    uint64_t backlog_began_ns;
    uint64_t backlog_ns;       /* when the link to it was last seen busy; 0: never */
    uint64_t reads_locally_ns; /* when it last said that it does; 0: never */
    uint64_t stamp;            /* its clock in its last heartbeat, */
    uint64_t stamp_ns;         /* which came then */
    uint64_t round_trip_ns;
    uint64_t distance_ns; /* the round trip without queueing: the last sample, if that is shorter */
    bool gap_ignored;     /* the gap before its next message is no delay of its own */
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
    member_set sick; /* as the last input said */
    uint64_t now;
    struct lsn durable;
    bool started;
    bool nonvoting; /* a part of its past is lost: this member learns but does not vote */
    bool observes;  /* it stands in no quorum: it takes what is proposed, and nobody counts that */
    bool again;     /* bounded work is left over: wake at once */
    uint64_t told_upto;             /* some leader said that all is chosen up to here */
    struct peer peers[MEMBERS_MAX]; /* by place */
    struct engine_counters counters;
    uint64_t resumed_ns; /* when the last stall of this member ended; 0: there was none */
};

/* A leader says how far all is chosen. Whoever leads later, in a higher ballot, has the same there.
 * One that leads no more may still propose something else behind it: what this member has fetched
 * since from others says nothing against that leader. */
void local_told(struct local *my, uint64_t upto);
void local_init(struct local *my, const struct engine_config *config);
/* Since when this life of the member goes on; asked at the start. */
uint64_t local_alive(const struct local *my);
/* The peer of that node; NULL for a stranger and for this member itself. */
struct peer *local_peer(const struct local *my, uint16_t node);
/* Is the set a quorum of phase 1, or of phase 2? */
bool local_phase1(const struct local *my, member_set set);
/* Could a member lead with these alone: be elected, and decide? Whoever could not only disturbs. */
bool local_suffice(const struct local *my, member_set set);
bool local_phase2(const struct local *my, member_set set);
/* The highest slot that a phase 2 quorum holds, if each member, by place, holds all up to one. */
uint64_t local_quorum_slot(const struct local *my, const uint64_t held[MEMBERS_MAX]);
/* May this step do more bulk work? If not, `again` is set, and the step is continued at once. */
bool local_may_add(struct local *my, const struct effects *fx);
/* Counters and peers. */
void local_status(const struct local *my, struct engine_status *ret_status);

/* Every other member, by place. */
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

/* A message came. `state`: it says how things are now; others may have been overtaken. */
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
/* True if earlier messages to it are still being sent. Repeating them would only add to the queue.
 */
bool peer_backlogged(const struct local *my, const struct peer *peer);
/* True if large messages from it are arriving. */
bool peer_arriving(const struct local *my, const struct peer *peer);
/* Whom messages reach in both directions, this member included. */
member_set peers_connected(const struct local *my);
/* May the peer be sent a heartbeat out of turn? At most one in a quarter of the interval. */
bool peer_greet(struct local *my, struct peer *peer);
/* A heartbeat carries the sender's clock, and the receiver's, as of now, without the time of
 * travel; of two such stamps a round trip is measured. */
uint64_t peer_echo(const struct local *my, const struct peer *peer);
void peer_measure(struct local *my, struct peer *peer, uint64_t stamp, uint64_t echo);
/* The longest round trip to a peer that is up: what a question to all of them takes. */
uint64_t peers_round_trip(const struct local *my);
/* The same without the time that messages spent in queues, as after a member was frozen. */
uint64_t peers_distance(const struct local *my);
/* What decides about the future in all this, as a number (engine_ops.fingerprint). */
uint64_t local_fold(const struct local *my, uint64_t hash);

/* Has that time passed since then? Always, if `since` never was. */
bool local_passed(const struct local *my, uint64_t since, uint64_t duration);
/* Folds numbers into a fingerprint, in their order. */
#define FOLD(hash, ...)                                                                            \
    hash_bytes(hash, bytes_of((uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__})))
uint64_t fold_ballot(uint64_t hash, struct ballot ballot);
uint64_t fold_entry(uint64_t hash, const struct blob *entry);
/* How far the disk has yet to come for a record, and not where it is. */
uint64_t local_fold_lsn(const struct local *my, uint64_t hash, struct lsn lsn);

/* Asking the host for chosen slots that are missing here: when. Of whom is its decision. */

struct missing {
    bool arriving;        /* this step took in what was fetched */
    uint64_t asked_ns;    /* 0: never */
    uint64_t asked_upto;  /* how far this member had delivered then, */
    uint64_t ticked_upto; /* and at the last tick */
};

/* Asks, if anybody has more than `upto`. */
void missing_ask(struct missing *missing, const struct local *my, uint64_t upto,
                 struct effects *fx);
/* Asked lately: within a heartbeat? One without a vote is sent nothing by the leader: fetching is
 * how it learns, and its clients wait for it, so it may ask again after a sixteenth of that. */
bool missing_asked(const struct missing *missing, const struct local *my);
/* At each heartbeat: whatever was on its way at the last one has arrived or is lost. */
void missing_tick(struct missing *missing, const struct local *my, uint64_t upto,
                  struct effects *fx);
/* After a step: hosts answer in parts, and each part asks for the next. True if there is one. */
bool missing_more(struct missing *missing, const struct local *my, uint64_t upto);
uint64_t missing_fold(const struct missing *missing, const struct local *my, uint64_t hash);

#endif
