/* The replicated part of leases: their IDs, TTLs and attached keys. Expiry is timed outside the
 * store. Each lease keeps its keys in its own small tree, so that every member deletes them in the
 * same order when it is revoked. */
#include "store/store_internal.h"

struct lease *lease_find(const struct store *store, int64_t id)
{
    struct id_node *node = id_tree_find(&store->leases, id);
    return node == NULL ? NULL : container_of(node, struct lease, by_id);
}

void lease_attach(struct store *store, int64_t id, struct key *key)
{
    if (id == 0)
        return;
    struct lease *lease = lease_find(store, id);
    ensure(lease != NULL);
    struct tree_path path;
    ensure(tree_find(&lease->keys, key_bytes(key), &path) == NULL);
    tree_insert(&lease->keys, &path, key, true);
}

void lease_detach(struct store *store, int64_t id, struct key *key)
{
    if (id == 0)
        return;
    struct lease *lease = lease_find(store, id);
    ensure(lease != NULL);
    tree_remove(&lease->keys, key);
}

struct lease *lease_add(struct store *store, const struct lease_info *info)
{
    struct lease *lease = mem_alloc(&store->leases_mem, sizeof *lease);
    lease->info = *info;
    tree_init(&lease->keys, &store->leases_mem);
    list_push(&store->leases_list, &lease->link);
    lease->by_id.id = info->id;
    id_tree_add(&store->leases, &lease->by_id);
    if (store->lease_events.on_grant != NULL)
        store->lease_events.on_grant(store->lease_events.owner, info);
    return lease;
}

/* Adds a change of a lease to the digest that members compare. UINT64_MAX - 1 tags it as a lease
 * change. `ttl` is the TTL of a grant, -1 for a revocation, or -2 - remaining for a checkpoint. */
static void lease_fold(struct store *store, int64_t id, int64_t ttl)
{
    uint64_t digest = hash_fold(store->digest, UINT64_MAX - 1);
    store->digest = hash_fold(hash_fold(digest, (uint64_t)id), (uint64_t)ttl);
}

enum refusal store_lease_grant(struct store *store, int64_t id, int64_t ttl)
{
    ensure(id != 0);
    if (ttl > LEASE_TTL_MAX)
        return REFUSAL_LEASE_TTL_TOO_LARGE;
    if (lease_find(store, id) != NULL)
        return REFUSAL_LEASE_EXISTS;
    struct lease_info info = {.id = id, .ttl = ttl, .generation = ++store->leases_granted};
    lease_add(store, &info);
    lease_fold(store, id, ttl);
    return REFUSAL_NONE;
}

/* Grants the lease. If it exists, it restarts with the new TTL and keeps its keys. */
void store_lease_regrant(struct store *store, int64_t id, int64_t ttl)
{
    const struct lease_events *events = &store->lease_events;
    ensure(ttl <= LEASE_TTL_MAX);
    if (store_lease_grant(store, id, ttl) == REFUSAL_NONE)
        return;
    /* A new generation, so that an expiry that is already in flight is ignored. */
    struct lease *lease = lease_find(store, id);
    lease->info = (struct lease_info){.id = id, .ttl = ttl, .generation = ++store->leases_granted};
    list_remove(&lease->link);
    list_push(&store->leases_list, &lease->link);
    lease_fold(store, id, ttl);
    if (events->on_revoke != NULL)
        events->on_revoke(events->owner, id);
    if (events->on_grant != NULL)
        events->on_grant(events->owner, &lease->info);
}

void store_lease_checkpoint(struct store *store, int64_t id, int64_t remaining)
{
    const struct lease_events *events = &store->lease_events;
    struct lease *lease = lease_find(store, id);
    ensure(lease != NULL && remaining >= 0);
    if (remaining == 0) {
        lease->info.generation = ++store->leases_granted;
        list_move(&store->leases_list, &lease->link); /* the list is in order of generations */
    }
    if (remaining > lease->info.ttl)
        remaining = lease->info.ttl > 0 ? lease->info.ttl : 0;
    lease->info.remaining = remaining;
    lease_fold(store, id, -2 - remaining); /* never -1, the value for a revocation */
    if (events->on_checkpoint != NULL)
        events->on_checkpoint(events->owner, &lease->info);
}

bool store_has_lease_checkpoints(const struct store *store)
{
    list_each (at, &store->leases_list) {
        if (container_of(at, struct lease, link)->info.remaining != 0)
            return true;
    }
    return false;
}

void lease_free(struct store *store, struct lease *lease)
{
    tree_release(&lease->keys);
    list_remove(&lease->link);
    mem_free(&store->leases_mem, lease, sizeof *lease);
}

