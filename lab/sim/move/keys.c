/* The keys that clients use, and reading them from a store. */
#include "sim/move/internal.h"

/* The outside begins exactly where the prefix's range ends. */
static const char *const names[AREAS][AREA_KEYS] = {{"p/", "p/1", "p/2", "p/3", "p/4", "p/5"},
                                                    {"p0", "p01", "p02", "p03", "p04", "p05"}};

struct bytes area_key(enum area area, uint32_t key)
{
    return bytes_text(names[area][key]);
}

struct key_range area_range(enum area area)
{
    return (struct key_range){area_key(area, 0), bytes_text(area == INSIDE ? "p0" : "p1")};
}

enum area key_area(struct bytes key)
{
    return key.data[1] == '/' ? INSIDE : OUTSIDE;
}

uint32_t key_index(struct bytes key)
{
    return key.size == 2 ? 0 : (uint32_t)(key.data[2] - '0');
}

static struct kv kv_keep(struct move *move, struct kv kv)
{
    kv.key = area_key(key_area(kv.key), key_index(kv.key));
    kv.value = arena_copy(&move->arena, kv.value);
    return kv;
}

void keys_read(struct move *move, const struct store *store, enum area area, int64_t revision,
               struct answer *ret_answer)
{
    const struct range_query query = {.range = area_range(area), .revision = revision};
    struct range_result found = {0};
    ret_answer->refusal = store_range(store, &query, &move->arena, &found);
    ret_answer->revision = store_revision(store);
    ret_answer->kvs = found.kvs;
    ret_answer->count = found.kvs_count;
    for (uint32_t i = 0; i < found.kvs_count; i++)
        found.kvs[i] = kv_keep(move, found.kvs[i]);
}

static void on_ready(void *owner, struct watcher *watcher)
{
    (void)owner;
    (void)watcher;
}

void events_read(struct move *move, struct store *store, const struct call *watch,
                 struct answer *ret_answer)
{
    const struct watch_spec spec = {.range = area_range(watch->area),
                                    .start_revision = watch->from,
                                    .owner = "",
                                    .owner_size = 1,
                                    .on_ready = on_ready};
    struct watcher *watcher = watch_open(store, &spec);
    struct watch_batch batch = {0};
    arena_reset(&move->scratch);
    enum watch_state state =
        watch_next(store, watcher, &move->scratch, UINT32_MAX, watch->limit, &batch);
    ret_answer->refusal = state == WATCH_COMPACTED ? REFUSAL_COMPACTED : REFUSAL_NONE;
    ret_answer->compacted = batch.compacted;
    ret_answer->revision =
        batch.revision < store_revision(store) ? batch.revision : store_revision(store);
    ret_answer->count = batch.count;
    ret_answer->kvs = arena_alloc(&move->arena, batch.count * sizeof(struct kv));
    for (uint32_t i = 0; i < batch.count; i++)
        ret_answer->kvs[i] = kv_keep(move, batch.events[i].kv);
    watch_close(store, watcher);
}
