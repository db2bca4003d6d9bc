/*
 * The state of the general checker's backtracking search over one partition: the operations left to
 * place, the undo trail and the cache of visited states. general_internal.h defines the terms.
 */
#ifndef SYNOD_CHECK_GENERAL_SEARCH_H
#define SYNOD_CHECK_GENERAL_SEARCH_H

#include "check/general_internal.h"

#define GEN_NONE UINT32_MAX

/* Links an operation into a list of those still to place, by index in the partition's `order`. */
struct gen_link {
    uint32_t next;
    uint32_t prev;
};

enum gen_trail_kind {
    GEN_TRAIL_PLACED,
    GEN_TRAIL_MATCHED, /* a serializable read */
    GEN_TRAIL_FRONT,
};

struct gen_trail {
    enum gen_trail_kind kind;
    uint32_t what; /* an operation's index, or the old `front` */
    size_t log;    /* size of the model's undo log before it */
};

struct gen_frame {
    size_t trail;
    uint32_t candidate; /* tried last; NONE: none yet */
    bool optional;      /* the candidates now come from the optional operations */
    uint32_t pending_from;
    bool other_branch; /* both branches may be right, and one is still to be tried */
};

/* Lists of serializable reads by what they found: one for each slot, and for each missing key. */
struct gen_listing {
    uint32_t next; /* 1 + a listing; 0: the end */
    uint32_t op;   /* index in the partition */
};

struct gen_visited {
    struct mem *mem;
    struct gen_hash *cells; /* both 0: free */
    size_t capacity;
    size_t count;
};

struct gen_search {
    struct general *g;
    struct gen_model *model;
    const uint32_t *order; /* the partition's operations, by call */
    uint32_t count;
    bool prune;
    struct gen_link *links; /* two rings: [count] heads the required, [count + 1] the optional */
    uint32_t *by_end;       /* required and serializable ones, by return time */
    uint32_t by_end_count;
    uint32_t front; /* index in by_end; all before it are placed */
    bool *placed;
    bool *certain;  /* by index: only one state is possible when this one is next */
    uint32_t *rank; /* by index: number of required ones before it */
    uint32_t placed_required;

    struct gen_count *counts; /* by slot */
    struct gen_lists *lists;  /* by key */
    struct gen_listing *listings;
    uint32_t listings_count;

    struct gen_hash hash; /* of the set of placed operations */
    struct buffer trail;
    struct buffer frames;
    struct gen_visited visited;
    uint32_t *sequence; /* the linearization so far */
    uint32_t sequence_count;
    uint32_t pending_from; /* index in `sequence` of the trailing unobserved writes */
    uint64_t looks;        /* candidates examined */

    uint32_t best_front;
    uint32_t best_state;
    bool best_noted;
    bool best_new;  /* the best so far is not copied yet */
    uint32_t *best; /* a copy of the sequence */
    uint32_t best_count;
    uint32_t best_base; /* length of their common prefix, which is final */
};

static inline const struct gen_op *gen_op_at(const struct gen_search *s, uint32_t position)
{
    return &s->g->ops[s->order[position]];
}

/* Returns false if the state was already visited. */
bool gen_visited_add(struct gen_visited *visited, struct gen_hash hash);
/* Clears the cache, unless it is small. */
void gen_visited_forget(struct gen_visited *visited);
void gen_visited_release(struct gen_visited *visited);

/* Prepares a search from the empty state, with nothing placed. */
void gen_search_init(struct gen_search *s, struct general *g, uint32_t partition, bool prune);
void gen_search_release(struct gen_search *s);
/* The branches that an operation may have taken, as [from, to) of 0 and 1. */
struct gen_span gen_branches(const struct gen_op *op);
/* Adds `by` to the reader count of each slot that the operation reads, and to the writer count of
 * each slot that it may write. */
void gen_search_count(struct gen_search *s, const struct gen_op *op, uint32_t by);

#endif
