/* Compressed values. Applying a put stores its value as the log has it. A cursor then follows the
 * history, compresses current values that are still plain, and replaces superseded ones with deltas
 * against their successors.
 *
 * Invariant: how far a member has come changes only its memory use and the bytes of its snapshots.
 * Reads, hashes and digests see the logical value. */
#ifndef SYNOD_STORE_COMPRESSION_H
#define SYNOD_STORE_COMPRESSION_H

#include "store/kv.h"

struct store;

/* Larger values are not compressed, so that none occupies the core thread for over about 10 ms. */
#define COMPRESSED_VALUE_MAX ((size_t)4 * 1024 * 1024)

/* The algorithm, which the host supplies because the store uses no library. A `base` that is not
 * empty is a similar value, and must be the same in both directions. */
struct compressor {
    uint32_t size_min; /* smaller values are not compressed; at least 1 */
    /* Returns the size of the output, or 0 if it would exceed `capacity`. */
    size_t (*compress)(struct compressor *self, struct bytes value, struct bytes base, uint8_t *out,
                       size_t capacity);
    /* The same in a faster format, which needs a later cluster version. */
    size_t (*compress_fast)(struct compressor *self, struct bytes value, struct bytes base,
                            uint8_t *out, size_t capacity);
    /* Reads both formats. False unless the input, which may be arbitrary, yields exactly `size`
     * bytes. */
    bool (*decompress)(struct compressor *self, struct bytes input, struct bytes base, uint8_t *out,
                       size_t size);
    /* May any thread decompress this input, if it needs no base? NULL: never. */
    bool (*thread_safe)(struct bytes input);
};

/* A value that was compressed before it reached the store. */
struct compressed_value {
    struct bytes bytes; /* empty: there is none */
    uint32_t size;      /* of the logical value */
    uint32_t checksum;  /* CRC-32C of the key and the logical value */
};

/* Compresses into the arena, in the fast format. Empty if the store would keep the value plain. */
struct compressed_value value_compress(struct compressor *algorithm, struct bytes key,
                                       struct bytes value, struct arena *arena);

enum value_check {
    VALUE_INTACT,      /* the store may hold these bytes for this key */
    VALUE_INVALID,     /* no member can decompress them to that checksum */
    VALUE_LOCAL_FAULT, /* this member's memory or compressor is faulty */
};

/* Decompresses untrusted bytes into the arena. */
enum value_check value_decompress(struct compressor *algorithm, struct bytes key,
                                  const struct compressed_value *compressed, struct arena *arena,
                                  struct bytes *ret_value) MUST_CHECK;

struct store_compressor {
    struct compressor *algorithm; /* must outlive the store */
    void *owner;
    /* The compressed value of this revision does not match its checksum; 0: a plain value or a row
     * does not. The host must stop before it answers anyone or finishes a snapshot. If this
     * returns, the reader gets zeros. NULL: panic. */
    void (*on_damage)(void *owner, int64_t revision);
    /* This value was already damaged in the snapshot from which the store was loaded, so a restart
     * cannot repair it. A reader of the value calls on_damage next. May be NULL. */
    void (*on_old_damage)(void *owner, struct bytes key, int64_t revision);
};

/* A stored value that any thread may read, once it has a copy of the key and the bytes. */
struct detached_value {
    struct store_compressor host;
    struct bytes key;
    struct compressed_value compressed;
    int64_t revision;
};

/* Borrows the bytes from the store. False: only store_copy_value can read this value. */
bool store_detach_value(const struct store *store, const struct kv *kv,
                        struct detached_value *ret_value);
/* Decompresses and verifies it. False: it is damaged, and `out` must not be used. */
bool detached_value_read(const struct detached_value *value, uint8_t *out) MUST_CHECK;
/* On the store's thread: reports that damage as a read of the store does. The store may have
 * changed meanwhile, and is NULL if there is none. */
void detached_value_report(const struct detached_value *value, const struct store *store);

/* Call on an empty store. It can then load compressed values, but does not create any yet. */
void store_use_compressor(struct store *store, const struct store_compressor *compressor);
/* Calls on_damage. */
void store_report_damage(const struct store *store, int64_t revision);
/* NULL if it has none. */
struct compressor *store_compressor(const struct store *store);
/* From now on values may be compressed, and snapshots have the format for that. */
void store_enable_compression(struct store *store);
/* From now on the cursor uses the fast format. This has no effect while the store is being saved,
 * because that snapshot may name a cluster version whose members cannot read it. */
void store_prefer_fast_compression(struct store *store);
/* From now on a value that arrives compressed is stored plain, and so left to the cursor. */
void store_recompress_puts(struct store *store);
bool store_compression_enabled(const struct store *store);
/* An estimate of the bytes that the cursor has yet to pass. 0 exactly if it has nothing to do, or
 * compression is not enabled. */
uint64_t store_compression_backlog(const struct store *store);
/* Moves the cursor over about `budget` bytes. This invalidates borrowed values. Returns false if
 * there is nothing to do, or the cursor must wait for a compaction that is under way. */
bool store_compress(struct store *store, uint64_t budget);
/* What store_size would be if no value were compressed. */
uint64_t store_logical_size(const struct store *store);

#endif
