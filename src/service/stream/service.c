/* The stream service as a row of the service table: validation, permissions, quota costs and timers
 * of its commands. */
#include "service/stream/apply.h"
#include "service/stream/command.h"

#define IDS_DESCRIBED 6u /* in one line of the audit log */

#define STREAM_CLUSTER_VERSION CLOCK_CLUSTER_VERSION

/* The guards of an ADD or a REMOVE, or the transaction of a SETTLE. */
static const struct command *operation(const struct command *command, struct command *buf)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    enum command_kind kind = stream_base_kind(command->kind);
    if (kind == COMMAND_STREAM_ADD && s->add.guards_count > 0)
        buf->txn = (struct txn){.compares = s->add.guards, .compares_count = s->add.guards_count};
    else if (kind == COMMAND_STREAM_CUT && s->cut.guards_count > 0)
        buf->txn = (struct txn){.compares = s->cut.guards, .compares_count = s->cut.guards_count};
    else if (kind == COMMAND_STREAM_SETTLE && s->settle.txn != NULL)
        buf->txn = *s->settle.txn;
    else
        return NULL;
    buf->kind = COMMAND_TXN;
    buf->who = command->who;
    return buf;
}

/* --- Checks ---------------------------------------------------------------------------------- */

/* Keeps the first refusal. */
static void require(enum refusal *refusal, bool condition, enum refusal otherwise)
{
    if (*refusal == REFUSAL_NONE && !condition)
        *refusal = otherwise;
}

static void check_name(enum refusal *refusal, struct bytes name)
{
    require(refusal, name.size <= STREAM_NAME_MAX, REFUSAL_TOO_LARGE);
}

static void check_count(enum refusal *refusal, uint32_t count)
{
    require(refusal, count <= STREAM_ITEMS_MAX, REFUSAL_TOO_MANY_OPS);
}

static void check_ms(enum refusal *refusal, uint64_t ms)
{
    require(refusal, ms <= STREAM_MS_MAX, REFUSAL_STREAM_INVALID);
}

static void check_add(enum refusal *refusal, const struct stream_add *add)
{
    require(refusal, add->entries_count > 0, REFUSAL_STREAM_INVALID);
    check_count(refusal, add->entries_count);
    check_name(refusal, add->producer);
    check_ms(refusal, add->delay_ms);
    require(refusal, !add->if_last || add->delay_ms == 0, REFUSAL_STREAM_INVALID);
    for (uint32_t i = 0; i < add->entries_count; i++) {
        const struct stream_new_entry *entry = &add->entries[i];
        bool may_choose = add->delay_ms == 0 && entry->repeat_id.size == 0;
        check_name(refusal, entry->repeat_id);
        require(refusal, entry->fields.encoded.size <= STREAM_ENTRY_MAX, REFUSAL_TOO_LARGE);
        require(refusal,
                stream_fields_valid(&entry->fields) && (may_choose || entry->choice == ID_AUTO),
                REFUSAL_STREAM_INVALID);
    }
}

static void check_settle(enum refusal *refusal, const struct stream_settle *settle)
{
    check_count(refusal, settle->items_count);
    for (uint32_t i = 0; i < settle->items_count; i++) {
        check_ms(refusal, settle->items[i].ms);
        require(refusal, settle->items[i].error.size <= STREAM_ERROR_MAX, REFUSAL_TOO_LARGE);
    }
    require(refusal, settle->next_count <= STREAM_NEXT_MAX, REFUSAL_TOO_MANY_OPS);
    uint32_t entries = 0;
    for (uint32_t i = 0; i < settle->next_count && *refusal == REFUSAL_NONE; i++) {
        const struct stream_next *next = &settle->next[i];
        check_name(refusal, next->name);
        check_add(refusal, &next->add);
        check_count(refusal, entries += next->add.entries_count);
        require(refusal, next->add.guards_count == 0, REFUSAL_STREAM_INVALID);
        for (uint32_t j = 0; j < i; j++)
            require(refusal, !bytes_equal(next->name, settle->next[j].name),
                    REFUSAL_STREAM_INVALID);
    }
}

static void check_take(enum refusal *refusal, const struct stream_take *take)
{
    uint64_t pairs = (uint64_t)take->sources_count * take->takers_count;
    require(refusal, pairs > 0, REFUSAL_STREAM_INVALID);
    require(refusal, pairs <= STREAM_SOURCES_MAX, REFUSAL_TOO_MANY_OPS);
    for (uint32_t i = 0; i < take->sources_count; i++)
        check_name(refusal, take->sources[i].name);
    for (uint32_t i = 0; i < take->takers_count; i++)
        check_name(refusal, take->takers[i].consumer);
}

