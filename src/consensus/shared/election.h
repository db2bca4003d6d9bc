/* When to stand for election, and whom to follow: what engines with a leader have in common. How
 * votes or promises are asked for and counted is theirs.
 *
 * After the ballot leader election of OmniPaxos (Ng et al. 2023) and Raft's pre-vote (Ongaro 2014,
 * section 9.6): everybody sends heartbeats to everybody; a candidate first ASKS whether it would be
 * followed, which changes nothing anywhere, and members that hear a live leader say no: so a member
 * that comes back, or that lost its own link alone, disturbs nobody. A leader stays while a phase 2
 * quorum follows it (check quorum). Waiting times are random and grow with every failure, and
 * whoever said yes to another waits: no duels. Nothing here can break safety.
 *
 *   FOLLOWING --suspicion--> PRE_CANDIDATE --would be followed--> CANDIDATE --phase 1--> leading
 *   and back, from each: a leader, a higher ballot, no answer, no quorum
 */
#ifndef SYNOD_CONSENSUS_ELECTION_H
#define SYNOD_CONSENSUS_ELECTION_H

#include "consensus/shared/local.h"
#include "consensus/shared/read_lease.h"

enum phase {
    PHASE_FOLLOWING,
    PHASE_PRE_CANDIDATE,
    PHASE_CANDIDATE,
    PHASE_TAKING_OVER, /* elected, and not up to date yet; not every engine has it */
    PHASE_LEADING,
};

struct election {
    enum phase phase;
    uint16_t leader;      /* who is followed */
    uint16_t last_leader; /* the same, kept during an election */
    bool suspected;
    uint64_t leader_heard_ns;
    uint64_t following_ns; /* since when it follows this leader */
    bool watching;         /* `campaign_at` was set by the leader's last message */
    uint64_t tick_at;      /* the next heartbeat */
    uint64_t campaign_at;  /* stands then, if no leader is heard before */
    uint64_t jitter_ns;
    uint32_t backoff;
    struct prng prng;
    /* The candidacy. */
    uint64_t attempt;
    uint64_t deadline;
    uint64_t repeat_at;
    struct lsn ballot_lsn; /* the record of its ballot, or term */
    uint64_t promised_ns;  /* when this member last voted for another; 0: never */
    bool undisputed; /* the era begins with its candidacy: it asks for votes before it hears anybody
                      */
    /* Leading. */
    uint64_t led_since_ns;
    bool deserted;        /* no quorum followed at the last tick */
    uint16_t transfer_to; /* who is to lead next; NODE_NONE: nobody */
    uint64_t transfer_at; /* it is told then, and again */
    uint64_t transfer_deadline;
    uint64_t yields_until; /* it does not stand against its successor before then */
    /* What the host was told last. */
    enum role told_role;
    uint16_t told_leader;
    struct ballot told_ballot;
    uint16_t counted_leader; /* of the last leader change that was counted */
    struct ballot counted_ballot;
};

/* What the clock asks for. */
enum election_due {
    ELECTION_NOTHING,
    ELECTION_CAMPAIGN, /* ask whether a quorum would follow */
    ELECTION_REPEAT,   /* ask again those that have not answered */
    ELECTION_GIVE_UP,  /* step down, back off */
};

void election_init(struct election *e, const struct engine_config *config);
/* The member has started. One that is a quorum by itself waits for nobody. */
void election_start(struct election *e, const struct local *my);

/* It has said yes to another one, which gets the time to be elected. */
void election_yield(struct election *e, const struct local *my);
/* Soon: there is no leader any more that others would miss. */
void election_hurry(struct election *e, const struct local *my);
/* What the last candidacies failed for is over; or, if not `at_once`, is about to be. */
void election_retry(struct election *e, const struct local *my, bool at_once);
/* A whole timeout from now. */
void election_wait_for_leader(struct election *e, const struct local *my);
/* After a failure, longer with each. */
void election_back_off(struct election *e, const struct local *my);

