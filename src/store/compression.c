/* The cursor that compresses values in the background.
 *
 * Compressing a version moves it, so every pointer to it must be known. The cursor therefore moves
 * a version only while it is its key's newest, or when the cursor is at its successor. A value that
 * is superseded before the cursor arrives is compressed once, directly into a delta. */
#include "store/store_internal.h"

#define VISIT_COST 64U /* of the budget, for passing a version */

void store_use_compressor(struct store *store, const struct store_compressor *compressor)
{
    ensure(store->history.count == 0 && compressor->algorithm->size_min > 0);
    store->compression.host = *compressor;
}

struct compressor *store_compressor(const struct store *store)
{
    return store->compression.host.algorithm;
}

void store_prefer_fast_compression(struct store *store)
{
    store->compression.fast |= list_empty(&store->savers);
}

void store_recompress_puts(struct store *store)
{
    store->compression.recompresses = true;
}

void store_enable_compression(struct store *store)
{
    ensure(store->compression.host.algorithm != NULL);
    store->compression.enabled = true;
}

bool store_compression_enabled(const struct store *store)
{
    return store->compression.enabled;
}

uint64_t store_compression_backlog(const struct store *store)
{
    return store->compression.enabled ? store->compression.backlog : 0;
}

uint64_t store_logical_size(const struct store *store)
{
    return store_size(store) + store->compression.saved;
}

static bool has_suitable_size(const struct compression *compression, const struct version *v)
{
    size_t size = version_value_size(v);
    return size >= compression->host.algorithm->size_min && size <= COMPRESSED_VALUE_MAX;
}

static bool is_candidate(const struct compression *compression, const struct version *v)
{
    return v->form == VALUE_PLAIN && has_suitable_size(compression, v);
}

/* What the version adds to the backlog. One that arrived compressed may still turn its predecessor,
 * which has about its size, into a delta. */
static uint64_t backlog_of(const struct compression *compression, const struct version *v)
{
    bool supersedes = v->form == VALUE_COMPRESSED && version_lives(v->prev);
    return supersedes || is_candidate(compression, v) ? v->size : 0;
}

void compression_on_append(struct store *store, const struct version *v)
{
    struct compression *compression = &store->compression;
    compression->saved += version_saving(v);
    if (compression->host.algorithm == NULL || backlog_of(compression, v) == 0 ||
        v->mod < compression->mod || (v->mod == compression->mod && v->sub < compression->sub))
        return;
    if (compression->backlog == 0) {
        compression->mod = v->mod;
        compression->sub = v->sub;
    }
    compression->backlog += v->size;
}

void version_replace(struct store *store, struct version *old, struct version *moved,
                     struct version *next)
{
    struct version *prev = old->prev;
    moved->prev = prev;
    if (prev != NULL && version_tombstone(prev))
        version_set_successor(prev, moved);
    else if (prev != NULL && prev->form == VALUE_DELTA)
        version_set_base(prev, moved);
    if (next == NULL) {
        old->key->newest = moved;
    } else {
        next->prev = moved;
        store->garbage += version_cost(moved) - version_cost(old);
    }
    if (moved->form == VALUE_DELTA)
        version_set_base(moved, next);
    history_replace(&store->history, old, moved);
    store->compression.saved += version_saving(moved) - version_saving(old);
    version_free(&store->mem, old);
}

bool compression_encode(const struct store *store, const struct version *v,
                        const struct version *base, size_t capacity, struct arena *arena,
                        struct store_change *change)
{
    struct compressor *algorithm = store->compression.host.algorithm;
    struct bytes value = store_value(store, v, arena);
    struct bytes similar = base != NULL ? store_value(store, base, arena) : BYTES_EMPTY;
    uint8_t *out = arena_alloc(arena, capacity);
    size_t size = store->compression.fast
                      ? algorithm->compress_fast(algorithm, value, similar, out, capacity)
                      : algorithm->compress(algorithm, value, similar, out, capacity);
    *change = version_change(v);
    change->kv.value = size == 0 ? value : bytes_of(out, size);
    change->stored = (struct stored_form){.form = VALUE_PLAIN};
    if (size > 0)
        change->stored = (struct stored_form){.form = base != NULL ? VALUE_DELTA : VALUE_COMPRESSED,
                                              .size = (uint32_t)value.size,
                                              .checksum = version_checksum(v)};
    return size > 0;
}

size_t compression_capacity(size_t size)
{
    size_t required = size / 8 + VERSION_COMPRESSED_OVERHEAD;
    return size > required ? size - required : 0;
}

/* Compresses the version, against its successor if `as_delta`. False if that saves too little. */
static bool compress_version(struct store *store, struct version *v, struct version *next,
                             bool as_delta, struct arena *arena)
{
    struct store_change change;
    size_t capacity = compression_capacity(v->size);
    bool smaller = capacity > 0 &&
                   compression_encode(store, v, as_delta ? next : NULL, capacity, arena, &change);
    if (smaller)
        version_replace(store, v, version_new(&store->mem, v->key, &change), next);
    arena_reset(arena);
    return smaller;
}

static void visit(struct store *store, struct version *v, struct arena *arena)
{
    const struct compression *compression = &store->compression;
    struct version *prev = v->prev;
    if (version_lives(prev) && prev->form != VALUE_DELTA && has_suitable_size(compression, prev)) {
        const struct kv next = version_kv(v);
        bool became_delta = has_suitable_size(compression, v) &&
                            version_may_be_delta(prev, &next) &&
                            !value_loaded_damaged(store, prev) && !value_loaded_damaged(store, v) &&
                            compress_version(store, prev, v, true, arena);
        if (!became_delta && prev->form == VALUE_PLAIN)
            (void)compress_version(store, prev, v, false, arena);
    }
    if (v->key->newest == v && is_candidate(compression, v))
        (void)compress_version(store, v, NULL, false, arena);
}

bool store_compress(struct store *store, uint64_t budget)
{
    struct compression *compression = &store->compression;
    ensure(!store->open);
    /* A compaction pass leaves the version chains up to its target partly unlinked. */
    if (store_compression_backlog(store) == 0 ||
        (store->compaction.active && compression->mod <= store->compaction.target))
        return false;
    struct history_position position =
        history_seek(&store->history, compression->mod, compression->sub);
    for (uint64_t spent = 0; spent < budget;) {
        struct version *v = history_next(&store->history, &position);
        if (v == NULL) {
            compression->backlog = 0;
            break;
        }
        uint64_t size = backlog_of(compression, v);
        spent += VISIT_COST + max_u64(size, v->prev != NULL ? version_value_size(v->prev) : 0);
        compression->backlog -= min_u64(size, compression->backlog - 1); /* 0 only at the end */
        compression->mod = v->mod;
        compression->sub = v->sub + 1U;
        visit(store, v, &compression->scratch);
    }
    return compression->backlog > 0;
}
