/* Users to and from bytes: the changes in the log, and the whole in a snapshot
 * (doc/formats/command.md). */
#include "service/users/users.h"

static void encode_permission(struct buffer *buffer, const struct permission *permission)
{
    buffer_varint(buffer, permission->kind);
    buffer_sized(buffer, permission->range.key);
    buffer_sized(buffer, permission->range.end);
}

static void decode_permission(struct reader *r, struct permission *permission)
{
    uint64_t kind = read_varint(r);
    r->failed |= kind > UINT32_MAX;
    permission->kind = (uint32_t)kind;
    permission->range.key = read_sized(r);
    permission->range.end = read_sized(r);
}

static bool of_permission(enum users_verb verb)
{
    return verb == ROLES_GRANT || verb == ROLES_REVOKE;
}

void users_change_encode(struct buffer *buffer, const struct users_change *change)
{
    buffer_u8(buffer, (uint8_t)change->verb);
    buffer_u8(buffer, change->passwordless);
    buffer_sized(buffer, change->name);
    buffer_sized(buffer, change->value);
    if (of_permission(change->verb))
        encode_permission(buffer, &change->permission);
}

void users_change_decode(struct reader *r, struct users_change *ret_change)
{
    *ret_change = (struct users_change){.verb = (enum users_verb)read_u8(r)};
    uint8_t passwordless = read_u8(r);
    r->failed |=
        ret_change->verb < USERS_ENABLE || ret_change->verb > USERS_SECRET || passwordless > 1;
    ret_change->passwordless = passwordless != 0;
    ret_change->name = read_sized(r);
    ret_change->value = read_sized(r);
    if (of_permission(ret_change->verb))
        decode_permission(r, &ret_change->permission);
}

static bool range_permissible(const struct key_range *range)
{
    if (range->key.size == 0)
        return false;
    bool open_end = range->end.size == 1 && range->end.data[0] == 0;
    return range->end.size == 0 || open_end || bytes_compare(range->key, range->end) < 0;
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

/* --- The whole ----------------------------------------------------------------------------------
 *
 * It is saved as the changes that make it, in an order in which each of them can be carried out. So
 * loading knows no more than applying does. */

static void save_role(struct buffer *buffer, const struct user_role *role)
{
    struct users_change change = {.verb = ROLES_ADD, .name = role->name};
    users_change_encode(buffer, &change);
    change.verb = ROLES_GRANT;
    for (uint32_t i = 0; i < role->permissions_count; i++) {
        change.permission = role->permissions[i];
        users_change_encode(buffer, &change);
    }
}

static void save_user(struct buffer *buffer, const struct user *user)
{
    struct users_change change = {.verb = USERS_ADD,
                                  .passwordless = user->passwordless,
                                  .name = user->name,
                                  .value = user->password};
    users_change_encode(buffer, &change);
    change = (struct users_change){.verb = USERS_GRANT, .name = user->name};
    for (uint32_t i = 0; i < user->roles_count; i++) {
        change.value = user->roles[i];
        users_change_encode(buffer, &change);
    }
}

void users_save(const struct users *users, struct buffer *buffer)
{
    uint64_t changes = users->roles_count + users->users_count;
    for (uint32_t i = 0; i < users->roles_count; i++)
        changes += users->roles[i].permissions_count;
    for (uint32_t i = 0; i < users->users_count; i++)
        changes += users->users[i].roles_count;
    buffer_u8(buffer, users->enabled);
    buffer_u64(buffer, users->revision);
    buffer_sized(buffer, users->secret);
    buffer_varint(buffer, changes);
    for (uint32_t i = 0; i < users->roles_count; i++)
        save_role(buffer, &users->roles[i]);
    for (uint32_t i = 0; i < users->users_count; i++)
        save_user(buffer, &users->users[i]);
    for (uint32_t i = 0; i < users->users_count; i++)
        buffer_u64(buffer, users->users[i].since);
}

/* Nothing is saved that has no effect. */
static void load_changes(struct reader *r, struct users *users, uint64_t count)
{
    for (uint64_t i = 0; i < count && !r->failed; i++) {
        struct users_change change;
        uint64_t revision = users->revision;
        users_change_decode(r, &change);
        if (r->failed || users_apply(users, &change) != REFUSAL_NONE || users->revision == revision)
            r->failed = true;
    }
}

void users_load(struct reader *r, struct users *users)
{
    uint8_t enabled = read_u8(r);
    uint64_t revision = read_u64(r);
    struct users_change secret = {.verb = USERS_SECRET, .value = read_sized(r)};
    load_changes(r, users, read_varint(r));
    for (uint32_t i = 0; i < users->users_count && !r->failed; i++)
        users->users[i].since = read_u64(r);
    r->failed |= enabled > 1 || (!enabled && secret.value.size > 0);
    const struct users_change enable = {.verb = USERS_ENABLE};
    if (!r->failed && enabled && users_apply(users, &enable) != REFUSAL_NONE)
        r->failed = true;
    if (!r->failed)
        (void)users_apply(users, &secret);
    users->revision = revision;
}

uint64_t users_digest(const struct users *users, uint64_t *ret_size)
{
    struct buffer whole;
    buffer_init(&whole, users->mem, SIZE_MAX / 2);
    users_save(users, &whole);
    uint64_t digest = hash_bytes(0, buffer_bytes(&whole));
    *ret_size = whole.size;
    buffer_release(&whole);
    return digest;
}
