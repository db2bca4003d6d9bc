/* Range reads at any revision that is not compacted, with etcd's sorting, filters and counts. A
 * large read runs in slices (bounded steps): as a walk if it is in key order, and as an order if it
 * must be sorted first (range.h). */
#include "store/reader.h"
#include "store/store_internal.h"

bool key_range_contains(const struct key_range *range, struct bytes key)
{
    if (key_range_single(range))
        return bytes_equal(range->key, key);
    return bytes_compare(range->key, key) <= 0 &&
           (key_range_endless(range) || bytes_compare(key, range->end) < 0);
}

uint64_t store_count(const struct store *store, const struct key_range *range)
{
    if (key_range_single(range))
        return store_live_version(store, range->key) != NULL;
    uint64_t before = tree_rank(&store->keys, range->key);
    uint64_t end =
        key_range_endless(range) ? store->keys.live : tree_rank(&store->keys, range->end);
    return end > before ? end - before : 0;
}

enum refusal range_query_check(const struct range_query *query)
{
    if (query->range.key.size == 0)
        return REFUSAL_KEY_EMPTY;
    if ((unsigned)query->order > SORT_DESCEND || (unsigned)query->target > SORT_VALUE)
        return REFUSAL_INVALID_SORT;
    return REFUSAL_NONE;
}

static enum refusal range_check(const struct store *store, const struct range_query *query)
{
    enum refusal refusal = range_query_check(query);
    if (refusal != REFUSAL_NONE)
        return refusal;
    if (query->revision > store_revision(store))
        return REFUSAL_FUTURE_REVISION;
    if (query->revision > 0 && query->revision < store->compacted)
        return REFUSAL_COMPACTED;
    return REFUSAL_NONE;
}

/* A read that has begun continues below the compacted revision while a reader keeps its versions.
 */
static enum refusal running_check(const struct store *store, const struct range_query *query)
{
    enum refusal refusal = range_check(store, query);
    bool kept = refusal == REFUSAL_COMPACTED && query->revision >= compaction_intact(store) &&
                readers_below(store, query->revision + 1);
    return kept ? REFUSAL_NONE : refusal;
}

static bool within(int64_t number, int64_t min, int64_t max)
{
    return (min == 0 || number >= min) && (max == 0 || number <= max);
}

static bool range_passes(const struct range_query *query, const struct kv *kv)
{
    return within(kv->mod_revision, query->min_mod_revision, query->max_mod_revision) &&
           within(kv->create_revision, query->min_create_revision, query->max_create_revision);
}

static bool range_filters(const struct range_query *query)
{
    return query->min_mod_revision != 0 || query->max_mod_revision != 0 ||
           query->min_create_revision != 0 || query->max_create_revision != 0;
}

/* --- Walks: they resume at a key, because the tree changes between slices --------------------- */

/* How far a walk may go in one step, and what it has found. */
struct slice {
    struct arena *arena;
    uint32_t keys_max;
    uint64_t bytes_max;
    uint64_t budget; /* for the cost of keys and bytes together */
    struct kv *kvs;
    uint32_t count;
    uint32_t keys;  /* visited so far */
    uint64_t bytes; /* of `kvs` */
};

static uint64_t slice_cost(const struct slice *slice)
{
    return (uint64_t)slice->keys * READ_KEY_COST + slice->bytes;
}

bool range_walk_possible(const struct range_query *query)
{
    return query->target == SORT_KEY && query->order != SORT_DESCEND;
}

static void walk_begin(const struct store *store, const struct range_query *query,
                       struct range_walk *ret_walk)
{
    int64_t current = store_revision(store);
    *ret_walk = (struct range_walk){.query = *query, .from = query->range.key};
    if (query->revision <= 0 || query->revision == current) {
        ret_walk->query.revision = current;
        /* The walk finds a single key anyway. */
        ret_walk->counted = !key_range_single(&query->range);
        ret_walk->count = ret_walk->counted ? (int64_t)store_count(store, &query->range) : 0;
    }
}