/* Does this member hear a leader, or lead? Then it helps nobody else to. */
bool election_leader_is_fresh(const struct election *e, const struct local *my);
/* A message of the leader. The engine has stepped down before if this one is new. */
void election_follow(struct election *e, const struct local *my, uint16_t leader);
/* Bytes are arriving from `node`. If it is the leader, its heartbeats wait behind them. */
void election_on_heard(struct election *e, const struct local *my, uint16_t node);
/* True if large messages from the leader are arriving. */
bool election_leader_is_sending(const struct election *e, const struct local *my);
/* For engines whose phase 1 carries entries: a candidate does not give up while they arrive.
 * Bytes from a peer that does not hear the candidate cannot be an answer, and do not count. */
void election_prolong(struct election *e, const struct local *my, uint16_t node);
/* It seems to be gone: the host or it itself said so. */
void election_suspect(struct election *e, const struct local *my);
/* The connection to `node` is down. If that one leads, or `supported` is it and stands: suspect. */
void election_on_down(struct election *e, const struct local *my, uint16_t node,
                      uint16_t supported);
/* It votes for another: that one gets time to win, unless it leads already and this is late. */
void election_support(struct election *e, const struct local *my);
/* Has another candidate, `node`, got this member's support a moment ago? Let it finish. */
bool election_supports(const struct election *e, const struct local *my, uint16_t node);
/* Neither leads nor stands any more, and knows of no leader. */
void election_step_down(struct election *e, struct local *my);
/* Begins to ask. False, and a later try, if too few are connected to lead, or it has just handed
 * over. */
bool election_ask(struct election *e, const struct local *my);
/* A ballot of its own; `election_ns` from now it is given up. */
void election_stand(struct election *e, struct local *my);
/* Has this member drawn a ballot that is not on its disk yet? Then it says nothing to anybody: who
 * heard of the ballot would leave its leader, long before it is asked for a promise or a vote. */
bool election_undeclared(const struct election *e, const struct local *my);
/* Those that were asked have not all answered. False if they cannot have been asked yet; else they
 * are asked again. */
bool election_stand_on(struct election *e, const struct local *my);
/* A heartbeat came: if this candidate asked for votes before it heard anybody, whoever enters the
 * era after that has missed the question, and is asked again. True: the peer has just come, and is
 * sent a heartbeat without waiting for the next tick. */
bool election_meet(struct election *e, struct local *my, struct peer *peer, bool hears_us);
/* Elected. */
void election_lead(struct election *e, const struct local *my);
/* Is it time for heartbeats? */
bool election_tick(struct election *e, const struct local *my);
/* At each heartbeat of a leader: does it go on leading? A leader that a quorum does not follow
 * serves nobody and must not keep the few that hear it from following a better one. Not at the
 * first sight of it: after a sleep of its own, what the others said meanwhile is still to be read.
 */
bool election_leader_tick(struct election *e, const struct local *my, member_set followers);

enum election_due election_due(const struct election *e, const struct local *my,
                               const struct read_lease *lease);
uint64_t election_wake(const struct election *e, const struct local *my,
                       const struct read_lease *lease);

/* Handing over: to the node, if it is another member; NODE_NONE: to whoever has come furthest, by
 * place. Given up after an election timeout. */
void election_transfer(struct election *e, const struct local *my, const struct read_lease *lease,
                       uint16_t node, const uint64_t progress[MEMBERS_MAX]);
/* Who hands over takes nothing new, as soon as the others may help its successor: while leases for
 * reads are out, the order would be in vain, and clients are served. */
bool election_leaving(const struct election *e, const struct local *my,
                      const struct read_lease *lease);
/* The successor if it is time to tell it, provided that it has everything; else NULL. */
const struct peer *election_successor(const struct election *e, const struct local *my);
/* It was told: not again before the next heartbeat. */
void election_told_successor(struct election *e, const struct local *my);

/* Tells the host what changed, if anything did. `ready`: leads, and has delivered all that was
 * chosen before. Without a leader, and not standing for one, a new ballot is no news. */
void election_tell_role(struct election *e, struct local *my, bool ready, struct ballot ballot,
                        struct effects *fx);
/* The leader, this member included; NODE_NONE: none is known. */
uint16_t election_leader(const struct election *e, const struct local *my, bool ready);
/* Role, leader, counters and peers. */
void election_status(const struct election *e, const struct local *my, bool ready,
                     struct engine_status *ret_status);
/* For fingerprints: which deadline comes first, and what is silent for too long. */
uint64_t election_fold(const struct election *e, const struct local *my, uint64_t hash);

#endif
