/* The service of users and roles: one command, whose verbs are in users.h. */
#include "service/machine_internal.h"

static void code_change(struct codec *c, struct users_change *change)
{
    code_byte(c, &change->verb, USERS_SECRET);
    code_check(c, change->verb >= USERS_ENABLE);
    code_bool(c, &change->passwordless);
    code_sized(c, &change->name);
    code_sized(c, &change->value);
    if (change->verb == ROLES_GRANT || change->verb == ROLES_REVOKE) {
        code_varint32(c, &change->permission.kind, UINT32_MAX);
        code_sized(c, &change->permission.range.key);
        code_sized(c, &change->permission.range.end);
    }
}

static void code(struct codec *c, struct command *command)
{
    code_change(c, &command->users);
}

static bool range_permissible(const struct key_range *range)
{
    return range->key.size > 0 && key_range_contains(range, range->key);
}

enum refusal users_change_check(const struct users_change *change)
{
    if (change->verb == USERS_ADD && change->name.size == 0)
        return REFUSAL_USER_EMPTY;
    if (change->verb == ROLES_ADD && change->name.size == 0)
        return REFUSAL_ROLE_EMPTY;
    if (change->verb == ROLES_GRANT && !range_permissible(&change->permission.range))
        return REFUSAL_USERS_INVALID;
    return REFUSAL_NONE;
}

static enum refusal check(const struct command *command)
{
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
static enum refusal apply(struct machine *machine, const struct command *command)
{
    uint64_t size;
    (void)users_digest(&machine->users, &size);
    bool full = size > USERS_BYTES_MAX && users_grow(command->users.verb);
    enum refusal refusal = full ? REFUSAL_NO_SPACE : users_apply(&machine->users, &command->users);
    machine->digest = hash_fold(machine->digest, users_digest(&machine->users, &size));
    return refusal;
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

static const struct command_type types[] = {
    [PLACE_OF(COMMAND_USERS)] = {.level = USERS_LEVEL,
                                 .code = code,
                                 .check = check,
                                 .authorize = authorize,
                                 .apply = apply,
                                 .describe = describe},
};

const struct service users_service = {.types = types, .types_count = COUNT_OF(types)};

/* --- The whole ----------------------------------------------------------------------------------
 *
 * It is saved as the changes that make it, in an order in which each of them can be carried out. So
 * loading knows no more than applying does. */

static void save_changes(struct codec *c, const struct users *users)
{
    uint64_t changes = users->roles_count + users->users_count;
    for (uint32_t i = 0; i < users->roles_count; i++)
        changes += users->roles[i].permissions_count;
    for (uint32_t i = 0; i < users->users_count; i++)
        changes += users->users[i].roles_count;
    code_varint(c, &changes);
    for (uint32_t i = 0; i < users->roles_count; i++) {
        const struct user_role *role = &users->roles[i];
        code_change(c, &(struct users_change){ROLES_ADD, .name = role->name});
        for (uint32_t j = 0; j < role->permissions_count; j++)
            code_change(c, &(struct users_change){ROLES_GRANT, .name = role->name,
                                                  .permission = role->permissions[j]});
    }
    for (uint32_t i = 0; i < users->users_count; i++) {
        const struct user *user = &users->users[i];
        code_change(c, &(struct users_change){USERS_ADD, user->passwordless, .name = user->name,
                                              .value = user->password});
        for (uint32_t j = 0; j < user->roles_count; j++)
            code_change(c, &(struct users_change){USERS_GRANT, .name = user->name,
                                                  .value = user->roles[j]});
    }
}

static void load_change(struct codec *c, struct users *users, struct users_change change)
{
    code_check(c, !c->in.failed && users_apply(users, &change) == REFUSAL_NONE);
}

static void load_changes(struct codec *c, struct users *users, const struct users *head)
{
    for (uint64_t left = read_varint(&c->in); left > 0 && !c->in.failed; left--) {
        struct users_change change = {0};
        uint64_t revision = users->revision;
        code_change(c, &change);
        load_change(c, users, change);
        code_check(c, users->revision != revision); /* nothing is saved that has no effect */
    }
    code_check(c, head->enabled || head->secret.size == 0);
    if (head->enabled)
        load_change(c, users, (struct users_change){.verb = USERS_ENABLE});
    load_change(c, users, (struct users_change){USERS_SECRET, .value = head->secret});
    users->revision = head->revision;
}

void code_users(struct codec *c, struct users *users)
{
    struct users head = *users;
    code_bool(c, &head.enabled);
    code_u64(c, &head.revision);
    code_sized(c, &head.secret);
    if (codec_reads(c))
        load_changes(c, users, &head);
    else
        save_changes(c, users);
    for (uint32_t i = 0; i < users->users_count; i++)
        code_u64(c, &users->users[i].since);
}

uint64_t users_digest(const struct users *users, uint64_t *ret_size)
{
    struct buffer whole;
    buffer_init(&whole, users->mem, SIZE_MAX / 2);
    code_users(&(struct codec){.out = &whole}, (struct users *)users);
    uint64_t digest = hash_bytes(0, buffer_bytes(&whole));
    *ret_size = whole.size;
    buffer_release(&whole);
    return digest;
}

enum status machine_take_users(struct machine *machine, const struct users *users)
{
    struct buffer whole;
    uint64_t size;
    uint64_t digest = users_digest(users, &size);
    ensure(machine->slot == 0 && machine->users.users_count + machine->users.roles_count == 0);
    if (size > USERS_BYTES_MAX)
        return STATUS_TOO_LARGE;
    buffer_init(&whole, machine->mem, SIZE_MAX / 2);
    code_users(&(struct codec){.out = &whole}, (struct users *)users);
    struct codec c = {.in = reader_of(buffer_bytes(&whole))};
    code_users(&c, &machine->users);
    bool done = reader_done(&c.in);
    buffer_release(&whole);
    if (machine->era.level < USERS_LEVEL) /* or a snapshot would leave them out */
        machine->era.level = USERS_LEVEL;
    machine->digest = hash_fold(machine->digest, digest);
    return done ? STATUS_OK : STATUS_INVALID;
}
