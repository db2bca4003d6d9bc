/* Watchers: opening them, and reading their events from the history.
 *
 * A watcher is idle or ready. An idle watcher has received everything, and each commit checks
 * whether to wake it. A ready watcher has unread events from revision `next` on, and commits skip
 * it. Events are never queued: the watcher's owner pulls them. */
#include "store/watch.h"

#include "store/store_internal.h"

/* The most versions that one pull scans without a match before it yields. */
#define WATCH_SLICE 4096u
/* A revision with more changes than that, or with this many bytes of events, is read in parts. */
#define REVISION_BYTES ((uint64_t)4 * 1024 * 1024)

/* A batch that has events is worth a longer walk: etcd sends them in one response, however far
 * apart. */
#define WATCH_STRETCH (8 * WATCH_SLICE)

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

uint64_t watch_count(const struct store *store)
{
    return store->watches.singles + store->watches.ranges;
}

/* Whether the watcher's next events were compacted. For a watcher that was already open, only freed
 * versions count, so it still gets those that are in memory. */
static bool watch_overtaken(const struct store *store, const struct watcher *watcher)
{
    int64_t gone = compaction_intact(store);
    return watcher->late || watcher->next < gone;
}

/* The events of one pull, as they are found. */
struct watch_pull {
    const struct store *store;
    const struct watcher *watcher;
    struct arena *arena;
    struct event *events;
    uint32_t count;
    uint64_t bytes;
    uint64_t bytes_max;
    uint32_t revisions; /* with events */
    uint32_t revisions_max;
    uint32_t passed;
};

static void pull_add(struct watch_pull *pull, const struct version *v)
{
    pull->events = arena_more(pull->arena, pull->events, pull->count, sizeof *pull->events);
    struct event *event = &pull->events[pull->count++];
    struct arena *values = pull->watcher->sizes_only ? NULL : pull->arena;
    const struct version *before = v->prev;
    *event = (struct event){.kind = version_tombstone(v) ? EVENT_DELETE : EVENT_PUT,
                            .has_previous = pull->watcher->previous && version_lives(before),
                            .sub = v->sub,
                            .kv = store_kv(pull->store, v, values)};
    if (event->has_previous)
        event->previous = store_kv(pull->store, before, values);
    pull->bytes += event->kv.key.size + event->kv.value.size;
    pull->bytes += event->previous.key.size + event->previous.value.size;
}

/* No further revision goes into this batch. */
static bool pull_full(const struct watch_pull *pull)
{
    return pull->count > 0 &&
           (pull->bytes >= pull->bytes_max || pull->revisions >= pull->revisions_max);
}

/* Reads one revision from `at`, until it ends, a slice is scanned, or `bytes_max` is reached. */
static void pull_revision(struct watch_pull *pull, const struct history *history,
                          struct history_position *at, struct watch_position *position,
                          uint64_t bytes_max)
{
    struct key_range range = watch_range(pull->watcher);
    uint64_t bytes = pull->bytes;
    for (uint32_t end = pull->passed + WATCH_SLICE;; pull->passed++) {
        struct history_position next = *at;
        const struct version *v = history_next(history, &next);
        position->done = v == NULL || v->mod != position->revision;
        if (position->done || pull->passed == end || pull->bytes - bytes >= bytes_max)
            return;
        *at = next;
        position->sub = v->sub + 1;
        if (watcher_wants(pull->watcher, v) && key_range_contains(&range, key_bytes(v->key)))
            pull_add(pull, v);
    }
}

