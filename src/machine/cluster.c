/* The cluster's own service: members, configurations (eras), alarms, digest reports, the log
 * clock's TICK, and the lessor, which is the member that expires leases. Only commands change this
 * state, so every member evaluates the same digest reports in the same order and raises the same
 * alarms. */
#include "machine/state.h"

/* --- The lessor ------------------------------------------------------------------------------- */

static void code_lessor(struct codec *c, struct command *command)
{
    code_u16(c, &command->lessor.node);
    code_u64(c, &command->lessor.round);
    if (code_more(c, true)) /* absent in entries of older releases */
        code_u32(c, &command->lessor.era);
}

/* Claims are ordered by (configuration, round, node). The configuration comes first, because a
 * claim from an earlier one may be resent, and its round may exceed the current rounds. */
static enum refusal apply_lessor(struct machine *machine, const struct command *command)
{
    struct cluster *cluster = &machine->cluster;
    const struct command_lessor *claim = &command->lessor;
    bool newer = claim->node > cluster->lessor.node;
    if (claim->round != cluster->lessor.round)
        newer = claim->round > cluster->lessor.round;
    if (claim->era != cluster->lessor.era)
        newer = claim->era > cluster->lessor.era;
    if (!newer)
        return REFUSAL_NONE;
    cluster->lessor = *claim;
    cluster->term = max_u64(cluster->term, claim->round);
    if (machine->events.on_lessor != NULL)
        machine->events.on_lessor(machine->events.owner, claim->node, claim->round);
    return REFUSAL_NONE;
}

/* --- Members and configurations --------------------------------------------------------------- */

static void code_urls(struct codec *c, struct bytes *urls, uint32_t *count)
{
    ensure(*count <= ADDRESSES_MAX);
    code_byte(c, count, ADDRESSES_MAX);
    for (uint32_t i = 0; i < *count; i++)
        code_sized(c, &urls[i]);
}

static void code_published(struct codec *c, struct command_member *member)
{
    ensure(member != NULL);
    code_u64(c, &member->id);
    code_sized(c, &member->name);
    code_urls(c, member->peer_urls, &member->peer_urls_count);
    code_urls(c, member->client_urls, &member->client_urls_count);
}

static void code_member(struct codec *c, struct command *command)
{
    code_published(c, &command->member);
}

/* The size of the allocation for a member's strings, which begins with the name. Never 0. */
static size_t member_size(const struct command_member *member)
{
    size_t size = 1 + member->name.size;
    for (uint32_t i = 0; i < member->peer_urls_count; i++)
        size += member->peer_urls[i].size;
    for (uint32_t i = 0; i < member->client_urls_count; i++)
        size += member->client_urls[i].size;
    return size;
}

static void member_remove(struct machine *machine, struct command_member *member)
{
    struct cluster *cluster = &machine->cluster;
    mem_free(machine->mem, (void *)member->name.data, member_size(member));
    cluster->members = array_erase(machine->mem, cluster->members, &cluster->members_count, member,
                                   sizeof *member);
}

/* Replaces the member's published data. If it has no peer URLs, the previous ones are kept. */
static void member_publish(struct machine *machine, struct command_member member)
{
    struct cluster *cluster = &machine->cluster;
    uint32_t at = 0;
    while (at < cluster->members_count && cluster->members[at].id < member.id)
        at++;
    bool known = at < cluster->members_count && cluster->members[at].id == member.id;
    if (known && member.peer_urls_count == 0) {
        member.peer_urls_count = cluster->members[at].peer_urls_count;
        memcpy(member.peer_urls, cluster->members[at].peer_urls, sizeof member.peer_urls);
    }
    size_t size = member_size(&member);
    struct writer block = writer_of(mem_alloc(machine->mem, size), size);
    member.name = write_copy(&block, member.name);
    for (uint32_t i = 0; i < member.peer_urls_count; i++)
        member.peer_urls[i] = write_copy(&block, member.peer_urls[i]);
    for (uint32_t i = 0; i < member.client_urls_count; i++)
        member.client_urls[i] = write_copy(&block, member.client_urls[i]);
    if (known)
        member_remove(machine, &cluster->members[at]);
    cluster->members = array_insert(machine->mem, cluster->members, &cluster->members_count, at,
                                    &member, sizeof member);
}

