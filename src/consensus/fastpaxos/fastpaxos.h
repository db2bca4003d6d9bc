/* Fast Paxos (Lamport 2006): the state and functions that its files share.
 *
 *     fastpaxos.c    the engine interface: handles an input or passes it to Multi-Paxos
 *     message.c      header formats of messages and records
 *     tally.c        fast quorums, vote counting, value selection in phase 1
 *     member.c       proposer, acceptor and learner in a fast round
 *     coordinator.c  "any" messages, its own vote, collision recovery, fast or classic mode
 *     check.c        local invariants and the fingerprint
 *
 * Fast Paxos adds a second kind of round to Paxos. Elections, phase 1, classic rounds, reads and
 * catch-up are the Multi-Paxos code, whose leader is the coordinator. One phase 1 prepares two
 * ballots: the fast ballot (r, n, FAST) and its successor (r, n, CLASSIC). Promises and messages
 * carry the classic one; the fast one appears only as the ballot of a vote.
 *
 * The paper leaves the choice of fast quorums open. Here every fast quorum includes the
 * coordinator, which gives the invariant: a fast round can choose only the value in the
 * coordinator's log. */
#ifndef SYNOD_CONSENSUS_FASTPAXOS_FASTPAXOS_H
#define SYNOD_CONSENSUS_FASTPAXOS_FASTPAXOS_H

#include "consensus/multipaxos/multipaxos.h"

/* `id` identifies an incarnation (one run) of a member. An incarnation proposes at most once per
 * slot and ballot, so the id also identifies the value, and votes need not carry it. */
enum fastpaxos_kind {
    MESSAGE_ASK = MESSAGE_KINDS, /* id: from which slot may the sender join fast rounds? */
    MESSAGE_ANY,                 /* id, slot: phase 2a; from there on, vote for any value */
    MESSAGE_PROPOSE,             /* id, slot, entry: straight to the acceptors */
    MESSAGE_VOTE,                /* id, slot: phase 2b; id 0: the sender will not vote */
    MESSAGE_CHOSEN,              /* id, slot: the fast round has chosen it */
    FASTPAXOS_KINDS,
};

enum {
    FLAG_FAST = 1, /* ANY: propose directly; without it, forward to the coordinator */
};

extern const struct header_format fastpaxos_messages; /* of struct multipaxos_message */
extern const struct header_format fastpaxos_records;  /* of struct multipaxos_record */

/* What a member knows of the fast votes in one undelivered slot. */
struct tally {
    uint64_t slot;
    uint64_t id;        /* the value that it voted for; before that, the first one heard of */
    member_set votes;   /* peers that voted for that value */
    member_set against; /* peers that are not expected to */
    bool open;          /* coordinator: it has voted, and waits for the others */
    uint64_t deadline;  /* when it stops waiting */
    /* Candidate: the members that reported the highest ballot, if that is a fast one. */
    member_set reports;
    uint32_t lead; /* Boyer-Moore count of the cell's reported value (tally.c) */
};

struct fastpaxos_member {
    uint64_t any_from; /* it may vote from this slot on; 0: nowhere */
    bool proposes;     /* it proposes directly, in fast rounds */
    bool asked;        /* it sent ASK since the last heartbeat */
};

struct fastpaxos_coordinator {
    uint64_t ids[MEMBERS_MAX]; /* incarnation ids from ASK, by member index */
    bool fast;                 /* the members were told to propose directly */
    uint32_t penalty;          /* for recent collisions */
    uint32_t backoff;
    /* Classic mode: its earliest end. Fast mode: lasting until then resets the backoff. */
    uint64_t until;
};

struct fastpaxos {
    struct multipaxos classic;
    uint32_t absent_max; /* how many voters a fast quorum may lack */
    uint64_t id;         /* identifies this incarnation */

    struct ballot ballot; /* the promised ballot; a new one resets the fields below */
    struct fastpaxos_member member;
    struct fastpaxos_coordinator coordinator;
    struct tally tallies[]; /* a ring of window_slots, followed by the log's cells */
};

/* message.c */
/* Sends one of the kinds above; a VOTE waits for the disk. */
void fastpaxos_send(const struct fastpaxos *f, struct effects *fx, uint16_t to,
                    struct multipaxos_message message, struct blob *entry);

/* tally.c */
uint32_t fastpaxos_absent_max(const struct quorum_system *quorums);
/* Is the set a quorum of the present fast ballot? */
bool fastpaxos_quorum(const struct fastpaxos *f, member_set set);
struct ballot fastpaxos_fast_ballot(const struct fastpaxos *f);
/* The tally of a slot that fits in the window. Initially empty. */
struct tally *fastpaxos_tally(struct fastpaxos *f, uint64_t slot);
/* Records this member's vote for the value `id`. */
struct tally *fastpaxos_voted(struct fastpaxos *f, uint64_t slot, uint64_t id);
void fastpaxos_on_vote(struct fastpaxos *f, const struct peer *peer,
                       const struct multipaxos_message *vote);
/* Has a fast quorum voted as this member did in that cell? */
bool fastpaxos_chosen(const struct fastpaxos *f, const struct tally *tally,
                      const struct window_cell *cell);
/* Discards the votes of a peer that has lost its state. */
void fastpaxos_peer_lost(struct fastpaxos *f, const struct peer *peer);
/* As multipaxos_variant.report. */
void fastpaxos_report(struct multipaxos *p, struct window_cell *cell, member_set from,
                      struct ballot vbal, struct blob *entry);

/* member.c */
/* How many values this member could propose in fast rounds now. */
uint32_t fastpaxos_space(const struct fastpaxos *f);
/* Only while member.proposes. */
void fastpaxos_propose(struct fastpaxos *f, struct blob *entry, struct effects *fx);
void fastpaxos_on_any(struct fastpaxos *f, const struct multipaxos_message *any);
void fastpaxos_on_proposal(struct fastpaxos *f, uint16_t from,
                           const struct multipaxos_message *proposal, struct blob *entry,
                           struct effects *fx);
void fastpaxos_on_chosen(struct fastpaxos *f, const struct multipaxos_message *chosen);
void fastpaxos_pump_learner(struct fastpaxos *f);
void fastpaxos_pump_member(struct fastpaxos *f, struct effects *fx);

/* coordinator.c: only while it leads */
void fastpaxos_on_ask(struct fastpaxos *f, const struct peer *peer, uint64_t id,
                      struct effects *fx);
void fastpaxos_coordinate(struct fastpaxos *f, const struct peer *peer,
                          const struct multipaxos_message *proposal, struct blob *entry,
                          struct effects *fx);
void fastpaxos_pump_rounds(struct fastpaxos *f, struct effects *fx);
void fastpaxos_pump_mode(struct fastpaxos *f, struct effects *fx);

/* check.c */
void fastpaxos_check(const void *engine);
uint64_t fastpaxos_fingerprint(const void *engine);

#endif
