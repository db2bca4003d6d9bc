/*
 * The oracles: safety checks that must hold throughout a run, whatever fails. They watch every
 * member through its replica_observer, so they have a global view that no member has.
 *
 * - agreement: each slot has one value, in every incarnation of every member. What one member has
 *   delivered, all have delivered in the end.
 * - prefix: deliveries have no gaps, starting at slot 1 or after an installed snapshot.
 * - ballot: each ballot has at most one leader.
 * - proposal: one ballot records only one value at a slot, on all disks.
 * - durability: after a crash, a member recovers every record that its sent messages relied on.
 * - monotone: a member's promised ballot never decreases, even across a restart.
 * - index: a read index covers every operation that completed before the read was requested.
 * - digest: the same log gives the same state on all members.
 * - model: that state equals the reference model's (oracle_truth.h).
 *
 * Invariant: no oracle looks inside an engine, so the same checks apply to all engines.
 */
#ifndef SYNOD_SIM_ORACLE_H
#define SYNOD_SIM_ORACLE_H

#include "sim/sim.h"

struct oracle;
struct truth;

struct oracle *oracle_new(struct sim *sim);
void oracle_free(struct oracle *oracle);
/* The member's replica_config.observer, which is the same in all its incarnations. */
const struct replica_observer *oracle_observer(struct oracle *oracle, uint32_t index);
/* The member sends a message. An entry that it serves from its log must be the chosen one. */
void oracle_sent(struct oracle *oracle, uint32_t index, struct bytes head, struct blob *entry);
/* The member has booted: compares its whole state with the reference model. */
void oracle_member_up(struct oracle *oracle, uint32_t index);
/* The member has died. With `wiped`, it has also lost durable data, so its earlier promises no
 * longer bind it. */
void oracle_member_down(struct oracle *oracle, uint32_t index, bool wiped);
/* The final checks, once all members have converged. */
void oracle_judge(struct oracle *oracle);

/* The reference model, against which the workload checks answers. */
struct truth *oracle_truth(struct oracle *oracle);
/* A client has seen this revision, so every request that begins from now on must see it too. */
void oracle_complete(struct oracle *oracle, int64_t revision);

/* The highest slot that clients had seen by that time. */
uint64_t oracle_complete_at(const struct oracle *oracle, uint64_t ns);

struct oracle_counts {
    uint64_t deliveries;
    uint64_t slots;
    uint64_t leader_changes;
    uint64_t star_leader_changes; /* those of them while sim_star() holds */
    uint64_t digests;
    uint64_t releases; /* held messages whose claim was checked */
};
/* Adds its counts to `sum`. */
void oracle_counts(const struct oracle *oracle, struct oracle_counts *sum);

#endif
