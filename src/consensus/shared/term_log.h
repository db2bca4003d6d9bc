/* A log without gaps, in which every entry carries the term (in Zab: the epoch) of the leader that
 * created it: how it grows, is cut, delivered, and read back from the disk. What Raft and Zab have
 * in common; who may write to it, and when an entry is committed, is theirs.
 *
 *        base            delivered_upto      commit        last
 *         |   the tail:      |   being      |   may yet   |
 *         |   delivered      |   delivered  |   be cut    |
 *
 * Invariant: terms never decrease along it, and nothing that is committed is ever cut. If two logs
 * hold an entry of the same slot and term, they are the same up to there. */
#ifndef SYNOD_CONSENSUS_TERM_LOG_H
#define SYNOD_CONSENSUS_TERM_LOG_H

#include "consensus/shared/local.h"
#include "consensus/shared/window.h"

struct term_log {
    struct local *my;
    struct window *log;
    uint64_t commit; /* known to be chosen, and here */
    /* Following: */
    uint64_t verified;   /* up to here this log is that of this term's leader, */
    uint64_t known_upto; /* which has delivered so far */
    /* Replay: */
    bool detached;        /* the records that come do not continue what is delivered */
    bool hole;            /* because a snapshot that they build on is lost */
    bool restate;         /* a snapshot was loaded at boot: write the hard state at the start */
    uint64_t replay_upto; /* some record says that its writer had delivered, or held, so far */
};

/* Over an empty window. Both outlive it. */
void term_log_init(struct term_log *t, struct local *my, struct window *log);
/* The term of a slot in [base, last]; 0 for any other. */
uint64_t term_log_term(const struct term_log *t, uint64_t slot);
uint64_t term_log_last_term(const struct term_log *t);
/* Is a leader's entry here? Slots below the base are chosen: it cannot have anything else there. */
bool term_log_holds(const struct term_log *t, uint64_t slot, uint64_t term);
/* Up to where another log is surely the same, by its last entry and how far it is delivered. */
uint64_t term_log_common(const struct term_log *t, uint64_t last, uint64_t term,
                         uint64_t delivered);
/* How far it is on the disk, or delivered, if that is known up to `upto`. */
uint64_t term_log_durable(const struct term_log *t, uint64_t upto);
/* Does this member know all that it ever acknowledged? Otherwise it learns, and has no vote. */
bool term_log_may_vote(const struct term_log *t);
/* Does this log become that of the leader? That of who stands in no quorum does as well. */
bool term_log_follows(const struct term_log *t);

/* Everything from `slot` on goes; it is not committed. */
void term_log_truncate(struct term_log *t, uint64_t slot);
/* The same, to append there. False if deliveries lag so that the slot has no place yet. */
bool term_log_make_room(struct term_log *t, uint64_t slot);
/* The entry at last + 1, which has a place. The caller writes the record, and notes its lsn. */
struct window_cell *term_log_append(struct term_log *t, uint64_t term, struct blob *entry);
/* Delivers what is committed, as far as the step has room. */
void term_log_deliver(struct term_log *t, struct effects *fx);

/* The leader of this term has delivered up to `upto`. */
void term_log_learn(struct term_log *t, uint64_t upto);
/* Its log was found to be the same up to `slot`. */
void term_log_verify(struct term_log *t, uint64_t slot);
/* It has another entry at a slot of this log. True if the one here is settled, and stays. */
bool term_log_refuses(const struct term_log *t, uint64_t slot, struct effects *fx);
/* An entry was fetched. If it is here, it is committed now. True if it is not, and comes next: then
 * the caller appends and commits it. */
bool term_log_chosen(struct term_log *t, uint64_t slot, uint64_t term, const struct blob *entry);
/* INPUT_SNAPSHOT. True if the log begins anew behind it: the caller records a jump. */
bool term_log_snapshot(struct term_log *t, const struct input *input);

/* Replay. Each record but a jump first says how far its writer had delivered. */
void term_log_replay_upto(struct term_log *t, uint64_t upto, struct effects *fx);
void term_log_replay_entry(struct term_log *t, const struct input *input, uint64_t term);
/* The log began anew behind that slot. */
void term_log_replay_jump(struct term_log *t, uint64_t slot);
/* A record makes no sense: the member has no vote any more. */
void term_log_damaged(struct term_log *t);
/* Replay is over. True if the caller has to record a jump: what comes next continues what is
 * delivered, and not the records that did not count. */
bool term_log_start(struct term_log *t);

/* The mark of a slot (EFFECT_DELIVER) is its term, u64. Decoding fails on anything else. */
#define TERM_MARK_SIZE 8
struct bytes term_mark_encode(uint64_t term, uint8_t buffer[TERM_MARK_SIZE]);
bool term_mark_decode(struct bytes mark, uint64_t *ret_term);

/* Panics if something is wrong; no entry is of a term above `term_max`. */
void term_log_check(const struct term_log *t, uint64_t term_max);
uint64_t term_log_fold(const struct term_log *t, uint64_t hash);

#endif