enum refusal range_walk_begin(const struct store *store, const struct range_query *query,
                              struct range_walk *ret_walk)
{
    ensure(range_walk_possible(query));
    enum refusal refusal = range_check(store, query);
    if (refusal == REFUSAL_NONE)
        walk_begin(store, query, ret_walk);
    return refusal;
}

/* How many pairs the walk will return if all pass the filters; 0 if that is unknown. */
static uint64_t walk_expects(const struct range_walk *walk)
{
    int64_t limit = walk->query.limit;
    if (!walk->counted || walk->query.count_only)
        return 0;
    return (uint64_t)(limit > 0 && limit < walk->count ? limit : walk->count);
}

/* True if the remaining keys cannot change the result. */
static bool walk_enough(const struct range_walk *walk)
{
    if (walk->begun && key_range_single(&walk->query.range))
        return true;
    return walk->counted &&
           (walk->more || walk->query.count_only || walk->given == (uint64_t)walk->count);
}

static struct bytes query_value(const struct store *store, const struct range_query *query,
                                const struct version *v, struct arena *arena)
{
    return query->keys_only ? BYTES_EMPTY : store_value(store, v, query->sizes_only ? NULL : arena);
}

/* Visits one key of the range. Returns true if its pair belongs in the result. */
static bool walk_visit(const struct store *store, struct range_walk *walk, const struct key *key,
                       struct arena *arena, struct kv *ret_kv)
{
    const struct range_query *query = &walk->query;
    const struct version *v = version_at(key->newest, query->revision);
    walk->begun = true;
    walk->from = key_bytes(key);
    if (!version_lives(v))
        return false;
    walk->count += !walk->counted;
    *ret_kv = version_kv(v);
    if (query->count_only || !range_passes(query, ret_kv))
        return false;
    walk->more = query->limit > 0 && walk->given == (uint64_t)query->limit;
    if (walk->more)
        return false;
    walk->given++;
    ret_kv->value = query_value(store, query, v, arena);
    return true;
}

/* Where the walk resumes. A backward walk, for the last few of many keys, has only one slice. */
static struct tree_cursor walk_index(const struct tree *keys, const struct range_walk *walk,
                                     bool backward)
{
    const struct key_range *range = &walk->query.range;
    struct tree_cursor at = tree_seek(keys, backward ? range->end : walk->from);
    if (backward && (at.node == NULL || key_range_endless(range)))
        return tree_last(keys);
    if (backward)
        tree_prev(&at);
    else if (walk->begun && at.node != NULL && bytes_equal(key_bytes(tree_key(&at)), walk->from))
        tree_next(&at);
    return at;
}

static void walk_slice(const struct store *store, struct range_walk *walk, struct slice *slice)
{
    const struct range_query *query = &walk->query;
    bool backward = query->order == SORT_DESCEND && !key_range_single(&query->range);
    bool current = query->revision == store_revision(store);
    walk->done = walk_enough(walk);
    if (walk->done)
        return;
    uint64_t reserved = range_filters(query) ? 0 : min_u64(walk_expects(walk), slice->keys_max);
    slice->kvs = arena_alloc(slice->arena, reserved * sizeof *slice->kvs);
    for (struct tree_cursor at = walk_index(&store->keys, walk, backward); !walk_enough(walk);
         backward ? tree_prev(&at) : tree_next(&at)) {
        struct kv kv;
        if (current && !backward) /* a lock leaves a deleted key behind for each of its holders */
            at = tree_seek_live(&store->keys, at);
        if (at.node == NULL || !key_range_contains(&query->range, key_bytes(tree_key(&at))))
            break;
        if (slice->keys == slice->keys_max || slice->bytes >= slice->bytes_max ||
            slice_cost(slice) > slice->budget)
            return;
        slice->keys++;
        if (!walk_visit(store, walk, tree_key(&at), slice->arena, &kv))
            continue;
        if (reserved == 0)
            slice->kvs = arena_more(slice->arena, slice->kvs, slice->count, sizeof kv);
        slice->kvs[slice->count++] = kv;
        slice->bytes += kv.key.size + kv.value.size;
    }
    walk->done = walk->counted = true;
}

