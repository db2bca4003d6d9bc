/*
 * Restores each cluster to each of its earlier records of the move. A proxy or a command must
 * recognize every state with two owners, and the steps of `synod shard repair` must end it.
 */
#include "sim/move/internal.h"

void restore_keep(struct move *move, enum side side, struct machine *restored)
{
    struct machine **index = &move->backups[side][move->backups_count[side]++ % BACKUPS_MAX];
    if (*index != NULL)
        machine_free(*index);
    *index = restored;
}

static bool answers_reads(const struct move *move, const struct machine *machine)
{
    return fence_scope(machine, move->prefix, false) == REFUSAL_NONE;
}

static void judge_report(struct move *move, const struct machine *machine)
{
    struct shard own, covering;
    if (!shard_own(machine, &own))
        own.phase = SHARD_NONE;
    if (!shard_move_covering(machine, move->prefix, &covering))
        covering.phase = SHARD_NONE;
    demand(move, shard_serves(&own, covering.phase, move->prefix) == answers_reads(move, machine),
           "owner", "a restored cluster %s the prefix, and is reported otherwise",
           answers_reads(move, machine) ? "serves" : "refuses");
}

static void apply_step(struct machine *machine, enum command_kind kind, struct shard shard)
{
    uint8_t storage[1024];
    struct buffer entry = buffer_over(storage, sizeof storage);
    log_entry(machine, &(struct command){kind, .payload = SHARD_PAYLOAD(.shard = shard)}, &entry);
    machine_apply(machine, machine_slot(machine) + 1, buffer_bytes(&entry));
}

/* THAW stands for the timeout of a freeze that the backup has. */
static void repair(struct move *move, struct machine *source)
{
    struct shard own, record;
    (void)shard_own(move->machines[TARGET], &own);
    own.endpoints = bytes_text("target");
    if (shard_move_covering(source, move->prefix, &record))
        apply_step(source, COMMAND_SHARD_THAW, record);
    apply_step(source, COMMAND_SHARD_FREEZE, own);
    if (shard_move_covering(source, move->prefix, &record))
        apply_step(source, COMMAND_SHARD_COMMIT, record);
    demand(move, !answers_reads(move, source), "owner", "the prefix has two owners after a repair");
}

void restore_judge(struct move *move)
{
    for (enum side side = 0; side < SIDES && !from_etcd(move); side++) {
        for (uint32_t i = 0; i < BACKUPS_MAX && move->backups[side][i] != NULL; i++) {
            struct machine *restored = move->backups[side][i];
            judge_report(move, restored);
            if (side == SOURCE && move->activated_ns != 0 && answers_reads(move, restored))
                repair(move, restored);
        }
    }
}
