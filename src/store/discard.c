/* Frees a store in slices (bounded steps), so that a large one does not stall the loop.
 *
 * Invariant: between two slices the store is fit only for another slice, or for store_free. */
#include "store/store_internal.h"

#define LEASED_KEY_BYTES 32 /* the cost of a key's entry in its lease's tree of keys */

/* Returns an empty stand-in that keeps the revision and the watchers while a snapshot is loaded, so
 * that the old store can be freed first. */
struct store *store_vacate(struct store *store)
{
    struct store *vacant = store_new(store->mem.parent);
    vacant->vacant = true;
    vacant->revision = store->revision;
    vacant->compacted = store->compacted;
    vacant->counts = store->counts;
    vacant->compression.enabled = store->compression.enabled;
    store_adopt_watchers(vacant, store);
    savers_abandon(store);
    return vacant;
}

/* A deleted key that compaction has removed from the tree is reachable only through its versions.
 * It is freed with the oldest one, so that must come last: versions are freed newest first. */
static void discard_versions(struct store *store, uint64_t *budget)
{
    struct history *history = &store->history;
    while (history->count > 0 && *budget > 0) {
        struct history_chunk *chunk = history->chunks[history->count - 1];
        if (chunk->count == 0) {
            (void)history_tidy(history, history->count - 1);
            continue;
        }
        struct version *version = chunk->versions[--chunk->count];
        discard_spend(budget, version_size(version));
        if (version->prev == NULL && version->key->newest == NULL)
            key_free(&store->mem, version->key);
        version_free(&store->mem, version);
    }
}

/* Frees about `*budget` bytes, and lowers the budget. Returns whether another slice is needed. */
bool store_discard(struct store *store, uint64_t *budget)
{
    savers_abandon(store);
    while (!list_empty(&store->leases_list) && *budget > 0) {
        struct lease *lease = container_of(store->leases_list.next, struct lease, link);
        discard_spend(budget, lease->keys.count * LEASED_KEY_BYTES);
        lease_free(store, lease);
    }
    discard_versions(store, budget);
    while (*budget > 0) {
        struct key *key = tree_discard_last(&store->keys);
        if (key == NULL)
            return false;
        discard_spend(budget, key_size(key));
        key_free(&store->mem, key);
    }
    return true;
}
