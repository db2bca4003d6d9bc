/* Counters of live bytes by prefix (counters.h). */
#include "store/counters.h"

#include "store/store_internal.h"

static uint64_t live_bytes(const struct version *v)
{
    return version_lives(v) ? v->key->size + version_value_size(v) : 0;
}

static struct prefix_counter *find(const struct store *store, struct bytes key)
{
    uint32_t low = 0;
    uint32_t high = store->counters_count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        struct bytes prefix = buffer_bytes(&store->counters[middle].prefix);
        if (bytes_begin(key, prefix))
            return &store->counters[middle];
        if (bytes_compare(key, prefix) < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return NULL;
}

static void counter_init(struct prefix_counter *counter, struct mem *mem, struct bytes prefix)
{
    *counter = (struct prefix_counter){.counting = true};
    buffer_init(&counter->prefix, mem, SIZE_MAX / 2);
    buffer_init(&counter->cursor, mem, SIZE_MAX / 2);
    buffer_append(&counter->prefix, prefix);
    buffer_append(&counter->cursor, prefix);
}

void store_count_prefixes(struct store *store, const struct bytes *prefixes, uint32_t count)
{
    struct mem *mem = store->mem.parent;
    struct prefix_counter *counters = count > 0 ? mem_alloc(mem, count * sizeof *counters) : NULL;
    for (uint32_t i = 0; i < count; i++) {
        ensure(i == 0 || (bytes_compare(prefixes[i - 1], prefixes[i]) < 0 &&
                          !bytes_begin(prefixes[i], prefixes[i - 1])));
        struct prefix_counter *old = find(store, prefixes[i]);
        counter_init(&counters[i], mem, prefixes[i]);
        if (old != NULL && old->prefix.size == prefixes[i].size) {
            const struct prefix_counter unused = counters[i];
            counters[i] = *old;
            *old = unused;
        }
    }
    for (uint32_t i = 0; i < store->counters_count; i++) {
        buffer_release(&store->counters[i].prefix);
        buffer_release(&store->counters[i].cursor);
    }
    mem_free(mem, store->counters, store->counters_count * sizeof *counters);
    store->counters = counters;
    store->counters_count = count;
}

const struct prefix_counter *store_counters(const struct store *store, uint32_t *ret_count)
{
    *ret_count = store->counters_count;
    return store->counters;
}

const struct prefix_counter *store_counter_of(const struct store *store, struct bytes key)
{
    return find(store, key);
}

void counters_on_append(struct store *store, const struct version *v)
{
    struct bytes key = key_bytes(v->key);
    struct prefix_counter *counter = find(store, key);
    if (counter != NULL &&
        (!counter->counting || bytes_compare(key, buffer_bytes(&counter->cursor)) < 0))
        counter->bytes += live_bytes(v) - live_bytes(v->prev);
}

static bool is_under(const struct tree_cursor *at, const struct prefix_counter *counter)
{
    return at->node != NULL && bytes_begin(key_bytes(tree_key(at)), buffer_bytes(&counter->prefix));
}

bool store_count_existing(struct store *store, uint32_t budget)
{
    for (uint32_t i = 0; i < store->counters_count; i++) {
        struct prefix_counter *counter = &store->counters[i];
        if (!counter->counting)
            continue;
        struct tree_cursor at = tree_seek(&store->keys, buffer_bytes(&counter->cursor));
        for (; budget > 0 && is_under(&at, counter); tree_next(&at), budget--)
            counter->bytes += live_bytes(tree_key(&at)->newest);
        counter->counting = is_under(&at, counter);
        if (counter->counting) {
            buffer_clear(&counter->cursor);
            buffer_append(&counter->cursor, key_bytes(tree_key(&at)));
            return true;
        }
    }
    return false;
}

uint64_t store_counted_in(const struct store *store, const struct prefix_counter *counter,
                          const struct key_range *range, uint32_t *budget)
{
    struct bytes prefix = buffer_bytes(&counter->prefix);
    struct tree_cursor at =
        tree_seek(&store->keys, bytes_compare(range->key, prefix) > 0 ? range->key : prefix);
    uint64_t bytes = 0;
    for (; *budget > 0; tree_next(&at), --*budget) {
        if (at.node != NULL)
            at = tree_seek_live(&store->keys, at);
        if (!is_under(&at, counter) || !key_range_contains(range, key_bytes(tree_key(&at))))
            break;
        bytes += live_bytes(tree_key(&at)->newest);
    }
    return bytes;
}
