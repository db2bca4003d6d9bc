/* The replicated command that changes users and roles. Its verbs are in machine/auth/users.h. */
#include "machine/state.h"
#include "service/users/command.h"

static void code(struct codec *c, struct command *command)
{
    code_users_change(c, USERS_COMMAND(command));
}

static enum refusal check(const struct command *command)
{
    return users_change_check(USERS_COMMAND(command));
}

static enum refusal authorize(const struct authority *authority, const struct command *command)
{
    if (USERS_COMMAND(command)->verb == USERS_SECRET)
        return authorize_administration(authority, command);
    return authorize_root(authority, command->who);
}

static bool users_grow(enum users_verb verb)
{
    return verb == USERS_ADD || verb == USERS_PASSWORD || verb == USERS_GRANT ||
           verb == ROLES_ADD || verb == ROLES_GRANT;
}

/* The digest includes all users and roles, not only the change, because they are few and rarely
 * change. */
static enum refusal apply(struct machine *machine, const struct command *command)
{
    const struct users_change *change = USERS_COMMAND(command);
    uint64_t size;
    (void)users_digest(&machine->users, &size);
    bool full = size > USERS_BYTES_MAX && users_grow(change->verb);
    enum refusal refusal = full ? REFUSAL_NO_SPACE : users_apply(&machine->users, change);
    machine->digest = hash_fold(machine->digest, users_digest(&machine->users, &size));
    services_each (number) {
        if (refusal == REFUSAL_NONE && change->verb == USERS_DELETE &&
            services[number]->user_deleted != NULL)
            services[number]->user_deleted(machine, change->name);
    }
    return refusal;
}

static void describe(struct text *fields, const struct command *command)
{
    const struct users_change *change = USERS_COMMAND(command);
    bool of_role = change->verb >= ROLES_ADD && change->verb <= ROLES_REVOKE;
    if (change->name.size > 0)
        describe_text(fields, of_role ? "role" : "name", change->name);
    if (change->verb == USERS_GRANT || change->verb == USERS_REVOKE)
        describe_text(fields, "role", change->value);
    if (change->verb == ROLES_GRANT || change->verb == ROLES_REVOKE)
        describe_range(fields, &change->permission.range);
}

static const struct command_type types[] = {
    [INDEX_OF(COMMAND_USERS)] = {.cluster_version = USERS_CLUSTER_VERSION,
                                 .code = code,
                                 .check = check,
                                 .authorize = authorize,
                                 .apply = apply,
                                 .describe = describe},
};

const struct service users_service = {.types = types, .types_count = COUNT_OF(types)};
