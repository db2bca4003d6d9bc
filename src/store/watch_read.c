/* Reads a watcher's events, in whichever of two ways is cheaper.
 *
 * Walking the history costs one step for each change of any key, and can stop when the batch is
 * full. Collecting the versions of the range's changed keys costs nothing for other keys, but must
 * find all unread events to know the first ones. Neither cost is known beforehand, so a pull tries
 * them in turn with growing budgets. */
#include "store/store_internal.h"

/* A revision with so many bytes of events, or over WATCH_SLICE events, is read in parts. */
#define REVISION_BYTES ((uint64_t)4 * 1024 * 1024)
/* No further revision is added to a batch of so many events. */
#define BATCH_EVENTS_MAX (4 * WATCH_SLICE)

/* The unrelated changes that the walk may pass in each round, and in addition for each event. */
#define PASSED_FIRST 8U
#define PASSED_LAST (8 * WATCH_SLICE)
#define PASSED_GROWTH 8U
#define PASSED_PER_EVENT 4U
/* Collecting gets twice as many steps, plus enough to reach a few leaves. */
#define COLLECT_STEPS_MIN 256U

struct versions {
    const struct version **items;
    uint32_t count;
};

struct pull {
    const struct store *store;
    const struct watcher *watcher;
    struct arena *arena;
    uint64_t bytes_max;
    uint32_t revisions_max;
    struct versions found;
    uint64_t bytes;
    int64_t next; /* the revision that is being read */
    struct {      /* what was found before that revision */
        uint32_t count;
        uint32_t revisions;
        uint64_t bytes;
    } whole;
    uint32_t passed; /* unrelated changes in the history */
    uint32_t steps;  /* spent on collecting */
    bool large;      /* revision `next` must be read in parts */
};

static void versions_add(struct versions *list, struct arena *arena, const struct version *v)
{
    list->items = arena_more(arena, list->items, list->count, sizeof(const struct version *));
    list->items[list->count++] = v;
}

/* --- Building a batch ------------------------------------------------------------------------- */

static bool pull_matches(const struct pull *pull, const struct key_range *range,
                         const struct version *v)
{
    return watcher_wants(pull->watcher, v) && key_range_contains(range, key_bytes(v->key));
}

static bool pull_has_previous(const struct pull *pull, const struct version *v)
{
    return pull->watcher->previous && version_lives(v->prev);
}

static void pull_add(struct pull *pull, const struct version *v)
{
    versions_add(&pull->found, pull->arena, v);
    pull->bytes += v->key->size + version_value_size(v);
    if (pull_has_previous(pull, v))
        pull->bytes += v->key->size + version_value_size(v->prev);
}

/* All events before this revision have been added. Returns false if the batch is full. */
static bool pull_reach(struct pull *pull, int64_t revision)
{
    if (revision == pull->next)
        return true;
    pull->next = revision;
    pull->whole.revisions += pull->found.count > pull->whole.count;
    pull->whole.count = pull->found.count;
    pull->whole.bytes = pull->bytes;
    return pull->found.count == 0 ||
           (pull->bytes < pull->bytes_max && pull->whole.revisions < pull->revisions_max &&
            pull->found.count < BATCH_EVENTS_MAX);
}

/* Adds an event of revision `next`. Returns false if that revision is too large for a batch. */
static bool pull_take(struct pull *pull, const struct version *v)
{
    pull->large = pull->found.count - pull->whole.count == WATCH_SLICE ||
                  pull->bytes - pull->whole.bytes >= REVISION_BYTES;
    if (!pull->large)
        pull_add(pull, v);
    return !pull->large;
}

static void pull_drop_unfinished(struct pull *pull)
{
    pull->found.count = pull->whole.count;
    pull->bytes = pull->whole.bytes;
}

/* Values are decompressed only here, for the events that are returned. */
static void pull_finish(const struct pull *pull, struct watch_batch *batch)
{
    struct arena *values = pull->watcher->sizes_only ? NULL : pull->arena;
    batch->count = pull->found.count;
    if (batch->count > 0)
        batch->events = arena_alloc(pull->arena, batch->count * sizeof *batch->events);
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct version *v = pull->found.items[i];
        struct event *event = &batch->events[i];
        *event = (struct event){.kind = version_tombstone(v) ? EVENT_DELETE : EVENT_PUT,
                                .has_previous = pull_has_previous(pull, v),
                                .sub = v->sub,
                                .kv = store_kv(pull->store, v, values)};
        if (event->has_previous)
            event->previous = store_kv(pull->store, v->prev, values);
    }
}

/* --- Along the history ------------------------------------------------------------------------ */

/* Returns false if it passed too many unrelated changes before the batch was complete. */
static bool pull_history(struct pull *pull, uint32_t passed_max)
{
    const struct store *store = pull->store;
    const struct key_range range = watch_range(pull->watcher);
    struct history_position at = history_seek(&store->history, pull->next, 0);
    const struct version *v;
    while ((v = history_next(&store->history, &at)) != NULL && v->mod <= store->revision) {
        if (!pull_reach(pull, v->mod))
            return true;
        if (!pull_matches(pull, &range, v)) {
            if (++pull->passed > passed_max + PASSED_PER_EVENT * pull->found.count)
                return false;
        } else if (!pull_take(pull, v)) {
            return true;
        }
    }
    (void)pull_reach(pull, store->revision + 1);
    return true;
}

