/* The service of the cluster itself: its lessor, members, alarms, digests, eras and time. */
#include "service/service.h"
#include "service/machine_internal.h"

/* --- The lessor ------------------------------------------------------------------------------- */

static void encode_lessor(struct buffer *buffer, const struct command *command)
{
    buffer_u16(buffer, command->lessor.node);
    buffer_u64(buffer, command->lessor.round);
    buffer_u32(buffer, command->lessor.era);
}

static void decode_lessor(struct decoder *d, struct command *command)
{
    command->lessor.node = read_u16(&d->r);
    command->lessor.round = read_u64(&d->r);
    command->lessor.era = decode_era_number(d);
}

static void apply_lessor(struct machine *machine, const struct command *command, bool results,
                         struct result *result)
{
    (void)results;
    (void)result;
    bool taken = cluster_appoint(&machine->cluster, command->lessor.node, command->lessor.round,
                                 command->lessor.era);
    if (taken && machine->events.on_lessor != NULL)
        machine->events.on_lessor(machine->events.owner, command->lessor.node,
                                  command->lessor.round);
}

/* --- Members and eras ------------------------------------------------------------------------- */

static void encode_urls(struct buffer *buffer, const struct bytes *urls, uint32_t count)
{
    buffer_u8(buffer, (uint8_t)count);
    for (uint32_t i = 0; i < count; i++)
        buffer_sized(buffer, urls[i]);
}

static uint32_t decode_urls(struct decoder *d, struct bytes *urls)
{
    uint8_t count = read_u8(&d->r);
    if (count > ADDRESSES_MAX) {
        d->r.failed = true;
        return 0;
    }
    for (uint32_t i = 0; i < count; i++)
        urls[i] = read_sized(&d->r);
    return count;
}

static void write_member(struct buffer *buffer, const struct command_member *member)
{
    ensure(member->peer_urls_count <= ADDRESSES_MAX);
    ensure(member->client_urls_count <= ADDRESSES_MAX);
    buffer_u64(buffer, member->id);
    buffer_sized(buffer, member->name);
    encode_urls(buffer, member->peer_urls, member->peer_urls_count);
    encode_urls(buffer, member->client_urls, member->client_urls_count);
}

static void read_member(struct decoder *d, struct command_member *member)
{
    member->id = read_u64(&d->r);
    member->name = read_sized(&d->r);
    member->peer_urls_count = decode_urls(d, member->peer_urls);
    member->client_urls_count = decode_urls(d, member->client_urls);
}

static void encode_member(struct buffer *buffer, const struct command *command)
{
    write_member(buffer, &command->member);
}

static void decode_member(struct decoder *d, struct command *command)
{
    read_member(d, &command->member);
}

static void apply_member(struct machine *machine, const struct command *command, bool results,
                         struct result *result)
{
    (void)results;
    (void)result;
    if (configuration_member(&machine->era.configuration, command->member.id) == NULL)
        return; /* it was removed meanwhile */
    cluster_publish(&machine->cluster, &command->member);
    machine->members_changes++;
}

static void encode_era(struct buffer *buffer, const struct command *command)
{
    era_encode(buffer, command->era.next);
    buffer_u8(buffer, command->era.joins != NULL);
    if (command->era.joins != NULL)
        write_member(buffer, command->era.joins);
}

static void decode_era(struct decoder *d, struct command *command)
{
    struct era *era = arena_alloc(d->arena, sizeof *era);
    era_decode(&d->r, era);
    command->era.next = era;
    if (decode_flags(d, 1) == 0)
        return;
    struct command_member *joins = arena_zero(d->arena, sizeof *joins);
    read_member(d, joins);
    command->era.joins = joins;
}

/* Of two changes that build on the same era the first counts, and one entry makes one era. */
static void apply_era(struct machine *machine, const struct command *command, bool results,
                      struct result *result)
{
    (void)results;
    const struct era *next = command->era.next;
    const struct era *era = &machine->era;
    uint64_t slot = machine->slot + 1;
    uint64_t round = machine->cluster.term + 1; /* never 0 */
    result->refusal = REFUSAL_ERA_OVER;
    if (next->number != era->number + 1 || slot == era->slot)
        return;
    result->refusal = REFUSAL_NONE;
    round = next->round > round ? next->round : round;
    round = era->round > round ? era->round : round;
    if (command->era.joins != NULL) {
        cluster_publish(&machine->cluster, command->era.joins);
        result->member.id = command->era.joins->id;
    }
    /* Those that leave are remembered for one more era: they may still have to be reached. */
    cluster_retain(&machine->cluster, &era->configuration, &next->configuration);
    uint16_t level = era->level > next->level ? era->level : next->level;
    machine->era = *next;
    machine->era.slot = slot;
    machine->era.round = round;
    machine->era.level = level;
    machine->members_changes++;
    for (unsigned i = 0; i < SERVICES_MAX; i++) {
        if (services[i] != NULL && services[i]->era_begun != NULL)
            services[i]->era_begun(machine);
    }
}

