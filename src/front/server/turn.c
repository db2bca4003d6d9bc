/* Turns: the one way in which waiting work yields to the rest of the core thread. Work gets 4 ms
 * while a loop iteration handles its events, and 4 ms at its end for each of two queues: the calls
 * that were woken, and those that wait for the output budget (lanes.c). */
#include "front/server/output.h"

#define TURN_NS (4 * MILLISECOND)
/* Values of front->turn_end_ns. Most turns have one step, so the clock starts with the second. */
#define TURN_UNUSED 0U
#define TURN_FIRST_STEP 1U

static bool turn_has_time(struct front *front)
{
    if (front->turn_end_ns == TURN_UNUSED)
        front->turn_end_ns = TURN_FIRST_STEP;
    else if (front->turn_end_ns == TURN_FIRST_STEP)
        front->turn_end_ns = uv_hrtime() + TURN_NS;
    else
        return uv_hrtime() < front->turn_end_ns;
    return true;
}

void call_wake(struct call *call)
{
    if (!list_empty(&call->woken) && !call->set_aside)
        return;
    if (call->wanted > 0 && !call->finished && call->pending == NULL)
        return; /* it keeps its position in its lane */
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
    if (turn_has_time(front))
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
    front->turn_end_ns = TURN_FIRST_STEP;
    list_init(&woken);
    list_splice(&woken, &front->woken);
    do
        run_one(front, container_of(woken.next, struct call, woken));
    while (!list_empty(&woken) && turn_has_time(front));
    list_splice(&woken, &front->woken);
    list_splice(&front->woken, &woken);
}

static void run_queued(struct front *front)
{
    front->turn_end_ns = uv_hrtime() + TURN_NS;
    do {
        front->admitted = output_admit(front);
        run_one(front, front->admitted);
        front->admitted = NULL;
    } while (output_can_admit(front) && turn_has_time(front));
}

void turns_run(struct front *front)
{
    if (!list_empty(&front->woken))
        run_woken(front);
    if (front->lanes_waiting && output_can_admit(front))
        run_queued(front);
}