static enum refusal apply_member(struct machine *machine, const struct command *command)
{
    if (configuration_member(&machine->era.configuration, command->member.id) == NULL)
        return REFUSAL_NONE; /* it was removed meanwhile */
    member_publish(machine, command->member);
    machine->members_changes++;
    return REFUSAL_NONE;
}

static void code_era_body(struct codec *c, struct era *era)
{
    if (codec_reads(c))
        era_decode(&c->in, era);
    else
        era_encode(c->out, era);
}

static void code_next_era(struct codec *c, struct command *command)
{
    if (codec_reads(c))
        command->era.next = arena_zero(c->arena, sizeof *command->era.next);
    code_era_body(c, (struct era *)command->era.next);
    bool joins = command->era.joins != NULL;
    code_bool(c, &joins);
    if (joins && codec_reads(c))
        command->era.joins = arena_zero(c->arena, sizeof *command->era.joins);
    if (joins)
        code_published(c, (struct command_member *)command->era.joins);
}

/* Of two changes based on the same configuration, the first wins. An entry changes the
 * configuration at most once. */
static enum refusal apply_era(struct machine *machine, const struct command *command)
{
    const struct era *era = &machine->era;
    struct era next = *command->era.next;
    next.slot = machine->slot + 1;
    if (next.number != era->number + 1 || next.slot == era->slot)
        return REFUSAL_ERA_OVER;
    next.round = max_u64(max_u64(next.round, era->round), machine->cluster.term + 1); /* never 0 */
    next.cluster_version =
        era->cluster_version > next.cluster_version ? era->cluster_version : next.cluster_version;
    if (command->era.joins != NULL) {
        member_publish(machine, *command->era.joins);
        machine->result.member.id = command->era.joins->id;
    }
    /* A removed member is kept for one more configuration, because others may still need its
     * address. */
    for (uint32_t i = machine->cluster.members_count; i-- > 0;) {
        struct command_member *member = &machine->cluster.members[i];
        if (configuration_member(&era->configuration, member->id) == NULL &&
            configuration_member(&next.configuration, member->id) == NULL)
            member_remove(machine, member);
    }
    machine->era = next;
    machine->members_changes++;
    services_each (i) {
        if (services[i]->reconfigured != NULL)
            services[i]->reconfigured(machine);
    }
    return REFUSAL_NONE;
}

static void code_cluster_version(struct codec *c, struct command *command)
{
    code_u16(c, &command->cluster_version.cluster_version);
    code_check(c, command->cluster_version.cluster_version <= CLUSTER_VERSION_MAX);
}

static enum refusal apply_cluster_version(struct machine *machine, const struct command *command)
{
    if (command->cluster_version.cluster_version > machine->era.cluster_version)
        machine->era.cluster_version = command->cluster_version.cluster_version;
    return REFUSAL_NONE;
}

/* --- Alarms ----------------------------------------------------------------------------------- */

static void code_alarm(struct codec *c, struct command *command)
{
    code_bool(c, &command->alarm.activate);
    code_u64(c, &command->alarm.member);
    code_byte(c, &command->alarm.alarm, ALARM_CORRUPT);
}

static bool alarm_before(const struct alarm *a, const struct alarm *b)
{
    return a->member != b->member ? a->member < b->member : a->kind < b->kind;
}

static void alarm_raise(struct machine *machine, struct alarm alarm)
{
    struct cluster *cluster = &machine->cluster;
    uint32_t at = 0;
    while (at < cluster->alarms_count && alarm_before(&cluster->alarms[at], &alarm))
        at++;
    if (at == cluster->alarms_count || alarm_before(&alarm, &cluster->alarms[at]))
        cluster->alarms = array_insert(machine->mem, cluster->alarms, &cluster->alarms_count, at,
                                       &alarm, sizeof alarm);
}

