/* The Consul service's state that is local to this member, and not replicated: the blocking queries
 * that wait here (waiters), and the heartbeat that keeps this member registered in the catalog. */
#ifndef SYNOD_SERVICE_CONSUL_LOCAL_INTERNAL_H
#define SYNOD_SERVICE_CONSUL_LOCAL_INTERNAL_H

#include "service/consul/local/consul.h"
#include "service/local/part.h"

struct heartbeat;

struct consul_part {
    struct replica *replica;
    struct mem *mem;

    /* Ordered maps from a topic (a kind of record) and a name, or a prefix of names, to a
     * `struct subject *`: the waiters for a change of those records. */
    struct keyspace *exact;
    struct keyspace *prefixes;
    struct heap timeouts; /* of the waiters that are not ready */
    struct list ready;    /* requests that the next tick finishes */
    uint64_t arrivals;    /* orders equal timeouts */
    uint64_t bytes;       /* of waiters and subjects */
    uint64_t bytes_max;
    struct consul_wait_counts counts;

    /* Gets every change; see consul_observe. May be NULL. */
    void (*observer)(void *owner, const struct consul_event *event);
    void *observer_owner;
    void (*instance_observer)(void *owner, const struct consul_event *event);
    void *instance_observer_owner;
    struct heartbeat *heartbeat; /* NULL: this member does not serve the API */
};

static inline struct consul_part *consul_part_of(const struct replica *replica)
{
    return local_state(replica, SERVICE_CONSUL);
}

/* waiters.c */
void waiters_on_event(struct consul_part *part, const struct consul_event *event);
void waiters_tick(struct consul_part *part, uint64_t now);
uint64_t waiters_deadline(const struct consul_part *part);
void waiters_stop(struct consul_part *part);

/* heartbeat.c */
void heartbeat_tick(struct heartbeat *heartbeat, uint64_t now);
uint64_t heartbeat_deadline(const struct heartbeat *heartbeat);
/* Ends the heartbeats, if there are any. */
void heartbeat_free(struct consul_part *part);

#endif
