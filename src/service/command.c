/* The table of services, and what is asked of a command by way of it. */
#include "service/service.h"

/* In front of a command: who asks for it. */
#define COMMAND_BY 0x0402u

const struct service *const services[SERVICES_MAX] = {
    [SERVICE_OF(COMMAND_PUT)] = &kv_service,
    [SERVICE_OF(COMMAND_LEASE_GRANT)] = &lease_service,
    [SERVICE_OF(COMMAND_LESSOR)] = &cluster_service,
    [SERVICE_OF(COMMAND_USERS)] = &users_service,
    [SERVICE_OF(COMMAND_STREAM_ADD)] = &stream_service,
    [SERVICE_OF(COMMAND_ZNODE_SEAT)] = &znode_service,
    [SERVICE_OF(COMMAND_LOCK)] = &lock_service,
};

const struct command_type *command_type(enum command_kind kind)
{
    const struct service *service =
        SERVICE_OF(kind) < SERVICES_MAX ? services[SERVICE_OF(kind)] : NULL;
    if (service == NULL || PLACE_OF(kind) >= service->types_count)
        return NULL;
    const struct command_type *type = &service->types[PLACE_OF(kind)];
    return type->level != 0 ? type : NULL;
}

void command_encode(struct buffer *buffer, const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    size_t at = buffer->size;
    buffer_u32(buffer, 0);
    if (command->who != NULL) {
        buffer_u16(buffer, COMMAND_BY);
        buffer_sized(buffer, command->who->name);
        buffer_varint(buffer, command->who->revision);
    }
    buffer_u16(buffer, (uint16_t)command->kind);
    if (type != NULL && type->encode != NULL)
        type->encode(buffer, command);
    if (!buffer->failed)
        store_u32(buffer->data + at, (uint32_t)(buffer->size - at - 4));
}

static const struct principal *decode_principal(struct decoder *d)
{
    struct principal *who = arena_alloc(d->arena, sizeof *who);
    who->name = read_sized(&d->r);
    who->revision = read_varint(&d->r);
    return who;
}

enum status command_decode(struct bytes encoded, struct arena *arena, struct command *ret_command)
{
    struct decoder d = {reader_of(encoded), arena, 0, false};
    const struct principal *who = NULL;
    uint16_t kind = read_u16(&d.r);
    if (kind == COMMAND_BY) {
        who = decode_principal(&d);
        kind = read_u16(&d.r);
    }
    *ret_command = (struct command){.kind = (enum command_kind)kind, .who = who};
    const struct command_type *type = command_type(ret_command->kind);
    if (type == NULL || type->apply == NULL)
        return d.r.failed ? STATUS_INVALID : STATUS_UNSUPPORTED;
    if (type->decode != NULL)
        type->decode(&d, ret_command);
    if (reader_done(&d.r))
        return STATUS_OK;
    return d.unsupported ? STATUS_UNSUPPORTED : STATUS_INVALID;
}

uint16_t command_level(const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    if (type == NULL)
        return UINT16_MAX;
    if (command->kind == COMMAND_TXN && command_txn_depth(&command->txn) > COMMAND_TXN_DEPTH_USUAL)
        return ERA_LEVEL_LARGE;
    return command->who != NULL && type->level < USERS_LEVEL ? USERS_LEVEL : type->level;
}

enum refusal command_check_fields(const struct command *command, uint32_t txn_ops_max)
{
    const struct command_type *type = command_type(command->kind);
    if (type == NULL)
        return REFUSAL_UNKNOWN_COMMAND;
    return type->check != NULL ? type->check(command, txn_ops_max) : REFUSAL_NONE;
}

enum refusal command_check(const struct command *command, uint32_t txn_ops_max)
{
    const struct command_type *type = command_type(command->kind);
    enum refusal refusal = command_check_fields(command, txn_ops_max);
    if (refusal == REFUSAL_NONE && type != NULL && type->admit != NULL)
        refusal = type->admit(command);
    return refusal;
}

uint64_t command_cost(const struct command *command)
{
    const struct command_type *type = command_type(command->kind);
    return type != NULL && type->cost != NULL ? type->cost(command) : 0;
}

/* --- For the audit log ------------------------------------------------------------------------ */

#define VALUE_MAX 300U /* of one value, as it is written */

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
    text_add(fields, ",\"");
    text_add(fields, name);
    text_add(fields, "\":");
    describe_value(fields, value);
}

void describe_range(struct text *fields, const struct key_range *range)
{
    describe_text(fields, "key", range->key);
    if (range->end.size > 0)
        describe_text(fields, "range_end", range->end);
}

void describe_lease(struct text *fields, int64_t id)
{
    text_add(fields, ",\"lease\":\"");
    text_hex(fields, (uint64_t)id);
    text_add(fields, "\"");
}
