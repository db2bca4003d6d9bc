/* What the files of this folder share.
 *
 *     locks.c     the turn; how recent this member's state is
 *     wait.c      one wait, from its lease to its withdrawal
 *     line.c      whose turn it is, and who leads an election */
#ifndef SYNOD_SERVICE_LOCK_LOCAL_INTERNAL_H
#define SYNOD_SERVICE_LOCK_LOCAL_INTERNAL_H

#include "service/kv/local/lessor.h"
#include "service/local/part.h"
#include "service/lock/local/locks.h"

/* Something that runs in the turn when it was woken: callbacks do no more than wake it. */
struct task {
    struct list link; /* in locks.ready, locks.unconfirmed, or none */
    struct locks *locks;
    void (*run)(struct task *task);
};

struct locks {
    struct replica *replica;
    struct mem mem; /* counts what the locks take */
    uint64_t bytes_max;
    bool stopped;
    struct arena scratch; /* of one task */
    struct list waits;
    struct list ready;
    uint64_t work;      /* of this turn, in keys that were read */
    struct heap timers; /* of waits */
    struct id_tree lines;
    uint64_t seed; /* of their hashes */

    struct list unconfirmed; /* waits whose turn has come on a state that may be old */
    struct request round;    /* of reads */
    bool asking;
    bool round_needed; /* somebody was unconfirmed when it was asked for */
    uint64_t asked_ns;
    uint64_t took_ns[2]; /* the last two rounds */
    uint64_t fresh_ns;   /* all that was complete then is applied here */
    struct locks_counts counts;
};

struct wait {
    struct task task;
    struct list link;
    struct wait_spec spec;
    struct wait_state state;
    struct principal who;
    size_t size; /* with the bytes behind it */
    bool queued; /* and was told so */
    bool ended;
    bool withdraw;
    bool acquired; /* nobody is in the way, and nobody ever will be again */

    struct request request; /* the lease, the command, the withdrawal: one after the other */
    bool busy;
    uint64_t asked_ns;
    struct watcher *watcher; /* of the deletion of its own key */
    struct line *line;
    struct heap_item place; /* there, by token */
    struct heap_item timer;
    uint64_t give_up_ns;

    /* Of a hold. */
    struct request renewal;
    bool renewing;
    uint64_t renewal_ns; /* when the last one was asked for */
    uint64_t probe_ns;
    uint64_t lease_ns; /* the lease lives at least until then */
};

void task_init(struct task *task, struct locks *locks, void (*run)(struct task *task));
/* Of a struct task. */
void task_wake(void *task);
struct store *locks_store(const struct locks *locks);
/* A watcher that calls `wakeup` when it is ready. */
struct watcher *locks_watch(struct store *store, struct watch_spec spec, struct wakeup wakeup);
/* Is the state recent enough for a grant? If not, the wait is woken after a read round. */
bool locks_confirms(struct wait *wait);

/* Reports the failure, unless the wait has had its last news. */
void wait_fail(struct wait *wait, enum status status);
void wait_free(struct wait *wait);

/* Sets wait->acquired and who is ahead, or a failure. If others are in the way, the wait is woken
 * when its turn may have come. Its key is in the store. */
void line_look(struct wait *wait);
/* Harmless if it stands in none. */
void line_leave(struct wait *wait);

#endif
