/* Election timing for all engines with a leader: when to campaign and which leader to follow. Each
 * engine requests and counts its own votes or promises. Nothing here can break safety.
 *
 * The design follows OmniPaxos's ballot leader election (Ng et al. 2023) and Raft's pre-vote
 * (Ongaro 2014, section 9.6). All members exchange heartbeats. A candidate first runs a pre-vote,
 * which changes no state, and members that hear a live leader refuse it. So a member that rejoins,
 * or that has lost only its own link, disrupts no other. A leader stays while a phase 2 quorum
 * follows it (check quorum). To avoid duels, delays are random and grow with each failure, and a
 * member that has supported another candidate waits.
 *
 *     FOLLOWING --suspicion--> PRE_CANDIDATE --pre-vote won--> CANDIDATE --phase 1--> leading
 *
 * Every phase returns to FOLLOWING on another leader, a higher ballot, a timeout or a lost
 * quorum. */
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
    uint16_t leader;      /* the leader that this member follows */
    uint16_t last_leader; /* the same, kept during an election */
    bool suspected;
    uint64_t leader_heard_ns;
    uint64_t following_ns; /* since when it follows this leader */
    bool watching;         /* `campaign_at` was set by the leader's last message */
    uint64_t tick_at;      /* the next heartbeat */
    uint64_t campaign_at;  /* when to campaign, unless a leader is heard first */
    uint64_t jitter_ns;
    uint32_t backoff;
    struct prng prng;
    /* The candidacy. */
    uint64_t attempt;
    uint64_t deadline;
    uint64_t repeat_at;
    uint64_t slow_voter_until; /* it waits for a slow voter until then at most */
    struct lsn ballot_lsn;     /* the record of its ballot, or term */
    uint64_t promised_ns;      /* when this member last voted for another; 0: never */
    /* The era starts with this member's candidacy, so it requests votes before it has heard any
     * peer. */
    bool undisputed;
    /* Leading. */
    uint64_t led_since_ns;
    bool quorum_lost;     /* no quorum followed at the last tick */
    uint16_t transfer_to; /* the successor in a transfer; NODE_NONE: none */
    uint64_t transfer_at; /* when to send it the next TRANSFER_NOW */
    uint64_t transfer_deadline;
    uint64_t yields_until; /* do not campaign against the successor before this time */
    /* The last EFFECT_ROLE. */
    enum role host_role;
    uint16_t host_leader;
    struct ballot host_ballot;
    uint16_t counted_leader; /* of the last leader change that was counted */
    struct ballot counted_ballot;
};

/* The action that a timer requires. */
enum election_due {
    ELECTION_NOTHING,
    ELECTION_CAMPAIGN, /* start a pre-vote */
    ELECTION_REPEAT,   /* repeat the request to members that have not answered */
    ELECTION_GIVE_UP,  /* step down, back off */
};

void election_init(struct election *e, const struct engine_config *config);
/* Starts the timers. A member that is a quorum by itself campaigns at once. */
void election_start(struct election *e, const struct local *my);

/* Postpones campaigning after granting a pre-vote, so that the other candidate can win. */
void election_yield(struct election *e, const struct local *my);
/* Which of two pre-candidates with equal logs continues? True for the peer. The host's hint
 * decides, and otherwise the higher node number. */
bool election_prefers(const struct local *my, const struct peer *peer);
/* Campaigns soon, because there is no leader left to disrupt. */
void election_hurry(struct election *e, const struct local *my);
/* Resets the backoff and campaigns soon, because the cause of the last failures is gone or, unless
 * `at_once`, is about to be. */
void election_retry(struct election *e, const struct local *my, bool at_once);
/* Campaigns after a full election timeout. */
void election_wait_for_leader(struct election *e, const struct local *my);
/* Campaigns after a delay that grows with each failure. */
void election_back_off(struct election *e, const struct local *my);

/* True if this member leads or hears a leader. It then supports no other candidate. */
bool election_leader_is_fresh(const struct election *e, const struct local *my);
/* Notes a message from the leader. If the leader is new, the engine must have stepped down
 * first. */
void election_follow(struct election *e, struct local *my, uint16_t leader);
/* Bytes are arriving from `node`. If it is the leader, its heartbeats wait behind them. */
void election_on_heard(struct election *e, struct local *my, uint16_t node);
/* True if large messages from the leader are arriving. */
bool election_leader_is_sending(const struct election *e, const struct local *my);
/* For engines whose phase 1 carries entries: a candidate does not give up while they arrive.
 * Bytes from a peer that does not hear the candidate cannot be an answer, and do not count. */