static void check_group(enum refusal *refusal, struct bytes stream,
                        const struct stream_group *change)
{
    struct bytes dead = change->settings.dead;
    check_name(refusal, change->consumer);
    check_name(refusal, dead);
    check_count(refusal, change->ids_count);
    check_ms(refusal, change->settings.hold_ms);
    require(refusal, change->entries_read >= -1 && (dead.size == 0 || !bytes_equal(dead, stream)),
            REFUSAL_STREAM_INVALID);
}

static enum refusal check(const struct command *command)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    enum refusal refusal = REFUSAL_NONE;
    check_name(&refusal, s->name);
    check_name(&refusal, s->group);
    if (stream_base_kind(command->kind) == COMMAND_STREAM_ADD) {
        check_add(&refusal, &s->add);
    } else if (command->kind == COMMAND_STREAM_TAKE) {
        check_take(&refusal, &s->take);
    } else if (stream_base_kind(command->kind) == COMMAND_STREAM_SETTLE) {
        check_settle(&refusal, &s->settle);
    } else if (command->kind == COMMAND_STREAM_SWEEP) {
        check_count(&refusal, s->sweep.ids_count);
        check_count(&refusal, s->sweep.consumers_count);
    } else if (command->kind == COMMAND_STREAM_CLAIM) {
        check_name(&refusal, s->claim.consumer);
        check_count(&refusal, s->claim.ids_count);
    } else if (stream_base_kind(command->kind) == COMMAND_STREAM_CUT) {
        check_count(&refusal, s->cut.ids_count);
    } else if (command->kind == COMMAND_STREAM_GROUP) {
        check_group(&refusal, s->name, &s->group_change);
    } else if (stream_base_kind(command->kind) == COMMAND_STREAM_CHANGE) {
        check_ms(&refusal, s->change.settings.max_age_ms);
        check_ms(&refusal, s->change.settings.repeat_window_ms);
        check_count(&refusal, s->change.also_count);
        for (uint32_t i = 0; i < s->change.also_count; i++)
            check_name(&refusal, s->change.also[i]);
    }
    return refusal;
}

/* --- Permissions and costs -------------------------------------------------------------------- */

static enum refusal may_change(const struct authority *authority, const struct principal *who,
                               struct bytes name, bool and_read)
{
    const struct key_range range = {.key = name};
    return authorize_range(authority, who, &range, and_read ? PERMISSION_BOTH : PERMISSION_WRITE);
}

static enum refusal authorize(const struct authority *authority, const struct command *command)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    enum refusal refusal = REFUSAL_NONE;
    struct command txn;
    bool changes = stream_base_kind(command->kind) == COMMAND_STREAM_CHANGE;
    if (changes && s->change.verb == STREAM_DELETE_ALL)
        return authorize_root(authority, command->who);
    if (command->kind == COMMAND_STREAM_SWEEP)
        return authorize_administration(authority, command);
    if (command->kind == COMMAND_STREAM_TAKE) {
        for (uint32_t i = 0; i < s->take.sources_count && refusal == REFUSAL_NONE; i++)
            refusal = may_change(authority, command->who, s->take.sources[i].name, true);
        return refusal;
    }
    /* Naming a dead-letter stream lets the user copy entries there and back, so it also needs read
     * permission. */
    bool diverts = command->kind == COMMAND_STREAM_GROUP && s->group_change.settings.dead.size > 0;
    refusal = may_change(authority, command->who, s->name,
                         diverts || command->kind == COMMAND_STREAM_CLAIM);
    uint32_t further = changes ? s->change.also_count : 0;
    for (uint32_t i = 0; i < further && refusal == REFUSAL_NONE; i++)
        refusal = may_change(authority, command->who, s->change.also[i], false);
    further = command->kind == COMMAND_STREAM_HAND_ON ? s->settle.next_count : 0;
    for (uint32_t i = 0; i < further && refusal == REFUSAL_NONE; i++)
        refusal = may_change(authority, command->who, s->settle.next[i].name, false);
    if (refusal == REFUSAL_NONE && diverts)
        refusal = may_change(authority, command->who, s->group_change.settings.dead, false);
    if (refusal == REFUSAL_NONE && operation(command, &txn) != NULL)
        refusal = authorize_operation(authority, &txn);
    return refusal;
}

static uint64_t cost_group(const struct command *command)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    enum group_verb verb = s->group_change.verb;
    bool adds = verb == GROUP_CREATE || verb == GROUP_CONFIGURE || verb == GROUP_ADD_CONSUMER;
    return adds ? ROW_COST + s->name.size + s->group.size : 0;
}

static uint64_t cost_change(const struct command *command)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    bool creates = s->change.verb == STREAM_CREATE || s->change.verb == STREAM_CONFIGURE;
    return creates && !s->change.no_create ? ROW_COST + s->name.size + s->group.size : 0;
}

