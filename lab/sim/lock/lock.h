/* Locks, elections and barriers in the simulator. Its members run src/service/lock/local as fronts
 * do.
 *
 *     model.c    the rules of the commands, written a second time
 *     clients.c  who locks, campaigns, observes, arrives; moves to another member, gives up, dies
 *     oracles.c  what they are told, against the truth:
 *
 *     holder   who is told "yours" holds by the rules of its mode, with that token, at a revision
 *              that was current after it asked and a moment ago (so holders fit their modes, and
 *              tokens grow); nobody's release or withdrawal takes its key; a hold ends in time
 *     turn     nobody overtakes who waits; whose turn a member has applied is told in that turn of
 *              its loop, or waits for nothing but a read round
 *     leader   nobody wins without a key; observers see leaders, in order, and miss no value
 *     phase    nobody passes a phase that was never full; once it is, all who wait are told */
#ifndef SYNOD_SIM_LOCK_LOCK_H
#define SYNOD_SIM_LOCK_LOCK_H

#include "service/lock/local/locks.h"
#include "sim/workload_internal.h"

/* Every key of these clients begins so, and no other's. */
#define LOCK_NAME "a"

extern const struct workload_part lock_part;

void model_lock(struct truth *t, const struct command *command);

/* Of the keys under a name that live at a revision, those that are older than a token. */
struct older {
    uint32_t count;
    bool exclusive;
    const struct truth_version *first;
    const struct truth_version *last;
};
struct older model_older(const struct truth *t, struct bytes name, int64_t token, int64_t revision);
bool model_holds(struct older older, uint32_t shared_by);
/* NULL: the key did not live. */
const struct truth_version *model_key(const struct truth *t, struct bytes key, int64_t revision);
uint64_t model_phase(const struct truth_version *barrier);

enum subject {
    SUBJECT_LOCK,
    SUBJECT_ELECTION,
    SUBJECT_BARRIER,
};

/* One call at one member, which may outlast its client's patience. */
struct attempt {
    struct list link;
    struct locker *locker;
    struct wait *wait;
    const struct wait_state *state; /* NULL until it has a place */
    uint32_t index;
    uint64_t complete; /* the slot that was when it began */
    uint64_t end_ns;   /* its member sees then that the client is gone */
    bool hold;
    bool granted;
};

struct locker {
    struct lockers *all;
    struct command command; /* what it always asks for; lease and phase change */
    int64_t lease;          /* 0: none */
    uint64_t renew_ns;
    struct attempt *attempt; /* that it listens to */
    struct bytes key;
    int64_t token; /* with which it believes that it holds; 0: it does not */
    int64_t since; /* the revision at which it was told so */
    int64_t taken; /* of its last key that a release or withdrawal deleted */
    bool releasing;
};

struct onlooker {
    struct lockers *all;
    struct observer observer;
    uint32_t index;         /* NOWHERE: between two */
    struct request *asking; /* the read behind which it goes on */
    bool ready;
    const struct truth_version *seen;
    bool moved; /* since then */
};

/* What a member's front has. */
struct lock_front {
    bool used; /* in this incarnation */
    bool was_busy;
    int64_t judged; /* revision */
};

struct lockers {
    struct workload *w;
    enum subject subject;
    struct locker *lockers;
    struct onlooker onlooker;
    struct lock_front fronts[SIM_MEMBERS_MAX];
    struct list attempts;
    struct list errands;
    struct list recorded; /* operations of the history that have no end yet */
    uint32_t followed;    /* events of the truth */
};

void judge_news(const struct attempt *attempt, enum wait_event event,
                const struct wait_state *state);
/* Its member has nothing more to do, at this revision: should it have been told something? */
void judge_silence(const struct attempt *attempt, int64_t revision);
/* Has it outlived its lease? */
void judge_hold(const struct attempt *attempt);
/* A member's barrier behind a slot: the same phase since the same revision, the same arrivals. */
void judge_phase(struct oracle *oracle, uint64_t slot, const struct store *store);
/* `seen` NULL: there is nothing new. */
void judge_observation(struct onlooker *onlooker, const struct observation *seen);
/* The truth has carried out a command; `owner` is the struct lockers. */
void judge_command(void *owner, const struct command *command);
/* Ends in the history what these clients have written up to that slot. */
void record_ends(struct lockers *all, uint64_t slot);

#endif
