/* Converting between logical and compressed values. Every decompression is checked. */
#include "store/store_internal.h"

struct compressed_value value_compress(struct compressor *algorithm, struct bytes key,
                                       struct bytes value, struct arena *arena)
{
    size_t capacity = compression_capacity(value.size);
    if (value.size < algorithm->size_min || value.size > COMPRESSED_VALUE_MAX || capacity == 0)
        return (struct compressed_value){0};
    uint8_t *out = arena_alloc(arena, capacity);
    size_t size = algorithm->compress_fast(algorithm, value, BYTES_EMPTY, out, capacity);
    if (size == 0)
        return (struct compressed_value){0};
    return (struct compressed_value){bytes_of(out, size), (uint32_t)value.size,
                                     pair_checksum(key, value)};
}

bool value_decompress(struct compressor *algorithm, struct bytes key,
                      const struct compressed_value *compressed, struct arena *arena,
                      struct bytes *ret_value)
{
    size_t size = compressed->size;
    if (size > COMPRESSED_VALUE_MAX || compressed->bytes.size + VERSION_COMPRESSED_OVERHEAD > size)
        return false;
    uint8_t *out = arena_alloc(arena, size);
    *ret_value = bytes_of(out, size);
    return algorithm->decompress(algorithm, compressed->bytes, BYTES_EMPTY, out, size) &&
           pair_checksum(key, *ret_value) == compressed->checksum;
}

/* Recurses along the bases, of which there are fewer than VERSIONS_PER_FULL_VALUE. */
static bool decompress_version(const struct store *store, const struct version *v, uint8_t *out)
{
    struct compressor *algorithm = store->compression.host.algorithm;
    const struct version *base = v->form == VALUE_DELTA ? version_base(v) : NULL;
    struct bytes similar = base != NULL ? version_stored(base) : BYTES_EMPTY;
    uint8_t *decompressed = NULL;
    bool intact = true;
    if (base != NULL && base->form != VALUE_PLAIN) {
        decompressed = mem_alloc(store->mem.parent, version_value_size(base));
        similar = bytes_of(decompressed, version_value_size(base));
        intact = decompress_version(store, base, decompressed);
    }
    intact = intact && algorithm->decompress(algorithm, version_stored(v), similar, out,
                                             version_value_size(v));
    mem_free(store->mem.parent, decompressed, similar.size);
    return intact;
}

struct bytes store_value(const struct store *store, const struct version *v, struct arena *arena)
{
    const struct store_compressor *host = &store->compression.host;
    size_t size = version_value_size(v);
    if (arena == NULL)
        return (struct bytes){.size = size};
    if (v->form == VALUE_PLAIN)
        return version_stored(v);
    uint8_t *out = arena_alloc(arena, size);
    struct bytes value = bytes_of(out, size);
    if (decompress_version(store, v, out) &&
        pair_checksum(key_bytes(v->key), value) == version_checksum(v))
        return value;
    if (host->on_damage == NULL)
        panic("a compressed value does not match its checksum: check this machine's memory");
    host->on_damage(host->owner, v->mod);
    memset(out, 0, size);
    return value;
}

struct kv store_kv(const struct store *store, const struct version *v, struct arena *arena)
{
    struct kv kv = version_kv(v);
    if (!version_tombstone(v))
        kv.value = store_value(store, v, arena);
    return kv;
}