static uint64_t cost_entries(struct bytes name, const struct stream_add *add)
{
    uint64_t bytes = ROW_COST + name.size;
    for (uint32_t i = 0; i < add->entries_count; i++) {
        const struct stream_new_entry *entry = &add->entries[i];
        bytes += ROW_COST + entry->fields.encoded.size;
        if (entry->repeat_id.size > 0)
            bytes += 2 * (ROW_COST + add->producer.size + entry->repeat_id.size);
    }
    return bytes;
}

static uint64_t cost_add(const struct command *command)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    return s->group.size + cost_entries(s->name, &s->add);
}

static uint64_t cost_next(const struct command *command)
{
    const struct stream_settle *settle = &STREAM_COMMAND(command)->settle;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < settle->next_count; i++)
        bytes += cost_entries(settle->next[i].name, &settle->next[i].add);
    return bytes;
}

/* Lists the first few. The IDs of delayed entries are their due times and numbers. */
static void describe_ids(struct text *fields, const char *name, const struct stream_id *ids,
                         uint32_t count)
{
    char buffer[IDS_DESCRIBED * STREAM_ID_TEXT_SIZE];
    struct text list = text_of(buffer, sizeof buffer);
    for (uint32_t i = 0; i < count && i < IDS_DESCRIBED; i++) {
        text_add(&list, i > 0 ? " " : "");
        stream_id_text(&list, ids[i]);
    }
    describe_text(fields, name, bytes_of(list.data, list.size));
    if (count > IDS_DESCRIBED)
        describe_number(fields, "ids_count", count);
}

static void describe_cut(struct text *fields, const struct stream_cut *cut)
{
    if (cut->trim.by == TRIM_LENGTH)
        describe_number(fields, "keep", (int64_t)min_u64(cut->trim.length, INT64_MAX));
    else if (cut->trim.by == TRIM_LEAST_ID)
        describe_ids(fields, "before", &cut->trim.least, 1);
    else if (cut->delayed && cut->ids_count == 0)
        describe_text(fields, "delayed", bytes_text("all"));
    else
        describe_ids(fields, cut->delayed ? "delayed" : "ids", cut->ids, cut->ids_count);
}

static void describe(struct text *fields, const struct command *command)
{
    const struct stream_command *s = STREAM_COMMAND(command);
    bool take = command->kind == COMMAND_STREAM_TAKE && s->take.sources_count > 0;
    struct command txn;
    describe_text(fields, "stream", take ? s->take.sources[0].name : s->name);
    if (s->group.size > 0)
        describe_text(fields, "group", s->group);
    if (stream_base_kind(command->kind) == COMMAND_STREAM_CUT)
        describe_cut(fields, &s->cut);
    if (command->kind == COMMAND_STREAM_GROUP && s->group_change.ids_count > 0)
        describe_ids(fields, "ids", s->group_change.ids, s->group_change.ids_count);
    if (command->kind == COMMAND_STREAM_HAND_ON && s->settle.next_count > 0) {
        describe_text(fields, "next_stream", s->settle.next[0].name);
        describe_number(fields, "next_streams", s->settle.next_count);
    }
    if (stream_base_kind(command->kind) == COMMAND_STREAM_SETTLE &&
        operation(command, &txn) != NULL)
        command_type(COMMAND_TXN)->describe(fields, &txn);
}

/* --- Applying -------------------------------------------------------------------------------- */

static enum refusal apply_broadcast(struct apply *a, const struct stream_command *command)
{
    struct stream_event event = {
        .broadcast = true, .name = command->name, .payload = command->payload};
    machine_emit(a->machine, SERVICE_STREAM, &event);
    a->result->count = event.receivers;
    return REFUSAL_NONE;
}

static enum refusal (*const appliers[])(struct apply *a, const struct stream_command *command) = {
    [INDEX_OF(COMMAND_STREAM_ADD)] = apply_add,
    [INDEX_OF(COMMAND_STREAM_TAKE)] = apply_take,
    [INDEX_OF(COMMAND_STREAM_SETTLE)] = apply_settle,
    [INDEX_OF(COMMAND_STREAM_CLAIM)] = apply_claim,
    [INDEX_OF(COMMAND_STREAM_CUT)] = apply_cut,
    [INDEX_OF(COMMAND_STREAM_GROUP)] = apply_group,
    [INDEX_OF(COMMAND_STREAM_CHANGE)] = apply_change,
    [INDEX_OF(COMMAND_STREAM_BROADCAST)] = apply_broadcast,
    [INDEX_OF(COMMAND_STREAM_EXPIRE)] = apply_expire,
    [INDEX_OF(COMMAND_STREAM_SWEEP)] = apply_sweep,
};

