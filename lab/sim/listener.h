/*
 * A listener observes a run as it happens, without affecting it. `synod sim --learn` uses one.
 * Heartbeats, timers and individual disk jobs are not reported to it.
 */
#ifndef SYNOD_SIM_LISTENER_H
#define SYNOD_SIM_LISTENER_H

#include "sim/sim.h"

enum notice_kind {
    NOTICE_NOTE,     /* what, a, b: as given to sim_trace */
    NOTICE_SEND,     /* what: the message as text; a: the peer's index */
    NOTICE_LOSS,     /* the same, at the sender */
    NOTICE_ARRIVAL,  /* the same, at the receiver */
    NOTICE_ENTRY,    /* a: the slot for which this entry is written */
    NOTICE_DELIVERY, /* a: the slot at which this entry is delivered */
};

/* Valid only during the call. */
struct sim_notice {
    enum notice_kind kind;
    uint32_t index;
    const char *what; /* never NULL */
    uint64_t a;
    uint64_t b;
    const struct blob *entry;
};

struct sim_listener {
    void (*see)(struct sim_listener *listener, const struct sim *sim,
                const struct sim_notice *notice);
};

/* The role, leader and ballot that the member's engine last reported. False if it is down. */
bool sim_member_status(const struct sim *sim, uint32_t index, struct engine_status *ret_status);

#endif
