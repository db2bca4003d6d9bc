/* Raft: the state and functions that its files share.
 *
 *     raft.c        the engine interface: input dispatch, the end of each step, status
 *     message.c     header formats of messages and records
 *     follower.c    AppendEntries at a follower: matching, truncation, acknowledgement
 *     election.c    heartbeats, PreVote, RequestVote, stepping down
 *     repair.c      log repair: a member that cannot lead updates a lagging candidate
 *     leader.c      proposing, replication, commit, leadership transfer
 *     learner.c     replay, delivery, catch-up, snapshots
 *     check.c       local invariants and the fingerprint
 *
 * Code shared with other engines is in ../shared. A slot is the paper's log index, and
 * history.commit is commitIndex. A "pump" function runs at the end of every step and does whatever
 * work has become possible.
 *
 * Invariants (Ongaro 2014). Log Matching: if two logs hold an entry with the same slot and term,
 * they are identical up to there. Leader Completeness: every leader's log holds all entries
 * committed in earlier terms. */
#ifndef SYNOD_CONSENSUS_RAFT_H
#define SYNOD_CONSENSUS_RAFT_H

#include "consensus/shared/read_index.h"
#include "consensus/shared/term_log.h"

enum raft_kind {
    RAFT_BEAT = 1,       /* heartbeat, all to all; a leader's is an empty append: slot, prev_term */
    RAFT_PRE_VOTE,       /* PreVote for term + 1; slot, log_term: the sender's last entry */
    RAFT_PRE_VOTE_REPLY, /* asked: the term that the PreVote was for */
    RAFT_VOTE,           /* RequestVote; slot, log_term: the sender's last entry */
    RAFT_VOTE_REPLY,     /* the reply, in this term */
    RAFT_APPEND,         /* AppendEntries: slot, log_term, entry; prev_term: prevLogTerm */
    RAFT_PROBE,          /* empty AppendEntries: does `slot` have the term prev_term? */
    RAFT_APPENDED,       /* the sender's log is durable and matches up to `slot` */
    RAFT_REJECT,         /* mismatch at `slot`; the sender's log_term (0: none) starts at `first` */
    RAFT_BEHIND,         /* fetch up to `slot`: committed, and not in the leader's memory */
    RAFT_COMMIT,         /* carries only delivered_upto */
    RAFT_NACK,           /* the sender's term is higher */
    RAFT_READ_ROUND,     /* id: do you still follow me? */
    RAFT_READ_ACK,       /* id */
    RAFT_READ_INDEX,     /* id: a follower asks for a safe slot */
    RAFT_READ_INDEX_OK,  /* id, slot */
    RAFT_TRANSFER_NOW,   /* TimeoutNow: start an election at once */
    RAFT_LEND,           /* log repair: slot, log_term, entry, prev_term, last, last_term */
    RAFT_KINDS,
};

enum {
    RAFT_FLAG_LEADING = 1,   /* BEAT: I lead in the term of this message */
    RAFT_FLAG_HEARS_YOU = 2, /* BEAT: your messages reach me */
    RAFT_FLAG_ANSWER = 4,    /* BEAT: reply with your match index */
    RAFT_FLAG_TRANSFER = 8,  /* VOTE: the leader requested this election */
    RAFT_FLAG_GRANTED = 16,  /* replies: yes. READ_INDEX: I may vote */
    RAFT_FLAG_JUMP = 32,     /* HARD record: the log restarts after its slot */
};

struct raft_message {
    uint8_t kind;
    uint8_t flags;
    uint64_t term;           /* the sender's own */
    uint64_t delivered_upto; /* of the sender */
    uint64_t slot;
    uint64_t prev_term;
    uint64_t log_term;
    uint64_t first;
    uint64_t asked;
    uint64_t id;
    uint64_t lease;     /* READ_ROUND: length requested; READ_ACK: length granted; 0: none */
    uint64_t stamp;     /* BEAT: the sender's clock */
    uint64_t echo;      /* BEAT: the receiver's last stamp plus the time since it arrived */
    uint64_t last;      /* LEND: the slot of the sender's last entry */
    uint64_t last_term; /* LEND: the term of that entry */
};

struct raft_record {
    uint8_t kind; /* 0 */
    uint8_t flags;
    uint64_t term;           /* ENTRY: the entry's term; HARD: currentTerm */
    uint16_t vote;           /* HARD: votedFor */
    uint64_t delivered_upto; /* delivered when this was written */
};

extern const struct header_format raft_messages; /* of struct raft_message */
extern const struct header_format raft_records;  /* of struct raft_record */

enum raft_stream {
    RAFT_PROBING, /* the match point is unknown: one probe at a time */
    RAFT_STREAMING,
    RAFT_LAGGING, /* it needs what is not in memory any more, and was told to fetch it */
};

/* A peer's replication progress. */
struct raft_progress {
    uint64_t term;
    /* Leader: */
    enum raft_stream stream;
    bool asked;         /* PROBING: a probe is in flight */
    uint64_t next;      /* nextIndex: the next slot to send */
    uint64_t match;     /* matchIndex: durable there and identical up to this slot */
    uint64_t missed_ns; /* when it last rejected an append while streaming */
};

struct raft {
    struct local my;
    struct election election;
    struct read_index reads;
    struct missing missing;

    /* Hard state: never changed without a record. */
    uint64_t term;
    uint16_t vote; /* votedFor, in this term */

    struct window log;
    struct term_log history; /* over that window */

    /* Follower. */
    uint16_t term_leader; /* the leader of this term, once known */
    uint64_t behind_upto; /* fetch up to here, which has left the leader's memory; 0: nothing */

