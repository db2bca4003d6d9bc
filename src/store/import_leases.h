/* The lease IDs that record the state of an import. Such a lease has no keys, so it changes no
 * revision. The state machine treats it like any other lease. Front ends let only root grant or
 * revoke it, and leave it out of lists and counts. */
#ifndef SYNOD_STORE_IMPORT_LEASES_H
#define SYNOD_STORE_IMPORT_LEASES_H

#include "store/store.h"

enum import_record {
    IMPORT_ETCD_UNFINISHED,
    IMPORT_ZOOKEEPER_UNFINISHED,
    IMPORT_CONSUL_UNFINISHED,
    IMPORT_FINISHED,
    IMPORT_RECORDS,
};

/* The slots of IMPORT_FINISHED. */
enum {
    FINISHED_ETCD,
    FINISHED_ZOOKEEPER,
    FINISHED_CONSUL_FIRST,
    FINISHED_CONSUL_LAST
};

/* Each record has several IDs, for imports of different paths or prefixes. */
#define IMPORT_SLOTS 4u
/* 8073796e6f640000. It is negative, so neither Synod nor etcd ever chooses it for a client. */
#define IMPORT_LEASE_FIRST (INT64_MIN + INT64_C(0x73796e6f640000))

static inline int64_t import_lease(enum import_record record, uint32_t slot)
{
    return IMPORT_LEASE_FIRST + (int64_t)record * IMPORT_SLOTS + slot;
}

static inline bool lease_is_reserved(int64_t id)
{
    return id >= IMPORT_LEASE_FIRST && id < import_lease(IMPORT_RECORDS, 0);
}

/* The ID of a lease of this record; 0 if there is none. */
static inline int64_t store_import_lease(const struct store *store, enum import_record record)
{
    struct lease_info lease;
    for (uint32_t slot = 0; slot < IMPORT_SLOTS; slot++) {
        if (store_lease_get(store, import_lease(record, slot), &lease))
            return lease.id;
    }
    return 0;
}

/* The number of leases, without the reserved ones. */
static inline uint64_t store_client_leases(const struct store *store)
{
    struct lease_info lease;
    uint64_t count = store_leases(store);
    for (int64_t id = IMPORT_LEASE_FIRST; lease_is_reserved(id); id++)
        count -= store_lease_get(store, id, &lease);
    return count;
}

#endif