/* When deactivating, ALARM_NONE means all kinds, and member 0 means all members. */
static enum refusal apply_alarm(struct machine *machine, const struct command *command)
{
    struct cluster *cluster = &machine->cluster;
    const struct alarm alarm = {command->alarm.member, command->alarm.alarm};
    if (command->alarm.activate && alarm.kind != ALARM_NONE)
        alarm_raise(machine, alarm);
    for (uint32_t i = cluster->alarms_count; !command->alarm.activate && i-- > 0;) {
        struct alarm *at = &cluster->alarms[i];
        if ((alarm.kind == ALARM_NONE || alarm.kind == at->kind) &&
            (alarm.member == 0 || alarm.member == at->member))
            cluster->alarms =
                array_erase(machine->mem, cluster->alarms, &cluster->alarms_count, at, sizeof *at);
    }
    return REFUSAL_NONE;
}

/* --- Digests ---------------------------------------------------------------------------------- */

static void code_report(struct codec *c, struct digest_report *report)
{
    code_u64(c, &report->member);
    code_u64(c, &report->slot);
    code_u64(c, &report->digest);
}

static void code_digest(struct codec *c, struct command *command)
{
    code_report(c, &command->digest);
}

static void report_drop(struct cluster *cluster, uint32_t at)
{
    ensure(at < cluster->reports_count);
    cluster->reports_count--;
    memmove(cluster->reports + at, cluster->reports + at + 1,
            (cluster->reports_count - at) * sizeof cluster->reports[0]);
}

/* A report replaces the same member's report for that slot. Otherwise, if a limit is reached, it
 * evicts that member's oldest report or the oldest of all. */
static void report_add(struct cluster *cluster, const struct digest_report *report)
{
    uint32_t oldest = REPORTS_MAX;
    uint32_t same = REPORTS_MAX;
    uint32_t held = 0;
    for (uint32_t i = cluster->reports_count; i-- > 0;) {
        const struct digest_report *at = &cluster->reports[i];
        if (at->member != report->member)
            continue;
        held++;
        oldest = i;
        if (at->slot == report->slot)
            same = i;
    }
    if (same != REPORTS_MAX)
        report_drop(cluster, same);
    else if (held == REPORTS_PER_MEMBER)
        report_drop(cluster, oldest);
    else if (cluster->reports_count == REPORTS_MAX)
        report_drop(cluster, 0);
    cluster->reports[cluster->reports_count++] = *report;
}

/* A report for the slot on which a majority of the voters agree; NULL if there is none. */
static const struct digest_report *majority_on(const struct machine *machine, uint64_t slot)
{
    const struct digest_report *all = machine->cluster.reports;
    uint32_t count = machine->cluster.reports_count;
    int voters = __builtin_popcountll(configuration_voters(&machine->era.configuration));
    for (uint32_t i = 0; i < count; i++) {
        int agreeing = 0;
        for (uint32_t j = 0; j < count && all[i].slot == slot; j++)
            agreeing += all[j].slot == slot && all[j].digest == all[i].digest;
        if (agreeing > voters / 2)
            return &all[i];
    }
    return NULL;
}

/* Raises CORRUPT for each member that contradicts the majority. This member compares its own digest
 * even if it has not reported it. */
static enum refusal apply_digest(struct machine *machine, const struct command *command)
{
    uint64_t slot = command->digest.slot;
    report_add(&machine->cluster, &command->digest);
    const struct digest_report *majority = majority_on(machine, slot);
    if (majority == NULL)
        return REFUSAL_NONE;
    for (uint32_t i = 0; i < machine->cluster.reports_count; i++) {
        const struct digest_report *at = &machine->cluster.reports[i];
        if (at->slot == slot && at->digest != majority->digest)
            alarm_raise(machine, (struct alarm){at->member, ALARM_CORRUPT});
    }
    struct digest_point own = machine->points[slot / MACHINE_DIGEST_INTERVAL % DIGEST_POINTS];
    if (slot != 0 && own.slot == slot && own.digest != majority->digest &&
        machine->events.on_divergence != NULL)
        machine->events.on_divergence(machine->events.owner, slot, own.digest, majority->digest);
    return REFUSAL_NONE;
}

/* --- Time ------------------------------------------------------------------------------------- */

static void code_tick(struct codec *c, struct command *command)
{
    code_u64(c, &command->tick.owner);
    code_u64(c, &command->tick.epoch);
    code_u64(c, &command->tick.ms);
}

/* Clients cannot set the stamp, so a TICK needs no permission. */
static enum refusal authorize_tick(const struct authority *authority, const struct command *command)
{
    (void)authority;
    (void)command;
    return REFUSAL_NONE;
}

