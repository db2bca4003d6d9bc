/* Frees the versions that a compaction has made unreadable, in slices (bounded steps) that do not
 * stall the loop.
 *
 * A pass visits the versions up to its target revision, from the newest to the oldest. For each key
 * it first meets the version that stays, and cuts the key's chain there. Each older version is
 * marked as garbage when the pass visits its successor. So a slice costs only what it frees,
 * however long a chain is. A tombstone older than the target is freed too, and so is its key if
 * that has no newer version.
 *
 * A tombstone at the target itself stays until the next pass: a watch from exactly that revision
 * still sees the deletion, though not the previous value. */
#include "store/store_internal.h"

#define HASH_BYTES_A_VERSION 1024u  /* hashing these takes as long as freeing one version */
#define REBASED_BYTES_A_VERSION 64U /* likewise */

/* Frees a version that was removed from the history. If its key has left the tree, the key is freed
 * with its oldest version. */
static void compaction_free(struct store *store, struct version *v)
{
    struct key *orphan = v->prev == NULL && v->key->newest == NULL ? v->key : NULL;
    store->garbage -= version_cost(v);
    store->compression.saved -= version_saving(v);
    if (list_empty(&store->savers) || !savers_keep(store, v))
        version_free(&store->mem, v);
    if (orphan != NULL)
        key_free(&store->mem, orphan);
    store->counts.compacted++;
}

/* A delta that a backup keeps needs its base. So it is compressed again without one, unless the
 * backup keeps that too. This is done for a whole run of deltas at the version after it, where all
 * of them can still be read. Returns the work, in versions. */
static uint64_t compaction_rebase(struct store *store, struct version *v)
{
    struct arena *arena = &store->compression.scratch;
    bool leaves = (v->flags & VERSION_GARBAGE) != 0;
    uint64_t bytes = 0;
    if (leaves && v->form == VALUE_DELTA)
        return 0;
    for (; v->prev != NULL && v->prev->form == VALUE_DELTA; v = v->prev, leaves = true) {
        struct version *delta = v->prev;
        struct store_change change;
        if (!savers_lose_base(store, delta, leaves))
            continue;
        bytes += version_value_size(delta);
        (void)compression_encode(store, delta, NULL,
                                 compression_capacity(version_value_size(delta)), arena, &change);
        version_replace(store, delta, version_new(&store->mem, delta->key, &change), v);
        arena_reset(arena);
    }
    return bytes / REBASED_BYTES_A_VERSION;
}

/* Marks the version, so that the pass frees it on arrival. A version that an earlier pass kept is
 * beyond this pass's end, so it is freed now. */
static void compaction_drop(struct store *store, struct history_position *position,
                            struct version *v)
{
    if (v->mod >= store->compaction.floor) {
        v->flags |= VERSION_GARBAGE;
        return;
    }
    ensure(v->prev == NULL && !version_tombstone(v));
    struct history_position at = history_seek(&store->history, v->mod, v->sub);
    struct version *found = history_next(&store->history, &at);
    ensure(found == v);
    at.index--;
    history_remove(&store->history, &at);
    if (at.chunk == position->chunk)
        position->index--;
    else if (at.chunk + 1 < position->chunk && history_tidy(&store->history, at.chunk))
        position->chunk--;
    compaction_free(store, v);
}

/* Unlinks a tombstone older than the target, which no reader can ask for any more. */
static void compaction_tombstone(struct store *store, struct version *v)
{
    struct version *successor = version_successor(v);
    if (successor != NULL) {
        successor->prev = NULL;
        return;
    }
    ensure(v->key->newest == v);
    tree_remove(&store->keys, v->key);
    store->garbage -= key_cost(v->key);
    v->key->newest = NULL;
}

static void compaction_visit(struct store *store, struct history_position *position,
                             struct version *v)
{
    struct version *prev = v->prev;
    bool garbage = (v->flags & VERSION_GARBAGE) != 0;
    bool seen = v->mod == store->compaction.target;
    if (!garbage && (!version_tombstone(v) || seen)) {
        v->prev = NULL;
    } else {
        if (!garbage)
            compaction_tombstone(store, v);
        history_remove(&store->history, position);
        compaction_free(store, v);
    }
    if (prev != NULL)
        compaction_drop(store, position, prev);
}

