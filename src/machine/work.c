/* Estimates the work of applying an entry from the keys that it covers, without applying it.
 *
 * The estimate only lengthens timeouts (replica/loop/slow.c). Members may disagree about it. */
#include "machine/state.h"

/* Deleting a key checksums its value. So many bytes take about as long as one key. */
#define BYTES_PER_KEY 1024u
/* The covered values may be much larger than the average, so at least this size is assumed. */
#define VALUE_BYTES_MIN (32u << 10)
/* A row is unlinked from its tree and freed at once, and its service updates other rows. */
#define KEYS_PER_ROW 4u

static uint64_t keys_in(const struct store *store, const struct key_range *range)
{
    return key_range_single(range) ? 0 : store_count(store, range);
}

/* Counts both branches of a transaction. Decoding has bounded the depth. */
static uint64_t keys_covered(const struct store *store, const struct command *ops, uint32_t count)
{
    uint64_t keys = 0;
    for (const struct command *op = ops; count > 0; op++, count--) {
        if (op->kind == COMMAND_DELETE)
            keys += keys_in(store, &op->delete.range);
        if (op->kind == COMMAND_RANGE)
            keys += keys_in(store, &op->range.range);
        if (op->kind != COMMAND_TXN)
            continue;
        for (uint32_t i = 0; i < op->txn.compares_count; i++)
            keys += keys_in(store, &op->txn.compares[i].range);
        keys += keys_covered(store, op->txn.success, op->txn.success_count) +
                keys_covered(store, op->txn.failure, op->txn.failure_count);
    }
    return keys;
}

uint64_t machine_prefix_visits(const struct keyspace *rows, struct bytes prefix,
                               struct arena *arena)
{
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == UINT8_MAX)
        prefix.size--; /* a shorter prefix can only overestimate */
    if (prefix.size == 0)
        return KEYS_PER_ROW * keyspace_rows(rows);
    uint8_t *next = arena_alloc(arena, prefix.size);
    struct bytes end = bytes_copy(next, prefix);
    next[prefix.size - 1]++;
    return KEYS_PER_ROW * (keyspace_rank(rows, end) - keyspace_rank(rows, prefix));
}

static uint64_t command_visits(struct machine *machine, struct bytes encoded)
{
    struct reader kind = reader_of(encoded);
    struct command command;
    struct command storage;
    if (read_u16(&kind) == COMMAND_PUT ||
        command_decode(encoded, &machine->scratch, &command) != STATUS_OK)
        return 0;
    const struct command_type *type = command_type(command.kind);
    const struct command *op = command_operation(&command, &storage);
    return keys_covered(machine->store, op, op != NULL) +
           (type->visits != NULL ? type->visits(machine, &command) : 0);
}

static uint64_t all_keys(const struct machine *machine)
{
    uint64_t keys = store_keys(machine->store);
    for (unsigned i = KEYSPACE_FIRST_SERVICE; i < machine->keyspaces_count; i++)
        keys += KEYS_PER_ROW * keyspace_rows(machine->keyspaces[i]);
    return keys;
}

/* Adds the values of that many keys. Sizes of single values are not known without a walk. */
static uint64_t with_values(const struct machine *machine, uint64_t keys)
{
    uint64_t bytes = store_size_in_use(machine->store) + machine_keyspaces_size(machine);
    uint64_t each = max_u64(bytes / max_u64(all_keys(machine), 1), VALUE_BYTES_MIN);
    return keys + (keys > bytes / each ? bytes : keys * each) / BYTES_PER_KEY;
}

uint64_t machine_entry_work(struct machine *machine, struct bytes entry, uint64_t least)
{
    struct batch_header header;
    if (batch_header_load(entry, &header) != STATUS_OK ||
        with_values(machine, all_keys(machine)) < least)
        return 0;
    struct reader r = reader_of(bytes_from(entry, BATCH_HEADER_SIZE));
    uint64_t keys = 0;
    for (uint32_t i = 0; i < header.count && !r.failed; i++) {
        keys += command_visits(machine, read_bytes(&r, read_u32(&r)));
        arena_reset(&machine->scratch);
    }
    uint64_t work = with_values(machine, keys);
    return work >= least ? work : 0;
}
