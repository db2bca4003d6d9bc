/* Multi-Paxos: the state and functions that its files share.
 *
 *     multipaxos.c  the engine interface: input dispatch, the end of each step, status
 *     message.c     header formats of messages and records
 *     acceptor.c    promising and accepting
 *     election.c    heartbeats, failure detection, candidacy, stepping down
 *     takeover.c    phase 1: a new leader collects promises and adopts the reported values
 *     leader.c      phase 2: proposing, counting votes, commit, resending, transfer
 *     learner.c     replay, delivery, catch-up, snapshots
 *     direct.c      direct acknowledgements: every voter counts votes
 *     check.c       local invariants and the fingerprint
 *
 * Code shared with other engines is in ../shared. A "pump" function runs at the end of every step
 * and does whatever work has become possible. The "barrier" is a new leader's first no-op.
 *
 * Invariant (Lamport 2001): once a quorum has accepted a value for a slot in one ballot, every
 * higher ballot proposes that value there. */
#ifndef SYNOD_CONSENSUS_MULTIPAXOS_H
#define SYNOD_CONSENSUS_MULTIPAXOS_H

#include "consensus/shared/read_index.h"
#include "consensus/shared/window.h"

/* An entry or a promise of this size can delay the heartbeats on a slow link. The peer needs up to
 * 3 heartbeats to report that (FLAG_RECEIVING). */
#define LARGE_ENTRY_BYTES 8192

enum multipaxos_kind {
    MESSAGE_HEARTBEAT = 1, /* all to all; a leader's also renews its followers' timers */
    MESSAGE_PRE_PREPARE,   /* pre-vote; changes nothing at the acceptor */
    MESSAGE_PRE_PROMISE,
    MESSAGE_PREPARE,       /* slot: the first one to report */
    MESSAGE_PROMISE,       /* a page: in (from, slot] only `slot` was accepted, in vbal */
    MESSAGE_ACCEPT,        /* slot, entry */
    MESSAGE_ACCEPTED,      /* slot */
    MESSAGE_COMMIT,        /* carries only delivered_upto */
    MESSAGE_NACK,          /* ballot: the higher one that the sender promised */
    MESSAGE_READ_ROUND,    /* id: do you still follow me? */
    MESSAGE_READ_ACK,      /* id */
    MESSAGE_READ_INDEX,    /* id: a follower asks for a safe slot */
    MESSAGE_READ_INDEX_OK, /* id, slot */
    MESSAGE_TRANSFER_NOW,  /* the leader tells its successor to take over */
    MESSAGE_KINDS,
};

enum {
    FLAG_LEADING = 1,   /* HEARTBEAT: I lead in the ballot of this message */
    FLAG_HEARS_YOU = 2, /* HEARTBEAT: your messages reach me */
    FLAG_RECEIVING = 4, /* HEARTBEAT: data from you is arriving, and your heartbeat is late */
    FLAG_WILLING = 8,   /* PRE_PROMISE: yes. READ_INDEX: I may vote */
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
    uint64_t from;           /* PROMISE: see above; PRE_PROMISE: the sender's log base */
    uint64_t slot;
    uint64_t id;
    uint64_t lease; /* READ_ROUND: length requested; READ_ACK: length granted; 0: none */
    uint64_t stamp; /* HEARTBEAT: the sender's clock */
    uint64_t echo;  /* HEARTBEAT: the receiver's last stamp plus the time since it arrived */
    struct ballot vbal;
};

struct multipaxos_record {
    uint8_t kind; /* 0 */
    uint8_t flags;
    struct ballot ballot;    /* ENTRY and ACCEPT: vbal; HARD: promised */
    uint64_t delivered_upto; /* delivered when this was written */
    uint64_t id;             /* not written, unless a variant has a use for it */
};

extern const struct header_format multipaxos_messages; /* of struct multipaxos_message */
extern const struct header_format multipaxos_records;  /* of struct multipaxos_record */
/* Exported for the engines that extend Multi-Paxos with their own message kinds. */
extern const struct header_field multipaxos_fields[], multipaxos_record_fields[];

/* Bit masks, by index in multipaxos_fields. */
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

