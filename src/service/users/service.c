/* The service of users and roles: one command, whose verbs are in users.h. */
#include "service/service.h"
#include "service/machine_internal.h"

static void encode(struct buffer *buffer, const struct command *command)
{
    users_change_encode(buffer, &command->users);
}

static void decode(struct decoder *d, struct command *command)
{
    users_change_decode(&d->r, &command->users);
}

static enum refusal check(const struct command *command, uint32_t txn_ops_max)
{
    (void)txn_ops_max;
    return users_change_check(&command->users);
}

static enum refusal authorize(const struct authority *authority, const struct command *command)
{
    if (command->users.verb == USERS_SECRET)
        return authorize_administration(authority, command);
    return authorize_root(authority, command->who);
}

static bool users_grow(enum users_verb verb)
{
    return verb == USERS_ADD || verb == USERS_PASSWORD || verb == USERS_GRANT ||
           verb == ROLES_ADD || verb == ROLES_GRANT;
}

/* The digest takes in all that there is, not only the change: these are few, and seldom change. */
static void apply(struct machine *machine, const struct command *command, bool results,
                  struct result *result)
{
    (void)results;
    uint64_t size;
    (void)users_digest(&machine->users, &size);
    if (size > USERS_BYTES_MAX && users_grow(command->users.verb))
        result->refusal = REFUSAL_NO_SPACE;
    else
        result->refusal = users_apply(&machine->users, &command->users);
    machine->digest = hash_fold(machine->digest, users_digest(&machine->users, &size));
}

static void describe(struct text *fields, const struct command *command)
{
    const struct users_change *change = &command->users;
    bool of_role = change->verb >= ROLES_ADD && change->verb <= ROLES_REVOKE;
    if (change->name.size > 0)
        describe_text(fields, of_role ? "role" : "name", change->name);
    if (change->verb == USERS_GRANT || change->verb == USERS_REVOKE)
        describe_text(fields, "role", change->value);
    if (change->verb == ROLES_GRANT || change->verb == ROLES_REVOKE)
        describe_range(fields, &change->permission.range);
}

static void init(struct machine *machine)
{
    users_init(&machine->users, machine->mem);
}

static void release(struct machine *machine)
{
    users_release(&machine->users);
}

static void save(const struct machine *machine, struct buffer *buffer)
{
    users_save(&machine->users, buffer);
}

static void load(struct machine *machine, struct reader *r, uint16_t format)
{
    (void)format;
    users_load(r, &machine->users);
}

static const struct command_type types[] = {
    [PLACE_OF(COMMAND_USERS)] = {.level = USERS_LEVEL,
                                 .encode = encode,
                                 .decode = decode,
                                 .check = check,
                                 .authorize = authorize,
                                 .apply = apply,
                                 .describe = describe},
};

const struct service users_service = {
    .types = types,
    .types_count = sizeof types / sizeof *types,
    .init = init,
    .release = release,
    .save = save,
    .load = load,
    .level = USERS_LEVEL,
};
