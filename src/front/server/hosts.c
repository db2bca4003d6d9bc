/* The table of client hosts, and the reserves of shared resources (hosts.h). */
#include "front/server/call.h"

#define MIB (UINT64_C(1024) * 1024)
#define RESERVE_PART 16U /* of a limit */
#define HOST_PART 4U     /* of a reserve */
#define SWEEP_MIN 64U

/* ZooKeeper's limit and its reserve stay below the 512 MiB at which service/znode/local refuses
 * everybody. A limit of 0 depends on the machine. */
static const struct {
    const char *name;
    uint64_t limit;
} resources[RESOURCES] = {
    [RESOURCE_CONNECTIONS] = {"connections", 0},
    [RESOURCE_CALLS] = {"calls", FRONT_CALLS_MAX},
    [RESOURCE_WATCHES] = {"watches", 1000000},
    [RESOURCE_PATTERNS] = {"redis-patterns", 1024},
    [RESOURCE_ZNODE_WATCHES] = {"zookeeper-watch-bytes", 472 * MIB},
    [RESOURCE_QUERIES] = {"consul-query-bytes", 0},
};

const char *resource_name(enum resource resource)
{
    return resources[resource].name;
}

static void divide(struct hosts *hosts, enum resource resource, uint64_t all)
{
    hosts->reserves[resource] = all / RESERVE_PART;
    hosts->limits[resource] = all - all / RESERVE_PART;
}

void hosts_init(struct hosts *hosts, struct mem *mem, uint32_t connections_max,
                uint64_t query_bytes_max)
{
    hosts->mem = mem;
    list_init(&hosts->all);
    map_init(&hosts->by_hash, mem);
    for (enum resource resource = 0; resource < RESOURCES; resource++) {
        hosts->limits[resource] = resources[resource].limit;
        hosts->reserves[resource] = resources[resource].limit / RESERVE_PART;
    }
    divide(hosts, RESOURCE_CONNECTIONS, connections_max);
    divide(hosts, RESOURCE_QUERIES, query_bytes_max);
}

static void host_free(struct host *host)
{
    (void)map_take(&host->hosts->by_hash, host->hash);
    list_remove(&host->link);
    mem_free(host->hosts->mem, host, sizeof *host);
}

void hosts_release(struct hosts *hosts)
{
    list_each (at, &hosts->all)
        host_free(container_of(at, struct host, link));
    map_release(&hosts->by_hash);
}

static void hosts_sweep(struct hosts *hosts)
{
    list_each (at, &hosts->all) {
        struct host *host = container_of(at, struct host, link);
        if (host->holds == 0)
            host_free(host);
    }
    hosts->sweep_at = 2 * hosts->by_hash.count + SWEEP_MIN;
}

struct host *host_open(struct hosts *hosts, struct bytes name)
{
    uint64_t hash = hash_bytes(0, name);
    struct host *host = map_get(&hosts->by_hash, hash);
    if (host != NULL)
        return host_hold(host);
    if (hosts->by_hash.count >= hosts->sweep_at)
        hosts_sweep(hosts);
    host = mem_zero(hosts->mem, sizeof *host);
    host->hosts = hosts;
    host->hash = hash;
    (void)bytes_copy((uint8_t *)host->name, bytes_take(&name, sizeof host->name - 1));
    list_push(&hosts->all, &host->link);
    map_put(&hosts->by_hash, hash, host);
    return host_hold(host);
}

const struct host *hosts_largest(const struct hosts *hosts, enum resource resource)
{
    const struct host *largest = NULL;
    for (struct list *at = hosts->all.next; at != &hosts->all; at = at->next) {
        const struct host *host = container_of(at, struct host, link);
        if (host->held[resource] > (largest != NULL ? largest->held[resource] : 0))
            largest = host;
    }
    return largest;
}

bool host_admits_to_reserve(const struct host *host, enum resource resource, uint64_t amount,
                            bool of_operator)
{
    const struct hosts *hosts = host->hosts;
    uint64_t share = (hosts->reserves[resource] + HOST_PART - 1) / HOST_PART;
    uint64_t end = hosts->limits[resource] + hosts->reserves[resource];
    uint64_t total = hosts_total(hosts, resource) + amount;
    return of_operator ? total <= end + share
                       : total <= end && host->held[resource] + amount <= share;
}

/* --- Calls ------------------------------------------------------------------------------------ */

bool call_take_shared(struct call *call, enum resource resource, uint32_t amount)
{
    const struct front_session *session = call->stream.session;
    ensure(call->shared_held == 0 || call->shared == resource);
    if (!host_admits(session->host, resource, amount, session->of_operator)) {
        call_log_limit(call, limit_of_resource(resource));
        return false;
    }
    host_add(session->host, resource, amount);
    call->shared = resource;
    call->shared_held += amount;
    return true;
}

void call_return_shared(struct call *call, uint32_t amount)
{
    ensure(amount <= call->shared_held);
    call->shared_held -= amount;
    host_subtract(call->stream.session->host, call->shared, amount);
}
