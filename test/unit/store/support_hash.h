/* The hash of a whole store, to compare two of them. */
#ifndef SYNOD_TEST_SUPPORT_HASH_H
#define SYNOD_TEST_SUPPORT_HASH_H

#include "store/store.h"
#include "test.h"

/* At the revision, 0: the newest. It must not be compacted. */
static inline uint32_t hash_at_once(const struct store *store, int64_t revision)
{
    struct store_hasher hasher;
    assert_int_equal(store_hash_begin(store, revision, &hasher), REFUSAL_NONE);
    assert_int_equal(store_hash_next(store, &hasher, UINT64_MAX), REFUSAL_NONE);
    assert_true(hasher.done);
    return hasher.crc;
}

#endif
