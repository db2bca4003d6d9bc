/* Multi-Paxos, inside: the state that its files share, and what each file offers the others.
 *
 *     multipaxos.c  the interface: dispatch of inputs, what ends every step, status
 *     message.c     what the heads of messages and records hold
 *     acceptor.c    what a member promises and accepts
 *     election.c    who should lead: heartbeats, suspicion, candidacy, stepping down
 *     takeover.c    phase 1: promises come in, a new leader adopts what they report
 *     leader.c      phase 2: propose, count votes, commit, send again, hand over
 *     learner.c     what is chosen: replay, delivery, catch-up, snapshots
 *     direct.c      direct acknowledgements: every voter counts votes
 *     check.c       every invariant that one member can see; its fingerprint
 *
 * What it shares with other engines stands in ../shared.
 *
 * The invariant behind all of it (Lamport 2001): once a quorum accepted a value for a slot in
 * one ballot, every higher ballot proposes that value there. */
#ifndef SYNOD_CONSENSUS_MULTIPAXOS_H
#define SYNOD_CONSENSUS_MULTIPAXOS_H

#include "consensus/shared/read_index.h"
#include "consensus/shared/window.h"

enum multipaxos_kind {
    MESSAGE_HEARTBEAT = 1, /* everybody to everybody; from a leader it also keeps followers */
    MESSAGE_PRE_PREPARE,   /* would you follow me? changes nothing at the acceptor */
    MESSAGE_PRE_PROMISE,
    MESSAGE_PREPARE,       /* slot: the first that is asked for */
    MESSAGE_PROMISE,       /* a page: in (from, slot] only `slot` was accepted, in vbal */
    MESSAGE_ACCEPT,        /* slot, entry */
    MESSAGE_ACCEPTED,      /* slot */
    MESSAGE_COMMIT,        /* nothing but the head's delivered_upto */
    MESSAGE_NACK,          /* the head's ballot is what was promised */
    MESSAGE_READ_ROUND,    /* id: do you still follow me? */
    MESSAGE_READ_ACK,      /* id */
    MESSAGE_READ_INDEX,    /* id: a follower asks for a safe slot */
    MESSAGE_READ_INDEX_OK, /* id, slot */
    MESSAGE_TRANSFER_NOW,  /* take over */
    MESSAGE_KINDS,
};

enum {
    FLAG_LEADING = 1,   /* HEARTBEAT: I lead in the ballot of this message */
    FLAG_HEARS_YOU = 2, /* HEARTBEAT: your messages reach me */
    FLAG_WILLING = 8,   /* PRE_PROMISE: yes */
    FLAG_REPORT = 16,   /* PROMISE: `slot` holds a value */
    FLAG_CHOSEN = 32,   /* PROMISE, record: and it is known to be chosen */
    FLAG_FLOOR = 64,    /* PROMISE: all of (from, slot] is chosen, but not in memory any more */
    FLAG_LAST = 128,    /* PROMISE: nothing was accepted after `from` */
};

struct multipaxos_message {
    uint8_t kind;
    uint8_t flags;
    struct ballot ballot;
    uint64_t delivered_upto; /* of the sender */
    uint64_t from;           /* PROMISE; PRE_PROMISE: the floor */
    uint64_t slot;
    uint64_t id;
    uint64_t lease; /* READ_ROUND: grant me one of this length; READ_ACK: granted; 0: none */
    uint64_t stamp; /* HEARTBEAT: the sender's clock */
    uint64_t echo;  /* HEARTBEAT: the receiver's clock, as of now, without the time of travel */
    struct ballot vbal;
};

struct multipaxos_record {
    uint8_t kind; /* 0 */
    uint8_t flags;
    struct ballot ballot;    /* ENTRY and ACCEPT: vbal; HARD: promised */
    uint64_t delivered_upto; /* delivered when this was written */
    uint64_t id;             /* not written, unless a variant has a use for it */
};

