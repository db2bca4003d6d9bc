/* Counts a range at a past revision without visiting all its keys. etcd returns the number of
 * remaining keys with every page, so listing N keys would otherwise take quadratic time.
 *
 * What a revision contains never changes, so a remembered count needs no invalidation. It belongs
 * to one store: a store that is loaded from a snapshot has none. */
#include "store/store_internal.h"

#define KEYS_BYTES_MAX 4096U /* the count of a range with a longer key and end is not kept */

/* The keys that a range had at a revision. */
struct range_count {
    int64_t revision;
    int64_t count;
    struct key_range range;
    uint8_t bytes[]; /* of the range */
};

static size_t count_size(const struct key_range *range)
{
    return sizeof(struct range_count) + range->key.size + range->end.size;
}

static void count_free(struct store *store, struct range_count *known)
{
    if (known != NULL)
        mem_free(store->mem.parent, known, count_size(&known->range));
}

void range_counts_release(struct store *store)
{
    for (uint32_t i = 0; i < RANGE_COUNTS; i++)
        count_free(store, store->range_counts[i]);
}

/* The index of the closest earlier page of the same list; RANGE_COUNTS if there is none. */
static uint32_t earlier_page(const struct store *store, const struct range_query *query)
{
    uint32_t found = RANGE_COUNTS;
    struct bytes closest = BYTES_EMPTY;
    for (uint32_t i = 0; i < RANGE_COUNTS && store->range_counts[i] != NULL; i++) {
        const struct range_count *known = store->range_counts[i];
        if (known->revision == query->revision && bytes_equal(known->range.end, query->range.end) &&
            bytes_compare(known->range.key, query->range.key) <= 0 &&
            bytes_compare(known->range.key, closest) > 0) {
            found = i;
            closest = known->range.key;
        }
    }
    return found;
}

/* The most recently used count comes first. Locks read with a limit of 1, and get no next page. */
void range_walk_remember(struct store *store, const struct range_walk *walk)
{
    const struct key_range *range = &walk->query.range;
    if (!walk->more || walk->query.limit == 1 || range->key.size + range->end.size > KEYS_BYTES_MAX)
        return;
    struct range_count **counts = store->range_counts;
    uint32_t replaced = (uint32_t)min_u64(earlier_page(store, &walk->query), RANGE_COUNTS - 1);
    count_free(store, counts[replaced]);
    memmove(counts + 1, counts, replaced * sizeof(struct range_count *));
    struct range_count *known = counts[0] = mem_alloc(store->mem.parent, count_size(range));
    known->revision = walk->query.revision;
    known->count = walk->count;
    known->range.key = bytes_copy(known->bytes, range->key);
    known->range.end = bytes_copy(known->bytes + range->key.size, range->end);
}

/* Subtracts the keys since an earlier page. That need not be the previous one, because a client
 * spreads its pages over the members. */
static bool count_from_page(const struct store *store, struct range_walk *walk, int32_t steps)
{
    const struct range_query *query = &walk->query;
    uint32_t index = earlier_page(store, query);
    if (index == RANGE_COUNTS)
        return false;
    const struct range_count *known = store->range_counts[index];
    int64_t count = known->count;
    for (struct tree_cursor at = tree_seek(&store->keys, known->range.key);
         count > 0 && at.node != NULL &&
         bytes_compare(key_bytes(tree_key(&at)), query->range.key) < 0;
         tree_next(&at)) {
        const struct version *v = tree_key(&at)->newest;
        while (--steps >= 0 && v != NULL && v->mod > query->revision)
            v = v->prev;
        if (steps < 0)
            return false;
        count -= version_lives(v);
    }
    walk->count = count;
    return true;
}

struct undone_changes {
    struct tree_changes changes;
    int64_t count;
};

static void undo_key(struct tree_changes *changes, const struct key *key)
{
    struct undone_changes *undone = container_of(changes, struct undone_changes, changes);
    const struct version *v = key->newest;
    while (v != NULL && v->mod >= changes->since && --changes->budget >= 0)
        v = v->prev;
    undone->count += (int64_t)version_lives(v) - (int64_t)version_lives(key->newest);
}

/* Takes today's count, and undoes the range's later changes. */
static bool count_from_now(const struct store *store, struct range_walk *walk, int32_t steps)
{
    const struct range_query *query = &walk->query;
    struct undone_changes undone = {{query->revision + 1, steps, undo_key},
                                    (int64_t)store_count(store, &query->range)};
    tree_visit_changed(&store->keys, &query->range, &undone.changes);
    if (undone.changes.budget < 0)
        return false;
    walk->count = undone.count;
    return true;
}

void range_walk_count(const struct store *store, struct range_walk *walk, uint32_t steps_max)
{
    const struct range_query *query = &walk->query;
    if (walk->counted || (query->limit <= 0 && !query->count_only) ||
        key_range_single(&query->range))
        return;
    int32_t half = (int32_t)(steps_max / 2);
    walk->counted = count_from_now(store, walk, half / 64) || count_from_page(store, walk, half) ||
                    count_from_now(store, walk, half);
}
