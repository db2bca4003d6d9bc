/* What each client host holds of the resources that all clients share.
 *
 * A resource has a limit, which one host may use up alone, and a reserve beyond it. Only a host
 * that holds at most a quarter of the reserve may use the reserve. The operator's connections may
 * exceed both by another quarter of the reserve, whatever their host holds.
 *
 * Only the core thread opens and lists hosts. Any I/O thread may count, so each can overshoot a
 * limit by one request. */
#ifndef SYNOD_FRONT_SERVER_HOSTS_H
#define SYNOD_FRONT_SERVER_HOSTS_H

#include "base/base.h"

#include <stdatomic.h>

enum resource {
    RESOURCE_CONNECTIONS,
    RESOURCE_CALLS,
    RESOURCE_WATCHES,
    RESOURCE_PATTERNS,      /* Redis's pattern subscriptions */
    RESOURCE_ZNODE_WATCHES, /* in bytes */
    RESOURCE_QUERIES,       /* Consul's blocking queries, in bytes */
    RESOURCES,
};

struct host {
    struct hosts *hosts;
    struct list link;
    uint64_t hash;          /* of `name` */
    _Atomic uint32_t holds; /* by sockets and sessions; at 0, the core may free it */
    _Atomic uint64_t held[RESOURCES];
    _Atomic uint64_t input_bytes; /* of the input budget */
    char name[64];                /* its address */
};

struct hosts {
    struct mem *mem;
    struct list all;
    struct map by_hash;
    size_t sweep_at; /* unused hosts are freed when there are this many hosts */
    uint64_t limits[RESOURCES];
    uint64_t reserves[RESOURCES];
    _Atomic uint64_t totals[RESOURCES];
};

/* Both maxima include their reserves. */
void hosts_init(struct hosts *hosts, struct mem *mem, uint32_t connections_max,
                uint64_t query_bytes_max);
void hosts_release(struct hosts *hosts);
/* Finds or adds a host, and holds it. */
struct host *host_open(struct hosts *hosts, struct bytes name);
/* The host that holds the most of a resource; NULL if none holds any. */
const struct host *hosts_largest(const struct hosts *hosts, enum resource resource);
const char *resource_name(enum resource resource);
/* For host_admits: decides beyond the limit. */
bool host_admits_to_reserve(const struct host *host, enum resource resource, uint64_t amount,
                            bool of_operator);

static inline struct host *host_hold(struct host *host)
{
    atomic_fetch_add(&host->holds, 1);
    return host;
}

static inline void host_drop(struct host *host)
{
    atomic_fetch_sub(&host->holds, 1);
}

static inline uint64_t hosts_total(const struct hosts *hosts, enum resource resource)
{
    return atomic_load_explicit(&hosts->totals[resource], memory_order_relaxed);
}

/* May the host have `amount` more? */
static inline bool host_admits(const struct host *host, enum resource resource, uint64_t amount,
                               bool of_operator)
{
    return hosts_total(host->hosts, resource) + amount <= host->hosts->limits[resource] ||
           host_admits_to_reserve(host, resource, amount, of_operator);
}

static inline void host_add(struct host *host, enum resource resource, uint64_t amount)
{
    atomic_fetch_add_explicit(&host->held[resource], amount, memory_order_relaxed);
    atomic_fetch_add_explicit(&host->hosts->totals[resource], amount, memory_order_relaxed);
}

static inline void host_subtract(struct host *host, enum resource resource, uint64_t amount)
{
    atomic_fetch_sub_explicit(&host->held[resource], amount, memory_order_relaxed);
    atomic_fetch_sub_explicit(&host->hosts->totals[resource], amount, memory_order_relaxed);
}

#endif
