/* Stands in for `synod proxy --prefix` and `--from-etcd`: it finds the owner, holds what the fence
 * refuses, and finishes a move that is committed. It may be paused or restarted at any time. */
#include "sim/move/internal.h"

#define RETRY_NS (40 * MS)
#define HOLD_NS (4 * SECONDS)

/* A client's call, while the proxy works on it. */
struct relay {
    struct call call;
    struct proxy *proxy;
    uint64_t deadline_ns;
};

static void relay_begin(void *owner, uint64_t argument);

static void relay_send(struct relay *relay, struct call call, void (*done)(struct call *call))
{
    struct move *move = relay->call.move;
    call.owner = relay;
    call.done = done;
    if (move->stage == STAGE_FAULTS && draw_chance(&move->prng, move->options->proxy_pause)) {
        call.late = draw_percent(&move->prng, 50);
        call.pause_ns = call.late ? 0 : prng_below(&move->prng, 3 * SECONDS);
    }
    call_dispatch(move, &call);
}

static void relay_again(struct relay *relay)
{
    struct move *move = relay->call.move;
    if (move_now(move) < relay->deadline_ns) {
        sim_at(move->sim, move_now(move) + draw_exponential(&move->prng, RETRY_NS), relay_begin,
               relay, 0);
        return;
    }
    relay->call.answer = (struct answer){.outcome = OUTCOME_NOT_SENT};
    relay->call.done(&relay->call);
}

static void on_activated(struct call *call)
{
    relay_again(call->owner);
}

static void on_located(struct call *call)
{
    struct relay *relay = call->owner;
    const struct command activate = {.kind = COMMAND_SHARD_ACTIVATE,
                                     .payload = SHARD_PAYLOAD(.shard = call->answer.record)};
    if (call->answer.outcome != OUTCOME_OK || !call->answer.has_proof) {
        relay_again(relay);
    } else if (relay->proxy->side == SOURCE) {
        relay->proxy->side = TARGET;
        relay_again(relay);
    } else {
        call->move->result->move.proxy_activations++;
        relay_send(relay, (struct call){CALL_WRITE, TARGET, .command = activate}, on_activated);
    }
}

static void on_forwarded(struct call *call)
{
    struct relay *relay = call->owner;
    enum outcome outcome = call->answer.outcome;
    bool fenced = outcome == OUTCOME_REFUSED && refusal_is_fence(call->answer.refusal);
    if (fenced && !from_etcd(call->move)) {
        relay_send(relay, (struct call){CALL_LOCATE, .side = SOURCE}, on_located);
    } else if (fenced || outcome == OUTCOME_NOT_SENT) {
        relay_again(relay);
    } else {
        relay->call.answer = call->answer;
        relay->call.done(&relay->call);
    }
}

static void forward(struct relay *relay)
{
    relay->call.side = relay->proxy->side;
    relay_send(relay, relay->call, on_forwarded);
}

static void on_confirmed(struct call *call)
{
    struct relay *relay = call->owner;
    if (call->answer.outcome != OUTCOME_OK) {
        relay_again(relay);
        return;
    }
    if (call->answer.record.phase == SHARD_ACTIVE)
        relay->proxy->side = TARGET;
    forward(relay);
}

/* etcd answers reads and renewals after the switch, so the target must confirm that it is not
 * active yet. */
static void relay_begin(void *owner, uint64_t argument)
{
    struct relay *relay = owner;
    (void)argument;
    if (from_etcd(relay->call.move) && relay->proxy->side == SOURCE)
        relay_send(relay, (struct call){CALL_LOCATE, .side = TARGET}, on_confirmed);
    else
        forward(relay);
}

void proxy_send(struct move *move, struct proxy *proxy, const struct call *call)
{
    struct relay *relay = arena_alloc(&move->arena, sizeof *relay);
    *relay = (struct relay){*call, proxy, move_now(move) + HOLD_NS};
    relay->call.move = move;
    relay->call.scoped = true;
    if (draw_percent(&move->prng, 5))
        proxy->side = SOURCE; /* it was restarted */
    relay_begin(relay, 0);
}
