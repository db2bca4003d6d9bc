/* Waiting for a lock, an election or a barrier, at one member. It is never in the log: a wait
 * submits its command, and is answered from what this member applies. Fronts and the simulator run
 * the same code; it stands on replica/request.h as they do.
 *
 * Invariant: a lock is granted only behind the wait's own command, while its key is there with its
 * token, and on a state that is known to be recent (locks_tolerance). */
#ifndef SYNOD_SERVICE_LOCK_LOCAL_LOCKS_H
#define SYNOD_SERVICE_LOCK_LOCAL_LOCKS_H

#include "replica/request.h"
#include "service/lock/keys.h"

#define WAIT_FOREVER UINT64_MAX

struct locks;
struct wait;

/* Asks somebody to come back soon. It may be called while a command is applied: only take note. */
struct wakeup {
    void (*call)(void *owner);
    void *owner;
};

/* The local part of locks on this member. Its waits take about local_config.wait_bytes at most. All
 * news is reported from its tick. Every wait must be ended before the replica is closed; a place
 * that was not withdrawn by then stays until its lease expires. */
struct locks *locks_of(const struct replica *replica);
/* False if nothing remains to be done or reported for the current state. */
bool locks_busy(const struct locks *locks);
/* The greatest age, in nanoseconds, of a state on which a lock is granted now. */
uint64_t locks_tolerance(const struct locks *locks);

struct locks_counts {
    uint64_t waits; /* now */
    uint64_t granted;
    uint64_t delayed; /* times that a grant had to wait for a read round */
    uint64_t lost;
};
const struct locks_counts *locks_counts(const struct locks *locks);

enum wait_news {
    WAIT_QUEUED,  /* it has to wait for others; told once */
    WAIT_PROBE,   /* of a hold: is the client there? If so, wait_renew */
    WAIT_GRANTED, /* it holds, or the phase is open. The last news, but for a hold */
    /* These are always the last. */
    WAIT_GAVE_UP, /* its time is over. A place in a line was withdrawn; an arrival stays */
    WAIT_LOST,    /* its key is gone; or the lease of a hold may be */
    WAIT_FAILED,  /* see status and refusal */
};

enum wait_step {
    STEP_LEASE,   /* its lease is being granted, or renewed for the first time */
    STEP_WAIT,    /* its command was submitted */
    STEP_CONFIRM, /* its turn has come, and it waits for a read round */
    STEP_HOLD,
    STEP_LEAVE, /* its time is over, and its place is being withdrawn */
    STEP_OVER,  /* it has had its last news */
};

/* Borrowed until wait_end. */
struct wait_state {
    struct command command; /* as it was asked */
    struct bytes key;
    enum wait_step step;
    enum status status;
    enum refusal refusal;
    int64_t revision; /* behind its command */
    int64_t token;    /* of a lock; 0: it has no place */
    bool at_once;     /* the lock was free */
    uint32_t others;  /* keys ahead in the line; parties that have arrived */
    uint64_t phase;   /* that the barrier is in */
};

struct wait_spec {
    const struct command *command; /* a LOCK or ARRIVE that was checked, and who asks; copied */
    uint64_t limit_ns;             /* how long it may wait for others, or WAIT_FOREVER */
    int64_t grant_ttl;             /* LOCK: its lease is granted first, for so many seconds; or 0 */
    bool hold;                     /* LOCK: the lease is renewed here, and a loss is told */
    void *owner;
    /* May call wait_renew and wait_end. */
    void (*on_news)(void *owner, enum wait_news news, const struct wait_state *state);
};

/* NULL: too many wait here already, or the replica has stopped. */
struct wait *wait_begin(struct locks *locks, const struct wait_spec *spec);
/* The client of a hold has shown that it is alive. */
void wait_renew(struct wait *wait);
/* Once for each wait, at any time; no news follow. With `withdraw` its place in a line is given up,
 * also if its command is still on the way, unless another call has asked for it too. */
void wait_end(struct wait *wait, bool withdraw);

/* Observers of an election: the leader's value now, each new value of it, and then the next leader.
 * Like a watcher, an observer is pulled and nothing is queued for it.
 *
 * Invariant: it may skip leaders that were brief, but never goes back.
 *
 * Set the first two, and zero the rest. Who may have observed at another member before begins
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
