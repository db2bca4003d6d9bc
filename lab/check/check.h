/*
 * Checks whether a history (history.h) is linearizable. There are two checkers, which share nothing
 * but the history, so that a bug in one does not affect the other:
 *
 * - check_revisions(), "tier A", trusts the revisions in the replies, which give the order of all
 *   writes, and verifies everything against that order. Apart from sorting and unanswered writes,
 *   it takes linear time.
 * - check_general(), "tier B", ignores revisions and searches for a valid order. It uses Wing and
 *   Gong's algorithm with Lowe's memoisation, and partitions the history by keys.
 *
 * Invariant: the result is CHECK_VIOLATION only if no order of the operations explains the history,
 * and CHECK_OK only if one does.
 */
#ifndef SYNOD_CHECK_CHECK_H
#define SYNOD_CHECK_CHECK_H

#include "check/history.h"

enum check_outcome {
    CHECK_OK,
    CHECK_VIOLATION,
    CHECK_UNDECIDED, /* the step budget ran out */
    CHECK_VACUOUS,   /* no violation, but it lacks a successful read or a successful write */
};

struct check_options {
    bool partial;   /* the history omits some writers; check_revisions only */
    uint64_t steps; /* search budget; 0: a default that takes seconds at most */
};

#define CHECK_WHAT_MAX 512
#define CHECK_NONE UINT32_MAX

struct check_verdict {
    enum check_outcome outcome;
    const char *rule;          /* the broken rule: "value", "real time", ...; NULL if OK */
    char what[CHECK_WHAT_MAX]; /* an explanation; "" if OK */
    uint32_t culprit;          /* the operation that cannot be linearized, or CHECK_NONE */
    uint32_t other;            /* one that contradicts it, or CHECK_NONE */
    uint32_t checked;          /* operations considered: OK ones, and relevant unknown ones */
    uint64_t steps;            /* search steps used */
    /* A valid order for the longest part of the history that has one; for check_general, within one
     * partition of the keys. If the result is OK, it covers the whole history, except that
     * check_general leaves it empty. */
    uint32_t *prefix;
    uint32_t prefix_count;
    struct mem *mem;
};

/* `mem` is used for scratch space and for the verdict's prefix. */
void check_revisions(const struct history *history, struct mem *mem,
                     const struct check_options *options, struct check_verdict *ret_verdict);
void check_general(const struct history *history, struct mem *mem,
                   const struct check_options *options, struct check_verdict *ret_verdict);
void check_verdict_release(struct check_verdict *verdict);

/* Formats one operation on a line: `#12 client 3 put a=7 -> revision 5`. */
void check_describe(const struct history *history, uint32_t number, struct text *text);

#endif
