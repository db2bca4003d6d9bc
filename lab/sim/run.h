/* The simulator's entry points: run one seed from first boot to result, and shrink a failure. */
#ifndef SYNOD_SIM_RUN_H
#define SYNOD_SIM_RUN_H

#include "sim/move/move.h"
#include "sim/options.h"
#include "sim/oracle.h"
#include "sim/workload.h"

enum sim_change {
    CHANGE_ENGINE = 1,
    CHANGE_QUORUMS = 2, /* with the same members */
    CHANGE_MEMBERS = 4, /* the members, or which of them vote */
    CHANGE_ADDRESS = 8, /* of a member */
};

struct sim_result {
    bool failed;
    char oracle[32];     /* that failed: "liveness", "panic", ... */
    char violation[512]; /* what is wrong */
    uint64_t hash;       /* of the whole trace */
    uint64_t simulated_ns;
    uint64_t events;
    uint64_t crashes;
    uint64_t restarts;
    uint64_t vacated;      /* times that a member freed its state to load a snapshot */
    uint64_t loads_failed; /* of those, ended by a fatal error */
    uint64_t faults;       /* injected, of every kind */
    uint64_t eras;         /* the highest that any member has entered */
    uint32_t changes;      /* what changed in the run: bits of enum sim_change */
    uint64_t halted;       /* members that reported a damaged disk and exited */
    bool compressed;       /* some member has held a compressed value */
    bool unrecoverable;    /* faults destroyed the quorum, so the run ended early */
    struct workload_counts workload;
    struct oracle_counts oracle_counts;
    struct move_counts move;
};

/*
 * Runs one seed, and frees all memory that it used. A process can run any number of seeds in
 * sequence.
 *
 * These oracles apply in addition to those of oracle.h and workload.h:
 *
 * - panic: no assertion of the product fails.
 * - livelock: virtual time keeps advancing.
 * - boot: a member with an intact disk starts and keeps its vote, a member that does not start says
 *   why, and an old copy does not vote.
 * - liveness: a healed quorum makes progress through each of its members, and converges. Then all
 *   members do.
 * - links: in the end, all members dial each peer at the same address.
 * - leak: after a graceful shutdown, a member has freed all memory and closed all files.
 */
void sim_run(const struct sim_options *options, struct sim_result *ret_result);

/* Reduces the options of a failed run for as long as the same oracle fails. Calls `tried`, which
 * may be NULL, after each attempt. */
void sim_shrink(struct sim_options *options, struct sim_result *result, void *owner,
                void (*tried)(void *owner, const struct sim_options *options, bool kept));

#endif
