/*
 * State shared by the files of the general checker (tier B), which searches for a linearization:
 *
 * - general.c: checks each partition of the keys separately, and reports the verdict
 * - general_compile.c: converts the history to small integers: keys, slots, operations
 * - general_unknown.c: classifies operations with an unknown outcome
 * - general_partition.c: groups the keys that operations link, and orders each group's operations
 * - general_model.c: a key-value model with undo
 * - general_prepare.c: the search's tables and its cache of visited states
 * - general_search.c: Wing and Gong's search with Lowe's memoisation
 *
 * A "slot" here is a pair of a key and one of its values. Slot 0 means that the key does not exist.
 * The state of a key is its slot, plus its lease if the history revokes any. To "place" an
 * operation is to append it to the linearization.
 */
#ifndef SYNOD_CHECK_GENERAL_INTERNAL_H
#define SYNOD_CHECK_GENERAL_INTERNAL_H

#include "check/check.h"

struct gen_hash {
    uint64_t high;
    uint64_t low;
};

struct gen_slot {
    uint32_t key;
    uint32_t value;    /* string */
    uint32_t writers;  /* operations that may write it */
    uint32_t writer;   /* 1 + the last of them */
    uint32_t readers;  /* operations that read it */
    uint32_t compared; /* compares that name it */
    uint64_t read_end; /* the earliest return of its readers; UINT64_MAX: none */
    struct gen_hash hash;
};

enum gen_truth {
    GEN_NO,
    GEN_YES,
    GEN_MAYBE, /* depends on revisions that the history does not contain */
};

struct gen_test {
    enum history_compare_kind kind;
    uint32_t key;
    uint32_t slot; /* of the value, or of the value that had this mod revision */
    bool exists;
    bool nameless; /* no value, or several, are known to have had this mod revision */
};

struct gen_step {
    enum history_op_kind kind;
    bool answered;
    bool more;
    uint32_t from; /* keys; of a revocation: attachments */
    uint32_t to;
    uint32_t slot;  /* get, put */
    uint32_t lease; /* put */
    uint32_t found_from;
    uint32_t found_count;
    int64_t limit;
    int64_t count;
};

/* A branch, or the compares before it: [from, to) of the steps or of the tests. */
struct gen_span {
    uint32_t from;
    uint32_t to;
};

enum gen_role {
    GEN_REQUIRED, /* answered, or unknown but observed: it took effect */
    GEN_OPTIONAL,
    GEN_SERIALIZABLE, /* serializable: its answer was true at some time before it returned */
    GEN_LEFT_OUT,
};

struct gen_op {
    uint32_t number;
    uint32_t partition;
    enum gen_role role;
    bool pure;   /* read-only: it can be placed as soon as its answer matches */
    bool forced; /* the branch is known, from the answer or from reads of its values */
    bool succeeded;
    uint64_t call;
    uint64_t end;
    struct gen_span tests;
    struct gen_span branches[2]; /* [succeeded] */
    uint32_t twin;               /* 1 + an earlier, equivalent optional operation; 0: none */
    uint32_t position;           /* in its partition */
    struct gen_hash hash;
};

struct gen_key {
    uint32_t slot;
    uint32_t lease;
};

struct gen_change {
    uint32_t key;
    struct gen_key before;
};

struct general;

struct gen_model {
    const struct general *g;
    struct gen_key *keys;
    struct gen_hash hash; /* of all keys */
    struct buffer log;    /* of struct gen_change */
};

/* A slot's readers and writers that are not placed yet, and the serializable reads that found
 * it. */
struct gen_count {
    uint32_t readers;
    uint32_t writers;
    uint32_t list; /* 1 + the first listing; 0: none */
};

/* The serializable reads that a change of a key may satisfy: any change, or a deletion. */
struct gen_lists {
    uint32_t any;
    uint32_t missing;
};

struct general {
    const struct history *h;
    struct arena arena;
    struct check_verdict *verdict;
    uint64_t steps_max;

    uint32_t *key_of;  /* by string: 1 + its key number; 0: not a key */
    uint32_t *strings; /* by key */
    uint32_t keys_count;
    uint32_t slots_count;
    uint32_t slots_capacity;
    uint32_t leases_count;
    uint32_t ops_count;
    uint32_t tests_count;
    uint32_t steps_count;
    uint32_t found_count;
    uint32_t partitions_count;
    bool ordered; /* the history has ranges, so keys are numbered in sort order */
    bool revokes; /* leases matter */

    struct map slot_of; /* key and value -> slot */
    struct gen_slot *slots;
    struct map names;    /* key and mod revision -> slot, or UINT32_MAX for several */
    struct map lease_of; /* lease -> number, from 1 on */
    uint32_t *attached;  /* keys by lease: [attached_from[l], attached_from[l + 1]) */
    uint32_t *attached_from;

    struct gen_op *ops;
    struct gen_test *tests;
    struct gen_step *steps;
    uint32_t *found; /* slots */

    uint32_t *order;          /* operations by partition, then by call */
    uint32_t *partition_from; /* into `order`, and one more for the end */

    /* Used by one partition's search at a time. Partitions share no key or slot. */
    struct gen_model model;
    struct gen_count *counts; /* by slot */
    struct gen_lists *lists;  /* by key */
};

void gen_compile(struct general *g);
void gen_unknown(struct general *g);
void gen_partition(struct general *g);
void gen_format_slot(const struct general *g, struct text *text, uint32_t key, uint32_t slot);
/* Returns false, and fills in the verdict, if some answer is explained by no write. */
bool gen_explained(struct general *g);

/* --- the model ----------------------------------------------------------------------------- */

void gen_model_init(struct gen_model *m, struct general *g);
void gen_model_release(struct gen_model *m);
enum gen_truth gen_model_test(const struct gen_model *m, struct gen_span tests);
/* Applies a branch. False if its answers do not match; the caller must then undo it. */
bool gen_model_play(struct gen_model *m, struct gen_span branch);
void gen_model_undo(struct gen_model *m, size_t log_size);

/* --- the search ---------------------------------------------------------------------------- */

struct gen_result {
    enum check_outcome outcome;
    uint32_t culprit; /* operation of `ops` */
    uint32_t state;   /* the slot of its first key at that point */
    uint32_t *prefix; /* indexes into `ops`, in a valid order; in the arena */
    uint32_t prefix_count;
};

/* Searches one partition. `prune` skips orders that cannot succeed. Without it, the culprit is the
 * first operation, by return time, that cannot be placed. */
void gen_search(struct general *g, uint32_t partition, bool prune, struct gen_result *ret_result);

#endif
