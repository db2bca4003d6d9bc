/* Waiting for a lock, an election or a barrier on one member. Waiting is never in the log: a wait
 * submits its command, and is then decided by the state that this member applies. Front ends and
 * the simulator use the same calls.
 *
 * Safety: a lock is granted only after the wait's own command was applied, while its key exists
 * with its token, and on a state that is known to be recent (locks_tolerance). */
#ifndef SYNOD_SERVICE_LOCK_LOCAL_LOCKS_H
#define SYNOD_SERVICE_LOCK_LOCAL_LOCKS_H

#include "replica/request.h"
#include "service/lock/keys.h"

#define WAIT_FOREVER UINT64_MAX

struct locks;
struct wait;

/* Asks its owner to run soon. It may be called while a command is applied, so it must only schedule
 * work. */
struct wakeup {
    void (*call)(void *owner);
    void *owner;
};

/* The local part of locks on this member. Its waits use at most about local_config.wait_bytes. It
 * reports events from its tick, and WAIT_FAILED when the replica stops. Every wait must be ended
 * before the replica is closed. A key that was not withdrawn by then stays until its lease
 * expires. */
struct locks *locks_of(const struct replica *replica);
/* False if nothing remains to be done or reported for the current state. */
bool locks_busy(const struct locks *locks);
/* The greatest age, in nanoseconds, of a state on which a lock is granted now. */
uint64_t locks_tolerance(const struct locks *locks);

struct locks_counts {
    uint64_t waits; /* current */
    uint64_t granted;
    uint64_t delayed; /* times that a grant had to wait for a ReadIndex */
    uint64_t lost;
};
const struct locks_counts *locks_counts(const struct locks *locks);

enum wait_event {
    WAIT_QUEUED,  /* it must wait for other clients; reported once */
    WAIT_PROBE,   /* with `hold`: call wait_renew if the client is still alive */
    WAIT_GRANTED, /* it has the lock, or the phase is open; final without `hold` */
    /* These events are always final. */
    WAIT_GAVE_UP, /* timed out; a lock's key was withdrawn, but an arrival stays */
    WAIT_LOST,    /* its key was deleted or, with `hold`, its lease may have expired */
    WAIT_FAILED,  /* see status and refusal */
};

enum wait_step {
    STEP_LEASE,   /* its lease is being granted, or renewed for the first time */
    STEP_WAIT,    /* its command was submitted */
    STEP_CONFIRM, /* it has acquired the lock, and waits for a read round */
    STEP_HOLD,
    STEP_LEAVE, /* it has timed out, and its key is being withdrawn */
    STEP_OVER,  /* it has had its final event */
};

/* Borrowed until wait_end. */
struct wait_state {
    struct command command; /* as passed to wait_begin */
    struct bytes key;
    enum wait_step step;
    enum status status;
    enum refusal refusal;
    int64_t revision; /* after its command was applied */
    int64_t token;    /* of a lock; 0: it has no key */
    bool at_once;     /* the lock was free */
    uint32_t others;  /* keys ahead in the queue, or parties that have arrived */
    uint64_t phase;   /* the barrier's current phase */
};

struct wait_spec {
    const struct command *command; /* a checked LOCK or ARRIVE, with its principal; copied */
    uint64_t limit_ns;             /* how long it may wait for others, or WAIT_FOREVER */
    int64_t grant_ttl;             /* LOCK: if not 0, first grant its lease for this many seconds */
    bool hold;                     /* LOCK: renew the lease here, and report a loss of the lock */
    struct sender sender;
    void *owner;
    /* May call wait_renew and wait_end. */
    void (*on_event)(void *owner, enum wait_event event, const struct wait_state *state);
};

/* Returns NULL if the memory for waits is used up, or the replica has stopped. */
struct wait *wait_begin(struct locks *locks, const struct wait_spec *spec);
/* Renews the lease of a wait with `hold`. Call it after WAIT_PROBE, when the client has shown that
 * it is alive. */
void wait_renew(struct wait *wait);
/* Must be called once for each wait, at any time. No event follows. With `withdraw`, the lock's key
 * is deleted, even if its command is still in flight, unless another call has requested the same
 * key. */
void wait_end(struct wait *wait, bool withdraw);

/* Observes an election: it returns the leader's current value, each later value, and then the next
 * leader. Like a watcher, an observer is polled and has no queue. It may skip short-lived leaders,
 * but never returns an older one.
 *
 * Set `name` and `wakeup`, and zero the rest. If the client may have observed the election at
 * another member, start after a linearizable read. */
struct observer {
    struct bytes name; /* borrowed */
    struct wakeup wakeup;
    struct watcher *watcher;
    int64_t last_revision; /* the mod revision of the last value */
};

struct observation {
    struct kv leader; /* borrowed from the store */
    int64_t revision; /* at which it led with that value */
};

/* Returns the next observation, REFUSAL_KEY_NOT_FOUND if there is none yet, or
 * REFUSAL_QUEUE_TOO_LONG. In the first two cases, `wakeup` signals when to call again. */
enum refusal observer_next(struct observer *observer, struct store *store, struct arena *arena,
                           struct observation *ret_observation);
void observer_close(struct observer *observer, struct store *store);

#endif
