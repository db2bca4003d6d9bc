/* The clients of the tree, as a part of the replica. Fronts use replica/znodes.h. Nothing is there
 * until the first client connects. */
#ifndef SYNOD_REPLICA_ZNODE_PART_H
#define SYNOD_REPLICA_ZNODE_PART_H

#include "replica/znodes.h"

/* The machine's events; `owner` is the replica. */
void znodes_on_change(void *owner, const struct znode_change *change);
void znodes_on_unseated(void *owner, uint64_t session, bool ended);
/* Before a snapshot replaces the state: it has no single changes to tell to watches. The clients
 * come back, and find out by setting their watches again. */
void znodes_close_all(struct replica *r);
/* The same for good; frees all. */
void znodes_stop(struct replica *r);
void znodes_tick(struct replica *r, uint64_t now);
uint64_t znodes_wake(const struct replica *r);

#endif
