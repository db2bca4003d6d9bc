/* Writes to the MVCC store. A put or a deletion creates a version, which goes to the front of its
 * key's chain and to the end of the history. The store allocates through its own counting
 * allocator, which gives its size for the quota. */
#include "store/counters.h"
#include "store/store_internal.h"

struct store *store_new(struct mem *mem)
{
    struct store *store = mem_zero(mem, sizeof *store);
    store->mem = mem_within(mem);
    store->kept_mem = mem_within(mem);
    store->leases_mem = mem_within(&store->mem);
    store->revision = 1;
    store->compaction.boost = 1;
    tree_init(&store->keys, &store->mem);
    store->history.mem = &store->mem;
    list_init(&store->leases_list);
    list_init(&store->savers);
    list_init(&store->readers);
    store->watches.mem = mem;
    arena_init(&store->compression.scratch, mem);
    return store;
}

/* A key that has left the tree is reachable only from versions that compaction has yet to free. Its
 * oldest version frees it, so the newer ones must not dereference it afterwards. */
static void store_free_keys(struct store *store)
{
    struct history_position position = {0, 0};
    struct version *v;
    while ((v = history_next(&store->history, &position)) != NULL) {
        if (v->prev == NULL && v->key->newest == NULL)
            key_free(&store->mem, v->key);
    }
    for (struct tree_cursor at = tree_first(&store->keys); at.node != NULL; tree_next(&at))
        key_free(&store->mem, tree_key(&at));
}

void store_free(struct store *store)
{
    if (store == NULL)
        return;
    savers_abandon(store);
    readers_abandon(store);
    store_count_prefixes(store, NULL, 0);
    range_counts_release(store);
    lease_free_all(store);
    store_free_keys(store);
    history_release(&store->history);
    tree_release(&store->keys);
    watch_index_release(&store->watches);
    arena_release(&store->compression.scratch);
    ensure(store->mem.used == 0 && store->kept_mem.used == 0);
    mem_free(store->mem.parent, store, sizeof *store);
}

int64_t store_revision(const struct store *store)
{
    return store->revision + (store->open && store->sub > 0 ? 1 : 0);
}

int64_t store_compacted(const struct store *store)
{
    return store->compacted;
}

uint64_t store_size(const struct store *store)
{
    return store->mem.used + store->keys.live * DELETION_COST;
}

uint64_t store_size_in_use(const struct store *store)
{
    return store_size(store) - store->garbage;
}

uint64_t store_keys(const struct store *store)
{
    return store->keys.live;
}

struct store_counts store_counts(const struct store *store)
{
    return store->counts;
}

uint64_t store_digest(const struct store *store)
{
    return store->digest;
}

void store_fold_checksums(struct store *store)
{
    store->folds_checksums = true;
}

uint64_t store_content_digest(const struct store *store)
{
    return store->content;
}

uint64_t version_cost(const struct version *version)
{
    return version_size(version) + sizeof(struct version *);
}

uint64_t key_cost(const struct key *key)
{
    return key_size(key) + sizeof(uint64_t) + sizeof(struct key *);
}

void store_begin(struct store *store)
{
    ensure(!store->open);
    store->open = true;
    store->sub = 0;
}

int64_t store_commit(struct store *store)
{
    ensure(store->open);
    store->open = false;
    if (store->sub > 0)
        watch_index_notify(&store->watches, &store->history, ++store->revision);
    return store->revision;
}

void store_bump(struct store *store, int64_t revision)
{
    ensure(!store->open);
    if (revision > store->revision)
        store->revision = revision;
}

static void store_fold(struct store *store, const struct version *v)
{
    uint64_t digest = hash_fold(store->digest, (uint64_t)v->mod);
    digest = hash_fold(digest, version_tombstone(v) ? UINT64_MAX : (uint64_t)version_lease(v));
    digest = hash_bytes(digest, key_bytes(v->key));
    store->digest = store->folds_checksums
                        ? hash_fold(digest, store->last_hash)
                        : hash_bytes(digest, version_stored(v)); /* it is plain */
}

uint64_t content_hash(const struct version *v)
{
    uint64_t hash = hash_fold((uint64_t)v->mod, (uint64_t)version_lease(v));
    return hash_fold(hash, (uint64_t)v->key->size << 32 | version_checksum(v));
}

const struct version *store_append(struct store *store, struct key *key, struct tree_path *path,
                                   const struct store_change *change)
{
    struct version *before = key == NULL ? NULL : key->newest;
    bool lived = version_lives(before);
    if (lived) {
        store->content -= content_hash(before);
        if (!list_empty(&store->savers))
            savers_on_superseded(store, before);
    }
    tree_mark(&store->keys, path, change->kv.mod_revision);
    if (key == NULL) {
        key = key_new(&store->mem, change->kv.key);
        tree_insert(&store->keys, path, key, !change->deletion);
    } else if (lived == change->deletion) {
        tree_set_live(&store->keys, path, !lived);
    }
    struct version *version = version_new(&store->mem, key, change);
    version->prev = before;
    key->newest = version;
    history_append(&store->history, version);
    compression_on_append(store, version);
    if (store->counters_count > 0)
        counters_on_append(store, version);
    store->last_hash = change->deletion ? 0 : content_hash(version);
    store->content += store->last_hash;
    if (lived && before->form == VALUE_DELTA) /* only while a snapshot is loaded */
        version_set_base(before, version);
    if (lived) {
        store->garbage += version_cost(before);
    } else if (before != NULL) {
        version_set_successor(before, version);
        store->garbage -= key_cost(key);
    }
    if (version_tombstone(version))
        store->garbage += version_cost(version) + key_cost(key);
    return version;
}

