/* The network between callers and clusters. A call goes to a random member. It may arrive after
 * its caller has given up or died, and its answer may be lost. */
#include "sim/move/internal.h"

#define LATE_MAX_NS (4 * SECONDS)

/* A member's code runs only from its own cluster's events. */
static struct sim *sim_of(const struct call *call)
{
    struct sim *sim = call->move->sims[call->side];
    return sim != NULL ? sim : call->move->sim;
}

static uint64_t after_delay(struct move *move)
{
    return move_now(move) + draw_exponential(&move->prng, move->options->delay_ns);
}

static void on_answer(void *owner, uint64_t argument)
{
    struct call *call = owner;
    (void)argument;
    sim_trace(call->move->sim, 0, "answer to a call", call->answer.outcome, call->answer.refusal);
    call->done(call);
}

static void on_timeout(void *owner, uint64_t argument)
{
    struct call *call = owner;
    if (call->answered)
        return;
    call->answered = true;
    call->answer = (struct answer){.outcome = OUTCOME_UNKNOWN};
    on_answer(call, argument);
}

void call_answer(struct call *call, enum outcome outcome)
{
    struct move *move = call->move;
    if (call->answered ||
        (move->stage == STAGE_FAULTS && draw_chance(&move->prng, move->options->answer_loss)))
        return;
    call->answered = true;
    call->answer.outcome = outcome;
    sim_at(move->sim, after_delay(move) + call->pause_ns, on_answer, call, 0);
}

void call_conclude(struct call *call, enum refusal refusal)
{
    call->answer.refusal = refusal;
    call_answer(call, refusal == REFUSAL_NONE ? OUTCOME_OK : OUTCOME_REFUSED);
}

static void hand_over(struct call *call)
{
    struct sim *sim = sim_of(call);
    struct replica *replica = sim_replica(sim, call->index);
    sim_trace(sim, call->index, "call", call->kind, call->command.kind);
    if (replica == NULL)
        call_answer(call, OUTCOME_NOT_SENT);
    else if (sim_paused(sim, call->index))
        list_push(&call->move->waiting[call->side], &call->link);
    else
        front_serve(call, replica);
}

static void on_arrival(void *owner, uint64_t argument)
{
    struct call *call = owner;
    struct move *move = call->move;
    (void)argument;
    if (call->arrived)
        return;
    call->arrived = true;
    if (move->sims[call->side] == NULL) {
        etcd_serve(call);
        return;
    }
    call->index = (uint32_t)prng_below(&move->prng, sim_members(sim_of(call)));
    hand_over(call);
}

void calls_resume(struct move *move, enum side side, uint32_t index)
{
    if (sim_paused(move->sims[side], index))
        return;
    list_each (at, &move->waiting[side]) {
        struct call *call = container_of(at, struct call, link);
        if (call->index != index)
            continue;
        list_remove(&call->link);
        hand_over(call);
    }
}

void calls_release(struct move *move, enum cue cue)
{
    for (uint32_t i = 0; i < HELD_MAX; i++) {
        struct call *call = move->held[i];
        if (call == NULL || (cue != CUE_ALL && cue != call->cue))
            continue;
        move->held[i] = NULL;
        sim_at(sim_of(call), move_now(move), on_arrival, call, 0);
    }
}

void call_dispatch(struct move *move, const struct call *model)
{
    struct call *call = arena_alloc(&move->arena, sizeof *call);
    uint64_t arrival = after_delay(move);
    *call = *model;
    call->move = move;
    if (call->late) {
        move->result->move.late_commands++;
        move->held[prng_below(&move->prng, HELD_MAX)] = call;
        call->cue = (enum cue)prng_below(&move->prng, CUE_ALL);
        arrival += draw_between(&move->prng, LATE_MAX_NS / 8, LATE_MAX_NS);
    }
    sim_at(sim_of(call), arrival, on_arrival, call, 0);
    sim_at(move->sim, move_now(move) + move->options->timeout_ns, on_timeout, call, 0);
}
