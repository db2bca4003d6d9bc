/* The commands of locks, elections and barriers, and their results (doc/services/locks.md). All
 * their state is keys that any client may read, watch and compare: see keys.h. */
#ifndef SYNOD_SERVICE_LOCK_COMMAND_H
#define SYNOD_SERVICE_LOCK_COMMAND_H

#include "machine/machine.h"

#define SERVICE_LOCK 7u

#define COMMAND_LOCK COMMAND_KIND(SERVICE_LOCK, 1)
#define COMMAND_ARRIVE COMMAND_KIND(SERVICE_LOCK, 2)
#define COMMAND_WITHDRAW COMMAND_KIND(SERVICE_LOCK, 3)

#define REFUSAL_LOCK_NAME REFUSAL(50)
#define REFUSAL_LOCK_MODE REFUSAL(51) /* the lease is already queued in another mode */
#define REFUSAL_QUEUE_TOO_LONG REFUSAL(52)
#define REFUSAL_ARRIVAL_INVALID REFUSAL(53)
#define REFUSAL_NO_BARRIER REFUSAL(54) /* the key of that name holds no phase */
#define REFUSAL_BARRIER_AHEAD REFUSAL(55)
#define REFUSAL_BARRIER_PARTIES REFUSAL(56)

/* The maximum size in bytes of the name of a lock, a barrier or a party. */
#define LOCK_NAME_MAX 1024u
/* These limits keep steps short: a wait queue is read, and a phase deleted, in one step. */
#define LOCK_QUEUE_MAX 20000u
#define BARRIER_PARTIES_MAX 10000u
/* The `shared_by` of a reader, which conflicts only with writers. */
#define LOCK_READERS UINT32_MAX

/* LOCK joins the wait queue of a lock or an election. The queue includes the holders. */
struct command_lock {
    struct bytes name;
    int64_t lease;
    uint32_t shared_by; /* the most holders at a time; 0: exclusive */
    bool try_only;      /* do not join the queue if it would have to wait */
    bool has_value;     /* if false, an existing key keeps its value */
    struct bytes value;
};

/* The result of all three commands. */
struct lock_result {
    int64_t token;  /* the create revision of its key; 0: `try_only` failed */
    uint32_t ahead; /* other keys in the wait queue */
    /* No other key blocks it. If its key already existed, younger keys are counted too. */
    bool acquired;
    bool withdrawn; /* WITHDRAW: the key was deleted */
    uint64_t phase; /* ARRIVE: the phase of the barrier afterwards */
};

/* WITHDRAW deletes the key of an abandoned LOCK. The member submits it in its own name, because the
 * caller may have lost its permissions. It does nothing if the key was put again: then another call
 * has used the same lease, and may have been granted the lock. */
struct command_withdraw {
    struct bytes key;
    int64_t token;
};

struct command_arrive {
    struct bytes name;
    struct bytes party;
    int64_t lease; /* 0: the arrival counts even if the party dies */
    uint32_t parties;
    uint64_t phase; /* from 1 */
};

#define LOCK_COMMAND(command) PAYLOAD_AS(struct command_lock, command)
#define LOCK_PAYLOAD(...) PAYLOAD_OF(struct command_lock, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_lock);
#define WITHDRAW_COMMAND(command) PAYLOAD_AS(struct command_withdraw, command)
#define WITHDRAW_PAYLOAD(...) PAYLOAD_OF(struct command_withdraw, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_withdraw);
#define ARRIVE_COMMAND(command) PAYLOAD_AS(struct command_arrive, command)
#define ARRIVE_PAYLOAD(...) PAYLOAD_OF(struct command_arrive, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_arrive);
#define LOCK_RESULT(result) PAYLOAD_AS(struct lock_result, result)
RESULT_PAYLOAD_FITS(struct lock_result);

#endif