    /* Candidate. */
    bool ordered; /* the leader requested this candidacy (a transfer) */
    member_set granted;
    member_set refused;

    /* Leader. */
    uint64_t barrier;        /* the slot of the first entry of this term */
    uint64_t self_acked;     /* own log durable up to here */
    uint64_t announced_upto; /* delivered_upto in the last message to all */

    struct raft_progress progress[MEMBERS_MAX]; /* by member index */
    struct window_cell cells[];                 /* of the log */
};

/* raft.c */
bool raft_leads(const struct raft *p);
/* True if this member leads and has delivered an entry of its term. */
bool raft_ready(const struct raft *p);
/* A message from this member in its current state; term and delivered_upto are filled in. */
struct raft_message raft_compose(const struct raft *p, enum raft_kind kind);
/* Sends at once. Drops the message while this candidate's term is not durable. */
void raft_send(const struct raft *p, struct effects *fx, uint16_t to,
               const struct raft_message *message, struct blob *entry);
/* Sends once everything persisted so far is durable. */
void raft_send_durable(struct effects *fx, uint16_t to, const struct raft_message *message);

struct read_index_view raft_reads(const struct raft *p);

/* follower.c */
/* Appends and writes the record. */
void raft_append(struct raft *p, uint64_t term, struct blob *entry, struct effects *fx);
void raft_acknowledge(struct raft *p, uint16_t to, struct effects *fx);
void raft_on_append(struct raft *p, struct peer *peer, const struct raft_message *message,
                    struct blob *entry, struct effects *fx);
/* An empty append: a probe, or a leader's heartbeat. */
void raft_on_probe(struct raft *p, struct peer *peer, const struct raft_message *message,
                   bool answer, struct effects *fx);
void raft_on_behind(struct raft *p, struct peer *peer, const struct raft_message *message,
                    struct effects *fx);

/* election.c */
/* The election restriction: is a log that ends with (term, slot) at least as up to date as this
 * one? */
bool raft_log_covered_by(const struct raft *p, uint64_t term, uint64_t slot);
void raft_election_start(struct raft *p, struct effects *fx);
struct lsn raft_persist_hard(struct raft *p, uint8_t flags, struct effects *fx);
/* Updates what is known of the sender of any message. Adopts a higher term, unless it comes from a
 * PreVote, or from a RequestVote while a leader is live. */
void raft_heard(struct raft *p, struct peer *peer, const struct raft_message *message,
                struct effects *fx);
void raft_adopt_term(struct raft *p, uint64_t term, struct effects *fx);
/* Follows the leader of `term`. Returns false for a stale term (and sends a NACK), or for a second
 * leader in the current term. */
bool raft_follow(struct raft *p, uint16_t from, uint64_t term, struct effects *fx);
/* Steps down and waits for another leader. Does nothing on a follower. */
void raft_give_way(struct raft *p);
void raft_on_beat(struct raft *p, struct peer *peer, const struct raft_message *message,
                  struct effects *fx);
void raft_on_pre_vote(struct raft *p, struct peer *peer, const struct raft_message *message,
                      struct effects *fx);
void raft_on_pre_vote_reply(struct raft *p, struct peer *peer, const struct raft_message *message);
void raft_on_vote(struct raft *p, struct peer *peer, const struct raft_message *message,
                  struct effects *fx);
void raft_on_vote_reply(struct raft *p, struct peer *peer, const struct raft_message *message);
void raft_on_transfer_now(struct raft *p, uint16_t from, const struct raft_message *message,
                          struct effects *fx);
void raft_on_peer(void *engine, const struct input *input, struct effects *fx);
void raft_on_forget(void *engine, const struct input *input, struct effects *fx);
void raft_on_recover(void *engine, const struct input *input, struct effects *fx);
void raft_on_time(void *engine, const struct input *input, struct effects *fx);
void raft_pump_election(struct raft *p, struct effects *fx);

/* repair.c */
/* Log repair: sends a candidate whose log is behind the entries that it lacks. */
void raft_repair(struct raft *p, uint16_t to, const struct raft_message *query, struct effects *fx);
void raft_on_repair(struct raft *p, const struct raft_message *message, struct blob *entry,
                    struct effects *fx);

/* leader.c */
void raft_lead(struct raft *p, struct effects *fx);
uint32_t raft_capacity(const void *engine);
void raft_on_propose(void *engine, const struct input *input, struct effects *fx);
void raft_on_appended(struct raft *p, struct peer *peer, const struct raft_message *message);
void raft_on_reject(struct raft *p, struct peer *peer, const struct raft_message *message);
void raft_on_transfer(void *engine, const struct input *input, struct effects *fx);
/* Discards the replies of a peer that has lost its state. */
void raft_peer_lost(struct raft *p, uint32_t index);
/* The previous slot and its term, for an empty append to this peer. */
void raft_fill_probe(const struct raft *p, const struct raft_progress *progress,
                     struct raft_message *message);
void raft_leader_tick(struct raft *p);
void raft_pump_commit(struct raft *p);
void raft_pump_leader(struct raft *p, struct effects *fx);

/* learner.c */
void raft_on_record(void *engine, const struct input *input, struct effects *fx);
void raft_on_end(void *engine, const struct input *input, struct effects *fx);
void raft_on_chosen(void *engine, const struct input *input, struct effects *fx);
void raft_on_snapshot(void *engine, const struct input *input, struct effects *fx);
void raft_pump_fetch(struct raft *p, struct effects *fx);

/* check.c */
void raft_check(const void *engine);
uint64_t raft_fingerprint(const void *engine);

#endif
