/* The service of leases. Renewals are not in the log: the lessor times them
 * (replica/serving/lessor.c). */
#include "machine/state.h"
#include "service/kv/command.h"

#define LEASE_COST 64u

static void code_lease(struct codec *c, struct command *command)
{
    code_u64(c, (uint64_t *)&LEASE_COMMAND(command)->id);
    if (command->kind == COMMAND_LEASE_GRANT)
        code_signed(c, &LEASE_COMMAND(command)->ttl);
}

static enum refusal check_grant(const struct command *command)
{
    if (LEASE_COMMAND(command)->ttl > LEASE_TTL_MAX)
        return REFUSAL_LEASE_TTL_TOO_LARGE;
    return LEASE_COMMAND(command)->id == 0 ? REFUSAL_LEASE_NOT_FOUND : REFUSAL_NONE;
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
    return authorize_lease(authority, command->who, LEASE_COMMAND(command)->id, PERMISSION_WRITE);
}

static enum refusal apply_lease(struct machine *machine, const struct command *command)
{
    LEASE_RESULT(&machine->result)->id = LEASE_COMMAND(command)->id;
    LEASE_RESULT(&machine->result)->ttl = LEASE_COMMAND(command)->ttl;
    if (command->kind == COMMAND_LEASE_GRANT)
        return store_lease_grant(machine->store, LEASE_COMMAND(command)->id,
                                 LEASE_COMMAND(command)->ttl);
    store_begin(machine->store);
    enum refusal refusal = store_lease_revoke(machine->store, LEASE_COMMAND(command)->id);
    store_commit(machine->store);
    return refusal;
}

static void describe(struct text *fields, const struct command *command)
{
    describe_lease(fields, LEASE_COMMAND(command)->id);
}

static void code_expire(struct codec *c, struct command *command)
{
    code_u16(c, &EXPIRE_COMMAND(command)->node);
    code_u64(c, &EXPIRE_COMMAND(command)->round);
    uint64_t *ids = code_list(c, &EXPIRE_COMMAND(command)->ids, &EXPIRE_COMMAND(command)->count,
                              sizeof *ids, 16);
    if (codec_reads(c))
        EXPIRE_COMMAND(command)->generations =
            arena_alloc(c->arena, EXPIRE_COMMAND(command)->count * sizeof *ids);
    for (uint32_t i = 0; i < EXPIRE_COMMAND(command)->count; i++) {
        code_u64(c, &ids[i]);
        code_u64(c, (uint64_t *)&EXPIRE_COMMAND(command)->generations[i]);
    }
    if (code_more(c, true)) /* not in those that were written before eras counted */
        code_u32(c, &EXPIRE_COMMAND(command)->era);
}

/* A member that lost the office between proposing and now may have timed the lease wrongly. */
static bool from_lessor(const struct machine *machine, const struct command *command)
{
    const struct command_lessor *lessor = &machine->cluster.lessor;
    return EXPIRE_COMMAND(command)->node == lessor->node &&
           EXPIRE_COMMAND(command)->round == lessor->round &&
           EXPIRE_COMMAND(command)->era == lessor->era;
}

static enum refusal apply_expire(struct machine *machine, const struct command *command)
{
    if (!from_lessor(machine, command))
        return REFUSAL_NONE;
    for (uint32_t i = 0; i < EXPIRE_COMMAND(command)->count; i++) {
        int64_t id = EXPIRE_COMMAND(command)->ids[i];
        /* It may have been revoked and granted anew meanwhile. */
        if (!store_lease_is(machine->store, id, EXPIRE_COMMAND(command)->generations[i]))
            continue;
        store_begin(machine->store);
        store_lease_revoke(machine->store, id);
        store_commit(machine->store);
    }
    return REFUSAL_NONE;
}

static void code_checkpoint(struct codec *c, struct command *command)
{
    code_u16(c, &EXPIRE_COMMAND(command)->node);
    code_u64(c, &EXPIRE_COMMAND(command)->round);
    code_u32(c, &EXPIRE_COMMAND(command)->era);
    uint64_t *ids = code_list(c, &EXPIRE_COMMAND(command)->ids, &EXPIRE_COMMAND(command)->count,
                              sizeof *ids, 10);
    if (codec_reads(c)) {
        EXPIRE_COMMAND(command)->generations =
            arena_alloc(c->arena, EXPIRE_COMMAND(command)->count * sizeof *ids);
        EXPIRE_COMMAND(command)->remaining =
            arena_alloc(c->arena, EXPIRE_COMMAND(command)->count * sizeof *ids);
    }
    for (uint32_t i = 0; i < EXPIRE_COMMAND(command)->count; i++) {
        code_u64(c, &ids[i]);
        code_varint(c, (uint64_t *)&EXPIRE_COMMAND(command)->generations[i]);
        code_varint(c, (uint64_t *)&EXPIRE_COMMAND(command)->remaining[i]);
        code_check(c, (uint64_t)EXPIRE_COMMAND(command)->remaining[i] <= (uint64_t)LEASE_TTL_MAX);
    }
}

static enum refusal apply_checkpoint(struct machine *machine, const struct command *command)
{
    if (!from_lessor(machine, command))
        return REFUSAL_NONE;
    for (uint32_t i = 0; i < EXPIRE_COMMAND(command)->count; i++) {
        int64_t id = EXPIRE_COMMAND(command)->ids[i];
        if (store_lease_is(machine->store, id, EXPIRE_COMMAND(command)->generations[i]))
            store_lease_checkpoint(machine->store, id, EXPIRE_COMMAND(command)->remaining[i]);
    }
    return REFUSAL_NONE;
}

void leases_adopt_checkpoints(struct machine *machine)
{
    if (machine->era.level < ERA_LEVEL_LEASE_CHECKPOINTS &&
        store_has_lease_checkpoints(machine->store))
        machine->era.level = ERA_LEVEL_LEASE_CHECKPOINTS;
}

static const struct command_type types[] = {
    [INDEX_OF(COMMAND_LEASE_GRANT)] = {.level = 1,
                                       .data = true,
                                       .code = code_lease,
                                       .check = check_grant,
                                       .authorize = authorize_grant,
                                       .cost = cost_grant,
                                       .apply = apply_lease,
                                       .describe = describe},
    [INDEX_OF(COMMAND_LEASE_REVOKE)] = {.level = 1,
                                        .data = true,
                                        .code = code_lease,
                                        .authorize = authorize_revoke,
                                        .apply = apply_lease,
                                        .describe = describe},
    [INDEX_OF(COMMAND_LEASE_EXPIRE)] = {.level = 1, .code = code_expire, .apply = apply_expire},
    [INDEX_OF(COMMAND_LEASE_CHECKPOINT)] = {.level = ERA_LEVEL_LEASE_CHECKPOINTS,
                                            .code = code_checkpoint,
                                            .apply = apply_checkpoint},
};

const struct service lease_service = {.types = types, .types_count = COUNT_OF(types)};
