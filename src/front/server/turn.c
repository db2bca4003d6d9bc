/* Turns: the one way in which waiting work yields to the rest of the core thread. Work gets 4 ms
 * while a loop iteration handles its events, and 4 ms at its end for each of two queues: the calls
 * that were woken, and those that wait for the output budget (output.c). */
#include "front/server/call.h"

#define TURN_NS (4 * MILLISECOND)

void call_wake(struct call *call)
{
    if (!list_empty(&call->woken) && !call->set_aside)
        return;
    if (call->wanted > 0 && !call->finished && call->pending == NULL)
        return; /* it keeps its position in front->queued */
    call->set_aside = false;
    call->wanted = 0;
    list_move(&call->front->woken, &call->woken);
    front_wake(call->front);
}

bool call_await_turn(struct call *call)
{
    struct front *front = call->front;
    if (front->turn_of == call) { /* a woken call makes at least one step */
        front->turn_of = NULL;
        return true;
    }
    uint64_t now = uv_hrtime();
    if (front->turn_end_ns == 0)
        front->turn_end_ns = now + TURN_NS;
    if (now < front->turn_end_ns)
        return true;
    call_wake(call);
    return false;
}

void call_later(struct call *call, call_then_fn then)
{
    call->again = then;
    call_wake(call);
}

void call_in_turn(struct call *call, call_then_fn then)
{
    if (call_await_turn(call))
        then(call);
    else
        call->again = then;
}

static void run_one(struct front *front, struct call *call)
{
    list_remove(&call->woken);
    front->turn_of = call;
    call_run_woken(call);
    front->turn_of = NULL;
}

/* The calls that get no time run first in the next iteration. */
static void run_woken(struct front *front)
{
    struct list woken;
    front->turn_end_ns = uv_hrtime() + TURN_NS;
    list_init(&woken);
    list_splice(&woken, &front->woken);
    do
        run_one(front, container_of(woken.next, struct call, woken));
    while (!list_empty(&woken) && uv_hrtime() < front->turn_end_ns);
    list_splice(&woken, &front->woken);
    list_splice(&front->woken, &woken);
}

static void run_queued(struct front *front)
{
    front->turn_end_ns = uv_hrtime() + TURN_NS;
    do {
        struct call *call = output_next_queued(front);
        call->wanted = 0;
        call->set_aside = false;
        front->newest_next = !front->newest_next;
        front->admitted = call;
        run_one(front, call);
        front->admitted = NULL;
    } while (output_next_queued(front) != NULL && uv_hrtime() < front->turn_end_ns);
}

void turns_run(struct front *front)
{
    if (!list_empty(&front->woken))
        run_woken(front);
    if (output_next_queued(front) != NULL)
        run_queued(front);
}
