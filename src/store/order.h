/* Orders: what a range gives when it is sorted by something else than ascending keys, found in
 * slices while commands go on being applied. store_range does the same at once; this is for ranges
 * of which that would take long.
 *
 * Invariant: once it is ready, an order gives what store_range would have given when it
 * began. If compaction overtakes its revision, or another store takes the place of this one, it
 * ends with COMPACTED. */
#ifndef SYNOD_STORE_ORDER_H
#define SYNOD_STORE_ORDER_H

#include "store/walk.h"

struct ordered;

struct range_order {
    struct range_query query; /* its revision is the one that is read */
    struct range_walk walk;   /* over all of the range, in the order of keys */
    struct buffer from;       /* the walk's place */
    struct mem *mem;
    uint64_t generation; /* of the store */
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
