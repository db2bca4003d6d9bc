/* Raft, inside: the state that its files share, and what each file offers the others.
 *
 *     raft.c        the interface: dispatch of inputs, what ends every step, status
 *     message.c     what the heads of messages and records hold
 *     follower.c    what a member takes from its leader: matching, truncation, acknowledgement
 *     election.c    who should lead: heartbeats, pre-votes, votes, stepping down
 *     loan.c        entries for a candidate whose log is behind, from who cannot lead
 *     leader.c      propose, replicate, commit, hand over
 *     learner.c     what is chosen: replay, delivery, catch-up, snapshots
 *     check.c       every invariant that one member can see; its fingerprint
 *
 * What it shares with other engines stands in ../shared.
 *
 * The invariant behind all of it (Ongaro 2014): if two logs hold an entry of the same slot and
 * term, they are the same up to there; and the log of every leader holds all that was committed in
 * the terms before its own. */
#ifndef SYNOD_CONSENSUS_RAFT_H
#define SYNOD_CONSENSUS_RAFT_H

#include "consensus/shared/read_index.h"
#include "consensus/shared/term_log.h"

enum raft_kind {
    RAFT_BEAT = 1, /* everybody to everybody; a leader's is an empty append: slot, prev_term */
    RAFT_PRE_VOTE, /* would you vote for me in term + 1? slot, log_term: my last entry */
    RAFT_PRE_VOTE_REPLY, /* asked: the term of the question */
    RAFT_VOTE,           /* vote for me in this term; slot, log_term: my last entry */
    RAFT_VOTE_REPLY,     /* in this term */
    RAFT_APPEND,         /* slot, log_term, entry; prev_term: of the slot before */
    RAFT_PROBE,          /* do you hold slot in prev_term? */
    RAFT_APPENDED,       /* durable here and the same as yours up to slot */
    RAFT_REJECT,         /* no: slot; from `first` on here lie entries of log_term (0: nothing) */
    RAFT_BEHIND,         /* up to slot all is chosen, and not in the leader's memory: fetch it */
    RAFT_COMMIT,         /* nothing but the head's delivered_upto */
    RAFT_NACK,           /* the head's term is above yours */
    RAFT_READ_ROUND,     /* id: do you still follow me? */
    RAFT_READ_ACK,       /* id */
    RAFT_READ_INDEX,     /* id: a follower asks for a safe slot */
    RAFT_READ_INDEX_OK,  /* id, slot */
    RAFT_TRANSFER_NOW,   /* stand for election at once */
    RAFT_LEND,           /* slot, log_term, entry, prev_term: as in my log, which ends with last */
    RAFT_KINDS,
};

enum {
    RAFT_FLAG_LEADING = 1,   /* BEAT: I lead in the term of this message */
    RAFT_FLAG_HEARS_YOU = 2, /* BEAT: your messages reach me */
    RAFT_FLAG_ANSWER = 4,    /* BEAT: say how far you are, I do not know it */
    RAFT_FLAG_TRANSFER = 8,  /* VOTE: the leader asked me to */
    RAFT_FLAG_GRANTED = 16,  /* replies: yes */
    RAFT_FLAG_JUMP = 32,     /* record HARD: the log begins anew behind its slot */
};

struct raft_message {
    uint8_t kind;
    uint8_t flags;
    uint64_t term;           /* the sender's own */
    uint64_t delivered_upto; /* of the sender: delivered */
    uint64_t slot;
    uint64_t prev_term;
    uint64_t log_term;
    uint64_t first;
    uint64_t asked;
    uint64_t id;
    uint64_t lease;     /* READ_ROUND: grant me one of this length; READ_ACK: granted; 0: none */
    uint64_t stamp;     /* BEAT: the sender's clock */
    uint64_t echo;      /* BEAT: the receiver's clock, as of now, without the time of travel */
    uint64_t last;      /* LEND: the sender's last entry, */
    uint64_t last_term; /* and its term */
};

struct raft_record {
    uint8_t kind; /* 0 */
    uint8_t flags;
    uint64_t term;           /* ENTRY: in which the entry was created; HARD: the current one */
    uint16_t vote;           /* HARD: who got this member's vote in it */
    uint64_t delivered_upto; /* delivered when this was written */
};

