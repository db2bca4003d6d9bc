/* The local part of leases.
 *
 *     timers.c     one timer for each lease; expiry and checkpoints
 *     renewals.c   renewals and queries, at the lessor or on the way to it
 *     lessor.c     the hooks
 *
 * The lessor is the one member that expires leases. It claims that role with a command in the log,
 * and is normally the leader. Every member has a timer for every lease. A new lessor restarts them
 * all, so no lease expires early because the lessor changed. When a timer expires, the lessor
 * proposes the expiry and names its claim in the command. The machine ignores that command if
 * another claim has won since. The timers run on service time, which stops while no client could
 * renew: an expiry that was proposed during an outage would be committed after it.
 *
 * Safety: a renewal counts only after a read round (a batched ReadIndex) has shown that this member
 * is still the lessor. A lease is gone only when the log says so, because a lessor that was paused
 * may find expired timers that its successor has restarted.
 *
 * With checkpoints, the lessor logs the remaining time of leases that were not renewed for an
 * interval, and a new lessor starts from that. No renewal is acknowledged while a checkpoint of the
 * lease is in the log or in flight. The renewal first clears it through the log, which gives the
 * lease a new generation and so voids every checkpoint in flight. */
#ifndef SYNOD_SERVICE_KV_LOCAL_INTERNAL_H
#define SYNOD_SERVICE_KV_LOCAL_INTERNAL_H

#include "service/kv/local/lessor.h"
#include "service/local/part.h"

struct lease_timer {
    struct id_node lease;
    struct heap_item due;
    int64_t ttl;
    uint64_t generation;
    struct list checkpoint_link;
    uint64_t checkpoint_ns; /* when the next checkpoint is due */
    uint64_t clear_ns;      /* clearing the checkpoint is not proposed again before */
    int64_t remaining;      /* according to the log; 0: no checkpoint */
    bool checkpointed;      /* a checkpoint of this generation was proposed or applied */
    bool expiring;          /* its expiry was proposed: it cannot be renewed any more */
};

struct lessor {
    struct replica *replica;
    struct mem *mem;
    struct local_config config;
    struct lease_counts counts;

    struct id_tree timers;   /* by lease id */
    struct heap due;         /* the same, by deadline in service time; only valid on the lessor */
    struct list checkpoints; /* the same, in the order of their next checkpoint */
    uint64_t checkpoint_ns;  /* no checkpoint is proposed before */
    uint64_t expire_ns;      /* no expiry is proposed before */
    bool held;               /* no lease expires: keys are still moving in from another cluster */

    struct list asks; /* renewals and queries that wait to be dispatched */
    struct list sent; /* those that the lessor has yet to answer, in the order of their ids */
    uint64_t ask_salt;
    uint32_t ask_number;
    uint64_t ask_retry_ns; /* none is dispatched before */
    uint64_t ask_again_ns; /* all are repeated then, because messages may be lost */
    uint32_t remote_count; /* asks of other members that are pending here */
};

static inline struct lessor *lessor_of(const struct replica *replica)
{
    return local_state(replica, SERVICE_LEASE);
}

/* timers.c */
/* Replaces all timers with new ones for the leases of the current machine, and follows it. */
void timers_adopt(struct lessor *l);
void timers_clear(struct lessor *l);
/* NULL if there is no such lease. */
struct lease_timer *timer_find(const struct lessor *l, int64_t lease);
void timer_restart(struct lessor *l, struct lease_timer *timer);
void timers_restart(struct lessor *l);
void checkpoint_clear(struct lessor *l, struct lease_timer *timer);
void timers_tick(struct lessor *l, uint64_t now);
uint64_t timers_deadline(const struct lessor *l);

/* renewals.c */
/* Dispatches every pending ask again, under a new id. */
void asks_reset(struct lessor *l);
void asks_on_message(void *state, uint16_t from, bool is_answer, struct bytes body);
void asks_tick(struct lessor *l, uint64_t now);
uint64_t asks_deadline(const struct lessor *l);

#endif
