/* The service of keys: etcd's KV. */
#include "service/service.h"
#include "service/kv/operation.h"
#include "service/machine_internal.h"

#define KEYS_MAX 8U        /* that the description of a transaction names */
#define COPY_OVERHEAD 256u /* bytes: of a key, its version and a lease */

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

/* --- COPY (copy.h) --------------------------------------------------------------------------- */

static void encode_copy(struct buffer *buffer, const struct command *command)
{
    const struct command_copy *copy = &command->copy;
    buffer_u8(buffer, copy->without_past);
    encode_i64(buffer, copy->after);
    encode_i64(buffer, copy->upto);
    buffer_varint(buffer, copy->changes_count);
    for (uint32_t i = 0; i < copy->changes_count; i++) {
        const struct kv *kv = &copy->changes[i];
        buffer_sized(buffer, kv->key);
        buffer_sized(buffer, kv->value);
        encode_i64(buffer, kv->create_revision);
        encode_i64(buffer, kv->mod_revision);
        encode_i64(buffer, kv->version);
        encode_i64(buffer, kv->lease);
    }
    buffer_varint(buffer, copy->leases_count);
    for (uint32_t i = 0; i < copy->leases_count; i++) {
        encode_i64(buffer, copy->leases[i].id);
        encode_i64(buffer, copy->leases[i].ttl);
    }
}

static void decode_copy(struct decoder *d, struct command *command)
{
    struct command_copy *copy = &command->copy;
    copy->without_past = decode_flags(d, 1) != 0;
    copy->after = decode_i64(d);
    copy->upto = decode_i64(d);
    copy->changes_count = decode_count(d, 6);
    struct kv *changes = arena_alloc(d->arena, copy->changes_count * sizeof *changes);
    for (uint32_t i = 0; i < copy->changes_count; i++) {
        changes[i].key = read_sized(&d->r);
        changes[i].value = read_sized(&d->r);
        changes[i].create_revision = decode_i64(d);
        changes[i].mod_revision = decode_i64(d);
        changes[i].version = decode_i64(d);
        changes[i].lease = decode_i64(d);
    }
    copy->leases_count = decode_count(d, 2);
    struct lease_info *leases = arena_zero(d->arena, copy->leases_count * sizeof *leases);
    for (uint32_t i = 0; i < copy->leases_count; i++) {
        leases[i].id = decode_i64(d);
        leases[i].ttl = decode_i64(d);
    }
    copy->changes = changes;
    copy->leases = leases;
}

static bool change_valid(const struct kv *kv)
{
    bool first = kv->version == 1 && kv->create_revision == kv->mod_revision;
    bool later = kv->version > 1 && kv->version < COPY_NUMBER_MAX && kv->create_revision > 1 &&
                 kv->create_revision <= kv->mod_revision;
    return kv->key.size > 0 && kv->key.size + kv->value.size <= COMMAND_BYTES_MAX &&
           (kv->version == 0 || first || later);
}

static enum refusal check_copy(const struct command *command, uint32_t txn_ops_max)
{
    (void)txn_ops_max;
    const struct command_copy *copy = &command->copy;
    bool good = (copy->after > 0 || (copy->after == 0 && copy->upto == 0)) &&
                copy->after <= copy->upto && copy->upto < COPY_NUMBER_MAX &&
                copy->leases_count <= COPY_LEASES_MAX;
    for (uint32_t i = 0; good && i < copy->changes_count; i++) {
        const struct kv *kv = &copy->changes[i];
        int64_t least = i == 0 ? copy->after + 1 : copy->changes[i - 1].mod_revision;
        good = change_valid(kv) && kv->mod_revision >= least && kv->mod_revision <= copy->upto;
    }
    for (uint32_t i = 0; good && i < copy->leases_count; i++) {
        const struct lease_info *lease = &copy->leases[i];
        good = lease->id != 0 && lease->ttl > 0 && lease->ttl <= LEASE_TTL_MAX;
    }
    return good ? REFUSAL_NONE : REFUSAL_COPY_INVALID;
}

static uint64_t cost_copy(const struct command *command)
{
    const struct command_copy *copy = &command->copy;
    uint64_t cost = ((uint64_t)copy->changes_count + copy->leases_count) * COPY_OVERHEAD;
    for (uint32_t i = 0; i < copy->changes_count; i++)
        cost += copy->changes[i].key.size + copy->changes[i].value.size;
    return cost;
}

static void copy_change(struct store *store, const struct kv *kv, bool without_past)
{
    if (kv->version == 0 && kv->lease != 0) {
        store_lease_revoke(store, kv->lease);
    } else if (kv->version == 0) {
        store_delete(store, &(struct key_range){kv->key, kv->value}, NULL, NULL);
    } else {
        struct put put = {.key = kv->key,
                          .value = kv->value,
                          .lease = kv->lease,
                          .past = without_past ? kv : NULL};
        if (kv->lease != 0)
            store_lease_grant(store, kv->lease, LEASE_TTL_MAX);
        store_put(store, &put, NULL);
    }
}

static void apply_copy(struct machine *machine, const struct command *command, bool results,
                       struct result *result)
{
    (void)results;
    const struct command_copy *copy = &command->copy;
    struct store *store = machine->store;
    if (copy->after != 0 && copy->after != store_revision(store)) {
        result->refusal = REFUSAL_COPY_MISPLACED;
        return;
    }
    for (uint32_t i = 0; i < copy->changes_count;) {
        int64_t revision = copy->changes[i].mod_revision;
        store_leap(store, revision - 1);
        store_begin(store);
        for (; i < copy->changes_count && copy->changes[i].mod_revision == revision; i++)
            copy_change(store, &copy->changes[i], copy->without_past);
        store_commit(store);
    }
    store_leap(store, copy->upto);
    if (copy->without_past)
        store_compact(store, copy->upto);
    for (uint32_t i = 0; i < copy->leases_count; i++)
        store_lease_regrant(store, copy->leases[i].id, copy->leases[i].ttl);
}

static void describe_copy(struct text *fields, const struct command *command)
{
    text_add(fields, ",\"revision\":");
    text_i64(fields, command->copy.upto);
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
    [PLACE_OF(COMMAND_COPY)] = {.level = 3,
                                .encode = encode_copy,
                                .decode = decode_copy,
                                .check = check_copy,
                                .cost = cost_copy,
                                .apply = apply_copy,
                                .describe = describe_copy},
};

const struct service kv_service = {
    .types = types,
    .types_count = sizeof types / sizeof *types,
};
