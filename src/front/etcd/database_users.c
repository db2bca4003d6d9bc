/* Read users are made by the changes that made them in etcd, so they are such as can be. */
#include "front/etcd/database_users.h"
#include "front/etcd/message.h"

#include <etcd_auth.pb-c.h>

/* More changes of users than a cluster makes after its backup. */
#define REVISION_LEAP UINT64_C(1000000000)

static struct bytes packed(struct arena *arena, const ProtobufCMessage *message)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    uint8_t *at = arena_alloc(arena, size);
    return bytes_of(at, protobuf_c_message_pack(message, at));
}

struct bytes database_user(struct arena *arena, const struct user *user)
{
    Authpb__User message = AUTHPB__USER__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    options.no_password = user->passwordless;
    message.name = message_data(user->name);
    message.password = message_data(user->password);
    message.options = &options;
    message.n_roles = user->roles_count;
    message.roles = arena_alloc(arena, user->roles_count * sizeof *message.roles);
    for (uint32_t i = 0; i < user->roles_count; i++)
        message.roles[i] = message_text(arena, user->roles[i]);
    return packed(arena, &message.base);
}

struct bytes database_role(struct arena *arena, const struct user_role *role)
{
    Authpb__Role message = AUTHPB__ROLE__INIT;
    size_t count = role->permissions_count;
    Authpb__Permission *permissions = arena_alloc(arena, count * sizeof *permissions);
    message.name = message_data(role->name);
    message.n_keypermission = count;
    message.keypermission = arena_alloc(arena, count * sizeof *message.keypermission);
    for (size_t i = 0; i < count; i++) {
        const struct permission *permission = &role->permissions[i];
        authpb__permission__init(&permissions[i]);
        permissions[i].permtype = (Authpb__Permission__Type)permission->kind;
        permissions[i].key = message_data(permission->range.key);
        permissions[i].range_end = message_data(permission->range.end);
        message.keypermission[i] = &permissions[i];
    }
    return packed(arena, &message.base);
}

/* --- Reading ----------------------------------------------------------------------------------*/

static bool apply(struct users *users, struct users_change change)
{
    return users_change_check(&change) == REFUSAL_NONE &&
           users_apply(users, &change) == REFUSAL_NONE;
}

/* etcd 3.4 keeps permissions for such ranges, which allow nothing. */
static bool is_empty(const struct key_range *range)
{
    return range->end.size > 0 && !bytes_equal(range->end, bytes_of("", 1)) &&
           bytes_compare(range->end, range->key) <= 0;
}

static bool read_role(struct users *users, struct arena *arena, struct bytes value)
{
    const Authpb__Role *role = message_unfold(arena, &authpb__role__descriptor, value);
    if (role == NULL ||
        !apply(users, (struct users_change){.verb = ROLES_ADD, .name = message_bytes(role->name)}))
        return false;
    for (size_t i = 0; i < role->n_keypermission; i++) {
        const Authpb__Permission *found = role->keypermission[i];
        struct permission permission = {
            .range = {message_bytes(found->key), message_bytes(found->range_end)},
            .kind = (uint32_t)found->permtype};
        if (!is_empty(&permission.range) &&
            !apply(users, (struct users_change){.verb = ROLES_GRANT,
                                                .name = message_bytes(role->name),
                                                .permission = permission}))
            return false;
    }
    return true;
}

static bool read_user(struct users *users, struct arena *arena, struct bytes value)
{
    const Authpb__User *user = message_unfold(arena, &authpb__user__descriptor, value);
    if (user == NULL)
        return false;
    struct users_change add = {.verb = USERS_ADD,
                               .passwordless = user->options != NULL && user->options->no_password,
                               .name = message_bytes(user->name),
                               .value = message_bytes(user->password)};
    bool good = apply(users, add);
    for (size_t i = 0; good && i < user->n_roles; i++)
        good = apply(users, (struct users_change){.verb = USERS_GRANT,
                                                  .name = message_bytes(user->name),
                                                  .value = bytes_text(user->roles[i])});
    return good;
}

/* Files of older etcds have no such bucket before it is used. */
static bool each(const struct database *database, const char *bucket, struct users *users,
                 bool (*read)(struct users *users, struct arena *arena, struct bytes value))
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    struct arena arena;
    if (!bolt_bucket(&database->file, bucket, &pairs))
        return !pairs.failed;
    arena_init(&arena, users->mem);
    bool good = true;
    while (good && bolt_next(&pairs, &key, &value)) {
        good = read(users, &arena, value);
        arena_reset(&arena);
    }
    arena_release(&arena);
    return good && !pairs.failed;
}

/* Whether users are asked who they are, and how often users have changed. */
static bool read_auth(const struct database *database, struct users *users)
{
    struct bolt_cursor pairs;
    struct bytes key;
    struct bytes value;
    bool enabled = false;
    uint64_t revision = 0;
    if (!bolt_bucket(&database->file, "auth", &pairs))
        return !pairs.failed;
    while (bolt_next(&pairs, &key, &value)) {
        if (bytes_equal(key, bytes_text("authEnabled")))
            enabled = value.size != 1 || value.data[0] != 0; /* in doubt, they are */
        if (bytes_equal(key, bytes_text("authRevision")) && value.size == 8)
            revision = load_be64(value.data);
    }
    bool good = !enabled || apply(users, (struct users_change){.verb = USERS_ENABLE});
    if (revision > users->revision)
        users->revision = revision;
    /* A file does not say since when each is who he is. So a token that was given for another state
     * of users is worth nothing, be that an earlier one or a later one. */
    if (users->users_count > 0)
        good &= !__builtin_add_overflow(users->revision, REVISION_LEAP, &users->revision);
    for (uint32_t i = 0; i < users->users_count; i++)
        users->users[i].since = users->revision;
    return good && !pairs.failed;
}

enum status database_users(const struct database *database, struct users *users, struct text *error)
{
    if (each(database, "authRoles", users, read_role) &&
        each(database, "authUsers", users, read_user) && read_auth(database, users))
        return STATUS_OK;
    text_add(error, "is damaged in its users or roles");
    return STATUS_CORRUPT;
}
