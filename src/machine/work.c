/* Estimates the work of applying an entry from the keys that it covers, without applying it.
 *
 * The estimate only lengthens timeouts (replica/loop/slow.c). Members may disagree about it. */
#include "machine/state.h"

/* Deleting a key checksums its value. So many bytes take about as long as one key. */
#define BYTES_PER_KEY 1024u
/* A slow entry's values may be much larger than the average, so at least this size is assumed. */
#define VALUE_BYTES_MIN (32u << 10)
/* A row is unlinked from its tree and freed at once, and its service updates other rows. */
#define KEYS_PER_ROW 4u

struct visits {
    uint64_t keys;
    uint64_t values; /* how many of those keys have their value read */
};

static void visit(struct visits *visits, uint64_t keys, bool values)
{
    visits->keys += keys;
    visits->values += values ? keys : 0;
}

static uint64_t keys_in(const struct store *store, const struct key_range *range)
{
    return key_range_single(range) ? 0 : store_count(store, range);
}

/* The index knows the count only for the current revision. A past one needs the whole walk. */
static void visit_query(struct visits *visits, const struct store *store,
                        const struct range_query *query)
{
    bool current = query->revision <= 0;
    if (query->count_only && current)
        return;
    bool filters = query->min_mod_revision != 0 || query->max_mod_revision != 0 ||
                   query->min_create_revision != 0 || query->max_create_revision != 0;
    uint64_t keys = keys_in(store, &query->range);
    uint64_t returned = query->limit > 0 ? min_u64(keys, (uint64_t)query->limit) : keys;
    visits->keys += query->target == SORT_KEY && current && !filters ? returned : keys;
    if (query->count_only)
        return;
    if (query->target == SORT_VALUE)
        visits->values += keys;
    else if (!query->keys_only)
        visits->values += returned;
}

/* Counts both branches of a transaction. Decoding has bounded the depth. */
static void visit_ops(struct visits *visits, const struct store *store, const struct command *ops,
                      uint32_t count)
{
    for (const struct command *op = ops; count > 0; op++, count--) {
        if (op->kind == COMMAND_DELETE)
            visit(visits, keys_in(store, &op->delete.range), true);
        if (op->kind == COMMAND_RANGE)
            visit_query(visits, store, &op->range);
        if (op->kind != COMMAND_TXN)
            continue;
        for (uint32_t i = 0; i < op->txn.compares_count; i++) {
            const struct compare *compare = &op->txn.compares[i];
            visit(visits, keys_in(store, &compare->range), compare->target == COMPARE_VALUE);
        }
        visit_ops(visits, store, op->txn.success, op->txn.success_count);
        visit_ops(visits, store, op->txn.failure, op->txn.failure_count);
    }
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

static void visit_command(struct visits *visits, struct machine *machine, struct bytes encoded)
{
    struct reader kind = reader_of(encoded);
    struct command command;
    struct command storage;
    if (read_u16(&kind) == COMMAND_PUT ||
        command_decode(encoded, &machine->scratch, &command) != STATUS_OK)
        return;
    const struct command_type *type = command_type(command.kind);
    const struct command *op = command_operation(&command, &storage);
    visit_ops(visits, machine->store, op, op != NULL);
    if (type->visits != NULL)
        visit(visits, type->visits(machine, &command), true);
}

static uint64_t all_keys(const struct machine *machine)
{
    uint64_t keys = store_keys(machine->store);
    for (unsigned i = KEYSPACE_FIRST_SERVICE; i < machine->keyspaces_count; i++)
        keys += KEYS_PER_ROW * keyspace_rows(machine->keyspaces[i]);
    return keys;
}

/* Sizes of single values are not known without a walk, so each counts as the average, or as
 * `value_min`. */
static uint64_t work_of(const struct machine *machine, struct visits visits, uint64_t value_min)
{
    uint64_t bytes = store_size_in_use(machine->store) + machine_keyspaces_size(machine);
    uint64_t each = max_u64(bytes / max_u64(all_keys(machine), 1), value_min);
    return visits.keys +
           (visits.values > bytes / each ? bytes : visits.values * each) / BYTES_PER_KEY;
}

uint64_t machine_entry_work(struct machine *machine, struct bytes entry, uint64_t least)
{
    struct batch_header header;
    uint64_t keys = all_keys(machine);
    if (batch_header_load(entry, &header) != STATUS_OK ||
        work_of(machine, (struct visits){keys, keys}, 1) < least)
        return 0;
    struct reader r = reader_of(bytes_from(entry, BATCH_HEADER_SIZE));
    struct visits visits = {0};
    for (uint32_t i = 0; i < header.count && !r.failed; i++) {
        visit_command(&visits, machine, read_bytes(&r, read_u32(&r)));
        arena_reset(&machine->scratch);
    }
    return work_of(machine, visits, 1) >= least ? work_of(machine, visits, VALUE_BYTES_MIN) : 0;
}