static void encode_level(struct buffer *buffer, const struct command *command)
{
    buffer_u16(buffer, command->level.level);
}

static void decode_level(struct decoder *d, struct command *command)
{
    command->level.level = read_u16(&d->r);
    d->r.failed |= command->level.level > ERA_LEVEL_MAX;
}

static void apply_level(struct machine *machine, const struct command *command, bool results,
                        struct result *result)
{
    (void)results;
    (void)result;
    if (command->level.level > machine->era.level)
        machine->era.level = command->level.level;
}

/* --- Alarms and digests ----------------------------------------------------------------------- */

static void encode_alarm(struct buffer *buffer, const struct command *command)
{
    buffer_u8(buffer, command->alarm.activate);
    buffer_u64(buffer, command->alarm.member);
    buffer_u8(buffer, (uint8_t)command->alarm.alarm);
}

static void decode_alarm(struct decoder *d, struct command *command)
{
    command->alarm.activate = decode_flags(d, 1) != 0;
    command->alarm.member = read_u64(&d->r);
    uint8_t alarm = read_u8(&d->r);
    d->r.failed |= alarm > ALARM_CORRUPT;
    command->alarm.alarm = (enum alarm_kind)alarm;
}

static void apply_alarm(struct machine *machine, const struct command *command, bool results,
                        struct result *result)
{
    (void)results;
    (void)result;
    struct alarm alarm = {command->alarm.member, command->alarm.alarm};
    cluster_alarm(&machine->cluster, command->alarm.activate, &alarm);
}

static void encode_digest(struct buffer *buffer, const struct command *command)
{
    buffer_u64(buffer, command->digest.member);
    buffer_u64(buffer, command->digest.slot);
    buffer_u64(buffer, command->digest.digest);
}

static void decode_digest(struct decoder *d, struct command *command)
{
    command->digest.member = read_u64(&d->r);
    command->digest.slot = read_u64(&d->r);
    command->digest.digest = read_u64(&d->r);
}

/* This member's own digest at a slot, if it is remembered. */
static const struct digest_point *machine_point(const struct machine *machine, uint64_t slot)
{
    for (uint32_t i = 0; i < DIGEST_POINTS; i++) {
        if (machine->points[i].slot == slot && slot != 0)
            return &machine->points[i];
    }
    return NULL;
}

static void apply_digest(struct machine *machine, const struct command *command, bool results,
                         struct result *result)
{
    (void)results;
    (void)result;
    struct statement statement = {command->digest.member, command->digest.slot,
                                  command->digest.digest};
    uint32_t voters =
        (uint32_t)__builtin_popcountll(configuration_voters(&machine->era.configuration));
    struct verdict verdict = cluster_state_digest(&machine->cluster, &statement, voters);
    const struct digest_point *own = machine_point(machine, verdict.slot);
    if (verdict.reached && own != NULL && own->digest != verdict.digest &&
        machine->events.on_divergence != NULL)
        machine->events.on_divergence(machine->events.owner, verdict.slot, own->digest,
                                      verdict.digest);
}

/* --- Time ------------------------------------------------------------------------------------- */

static void encode_tick(struct buffer *buffer, const struct command *command)
{
    uint8_t stamp[STAMP_SIZE];
    stamp_store(stamp, &command->tick);
    buffer_append(buffer, bytes_of(stamp, sizeof stamp));
}

static void decode_tick(struct decoder *d, struct command *command)
{
    command->tick.keeper = read_u64(&d->r);
    command->tick.shift = read_u64(&d->r);
    command->tick.ms = read_u64(&d->r);
}

/* No client can stamp one. */
static enum refusal authorize_tick(const struct authority *authority, const struct command *command)
{
    (void)authority;
    (void)command;
    return REFUSAL_NONE;
}

static void apply_tick(struct machine *machine, const struct command *command, bool results,
                       struct result *result)
{
    (void)results;
    (void)result;
    clock_tick(machine, &command->tick);
}

/* --- State ------------------------------------------------------------------------------------ */

static void load_alarms(struct reader *r, struct cluster *cluster)
{
    uint32_t count = read_u32(r);
    for (uint32_t i = 0; i < count && !r->failed; i++) {
        struct alarm alarm = {.member = read_u64(r)};
        uint8_t kind = read_u8(r);
        if (kind == ALARM_NONE || kind > ALARM_CORRUPT)
            r->failed = true;
        alarm.kind = (enum alarm_kind)kind;
        if (!r->failed)
            cluster_alarm(cluster, true, &alarm);
    }
}

