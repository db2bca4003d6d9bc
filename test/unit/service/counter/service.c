/* The replicated part of the counter service. */
#include "machine/state.h"
#include "service/counter/command.h"

#define VALUE_SIZE 8u

uint64_t counter_value(const struct machine *machine, struct bytes name)
{
    struct bytes value;
    if (!keyspace_get(machine_keyspace(machine, KEYSPACE_COUNTER), name, &value))
        return 0;
    ensure(value.size == VALUE_SIZE);
    return load_u64(value.data);
}

static void code_add(struct codec *c, struct command *command)
{
    code_sized(c, &COUNTER_COMMAND(command)->name);
    code_u64(c, &COUNTER_COMMAND(command)->amount);
}

static enum refusal check_add(const struct command *command)
{
    return counter_name_valid(COUNTER_COMMAND(command)->name) ? REFUSAL_NONE : REFUSAL_COUNTER_NAME;
}

static enum refusal authorize_add(const struct authority *authority, const struct command *command)
{
    return authorize_user(authority, command->who);
}

static uint64_t cost_add(const struct command *command)
{
    return KEYSPACE_ROW_OVERHEAD + COUNTER_COMMAND(command)->name.size + VALUE_SIZE;
}

static enum refusal apply_add(struct machine *machine, const struct command *command)
{
    const struct counter_command *add = COUNTER_COMMAND(command);
    uint64_t value = counter_value(machine, add->name);
    if (add->amount > UINT64_MAX - value)
        return REFUSAL_COUNTER_OVERFLOW;
    value += add->amount;

    uint8_t row[VALUE_SIZE];
    store_u64(row, value);
    keyspace_put(machine_keyspace(machine, KEYSPACE_COUNTER), add->name, bytes_of(row, sizeof row));
    COUNTER_RESULT(&machine->result)->value = value;
    machine_emit(machine, SERVICE_COUNTER, &(struct counter_event){add->name, value});
    return REFUSAL_NONE;
}

static void describe_add(struct text *fields, const struct command *command)
{
    describe_text(fields, "counter", COUNTER_COMMAND(command)->name);
}

/* Rejects a snapshot or backup with rows that apply_add never writes. */
static enum status check_rows(struct machine *machine, bool backup)
{
    (void)backup;
    struct row row;
    for (bool more = keyspace_at(machine_keyspace(machine, KEYSPACE_COUNTER), 0, &row); more;
         more = keyspace_next(&row)) {
        if (!counter_name_valid(row.key) || row.value.size != VALUE_SIZE)
            return STATUS_INVALID;
    }
    return STATUS_OK;
}

static const struct command_type types[] = {
    /* The example is never released, so it needs no cluster version of its own. */
    [INDEX_OF(COMMAND_COUNTER_ADD)] = {.cluster_version = CLOCK_CLUSTER_VERSION,
                                       .data = true,
                                       .code = code_add,
                                       .check = check_add,
                                       .authorize = authorize_add,
                                       .cost = cost_add,
                                       .apply = apply_add,
                                       .describe = describe_add},
};

const struct service counter_service = {.types = types,
                                        .types_count = COUNT_OF(types),
                                        .keyspace = KEYSPACE_COUNTER,
                                        .loaded = check_rows};