enum refusal range_walk_next(const struct store *store, struct range_walk *walk,
                             struct arena *arena, uint32_t keys_max, uint64_t bytes_max,
                             struct kv **ret_kvs, uint32_t *ret_count)
{
    struct slice slice = {arena, keys_max, bytes_max, .budget = UINT64_MAX};
    enum refusal refusal = running_check(store, &walk->query);
    if (refusal == REFUSAL_NONE)
        walk_slice(store, walk, &slice);
    *ret_kvs = slice.kvs;
    *ret_count = slice.count;
    return refusal;
}

/* --- Orders ----------------------------------------------------------------------------------- */

/* A step of sorting by value ends when it has decompressed so many bytes. */
#define ORDER_DECOMPRESSED_MAX ((uint64_t)2 * 1024 * 1024)

/* An item in a heap of the first pairs so far. The last of them is on top, so a limit bounds the
 * heap's size. It is sorted in place once all keys were seen. An item can point to its key, because
 * a key is not freed while a revision that has it is readable, nor moved while keys are pinned. */
struct ordered {
    uint64_t rank;    /* the primary sort key; lower comes first */
    uint32_t ordinal; /* the index in key order, which breaks ties */
    const struct key *key;
};

enum refusal range_order_begin(const struct store *store, const struct range_query *query,
                               struct mem *mem, struct range_order *ret_order)
{
    enum refusal refusal = range_check(store, query);
    return refusal != REFUSAL_NONE ? refusal : range_order_restart(store, query, mem, ret_order);
}

enum refusal range_order_restart(const struct store *store, const struct range_query *query,
                                 struct mem *mem, struct range_order *ret_order)
{
    enum refusal refusal = running_check(store, query);
    if (refusal != REFUSAL_NONE)
        return refusal;
    struct range_query all = *query;
    all.order = SORT_NONE;
    all.target = SORT_KEY;
    all.keys_only &= query->target != SORT_VALUE;
    all.sizes_only = query->target != SORT_VALUE;
    /* With a sort target but no sort order, etcd sorts only the first limit + 1 keys. */
    bool cut_first = query->order == SORT_NONE && !range_filters(query);
    all.limit = cut_first && query->limit > 0 && query->limit < INT64_MAX ? query->limit + 1 : 0;
    *ret_order = (struct range_order){
        .query = *query, .store = store, .mem = mem, .generation = store->generation};
    buffer_init(&ret_order->from, mem, SIZE_MAX / 2);
    walk_begin(store, &all, &ret_order->walk);
    ret_order->query.revision = ret_order->walk.query.revision;
    return REFUSAL_NONE;
}

void range_order_release(struct range_order *order)
{
    buffer_release(&order->from);
    mem_free(order->mem, order->items, order->capacity * sizeof *order->items);
    order->items = NULL;
    order->capacity = 0;
}

size_t range_order_size(const struct range_order *order)
{
    return order->capacity * sizeof *order->items;
}

static struct ordered ordered_of(const struct range_order *order, const struct kv *kv)
{
    enum sort_target target = order->query.target;
    const uint64_t ranks[] = {
        [SORT_KEY] = order->matching,
        [SORT_VERSION] = (uint64_t)kv->version,
        [SORT_CREATE] = (uint64_t)kv->create_revision,
        [SORT_MOD] = (uint64_t)kv->mod_revision,
        [SORT_VALUE] = target == SORT_VALUE ? tree_prefix(kv->value.data, kv->value.size) : 0,
    };
    return (struct ordered){order->query.order == SORT_DESCEND ? ~ranks[target] : ranks[target],
                            (uint32_t)order->matching,
                            container_of(kv->key.data, struct key, bytes)};
}

