/*
 * Locks, elections and barriers in the simulator. Simulated members run the real
 * src/service/lock/local, as front ends do.
 *
 * - model.c: an independent implementation of the commands
 * - clients.c: clients that lock, campaign, observe or arrive, and that move, give up or die
 * - oracles.c: checks what clients are told against the reference model
 *
 * The oracles are:
 *
 * - holder: a client that is granted a lock holds it by the rules of its mode, with that token, at
 *   a recent revision that was current after it asked. So holders are compatible, and tokens
 *   increase. No other call's release or withdrawal deletes its key, and a Hold call ends before
 *   its lease does.
 * - turn: no client overtakes an earlier waiter. Once a member has applied the change that grants a
 *   lock, it notifies the waiter in that loop iteration, or waits only for a read round.
 * - leader: no candidate wins without a key. Observers see only leaders, in order, and miss no
 *   value.
 * - phase: no client passes a barrier before all parties have arrived. Then all waiters are
 *   notified.
 */
#ifndef SYNOD_SIM_LOCK_LOCK_H
#define SYNOD_SIM_LOCK_LOCK_H

#include "service/lock/local/locks.h"
#include "sim/workload_internal.h"

/* The prefix of all keys of these clients, and of no other keys. */
#define LOCK_NAME "a"

extern const struct workload_part lock_part;

void model_lock(struct truth *t, const struct command *command);

/* A summary of the keys under a name that exist at a revision and are older than a token. */
struct older {
    uint32_t count;
    bool exclusive;
    const struct truth_version *first;
    const struct truth_version *last;
};
struct older model_older(const struct truth *t, struct bytes name, int64_t token, int64_t revision);
bool model_holds(struct older older, uint32_t shared_by);
/* NULL if the key did not exist at that revision. */
const struct truth_version *model_key(const struct truth *t, struct bytes key, int64_t revision);
uint64_t model_phase(const struct truth_version *barrier);

enum subject {
    SUBJECT_LOCK,
    SUBJECT_ELECTION,
    SUBJECT_BARRIER,
};

/* One waiting call at one member. It may outlive its client's interest in it. */
struct attempt {
    struct list link;
    struct locker *locker;
    struct wait *wait;
    const struct wait_state *state; /* NULL until it is queued */
    uint32_t index;
    uint64_t complete; /* the highest slot that clients had seen when it began */
    uint64_t end_ns;   /* when its member notices that the client is gone */
    bool hold;
    bool granted;
};

struct locker {
    struct lockers *all;
    struct command command; /* its request; only lease and phase change */
    int64_t lease;          /* 0: none */
    uint64_t renew_ns;
    struct attempt *attempt; /* the one whose events it receives */
    struct bytes key;
    int64_t token; /* of the lock that it believes it holds; 0: none */
    int64_t since; /* the revision at which it was granted */
    int64_t taken; /* of its last key that a release or withdrawal deleted */
    bool releasing;
};

struct observer_client {
    struct lockers *all;
    struct observer observer;
    uint32_t index;         /* NOWHERE: between two members */
    struct request *asking; /* the read after which it resumes */
    bool ready;
    const struct truth_version *seen;
    bool moved; /* it has changed members since `seen` */
};

/* The state of one member's simulated front end. */
struct lock_front {
    bool used; /* in this incarnation */
    bool was_busy;
    int64_t judged; /* the last revision that was checked */
};

struct lockers {
    struct workload *w;
    enum subject subject;
    struct locker *lockers;
    struct observer_client observer_client;
    struct lock_front fronts[SIM_MEMBERS_MAX];
    struct list attempts;
    struct list oneshots;
    struct list recorded; /* operations in the history that have not returned yet */
    uint32_t followed;    /* events of the reference model seen so far */
};

void judge_event(const struct attempt *attempt, enum wait_event event,
                 const struct wait_state *state);
/* The attempt's member is idle at this revision: checks that no notification is overdue. */
void judge_silence(const struct attempt *attempt, int64_t revision);
/* Checks that a Hold call has not outlived its lease. */
void judge_hold(const struct attempt *attempt);
/* Compares a member's barrier after a slot with the model: phase, its revision, and arrivals. */
void judge_phase(struct oracle *oracle, uint64_t slot, const struct store *store);
/* `seen` is NULL if the observer has nothing new. */
void judge_observation(struct observer_client *observer_client, const struct observation *seen);
/* Called after the reference model has applied a command; `owner` is the struct lockers. */
void judge_command(void *owner, const struct command *command);
/* Records in the history that these clients' writes up to that slot have returned. */
void record_ends(struct lockers *all, uint64_t slot);

#endif