const struct version *store_live_version(const struct store *store, struct bytes key)
{
    struct tree_path path;
    const struct key *found = tree_find(&store->keys, key, &path);
    return found != NULL && version_lives(found->newest) ? found->newest : NULL;
}

bool store_get(const struct store *store, struct bytes key, struct arena *arena, struct kv *ret_kv)
{
    const struct version *v = store_live_version(store, key);
    if (v != NULL)
        *ret_kv = store_kv(store, v, arena);
    return v != NULL;
}

enum refusal store_put_check(const struct store *store, const struct put *put)
{
    if ((put->ignore_value || put->ignore_lease) && store_live_version(store, put->key) == NULL)
        return REFUSAL_KEY_NOT_FOUND;
    if (!put->ignore_lease && put->lease != 0 && lease_find(store, put->lease) == NULL)
        return REFUSAL_LEASE_NOT_FOUND;
    return REFUSAL_NONE;
}

void store_put(struct store *store, const struct put *put)
{
    ensure(store->open);
    struct tree_path path;
    struct key *key = tree_find(&store->keys, put->key, &path);
    bool lived = key != NULL && version_lives(key->newest);
    int64_t revision = store->revision + 1;
    struct arena *scratch = put->ignore_value ? &store->compression.scratch : NULL;
    const struct kv before =
        lived ? store_kv(store, key->newest, scratch) : (struct kv){.create_revision = revision};
    const struct kv *past = lived && !put->past_replaces ? NULL : put->past;
    const struct kv kv = {.key = put->key,
                          .value = put->ignore_value ? before.value : put->value,
                          .create_revision =
                              past != NULL ? past->create_revision : before.create_revision,
                          .mod_revision = revision,
                          .version = past != NULL ? past->version : before.version + 1,
                          .lease = put->ignore_lease ? before.lease : put->lease};
    struct store_change change = {.kv = kv, .sub = store->sub++};
    if (put->compressed.bytes.size > 0 && !store->compression.recompresses) {
        ensure(store->folds_checksums && !put->ignore_value);
        store_enable_compression(store);
        change.kv.value = put->compressed.bytes;
        change.stored =
            (struct stored_form){VALUE_COMPRESSED, put->compressed.size, put->compressed.checksum};
    }
    const struct version *v = store_append(store, key, &path, &change);
    if (v->form != VALUE_PLAIN)
        version_seal(v); /* value_decompress has just checked it */
    if (kv.lease != before.lease) {
        lease_detach(store, before.lease, v->key);
        lease_attach(store, kv.lease, v->key);
    }
    store_fold(store, v);
    store->counts.puts++;
    store->counts.put_bytes += put->key.size + put->value.size;
    if (scratch != NULL)
        arena_reset(scratch);
}

void store_delete_key(struct store *store, struct key *key, bool keep_lease)
{
    const struct key *found = tree_find_near(&store->keys, key_bytes(key), &store->deleted);
    ensure(store->open && found == key && !version_tombstone(key->newest));
    if (!keep_lease)
        lease_detach(store, version_lease(key->newest), key);
    const struct store_change deletion = {
        .kv.mod_revision = store->revision + 1, .sub = store->sub++, .deletion = true};
    const struct version *v = store_append(store, key, &store->deleted.path, &deletion);
    store_fold(store, v);
    store->counts.deletes++;
}

int64_t store_delete(struct store *store, const struct key_range *range)
{
    /* Deleting adds tombstones but removes no key from the tree, so the cursor stays valid. */
    struct tree_cursor at = tree_seek(&store->keys, range->key);
    if (at.node == NULL || !key_range_contains(range, key_bytes(tree_key(&at))))
        return 0;
    uint64_t count = key_range_single(range) ? tree_live(&at) : store_count(store, range);
    for (uint64_t i = 0; i < count; i++, tree_next(&at)) {
        at = tree_seek_live(&store->keys, at);
        store_delete_key(store, tree_key(&at), false);
    }
    return (int64_t)count;
}

enum refusal store_compact(struct store *store, int64_t revision)
{
    if (revision <= store->compacted)
        return REFUSAL_COMPACTED;
    if (revision > store->revision)
        return REFUSAL_FUTURE_REVISION;
    enum refusal refusal = store_hash_begin(store, revision, &store->compaction.latest);
    ensure(refusal == REFUSAL_NONE);
    if (store->compaction.oldest <= compaction_intact(store))
        store->compaction.oldest = revision;
    store->compacted = revision;
    store->digest = hash_fold(hash_fold(store->digest, UINT64_MAX), (uint64_t)revision);
    return REFUSAL_NONE;
}
