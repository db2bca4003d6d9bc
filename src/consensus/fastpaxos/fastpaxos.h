/* Fast Paxos (Lamport 2006), inside: the state that its files share, and what each offers.
 *
 *     fastpaxos.c    the interface: which inputs are its own, and which go to Multi-Paxos
 *     message.c      what the heads of its messages and records hold
 *     tally.c        fast quorums; counting votes; picking a value in phase 1
 *     member.c       proposer, acceptor and learner of a fast round
 *     coordinator.c  "any", its own vote, collision recovery; when rounds are fast
 *     check.c        every invariant that one member can see; its fingerprint
 *
 * Fast Paxos is Paxos with a second kind of round, and so is this code: elections, phase 1, classic
 * rounds, reads and catch-up are those of Multi-Paxos, whose leader is the coordinator. One phase 1
 * prepares two ballots, the fast one (r, n, FAST) and its successor (r, n, CLASSIC). Promises and
 * messages name the classic one; the fast one appears only as the ballot of a vote.
 *
 * The paper leaves the choice of fast quorums open. Here the coordinator is in each of them, hence
 * the invariant: a fast round can choose no other value than the one in the coordinator's log. */
#ifndef SYNOD_CONSENSUS_FASTPAXOS_FASTPAXOS_H
#define SYNOD_CONSENSUS_FASTPAXOS_FASTPAXOS_H

#include "consensus/multipaxos/multipaxos.h"

/* `id` names a life of a member. A life proposes once in a slot and ballot, so there its id names
 * the value as well, and votes need not carry that. */
enum fastpaxos_kind {
    MESSAGE_ASK = MESSAGE_KINDS, /* id: where may I take part in fast rounds? */
    MESSAGE_ANY,                 /* id, slot: phase 2a; from there on, vote for any value */
    MESSAGE_PROPOSE,             /* id, slot, entry: straight to the acceptors */
    MESSAGE_VOTE,                /* id, slot: phase 2b; id 0: count on no vote of mine */
    MESSAGE_CHOSEN,              /* id, slot: the fast round has chosen it */
    FASTPAXOS_KINDS,
};

enum {
    FLAG_FAST = 1, /* ANY: and propose there yourself; otherwise leave that to me */
};

extern const struct head_format fastpaxos_messages; /* of struct multipaxos_message */
extern const struct head_format fastpaxos_records;  /* of struct multipaxos_record */

/* What a member knows of the fast votes in one undelivered slot. */
struct tally {
    uint64_t slot;
    uint64_t id;      /* the value that it voted for; until it votes, the first that it heard of */
    member_set votes; /* peers that voted for it, */
    member_set against; /* and those that are not expected to */
    bool open;          /* coordinator: it has voted, and waits for the others */
    uint64_t deadline;  /* until then */
    /* Candidate: of the highest ballot that was reported, if that is a fast one. */
    member_set reports;
    uint32_t lead; /* of the cell's reported value (tally.c) */
};

struct fastpaxos_member {
    uint64_t any_from; /* it may vote from this slot on; 0: nowhere */
    bool proposes;     /* itself, in fast rounds */
    bool asked;        /* since the last heartbeat */
};

struct fastpaxos_coordinator {
    uint64_t ids[MEMBERS_MAX]; /* of those who asked, by place */
    bool fast;                 /* they were told to propose */
    uint32_t penalty;          /* for recent collisions */
    uint32_t backoff;
    uint64_t until; /* classic: it stays so until then; fast: by then that has been worth it */
};

struct fastpaxos {
    struct multipaxos classic;
    uint32_t absent_max; /* so many voters a fast quorum can do without */
    uint64_t id;         /* of this life */

    struct ballot ballot; /* the promise; with each new one, all that follows begins anew */
    struct fastpaxos_member member;
    struct fastpaxos_coordinator coordinator;
    struct tally tallies[]; /* a ring of window_slots; behind it, the cells of the log */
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
/* Of a slot that fits into the window; empty at first. */
struct tally *fastpaxos_tally(struct fastpaxos *f, uint64_t slot);
/* This member has voted for that value. */
struct tally *fastpaxos_voted(struct fastpaxos *f, uint64_t slot, uint64_t id);
void fastpaxos_on_vote(struct fastpaxos *f, const struct peer *peer,
                       const struct multipaxos_message *vote);
/* Has a fast quorum voted as this member did in that cell? */
bool fastpaxos_chosen(const struct fastpaxos *f, const struct tally *tally,
                      const struct window_cell *cell);
/* A peer has lost its past: its votes count no more. */
void fastpaxos_peer_anew(struct fastpaxos *f, const struct peer *peer);
/* As multipaxos_variant.report. */
void fastpaxos_report(struct multipaxos *p, struct window_cell *cell, member_set from,
                      struct ballot vbal, struct blob *entry);

/* member.c */
/* How many values this member could propose in fast rounds now. */
uint32_t fastpaxos_room(const struct fastpaxos *f);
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
