/* Numbers that hash_u64 puts into one cell of any table of up to 2^17: what somebody chooses who
 * wants to slow down a server. */
#ifndef SYNOD_TEST_BASE_SUPPORT_ALIKE_H
#define SYNOD_TEST_BASE_SUPPORT_ALIKE_H

#include "base/hash.h"
#include "base/status.h"

/* The next one after `number`, or the first after 0. The hash folds a product, which goes round in
 * a circle while its factor grows: it comes back to the same place after one of three distances. */
static inline uint64_t alike_after(uint64_t number)
{
    const uint64_t mask = UINT64_C(0x9e3779b97f4a7c15);
    const uint64_t distances[] = {0x27e0a0000, 0x4d1c80000, 0x74fd20000};
    uint64_t factor = number == 0 ? 0 : number ^ mask;
    for (int i = 0; i < 3; i++) {
        if ((hash_u64((factor + distances[i]) ^ mask) & ((1U << 17) - 1)) == 0)
            return (factor + distances[i]) ^ mask;
    }
    panic("hash_u64 is another function now");
}

#endif
