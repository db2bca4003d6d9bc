/* Encoding of users and roles. They are saved as the list of changes that creates them, in an order
 * in which each change is valid, so loading needs no rules beyond those of users_apply. */
#include "machine/state.h"

void code_users_change(struct codec *c, struct users_change *change)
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
        code_users_change(c, &(struct users_change){ROLES_ADD, .name = role->name});
        for (uint32_t j = 0; j < role->permissions_count; j++)
            code_users_change(c, &(struct users_change){ROLES_GRANT, .name = role->name,
                                                        .permission = role->permissions[j]});
    }
    for (uint32_t i = 0; i < users->users_count; i++) {
        const struct user *user = &users->users[i];
        code_users_change(c, &(struct users_change){USERS_ADD, user->passwordless,
                                                    .name = user->name, .value = user->password});
        for (uint32_t j = 0; j < user->roles_count; j++)
            code_users_change(c, &(struct users_change){USERS_GRANT, .name = user->name,
                                                        .value = user->roles[j]});
    }
}

static void load_change(struct codec *c, struct users *users, struct users_change change)
{
    code_check(c, !c->in.failed && users_apply(users, &change) == REFUSAL_NONE);
}

static void load_changes(struct codec *c, struct users *users, const struct users *header)
{
    for (uint64_t left = read_varint(&c->in); left > 0 && !c->in.failed; left--) {
        struct users_change change = {0};
        uint64_t revision = users->revision;
        code_users_change(c, &change);
        load_change(c, users, change);
        code_check(c, users->revision != revision); /* every saved change has an effect */
    }
    code_check(c, header->enabled || header->secret.size == 0);
    if (header->enabled)
        load_change(c, users, (struct users_change){.verb = USERS_ENABLE});
    load_change(c, users, (struct users_change){USERS_SECRET, .value = header->secret});
    users->revision = header->revision;
}

void code_users(struct codec *c, struct users *users)
{
    struct users header = *users;
    code_bool(c, &header.enabled);
    code_u64(c, &header.revision);
    code_sized(c, &header.secret);
    if (codec_reads(c))
        load_changes(c, users, &header);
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
    if (machine->era.cluster_version <
        USERS_CLUSTER_VERSION) /* otherwise a snapshot would omit them */
        machine->era.cluster_version = USERS_CLUSTER_VERSION;
    machine->digest = hash_fold(machine->digest, digest);
    return done ? STATUS_OK : STATUS_INVALID;
}
