/* The memory layout of keys and their versions. Each is one compact allocation, so a million keys
 * cost little more than their bytes.
 *
 * A version is immutable except for its links (`prev`, a tombstone's successor, a delta's base),
 * its seal and the garbage flag. Compression replaces it with a smaller one of the same content.
 * Fields that most versions lack, such as a lease or a separate creation revision, are optional:
 * the flags say which words follow. */
#ifndef SYNOD_STORE_VERSION_H
#define SYNOD_STORE_VERSION_H

#include "store/kv.h"

struct version;

struct key {
    union {
        struct version *newest; /* NULL: removed from the tree; kept until its versions are freed */
        uint64_t keepers;       /* the key of a kept version: how many backups keep it (kept.h) */
        struct { /* a row of a keyspace without history: its value follows its bytes */
            uint32_t value_size;
            uint32_t written;
        };
    };
    uint32_t size;
    uint8_t bytes[];
};

enum version_flag {
    VERSION_TOMBSTONE = 1, /* a deletion: one word, the successor */
    VERSION_REWRITE = 2,   /* an update: two words, the creation revision and the version number */
    VERSION_LEASED = 4,    /* one word, the lease */
    VERSION_GARBAGE = 8,   /* the running compaction pass will free it */
};

struct version {
    struct version *prev; /* the key's previous version; NULL if there is none any more */
    struct key *key;
    int64_t mod;
    uint32_t sub : 30; /* order within the revision */
    /* enum value_form. Not plain: a word for size and checksum, and the seal; a delta: its base */
    uint32_t form : 2;
    uint32_t flags : 4;
    uint32_t size : 28; /* of the value as it is stored */
    uint64_t words[];   /* as the flags and then the form say; the value follows */
};

_Static_assert(sizeof(struct version) == 32,
               "the price of a version is counted in src/store/README.md");

#define VERSION_VALUE_MAX ((size_t)1 << 28)
#define VERSION_SUB_MAX ((uint32_t)1 << 30)
/* A compressed value must save this much. It is part of the formats of the log and snapshots. */
#define VERSION_COMPRESSED_OVERHEAD (2 * sizeof(uint64_t))
/* One in this many versions of a key is not a delta, which bounds the cost of reading an old
 * one. */
#define VERSIONS_PER_FULL_VALUE 16

/* The flags that a version of this change needs. */
uint8_t version_flags(const struct store_change *change);
struct version *version_new(struct mem *mem, struct key *key, const struct store_change *change);
void version_free(struct mem *mem, struct version *version);
size_t version_size(const struct version *version);
static inline bool version_tombstone(const struct version *version)
{
    return (version->flags & VERSION_TOMBSTONE) != 0;
}
/* Is it before (mod, sub) in the history? */
static inline bool version_precedes(const struct version *version, int64_t mod, uint32_t sub)
{
    return version->mod != mod ? version->mod < mod : version->sub < sub;
}
/* False for NULL and for a tombstone. */
static inline bool version_lives(const struct version *version)
{
    return version != NULL && !version_tombstone(version);
}
int64_t version_lease(const struct version *version);
/* The bytes in memory. store_value gives the logical ones. */
struct bytes version_stored(const struct version *version);
/* The size of the logical value. */
size_t version_value_size(const struct version *version);
/* How much larger the version would be with a plain value. */
size_t version_saving(const struct version *version);
uint32_t pair_checksum(struct bytes key, struct bytes value);
/* pair_checksum of its key and logical value. Reads the value only if that is plain. */
uint32_t version_checksum(const struct version *version);
/* Records that a compressed value was found to match its checksum. The seal is a checksum of the
 * stored bytes, so that they can be checked again without decompressing them. */
void version_seal(const struct version *version);
/* False if the compressed value was never sealed, or if it or a plain base has changed since. */
bool version_sealed(const struct version *version);
/* Records the stored bytes of a compressed value that was loaded without being checked. */
void version_mark_loaded(const struct version *version);
/* True if it has that mark, has not been sealed since, and still has those bytes. */
bool version_is_as_loaded(const struct version *version);
/* Everything but the value, which is empty. */
struct kv version_kv(const struct version *version);
/* The version as it is stored. */
struct store_change version_change(const struct version *version);
/* Whether the version may be a delta against the next one of its key. Compaction can never free
 * such a base while the delta is still readable. */
bool version_may_be_delta(const struct version *version, const struct kv *next);
/* NULL only while a snapshot is loaded, until the base has been read. */
const struct version *version_base(const struct version *delta);
void version_set_base(struct version *delta, const struct version *base);
/* The version that recreated the key after this tombstone; NULL if there is none. */
struct version *version_successor(const struct version *tombstone);
void version_set_successor(struct version *tombstone, struct version *successor);
/* The key's newest version at or before the revision. NULL or a tombstone: the key did not
 * exist. */
const struct version *version_at(const struct version *newest, int64_t revision);

struct key *key_new(struct mem *mem, struct bytes bytes);
void key_free(struct mem *mem, struct key *key);
size_t key_size(const struct key *key);
static inline struct bytes key_bytes(const struct key *key)
{
    return bytes_of(key->bytes, key->size);
}

#endif