static const struct version *item_version(const struct range_order *order,
                                          const struct ordered *item)
{
    return version_at(item->key->newest, order->query.revision);
}

static int compare_values(struct range_order *order, const struct version *a,
                          const struct version *b)
{
    struct arena arena;
    arena_init(&arena, order->mem);
    int values =
        bytes_compare(store_value(order->store, a, &arena), store_value(order->store, b, &arena));
    order->decompressed += arena.used;
    arena_release(&arena);
    return values;
}

static bool is_before(struct range_order *order, const struct ordered *a, const struct ordered *b)
{
    if (a->rank != b->rank)
        return a->rank < b->rank;
    if (order->query.target == SORT_VALUE) {
        int values =
            order->pairs != NULL
                ? bytes_compare(order->pairs[a->ordinal].value, order->pairs[b->ordinal].value)
                : compare_values(order, item_version(order, a), item_version(order, b));
        if (values != 0)
            return (values < 0) == (order->query.order != SORT_DESCEND);
    }
    return a->ordinal < b->ordinal;
}

static void heap_up(struct range_order *order, uint32_t at, struct ordered item)
{
    while (at > 0 && is_before(order, &order->items[(at - 1) / 2], &item)) {
        order->items[at] = order->items[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    order->items[at] = item;
}

/* Replaces the top of the heap of `count` items with `item`, and sifts it down. */
static void heap_down(struct range_order *order, uint32_t count, struct ordered item)
{
    uint32_t at = 0;
    for (;;) {
        uint32_t child = at * 2 + 1;
        if (child + 1 < count && is_before(order, &order->items[child], &order->items[child + 1]))
            child++;
        if (child >= count || !is_before(order, &item, &order->items[child]))
            break;
        order->items[at] = order->items[child];
        at = child;
    }
    order->items[at] = item;
}

static void order_add(struct range_order *order, const struct kv *kv)
{
    struct ordered item = ordered_of(order, kv);
    ensure(++order->matching < UINT32_MAX);
    if (order->query.limit > 0 && order->count == (uint64_t)order->query.limit) {
        order->more = true;
        if (is_before(order, &item, &order->items[0]))
            heap_down(order, order->count, item);
        return;
    }
    order->items =
        mem_grow(order->mem, order->items, &order->capacity, order->count + 1, sizeof item);
    heap_up(order, order->count++, item);
    order->unsorted = order->count;
}

static enum refusal order_check(const struct store *store, const struct range_order *order)
{
    return store->generation != order->generation ? REFUSAL_COMPACTED
                                                  : running_check(store, &order->query);
}

/* Adds the next keys to the heap. By value, it takes them one at a time, since each may be slow. */
static void order_collect(struct range_order *order, struct arena *arena, uint32_t keys_max)
{
    uint32_t step = order->query.target == SORT_VALUE ? 1 : keys_max;
    for (uint32_t keys = 0;
         keys < keys_max && !order->walk.done && order->decompressed < ORDER_DECOMPRESSED_MAX;
         keys += step) {
        struct slice slice = {arena, step, .bytes_max = UINT64_MAX, .budget = UINT64_MAX};
        walk_slice(order->store, &order->walk, &slice);
        order->decompressed += order->query.target == SORT_VALUE ? slice.bytes : 0;
        for (uint32_t i = 0; i < slice.count; i++)
            order_add(order, &slice.kvs[i]);
    }
}

enum refusal range_order_step(const struct store *store, struct range_order *order,
                              struct arena *arena, uint32_t keys_max)
{
    enum refusal refusal = order_check(store, order);
    if (refusal != REFUSAL_NONE)
        return refusal;
    order->decompressed = 0;
    if (!order->walk.done) {
        order_collect(order, arena, keys_max);
        buffer_clear(&order->from);
        buffer_append(&order->from, order->walk.from);
        order->walk.from = buffer_bytes(&order->from);
        return REFUSAL_NONE;
    }
    for (uint32_t i = 0;
         i < keys_max && order->unsorted > 0 && order->decompressed < ORDER_DECOMPRESSED_MAX; i++) {
        struct ordered last = order->items[0];
        struct ordered moved = order->items[--order->unsorted];
        heap_down(order, order->unsorted, moved);
        order->items[order->unsorted] = last;
    }
    order->ready = order->unsorted == 0;
    return REFUSAL_NONE;
}

enum refusal range_order_next(const struct store *store, const struct range_order *order,
                              uint32_t *at, struct arena *arena, uint32_t keys_max,
                              uint64_t bytes_max, struct kv **ret_kvs, uint32_t *ret_count)
{
    enum refusal refusal = order_check(store, order);
    if (refusal != REFUSAL_NONE)
        return refusal;
    ensure(order->ready);
    uint64_t most = min_u64(order->count - *at, keys_max);
    uint64_t bytes = 0;
    *ret_count = 0;
    *ret_kvs = arena_alloc(arena, most * sizeof **ret_kvs);
    while (*ret_count < most && bytes < bytes_max) {
        const struct version *v = item_version(order, &order->items[(*at)++]);
        struct kv kv = version_kv(v);
        kv.value = query_value(store, &order->query, v, arena);
        bytes += kv.key.size + kv.value.size;
        (*ret_kvs)[(*ret_count)++] = kv;
    }
    return REFUSAL_NONE;
}

/* --- At once ---------------------------------------------------------------------------------- */

enum refusal store_range(const struct store *store, const struct range_query *query,
                         struct arena *arena, struct range_result *ret_result)
{
    uint64_t budget = UINT64_MAX;
    return store_range_within(store, query, arena, &budget, ret_result);
}

/* Returns false if the slice's budget is exceeded. */
static bool walk_whole(const struct store *store, struct range_walk *walk, struct slice *slice,
                       struct range_result *ret_result)
{
    if (walk_expects(walk) > slice->budget / READ_KEY_COST)
        return false;
    walk_slice(store, walk, slice);
    if (slice_cost(slice) > slice->budget)
        return false;
    *ret_result = (struct range_result){slice->kvs, slice->count, walk->more, walk->count};
    return true;
}

static bool order_whole(const struct store *store, const struct range_query *query,
                        struct slice *slice, struct range_result *ret_result)
{
    struct range_order order;
    enum refusal refusal = range_order_begin(store, query, slice->arena->mem, &order);
    ensure(refusal == REFUSAL_NONE);
    if (!walk_whole(store, &order.walk, slice, ret_result))
        return false;
    order.pairs = slice->kvs;
    for (uint32_t i = 0; i < slice->count; i++)
        order_add(&order, &slice->kvs[i]);
    (void)range_order_step(store, &order, slice->arena, UINT32_MAX);
    (void)range_order_next(store, &order, &(uint32_t){0}, slice->arena, UINT32_MAX, UINT64_MAX,
                           &ret_result->kvs, &ret_result->kvs_count);
    ret_result->more = order.more;
    range_order_release(&order);
    return true;
}

enum refusal store_range_within(const struct store *store, const struct range_query *query,
                                struct arena *arena, uint64_t *budget,
                                struct range_result *ret_result)
{
    *ret_result = (struct range_result){0};
    enum refusal refusal = range_check(store, query);
    if (refusal != REFUSAL_NONE)
        return refusal;
    struct slice slice = {arena, UINT32_MAX, .bytes_max = UINT64_MAX, .budget = *budget};
    struct range_walk walk;
    bool sorted = query->target != SORT_KEY;
    if (!sorted)
        walk_begin(store, query, &walk);
    if (sorted ? !order_whole(store, query, &slice, ret_result)
               : !walk_whole(store, &walk, &slice, ret_result))
        return REFUSAL_READS_TOO_MUCH;
    *budget -= slice_cost(&slice);
    return REFUSAL_NONE;
}
