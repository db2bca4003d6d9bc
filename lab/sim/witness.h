/* A witness sees a run as it goes, and changes nothing of it: `synod sim --learn` is one. It is not
 * told of heartbeats, timers and the single jobs of disks. */
#ifndef SYNOD_SIM_WITNESS_H
#define SYNOD_SIM_WITNESS_H

#include "sim/sim.h"

enum sight_kind {
    SIGHT_NOTE,     /* what, a, b: as given to sim_trace */
    SIGHT_SEND,     /* what: the message in words; a: the place of the peer */
    SIGHT_LOSS,     /* the same, at the sender */
    SIGHT_ARRIVAL,  /* the same, at the receiver */
    SIGHT_ENTRY,    /* a: a slot, for which this entry is written */
    SIGHT_DELIVERY, /* or delivered */
};

/* Borrowed for the call. */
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

/* Role, leader and ballot, as a member's engine last told them. False: it is not running. */
bool sim_member_status(const struct sim *sim, uint32_t index, struct engine_status *ret_status);

#endif
