/* Finds the keys and leases that a command touches, and asks the shard service whether this cluster
 * still serves them or their prefix has moved (fence.h). Also encodes a prefix's hash, its mark, in
 * lease IDs. */
#include "machine/state.h"

bool fence_active(const struct machine *machine)
{
    return machine->fence != NULL &&
           keyspace_rows(machine->keyspaces[machine->fence->keyspace]) > 0;
}

uint64_t fence_digest(const struct machine *machine)
{
    return fence_active(machine) ? keyspace_digest(machine->keyspaces[machine->fence->keyspace])
                                 : 0;
}

enum refusal fence_touch(const struct machine *machine, const struct touch *touch)
{
    return fence_active(machine) ? machine->fence->fence(machine, touch) : REFUSAL_NONE;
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
    if (!fence_active(machine))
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

/* --- Marks ------------------------------------------------------------------------------------ */

/* A marked ID is a 0 bit, a 1 bit, 23 bits of the prefix's hash, and 39 random bits. All members
 * and all releases must compute the same mark. */
#define MARKED (INT64_C(1) << 62)
#define MARK_SHIFT 39

int64_t fence_lease_id(struct bytes scope, uint64_t random)
{
    if (scope.size == 0)
        return (int64_t)random & (MARKED - 1);
    uint64_t mark = hash_bytes(0, scope) >> (MARK_SHIFT + 2) << MARK_SHIFT;
    return MARKED | (int64_t)(mark | (random & ((UINT64_C(1) << MARK_SHIFT) - 1)));
}

bool fence_has_mark(int64_t lease, struct bytes prefix)
{
    return lease >= MARKED && lease == fence_lease_id(prefix, (uint64_t)lease);
}

static int64_t if_foreign(int64_t lease, struct bytes scope)
{
    return lease >= MARKED && !fence_has_mark(lease, scope) ? lease : 0;
}

static int64_t foreign_in_operation(const struct command *op, struct bytes scope)
{
    int64_t lease = op->kind == COMMAND_PUT ? if_foreign(op->put.lease, scope) : 0;
    for (uint32_t i = 0; op->kind == COMMAND_TXN && i < txn_size(&op->txn) && lease == 0; i++)
        lease = foreign_in_operation(txn_at(&op->txn, i), scope);
    return lease;
}

int64_t fence_foreign_lease(const struct command *command, struct bytes scope, struct arena *arena)
{
    const struct command_type *type = command_type(command->kind);
    struct command storage;
    const struct command *op = command_operation(command, &storage);
    int64_t lease = op != NULL ? foreign_in_operation(op, scope) : 0;
    if (type == NULL || type->footprint == NULL)
        return lease;
    struct footprint footprint = type->footprint(command, arena);
    for (uint32_t i = 0; i < footprint.count && lease == 0; i++)
        lease = if_foreign(footprint.touches[i].lease, scope);
    return lease;
}
