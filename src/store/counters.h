/* Counts the uncompressed bytes of the live keys and values under some prefixes, for space limits.
 * The counters are local to a member: they are in no digest or snapshot, and the quota does not
 * count them. A store that replaces this one starts without counters.
 *
 * Invariant: a counter is exact for the keys before its cursor, and includes no others. */
#ifndef SYNOD_STORE_COUNTERS_H
#define SYNOD_STORE_COUNTERS_H

#include "store/store.h"

struct prefix_counter {
    struct buffer prefix;
    struct buffer cursor; /* the first key that is not counted yet, while `counting` */
    uint64_t bytes;
    bool counting;
};

/* Replaces the counters. The prefixes must be sorted and disjoint. One that was counted before
 * keeps its count. */
void store_count_prefixes(struct store *store, const struct bytes *prefixes, uint32_t count);
/* The counters, in the order of their prefixes. */
const struct prefix_counter *store_counters(const struct store *store, uint32_t *ret_count);
/* The counter whose prefix the key has; NULL if there is none. */
const struct prefix_counter *store_counter_of(const struct store *store, struct bytes key);
/* Counts up to `budget` of the keys that existed before their counter. True while more are left. */
bool store_count_existing(struct store *store, uint32_t budget);
/* The bytes that deleting the range would take from the counter. It visits at most `*budget` keys,
 * ignores the rest, and lowers the budget. */
uint64_t store_counted_in(const struct store *store, const struct prefix_counter *counter,
                          const struct key_range *range, uint32_t *budget);

#endif
