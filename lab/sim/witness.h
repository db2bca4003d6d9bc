/*
 * A listener observes a run as it happens, without affecting it. `synod sim --learn` uses one.
 * Heartbeats, timers and individual disk jobs are not reported to it.
 */
#ifndef SYNOD_SIM_WITNESS_H
#define SYNOD_SIM_WITNESS_H

#include "sim/sim.h"

enum sight_kind {
    SIGHT_NOTE,     /* what, a, b: as given to sim_trace */
    SIGHT_SEND,     /* what: the message as text; a: the peer's index */
    SIGHT_LOSS,     /* the same, at the sender */
    SIGHT_ARRIVAL,  /* the same, at the receiver */
    SIGHT_ENTRY,    /* a: the slot for which this entry is written */
    SIGHT_DELIVERY, /* a: the slot at which this entry is delivered */
};

/* Valid only during the call. */
struct sim_sight {
    enum sight_kind kind;
    uint32_t index;
    const char *what; /* never NULL */
    uint64_t a;
    uint64_t b;
    const struct blob *entry;
};

struct sim_witness {
    void (*see)(struct sim_witness *witness, const struct sim *sim, const struct sim_sight *sight);
};

/* The role, leader and ballot that the member's engine last reported. False if it is down. */
bool sim_member_status(const struct sim *sim, uint32_t index, struct engine_status *ret_status);

#endif
