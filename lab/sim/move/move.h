/* A run in which a prefix moves to the simulated cluster, from a second one or from a model of
 * etcd. See README.md. */
#ifndef SYNOD_SIM_MOVE_MOVE_H
#define SYNOD_SIM_MOVE_MOVE_H

#include "sim/sim.h"

struct move;

struct move_counts {
    uint64_t completed;
    uint64_t freezes; /* or alarms at etcd */
    uint64_t movers_killed;
    uint64_t late_commands;
    uint64_t proxy_activations; /* ACTIVATEs that a proxy sent */
};

/* Starts clients and movers. A NULL source is the model of etcd. Uses the target's memory. */
void move_start(struct sim *source, struct sim *target);
/* The entry of a cluster's next slot, when its first member delivers it. */
void move_chosen(struct sim *sim, uint64_t slot, struct bytes entry);
/* Call after every loop iteration of a member. */
void move_iteration(struct sim *sim, uint32_t index);
/* True once the move is complete and has been judged. */
bool move_over(const struct move *move);

#endif
