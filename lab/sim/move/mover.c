/* Stands in for `synod shard split`, `synod shard drop` and `synod import --live [--abort]`. Each
 * step is one call. At any step the mover may be killed or paused, or its call may be late. */
#include "sim/move/internal.h"

#define SOURCE_ID 1
#define TARGET_ID 2

enum step {
    STEP_LOCATE,
    STEP_PREPARE,
    STEP_RECEIVE,
    STEP_RESUME, /* another round of the same attempt */
    STEP_FETCH,
    STEP_BASE,
    STEP_COPY,
    STEP_LIST_TARGET,
    STEP_LIST_SOURCE,
    STEP_LEASES,
    STEP_FREEZE,
    STEP_COMMIT,
    STEP_ACTIVATE,
    STEP_DROP,
    STEP_THAW,
    /* Voiding earlier attempts at an etcd. */
    STEP_VOID, /* of an abort */
    STEP_ALARMS,
    STEP_CLEAR,
};

struct mover {
    struct move *move;
    uint64_t incarnation; /* answers to an earlier one are ignored */
    bool aborts;
    bool leases_in_doubt; /* a LEASES may still be applied, unless a new attempt voids it */
    enum step step;
    struct shard own;    /* the target's record, with this mover's attempt */
    struct shard freeze; /* the source's record; its phase is NONE before the freeze */
    int64_t copied;      /* the target's revision */
    bool behind;         /* the source has more than the last fetch gave */
    struct command_copy copy;
    struct answer listed; /* the target's leases, then what to set; or etcd's alarms */
};

static void mover_step(struct mover *mover, enum step step);

/* --- Lifecycle ------------------------------------------------------------------------------- */

static void mover_boot(void *owner, uint64_t incarnation)
{
    struct mover *mover = owner;
    struct move *move = mover->move;
    if (incarnation != mover->incarnation)
        return;
    *mover = (struct mover){.move = move, .incarnation = incarnation, .aborts = mover->aborts};
    if (move->stage == STAGE_FAULTS)
        mover->aborts = from_etcd(move) && move->target_known && draw_percent(&move->prng, 35);
    mover_step(mover, mover->aborts ? STEP_VOID : from_etcd(move) ? STEP_RECEIVE : STEP_LOCATE);
}

static void mover_restart(struct mover *mover)
{
    struct move *move = mover->move;
    uint64_t delay = draw_logarithmic(&move->prng, 10 * MS, SECONDS);
    sim_at(move->sim, move_now(move) + delay, mover_boot, mover, ++mover->incarnation);
}

/* Begins another round after a failed call. */
static void mover_resume(struct mover *mover)
{
    if (mover->leases_in_doubt)
        mover_restart(mover);
    else
        mover_step(mover, STEP_RESUME);
}

void movers_start(struct move *move)
{
    move->movers = arena_zero(&move->arena, MOVERS_MAX * sizeof *move->movers);
    uint64_t first =
        draw_between(&move->prng, move->options->safety_ns / 8, move->options->safety_ns / 2);
    for (uint32_t i = 0; i < MOVERS_MAX; i++) {
        uint64_t start = first + draw_logarithmic(&move->prng, MS, 2 * SECONDS);
        move->movers[i].move = move;
        if (i < move->options->movers)
            sim_at(move->sim, start, mover_boot, &move->movers[i], 0);
    }
}

void movers_kill(struct move *move)
{
    for (uint32_t i = 0; i < MOVERS_MAX; i++)
        move->movers[i].incarnation++;
}

void mover_run(struct move *move, bool abort)
{
    move->movers[0].aborts = abort;
    mover_restart(&move->movers[0]);
}

/* --- Requests -------------------------------------------------------------------------------- */

static struct call shard_call(const struct mover *mover, enum side side, enum command_kind kind,
                              struct shard shard)
{
    shard.prefix = mover->move->prefix;
    return (struct call){CALL_WRITE, side,
                         .command = {kind, .payload = SHARD_PAYLOAD(.shard = shard)}};
}