/* The chunks around the end of the pass could not be merged while it was in them, so do it now. */
static void compaction_end(struct store *store, size_t chunk)
{
    size_t from = chunk == 0 ? 0 : chunk - 1;
    for (size_t i = chunk + 2; i-- > from;) {
        if (i < store->history.count)
            history_tidy(&store->history, i);
    }
    store->compaction.active = false;
    store->compaction.floor = store->compaction.target;
    savers_on_compacted(store);
}

bool compaction_slice(struct store *store, uint32_t budget)
{
    struct compaction *compaction = &store->compaction;
    struct history_position position =
        history_seek(&store->history, compaction->mod, compaction->sub);
    size_t chunk = position.chunk;
    for (; budget > 0; budget--) {
        struct version *v = history_prev(&store->history, &position);
        if (position.chunk != chunk)
            history_tidy(&store->history, chunk);
        if (v == NULL || v->mod < compaction->floor) {
            compaction_end(store, position.chunk);
            return false;
        }
        compaction->mod = v->mod;
        compaction->sub = v->sub;
        if (!list_empty(&store->savers))
            budget -= (uint32_t)min_u64(compaction_rebase(store, v), budget - 1);
        compaction_visit(store, &position, v);
        chunk = position.chunk;
    }
    return true;
}

bool store_compacting(const struct store *store)
{
    return store->compaction.active || store->compaction.floor < store->compacted;
}

int64_t compaction_intact(const struct store *store)
{
    return store->compaction.active ? store->compaction.target : store->compaction.floor;
}

/* Overlapping reads could block the latest compaction forever. The oldest one waits only for the
 * reads that began before it. */
int64_t compaction_next_target(const struct store *store)
{
    const struct compaction *compaction = &store->compaction;
    int64_t hashed = compaction->hashes[0].revision;
    if (hashed > compaction->floor)
        return hashed;
    if (compaction->oldest > compaction->floor && readers_below(store, store->compacted))
        return compaction->oldest;
    return store->compacted;
}

bool store_work_blocked(const struct store *store)
{
    if (store->compaction.active || !store_compacting(store))
        return false;
    int64_t target = compaction_next_target(store);
    return savers_need(store, target) || readers_below(store, target);
}

void store_work_boost(struct store *store, uint32_t factor)
{
    store->compaction.boost = factor;
}

void store_skip_compaction_hash(struct store *store)
{
    store->compaction.latest.revision = 0;
}

/* Hashes the next pass's target revision, and returns that revision when done; 0 until then. A
 * store that is more than one compaction behind skips the hash, because memory must be freed
 * however fast compactions arrive. */
static int64_t compaction_hashed(struct store *store, uint32_t budget)
{
    struct compaction *compaction = &store->compaction;
    struct store_hasher *hash = compaction->hashes;
    if (hash->revision <= compaction->floor) {
        int64_t target = compaction_next_target(store);
        if (target < store->compacted)
            return target;
        const struct store_hasher latest = compaction->latest;
        compaction->latest.revision = 0;
        if (latest.revision == 0 || latest.compacted != compaction->floor)
            return store->compacted;
        memmove(hash + 1, hash, (COMPACTION_HASHES - 1) * sizeof *hash);
        *hash = latest;
    }
    hash_slice(store, hash, (uint64_t)budget * HASH_BYTES_A_VERSION);
    return hash->done ? hash->revision : 0;
}

bool store_work(struct store *store, uint32_t budget)
{
    struct compaction *compaction = &store->compaction;
    budget = (uint32_t)min_u64(max_u64((uint64_t)budget * compaction->boost, 1), UINT32_MAX);
    if (!compaction->active) {
        if (!store_compacting(store) || store_work_blocked(store))
            return false;
        int64_t target = compaction_hashed(store, budget);
        if (target == 0)
            return true;
        compaction->active = true;
        compaction->target = target;
        compaction->mod = compaction->target + 1;
        compaction->sub = 0;
    }
    compaction_slice(store, budget);
    return store_compacting(store) && !store_work_blocked(store);
}
