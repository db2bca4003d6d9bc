/* Hashes: one number over the history that a store keeps, to compare members by; made slice by
 * slice while commands go on being applied. It is the number that etcd gives for the same history,
 * so a move from there can be checked with it.
 *
 * Invariant: a hash is of one revision, as one compaction left it. When what counts for it may have
 * been freed, or another store takes the place of this one, it begins anew. So nobody waits for it.
 */
#ifndef SYNOD_STORE_HASH_H
#define SYNOD_STORE_HASH_H

#include "store/refusal.h"

#include <stdbool.h>
#include <stdint.h>

struct store;

struct store_hasher {
    int64_t wanted;    /* what was asked for */
    int64_t revision;  /* that it is of, */
    int64_t compacted; /* as this compaction left it */
    int64_t newest;    /* the store's, when it began */
    uint64_t generation;
    int64_t living_at; /* of what was compacted, the versions count that live at this revision */
    int64_t living;    /* keys, as far as it has come */
    int64_t mod;       /* it goes on at this place of the history */
    uint32_t sub;
    uint32_t crc;
    bool done; /* `crc` is the hash */
};

/* A CRC-32C over the versions since the last compaction up to the revision (0: the newest), and the
 * older ones that still live there. Equal on equal members, if `compacted` is: a revision that was
 * compacted keeps the hash that it had before, for as long as this store remembers that.
 * FUTURE_REVISION, COMPACTED or NONE. */
enum refusal store_hash_begin(const struct store *store, int64_t revision,
                              struct store_hasher *ret_hasher);
/* Goes on, unless it is done: about `budget` bytes, where each version takes READ_KEY_COST more.
 * COMPACTED: the revision is gone. */
enum refusal store_hash_next(const struct store *store, struct store_hasher *hasher,
                             uint64_t budget);

#endif
