/*
 * Watch clients of a run with a move. Each repeatedly resumes from its own revision at a random
 * member, and must receive exactly the next changes of the expected history (ledger.c).
 */
#include "sim/move/internal.h"

#define WATCHES 3U /* two of the prefix through proxies, and a direct one outside it */

struct watch {
    struct move *move;
    enum area area;
    struct proxy proxy;
    int64_t next;
    uint64_t interval_ns;
};

static void watch_wake(void *owner, uint64_t argument);

static uint32_t watches_count(const struct move *move)
{
    return from_etcd(move) ? WATCHES - 1 : WATCHES;
}

static void on_events(struct call *call)
{
    struct watch *watch = call->owner;
    struct move *move = watch->move;
    struct ledger *ledger = &move->ledgers[watch->area];
    const struct answer *answer = &call->answer;
    if (answer->outcome == OUTCOME_OK) {
        demand(move, ledger_continues(ledger, watch->next, answer), "watch",
               "a watcher's events from revision %" PRId64 " to %" PRId64 " are wrong", watch->next,
               answer->revision);
        move->result->workload.events += answer->count;
        ledger->shown = answer->revision > ledger->shown ? answer->revision : ledger->shown;
        watch->next = answer->revision >= watch->next ? answer->revision + 1 : watch->next;
    } else if (answer->outcome == OUTCOME_REFUSED && answer->refusal == REFUSAL_COMPACTED) {
        demand(move, answer->compacted > watch->next, "watch",
               "a watcher at revision %" PRId64 " is cancelled by a compaction at %" PRId64,
               watch->next, answer->compacted);
        watch->next = answer->compacted;
    }
    uint64_t interval_ns = move->stage == STAGE_DRAIN ? 200 * MS : watch->interval_ns;
    sim_at(move->sim, move_now(move) + draw_exponential(&move->prng, interval_ns), watch_wake,
           watch, 0);
}

static void watch_wake(void *owner, uint64_t argument)
{
    struct watch *watch = owner;
    struct move *move = watch->move;
    bool slow = move->stage != STAGE_DRAIN && draw_percent(&move->prng, 30);
    const struct call call = {CALL_WATCH,
                              SOURCE,
                              .area = watch->area,
                              .from = watch->next,
                              .limit = slow ? 2 : 1000,
                              .done = on_events,
                              .owner = watch};
    (void)argument;
    if (move->stage == STAGE_OVER)
        return;
    if (watch->area == INSIDE)
        proxy_send(move, &watch->proxy, &call);
    else
        call_dispatch(move, &call);
}

void watchers_start(struct move *move)
{
    move->watches = arena_alloc(&move->arena, WATCHES * sizeof *move->watches);
    for (uint32_t i = 0; i < watches_count(move); i++) {
        move->watches[i] =
            (struct watch){.move = move,
                           .area = i == WATCHES - 1 ? OUTSIDE : INSIDE,
                           .next = 1,
                           .interval_ns = draw_logarithmic(&move->prng, 50 * MS, 2 * SECONDS)};
        watch_wake(&move->watches[i], 0);
    }
}

bool watchers_current(const struct move *move)
{
    for (uint32_t i = 0; i < watches_count(move); i++) {
        const struct watch *watch = &move->watches[i];
        if (watch->next <= ledger_last(&move->ledgers[watch->area], INT64_MAX))
            return false;
    }
    return true;
}
