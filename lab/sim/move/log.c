/* Applies each chosen entry to a machine that never crashes or lags, so that the oracles see both
 * clusters after every command, in the order of true time. */
#include "sim/move/internal.h"

#include "sim/compressor.h"

struct batch {
    struct move *move;
    enum side side;
    struct reader commands;
    struct arena arena;
    enum refusal refusal;
};

static void on_result(void *owner, uint64_t sequence, uint32_t index, const struct result *result)
{
    struct batch *batch = owner;
    struct command command;
    struct bytes encoded = read_bytes(&batch->commands, read_u32(&batch->commands));
    (void)sequence;
    (void)index;
    batch->refusal = result->refusal;
    if (command_decode_with(encoded, sim_compressor(), &batch->arena, &command) == STATUS_OK)
        judge_applied(batch->move, batch->side, &command, result);
}

void log_entry(const struct machine *machine, const struct command *command, struct buffer *entry)
{
    uint8_t header[BATCH_HEADER_SIZE];
    batch_header_store(header, &(struct batch_header){.origin = 1,
                                                      .incarnation = 1,
                                                      .sequence = machine_slot(machine) + 1,
                                                      .count = 1});
    buffer_append(entry, bytes_of(header, sizeof header));
    command_encode(entry, command);
    ensure(!entry->failed);
}

enum refusal log_apply(struct move *move, enum side side, uint64_t slot, struct bytes entry)
{
    struct machine *machine = move->machines[side];
    struct batch batch = {.move = move, .side = side};
    struct batch_header header = {0};
    uint64_t fence = fence_digest(machine);
    int64_t compacted = store_compacted(machine_store(machine));
    if (batch_header_load(entry, &header) == STATUS_OK)
        batch.commands = reader_of(bytes_from(entry, BATCH_HEADER_SIZE));
    arena_init(&batch.arena, move->mem);
    machine_listen(machine, &(struct machine_events){.owner = &batch,
                                                     .node = header.origin,
                                                     .incarnation = header.incarnation,
                                                     .on_result = on_result});
    machine_apply(machine, slot, entry);
    machine_listen(machine, &(struct machine_events){0});
    arena_release(&batch.arena);
    if (fence_digest(machine) != fence)
        judge_backup(move, side);
    if (side == TARGET && store_compacted(machine_store(machine)) != compacted)
        judge_snapshot(move, side);
    return batch.refusal;
}
