/* Ranges that are read slice by slice while commands go on being applied: for answers that are too
 * large to be made in one turn or held in memory. A walk goes in the order of keys; what is sorted
 * in another way is an order. store_range is the same in one slice.
 *
 * Invariant: the slices together are what store_range would have given at their beginning. They end
 * with COMPACTED if compaction overtakes their revision; an order also if another store takes the
 * place of this one. */
#ifndef SYNOD_STORE_RANGE_H
#define SYNOD_STORE_RANGE_H

#include "store/kv.h"

struct store;

struct range_walk {
    struct range_query query; /* its revision is the one that is read */
    struct bytes from;        /* the slice begins at this key, or behind it if it was given */
    bool begun;
    bool counted; /* `count` is final */
    uint64_t given;
    bool more;     /* there are keys beyond the limit */
    int64_t count; /* keys in the range, ignoring limit and bounds; final when the walk is done */
    bool done;
};

/* What is refused whatever the state is: KEY_EMPTY, INVALID_SORT. */
enum refusal range_query_check(const struct range_query *query);
/* Whether the query can be walked: in the order of keys, from the first on. */
bool range_walk_possible(const struct range_query *query);
/* Begins a walk at the query's revision or the current one. Borrows the query's keys for as long as
 * it lasts. KEY_EMPTY, INVALID_SORT, COMPACTED, FUTURE_REVISION or NONE. */
enum refusal range_walk_begin(const struct store *store, const struct range_query *query,
                              struct range_walk *ret_walk);
/* The next pairs, in the arena: at most `keys_max` keys are looked at, and about `bytes_max` bytes
 * of keys and values are given. Afterwards walk->from is borrowed from the store: the caller copies
 * it before it lets go. COMPACTED or NONE. */
enum refusal range_walk_next(const struct store *store, struct range_walk *walk,
                             struct arena *arena, uint32_t keys_max, uint64_t bytes_max,
                             struct kv **ret_kvs, uint32_t *ret_count);

struct range_order {
    struct range_query query; /* its revision is the one that is read */
    struct range_walk walk;   /* over all of the range, in the order of keys */
    struct buffer from;       /* the walk's place */
    struct mem *mem;
    const struct store *store; /* valid while its generation is this one: */
    uint64_t generation;
    uint64_t decompressed;  /* bytes of values that the current step has read or decompressed */
    const struct kv *pairs; /* all of them in the order of keys, if they were read at once */
    struct ordered *items;
    uint32_t capacity;
    uint32_t count;    /* while it is found out: a heap with the last one on top; */
    uint32_t unsorted; /* then so many of them still are, and the others behind them in order */
    uint64_t matching; /* pairs that pass the bounds */
    bool ready;
    bool more; /* there are pairs beyond the limit */
};

/* Borrows the query's keys for as long as it lasts. KEY_EMPTY, INVALID_SORT, COMPACTED,
 * FUTURE_REVISION or NONE. */
enum refusal range_order_begin(const struct store *store, const struct range_query *query,
                               struct mem *mem, struct range_order *ret_order);
void range_order_release(struct range_order *order);
/* Looks at so many keys more, or puts so many in their places. `ready` says when that is done.
 * COMPACTED or NONE. */
enum refusal range_order_go_on(const struct store *store, struct range_order *order,
                               struct arena *arena, uint32_t keys_max);
/* Of what is ready: the pairs from the one at `*at` on, in the arena, at most `keys_max` of them
 * and about `bytes_max` bytes. `*at` moves behind them; at order->count there are no more. */
enum refusal range_order_next(const struct store *store, const struct range_order *order,
                              uint32_t *at, struct arena *arena, uint32_t keys_max,
                              uint64_t bytes_max, struct kv **ret_kvs, uint32_t *ret_count);
/* Keys in the range, ignoring limit and bounds; final when it is ready. */
static inline int64_t range_order_keys(const struct range_order *order)
{
    return order->walk.count;
}
/* Memory that it takes. */
size_t range_order_size(const struct range_order *order);

#endif