extern const struct head_format multipaxos_messages; /* of struct multipaxos_message */
extern const struct head_format multipaxos_records;  /* of struct multipaxos_record */
/* The engines that are built on this one make their own kinds of these. */
extern const struct head_field multipaxos_fields[], multipaxos_record_fields[];

/* By place in multipaxos_fields. */
enum {
    FIELD_ALL = 1 | 2,
    FIELD_FROM = 4,
    FIELD_SLOT = 8,
    FIELD_ID = 16,
    FIELD_LEASE = 32,
    FIELD_TIMES = 64 | 128,
    FIELD_VBAL = 256,
    FIELD_CONNECTED = 512, /* `id`, as Mencius uses it */
};

/* An acceptor has accepted all slots from `first` to `last` in this ballot. */
struct multipaxos_votes {
    struct ballot ballot;
    uint64_t first;
    uint64_t last;
};

/* Another member, as its promises and votes show it. */
struct multipaxos_acceptor {
    struct ballot promised;
    uint64_t floor;       /* candidate: slots up to here are chosen and not in its memory */
    uint64_t pages_upto;  /* candidate: its promise is in up to here, without a gap */
    uint64_t acked_upto;  /* leader: the highest slot it accepted in this ballot */
    uint64_t resend_next; /* leader: sending again from here; 0: not */
    uint64_t resend_end;
    uint64_t resend_at; /* not again before */
    uint64_t resend_pause;
    uint64_t unacked_slot;         /* leader: the first not accepted, at the last tick */
    struct multipaxos_votes votes; /* its latest, with direct acknowledgements */
};

struct multipaxos;

/* What an engine that is built on this one (Fast Paxos, Mencius) may have its own way. */
struct multipaxos_variant {
    const struct head_format *messages; /* multipaxos_messages, or a format that extends it */
    const struct head_format *records;
    /* Phase 1: `from` reports that it accepted `entry` in `vbal`. The cell keeps the report that
     * counts. */
    void (*report)(struct multipaxos *p, struct window_cell *cell, member_set from,
                   struct ballot vbal, struct blob *entry);
    /* Others propose in the leader's ballot, too. So it learns of slots that it has not proposed,
     * and how far it has delivered says nothing about what was accepted in its ballot. */
    bool shares_ballot;
    /* As read_index_view.last; NULL: the last of the log. */
    uint64_t (*last)(const struct multipaxos *p);
};

struct multipaxos {
    struct local my;
    const struct multipaxos_variant *variant;
    struct election election;
    struct read_index reads;
    struct missing missing;
    struct window log;

    /* Acceptor. */
    struct ballot promised;
    struct ballot recorded; /* the highest ballot that some record promises */
    bool restate; /* a snapshot was loaded at boot: write the hard state again at the start */
    bool paging;  /* promise pages are on their way to the owner of */
    struct ballot page_ballot; /* this */
    uint64_t page_next;

    /* Learner. */
    struct ballot known_ballot; /* its leader says that up to known_upto all is chosen: true here */
    uint64_t known_upto;        /* for every slot that was accepted in exactly that ballot */
    uint64_t replay_upto;       /* some record says that its writer had delivered so far */
    uint64_t jumped_upto;       /* the last snapshot that took the place of slots of the log */
    uint64_t hole_upto;         /* replay: up to here the log is no witness of what was chosen */

    /* Candidate. */
    struct ballot ballot; /* own: STANDING and later */
    uint64_t round_max;   /* the highest seen anywhere */
    member_set willing;
    member_set promises;

    /* Leader. */
    uint64_t takeover_next; /* what the promises reported is proposed again from here */
    uint64_t next_slot;
    uint64_t barrier; /* its slot; 0: not proposed yet */
    uint64_t self_acked;
    uint64_t announced_upto; /* delivered_upto in the last ACCEPT or COMMIT */

    struct multipaxos_acceptor acceptors[MEMBERS_MAX]; /* by place */
};