/* What this member knows of another from its promises and votes. */
struct multipaxos_acceptor {
    struct ballot promised;
    uint64_t floor;       /* candidate: slots up to here are chosen and not in its memory */
    uint64_t pages_upto;  /* candidate: its promise pages have arrived up to here, gapless */
    uint64_t acked_upto;  /* leader: the highest slot it accepted in this ballot */
    uint64_t resend_next; /* leader: the next slot to resend; 0: not resending */
    uint64_t resend_end;
    uint64_t resend_at; /* the earliest time of the next resend */
    uint64_t resend_pause;
    struct resend_wait busy_wait;
    uint64_t unacked_slot;         /* leader: its first unacknowledged slot at the last tick */
    struct multipaxos_votes votes; /* its latest, with direct acknowledgements */
};

struct multipaxos;

/* What an engine that extends this one (Fast Paxos, Mencius) can override. */
struct multipaxos_variant {
    const struct header_format *messages; /* multipaxos_messages, or a format that extends it */
    const struct header_format *records;
    /* Phase 1: `from` reports that it accepted `entry` in `vbal`. The cell keeps the report that
     * counts. */
    void (*report)(struct multipaxos *p, struct window_cell *cell, member_set from,
                   struct ballot vbal, struct blob *entry);
    /* Set if other members also propose in the leader's ballot. The leader then learns of slots
     * that it did not propose, and its delivered slot implies nothing about what was accepted in
     * its ballot. */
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
    bool paging;  /* promise pages are being sent */
    struct ballot page_ballot; /* the ballot whose owner receives them */
    uint64_t page_next;
    struct resend_wait page_wait;

    /* Learner. */
    struct ballot known_ballot; /* the ballot whose leader announced known_upto */
    uint64_t known_upto;  /* slots up to here are chosen if accepted in exactly known_ballot */
    uint64_t replay_upto; /* the highest delivered slot that a replayed record reports */
    uint64_t jumped_upto; /* the last snapshot that replaced slots of the log */
    uint64_t hole_upto;   /* replay: the log does not prove what was chosen up to here */

    /* Candidate. */
    struct ballot ballot; /* its own, from PHASE_CANDIDATE on */
    uint64_t round_max;   /* the highest seen anywhere */
    member_set willing;
    member_set promises;

    /* Leader. */
    uint64_t takeover_next; /* the next slot whose reported value is proposed again */
    uint64_t next_slot;
    uint64_t barrier; /* its slot; 0: not proposed yet */
    uint64_t self_acked;
    uint64_t announced_upto; /* delivered_upto in the last ACCEPT or COMMIT */

    struct multipaxos_acceptor acceptors[MEMBERS_MAX]; /* by member index */
};

/* multipaxos.c */
/* `p` and the cells (window_size) must be zeroed. They and the variant must outlive the engine. */
void multipaxos_setup(struct multipaxos *p, const struct engine_config *config,
                      const struct multipaxos_variant *variant, struct window_cell *cells);
void multipaxos_release(void *engine);
/* Decodes a message, updates what is known of its sender, and returns the sender. NULL if the
 * message is malformed, not for this member, or a follower lease message that was handled here. */
struct peer *multipaxos_receive(struct multipaxos *p, const struct input *input,
                                struct multipaxos_message *ret_message, struct effects *fx);
void multipaxos_dispatch(struct multipaxos *p, struct peer *peer,
                         const struct multipaxos_message *message, struct blob *entry,
                         struct effects *fx);
void multipaxos_on_start(void *engine, const struct input *input, struct effects *fx);
void multipaxos_settle(void *engine, struct effects *fx);
uint16_t multipaxos_proposer(const void *engine);
uint64_t multipaxos_wake(const void *engine);
struct undelivered multipaxos_undelivered(const void *engine, uint64_t round);
void multipaxos_status(const void *engine, struct engine_status *ret_status);
bool multipaxos_leads(const struct multipaxos *p);
/* True if this member leads and has delivered its barrier. */
bool multipaxos_ready(const struct multipaxos *p);
/* True if this member remembers everything that it ever accepted. Otherwise it only learns. */
bool multipaxos_may_vote(const struct multipaxos *p);
/* A message from this member in its current state; ballot and delivered_upto are filled in. */
struct multipaxos_message multipaxos_compose(const struct multipaxos *p, enum multipaxos_kind kind);
/* Sends at once. Drops the message while this candidate's ballot is not durable. */
void multipaxos_send(const struct multipaxos *p, struct effects *fx, uint16_t to,
                     const struct multipaxos_message *message, struct blob *entry);
void multipaxos_broadcast(const struct multipaxos *p, struct effects *fx,
                          const struct multipaxos_message *message, struct blob *entry);
struct read_index_view multipaxos_reads(const struct multipaxos *p);
bool multipaxos_entries_equal(const struct blob *a, const struct blob *b);