void election_prolong(struct election *e, const struct local *my, uint16_t node);
/* Suspects the leader, because the host or the leader itself reported that it is gone. */
void election_suspect(struct election *e, const struct local *my);
/* The connection to `node` is down. Suspects it if it is the leader or, while there is none, the
 * candidate that this member `supported`. */
void election_on_down(struct election *e, const struct local *my, uint16_t node,
                      uint16_t supported);
/* Gives a candidate that got this member's vote time to win. Does nothing if a leader is known,
 * since the request was then late. */
void election_support(struct election *e, const struct local *my);
/* True if this member has just supported the candidate `node`, which should finish first. */
bool election_supports(const struct election *e, const struct local *my, uint16_t node);
/* Stops leading or campaigning, and forgets the current leader. */
void election_step_down(struct election *e, struct local *my);
/* Starts a pre-vote. Returns false and retries later if too few members are connected to lead, or
 * if this member has just transferred leadership. */
bool election_ask(struct election *e, const struct local *my);
/* Becomes a candidate with its own ballot. The candidacy times out after `election_ns`. */
void election_campaign(struct election *e, struct local *my);
/* True while this candidate's ballot is not durable. It must send nothing then: a peer that saw the
 * ballot would abandon its leader long before it is asked for a promise or vote. */
bool election_undeclared(const struct election *e, const struct local *my);
/* Schedules the next repeat of the candidate's request. True if the request should be resent now;
 * false if it cannot have left yet. A candidate that needs a voter with a slow disk keeps waiting,
 * because a new ballot would need another sync there. */
bool election_repeat(struct election *e, const struct local *my);
/* Handles a peer's heartbeat. If this candidate requested votes at the start of the era, a peer
 * that entered the era later missed the request, so it is repeated. Returns true if the peer has
 * just appeared and should get a heartbeat before the next tick. */
bool election_on_beat(struct election *e, struct local *my, struct peer *peer, bool hears_us);
/* Notes that this member has won the election. */
void election_lead(struct election *e, struct local *my);
/* Is it time for heartbeats? */
bool election_tick(struct election *e, const struct local *my);
/* Check quorum, at each heartbeat of a leader. False if it must step down. A leader without a
 * quorum serves no client, and must not keep its few followers from following a better one. It
 * takes two failed checks in a row, because after a pause of its own the peers' messages may be
 * unread. */
bool election_leader_tick(struct election *e, const struct local *my, member_set followers);

enum election_due election_due(const struct election *e, const struct local *my,
                               const struct read_lease *lease);
uint64_t election_wake(const struct election *e, const struct local *my,
                       const struct read_lease *lease);

/* Starts a leadership transfer to `node`, if that is another member. NODE_NONE selects the member
 * with the highest `progress` (by member index). Times out after an election timeout. */
void election_transfer(struct election *e, const struct local *my, const struct read_lease *lease,
                       uint16_t node, const uint64_t progress[MEMBERS_MAX]);
/* True if a transferring leader must refuse proposals, which is as soon as the others may vote for
 * its successor. While read leases are outstanding the transfer could not succeed, so the leader
 * keeps serving clients. */
bool election_leaving(const struct election *e, const struct local *my,
                      const struct read_lease *lease);
/* The successor, if TRANSFER_NOW is due; otherwise NULL. The caller checks that it has caught
 * up. */
const struct peer *election_successor(const struct election *e, const struct local *my);
/* Notes that TRANSFER_NOW was sent. It is not repeated for a heartbeat interval. */
void election_transfer_sent(struct election *e, const struct local *my);

/* Emits EFFECT_ROLE if anything changed. `ready`: this member leads, and has delivered all that was
 * chosen earlier. A new ballot alone is reported only with a leader or a candidacy. */
void election_emit_role(struct election *e, struct local *my, bool ready, struct ballot ballot,
                        struct effects *fx);
/* The leader, this member included; NODE_NONE: none is known. */
uint16_t election_leader(const struct election *e, const struct local *my, bool ready);
/* Role, leader, counters and peers. */
void election_status(const struct election *e, const struct local *my, bool ready,
                     struct engine_status *ret_status);
/* For fingerprints: hashes the order of the deadlines, and which timeouts have passed. */
uint64_t election_fold(const struct election *e, const struct local *my, uint64_t hash);

#endif
