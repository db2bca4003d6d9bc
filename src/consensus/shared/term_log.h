/* The log that Raft and Zab share. It has no gaps, and every entry carries the term (in Zab, the
 * epoch) of the leader that created it. This module appends, truncates, delivers and replays it.
 * The engine decides which member may append, and when an entry is committed.
 *
 *        base            delivered_upto      commit        last
 *         |   the tail:      |   being      |   may yet   |
 *         |   delivered      |   delivered  |   be cut    |
 *
 * Invariants: terms never decrease along the log, and a committed entry is never truncated. If two
 * logs hold an entry with the same slot and term, they are identical up to there. */
#ifndef SYNOD_CONSENSUS_TERM_LOG_H
#define SYNOD_CONSENSUS_TERM_LOG_H

#include "consensus/shared/local.h"
#include "consensus/shared/window.h"

struct term_log {
    struct local *my;
    struct window *log;
    uint64_t commit; /* commitIndex: known to be chosen, and present in this log */
    /* Following: */
    uint64_t verified;   /* this log matches that of the term's leader up to here */
    uint64_t known_upto; /* that leader has delivered up to here */
    /* Replay: */
    bool detached;        /* the current records do not continue the delivered prefix */
    bool hole;            /* the cause is a lost snapshot that they build on */
    bool restate;         /* a snapshot was loaded at boot: write the hard state at the start */
    uint64_t replay_upto; /* the highest slot that a record shows as delivered, or as held */
};

/* The window must be empty. It and `my` must outlive the log. */
void term_log_init(struct term_log *t, struct local *my, struct window *log);
/* The term of a slot in [base, last]; 0 for any other. */
uint64_t term_log_term(const struct term_log *t, uint64_t slot);
uint64_t term_log_last_term(const struct term_log *t);
/* True if this log holds a leader's entry. Slots below the base are chosen, so they always
 * match. */
bool term_log_holds(const struct term_log *t, uint64_t slot, uint64_t term);
/* The slot up to which another log certainly matches, given its last entry and its delivered
 * slot. */
uint64_t term_log_common(const struct term_log *t, uint64_t last, uint64_t term,
                         uint64_t delivered);
/* The slot up to which the log is durable or delivered, given that this holds up to `upto`. */
uint64_t term_log_durable(const struct term_log *t, uint64_t upto);
/* True if this member remembers everything that it ever acknowledged. Otherwise it only learns. */
bool term_log_may_vote(const struct term_log *t);
/* True if this log accepts the leader's appends. That includes members in no quorum. */
bool term_log_follows(const struct term_log *t);

/* Removes all entries from `slot` on. They must be uncommitted. */
void term_log_truncate(struct term_log *t, uint64_t slot);
/* Truncates in order to append at `slot`. False if delivery lags so far that the slot does not fit
 * yet. */
bool term_log_make_space(struct term_log *t, uint64_t slot);
/* Appends at last + 1, which must fit. The caller persists the record and stores its lsn. */
struct window_cell *term_log_append(struct term_log *t, uint64_t term, struct blob *entry);
/* Delivers committed entries, within the step's bound on effects. */
void term_log_deliver(struct term_log *t, struct effects *fx);

/* The leader of this term has delivered up to `upto`. */
void term_log_learn(struct term_log *t, uint64_t upto);
/* The leader's log was found to match up to `slot`. */
void term_log_verify(struct term_log *t, uint64_t slot);
/* The leader has a different entry at `slot`. True if the local one is committed or verified, and
 * must stay. */
bool term_log_refuses(const struct term_log *t, uint64_t slot, struct effects *fx);
/* Handles a fetched chosen entry. If the log holds it, it is committed now. Returns true if the log
 * lacks it and it comes next; the caller then appends and commits it. */
bool term_log_chosen(struct term_log *t, uint64_t slot, uint64_t term, const struct blob *entry);
/* Handles INPUT_SNAPSHOT. True if the log restarts after the snapshot; the caller then persists a
 * JUMP record. */
bool term_log_snapshot(struct term_log *t, const struct input *input);

/* Replay. For each record except a JUMP, first pass how far its writer had delivered. */
void term_log_replay_upto(struct term_log *t, uint64_t upto, struct effects *fx);
void term_log_replay_entry(struct term_log *t, const struct input *input, uint64_t term);
/* Replays a JUMP: the log restarted after `slot`. */
void term_log_replay_jump(struct term_log *t, uint64_t slot);
/* Handles an inconsistent record: the member stops voting. */
void term_log_damaged(struct term_log *t);
/* Ends replay. True if the caller must persist a JUMP, because new records continue the delivered
 * prefix and not the ignored records. */
bool term_log_start(struct term_log *t);

/* The mark of a slot (EFFECT_DELIVER) is its term, u64. Decoding fails on anything else. */
#define TERM_MARK_SIZE 8
struct bytes term_mark_encode(uint64_t term, uint8_t buffer[TERM_MARK_SIZE]);
bool term_mark_decode(struct bytes mark, uint64_t *ret_term);

/* Panics if an invariant is broken, or if an entry's term exceeds `term_max`. */
void term_log_check(const struct term_log *t, uint64_t term_max);
uint64_t term_log_fold(const struct term_log *t, uint64_t hash);

#endif