static struct call receive_call(const struct mover *mover)
{
    struct move *move = mover->move;
    uint8_t *ticket = arena_zero(&move->arena, SHARD_TICKET_SIZE);
    store_u64(ticket, prng_next(&move->prng) | 1);
    return shard_call(mover, TARGET, COMMAND_SHARD_RECEIVE,
                      (struct shard){.cluster = SOURCE_ID,
                                     .ticket = bytes_of(ticket, SHARD_TICKET_SIZE),
                                     .from_etcd = from_etcd(move)});
}

static struct call leases_call(const struct mover *mover)
{
    struct call call = shard_call(mover, TARGET, COMMAND_SHARD_LEASES, mover->own);
    SHARD_COMMAND(&call.command)->leases = mover->listed.leases;
    SHARD_COMMAND(&call.command)->leases_count = mover->listed.count;
    return call;
}

static uint64_t alarm_id(const struct mover *mover)
{
    return mover->own.number;
}

static struct call freeze_call(const struct mover *mover)
{
    if (from_etcd(mover->move))
        return (struct call){CALL_RAISE, SOURCE, .alarm = ALARM_CORRUPT,
                             .alarm_id = alarm_id(mover)};
    return shard_call(mover, SOURCE, COMMAND_SHARD_FREEZE,
                      (struct shard){.cluster = TARGET_ID,
                                     .ticket = mover->own.ticket,
                                     .endpoints = bytes_text("target")});
}

static struct call call_for(struct mover *mover)
{
    struct prng *prng = &mover->move->prng;
    switch (mover->step) {
    case STEP_LOCATE:
        return (struct call){CALL_LOCATE, .side = SOURCE};
    case STEP_PREPARE:
        return shard_call(mover, SOURCE, COMMAND_SHARD_PREPARE, (struct shard){0});
    case STEP_RECEIVE:
    case STEP_VOID:
        return receive_call(mover);
    case STEP_RESUME:
        return (struct call){CALL_LOCATE, .side = TARGET};
    case STEP_FETCH:
        return (struct call){CALL_WATCH, SOURCE, .area = INSIDE, .from = mover->copied + 1,
                             .limit = draw_percent(prng, 30) ? 3 : 1000};
    case STEP_BASE:
        return (struct call){CALL_BASE, .side = SOURCE};
    case STEP_COPY:
        return (struct call){
            CALL_WRITE, TARGET,
            .command = {COMMAND_COPY, .payload = PAYLOAD_OF(struct command_copy, mover->copy)}};
    case STEP_LIST_TARGET:
        return (struct call){CALL_LEASES, .side = TARGET};
    case STEP_LIST_SOURCE:
        return (struct call){CALL_LEASES, .side = SOURCE};
    case STEP_LEASES:
        return leases_call(mover);
    case STEP_FREEZE:
        return freeze_call(mover);
    case STEP_COMMIT:
        return shard_call(mover, SOURCE, COMMAND_SHARD_COMMIT, mover->freeze);
    case STEP_ACTIVATE:
        return shard_call(mover, TARGET, COMMAND_SHARD_ACTIVATE, mover->freeze);
    case STEP_DROP:
        return shard_call(mover, SOURCE, COMMAND_SHARD_DROP, (struct shard){0});
    case STEP_THAW:
        return shard_call(mover, SOURCE, COMMAND_SHARD_THAW, mover->freeze);
    case STEP_ALARMS:
        return (struct call){CALL_ALARMS, .side = SOURCE};
    case STEP_CLEAR:
        break;
    }
    return (struct call){CALL_CLEAR, SOURCE, .alarm_id = mover->listed.alarms[mover->listed.count]};
}

/* --- Answers --------------------------------------------------------------------------------- */

static bool frozen(const struct mover *mover)
{
    return mover->freeze.phase != SHARD_NONE;
}

static void on_active(struct mover *mover)
{
    struct move *move = mover->move;
    move->finished = true;
    if (!from_etcd(move) && draw_percent(&move->prng, 50))
        mover_step(mover, STEP_DROP);
}

static void on_received(struct mover *mover, const struct answer *answer)
{
    mover->move->target_known = true;
    mover->own = answer->record;
    mover->copied = answer->revision;
    if (mover->own.phase == SHARD_ACTIVE)
        on_active(mover);
    else
        mover_step(mover, from_etcd(mover->move) ? STEP_ALARMS : STEP_FETCH);
}

