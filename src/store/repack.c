/* Repacks the store: first the versions, along the history, and then the keys, along the tree.
 *
 * As in compression.c, a version moves while it is its key's newest, or when the walk is at its
 * successor. Every pointer to it is then known without a search. */
#include "store/repack_internal.h"
#include "store/store_internal.h"

/* Each version points to its key, so a key with more versions than this stays where it is. Those
 * versions take more memory than the page that the key may hold. */
#define KEY_VERSIONS_MAX 4096U
#define LINK_COST 64U /* of a step along the versions of a key */

void repack_init(struct repack *pass, struct packer *packer, struct mem *mem)
{
    *pass = (struct repack){.packer = packer};
    buffer_init(&pass->from, mem, SIZE_MAX / 2);
}

void repack_release(struct repack *pass)
{
    buffer_release(&pass->from);
}

void store_pin_keys(struct store *store)
{
    store->key_pins++;
}

void store_unpin_keys(struct store *store)
{
    ensure(store->key_pins > 0);
    store->key_pins--;
}

/* `next` is the version's successor, or NULL. */
static void move_version(struct store *store, struct repack *pass, struct version *old,
                         struct version *next)
{
    struct version *moved = repack_copy(pass, &store->mem, old, version_size(old));
    if (moved == NULL)
        return;
    repack_spend(pass, READ_KEY_COST); /* for the search in the history */
    version_replace(store, old, moved, next);
}

static void move_chunk(struct history *history, struct repack *pass, size_t index)
{
    struct history_chunk *old = history->chunks[index];
    struct history_chunk *moved = repack_copy(pass, history->mem, old, sizeof *old);
    if (moved == NULL)
        return;
    history->chunks[index] = moved;
    mem_free(history->mem, old, sizeof *old);
}

static bool move_versions(struct store *store, struct repack *pass)
{
    struct history_position at = history_seek(&store->history, pass->mod, pass->sub);
    while (pass->budget > 0) {
        struct version *v = history_next(&store->history, &at);
        if (v == NULL || v->mod > pass->last)
            return false;
        repack_spend(pass, READ_KEY_COST);
        pass->mod = v->mod;
        pass->sub = v->sub + 1U;
        if (at.index == 1)
            move_chunk(&store->history, pass, at.chunk);
        if (v->prev != NULL)
            move_version(store, pass, v->prev, v);
        if (v->key->newest == v)
            move_version(store, pass, v, NULL);
    }
    return true;
}

static bool key_may_move(const struct store *store, struct repack *pass, const struct key *key)
{
    if (!pass->packer->should_move(pass->packer, key, key_size(key)))
        return false;
    if (store->key_pins > 0) {
        pass->met_pins = true;
        return false;
    }
    uint32_t count = 0;
    for (const struct version *v = key->newest; v != NULL && count <= KEY_VERSIONS_MAX; v = v->prev)
        count++;
    repack_spend(pass, (uint64_t)count * LINK_COST);
    return count <= KEY_VERSIONS_MAX;
}

/* Also moves the nodes above the key in its lease's tree. */
static void move_key(void *owner, struct repack *pass, const struct tree_path *path,
                     struct key *old)
{
    struct store *store = owner;
    struct tree_path leased;
    int64_t id = version_lease(old->newest);
    struct lease *lease = id != 0 ? lease_find(store, id) : NULL;
    if (lease != NULL) {
        const struct key *found = tree_find(&lease->keys, key_bytes(old), &leased);
        ensure(found == old);
        repack_spend(pass, READ_KEY_COST);
        tree_repack_path(&lease->keys, &leased, pass);
    }
    struct key *moved =
        key_may_move(store, pass, old) ? repack_copy(pass, &store->mem, old, key_size(old)) : NULL;
    if (moved == NULL)
        return;
    for (struct version *v = moved->newest; v != NULL; v = v->prev)
        v->key = moved;
    tree_replace(&store->keys, path, moved);
    if (lease != NULL)
        tree_replace(&lease->keys, &leased, moved);
    key_free(&store->mem, old);
}

bool store_repack(struct store *store, struct repack *pass)
{
    ensure(!store->open);
    if (pass->last == 0) {
        pass->last = store->revision;
        pass->compacted = store->compacted;
    }
    /* A compaction pass leaves version chains partly unlinked. */
    if (store->compaction.active || (store->compaction.floor < pass->compacted &&
                                     store_compacting(store) && !store_work_blocked(store)))
        return true;
    pass->versions_done = pass->versions_done || !move_versions(store, pass);
    return !pass->versions_done || tree_repack(&store->keys, pass, store, move_key);
}