/* --- From the changed keys -------------------------------------------------------------------- */

struct collection {
    struct tree_changes changes;
    const struct pull *pull;
    struct versions heap; /* the earliest comes first, once all are collected */
};

static void collect_key(struct tree_changes *changes, const struct key *key)
{
    struct collection *collection = container_of(changes, struct collection, changes);
    const struct pull *pull = collection->pull;
    for (const struct version *v = key->newest;
         v != NULL && v->mod >= changes->since && --changes->budget >= 0; v = v->prev) {
        if (v->mod <= pull->store->revision && watcher_wants(pull->watcher, v))
            versions_add(&collection->heap, pull->arena, v);
    }
}

static bool earlier(const struct version *a, const struct version *b)
{
    return a->mod != b->mod ? a->mod < b->mod : a->sub < b->sub;
}

/* Puts `v` at index `at` of the heap, or below it. */
static void heap_sink(struct versions *heap, uint32_t at, const struct version *v)
{
    for (uint32_t child; (child = 2 * at + 1) < heap->count; at = child) {
        child += child + 1 < heap->count && earlier(heap->items[child + 1], heap->items[child]);
        if (!earlier(heap->items[child], v))
            break;
        heap->items[at] = heap->items[child];
    }
    heap->items[at] = v;
}

/* Completes the batch, or returns false and adds nothing if that takes too many steps. */
static bool pull_keys(struct pull *pull, uint32_t steps_max)
{
    const struct key_range range = watch_range(pull->watcher);
    struct collection all = {{pull->next, (int32_t)steps_max, collect_key}, .pull = pull};
    struct versions *heap = &all.heap;
    tree_visit_changed(&pull->store->keys, &range, &all.changes);
    pull->steps += (uint32_t)((int32_t)steps_max - all.changes.budget);
    if (all.changes.budget < 0)
        return false;
    for (uint32_t i = heap->count / 2; i-- > 0;)
        heap_sink(heap, i, heap->items[i]);
    while (heap->count > 0) {
        if (!pull_reach(pull, heap->items[0]->mod) || !pull_take(pull, heap->items[0]))
            return true;
        heap->count--;
        heap_sink(heap, 0, heap->items[heap->count]);
    }
    (void)pull_reach(pull, pull->store->revision + 1);
    return true;
}

/* --- Pulls ------------------------------------------------------------------------------------ */

/* Whether the watcher's next events were compacted. For a watcher that was already open, only freed
 * versions count, so it still gets those that are in memory. */
static bool watch_overtaken(const struct store *store, const struct watcher *watcher)
{
    int64_t gone = compaction_intact(store);
    return watcher->late || watcher->next < gone;
}

static void pull_in_rounds(struct pull *pull)
{
    for (uint32_t passed = PASSED_FIRST; passed <= PASSED_LAST; passed *= PASSED_GROWTH) {
        if (pull_history(pull, passed))
            return;
        pull_drop_unfinished(pull);
        if (pull_keys(pull, COLLECT_STEPS_MIN + 2 * passed))
            return;
    }
    pull->large = pull->next == pull->watcher->next; /* the walk did not get past one revision */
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
    struct pull pull = {store, watcher, arena, bytes_max, revisions_max, .next = watcher->next};
    if (pull.next <= store->revision)
        pull_in_rounds(&pull);
    pull_drop_unfinished(&pull);
    pull_finish(&pull, ret_batch);
    watcher->next = pull.next;
    ret_batch->steps = pull.passed + pull.steps;
    ret_batch->revision = watcher->next - 1;
    if (ret_batch->count > 0)
        return WATCH_EVENTS;
    if (watcher->next <= store->revision)
        return pull.large ? WATCH_LARGE : WATCH_AGAIN;
    watch_skip(watcher);
    return WATCH_IDLE;
}

enum watch_state watch_part(const struct store *store, const struct watcher *watcher,
                            struct watch_position *position, struct arena *arena,
                            uint64_t bytes_max, struct watch_batch *ret_batch)
{
    *ret_batch = (struct watch_batch){.revision = position->revision};
    if (watch_overtaken(store, watcher))
        return WATCH_COMPACTED;
    struct pull pull = {.store = store, .watcher = watcher, .arena = arena};
    const struct key_range range = watch_range(watcher);
    struct history_position at = history_seek(&store->history, position->revision, position->sub);
    for (uint32_t scanned = 0;; scanned++) {
        const struct version *v = history_next(&store->history, &at);
        position->done = v == NULL || v->mod != position->revision;
        if (position->done || scanned == WATCH_SLICE || pull.bytes >= bytes_max)
            break;
        position->sub = v->sub + 1;
        if (pull_matches(&pull, &range, v))
            pull_add(&pull, v);
    }
    pull_finish(&pull, ret_batch);
    return WATCH_EVENTS;
}
