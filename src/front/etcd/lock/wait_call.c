/* A call that waits. Invariant: a client that cannot have heard "yours" leaves no key behind,
 * unless this member stops: then it keeps its place for when it asks another. */
#include "front/etcd/lock/lock.h"
#include "front/server/call.h"

struct waiter {
    struct wait *wait;
    const struct wording *wording;
    bool answered; /* whether the answer has left is known when the call is gone */
};

static void want_turn(void *owner)
{
    struct front *front = owner;
    front->api_due = true;
    front_wake(front);
}

static void on_timer(struct timer *timer)
{
    want_turn(container_of(timer, struct etcd, locks_timer)->front);
}

void etcd_locks_open(struct etcd *etcd)
{
    struct front *front = etcd->front;
    timer_init(&etcd->locks_timer, on_timer);
    etcd->locks = locks_new(front->replica, front->mem, front->config.input_bytes_max / 4,
                            (struct wakeup){want_turn, front});
}

bool etcd_locks_turn(struct front *front)
{
    uint64_t next = front->closing ? WAIT_FOREVER : locks_turn(etcd_of(front)->locks);
    if (next != 0 && next != WAIT_FOREVER)
        timer_set(front_timers(front), &etcd_of(front)->locks_timer, next / MILLISECOND + 1);
    return next == 0;
}

static void on_news(void *owner, enum wait_news news, const struct wait_state *state)
{
    struct call *call = owner;
    struct waiter *waiter = call->state;
    bool hold = call_method(call)->stream;
    if (call->finished)
        return;
    if (call_standing(call) != REFUSAL_NONE) {
        call_refuse(call, call_standing(call));
    } else if (news == WAIT_FAILED && state->status == STATUS_NO_SPACE) {
        call_refuse(call, REFUSAL_NO_SPACE);
    } else if (news == WAIT_FAILED && state->status != STATUS_OK) {
        call_fail(call, failure_of_status(state->status));
    } else if (news == WAIT_FAILED) {
        call_refuse(call, state->refusal);
    } else if (news == WAIT_LOST) {
        call_fail(call, waiter->wording->lost);
    } else if (news == WAIT_PROBE) {
        call_ping(call);
    } else if (hold || news != WAIT_QUEUED) {
        waiter->wording->send(call, state, news == WAIT_GRANTED);
        waiter->answered = !hold || news == WAIT_GAVE_UP;
        if (waiter->answered)
            call_finish(call);
    }
}

void call_wait(struct call *call, struct wait_spec spec, const struct wording *wording)
{
    struct front *front = call->front;
    struct command command = *spec.command;
    if (spec.grant_ttl != 0) {
        struct command grant = front_lease_grant(front, 0, spec.grant_ttl);
        command.lock.lease = grant.lease.id;
        spec.grant_ttl = grant.lease.ttl;
    }
    if (!call_may_submit(call, &command))
        return;
    command.who = access_who(call);
    spec.command = &command;
    spec.owner = call;
    spec.on_news = on_news;
    struct waiter *waiter = call_state(call, sizeof *waiter);
    waiter->wording = wording;
    waiter->wait = wait_begin(etcd_of(front)->locks, &spec);
    if (waiter->wait == NULL)
        call_fail(call, failure_too_many_requests);
}

void call_wait_alive(struct call *call)
{
    const struct waiter *waiter = call->state;
    wait_renew(waiter->wait);
}

static void end(struct call *call, bool withdraw)
{
    struct waiter *waiter = call->state;
    if (waiter->wait != NULL)
        wait_end(waiter->wait, withdraw && !call->front->core.stopping);
    waiter->wait = NULL;
}

void call_wait_over(struct call *call)
{
    const struct waiter *waiter = call->state;
    if (!waiter->answered)
        end(call, true);
}

void call_wait_gone(struct call *call)
{
    end(call, !call->stream.delivered);
}
