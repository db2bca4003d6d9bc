/* Measures the state machine's memory against the quota. Nothing here changes replicated state. */
#include "replica/storage/storage.h"

#define CEILING_MIN (UINT64_C(1) << 20) /* even if keys have taken everything */

void replica_set_quota(struct replica *r, uint64_t bytes)
{
    r->config.quota_bytes = bytes;
}

uint64_t quota_used(const struct replica *r)
{
    return store_size(machine_store(r->machine)) + machine_keyspaces_size(r->machine);
}

bool quota_exceeded(const struct replica *r, uint64_t tenths)
{
    uint64_t quota = r->config.quota_bytes;
    uint64_t used = quota_used(r);
    return quota != 0 && used > quota && used - quota > quota / 10 * tenths;
}

uint64_t quota_headroom(const struct replica *r)
{
    uint64_t quota = r->config.quota_bytes;
    if (quota == 0 || quota > INT64_MAX)
        return INT64_MAX;
    return quota / 10 + quota - min_u64(quota_used(r), quota);
}

/* While a compaction is pending, superseded versions do not count against the quota. They still
 * take memory: above 110% of the quota the compaction gets priority (compaction.c), and above 120%
 * writes are refused until it has freed enough. */
static uint64_t quota_counted(const struct replica *r)
{
    const struct store *store = machine_store(r->machine);
    uint64_t size = store_compacting(store) ? store_size_in_use(store) : store_size(store);
    return size + machine_keyspaces_size(r->machine);
}

bool quota_is_full(const struct replica *r, uint64_t cost)
{
    uint64_t quota = r->config.quota_bytes;
    return (quota != 0 && quota_counted(r) + cost >= quota) || quota_exceeded(r, 2);
}

bool quota_scarce(const struct replica *r)
{
    uint64_t quota = r->config.quota_bytes;
    return quota != 0 && store_compacting(machine_store(r->machine)) &&
           quota_used(r) >= quota / 8 * 7;
}

/* Small keys take up to five times as much in memory as in the file. */
bool quota_excludes_second(const struct replica *r, uint64_t file_size)
{
    uint64_t quota = r->config.quota_bytes;
    if (r->config.vacate_bytes != 0)
        return quota_used(r) >= r->config.vacate_bytes;
    uint64_t second = file_size < quota / 5 ? 5 * file_size : quota;
    return quota != 0 && quota_used(r) > max_u64(quota - second, quota / 16);
}

uint64_t quota_ceiling(const struct replica *r, unsigned keyspace)
{
    uint64_t part = r->config.quota_bytes / 8 * 7;
    uint64_t others = quota_counted(r) - keyspace_size(machine_keyspace(r->machine, keyspace));
    if (r->config.quota_bytes == 0)
        return 0;
    return others + CEILING_MIN < part ? part - others : CEILING_MIN;
}
