/* Observers of an election: the leader's value now, each new value of it, and then the next leader.
 * Like a watcher, an observer is pulled and nothing is queued for it.
 *
 * Invariant: it may skip leaders that were brief, but never goes back. */
#ifndef SYNOD_LOCKS_OBSERVER_H
#define SYNOD_LOCKS_OBSERVER_H

#include "locks/locks.h"

/* Set the first two, and zero the rest. Who may have observed at another member before begins
 * behind a linearizable read. */
struct observer {
    struct bytes name; /* borrowed */
    struct wakeup wakeup;
    struct watcher *watcher;
    int64_t told; /* the mod revision of the last value */
};

struct observation {
    struct kv leader; /* borrowed from the store */
    int64_t revision; /* at which it led with that value */
};

/* One step. KEY_NOT_FOUND: nothing new. In that case, and after an observation, `wakeup` says when
 * to ask again. LINE_TOO_LONG. */
enum refusal observer_next(struct observer *observer, struct store *store, struct arena *arena,
                           struct observation *ret_seen);
void observer_close(struct observer *observer, struct store *store);

#endif
