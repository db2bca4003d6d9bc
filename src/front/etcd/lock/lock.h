/* The calls of locks, elections and barriers. They only translate: locks/locks.h decides. */
#ifndef SYNOD_FRONT_ETCD_LOCK_LOCK_H
#define SYNOD_FRONT_ETCD_LOCK_LOCK_H

#include "front/etcd/message.h"
#include "locks/locks.h"

/* How a method puts the news of its wait. */
struct wording {
    /* Sends a message: it holds, or the phase is open; or not yet. */
    void (*send)(struct call *call, const struct wait_state *state, bool granted);
    struct failure lost;
};

/* wait_call.c */
void etcd_locks_open(struct etcd *etcd);
/* Part of the front's turn. */
bool etcd_locks_turn(struct front *front);
/* Admits spec.command, and waits. A lease that is to be granted gets its id here. */
void call_wait(struct call *call, struct wait_spec spec, const struct wording *wording);
void call_wait_alive(struct call *call);
void call_wait_over(struct call *call);
void call_wait_gone(struct call *call);

/* etcd_calls.c */
void call_lock(struct call *call, struct bytes message);
void call_unlock(struct call *call, struct bytes message);
void call_campaign(struct call *call, struct bytes message);
void call_proclaim(struct call *call, struct bytes message);
void call_resign(struct call *call, struct bytes message);
void call_observe(struct call *call, struct bytes message);
void call_observe_woken(struct call *call);
void call_observe_over(struct call *call);

/* synod_calls.c */
void call_acquire(struct call *call, struct bytes message);
void call_release(struct call *call, struct bytes message);
void call_arrive(struct call *call, struct bytes message);

/* list.c */
void call_lock_list(struct call *call, struct bytes message);
void call_lock_list_woken(struct call *call);
void lock_metrics_write(struct front *front, struct buffer *out);

#endif
