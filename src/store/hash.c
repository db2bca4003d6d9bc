/* Computes etcd's hash of the history (HashKV), in bounded steps. Each version is hashed as etcd
 * stores it in its database (src/bolt/README.md): its revision, then its key-value pair as a
 * protocol buffer. */
#include "store/store_internal.h"

#define LINK_COST 32u      /* of a step along the versions of a key */
#define DECOMPRESS_COST 4U /* of a byte that must be decompressed */

static void rewind_to_front(struct store_hasher *h, int64_t living_at)
{
    h->living_at = living_at;
    h->mod = 0;
    h->sub = 0;
    h->crc = crc32c(0, bytes_text("key"));
}

/* The remembered hash of a compacted revision, which may be unfinished; NULL if there is none. */
static const struct store_hasher *remembered(const struct compaction *compaction, int64_t revision)
{
    if (compaction->latest.revision == revision)
        return &compaction->latest;
    for (uint32_t i = 0; i < COMPACTION_HASHES; i++) {
        if (compaction->hashes[i].revision == revision)
            return &compaction->hashes[i];
    }
    return NULL;
}

enum refusal store_hash_begin(const struct store *store, int64_t revision,
                              struct store_hasher *ret_hasher)
{
    struct store_hasher *h = ret_hasher;
    int64_t newest = store_revision(store);
    const struct store_hasher *known =
        revision > 0 ? remembered(&store->compaction, revision) : NULL;
    if (known != NULL) {
        *h = *known;
    } else {
        *h = (struct store_hasher){.wanted = revision,
                                   .revision = revision > 0 ? revision : newest,
                                   .compacted = store->compacted};
        rewind_to_front(h, h->revision);
    }
    h->newest = newest;
    h->generation = store->generation;
    if (h->revision > newest)
        return REFUSAL_FUTURE_REVISION;
    return h->revision < h->compacted ? REFUSAL_COMPACTED : REFUSAL_NONE;
}

/* Writes a protobuf field: a number, or the length of the bytes that follow. 0 is omitted. */
static void write_field(struct writer *w, uint8_t tag, uint64_t number)
{
    if (number == 0)
        return;
    write_u8(w, tag);
    write_varint(w, number);
}

/* Hashes the writer's bytes, then `following`. */
static void hash_add(struct store_hasher *h, const struct writer *w, struct bytes following)
{
    h->crc = crc32c(h->crc, writer_bytes(w));
    if (following.size > 0)
        h->crc = crc32c(h->crc, following);
}

static void hash_version(struct store_hasher *h, const struct version *v, struct kv kv)
{
    uint8_t scratch[48];
    uint8_t position[18] = {[8] = '_', [17] = 't'};
    struct writer w = writer_of(scratch, sizeof scratch);
    store_be64(position, (uint64_t)v->mod);
    store_be64(position + 9, v->sub);
    write_bytes(&w, bytes_of(position, version_tombstone(v) ? 18 : 17));
    write_field(&w, 1 << 3 | 2, kv.key.size);
    hash_add(h, &w, kv.key);
    if (version_tombstone(v))
        return;
    w = writer_of(scratch, sizeof scratch);
    write_field(&w, 2 << 3, (uint64_t)kv.create_revision);
    write_field(&w, 3 << 3, (uint64_t)kv.mod_revision);
    write_field(&w, 4 << 3, (uint64_t)kv.version);
    write_field(&w, 5 << 3 | 2, kv.value.size);
    hash_add(h, &w, kv.value);
    w = writer_of(scratch, sizeof scratch);
    write_field(&w, 6 << 3, (uint64_t)kv.lease);
    hash_add(h, &w, BYTES_EMPTY);
}

/* Hashes the version if it counts, which does not depend on how far this member's compaction has
 * progressed. Returns the cost of the visit. */
static uint64_t hash_visit(const struct store *store, struct store_hasher *h,
                           const struct version *v, struct arena *arena)
{
    uint64_t cost = READ_KEY_COST;
    if (v->mod <= h->compacted) {
        const struct version *current = v->key->newest;
        for (; current != NULL && current->mod > h->living_at; current = current->prev)
            cost += LINK_COST;
        if (current != v || version_tombstone(v))
            return cost;
    } else if (v->prev != NULL && v->prev->mod > h->compacted) {
        h->living -= !version_tombstone(v->prev);
    }
    h->living += !version_tombstone(v);
    /* Every compaction is hashed first, including the one that removes a damaged value. */
    hash_version(h, v, value_loaded_damaged(store, v) ? version_kv(v) : store_kv(store, v, arena));
    arena_reset(arena);
    return cost + v->key->size +
           version_value_size(v) * (v->form == VALUE_PLAIN ? 1 : DECOMPRESS_COST);
}

void hash_slice(const struct store *store, struct store_hasher *h, uint64_t budget)
{
    ensure(store->compaction.target <= h->compacted);
    struct history_position position = history_seek(&store->history, h->mod, h->sub);
    struct arena arena;
    arena_init(&arena, store->mem.parent);
    for (uint64_t spent = 0; spent < budget && !h->done;) {
        const struct version *v = history_next(&store->history, &position);
        if (v != NULL && v->mod <= h->revision) {
            spent += hash_visit(store, h, v, &arena);
            h->mod = v->mod;
            h->sub = v->sub + 1;
        } else if (h->living == 0 && h->compacted > 0 && h->living_at > h->compacted) {
            /* If no key is live, etcd hashes everything that the compaction has kept. */
            rewind_to_front(h, h->compacted);
            position = history_seek(&store->history, 0, 0);
        } else {
            h->done = true;
        }
    }
    arena_release(&arena);
}

enum refusal store_hash_next(const struct store *store, struct store_hasher *h, uint64_t budget)
{
    enum refusal refusal = REFUSAL_NONE;
    ensure(budget > 0);
    if (store->compaction.target > h->compacted || store->generation != h->generation)
        refusal = store_hash_begin(store, h->wanted, h);
    if (refusal == REFUSAL_NONE && !h->done)
        hash_slice(store, h, budget);
    return refusal;
}