static void load_statements(struct reader *r, struct cluster *cluster)
{
    uint32_t count = read_u32(r);
    if (count > STATEMENTS_MAX)
        r->failed = true;
    for (uint32_t i = 0; i < count && !r->failed; i++) {
        struct statement *statement = &cluster->statements[cluster->statements_count++];
        statement->member = read_u64(r);
        statement->slot = read_u64(r);
        statement->digest = read_u64(r);
    }
}

static void load_members(struct reader *r, struct machine *machine)
{
    uint32_t count = read_u32(r);
    for (uint32_t i = 0; i < count && !r->failed; i++) {
        struct command command;
        struct bytes encoded = read_bytes(r, read_u32(r));
        if (r->failed || command_decode(encoded, &machine->scratch, &command) != STATUS_OK ||
            command.kind != COMMAND_MEMBER) {
            r->failed = true;
            return;
        }
        cluster_publish(&machine->cluster, &command.member);
        arena_reset(&machine->scratch);
    }
}

static void init(struct machine *machine)
{
    cluster_init(&machine->cluster, machine->mem);
}

static void release(struct machine *machine)
{
    cluster_release(&machine->cluster);
}

static void save(const struct machine *machine, struct buffer *buffer)
{
    const struct cluster *cluster = &machine->cluster;
    buffer_u16(buffer, cluster->lessor);
    buffer_u64(buffer, cluster->lessor_round);
    buffer_u32(buffer, cluster->alarms_count);
    for (uint32_t i = 0; i < cluster->alarms_count; i++) {
        buffer_u64(buffer, cluster->alarms[i].member);
        buffer_u8(buffer, (uint8_t)cluster->alarms[i].kind);
    }
    buffer_u32(buffer, cluster->statements_count);
    for (uint32_t i = 0; i < cluster->statements_count; i++) {
        buffer_u64(buffer, cluster->statements[i].member);
        buffer_u64(buffer, cluster->statements[i].slot);
        buffer_u64(buffer, cluster->statements[i].digest);
    }
    buffer_u32(buffer, cluster->members_count);
    for (uint32_t i = 0; i < cluster->members_count; i++) {
        struct command command = {.kind = COMMAND_MEMBER, .member = cluster->members[i]};
        command_encode(buffer, &command);
    }
    era_encode(buffer, &machine->era);
    buffer_u32(buffer, machine->cluster.lessor_era);
    buffer_u64(buffer, machine->cluster.term);
}

static void load(struct machine *machine, struct reader *r, uint16_t format)
{
    machine->cluster.lessor = read_u16(r);
    machine->cluster.lessor_round = read_u64(r);
    load_alarms(r, &machine->cluster);
    load_statements(r, &machine->cluster);
    load_members(r, machine);
    if (format > 1)
        era_decode(r, &machine->era);
    machine->cluster.lessor_era = format > FORMAT_BEFORE_LEVELS ? read_u32(r) : 0;
    machine->cluster.term =
        format > FORMAT_BEFORE_LEVELS ? read_u64(r) : machine->cluster.lessor_round;
}

static const struct command_type types[] = {
    [PLACE_OF(COMMAND_LESSOR)] = {.level = 1,
                                  .encode = encode_lessor,
                                  .decode = decode_lessor,
                                  .apply = apply_lessor},
    [PLACE_OF(COMMAND_MEMBER)] = {.level = 1,
                                  .encode = encode_member,
                                  .decode = decode_member,
                                  .apply = apply_member},
    [PLACE_OF(COMMAND_ALARM)] = {.level = 1,
                                 .encode = encode_alarm,
                                 .decode = decode_alarm,
                                 .apply = apply_alarm},
    [PLACE_OF(COMMAND_DIGEST)] = {.level = 1,
                                  .encode = encode_digest,
                                  .decode = decode_digest,
                                  .apply = apply_digest},
    [PLACE_OF(COMMAND_ERA)] = {.level = 1,
                               .encode = encode_era,
                               .decode = decode_era,
                               .apply = apply_era},
    [PLACE_OF(COMMAND_LEVEL)] = {.level = 1,
                                 .encode = encode_level,
                                 .decode = decode_level,
                                 .apply = apply_level},
    [PLACE_OF(COMMAND_TICK)] = {.level = CLOCK_LEVEL,
                                .timed = true,
                                .encode = encode_tick,
                                .decode = decode_tick,
                                .authorize = authorize_tick,
                                .apply = apply_tick},
};

const struct service cluster_service = {
    .types = types,
    .types_count = sizeof types / sizeof *types,
    .init = init,
    .release = release,
    .save = save,
    .load = load,
};
