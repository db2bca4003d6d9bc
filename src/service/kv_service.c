/* The service of keys: etcd's KV. */
#include "service/machine_internal.h"
#include "service/operation.h"
#include "service/service.h"
#include "service/txn.h"

#define KEYS_MAX 8U /* that the description of a transaction names */

/* A put by itself misses its lease before it misses its key, one in a transaction the other way
 * round: of two reasons, clients of etcd see this one. */
static enum refusal put_check(const struct store *store, const struct put *put)
{
    struct lease_info lease;
    if (put->lease != 0 && !store_lease_get(store, put->lease, &lease))
        return REFUSAL_LEASE_NOT_FOUND;
    return store_put_check(store, put);
}

static void apply_put(struct machine *machine, const struct command *command, bool results,
                      struct result *result)
{
    (void)results;
    const struct put *put = &command->put;
    result->refusal = put_check(machine->store, put);
    if (result->refusal != REFUSAL_NONE)
        return;
    store_begin(machine->store);
    txn_put(machine->store, put, result);
    store_commit(machine->store);
}

static void apply_delete(struct machine *machine, const struct command *command, bool results,
                         struct result *result)
{
    store_begin(machine->store);
    txn_delete(machine->store, command, &machine->scratch, results, result);
    store_commit(machine->store);
}

static void apply_txn(struct machine *machine, const struct command *command, bool results,
                      struct result *result)
{
    store_begin(machine->store);
    txn_run(machine->store, &command->txn, &machine->scratch, results, result);
    store_commit(machine->store);
}

static void describe_put(struct text *fields, const struct command *command)
{
    describe_text(fields, "key", command->put.key);
}

static void describe_delete(struct text *fields, const struct command *command)
{
    describe_range(fields, &command->delete.range);
}

struct writes {
    uint32_t count;
    uint32_t ranges; /* of them, deletions of more than one key */
};

/* Names the first keys that a transaction may write, and counts all. */
static void describe_keys(struct text *fields, const struct command *commands, uint32_t count,
                          struct writes *writes)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct command *command = &commands[i];
        writes->ranges += command->kind == COMMAND_DELETE && command->delete.range.end.size > 0;
        if (command->kind == COMMAND_TXN) {
            describe_keys(fields, command->txn.success, command->txn.success_count, writes);
            describe_keys(fields, command->txn.failure, command->txn.failure_count, writes);
        } else if (command->kind != COMMAND_RANGE && writes->count++ < KEYS_MAX) {
            text_add(fields, writes->count == 1 ? "" : ",");
            describe_value(fields, command->kind == COMMAND_PUT ? command->put.key
                                                                : command->delete.range.key);
        }
    }
}

static void describe_txn(struct text *fields, const struct command *command)
{
    struct writes writes = {0};
    text_add(fields, ",\"keys\":[");
    describe_keys(fields, command, 1, &writes);
    text_add(fields, "],\"writes\":");
    text_u64(fields, writes.count);
    text_add(fields, ",\"range_deletions\":");
    text_u64(fields, writes.ranges);
}

static void encode_compact(struct buffer *buffer, const struct command *command)
{
    encode_i64(buffer, command->compact.revision);
}

static void decode_compact(struct decoder *d, struct command *command)
{
    command->compact.revision = decode_i64(d);
}

static void apply_compact(struct machine *machine, const struct command *command, bool results,
                          struct result *result)
{
    (void)results;
    result->refusal = store_compact(machine->store, command->compact.revision);
}

static void describe_compact(struct text *fields, const struct command *command)
{
    text_add(fields, ",\"revision\":");
    text_i64(fields, command->compact.revision);
}

#define OPERATION                                                                                  \
    .level = 1, .data = true, .encode = operation_encode, .decode = operation_decode,              \
    .check = operation_check, .authorize = authorize_operation, .cost = operation_cost

static const struct command_type types[] = {
    [PLACE_OF(COMMAND_PUT)] = {OPERATION, .apply = apply_put, .describe = describe_put},
    [PLACE_OF(COMMAND_DELETE)] = {OPERATION, .apply = apply_delete, .describe = describe_delete},
    [PLACE_OF(COMMAND_TXN)] = {OPERATION, .admit = operation_admit, .apply = apply_txn,
                               .describe = describe_txn},
    [PLACE_OF(COMMAND_RANGE)] = {OPERATION},
    [PLACE_OF(COMMAND_COMPACT)] = {.level = 1,
                                   .encode = encode_compact,
                                   .decode = decode_compact,
                                   .apply = apply_compact,
                                   .describe = describe_compact},
};

const struct service kv_service = {
    .types = types,
    .types_count = sizeof types / sizeof *types,
};
