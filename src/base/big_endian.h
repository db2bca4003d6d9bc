/* Numbers with their highest byte first: in keys, where the order of bytes is that of numbers. */
#ifndef SYNOD_BASE_BIG_ENDIAN_H
#define SYNOD_BASE_BIG_ENDIAN_H

#include "base/bytes.h"

static inline uint64_t load_be64(const uint8_t *at)
{
    return __builtin_bswap64(load_u64(at));
}

static inline void store_be64(uint8_t *at, uint64_t value)
{
    store_u64(at, __builtin_bswap64(value));
}

#endif
