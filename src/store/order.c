/* A heap of the best pairs so far, the last of them on top, so that a limit bounds it; sorted in
 * place when all keys were seen. An item points to its key: what a revision shows stays as long as
 * that can be read. */
#include "store/order.h"

#include "store/range.h"
#include "store/store_internal.h"

struct ordered {
    uint64_t rank;    /* decides first: less is earlier */
    uint32_t ordinal; /* in the order of keys: decides between equals */
    const struct key *key;
};

enum refusal range_order_begin(const struct store *store, const struct range_query *query,
                               struct mem *mem, struct range_order *ret_order)
{
    enum refusal refusal = range_check(store, query);
    if (refusal != REFUSAL_NONE)
        return refusal;
    struct range_query all = *query;
    all.order = SORT_NONE;
    all.target = SORT_KEY;
    all.keys_only = false;
    /* Cut before it is sorted, with one more that shows that there are more (range.c). */
    all.limit = range_cut_first(query) && query->limit > 0 ? query->limit + 1 : 0;
    *ret_order = (struct range_order){.query = *query, .mem = mem, .generation = store->generation};
    buffer_init(&ret_order->from, mem, SIZE_MAX / 2);
    refusal = range_walk_begin(store, &all, &ret_order->walk);
    ret_order->query.revision = ret_order->walk.query.revision;
    return refusal;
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

/* --- Comparing --------------------------------------------------------------------------------*/

static uint64_t first_bytes(struct bytes value)
{
    uint64_t rank = 0;
    for (size_t i = 0; i < sizeof rank; i++)
        rank = rank << 8 | (i < value.size ? value.data[i] : 0);
    return rank;
}

static struct ordered ordered_of(const struct range_order *order, const struct kv *kv)
{
    struct ordered item = {.ordinal = (uint32_t)order->matching,
                           .key = container_of(kv->key.data, struct key, bytes)};
    switch (order->query.target) {
    case SORT_KEY:
        item.rank = item.ordinal;
        break;
    case SORT_VERSION:
        item.rank = (uint64_t)kv->version;
        break;
    case SORT_CREATE:
        item.rank = (uint64_t)kv->create_revision;
        break;
    case SORT_MOD:
        item.rank = (uint64_t)kv->mod_revision;
        break;
    case SORT_VALUE:
        item.rank = first_bytes(kv->value);
        break;
    }
    if (order->query.order == SORT_DESCEND)
        item.rank = ~item.rank;
    return item;
}

static struct kv item_kv(const struct range_order *order, const struct ordered *item)
{
    return version_kv(version_at(item->key->newest, order->query.revision));
}

static bool is_before(const struct range_order *order, const struct ordered *a,
                      const struct ordered *b)
{
    if (a->rank != b->rank)
        return a->rank < b->rank;
    if (order->query.target == SORT_VALUE) {
        int values = bytes_compare(item_kv(order, a).value, item_kv(order, b).value);
        if (values != 0)
            return (values < 0) == (order->query.order != SORT_DESCEND);
    }
    return a->ordinal < b->ordinal;
}

/* --- The heap ---------------------------------------------------------------------------------*/

static void heap_up(struct range_order *order, uint32_t at, struct ordered item)
{
    while (at > 0 && is_before(order, &order->items[(at - 1) / 2], &item)) {
        order->items[at] = order->items[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    order->items[at] = item;
}

/* The top of the first `count` items is free: puts the item where it belongs. */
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
    if (order->count == order->capacity) {
        uint32_t capacity = order->capacity == 0 ? 64 : order->capacity * 2;
        order->items = mem_resize(order->mem, order->items, order->capacity * sizeof *order->items,
                                  capacity * sizeof *order->items);
        order->capacity = capacity;
    }
    heap_up(order, order->count++, item);
}

/* --- Slices -----------------------------------------------------------------------------------*/

static enum refusal order_check(const struct store *store, const struct range_order *order)
{
    return store->generation != order->generation ? REFUSAL_COMPACTED
                                                  : range_check(store, &order->query);
}

static enum refusal order_collect(const struct store *store, struct range_order *order,
                                  struct arena *arena, uint32_t keys_max)
{
    struct kv *kvs;
    uint32_t count;
    enum refusal refusal =
        range_walk_next(store, &order->walk, arena, keys_max, UINT64_MAX, &kvs, &count);
    if (refusal != REFUSAL_NONE)
        return refusal;
    for (uint32_t i = 0; i < count; i++)
        order_add(order, &kvs[i]);
    buffer_clear(&order->from);
    buffer_append(&order->from, order->walk.from);
    order->walk.from = buffer_bytes(&order->from);
    order->unsorted = order->count;
    return REFUSAL_NONE;
}

enum refusal range_order_go_on(const struct store *store, struct range_order *order,
                               struct arena *arena, uint32_t keys_max)
{
    enum refusal refusal = order_check(store, order);
    if (refusal != REFUSAL_NONE)
        return refusal;
    if (!order->walk.done)
        return order_collect(store, order, arena, keys_max);
    for (uint32_t i = 0; i < keys_max && order->unsorted > 0; i++) {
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
    uint32_t left = order->count - *at;
    uint32_t most = left < keys_max ? left : keys_max;
    uint64_t bytes = 0;
    *ret_count = 0;
    *ret_kvs = arena_alloc(arena, most * sizeof **ret_kvs);
    while (*ret_count < most && bytes < bytes_max) {
        struct kv kv = item_kv(order, &order->items[(*at)++]);
        if (order->query.keys_only)
            kv.value = BYTES_EMPTY;
        bytes += kv.key.size + kv.value.size;
        (*ret_kvs)[(*ret_count)++] = kv;
    }
    return REFUSAL_NONE;
}
