/* Hashes, checksums and pseudo-random numbers, which are the same on every machine and compiler.
 * The 64-bit hash is for state digests and hash tables. It is fast but not cryptographic: an
 * attacker who chooses the input can cause collisions. */
#ifndef SYNOD_BASE_HASH_H
#define SYNOD_BASE_HASH_H

#include "base/bytes.h"

/* Mixes one number. */
uint64_t hash_u64(uint64_t value);
/* Folds a number into a running hash; order matters. */
uint64_t hash_fold(uint64_t hash, uint64_t value);
/* Folds bytes, and their length, into a running hash. */
uint64_t hash_bytes(uint64_t hash, struct bytes bytes);
/* Like hash_bytes, but with different values, and faster for hundreds of bytes. */
uint64_t hash_wide(uint64_t hash, struct bytes bytes);

/* CRC-32C (Castagnoli, reflected polynomial 0x82f63b78), as in iSCSI (RFC 3720) and in etcd's
 * hashes. Uses the processor's instruction where the build allows it to be detected, and a table
 * elsewhere. */

/* Continues `crc`, the result of an earlier call. Start with 0. */
uint32_t crc32c(uint32_t crc, struct bytes bytes);

/* A small seeded pseudo-random generator (xoshiro256**, seeded by splitmix64). A copy of the state
 * produces the same sequence. */

struct prng {
    uint64_t state[4];
};

struct prng prng_seed(uint64_t seed);
uint64_t prng_next(struct prng *prng);
/* Uniform in [0, bound); bound > 0. */
uint64_t prng_below(struct prng *prng, uint64_t bound);

#endif
