/* The model checker: visits every state that a small cluster of real engines can reach.
 *
 * It searches breadth first over all possible next events. A message in flight arrives (so every
 * order is covered), is lost or is duplicated. A timer fires. A disk syncs one more record. A
 * member crashes, keeping any prefix of its unsynced records or losing its disk, and restarts. A
 * member proposes, reads, takes a snapshot and trims its log, or transfers leadership. There is no
 * separate model: the engines run through engine_ops, under a host that implements the contract of
 * engine.h and nothing else.
 *
 * Invariant: states are reached only by steps that real members could take. So every violation is
 * real, and the first one found has the shortest path. README.md lists what is not covered. */
#ifndef SYNOD_EXPLORE_H
#define SYNOD_EXPLORE_H

#include "consensus/engine.h"

#include <stdio.h>

#define EXPLORE_MEMBERS_MAX 4
#define EXPLORE_ERAS_MAX 3

/* Events whose number on one path is limited. */
enum explore_limit {
    LIMIT_PROPOSALS,
    LIMIT_ERAS, /* a proposal to switch to the next era's voters */
    LIMIT_TIMEOUTS,
    LIMIT_CRASHES,
    LIMIT_DROPS,
    LIMIT_DUPLICATES,
    LIMIT_READS,
    LIMIT_SNAPSHOTS,
    LIMIT_TRANSFERS,
    LIMIT_BREAKS, /* all peers of a member see its connection close */
    LIMIT_PAUSES, /* a member's clock jumps by two election timeouts */
    LIMIT_LOSSES, /* a member loses its disk, and starts again without a vote */
    LIMITS,
};

extern const char *const explore_limit_names[LIMITS];

struct explore_options {
    const struct engine_ops *engine;
    uint32_t members; /* 1 .. EXPLORE_MEMBERS_MAX */
    /* A bit mask per era; 0: no such era. If all are 0, there is one era in which all members vote.
     * Cannot be combined with LIMIT_LOSSES. */
    uint8_t voters[EXPLORE_ERAS_MAX];
    uint32_t window_slots;
    uint32_t tail_slots;
    uint8_t limits[LIMITS];
    bool elected;    /* start with member 1 leading; otherwise once all are connected */
    bool heartbeats; /* delay them like other messages; otherwise they arrive at once */
    bool ordered;    /* links preserve order; an overtaken message is lost */
    bool slow_disks; /* disks lag even after the last crash; otherwise they then keep up */
    uint32_t depth;  /* 0: no bound */
    uint64_t states; /* 0: no bound */
};

struct explore_progress {
    uint64_t states;      /* distinct ones */
    uint64_t transitions; /* steps that led to them or to known ones */
    uint64_t frontier;    /* states of the deepest layer so far */
    uint64_t cut;         /* steps not taken because a table of the explorer was full */
    uint64_t components;  /* distinct states of single members */
    uint64_t engine_steps;
    uint64_t bytes; /* of memory */
    uint32_t depth;
};

enum explore_verdict {
    EXPLORE_COMPLETE, /* nothing is left within the limits */
    EXPLORE_BOUNDED,  /* stopped by depth, by states or by the caller */
    EXPLORE_VIOLATED,
};

struct explore;

struct explore *explore_new(const struct explore_options *options);
void explore_free(struct explore *x);
/* Runs until the search ends, or until `more` returns false. `more` is called periodically, and may
 * be NULL. */
enum explore_verdict explore_run(struct explore *x, void *owner,
                                 bool (*more)(void *owner,
                                              const struct explore_progress *progress));
void explore_progress(const struct explore *x, struct explore_progress *ret_progress);
/* Tests the engine's fingerprint. Repeats every recorded step from the first member state with the
 * same fingerprint, and counts the steps with a different outcome. The result is 0 unless the
 * fingerprint omits something that matters. Timer steps are skipped, because they may depend on the
 * absolute time. */
uint64_t explore_compare(struct explore *x, uint64_t *ret_compared);
/* Describes the violation; "" if there is none. */
const char *explore_violation(const struct explore *x);
/* Writes the path to the violation, for explore_replay: comma-separated actions, NUL-terminated. */
void explore_path(const struct explore *x, char *ret_path, size_t capacity);
/* Replays a path, and prints every step with its effects. False if `path` is invalid. Afterwards
 * explore_violation() shows whether it ended in a violation. */
bool explore_replay(struct explore *x, const char *path, FILE *out);

#endif
