/* Remembers who has last granted or renewed each lease at this member. A move of a key prefix asks
 * for that, because only a client that renews through a proxy keeps its lease afterwards.
 *
 * Renewals can be minutes apart, so they are noted all the time, not only after a mover has asked.
 * A missing entry is safe: the mover then has no evidence for that lease (migrate/shard/holders.c).
 */
#ifndef SYNOD_FRONT_SERVER_LEASE_USES_H
#define SYNOD_FRONT_SERVER_LEASE_USES_H

#include "base/base.h"

struct call;
struct front;

struct lease_use {
    struct id_node lease;
    struct list link;
    uint64_t at_ms;
    bool renewal;  /* or else a grant */
    bool proxied;  /* it came through a proxy */
    bool at_etcd;  /* the lease is etcd's, and a proxy with --from-etcd has reported it */
    uint16_t size; /* of `origin`, which is the proxy's prefix, or else the client's host */
    uint8_t origin[];
};

struct lease_uses {
    struct id_tree by_lease;
    struct list all; /* of struct lease_use; the first is the next to be checked for expiry */
};

/* Call it after the grant or renewal has succeeded. */
void lease_uses_note(const struct call *call, int64_t lease, bool renewal);
/* A proxy that will switch to this cluster has forwarded a grant or a renewal to etcd. */
void lease_uses_note_at_etcd(struct front *front, int64_t lease);
void lease_uses_release(struct front *front, struct lease_uses *uses);

#endif
