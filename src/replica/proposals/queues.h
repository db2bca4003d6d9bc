/* The queues of fair admission. While the pipeline is full, a client's encoded writes wait in the
 * queue of its connection. They leave by fair queueing on bytes: among the accounts that have
 * queued writes, and then among each account's connections. So a small client waits for the batches
 * in flight, but not for a flood's backlog, and a lone writer gets everything.
 *
 * Invariant: the writes of one connection leave in the order in which they arrived. A write that is
 * refused, cancelled or timed out here never enters the log. */
#ifndef SYNOD_REPLICA_PROPOSALS_QUEUES_H
#define SYNOD_REPLICA_PROPOSALS_QUEUES_H

#include "replica/request.h"

/* What a batch must know about commands that were submitted together. */
struct write_summary {
    uint64_t saved;  /* bytes that compression took out */
    uint64_t copies; /* operation_copies() */
    uint32_t count;
    uint32_t writes; /* the commands that change client data */
    bool timed;      /* a TICK must precede them in their batch */
    bool large;      /* they must start a batch */
};

struct queued_write {
    struct list link;     /* in its queue */
    struct list by_age;   /* in write_queues.by_age */
    struct list requests; /* empty: all were cancelled, and the write is dropped when it is met */
    struct flow *queue;
    uint64_t arrived_ns;
    struct write_summary summary;
    size_t size;
    uint8_t data[];
};

/* An account, whose children are queues; a queue, whose children are writes; or the root. */
struct flow {
    struct heap_item turn; /* in its parent's `by_turn` */
    struct heap_item rank; /* in its parent's `by_size` */
    struct flow *parent;
    struct list writes;  /* of a queue, oldest first */
    struct heap by_turn; /* its child flows, by the virtual time at which their next write ends */
    struct heap by_size; /* the same flows, the largest first */
    uint64_t id;
    uint64_t bytes;
    uint64_t clock; /* virtual time: the bytes that each child would have sent with equal shares */
    uint64_t start; /* of its next write, on its parent's clock */
};

struct write_queues {
    struct flow root; /* its `bytes` are the total */
    struct map accounts;
    struct map connections;
    struct list by_age;  /* all writes, oldest first */
    struct list evicted; /* requests that have yet to fail with BUSY */
    struct map evictees; /* their connections */
};

void queues_init(struct write_queues *q, struct mem *mem);
/* No write may be left; see queues_expire. */
void queues_release(struct write_queues *q);

/* May a write go straight to a batch, without overtaking one that is here? */
static inline bool queues_idle(const struct write_queues *q)
{
    return q->root.bytes == 0 && q->evictees.count == 0;
}

/* Copies the encoded commands. The caller adds their requests to the result. */
struct queued_write *queues_add(struct write_queues *q, struct sender sender, struct bytes encoded,
                                const struct write_summary *summary, uint64_t now);
/* The write whose turn it is, or NULL. It stays queued until queues_take. */
struct queued_write *queues_next(struct write_queues *q);
/* Frees the result of queues_next, whose requests have been moved to a batch. */
void queues_take(struct write_queues *q, struct queued_write *write);

/* Frees space for about `size` bytes from `sender`: drops the newest write in the longest queue of
 * the largest account. False if the sender has about half as much queued, or more. The dropped
 * write's requests fail in the next queues_expire, so that no callback runs inside another client's
 * call.
 */
bool queues_evict(struct write_queues *q, struct sender sender, uint64_t size);
/* True until the sender has been told of an eviction. Its later writes must be refused too, or one
 * could be applied after a gap. */
bool queues_refuses(const struct write_queues *q, struct sender sender);

/* Fails the evicted requests, and those whose deadline is at or before `now`. */
void queues_expire(struct replica *replica, struct write_queues *q, uint64_t now);
uint64_t queues_wake(const struct replica *replica, const struct write_queues *q);
void queues_check(const struct write_queues *q);

#endif
