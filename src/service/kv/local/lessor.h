/* Renewing and querying leases. Renewals are not in the log: one member, the lessor, times all
 * leases on its own clock, and the others pass renewals and queries on to it. */
#ifndef SYNOD_SERVICE_KV_LOCAL_LESSOR_H
#define SYNOD_SERVICE_KV_LOCAL_LESSOR_H

#include "replica/request.h"
#include "service/kv/command.h"

/* Done with OK and a struct lease_result, whose `ttl` is 0 if the lease does not exist. */
void lease_renew(struct replica *replica, struct request *request, int64_t id);
/* The same without renewing. `ttl` is the time left, rounded down; -1 if there is no such lease. */
void lease_query(struct replica *replica, struct request *request, int64_t id);
/* The ids of all but the reserved leases, allocated in the arena, in the order in which they expire
 * as far as this member knows. Only the lessor knows of renewals. */
int64_t *lease_ids(struct replica *replica, struct arena *arena, uint32_t *ret_count);
/* The shortest TTL that a lease is granted, in seconds. */
int64_t lease_ttl_min(const struct replica *replica);

/* For metrics, since this member started. */
struct lease_counts {
    uint64_t revoked;
    uint64_t renewed;       /* while it was the lessor */
    uint64_t expired;       /* likewise */
    struct histogram ttl_s; /* of granted leases; first bucket 1 */
};

const struct lease_counts *lease_counts(const struct replica *replica);

#endif
