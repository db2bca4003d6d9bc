/* The local part of locks.
 *
 *     locks.c     the hooks; read rounds (batched ReadIndex) that bound the age of the state
 *     wait.c      one wait, from the grant of its lease to its withdrawal
 *     queue.c     the order of the waits for a lock; observers of elections */
#ifndef SYNOD_SERVICE_LOCK_LOCAL_INTERNAL_H
#define SYNOD_SERVICE_LOCK_LOCAL_INTERNAL_H

#include "service/kv/local/lessor.h"
#include "service/local/part.h"
#include "service/lock/local/locks.h"

/* Work that runs in the tick. Callbacks only wake a task, because they may be called while a
 * command is applied. */
struct task {
    struct list link; /* in locks.ready, locks.unconfirmed, or none */
    struct locks *locks;
    void (*run)(struct task *task);
};

struct locks {
    struct replica *replica;
    struct mem mem; /* counts the memory of this part */
    uint64_t bytes_max;
    bool stopped;
    struct arena scratch; /* of one task */
    struct list waits;
    struct list ready;
    uint64_t work;      /* done in this tick, in keys read */
    struct heap timers; /* of waits */
    struct id_tree queues;
    uint64_t seed; /* for hashing the names of queues */

    struct list unconfirmed; /* waits that can be granted once the state is confirmed */
    struct request round;    /* the read round */
    bool round_in_flight;
    bool round_needed; /* a wait was unconfirmed when the round began */
    uint64_t submitted_ns;
    uint64_t round_times_ns[2]; /* of the last two rounds */
    uint64_t fresh_ns;          /* every write that completed before this time is applied here */
    struct locks_counts counts;
};

struct wait {
    struct task task;
    struct list link;
    struct wait_spec spec;
    struct wait_state state;
    struct principal who;
    size_t size; /* of the allocation, which includes the copied bytes */
    bool queued; /* WAIT_QUEUED was reported */
    bool ended;
    bool withdraw;
    bool acquired; /* no other key blocks it; this never changes back */

    struct request request; /* in order: lease grant, command, withdrawal */
    bool busy;
    uint64_t submitted_ns;
    struct watcher *watcher; /* of the deletion of its own key */
    struct lock_queue *queue;
    struct heap_item queue_item; /* by token */
    struct heap_item timer;
    uint64_t give_up_ns;

    /* Only with `spec.hold`. */
    struct request renewal;
    bool renewing;
    uint64_t renewal_ns; /* when the last renewal began */
    uint64_t probe_ns;
    uint64_t lease_ns; /* the lease lives at least until then */
};

void task_init(struct task *task, struct locks *locks, void (*run)(struct task *task));
/* Schedules a struct task for the tick. */
void task_wake(void *task);
struct store *locks_store(const struct locks *locks);
/* A watcher that calls `wakeup` when it is ready. */
struct watcher *locks_watch(struct store *store, struct watch_spec spec, struct wakeup wakeup);
/* Returns whether the state is recent enough for a grant. If not, the wait is woken after a read
 * round. */
bool locks_confirms(struct wait *wait);

/* Reports WAIT_FAILED, unless the wait has had its final event. */
void wait_fail(struct wait *wait, enum status status);
void wait_free(struct wait *wait);

/* Sets `acquired` and `state.others`, or a failure. A wait that is blocked joins its queue, and is
 * woken when it may be able to acquire the lock. Its key must be in the store. */
void lock_queue_check(struct wait *wait);
/* Does nothing if the wait is in no queue. */
void lock_queue_leave(struct wait *wait);

#endif