enum refusal store_lease_revoke(struct store *store, int64_t id)
{
    struct lease *lease = id == 0 ? NULL : lease_find(store, id);
    if (lease == NULL)
        return REFUSAL_LEASE_NOT_FOUND;
    for (struct tree_cursor at = tree_first(&lease->keys); at.node != NULL; tree_next(&at))
        store_delete_key(store, tree_key(&at), true);
    id_tree_remove(&store->leases, &lease->by_id);
    lease_free(store, lease);
    lease_fold(store, id, -1);
    if (store->lease_events.on_revoke != NULL)
        store->lease_events.on_revoke(store->lease_events.owner, id);
    return REFUSAL_NONE;
}

void lease_free_all(struct store *store)
{
    list_each (at, &store->leases_list)
        lease_free(store, container_of(at, struct lease, link));
}

bool store_lease_get(const struct store *store, int64_t id, struct lease_info *ret_info)
{
    const struct lease *lease = lease_find(store, id);
    if (lease != NULL)
        *ret_info = lease->info;
    return lease != NULL;
}

bool store_lease_is(const struct store *store, int64_t id, uint64_t generation)
{
    const struct lease *lease = lease_find(store, id);
    return lease != NULL && lease->info.generation == generation;
}

uint64_t store_leases(const struct store *store)
{
    return store->leases.count;
}

static int lease_compare(const void *a, const void *b, const void *context)
{
    (void)context;
    const struct lease_info *x = a;
    const struct lease_info *y = b;
    return (x->id > y->id) - (x->id < y->id);
}

struct lease_info *store_lease_list(const struct store *store, struct arena *arena,
                                    uint32_t *ret_count)
{
    size_t count = store->leases.count;
    struct lease_info *infos = arena_alloc(arena, 2 * count * sizeof *infos);
    uint32_t filled = 0;
    const struct list *list = &store->leases_list;
    for (struct list *at = list->next; at != list; at = at->next)
        infos[filled++] = container_of(at, struct lease, link)->info;
    sort_stable(infos, infos + count, count, sizeof *infos, lease_compare, NULL);
    *ret_count = filled;
    return infos;
}

bool store_lease_next(const struct store *store, struct lease_info *lease)
{
    const struct list *all = &store->leases_list;
    const struct lease *known = lease_find(store, lease->id);
    bool exists = known != NULL && known->info.generation == lease->generation;
    for (const struct list *at = exists ? known->link.next : all->next; at != all; at = at->next) {
        const struct lease_info *next = &container_of(at, struct lease, link)->info;
        if (next->generation > lease->generation) {
            *lease = *next;
            return true;
        }
    }
    return false;
}

bool store_visit_leased(const struct store *store, uint32_t visits_max,
                        void (*visit)(void *owner, struct bytes key, int64_t lease), void *owner)
{
    uint64_t visits = 0;
    list_each (link, &store->leases_list) {
        const struct lease *lease = container_of(link, struct lease, link);
        visits += 1 + lease->keys.count;
        if (visits > visits_max)
            return false;
        for (struct tree_cursor at = tree_first(&lease->keys); at.node != NULL; tree_next(&at))
            visit(owner, key_bytes(tree_key(&at)), lease->info.id);
    }
    return true;
}

struct bytes *store_lease_keys(const struct store *store, int64_t id, struct arena *arena,
                               uint32_t *ret_count)
{
    const struct lease *lease = lease_find(store, id);
    *ret_count = 0;
    if (lease == NULL)
        return NULL;
    struct bytes *keys = arena_alloc(arena, lease->keys.count * sizeof *keys);
    for (struct tree_cursor at = tree_first(&lease->keys); at.node != NULL; tree_next(&at))
        keys[(*ret_count)++] = key_bytes(tree_key(&at));
    return keys;
}

uint64_t store_lease_keys_count(const struct store *store, int64_t id)
{
    const struct lease *lease = lease_find(store, id);
    return lease != NULL ? lease->keys.count : 0;
}

bool store_lease_seek(const struct store *store, int64_t id, struct bytes from, bool after,
                      struct bytes *ret_key)
{
    const struct lease *lease = lease_find(store, id);
    if (lease == NULL)
        return false;
    struct tree_cursor at = tree_seek(&lease->keys, from);
    if (after && at.node != NULL && bytes_equal(key_bytes(tree_key(&at)), from))
        tree_next(&at);
    if (at.node != NULL)
        *ret_key = key_bytes(tree_key(&at));
    return at.node != NULL;
}

bool store_lease_first_key(const struct store *store, int64_t id, struct bytes *ret_key)
{
    return store_lease_seek(store, id, BYTES_EMPTY, false, ret_key);
}

void store_lease_listen(struct store *store, const struct lease_events *events)
{
    store->lease_events = *events;
}