static enum refusal apply_tick(struct machine *machine, const struct command *command)
{
    clock_tick(machine, &command->tick);
    return REFUSAL_NONE;
}

/* --- State ------------------------------------------------------------------------------------ */

void cluster_release(struct machine *machine)
{
    struct cluster *cluster = &machine->cluster;
    while (cluster->members_count > 0)
        member_remove(machine, cluster->members);
    mem_free(machine->mem, cluster->alarms, cluster->alarms_count * sizeof *cluster->alarms);
}

/* Each member is encoded as the command that publishes it. */
static void code_members(struct codec *c, struct machine *machine)
{
    uint32_t count = machine->cluster.members_count;
    code_u32(c, &count);
    for (uint32_t i = 0; i < count && !c->in.failed; i++) {
        struct command command = {.kind = COMMAND_MEMBER};
        if (codec_reads(c)) {
            struct bytes encoded = read_bytes(&c->in, read_u32(&c->in));
            code_check(c, command_decode(encoded, &machine->scratch, &command) == STATUS_OK &&
                              command.kind == COMMAND_MEMBER);
            if (!c->in.failed)
                member_publish(machine, command.member);
            arena_reset(&machine->scratch);
        } else {
            command.member = machine->cluster.members[i];
            command_encode(c->out, &command);
        }
    }
}

void code_cluster(struct codec *c, struct machine *machine, uint16_t format)
{
    struct cluster *cluster = &machine->cluster;
    uint32_t alarms = cluster->alarms_count;
    code_u16(c, &cluster->lessor.node);
    code_u64(c, &cluster->lessor.round);
    code_u32(c, &alarms);
    for (uint32_t i = 0; i < alarms && !c->in.failed; i++) {
        struct alarm alarm = codec_reads(c) ? (struct alarm){0} : cluster->alarms[i];
        code_u64(c, &alarm.member);
        code_byte(c, &alarm.kind, ALARM_CORRUPT);
        code_check(c, alarm.kind != ALARM_NONE);
        if (codec_reads(c))
            alarm_raise(machine, alarm);
    }
    code_u32(c, &cluster->reports_count);
    code_check(c, cluster->reports_count <= REPORTS_MAX);
    for (uint32_t i = 0; i < cluster->reports_count && !c->in.failed; i++)
        code_report(c, &cluster->reports[i]);
    code_members(c, machine);
    if (format > 1)
        code_era_body(c, &machine->era);
    if (format > FORMAT_BEFORE_VERSIONS) {
        code_u32(c, &cluster->lessor.era);
        code_u64(c, &cluster->term);
    } else if (codec_reads(c)) {
        cluster->term = cluster->lessor.round;
    }
}

static const struct command_type types[] = {
    [INDEX_OF(COMMAND_LESSOR)] = {.cluster_version = 1, .code = code_lessor, .apply = apply_lessor},
    [INDEX_OF(COMMAND_MEMBER)] = {.cluster_version = 1, .code = code_member, .apply = apply_member},
    [INDEX_OF(COMMAND_ALARM)] = {.cluster_version = 1, .code = code_alarm, .apply = apply_alarm},
    [INDEX_OF(COMMAND_DIGEST)] = {.cluster_version = 1,
                                  .confined = true,
                                  .code = code_digest,
                                  .apply = apply_digest},
    [INDEX_OF(COMMAND_ERA)] = {.cluster_version = 1, .code = code_next_era, .apply = apply_era},
    [INDEX_OF(COMMAND_CLUSTER_VERSION)] = {.cluster_version = 1,
                                           .code = code_cluster_version,
                                           .apply = apply_cluster_version},
    [INDEX_OF(COMMAND_TICK)] = {.cluster_version = CLOCK_CLUSTER_VERSION,
                                .timed = true,
                                .confined = true,
                                .code = code_tick,
                                .authorize = authorize_tick,
                                .apply = apply_tick},
    [INDEX_OF(COMMAND_RAISE)] = {.cluster_version = CLUSTER_VERSION_RAISE,
                                 .code = code_raise,
                                 .apply = apply_raise},
};

const struct service cluster_service = {.types = types, .types_count = COUNT_OF(types)};
