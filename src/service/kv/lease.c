/* The service of leases. Renewals are not in the log: the lessor times them
 * (replica/serving/lessor.c). */
#include "service/machine_internal.h"
#include "service/service.h"

#define LEASE_COST 64u

static void encode_lease(struct buffer *buffer, const struct command *command)
{
    buffer_u64(buffer, (uint64_t)command->lease.id);
    if (command->kind == COMMAND_LEASE_GRANT)
        encode_i64(buffer, command->lease.ttl);
}

static void decode_lease(struct decoder *d, struct command *command)
{
    command->lease.id = (int64_t)read_u64(&d->r);
    if (command->kind == COMMAND_LEASE_GRANT)
        command->lease.ttl = decode_i64(d);
}

static enum refusal check_grant(const struct command *command, uint32_t txn_ops_max)
{
    (void)txn_ops_max;
    if (command->lease.ttl > LEASE_TTL_MAX)
        return REFUSAL_LEASE_TTL_TOO_LARGE;
    return command->lease.id == 0 ? REFUSAL_LEASE_NOT_FOUND : REFUSAL_NONE;
}

static uint64_t cost_grant(const struct command *command)
{
    (void)command;
    return LEASE_COST;
}

static enum refusal authorize_grant(const struct authority *authority,
                                    const struct command *command)
{
    return authorize_user(authority, command->who);
}

static enum refusal authorize_revoke(const struct authority *authority,
                                     const struct command *command)
{
    return authorize_lease(authority, command->who, command->lease.id, PERMISSION_WRITE);
}

static void apply_lease(struct machine *machine, const struct command *command, bool results,
                        struct result *result)
{
    (void)results;
    store_begin(machine->store);
    if (command->kind == COMMAND_LEASE_GRANT)
        result->refusal = store_lease_grant(machine->store, command->lease.id, command->lease.ttl);
    else
        result->refusal = store_lease_revoke(machine->store, command->lease.id);
    store_commit(machine->store);
    result->lease.id = command->lease.id;
    result->lease.ttl = command->kind == COMMAND_LEASE_GRANT ? command->lease.ttl : 0;
}

static void describe(struct text *fields, const struct command *command)
{
    describe_lease(fields, command->lease.id);
}

static void encode_expire(struct buffer *buffer, const struct command *command)
{
    buffer_u16(buffer, command->expire.node);
    buffer_u64(buffer, command->expire.round);
    buffer_varint(buffer, command->expire.count);
    for (uint32_t i = 0; i < command->expire.count; i++) {
        buffer_u64(buffer, (uint64_t)command->expire.ids[i]);
        buffer_u64(buffer, command->expire.generations[i]);
    }
    buffer_u32(buffer, command->expire.era);
}

static void decode_expire(struct decoder *d, struct command *command)
{
    command->expire.node = read_u16(&d->r);
    command->expire.round = read_u64(&d->r);
    uint32_t count = decode_count(d, 2 * sizeof(uint64_t));
    int64_t *ids = arena_alloc(d->arena, count * sizeof *ids);
    uint64_t *generations = arena_alloc(d->arena, count * sizeof *generations);
    for (uint32_t i = 0; i < count; i++) {
        ids[i] = (int64_t)read_u64(&d->r);
        generations[i] = read_u64(&d->r);
    }
    command->expire.ids = ids;
    command->expire.generations = generations;
    command->expire.count = count;
    command->expire.era = decode_era_number(d);
}

static void apply_expire(struct machine *machine, const struct command *command, bool results,
                         struct result *result)
{
    (void)results;
    (void)result;
    const struct cluster *cluster = &machine->cluster;
    /* A member that lost the office between proposing and now may have timed the lease wrongly. */
    if (command->expire.node != cluster->lessor || command->expire.round != cluster->lessor_round ||
        command->expire.era != cluster->lessor_era)
        return;
    for (uint32_t i = 0; i < command->expire.count; i++) {
        int64_t id = command->expire.ids[i];
        /* It may have been revoked and granted anew meanwhile. */
        if (!store_lease_is(machine->store, id, command->expire.generations[i]))
            continue;
        store_begin(machine->store);
        store_lease_revoke(machine->store, id);
        store_commit(machine->store);
    }
}

static const struct command_type types[] = {
    [PLACE_OF(COMMAND_LEASE_GRANT)] = {.level = 1,
                                       .data = true,
                                       .encode = encode_lease,
                                       .decode = decode_lease,
                                       .check = check_grant,
                                       .authorize = authorize_grant,
                                       .cost = cost_grant,
                                       .apply = apply_lease,
                                       .describe = describe},
    [PLACE_OF(COMMAND_LEASE_REVOKE)] = {.level = 1,
                                        .data = true,
                                        .encode = encode_lease,
                                        .decode = decode_lease,
                                        .authorize = authorize_revoke,
                                        .apply = apply_lease,
                                        .describe = describe},
    [PLACE_OF(COMMAND_LEASE_EXPIRE)] = {.level = 1,
                                        .encode = encode_expire,
                                        .decode = decode_expire,
                                        .apply = apply_expire},
};

const struct service lease_service = {
    .types = types,
    .types_count = sizeof types / sizeof *types,
};
