/* The local part of the Consul service: blocking queries, and this member's heartbeats. */
#ifndef SYNOD_SERVICE_CONSUL_LOCAL_CONSUL_H
#define SYNOD_SERVICE_CONSUL_LOCAL_CONSUL_H

#include "replica/request.h"
#include "service/consul/read.h"

/* What a blocking query waits for. */
struct consul_wait {
    enum consul_topic topic;
    struct bytes name; /* copied */
    bool prefix;       /* every name that begins with `name` */
    uint64_t index;    /* only changes with a higher index count */
    uint64_t until_ns; /* by replica_now */
};

/* Waits for a change that this member applies after the call, so read the state just before.
 * Completes with OK when there was one, when there may have been one (a snapshot was installed), or
 * when the time is over. The caller then reads again. Completes with BUSY if the waiting requests
 * would use more than local_config.wait_bytes, and with the status of replica_serving. */
void consul_wait(struct replica *replica, struct request *request, const struct consul_wait *wait);

struct consul_wait_counts {
    uint64_t waiting;
    uint64_t woken; /* by a change, since this member started */
};

struct consul_wait_counts consul_wait_counts(const struct replica *replica);

/* Passes every event to one observer; NULL: to none. It is called in the middle of a command, so it
 * may only take note. After a snapshot it gets CONSUL_TOPIC_ALL. */
void consul_observe(struct replica *replica,
                    void (*observer)(void *owner, const struct consul_event *event), void *owner);
/* The same for a second observer. Only this one also gets CONSUL_TOPIC_INSTANCE. */
void consul_observe_instances(struct replica *replica,
                              void (*observer)(void *owner, const struct consul_event *event),
                              void *owner);

/* From now on, keeps this member registered as a node with the service "consul".
 * Call it at most once. The arguments are copied. */
void consul_announce(struct replica *replica, struct bytes name, struct bytes address,
                     uint16_t port);

#endif
