/* Drives a run with a move through its stages (README.md), and checks the deadline of each. */
#include "sim/move/internal.h"

#include "sim/compressor.h"

#define TICK_NS (50 * MS)
#define STREAM_MOVE 61
#define MOVED_NS (700 * MS) /* for which clients go on after the move */
/* A late FREEZE may still arrive, and lasts 2 s. A client may first have to time out. */
#define ORPHANED_NS (10 * SECONDS)
#define STAGE_NS (60 * SECONDS)

static enum side side_of(const struct sim *sim)
{
    return sim == sim->move->sim ? TARGET : SOURCE;
}

void move_chosen(struct sim *sim, uint64_t slot, struct bytes entry)
{
    (void)log_apply(sim->move, side_of(sim), slot, entry);
}

void move_iteration(struct sim *sim, uint32_t index)
{
    calls_resume(sim->move, side_of(sim), index);
}

bool move_over(const struct move *move)
{
    return move->stage == STAGE_OVER;
}

static bool recovered(const struct move *move, enum side side)
{
    const struct nemesis *nemesis = &move->sims[side]->nemesis;
    return nemesis->phase >= PHASE_QUIET && move_now(move) >= nemesis->slow_jobs_end;
}

static bool stage_done(const struct move *move)
{
    switch (move->stage) {
    case STAGE_FAULTS:
        return recovered(move, TARGET) && (from_etcd(move) || recovered(move, SOURCE));
    case STAGE_ORPHANED:
        return move->probed;
    case STAGE_FINISH:
        return move->finished;
    case STAGE_MOVED:
        return move_now(move) > move->stage_ns + MOVED_NS;
    case STAGE_DRAIN:
        return watchers_current(move) && leases_expired(move);
    case STAGE_OVER:
        break;
    }
    return false;
}

static void stage_next(struct move *move)
{
    move->stage++;
    move->stage_ns = move_now(move);
    move->probed = false;
    sim_trace(move->sim, 0, "stage of the move", move->stage, 0);
    movers_kill(move);
    calls_release(move, CUE_ALL);
    if (move->stage == STAGE_DRAIN)
        restore_judge(move);
    /* An etcd stays read-only until an operator aborts the move or repeats it. */
    if (move->stage == STAGE_FINISH || (move->stage == STAGE_ORPHANED && from_etcd(move)))
        mover_run(move, move->stage == STAGE_ORPHANED);
}

static void tick(void *owner, uint64_t argument)
{
    static const char *const failures[STAGE_OVER + 1] = {
        [STAGE_ORPHANED] = "no cluster accepts writes to the prefix after the movers have died",
        [STAGE_FINISH] = "a mover without faults does not complete the move",
        [STAGE_DRAIN] = "after the move, a watcher does not catch up or a lease does not expire"};
    struct move *move = owner;
    uint64_t limit_ns = move->stage == STAGE_ORPHANED ? ORPHANED_NS : STAGE_NS;
    (void)argument;
    if (move->stage >= STAGE_OVER)
        return;
    sim_at(move->sim, move_now(move) + TICK_NS, tick, move, 0);
    if (from_etcd(move))
        etcd_tick(move);
    if (stage_done(move)) {
        stage_next(move);
    } else if (failures[move->stage] != NULL && move_now(move) > move->stage_ns + limit_ns) {
        sim_violation(move->sim, "liveness", "%s", failures[move->stage]);
        stage_next(move); /* continue if the oracle is switched off */
    }
}

void move_start(struct sim *source, struct sim *target)
{
    struct move *move = mem_zero(sim_mem(target), sizeof *move);
    *move = (struct move){.sim = target,
                          .sims = {source, target},
                          .options = sim_options(target),
                          .result = target->result,
                          .mem = sim_mem(target),
                          .prng = draw_stream(target->options.seed, STREAM_MOVE),
                          .prefix = source != NULL ? area_key(INSIDE, 0) : BYTES_EMPTY,
                          .revisions = {1, 1}};
    arena_init(&move->arena, move->mem);
    arena_init(&move->scratch, move->mem);
    for (enum side side = 0; side < SIDES; side++) {
        struct sim *sim = move->sims[side] != NULL ? move->sims[side] : target;
        sim->move = move;
        move->machines[side] = machine_new(move->mem, &sim->newest);
        store_use_compressor(machine_store(move->machines[side]),
                             &(struct store_compressor){.algorithm = sim_compressor()});
        list_init(&move->waiting[side]);
        restore_keep(
            move, side,
            machine_new(move->mem,
                        &(struct era){.number = 1, .cluster_version = FENCE_CLUSTER_VERSION}));
    }
    clients_start(move);
    watchers_start(move);
    movers_start(move);
    sim_at(target, TICK_NS, tick, move, 0);
}