extern const struct head_format raft_messages; /* of struct raft_message */
extern const struct head_format raft_records;  /* of struct raft_record */

enum raft_stream {
    RAFT_PROBING, /* where its log meets ours is not known: one question at a time */
    RAFT_STREAMING,
    RAFT_LAGGING, /* it needs what is not in memory any more, and was told to fetch it */
};

/* How far another member is. */
struct raft_progress {
    uint64_t term;
    /* Leader: */
    enum raft_stream stream;
    bool asked;         /* PROBING: the question is on its way */
    uint64_t next;      /* the next slot to send */
    uint64_t match;     /* durable there and the same as here up to this slot */
    uint64_t missed_ns; /* when it last said that it had missed something of the stream */
};

struct raft {
    struct local my;
    struct election election;
    struct read_index reads;
    struct missing missing;

    /* Hard state: never changed without a record. */
    uint64_t term;
    uint16_t vote; /* in this term */

    struct window log;
    struct term_log history; /* over that window */

    /* Follower. */
    uint16_t term_leader; /* whoever leads this term, once it is known */
    uint64_t behind_upto; /* it has nothing up to here in memory; 0: it has what comes next */

    /* Candidate. */
    bool ordered; /* this candidacy was asked for by the leader */
    member_set granted;
    member_set refused;

    /* Leader. */
    uint64_t barrier;        /* the slot of the first entry of this term */
    uint64_t self_acked;     /* own log durable up to here */
    uint64_t announced_upto; /* delivered_upto in the last message to all */

    struct raft_progress progress[MEMBERS_MAX]; /* by place */
    struct window_cell cells[];                 /* of the log */
};

/* raft.c */
bool raft_leads(const struct raft *p);
/* Leading, and an entry of this term is delivered. */
bool raft_ready(const struct raft *p);
/* A message from this member in its current state; term and delivered_upto are filled in. */
struct raft_message raft_compose(const struct raft *p, enum raft_kind kind);
/* At once, unless its own term is undeclared. */
void raft_send(const struct raft *p, struct effects *fx, uint16_t to,
               const struct raft_message *message, struct blob *entry);
/* After everything persisted so far is durable. */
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
/* Is an entry (slot, term) as last one as good as this log's? The rule of every vote. */
bool raft_log_covered_by(const struct raft *p, uint64_t term, uint64_t slot);
void raft_election_start(struct raft *p, struct effects *fx);
struct lsn raft_persist_hard(struct raft *p, uint8_t flags, struct effects *fx);
/* What every message tells about its sender; a higher term is adopted, unless it is only asked for
 * while there is a leader. */
void raft_heard(struct raft *p, struct peer *peer, const struct raft_message *message,
                struct effects *fx);
void raft_adopt_term(struct raft *p, uint64_t term, struct effects *fx);
/* A message of the leader of `term`. False if it is not: a NACK says why, or it is dropped. */
bool raft_follow(struct raft *p, uint16_t from, uint64_t term, struct effects *fx);
/* Somebody else leads, and is waited for. Nothing if this member follows. */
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
void raft_on_recall(void *engine, const struct input *input, struct effects *fx);
void raft_on_time(void *engine, const struct input *input, struct effects *fx);
void raft_pump_election(struct raft *p, struct effects *fx);

/* loan.c */
/* Who asked for a vote has a log that is behind this one: this is what it lacks. */
void raft_lend(struct raft *p, uint16_t to, const struct raft_message *question,
               struct effects *fx);
void raft_on_lend(struct raft *p, const struct raft_message *message, struct blob *entry,
                  struct effects *fx);

/* leader.c */
void raft_lead(struct raft *p, struct effects *fx);
uint32_t raft_capacity(const void *engine);
void raft_on_propose(void *engine, const struct input *input, struct effects *fx);
void raft_on_appended(struct raft *p, struct peer *peer, const struct raft_message *message);
void raft_on_reject(struct raft *p, struct peer *peer, const struct raft_message *message);
void raft_on_transfer(void *engine, const struct input *input, struct effects *fx);
/* A peer has lost its past: what it answered counts no more. */
void raft_peer_anew(struct raft *p, uint32_t index);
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
