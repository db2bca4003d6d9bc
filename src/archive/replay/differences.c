/* Compares the users, roles and Consul tokens of two states. */
#include "archive/replay/access.h"
#include "service/consul/tokens.h"

static void report(struct access_listener listener, enum access_change change, struct bytes name)
{
    listener.on_change(listener.owner, change, name);
}

static bool same_roles(const struct user *a, const struct user *b)
{
    bool same = a->roles_count == b->roles_count;
    for (uint32_t i = 0; same && i < a->roles_count; i++)
        same = bytes_equal(a->roles[i], b->roles[i]);
    return same;
}

static void compare_users(const struct users *before, const struct users *after,
                          struct access_listener listener)
{
    for (uint32_t i = 0; i < before->users_count; i++) {
        const struct user *old = &before->users[i];
        const struct user *now = users_find(after, old->name);
        if (now == NULL) {
            report(listener, ACCESS_USER_DELETED, old->name);
            continue;
        }
        if (!bytes_equal(old->password, now->password))
            report(listener, ACCESS_USER_PASSWORD, old->name);
        if (!same_roles(old, now))
            report(listener, ACCESS_USER_ROLES, old->name);
    }
    for (uint32_t i = 0; i < after->users_count; i++) {
        if (users_find(before, after->users[i].name) == NULL)
            report(listener, ACCESS_USER_ADDED, after->users[i].name);
    }
}

/* Permissions are ordered by key, and those with one key by the time of their grant. */
static bool same_permissions(const struct user_role *a, const struct user_role *b)
{
    bool same = a->permissions_count == b->permissions_count;
    for (uint32_t i = 0; same && i < a->permissions_count; i++) {
        const struct permission *x = &a->permissions[i];
        const struct permission *y = &b->permissions[i];
        same = x->kind == y->kind && bytes_equal(x->range.key, y->range.key) &&
               bytes_equal(x->range.end, y->range.end);
    }
    return same;
}

/* Backups omit the marker of the setup. */
static void compare_roles(const struct users *before, const struct users *after,
                          struct access_listener listener)
{
    for (uint32_t i = 0; i < before->roles_count; i++) {
        const struct user_role *old = &before->roles[i];
        const struct user_role *now = users_role(after, old->name);
        if (now == NULL && !bytes_equal(old->name, setup_marker()))
            report(listener, ACCESS_ROLE_DELETED, old->name);
        else if (now != NULL && !same_permissions(old, now))
            report(listener, ACCESS_ROLE_PERMISSIONS, old->name);
    }
    for (uint32_t i = 0; i < after->roles_count; i++) {
        struct bytes name = after->roles[i].name;
        if (users_role(before, name) == NULL && !bytes_equal(name, setup_marker()))
            report(listener, ACCESS_ROLE_ADDED, name);
    }
}

/* Reports the tokens of `machine` that `other` lacks. */
static void compare_tokens(const struct machine *machine, const struct machine *other,
                           enum access_change change, struct access_listener listener)
{
    struct consul_cursor cursor = consul_tokens(machine);
    for (struct consul_token token; consul_tokens_next(&cursor, &token);) {
        struct consul_token same;
        char id[CONSUL_UUID_TEXT];
        if (!consul_token(other, token.hash, &same) || !bytes_equal(same.id, token.id) ||
            !bytes_equal(same.user, token.user))
            report(listener, change, consul_uuid_format(token.id.data, id));
    }
}

void access_compare(const struct machine *before, const struct machine *after,
                    struct access_listener listener)
{
    const struct users *old = machine_stored_users(before);
    const struct users *now = machine_stored_users(after);
    if (old->enabled != now->enabled)
        report(listener, now->enabled ? ACCESS_ENABLED : ACCESS_DISABLED, BYTES_EMPTY);
    compare_users(old, now, listener);
    compare_roles(old, now, listener);
    compare_tokens(before, after, ACCESS_TOKEN_DELETED, listener);
    compare_tokens(after, before, ACCESS_TOKEN_ADDED, listener);
}