static enum refusal apply(struct machine *machine, const struct command *command)
{
    struct apply a = apply_begin(machine);
    a.kind = command->kind;
    a.ceiling = command->ceiling;
    a.lean = machine->batch_work >= STREAM_BATCH_WORK;
    if (a.lean)
        a.budget = STREAM_WORK_LEAN;
    /* Next jobs may use more of the quota than publishers, so that a pipeline can drain. */
    if (a.kind == COMMAND_STREAM_HAND_ON && !apply_has_space(&a, cost_next(command)))
        return REFUSAL_NO_SPACE;
    enum refusal refusal = streams_type_refusal(a.keys, command);
    if (refusal == REFUSAL_NONE)
        refusal = appliers[INDEX_OF(stream_base_kind(a.kind))](&a, STREAM_COMMAND(command));
    if (refusal == REFUSAL_NONE)
        apply_close(&a);
    if (a.budget < STREAM_WORK_MAX)
        machine->batch_work += (uint64_t)(STREAM_WORK_MAX - a.budget);
    return refusal;
}

static uint16_t rows_version(const struct machine *machine)
{
    bool expires = expiry_due(machine_keyspace(machine, KEYSPACE_STREAMS)) != STREAM_NEVER;
    return expires ? CLUSTER_VERSION_STREAM_EXPIRY : 0;
}

static void raised(struct machine *machine)
{
    struct apply a = apply_begin(machine);
    raise_record(&a);
}

static uint64_t due(const struct machine *machine)
{
    const struct keyspace *keys = machine_keyspace(machine, KEYSPACE_STREAMS);
    return cleanup_waits(keys) ? machine_clock(machine)->now
                               : min_u64(delayed_due(keys), expiry_due(keys));
}

static uint32_t fire(struct machine *machine)
{
    struct apply a = apply_begin(machine);
    if (delayed_due(a.keys) <= a.now)
        delayed_enter(&a);
    else if (expiry_due(a.keys) <= a.now)
        expiry_fire(&a);
    else
        cleanup_continue(&a);
    return (uint32_t)(STREAM_WORK_MAX - a.budget);
}

#define HOOKS                                                                                      \
    .data = true, .code = code_stream_command, .operation = operation, .check = check,             \
    .authorize = authorize, .apply = apply, .describe = describe
#define COMMON .cluster_version = STREAM_CLUSTER_VERSION, HOOKS
#define JOBS .cluster_version = CLUSTER_VERSION_JOBS, HOOKS
#define TYPED .cluster_version = CLUSTER_VERSION_STREAM_KINDS, HOOKS

/* Taking, settling, trimming, deleting and expiring cost nothing, because they free space when the
 * quota is used up. */
static const struct command_type types[] = {
    [INDEX_OF(COMMAND_STREAM_ADD)] = {COMMON, .timed = true, .bulk = true, .cost = cost_add},
    [INDEX_OF(COMMAND_STREAM_TAKE)] = {COMMON, .capped = true, .timed = true, .overdraws = true},
    [INDEX_OF(COMMAND_STREAM_SETTLE)] = {COMMON, .returns_operation = true, .capped = true,
                                         .timed = true},
    [INDEX_OF(COMMAND_STREAM_CLAIM)] = {COMMON, .capped = true, .timed = true, .overdraws = true},
    [INDEX_OF(COMMAND_STREAM_CUT)] = {COMMON},
    [INDEX_OF(COMMAND_STREAM_GROUP)] = {COMMON, .timed = true, .cost = cost_group},
    [INDEX_OF(COMMAND_STREAM_CHANGE)] = {COMMON, .cost = cost_change},
    [INDEX_OF(COMMAND_STREAM_BROADCAST)] = {COMMON},
    [INDEX_OF(COMMAND_STREAM_EXPIRE)] = {HOOKS, .cluster_version = CLUSTER_VERSION_STREAM_EXPIRY,
                                         .timed = true},
    [INDEX_OF(COMMAND_STREAM_PUBLISH)] = {JOBS, .timed = true, .bulk = true, .cost = cost_add},
    [INDEX_OF(COMMAND_STREAM_REPORT)] = {JOBS, .returns_operation = true, .capped = true,
                                         .timed = true},
    [INDEX_OF(COMMAND_STREAM_HAND_ON)] = {JOBS, .returns_operation = true, .capped = true,
                                          .timed = true, .cost = cost_next},
    [INDEX_OF(COMMAND_STREAM_REMOVE)] = {JOBS},
    [INDEX_OF(COMMAND_STREAM_SWEEP)] = {JOBS, .capped = true, .timed = true},
    [INDEX_OF(COMMAND_STREAM_TYPED_REMOVE)] = {TYPED},
    [INDEX_OF(COMMAND_STREAM_TYPED_CHANGE)] = {TYPED, .cost = cost_change},
};

const struct service stream_service = {
    .types = types,
    .types_count = COUNT_OF(types),
    .keyspace = KEYSPACE_STREAMS,
    .confined = true,
    .rows_version = rows_version,
    .raised = raised,
    .due = due,
    .fire = fire,
};
