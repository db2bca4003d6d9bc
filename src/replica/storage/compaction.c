/* Runs the store's compaction in slices (bounded steps) between loop iterations, so that requests
 * are not delayed. When memory is short, the slices grow, it overtakes backups, and reads and
 * snapshots that block it are cancelled. */
#include "replica/storage/storage.h"
#include "store/reader.h"

#define STORE_WORK_BUDGET 2000
#define BOOST_SCARCE 8U /* a slice then takes a few milliseconds */
#define BOOST_OVERDRAWN 64U
#define KEPT_BASE                                                                                  \
    (UINT64_C(768) * 1024 * 1024) /* of the RAM that is recommended beside the store */

struct compaction {
    uint64_t began_ns; /* 0: none is in progress */
    uint64_t ceiling;  /* for the store and what overtaken backups keep; 0: none was overtaken */
};

void compaction_init(struct replica *r)
{
    r->compaction = arena_zero(&r->parts, sizeof *r->compaction);
}

void compaction_on_applied(struct replica *r)
{
    /* Each hash reads the whole store. etcd also has none for compactions from before its start. */
    if (!r->ready)
        store_skip_compaction_hash(machine_store(r->machine));
    /* The loop does not run during replay, and the log may hold more versions than fit in memory.
     */
    r->store_work = !r->booting || store_work(machine_store(r->machine), STORE_WORK_BUDGET);
}

/* The ceiling starts from the memory in use, because a store can be far above its quota. */
static void overtake_backups(struct replica *r, struct store *store)
{
    uint64_t quota = r->config.quota_bytes;
    if (store_overtake_backups(store) > 0 && store_kept_size(store) == 0)
        r->compaction->ceiling = quota_used(r) + min_u64(quota / 2, quota / 10 + KEPT_BASE);
}

static void bound_backups(struct replica *r, struct store *store)
{
    if (store_kept_size(store) == 0 ||
        quota_used(r) + store_kept_size(store) <= r->compaction->ceiling)
        return;
    store_cancel_backups(store);
    replica_log(r, LOG_WARN,
                "cancelled a backup because the overwritten data that it had yet to read took too "
                "much memory: read backups faster, or raise --quota-backend-bytes");
}

/* Refusing writes would not be enough, because they also arrive through other members. */
void compaction_prioritize(struct replica *r)
{
    struct store *store = machine_store(r->machine);
    bound_backups(r, store);
    if (!store_compacting(store))
        return;
    bool overdrawn = quota_exceeded(r, 1);
    store_work_boost(store, overdrawn ? BOOST_OVERDRAWN : quota_scarce(r) ? BOOST_SCARCE : 1);
    if (quota_exceeded(r, 0) && store_cancel_readers(store) > 0)
        replica_log(r, LOG_WARN,
                    "cancelled reads that blocked a compaction while the store was over its "
                    "quota: look for slow clients, or raise --quota-backend-bytes");
    if (overdrawn)
        overtake_backups(r, store);
    if (overdrawn && store_work_blocked(store))
        snapshots_postpone(r);
    r->store_work |= !store_work_blocked(store); /* what blocked it may have ended */
}

void compaction_tick(struct replica *r)
{
    if (!r->store_work)
        return;
    struct store *store = machine_store(r->machine);
    if (!store_compacting(store)) {
        r->store_work = false;
        r->compaction->began_ns = 0;
        return;
    }
    uint64_t began = replica_now(r);
    if (r->compaction->began_ns == 0)
        r->compaction->began_ns = began;
    r->store_work = store_work(store, STORE_WORK_BUDGET);
    uint64_t now = replica_now(r);
    histogram_add(&r->counts.compact_slice_ns, SHORT_FIRST_NS, now - began);
    if (store_compacting(store))
        return;
    histogram_add(&r->counts.compact_ns, LONG_FIRST_NS, now - r->compaction->began_ns);
    r->counts.compacted_ms = r->world->ops->wall_ms(r->world);
    r->compaction->began_ns = 0;
}

uint64_t compaction_wake(const struct replica *r)
{
    return r->store_work ? replica_now(r) + MILLISECOND : TIME_NEVER;
}
