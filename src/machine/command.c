/* Encodes, decodes and validates commands, and computes their cost for the quota. Each function
 * dispatches on the command's kind through the table of services (service.h). */
#include "machine/state.h"

/* An optional prefix of a command, which names its principal. */
#define COMMAND_BY 0x0402u
/* Another, before that one, which names its scope. */
#define COMMAND_SCOPE 0x0380u

const struct command_type *command_type(enum command_kind kind)
{
    unsigned row = SERVICE_OF(kind);
    if (row >= services_end || services[row] == NULL ||
        INDEX_OF(kind) >= services[row]->types_count)
        return NULL;
    const struct command_type *type = &services[row]->types[INDEX_OF(kind)];
    return type->cluster_version != 0 ? type : NULL;
}

void command_encode(struct buffer *buffer, const struct command *command)
{
    command_encode_with(buffer, command, NULL);
}

void command_encode_with(struct buffer *buffer, const struct command *command,
                         struct command_values *values)
{
    const struct command_type *type = command_type(command->kind);
    size_t at = buffer->size;
    buffer_u32(buffer, 0);
    if (command->scope.size > 0) {
        buffer_u16(buffer, COMMAND_SCOPE);
        buffer_sized(buffer, command->scope);
    }
    if (command->who != NULL) {
        buffer_u16(buffer, COMMAND_BY);
        buffer_sized(buffer, command->who->name);
        buffer_varint(buffer, command->who->revision);
    }
    buffer_u16(buffer, (uint16_t)command->kind);
    if (type != NULL && type->code != NULL)
        type->code(&(struct codec){.out = buffer, .context = values}, (struct command *)command);
    if (!buffer->failed)
        store_u32(buffer->data + at, (uint32_t)(buffer->size - at - 4));
}

static enum status decode(struct bytes encoded, struct arena *arena, struct command_values *values,
                          struct command *ret_command)
{
    struct codec c = {.in = reader_of(encoded), .arena = arena, .context = values};
    memset(ret_command, 0, sizeof *ret_command);
    ret_command->kind = read_u16(&c.in);
    if (ret_command->kind == COMMAND_SCOPE) {
        ret_command->scope = read_sized(&c.in);
        code_check(&c, ret_command->scope.size > 0 && ret_command->scope.size <= FENCE_PREFIX_MAX);
        ret_command->kind = read_u16(&c.in);
    }
    if (ret_command->kind == COMMAND_BY) {
        struct principal *who = arena_alloc(arena, sizeof *who);
        who->name = read_sized(&c.in);
        who->revision = read_varint(&c.in);
        ret_command->who = who;
        ret_command->kind = read_u16(&c.in);
    }
    const struct command_type *type = command_type(ret_command->kind);
    if (type == NULL || type->apply == NULL)
        return c.in.failed ? STATUS_INVALID : STATUS_UNSUPPORTED;
    if (type->code != NULL)
        type->code(&c, ret_command);
    return reader_done(&c.in) ? STATUS_OK : STATUS_INVALID;
}

enum status command_decode(struct bytes encoded, struct arena *arena, struct command *ret_command)
{
    return decode(encoded, arena, NULL, ret_command);
}

enum status command_decode_with(struct bytes encoded, struct compressor *algorithm,
                                struct arena *arena, struct command *ret_command)
{
    struct command_values values = {.algorithm = algorithm, .arena = arena};
    enum status status = decode(encoded, arena, &values, ret_command);
    if (values.check == VALUE_INTACT)
        return status;
    return values.check == VALUE_INVALID ? STATUS_CORRUPT : STATUS_IO;
}

uint16_t command_cluster_version(const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    if (type == NULL)
        return UINT16_MAX;
    if (command->scope.size > 0)
        return type->cluster_version > FENCE_CLUSTER_VERSION ? type->cluster_version
                                                             : FENCE_CLUSTER_VERSION;
    if (command->kind == COMMAND_TXN && command_txn_depth(&command->txn) > COMMAND_TXN_DEPTH_USUAL)
        return CLUSTER_VERSION_LARGE_WRITES;
    return command->who != NULL && type->cluster_version < USERS_CLUSTER_VERSION
               ? USERS_CLUSTER_VERSION
               : type->cluster_version;
}

const struct command *command_operation(const struct command *command, struct command *storage)
{
    const struct command_type *type = command_type(command->kind);
    return type != NULL && type->operation != NULL ? type->operation(command, storage) : NULL;
}

static enum refusal check(const struct command *command, uint32_t txn_ops_max, bool admit)
{
    const struct command_type *type = command_type(command->kind);
    if (type == NULL)
        return REFUSAL_UNKNOWN_COMMAND;
    struct command storage;
    const struct command *op = type->operation != NULL ? type->operation(command, &storage) : NULL;
    enum refusal refusal = op != NULL ? operation_check(op, txn_ops_max, 0) : REFUSAL_NONE;
    if (refusal == REFUSAL_NONE && type->check != NULL)
        refusal = type->check(command);
    if (refusal == REFUSAL_NONE && admit && op != NULL && op->kind == COMMAND_TXN)
        refusal = operation_admit(op);
    return refusal;
}

enum refusal command_check_fields(const struct command *command, uint32_t txn_ops_max)
{
    return check(command, txn_ops_max, false);
}

enum refusal command_check(const struct command *command, uint32_t txn_ops_max)
{
    return check(command, txn_ops_max, true);
}

uint64_t command_cost(const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    if (type == NULL)
        return 0;
    struct command storage;
    const struct command *op = type->operation != NULL ? type->operation(command, &storage) : NULL;
    return (op != NULL ? operation_cost(op, 1) : 0) +
           (type->cost != NULL ? type->cost(command) : 0);
}

/* --- For the audit log ------------------------------------------------------------------------ */

#define VALUE_MAX 300U /* bytes of one value after JSON escaping */

void describe_value(struct text *fields, struct bytes value)
{
    size_t at = fields->size;
    value.size = value.size < VALUE_MAX ? value.size : VALUE_MAX;
    text_json(fields, value);
    for (; fields->size - at > VALUE_MAX + 2; text_json(fields, value)) {
        value.size /= 2;
        text_cut(fields, at);
    }
}

void describe_text(struct text *fields, const char *name, struct bytes value)
{
    text_print(fields, ",\"%s\":", name);
    describe_value(fields, value);
}

void describe_number(struct text *fields, const char *name, int64_t value)
{
    text_print(fields, ",\"%s\":%" PRId64, name, value);
}

void describe_range(struct text *fields, const struct key_range *range)
{
    describe_text(fields, "key", range->key);
    if (range->end.size > 0)
        describe_text(fields, "range_end", range->end);
}

void describe_lease(struct text *fields, int64_t id)
{
    text_print(fields, ",\"lease\":\"%" PRIx64 "\"", (uint64_t)id);
}
