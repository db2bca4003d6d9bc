/* The commands that move a prefix to another cluster: encoding, validation, permissions and costs.
 * source.c and target.c apply them. */
#include "service/shard/records.h"

#define LEASE_COST 64U

static void code(struct codec *c, struct command *command)
{
    struct command_shard *asked = SHARD_COMMAND(command);
    code_shard(c, &asked->shard);
    if (command->kind != COMMAND_SHARD_LEASES)
        return;
    struct lease_info *leases = CODE_LIST(c, asked->leases, 9);
    for (uint32_t i = 0; i < asked->leases_count; i++) {
        code_u64(c, (uint64_t *)&leases[i].id);
        code_signed(c, &leases[i].ttl);
    }
}

static enum refusal check(const struct command *command)
{
    const struct command_shard *asked = SHARD_COMMAND(command);
    bool names_target =
        command->kind == COMMAND_SHARD_FREEZE || command->kind == COMMAND_SHARD_REDIRECT;
    bool needs_ticket = names_target || command->kind == COMMAND_SHARD_RECEIVE;
    bool valid = shard_valid(&asked->shard) && asked->leases_count <= SHARD_LEASES_MAX &&
                 (!names_target || asked->shard.endpoints.size > 0) &&
                 (!needs_ticket || (asked->shard.ticket.size > 0 && asked->shard.cluster != 0));
    for (uint32_t i = 0; valid && i < asked->leases_count; i++) {
        const struct lease_info *lease = &asked->leases[i];
        valid = lease->id != 0 && lease->ttl >= 0 && lease->ttl <= LEASE_TTL_MAX;
    }
    return valid ? REFUSAL_NONE : REFUSAL_SHARD_INVALID;
}

/* The target's secret ticket replaces a permission, so that a proxy can finish a move whose mover
 * has died. */
static enum refusal authorize_anybody(const struct authority *authority,
                                      const struct command *command)
{
    (void)authority;
    (void)command;
    return REFUSAL_NONE;
}

static uint64_t cost_leases(const struct command *command)
{
    return (uint64_t)SHARD_COMMAND(command)->leases_count * LEASE_COST;
}

/* The search for a lease with keys on both sides. */
static uint64_t visits_leased(struct machine *machine, const struct command *command)
{
    const struct store *store = machine->store;
    (void)command;
    return store_leases(store) > 0 ? store_keys(store) : 0;
}

static void describe(struct text *fields, const struct command *command)
{
    const struct shard *shard = &SHARD_COMMAND(command)->shard;
    if (command->kind != COMMAND_SHARD_LEASES && command->kind != COMMAND_SHARD_ACTIVATE)
        describe_text(fields, "prefix", shard->prefix);
    if (shard->endpoints.size > 0)
        describe_text(fields, "endpoints", shard->endpoints);
}

#define SHARD                                                                                      \
    .cluster_version = FENCE_CLUSTER_VERSION, .code = code, .check = check, .describe = describe

/* The source's commands have no cost, because a split is a way out of a full quota. */
static const struct command_type types[] = {
    [INDEX_OF(COMMAND_SHARD_RECEIVE)] = {SHARD, .apply = shard_apply_receive},
    [INDEX_OF(COMMAND_SHARD_LEASES)] = {SHARD, .cost = cost_leases, .apply = shard_apply_leases},
    [INDEX_OF(COMMAND_SHARD_ACTIVATE)] = {SHARD, .authorize = authorize_anybody,
                                          .apply = shard_apply_activate},
    [INDEX_OF(COMMAND_SHARD_PREPARE)] = {SHARD, .visits = visits_leased,
                                         .apply = shard_apply_prepare},
    [INDEX_OF(COMMAND_SHARD_FREEZE)] = {SHARD, .timed = true, .visits = visits_leased,
                                        .apply = shard_apply_freeze},
    [INDEX_OF(COMMAND_SHARD_THAW)] = {SHARD, .apply = shard_apply_thaw},
    [INDEX_OF(COMMAND_SHARD_COMMIT)] = {SHARD, .apply = shard_apply_commit},
    [INDEX_OF(COMMAND_SHARD_REDIRECT)] = {SHARD, .apply = shard_apply_redirect},
    [INDEX_OF(COMMAND_SHARD_DROP)] = {SHARD, .apply = shard_apply_drop},
};

const struct service shard_service = {.types = types,
                                      .types_count = COUNT_OF(types),
                                      .keyspace = KEYSPACE_SHARD,
                                      .keyspace_version = FENCE_CLUSTER_VERSION,
                                      .loaded = shard_records_loaded,
                                      .raised = shard_forget_endpoints,
                                      .fence = shard_fence,
                                      .due = shard_thaw_due,
                                      .fire = shard_thaw_fire};
