/* Resolves the host name of a probe on a thread of its own.
 *
 * Clients choose these names, so a lookup may hang. In libuv's pool it would delay password
 * hashing, the lookups of peers, and the member's shutdown. The caller bounds the number of
 * lookups. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_LOOKUP_H
#define SYNOD_FRONT_CONSUL_PROBE_LOOKUP_H

#include "net/net.h"

struct lookup;

struct lookup_result {
    const char *problem; /* static text; NULL: there is at least one address */
    bool own_fault;      /* the problem is this member's lack of memory, threads or descriptors */
    uint32_t count;
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX];
};

/* Calls `done` exactly once, on the loop and never from inside a call to this module. */
struct lookup *lookup_start(uv_loop_t *loop, const struct net_address *address,
                            void (*done)(void *owner, const struct lookup_result *result),
                            void *owner);
/* Makes `done` come without waiting for the thread, which ends by itself. */
void lookup_abandon(struct lookup *lookup);

#endif
