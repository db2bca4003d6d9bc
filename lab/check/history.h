/*
 * An in-memory history of concurrent clients' calls and results. The simulator or a test program
 * records into it, and the checkers (check/check.h) read it. check/history_file.h saves and loads
 * it (doc/formats/history.md).
 *
 * Every operation is a transaction: comparisons, a branch for when all of them hold, and a branch
 * for when they do not. A plain put, get, range, delete or revoke is a transaction with no
 * comparisons and one operation.
 *
 *     uint32_t id = history_call(h, client, now, &(struct history_request){
 *         .then = &(struct history_op){.kind = HISTORY_PUT, .key = k, .value = v},
 *         .then_count = 1});
 *     ...
 *     struct history_op *ops = history_ok(h, id, now, header_revision, true);
 *     ops[0].count = deleted;                                     (of a delete)
 *     history_found(h, &ops[0], pairs, pairs_count, total, more); (of a get or a range)
 *
 * Invariant: an operation's outcome is unknown until its end is recorded. A client that dies or
 * omits the end weakens the check, but never causes a false violation.
 *
 * Strings are interned: equal bytes get the same number, and 0 means no string. Times may come from
 * any clock that all clients share, and A precedes B if A.end < B.call. If several events happen at
 * one instant of a virtual clock, an event counter orders them more precisely.
 */
#ifndef SYNOD_CHECK_HISTORY_H
#define SYNOD_CHECK_HISTORY_H

#include "base/base.h"

enum history_outcome {
    HISTORY_UNKNOWN, /* may take effect at any time after the call, or never */
    HISTORY_OK,
    HISTORY_FAILED, /* certainly has no effect, now or later */
};

enum history_op_kind {
    HISTORY_PUT,
    HISTORY_GET,   /* one key: no range, so there is no count */
    HISTORY_RANGE, /* [key, end), or one key if end is 0; end "\0": every key from key on */
    HISTORY_DELETE,
    /* Ends a lease and deletes its keys. An expiry is a revoke with an unknown outcome, called at
     * the time of the grant if no later time is known. */
    HISTORY_REVOKE,
};

/* A key as a read returned it. Only check_revisions() verifies its revisions. */
struct history_pair {
    uint32_t key;
    uint32_t value;
    int64_t create;
    int64_t mod;
    int64_t version;
};

struct history_op {
    enum history_op_kind kind;
    /* The request. */
    uint32_t key;
    uint32_t end;   /* range, delete */
    uint32_t value; /* put */
    int64_t lease;  /* put: the lease to attach (0: none); revoke: the lease */
    int64_t limit;  /* range: maximum number of pairs; 0: all */
    int64_t at;     /* get, range: the revision to read; 0: the current one */
    /* The response; set only in the taken branch of a HISTORY_OK operation. */
    const struct history_pair *found; /* get, range: in order of the keys */
    uint32_t found_count;
    bool more;
    int64_t count; /* range: keys in it, ignoring the limit; delete: keys deleted */
};

enum history_compare_kind {
    HISTORY_COMPARE_VALUE,  /* the key exists and has this value */
    HISTORY_COMPARE_EXISTS, /* it exists, or not */
    HISTORY_COMPARE_MOD,    /* its mod_revision is this; 0: it does not exist */
};

struct history_compare {
    enum history_compare_kind kind;
    uint32_t key;
    uint32_t value;
    bool exists;
    int64_t mod;
};

struct history_request {
    bool serializable; /* a read that may be answered with a past state */
    const struct history_compare *compares;
    uint32_t compares_count;
    const struct history_op *then;
    uint32_t then_count;
    const struct history_op *otherwise;
    uint32_t otherwise_count;
};

struct history_operation {
    uint32_t client;
    enum history_outcome outcome;
    bool serializable;
    bool succeeded; /* OK: the compares held, `then` was done; true without compares */
    uint64_t call;
    uint64_t end;     /* UINT64_MAX while it is unknown */
    int64_t revision; /* of the header of the reply; OK only */
    uint32_t compares_count;
    uint32_t then_count;
    uint32_t otherwise_count;
    const struct history_compare *compares;
    struct history_op *then;
    struct history_op *otherwise;
};

/* Callers may read the fields. Only the functions below change them. */
struct history {
    struct mem *mem;
    struct arena arena;
    struct history_operation *operations; /* indexed by operation number */
    uint32_t count;
    uint32_t capacity;
    struct bytes *strings; /* [0] stands for no string */
    uint64_t *hashes;
    uint32_t strings_count;
    uint32_t strings_capacity;
    uint32_t *table; /* hash table of string numbers; 0: free */
    uint32_t table_capacity;
};

struct history *history_new(struct mem *mem);
void history_free(struct history *history);
/* Interns a copy of the bytes. Equal bytes get the same number, which is never 0. */
uint32_t history_string(struct history *history, struct bytes bytes);
/* Records the call of an operation, and returns its number, counted from 0. `now` must not be
 * before any earlier call. The request is copied. */
uint32_t history_call(struct history *history, uint32_t client, uint64_t now,
                      const struct history_request *request);
/* Records a successful return. Returns the operations of the taken branch, for the caller to fill
 * in their responses. */
struct history_op *history_ok(struct history *history, uint32_t number, uint64_t now,
                              int64_t revision, bool succeeded);
/* What a get or a range found; the pairs are copied. `total` and `more` are of ranges. */
void history_found(struct history *history, struct history_op *op, const struct history_pair *pairs,
                   uint32_t pairs_count, int64_t total, bool more);
/* Records that the operation was refused, or certainly never arrived. */
void history_failed(struct history *history, uint32_t number, uint64_t now);
/* The operations of the branch that an OK operation took. */
const struct history_op *history_taken(const struct history_operation *operation,
                                       uint32_t *ret_count);

#endif
