/* Recognizes the key with which a client holds a lock, leads an election, or waits for either. */
#ifndef SYNOD_MIGRATE_LOCK_KEY_H
#define SYNOD_MIGRATE_LOCK_KEY_H

#include "base/base.h"

#include <inttypes.h>
#include <stdio.h>

/* etcd's clients and Synod name it NAME/LEASE, with the ID of its lease in hexadecimal. */
static inline bool key_is_of_lock(struct bytes key, int64_t lease)
{
    char text[sizeof "/-8000000000000000"];
    uint64_t magnitude = lease < 0 ? -(uint64_t)lease : (uint64_t)lease;
    size_t size =
        (size_t)snprintf(text, sizeof text, "/%s%" PRIx64, lease < 0 ? "-" : "", magnitude);
    return lease != 0 && key.size >= size && bytes_is(bytes_from(key, key.size - size), text);
}

#endif