/* multipaxos.c */
/* `p` and the cells (window_size) are zero; they and the variant last as long as the engine. */
void multipaxos_setup(struct multipaxos *p, const struct engine_config *config,
                      const struct multipaxos_variant *variant, struct window_cell *cells);
void multipaxos_release(void *engine);
/* Decodes a message and notes what it tells of its sender, which is returned. NULL: it is
 * malformed, not for this member, or one of quorum_lease.h and handled. */
struct peer *multipaxos_receive(struct multipaxos *p, const struct input *input,
                                struct multipaxos_message *ret_message, struct effects *fx);
void multipaxos_dispatch(struct multipaxos *p, struct peer *peer,
                         const struct multipaxos_message *message, struct blob *entry,
                         struct effects *fx);
void multipaxos_on_start(void *engine, const struct input *input, struct effects *fx);
void multipaxos_settle(void *engine, struct effects *fx);
uint16_t multipaxos_proposer(const void *engine);
uint64_t multipaxos_wake(const void *engine);
void multipaxos_status(const void *engine, struct engine_status *ret_status);
bool multipaxos_leads(const struct multipaxos *p);
/* Leading, and the barrier of this leadership is delivered. */
bool multipaxos_ready(const struct multipaxos *p);
/* Does this member know all that it ever accepted? Otherwise it learns, and has no vote. */
bool multipaxos_may_vote(const struct multipaxos *p);
/* A message from this member in its current state; ballot and delivered_upto are filled in. */
struct multipaxos_message multipaxos_compose(const struct multipaxos *p, enum multipaxos_kind kind);
/* Unless its own ballot is undeclared. */
void multipaxos_send(const struct multipaxos *p, struct effects *fx, uint16_t to,
                     const struct multipaxos_message *message, struct blob *entry);
void multipaxos_broadcast(const struct multipaxos *p, struct effects *fx,
                          const struct multipaxos_message *message, struct blob *entry);
struct read_index_view multipaxos_reads(const struct multipaxos *p);
bool multipaxos_entries_equal(const struct blob *a, const struct blob *b);

/* acceptor.c */
void multipaxos_promise(struct multipaxos *p, struct ballot ballot, struct effects *fx);
void multipaxos_persist_hard(struct multipaxos *p, struct effects *fx);
/* Writes the record for a value that this member accepts in `ballot`, and takes it in. */
void multipaxos_accept(struct multipaxos *p, struct window_cell *cell, struct ballot ballot,
                       struct blob *entry, struct effects *fx);
void multipaxos_on_prepare(struct multipaxos *p, uint16_t from,
                           const struct multipaxos_message *message, struct effects *fx);
void multipaxos_on_accept(struct multipaxos *p, uint16_t from,
                          const struct multipaxos_message *message, struct blob *entry,
                          struct effects *fx);
/* A proposal in the promised ballot: accepts it if there is room, and answers `from`. */
void multipaxos_take(struct multipaxos *p, uint16_t from, const struct multipaxos_message *message,
                     struct blob *entry, struct effects *fx);
/* This member's vote in the promised ballot; it leaves when it is durable. */
void multipaxos_send_accepted(const struct multipaxos *p, uint16_t to, uint64_t slot,
                              struct effects *fx);