static void on_resumed(struct mover *mover, const struct answer *answer)
{
    mover->copied = answer->revision;
    mover->freeze = (struct shard){0};
    if (answer->record.phase == SHARD_RECEIVING && answer->record.number == mover->own.number)
        mover_step(mover, STEP_FETCH);
    else
        mover_restart(mover);
}

static void on_copied(struct mover *mover)
{
    bool more = frozen(mover) ? mover->copied < mover->freeze.revision : mover->behind;
    mover_step(mover, more ? STEP_FETCH : STEP_LIST_TARGET);
}

static void on_fetched(struct mover *mover, const struct answer *answer)
{
    mover->behind = answer->count >= 10;
    mover->copy = (struct command_copy){.after = mover->copied,
                                        .upto = answer->revision,
                                        .changes = answer->kvs,
                                        .changes_count = answer->count};
    if (answer->revision > mover->copied)
        mover_step(mover, STEP_COPY);
    else
        on_copied(mover);
}

/* Compaction has overtaken the target. It gets the difference to the keys at that revision. */
static void on_base(struct mover *mover, const struct answer *answer)
{
    struct kv *changes = arena_alloc(&mover->move->arena, AREA_KEYS * sizeof *changes);
    uint32_t count = 0;
    uint32_t present = 0;
    if (answer->has_proof) { /* the source may have deleted the moved keys */
        mover_restart(mover);
        return;
    }
    for (uint32_t i = 0; i < answer->count; i++) {
        const struct kv *kv = &answer->kvs[i];
        present |= 1U << key_index(kv->key);
        if (kv->mod_revision <= mover->copied)
            continue;
        uint32_t at = count++;
        for (; at > 0 && changes[at - 1].mod_revision > kv->mod_revision; at--)
            changes[at] = changes[at - 1];
        changes[at] = *kv;
    }
    for (uint32_t key = 0; key < AREA_KEYS; key++) {
        if ((present >> key & 1) == 0)
            changes[count++] =
                (struct kv){.key = area_key(INSIDE, key), .mod_revision = answer->compacted};
    }
    mover->behind = true;
    mover->copy = (struct command_copy){.after = mover->copied,
                                        .upto = answer->compacted,
                                        .without_past = true,
                                        .changes = changes,
                                        .changes_count = count};
    mover_step(mover, STEP_COPY);
}

/* 0: the list lacks it. */
static int64_t ttl_in(const struct answer *list, int64_t id)
{
    for (uint32_t i = 0; i < list->count; i++) {
        if (list->leases[i].id == id)
            return list->leases[i].ttl;
    }
    return 0;
}

/* Sends the difference, even if it is empty, because LEASES also checks the attempt. */
static void on_source_leases(struct mover *mover, const struct answer *source)
{
    const struct answer *target = &mover->listed;
    struct lease_info *leases =
        arena_alloc(&mover->move->arena, (source->count + target->count) * sizeof *leases);
    uint32_t count = 0;
    for (uint32_t i = 0; i < source->count; i++) {
        if (ttl_in(target, source->leases[i].id) != source->leases[i].ttl)
            leases[count++] = source->leases[i];
    }
    for (uint32_t i = 0; i < target->count; i++) {
        if (ttl_in(source, target->leases[i].id) == 0)
            leases[count++] = (struct lease_info){.id = target->leases[i].id};
    }
    mover->listed = (struct answer){.leases = leases, .count = count};
    mover_step(mover, STEP_LEASES);
}

static void on_frozen(struct mover *mover, const struct answer *answer)
{
    mover->freeze = answer->record;
    if (from_etcd(mover->move)) {
        mover->freeze = mover->own;
        mover->freeze.revision = answer->revision;
    }
    mover_step(mover, STEP_FETCH);
}

/* Only the alarms of earlier attempts are void. */
static void clear_next(struct mover *mover)
{
    while (mover->listed.count > 0) {
        if (mover->listed.alarms[--mover->listed.count] < mover->own.number) {
            mover_step(mover, STEP_CLEAR);
            return;
        }
    }
    if (mover->aborts)
        mover_restart(mover);
    else
        mover_step(mover, STEP_FETCH);
}

