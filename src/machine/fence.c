#include "machine/state.h"

bool fence_stands(const struct machine *machine)
{
    return machine->fence != NULL &&
           keyspace_rows(machine->keyspaces[machine->fence->keyspace]) > 0;
}

uint64_t fence_digest(const struct machine *machine)
{
    return fence_stands(machine) ? keyspace_digest(machine->keyspaces[machine->fence->keyspace])
                                 : 0;
}

enum refusal fence_touch(const struct machine *machine, const struct touch *touch)
{
    return fence_stands(machine) ? machine->fence->fence(machine, touch) : REFUSAL_NONE;
}

static enum refusal fence_range(const struct machine *machine, struct key_range range, bool writes)
{
    return fence_touch(machine, &(struct touch){TOUCH_RANGE, writes, .range = range});
}

/* In a transaction that may write, reads count as writes: all of it happens in one cluster. */
static enum refusal fence_operation(const struct machine *machine, const struct command *op,
                                    bool writes)
{
    enum refusal refusal = REFUSAL_NONE;
    if (op->kind == COMMAND_PUT) {
        refusal = fence_range(machine, (struct key_range){.key = op->put.key}, true);
        if (refusal == REFUSAL_NONE && op->put.lease != 0)
            refusal = fence_lease(machine, op->put.lease, true);
    } else if (op->kind == COMMAND_DELETE) {
        refusal = fence_range(machine, op->delete.range, true);
    } else if (op->kind == COMMAND_RANGE) {
        refusal = fence_range(machine, op->range.range, writes);
    } else if (op->kind == COMMAND_TXN) {
        for (uint32_t i = 0; i < op->txn.compares_count && refusal == REFUSAL_NONE; i++)
            refusal = fence_range(machine, op->txn.compares[i].range, writes);
        for (uint32_t i = 0; i < txn_size(&op->txn) && refusal == REFUSAL_NONE; i++)
            refusal = fence_operation(machine, txn_at(&op->txn, i), writes);
    }
    return refusal;
}

enum refusal fence_command(const struct machine *machine, const struct command *command,
                           struct arena *arena)
{
    if (!fence_stands(machine))
        return REFUSAL_NONE;
    const struct command_type *type = command_type(command->kind);
    struct command storage;
    struct footprint footprint = {0};
    const struct command *op = command_operation(command, &storage);
    bool writes = command->kind != COMMAND_TXN || !command_txn_read_only(&command->txn);
    enum refusal refusal = REFUSAL_NONE;
    if (command->scope.size > 0 || op != NULL)
        refusal = fence_scope(machine, command->scope, writes);
    if (refusal == REFUSAL_NONE && op != NULL)
        refusal = fence_operation(machine, op, writes);
    if (type != NULL && type->footprint != NULL)
        footprint = type->footprint(command, arena);
    for (uint32_t i = 0; i < footprint.count && refusal == REFUSAL_NONE; i++)
        refusal = fence_touch(machine, &footprint.touches[i]);
    return refusal;
}