void multipaxos_nack(struct multipaxos *p, uint16_t to, struct effects *fx);
void multipaxos_pump_pages(struct multipaxos *p, struct effects *fx);
void multipaxos_on_forget(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_recall(void *engine, const struct input *input, struct effects *fx);

/* election.c */
void multipaxos_election_start(struct multipaxos *p, struct effects *fx);
/* What every message tells about its sender. */
void multipaxos_heard(struct multipaxos *p, struct peer *peer,
                      const struct multipaxos_message *message);
/* A message of the leader of `ballot`. False, and a NACK, if a higher one was promised. */
bool multipaxos_follow(struct multipaxos *p, uint16_t from, struct ballot ballot,
                       struct effects *fx);
/* Gives up leading or trying to; nothing else is known to lead. */
void multipaxos_step_down(struct multipaxos *p);
/* Steps down, and waits for whoever leads. Nothing if this member follows. */
void multipaxos_give_way(struct multipaxos *p);
void multipaxos_on_heartbeat(struct multipaxos *p, struct peer *peer,
                             const struct multipaxos_message *message, struct effects *fx);
void multipaxos_on_pre_prepare(struct multipaxos *p, struct peer *peer,
                               const struct multipaxos_message *message, struct effects *fx);
void multipaxos_on_pre_promise(struct multipaxos *p, struct peer *peer,
                               const struct multipaxos_message *message);
void multipaxos_on_transfer_now(struct multipaxos *p, uint16_t from,
                                const struct multipaxos_message *message, struct effects *fx);
void multipaxos_on_peer(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_time(void *engine, const struct input *input, struct effects *fx);
void multipaxos_pump_election(struct multipaxos *p, struct effects *fx);

/* takeover.c */
void multipaxos_prepare(struct multipaxos *p, struct effects *fx);
/* Does the candidate still need anything from that member? */
bool multipaxos_awaits(const struct multipaxos *p, uint16_t node);
void multipaxos_prepare_again(struct multipaxos *p, struct effects *fx);
/* Keeps the report of the highest ballot. */
void multipaxos_report(struct multipaxos *p, struct window_cell *cell, member_set from,
                       struct ballot vbal, struct blob *entry);
void multipaxos_on_promise(struct multipaxos *p, struct peer *peer,
                           const struct multipaxos_message *message, struct blob *entry,
                           struct effects *fx);
void multipaxos_pump_takeover(struct multipaxos *p, struct effects *fx);

/* leader.c */
void multipaxos_propose(struct multipaxos *p, uint64_t slot, struct blob *entry,
                        struct effects *fx);
void multipaxos_on_propose(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_accepted(struct multipaxos *p, struct peer *peer,
                            const struct multipaxos_message *message);
void multipaxos_on_transfer(void *engine, const struct input *input, struct effects *fx);
void multipaxos_resend(struct multipaxos *p, const struct peer *peer);
void multipaxos_resend_if_stalled(struct multipaxos *p, const struct peer *peer);
/* A peer has lost its past: what it answered counts no more. */
void multipaxos_peer_anew(struct multipaxos *p, uint32_t index);
void multipaxos_pump_votes(struct multipaxos *p);
void multipaxos_pump_leader(struct multipaxos *p, struct effects *fx);
uint32_t multipaxos_capacity(const void *engine);

/* learner.c */
void multipaxos_on_record(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_end(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_chosen(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_snapshot(void *engine, const struct input *input, struct effects *fx);
/* The leader of `ballot` says that all is chosen up to `upto`. */
void multipaxos_learn_upto(struct multipaxos *p, struct ballot ballot, uint64_t upto);
/* Takes in a value that is known to be chosen. False if it is too far ahead. */
bool multipaxos_learn(struct multipaxos *p, uint64_t slot, struct blob *entry, struct effects *fx);
/* Asks for the slots that come next. */
void multipaxos_fetch(struct multipaxos *p, struct effects *fx);
void multipaxos_pump_deliveries(struct multipaxos *p, struct effects *fx);
void multipaxos_pump_fetch(struct multipaxos *p, struct effects *fx);

/* direct.c: only with engine_config.direct_acks */
/* Sends this member's vote to all other voters. */
void multipaxos_direct_tell(const struct multipaxos *p, uint64_t slot, struct effects *fx);
/* Adds an ACCEPTED to the votes of its sender. */
void multipaxos_direct_hear(struct multipaxos_votes *votes, const struct multipaxos_message *vote);
/* Has a phase 2 quorum accepted what this member has in that cell? */
bool multipaxos_direct_chosen(const struct multipaxos *p, const struct window_cell *cell);

/* check.c */
void multipaxos_check(const void *engine);
uint64_t multipaxos_fingerprint(const void *engine);

#endif
