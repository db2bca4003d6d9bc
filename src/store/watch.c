/* Watchers: opening, moving and closing them. watch_read.c reads their events.
 *
 * A watcher is idle or ready. An idle watcher has received everything, and each commit checks
 * whether to wake it. A ready watcher has unread events from revision `next` on, and commits skip
 * it. Events are never queued: the watcher's owner pulls them. */
#include "store/watch.h"

#include "store/store_internal.h"

#define OWNER_ALIGN ((size_t)16)

static size_t owner_padded(size_t size)
{
    return (size + OWNER_ALIGN - 1) & ~(OWNER_ALIGN - 1);
}

static unsigned listener_of(struct watch_index *index, const struct watch_spec *spec)
{
    for (unsigned i = 0;; i++) {
        ensure(i < sizeof index->on_ready / sizeof *index->on_ready);
        if (index->on_ready[i] == NULL)
            index->on_ready[i] = spec->on_ready;
        if (index->on_ready[i] == spec->on_ready)
            return i;
    }
}

struct watcher *watch_open(struct store *store, const struct watch_spec *spec)
{
    struct bytes key = spec->range.key;
    struct bytes end = spec->range.end;
    ensure(spec->owner_size <= WATCH_OWNER_MAX);
    struct watcher fresh = {
        .next = spec->start_revision,
        .key_size = (uint32_t)key.size,
        .end_size = (uint32_t)end.size,
        .owner_size = (uint16_t)owner_padded(spec->owner_size),
        .no_put = spec->no_put,
        .no_delete = spec->no_delete,
        .previous = spec->previous,
        .sizes_only = spec->sizes_only,
        .listener = listener_of(&store->watches, spec) & 3,
        .late = spec->start_revision != 0 && spec->start_revision < store->compacted,
    };
    size_t size = watcher_size(&fresh);
    uint8_t *block = mem_alloc(store->watches.mem, size);
    struct watcher *watcher = watch_of_owner(block, spec->owner_size);
    bytes_copy(block, bytes_of(spec->owner, spec->owner_size));
    /* A single-key watcher is allocated without the end of the union, so copy only up to that. */
    memcpy(watcher, &fresh, offsetof(struct watcher, bucket));
    bytes_copy(block + size - end.size - key.size, key);
    bytes_copy(block + size - end.size, end);
    watch_index_add(&store->watches, watcher);
    if (watcher->next != 0 && watcher->next <= store->revision)
        watcher_make_ready(&store->watches, watcher);
    return watcher;
}

void watch_close(struct store *store, struct watcher *watcher)
{
    watch_index_remove(&store->watches, watcher);
    mem_free(store->watches.mem, watch_owner(watcher), watcher_size(watcher));
}

struct watcher *watch_of_owner(void *owner, size_t owner_size)
{
    return (struct watcher *)(void *)((uint8_t *)owner + owner_padded(owner_size));
}

/* An idle watcher has received everything in `from`, so it resumes after that store's revision. */
static void watch_adopt(struct store *to, struct store *from, struct watcher *watcher)
{
    watch_index_remove(&from->watches, watcher);
    if (!watcher->ready && watcher->next <= from->revision)
        watcher->next = from->revision + 1;
    watch_index_add(&to->watches, watcher);
    if (!watcher->ready && watcher->next <= to->revision)
        watcher_make_ready(&to->watches, watcher);
}

void store_adopt_watchers(struct store *to, struct store *from)
{
    ensure(to != from && to->watches.mem == from->watches.mem);
    struct watcher *watcher;
    memcpy(to->watches.on_ready, from->watches.on_ready, sizeof to->watches.on_ready);
    to->generation = from->generation + 1;
    to->key_pins = from->key_pins;
    readers_adopt(to, from);
    while ((watcher = watch_index_any(&from->watches)) != NULL)
        watch_adopt(to, from, watcher);
}

bool watch_synced(const struct store *store, const struct watcher *watcher)
{
    return !store->vacant && !watcher->ready && watcher->next <= store->revision;
}

int64_t watch_reached(const struct store *store, const struct watcher *watcher)
{
    return watcher->ready ? watcher->next - 1 : store->revision;
}

uint64_t watch_count(const struct store *store)
{
    return store->watches.singles + store->watches.ranges;
}

void watch_skip(struct watcher *watcher)
{
    watcher_make_idle(watcher);
    watcher->next = 0;
}

void watch_put_back(struct watcher *watcher, const struct watch_batch *batch)
{
    ensure(watcher->ready && batch->count > 0);
    watcher->next = batch->events[0].kv.mod_revision;
}

void watch_pass(struct watcher *watcher, int64_t revision)
{
    ensure(watcher->ready && watcher->next == revision);
    watcher->next = revision + 1;
}