/* Reads along the history. Returns the watcher's next revision. */
static int64_t pull_history(struct watch_pull *pull, const struct store *store, bool *ret_large)
{
    struct history_position position = history_seek(&store->history, pull->watcher->next, 0);
    for (;;) {
        struct history_position at = position;
        const struct version *v = history_next(&store->history, &at);
        if (v == NULL || v->mod > store->revision)
            return store->revision + 1;
        if (pull_full(pull) || pull->passed >= (pull->count > 0 ? WATCH_STRETCH : WATCH_SLICE))
            return v->mod;
        struct watch_position whole = {.revision = v->mod};
        uint32_t count = pull->count;
        pull_revision(pull, &store->history, &position, &whole, REVISION_BYTES);
        if (!whole.done) { /* too large: drop its events from this batch */
            pull->count = count;
            *ret_large = count == 0;
            return v->mod;
        }
        pull->revisions += pull->count > count;
    }
}

/* The same for a single key, along its own version chain, so unrelated changes cost nothing.
 * Returns 0 and reads nothing if the chain is too long. */
static int64_t pull_key(struct watch_pull *pull, const struct store *store)
{
    struct tree_path path;
    const struct key *key = tree_find(&store->keys, watch_range(pull->watcher).key, &path);
    const struct version *newest = key == NULL ? NULL : version_at(key->newest, store->revision);
    int64_t next = pull->watcher->next;
    uint32_t count = 0;
    for (const struct version *v = newest; v != NULL && v->mod >= next; v = v->prev) {
        if (++count > WATCH_SLICE)
            return 0;
    }
    const struct version **versions = arena_alloc(pull->arena, count * sizeof *versions);
    for (uint32_t i = count; i > 0; newest = newest->prev)
        versions[--i] = newest;
    for (uint32_t i = 0; i < count; i++) {
        if (pull_full(pull))
            return versions[i]->mod;
        if (!watcher_wants(pull->watcher, versions[i]))
            continue;
        pull_add(pull, versions[i]);
        pull->revisions++;
    }
    return store->revision + 1;
}

enum watch_state watch_next(const struct store *store, struct watcher *watcher, struct arena *arena,
                            uint64_t bytes_max, uint32_t revisions_max,
                            struct watch_batch *ret_batch)
{
    ensure(!store->vacant);
    *ret_batch = (struct watch_batch){.revision = store->revision};
    if (!watcher->ready)
        return WATCH_IDLE;
    if (watch_overtaken(store, watcher)) {
        *ret_batch = (struct watch_batch){.compacted = store->compacted};
        return WATCH_COMPACTED;
    }
    struct watch_pull pull = {.store = store,
                              .watcher = watcher,
                              .arena = arena,
                              .bytes_max = bytes_max,
                              .revisions_max = revisions_max};
    bool large = false;
    int64_t next = watcher->end_size == 0 ? pull_key(&pull, store) : 0;
    watcher->next = next != 0 ? next : pull_history(&pull, store, &large);
    ret_batch->events = pull.events;
    ret_batch->count = pull.count;
    ret_batch->slices = pull.passed / WATCH_SLICE;
    ret_batch->revision = watcher->next - 1;
    if (pull.count > 0)
        return WATCH_EVENTS;
    if (watcher->next <= store->revision)
        return large ? WATCH_LARGE : WATCH_AGAIN;
    watch_skip(watcher);
    return WATCH_IDLE;
}

void watch_skip(struct watcher *watcher)
{
    watcher_make_idle(watcher);
    watcher->next = 0;
}

/* --- Revisions in parts -----------------------------------------------------------------------*/

enum watch_state watch_part(const struct store *store, const struct watcher *watcher,
                            struct watch_position *position, struct arena *arena,
                            uint64_t bytes_max, struct watch_batch *ret_batch)
{
    *ret_batch = (struct watch_batch){.revision = position->revision};
    if (watch_overtaken(store, watcher))
        return WATCH_COMPACTED;
    struct watch_pull pull = {.store = store, .watcher = watcher, .arena = arena};
    struct history_position at = history_seek(&store->history, position->revision, position->sub);
    pull_revision(&pull, &store->history, &at, position, bytes_max);
    ret_batch->events = pull.events;
    ret_batch->count = pull.count;
    return WATCH_EVENTS;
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
