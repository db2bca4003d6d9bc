/* Range reads in slices (bounded steps), while commands continue to be applied. They serve results
 * that are too large to build in one loop iteration, or to hold in memory. A "walk" reads in key
 * order. An "order" sorts by anything else first. store_range does the same in a single slice.
 *
 * Invariant: together, the slices equal what store_range would have returned when they began. They
 * fail with COMPACTED if their revision is compacted meanwhile, unless a reader (reader.h) keeps
 * it. An order also fails that way if a snapshot replaces the store. */
#ifndef SYNOD_STORE_RANGE_H
#define SYNOD_STORE_RANGE_H

#include "store/kv.h"

struct store;

struct range_walk {
    struct range_query query; /* its revision is the one that is read */
    struct bytes from;        /* the next slice begins at this key, or after it if `begun` */
    bool begun;
    bool counted; /* `count` is final */
    uint64_t given;
    bool more;     /* there are keys beyond the limit */
    int64_t count; /* keys in the range, ignoring limit and bounds; final when the walk is done */
    bool done;
};

/* Validation that does not depend on the state: KEY_EMPTY, INVALID_SORT or NONE. */
enum refusal range_query_check(const struct range_query *query);
/* Whether the query can be walked, which needs ascending key order. */
bool range_walk_possible(const struct range_query *query);
/* Begins a walk at the query's revision or the current one. Borrows the query's keys for as long as
 * it lasts. KEY_EMPTY, INVALID_SORT, COMPACTED, FUTURE_REVISION or NONE. */
enum refusal range_walk_begin(const struct store *store, const struct range_query *query,
                              struct range_walk *ret_walk);
/* Optional, directly after range_walk_begin. A walk at a past revision visits its whole range to
 * count it, whatever its limit. This derives the count from an earlier page of the same list, or
 * from the range's changes since then, if that takes at most about `steps_max` steps. */
void range_walk_count(const struct store *store, struct range_walk *walk, uint32_t steps_max);
/* Optional, when a walk is done: keeps its count for the following pages. */
void range_walk_remember(struct store *store, const struct range_walk *walk);
/* Returns the next pairs in the arena. Visits at most `keys_max` keys, and returns about
 * `bytes_max` bytes of keys and values. Afterwards walk->from is borrowed from the store, so the
 * caller must copy it before yielding. COMPACTED or NONE. */
enum refusal range_walk_next(const struct store *store, struct range_walk *walk,
                             struct arena *arena, uint32_t keys_max, uint64_t bytes_max,
                             struct kv **ret_kvs, uint32_t *ret_count);

struct range_order {
    struct range_query query; /* its revision is the one that is read */
    struct range_walk walk;   /* over the whole range, in key order */
    struct buffer from;       /* a copy of walk.from */
    struct mem *mem;
    const struct store *store; /* valid while it has this `generation` */
    uint64_t generation;
    uint64_t decompressed;  /* bytes of values that the current step has read or decompressed */
    const struct kv *pairs; /* all of them in the order of keys, if they were read at once */
    struct ordered *items;
    uint32_t capacity;
    uint32_t count;    /* items; while collecting, a heap with the last one on top */
    uint32_t unsorted; /* while sorting: the items still in the heap; the rest follow, sorted */
    uint64_t matching; /* pairs that pass the bounds */
    bool ready;
    bool more; /* there are pairs beyond the limit */
};

/* Borrows the query's keys for as long as it lasts. KEY_EMPTY, INVALID_SORT, COMPACTED,
 * FUTURE_REVISION or NONE. */
enum refusal range_order_begin(const struct store *store, const struct range_query *query,
                               struct mem *mem, struct range_order *ret_order);
void range_order_release(struct range_order *order);
/* Collects or sorts up to `keys_max` more keys, and sets `ready` when done. COMPACTED or NONE. */
enum refusal range_order_step(const struct store *store, struct range_order *order,
                              struct arena *arena, uint32_t keys_max);
/* Once `ready`: returns at most `keys_max` pairs and about `bytes_max` bytes in the arena, starting
 * at index `*at`, and advances `*at`. The end is at order->count. */
enum refusal range_order_next(const struct store *store, const struct range_order *order,
                              uint32_t *at, struct arena *arena, uint32_t keys_max,
                              uint64_t bytes_max, struct kv **ret_kvs, uint32_t *ret_count);
/* Keys in the range, ignoring limit and bounds; final when it is ready. */
static inline int64_t range_order_keys(const struct range_order *order)
{
    return order->walk.count;
}
/* Its memory use in bytes. */
size_t range_order_size(const struct range_order *order);

#endif