/* acceptor.c */
void multipaxos_promise(struct multipaxos *p, struct ballot ballot, struct effects *fx);
void multipaxos_persist_hard(struct multipaxos *p, struct effects *fx);
/* Accepts a value in `ballot`: persists it and stores it in the cell. */
void multipaxos_accept(struct multipaxos *p, struct window_cell *cell, struct ballot ballot,
                       struct blob *entry, struct effects *fx);
void multipaxos_on_prepare(struct multipaxos *p, uint16_t from,
                           const struct multipaxos_message *message, struct effects *fx);
void multipaxos_on_accept(struct multipaxos *p, uint16_t from,
                          const struct multipaxos_message *message, struct blob *entry,
                          struct effects *fx);
/* Accepts a proposal in the promised ballot if it fits in the window, and replies to `from`. */
void multipaxos_take(struct multipaxos *p, uint16_t from, const struct multipaxos_message *message,
                     struct blob *entry, struct effects *fx);
/* Sends this member's vote in the promised ballot, once it is durable. */
void multipaxos_send_accepted(const struct multipaxos *p, uint16_t to, uint64_t slot,
                              struct effects *fx);
void multipaxos_nack(struct multipaxos *p, uint16_t to, struct effects *fx);
void multipaxos_pump_pages(struct multipaxos *p, struct effects *fx);
void multipaxos_on_forget(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_recover(void *engine, const struct input *input, struct effects *fx);

/* election.c */
void multipaxos_send_heartbeats(struct multipaxos *p, struct effects *fx);
void multipaxos_election_start(struct multipaxos *p, struct effects *fx);
/* Updates what is known of the sender of any message. */
void multipaxos_heard(struct multipaxos *p, struct peer *peer,
                      const struct multipaxos_message *message);
/* Follows the leader of `ballot`. Sends a NACK and returns false if a higher one was promised. */
bool multipaxos_follow(struct multipaxos *p, uint16_t from, struct ballot ballot,
                       struct effects *fx);
/* Stops leading or campaigning, and forgets the current leader. */
void multipaxos_step_down(struct multipaxos *p);
/* Steps down, and waits a full election timeout for another leader. */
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
/* How long the slot must go unanswered before it is first resent. */
uint64_t multipaxos_resend_wait(const struct multipaxos *p, const struct peer *peer, uint64_t slot);
/* Applies resend_allowed to the entries from this slot on that the peer has not accepted. */
bool multipaxos_may_resend(const struct multipaxos *p, const struct peer *peer, uint64_t slot,
                           struct resend_wait *wait);
void multipaxos_resend_if_stalled(struct multipaxos *p, struct peer *peer);
/* Discards the replies of a peer that has lost its state. */
void multipaxos_peer_lost(struct multipaxos *p, uint32_t index);
void multipaxos_pump_votes(struct multipaxos *p);
void multipaxos_pump_leader(struct multipaxos *p, struct effects *fx);
uint32_t multipaxos_capacity(const void *engine);

/* learner.c */
void multipaxos_on_record(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_end(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_chosen(void *engine, const struct input *input, struct effects *fx);
void multipaxos_on_snapshot(void *engine, const struct input *input, struct effects *fx);
/* Notes that the leader of `ballot` reports every slot up to `upto` as chosen. */
void multipaxos_learn_upto(struct multipaxos *p, struct ballot ballot, uint64_t upto);
/* Stores a value that is known to be chosen. False if it is too far ahead. */
bool multipaxos_learn(struct multipaxos *p, uint64_t slot, struct blob *entry, struct effects *fx);
/* Asks for the slots that come next. */
void multipaxos_fetch(struct multipaxos *p, struct effects *fx);
void multipaxos_pump_deliveries(struct multipaxos *p, struct effects *fx);
void multipaxos_pump_fetch(struct multipaxos *p, struct effects *fx);

/* direct.c: only with engine_config.direct_acks */
/* Sends this member's vote to all other voters. */
void multipaxos_direct_send(const struct multipaxos *p, uint64_t slot, struct effects *fx);
/* Adds an ACCEPTED to the votes of its sender. */
void multipaxos_direct_note(struct multipaxos_votes *votes, const struct multipaxos_message *vote);
/* Has a phase 2 quorum accepted what this member has in that cell? */
bool multipaxos_direct_chosen(const struct multipaxos *p, const struct window_cell *cell);

/* check.c */
void multipaxos_check(const void *engine);
uint64_t multipaxos_fingerprint(const void *engine);

#endif
