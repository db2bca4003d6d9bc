/* Judges every command that either cluster applies: only the owner accepts requests, and it has
 * the ledger's keys and history. */
#include "sim/move/internal.h"

#include "sim/compressor.h"

static const char *const side_names[SIDES] = {"source", "target"};

static struct store *store_of(const struct move *move, enum side side)
{
    return machine_store(move->machines[side]);
}

static bool owns(const struct move *move, enum side side, enum area area)
{
    if (area == OUTSIDE)
        return side == SOURCE;
    return side == SOURCE ? !move->decided : move->activated_ns != 0;
}

/* Looks at comparisons and at both branches. */
static bool names(const struct command *command, enum area area)
{
    if (command->kind == COMMAND_PUT)
        return key_area(command->put.key) == area;
    if (command->kind == COMMAND_DELETE)
        return key_area(command->delete.range.key) == area;
    const struct txn *txn = &command->txn;
    bool found = key_area(txn->compares[0].range.key) == area;
    for (uint32_t i = 0; i < txn->success_count; i++)
        found |= names(&txn->success[i], area);
    for (uint32_t i = 0; i < txn->failure_count; i++)
        found |= names(&txn->failure[i], area);
    return found;
}

static void judge_write(struct move *move, enum side side, const struct command *command,
                        int64_t revision)
{
    for (enum area area = 0; area < AREAS; area++)
        demand(move, !names(command, area) || owns(move, side, area), "owner",
               "the %s accepts a request for keys that it does not own, at revision %" PRId64,
               side_names[side], revision);
    ledger_apply(move, command, revision);
}

static void judge_keys(struct move *move, enum side side, enum area area, int64_t revision)
{
    struct answer keys = {0};
    keys_read(move, store_of(move, side), area, revision, &keys);
    demand(move, ledger_matches(&move->ledgers[area], revision > 0 ? revision : INT64_MAX, &keys),
           "owner", "the %s's keys differ from the accepted writes, at revision %" PRId64,
           side_names[side], revision > 0 ? revision : keys.revision);
}

/* Whatever the target offers of the past must be right, and it may hide only one more revision
 * than the source does. */
static void judge_history(struct move *move)
{
    struct store *store = store_of(move, TARGET);
    int64_t compacted = store_compacted(store);
    struct call watch = {.area = INSIDE, .from = compacted > 0 ? compacted : 1, .limit = 1000};
    demand(move, compacted <= store_compacted(store_of(move, SOURCE)) + 1, "compaction",
           "the target is compacted at %" PRId64 ", further than the source", compacted);
    judge_keys(move, TARGET, INSIDE, 0);
    judge_keys(move, TARGET, INSIDE, compacted);
    while (watch.from <= store_revision(store) && !sim_violated(move->sim)) {
        struct answer events = {0};
        events_read(move, store, &watch, &events);
        demand(move, ledger_continues(&move->ledgers[INSIDE], watch.from, &events), "watch",
               "the target's history from revision %" PRId64 " is not the source's", watch.from);
        if (events.revision < watch.from)
            break;
        watch.from = events.revision + 1;
    }
}

static void on_decided(struct move *move)
{
    if (!move->decided)
        leases_decided(move);
    move->decided = true;
}

static void on_activated(struct move *move)
{
    if (move->activated_ns != 0)
        return;
    if (from_etcd(move)) {
        move->frozen_step = move->step;
        on_decided(move);
    }
    demand(move, move->decided, "owner", "the target is active before the source has committed");
    move->activated_ns = move_now(move);
    move->result->move.completed++;
    judge_history(move);
    leases_activated(move);
}

static void on_accepted(struct move *move, enum side side, const struct command *command,
                        int64_t revision)
{
    enum command_kind kind = command->kind;
    if (kind == COMMAND_PUT || kind == COMMAND_DELETE || kind == COMMAND_TXN) {
        judge_write(move, side, command, revision);
    } else if (SERVICE_OF(kind) == SERVICE_LEASE) {
        leases_applied(move, side, command);
    } else if (kind == COMMAND_SHARD_FREEZE) {
        move->frozen_step = move->step;
        move->result->move.freezes++;
        calls_release(move, CUE_FREEZE);
    } else if (kind == COMMAND_SHARD_LEASES) {
        if (fence_active(move->machines[SOURCE]) || move->etcd.alarms_count > 0)
            calls_release(move, CUE_LEASES);
    } else if (kind == COMMAND_SHARD_COMMIT) {
        on_decided(move);
        calls_release(move, CUE_COMMIT);
    } else if (kind == COMMAND_SHARD_ACTIVATE) {
        on_activated(move);
    }
    if (SERVICE_OF(kind) == SERVICE_SHARD)
        sim_trace(move->sim, 0, "step of the move", INDEX_OF(kind), (uint64_t)revision);
}

void judge_applied(struct move *move, enum side side, const struct command *command,
                   const struct result *result)
{
    move->step++;
    if (result->refusal == REFUSAL_NONE)
        on_accepted(move, side, command, result->revision);
    for (enum area area = 0; area < AREAS; area++) {
        if (owns(move, side, area) && result->revision != move->revisions[side])
            judge_keys(move, side, area, 0);
    }
    move->revisions[side] = result->revision;
}

/* Ends both the saver and the loader. */
static bool transfer(struct move *move, struct machine_saver *saver, struct machine_loader *loader)
{
    struct buffer saved;
    buffer_init(&saved, move->mem, UINT32_MAX);
    while (machine_save_next(saver, &saved))
        continue;
    machine_save_end(saver);
    bool loaded = machine_load_piece(loader, buffer_bytes(&saved)) == STATUS_OK;
    buffer_release(&saved);
    return machine_load_end(loader) == STATUS_OK && loaded;
}

/* A cluster that is restored from a backup must refuse what the original refused. */
void judge_backup(struct move *move, enum side side)
{
    struct machine *restored =
        machine_new(move->mem, &(struct era){.number = 1, .cluster_version = 1});
    struct machine_saver *saver = machine_save_extras(move->machines[side], &(uint64_t){0});
    bool loaded = saver == NULL || transfer(move, saver, machine_load_extras(restored));
    bool serves = fence_scope(restored, move->prefix, true) == REFUSAL_NONE;
    demand(move, loaded && (!serves || owns(move, side, INSIDE)), "owner", "a backup of the %s %s",
           side_names[side],
           loaded ? "would serve a prefix that it does not own" : "cannot be restored");
    if (fence_active(restored))
        restore_keep(move, side, restored);
    else
        machine_free(restored);
}

/* A copy can make a history that no writes could. Members rarely restart just then. */
void judge_snapshot(struct move *move, enum side side)
{
    struct machine *machine = move->machines[side];
    struct machine *loaded = machine_new(move->mem, machine_era(machine));
    store_use_compressor(machine_store(loaded),
                         &(struct store_compressor){.algorithm = sim_compressor()});
    demand(move,
           transfer(move, machine_save(machine), machine_load(loaded, CLUSTER_VERSION_LATEST)),
           "boot", "the %s cannot load its own snapshot", side_names[side]);
    machine_free(loaded);
}