static void on_success(struct mover *mover, const struct answer *answer)
{
    enum step decision = from_etcd(mover->move) ? STEP_ACTIVATE : STEP_COMMIT;
    switch (mover->step) {
    case STEP_LOCATE:
    case STEP_COMMIT:
        mover->freeze = answer->has_proof ? answer->record : (struct shard){0};
        mover_step(mover, answer->has_proof ? STEP_ACTIVATE : STEP_PREPARE);
        break;
    case STEP_PREPARE:
        mover_step(mover, STEP_RECEIVE);
        break;
    case STEP_RECEIVE:
    case STEP_VOID:
        on_received(mover, answer);
        break;
    case STEP_RESUME:
        on_resumed(mover, answer);
        break;
    case STEP_FETCH:
        on_fetched(mover, answer);
        break;
    case STEP_BASE:
        on_base(mover, answer);
        break;
    case STEP_COPY:
        mover->copied = mover->copy.upto;
        on_copied(mover);
        break;
    case STEP_LIST_TARGET:
        mover->listed = *answer;
        mover_step(mover, STEP_LIST_SOURCE);
        break;
    case STEP_LIST_SOURCE:
        on_source_leases(mover, answer);
        break;
    case STEP_LEASES:
        mover_step(mover, frozen(mover) ? decision : STEP_FREEZE);
        break;
    case STEP_FREEZE:
        on_frozen(mover, answer);
        break;
    case STEP_ACTIVATE:
        on_active(mover);
        break;
    case STEP_DROP:
        break;
    case STEP_THAW:
        mover_resume(mover);
        break;
    case STEP_ALARMS:
        mover->listed = *answer;
        clear_next(mover);
        break;
    case STEP_CLEAR:
        clear_next(mover);
        break;
    }
}

static void on_answer(struct call *call)
{
    struct mover *mover = call->owner;
    const struct answer *answer = &call->answer;
    bool copying = mover->step >= STEP_FETCH && mover->step <= STEP_LEASES;
    if (call->token != mover->incarnation)
        return;
    mover->leases_in_doubt |= mover->step == STEP_LEASES && answer->outcome == OUTCOME_UNKNOWN;
    if (answer->outcome == OUTCOME_OK)
        on_success(mover, answer);
    else if (mover->step == STEP_FETCH && answer->refusal == REFUSAL_COMPACTED)
        mover_step(mover, STEP_BASE);
    else if (answer->outcome == OUTCOME_NOT_SENT && draw_percent(&mover->move->prng, 80))
        mover_step(mover, mover->step);
    else if (mover->freeze.phase == SHARD_FROZEN && mover->step != STEP_THAW)
        mover_step(mover, STEP_THAW);
    else if (!frozen(mover) && copying && answer->refusal != REFUSAL_PREFIX_MOVED)
        mover_resume(mover);
    else
        mover_restart(mover);
}

/* Faults are likelier from the freeze on, where they matter most. */
static bool strikes(struct mover *mover, uint32_t rate)
{
    struct move *move = mover->move;
    bool critical = mover->step >= STEP_LEASES;
    return move->stage == STAGE_FAULTS && draw_chance(&move->prng, critical ? rate : rate / 4);
}

static void mover_step(struct mover *mover, enum step step)
{
    struct move *move = mover->move;
    mover->step = step;
    struct call call = call_for(mover);
    call.done = on_answer;
    call.owner = mover;
    call.token = mover->incarnation;
    call.late = strikes(mover, move->options->mover_late);
    if (strikes(mover, move->options->mover_pause))
        call.pause_ns = draw_logarithmic(&move->prng, 50 * MS, 4 * SECONDS);
    /* What changes after the mover has listed the leases is the easiest to lose. */
    if (step == STEP_LEASES && strikes(mover, SIM_MILLION / 2))
        call.pause_ns = prng_below(&move->prng, (frozen(mover) ? SHARD_FREEZE_MS : 500) * MS);
    sim_trace(move->sim, 0, "mover", (uint64_t)(mover - move->movers), step);
    call_dispatch(move, &call);
    if (!strikes(mover, move->options->mover_kill))
        return;
    move->result->move.movers_killed++;
    if (draw_percent(&move->prng, 75))
        mover_restart(mover);
    else
        mover->incarnation++;
}
