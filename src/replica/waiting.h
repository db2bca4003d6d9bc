/* Who waits for streams at this member. Fronts use streams.h; see waiting.c. */
#ifndef SYNOD_REPLICA_WAITING_H
#define SYNOD_REPLICA_WAITING_H

#include "replica/streams.h"

struct waiting {
    struct id_tree watches; /* by the hash of a name */
    struct list touched;    /* watches whose stream has changed, or that nobody needs any more */
    struct list lines;      /* all of them, */
    struct list restless;   /* and those to be looked at in the next turn */
    struct heap returns;    /* lines, by when a hold is over */
    struct heap deadlines;  /* blocked waiters */
    struct list patterns;   /* subscriptions */
};

void waiting_init(struct replica *r);
/* Ends every wait, and frees all. No read and no write is under way any more. */
void waiting_stop(struct replica *r);
/* The machine's events; `owner` is the replica. */
void waiting_on_stream(void *owner, struct bytes name);
uint64_t waiting_on_broadcast(void *owner, struct bytes channel, struct bytes payload);
/* Any stream may have changed: a snapshot has replaced the state. */
void waiting_look_again(struct replica *r);
/* For replica_cancel. */
void waiting_cancel(struct waiter *waiter);
void waiting_tick(struct replica *r, uint64_t now);
uint64_t waiting_wake(const struct replica *r);

#endif
