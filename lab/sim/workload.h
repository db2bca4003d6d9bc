/*
 * The workload: the clients of a simulated cluster. They make the same requests to the replica as
 * the protocol front ends. Their calls and results are recorded as a history (check/history.h),
 * which is checked at the end. Watches, leases and acknowledged writes are checked at once. The
 * oracles are:
 *
 * - answer: every acknowledged write is in the log, and a read at a revision returns the state at
 *   that revision.
 * - compaction: reads are refused if and only if their revision has been compacted.
 * - stale: a serializable read is no staler than the member's configured bound.
 * - watch: events are ordered, unique, atomic, resumable and reliable. Progress is never reported
 *   early. Previous values, create revisions and filters are correct.
 * - lease: no lease ends early, is renewed after its end, or lasts for ever.
 * - linearizable: the history passes both the checker that uses revisions and the one that ignores
 *   them, which has a step budget.
 * - vacuous: each kind of request that clients tried was answered at least once.
 *
 * Invariant: a correct cluster passes every check. A request that timed out, or whose member died,
 * has an unknown outcome.
 */
#ifndef SYNOD_SIM_WORKLOAD_H
#define SYNOD_SIM_WORKLOAD_H

#include "sim/oracle.h"
#include "sim/sim.h"

struct workload;

struct workload_counts {
    uint64_t operations; /* completed, with a known outcome */
    uint64_t unknown;
    uint64_t refused;
    uint64_t events;          /* of watches, checked */
    uint64_t leases;          /* granted, and followed to their end */
    uint64_t grants;          /* of locks, victories and open phases, checked */
    uint64_t history;         /* operations given to the checkers */
    uint64_t general;         /* histories given to the general checker */
    uint64_t general_unknown; /* checks that ran out of budget, in either checker */
    uint64_t stream_answers;
    uint64_t stream_deliveries;
    uint64_t znode_answers;
    uint64_t znode_events;
    uint64_t consul_answers;
    uint64_t consul_queries;
};

/* `oracle` holds the reference model for checking answers, and must outlive the workload. */
struct workload *workload_new(struct sim *sim, struct oracle *oracle);
void workload_free(struct workload *workload);
/* Starts the clients. From then on they schedule themselves with sim_at(). */
void workload_start(struct workload *workload);
/* A member has started, or is about to go down (crash, stop or wipe). Going down ends its pending
 * requests and watchers. */
void workload_member_up(struct workload *workload, uint32_t index);
void workload_member_down(struct workload *workload, uint32_t index);
/* Call after each loop iteration of a member. Reads its watchers' events, as a front end does. */
void workload_iteration(struct workload *workload, uint32_t index);
/* For the liveness phase: clients continue at a moderate pace, and disrupt nothing themselves. */
void workload_calm(struct workload *workload);
/* Clients send no new requests. */
void workload_stop(struct workload *workload);
/* True once no request is pending, and every lease that must expire has expired. */
bool workload_quiet(const struct workload *workload);
/* Whether a write that was sent to this member after `since` has succeeded. */
bool workload_progressed(const struct workload *workload, uint32_t index, uint64_t since);
/* The final checks, once all running members have converged: runs the history checkers, compares
 * the final state and detects vacuous runs. Reports failures with sim_violation(). */
void workload_judge(struct workload *workload);
void workload_counts(const struct workload *workload, struct workload_counts *ret_counts);

#endif
