/* Stores users, roles and permissions, and applies changes to them. They are few, so they are kept
 * in sorted arrays, which own their strings. The refusals, and the changes that increment the auth
 * revision, match etcd's. */
#include "machine/state.h"

/* --- Arrays of named elements ----------------------------------------------------------------- */

static struct bytes copy(struct mem *mem, struct bytes bytes)
{
    return bytes_copy(mem_alloc(mem, bytes.size + 1), bytes);
}

static void drop(struct mem *mem, struct bytes bytes)
{
    mem_free(mem, (void *)(uintptr_t)bytes.data, bytes.size + 1);
}

/* The index at which the name is or would be inserted. Each element must begin with its name. */
static uint32_t lower_bound(const void *array, uint32_t count, size_t size, struct bytes name)
{
    uint32_t low = 0;
    uint32_t high = count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        const struct bytes *at = (const void *)((const uint8_t *)array + middle * size);
        if (bytes_compare(*at, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns NULL if no element has this name. */
static void *find(const void *array, uint32_t count, size_t size, struct bytes name)
{
    uint32_t at = lower_bound(array, count, size, name);
    if (at == count) /* the array may be NULL */
        return NULL;
    uint8_t *found = (uint8_t *)(uintptr_t)array + at * size;
    return bytes_equal(*(struct bytes *)(void *)found, name) ? found : NULL;
}

/* Inserts the element in name order, and returns the reallocated array. */
static void *insert(struct mem *mem, void *array, uint32_t *count, const void *element, size_t size)
{
    uint32_t at = lower_bound(array, *count, size, *(const struct bytes *)element);
    return array_insert(mem, array, count, at, element, size);
}

/* --- Users and roles ---------------------------------------------------------------------------*/

void users_init(struct users *users, struct mem *mem)
{
    *users = (struct users){.mem = mem, .revision = USERS_REVISION_FIRST};
}

static void user_release(struct mem *mem, const struct user *user)
{
    for (uint32_t i = 0; i < user->roles_count; i++)
        drop(mem, user->roles[i]);
    mem_free(mem, user->roles, user->roles_count * sizeof *user->roles);
    drop(mem, user->name);
    drop(mem, user->password);
}

static void role_release(struct mem *mem, const struct user_role *role)
{
    for (uint32_t i = 0; i < role->permissions_count; i++) {
        drop(mem, role->permissions[i].range.key);
        drop(mem, role->permissions[i].range.end);
    }
    mem_free(mem, role->permissions, role->permissions_count * sizeof *role->permissions);
    drop(mem, role->name);
}

void users_release(struct users *users)
{
    struct mem *mem = users->mem;
    for (uint32_t i = 0; i < users->users_count; i++)
        user_release(mem, &users->users[i]);
    for (uint32_t i = 0; i < users->roles_count; i++)
        role_release(mem, &users->roles[i]);
    mem_free(mem, users->users, users->users_count * sizeof *users->users);
    mem_free(mem, users->roles, users->roles_count * sizeof *users->roles);
    drop(mem, users->secret);
    users_init(users, mem);
}

const struct user *users_find(const struct users *users, struct bytes name)
{
    return find(users->users, users->users_count, sizeof *users->users, name);
}

const struct user_role *users_role(const struct users *users, struct bytes name)
{
    return find(users->roles, users->roles_count, sizeof *users->roles, name);
}

bool user_has_role(const struct user *user, struct bytes role)
{
    return find(user->roles, user->roles_count, sizeof role, role) != NULL;
}

/* Returns false if the user did not have the role. */
static bool user_drop_role(struct mem *mem, struct user *user, struct bytes role)
{
    struct bytes *held = find(user->roles, user->roles_count, sizeof role, role);
    if (held == NULL)
        return false;
    drop(mem, *held);
    user->roles = array_erase(mem, user->roles, &user->roles_count, held, sizeof *held);
    return true;
}

/* --- Changes of users --------------------------------------------------------------------------*/

static enum refusal change_enable(struct users *users)
{
    const struct user *root = users_find(users, bytes_text(ROOT));
    if (users->enabled)
        return REFUSAL_NONE;
    if (root == NULL)
        return REFUSAL_ROOT_MISSING;
    if (!user_has_role(root, bytes_text(ROOT)))
        return REFUSAL_ROOT_POWERLESS;
    users->enabled = true;
    return REFUSAL_NONE;
}

static enum refusal change_disable(struct users *users)
{
    if (!users->enabled)
        return REFUSAL_NONE;
    drop(users->mem, users->secret);
    users->secret = BYTES_EMPTY;
    users->enabled = false;
    users->revision++;
    for (uint32_t i = 0; i < users->users_count; i++)
        users->users[i].since = users->revision;
    return REFUSAL_NONE;
}

static enum refusal change_user(struct users *users, const struct users_change *change)
{
    struct mem *mem = users->mem;
    struct user *user = (struct user *)users_find(users, change->name);
    bool of_root = users->enabled && bytes_is(change->name, ROOT);
    if ((user == NULL) != (change->verb == USERS_ADD))
        return user == NULL ? REFUSAL_USER_NOT_FOUND : REFUSAL_USER_EXISTS;
    if (user == NULL) {
        struct bytes password = copy(mem, change->passwordless ? BYTES_EMPTY : change->value);
        const struct user fresh = {copy(mem, change->name), password, change->passwordless,
                                   .since = users->revision + 1};
        users->users = insert(mem, users->users, &users->users_count, &fresh, sizeof fresh);
    } else if (change->verb == USERS_DELETE) {
        if (of_root)
            return REFUSAL_USERS_INVALID;
        user_release(mem, user);
        users->users = array_erase(mem, users->users, &users->users_count, user, sizeof *user);
    } else if (change->verb == USERS_PASSWORD) {
        drop(mem, user->password);
        user->password = copy(mem, user->passwordless ? BYTES_EMPTY : change->value);
        user->since = users->revision + 1;
    } else if (change->verb == USERS_GRANT) {
        if (!bytes_is(change->value, ROOT) && users_role(users, change->value) == NULL)
            return REFUSAL_ROLE_NOT_FOUND;
        if (user_has_role(user, change->value))
            return REFUSAL_NONE;
        struct bytes role = copy(mem, change->value);
        user->roles = insert(mem, user->roles, &user->roles_count, &role, sizeof role);
    } else { /* USERS_REVOKE */
        if (of_root && bytes_is(change->value, ROOT))
            return REFUSAL_USERS_INVALID;
        if (!user_drop_role(mem, user, change->value))
            return REFUSAL_ROLE_NOT_GRANTED;
    }
    users->revision++;
    return REFUSAL_NONE;
}

/* --- Changes of roles ------------------------------------------------------------------------- */

/* The index of the permission for exactly this range; permissions_count if there is none. */
static uint32_t role_permission(const struct user_role *role, const struct key_range *range)
{
    uint32_t at = 0;
    while (at < role->permissions_count &&
           !(bytes_equal(role->permissions[at].range.key, range->key) &&
             bytes_equal(role->permissions[at].range.end, range->end)))
        at++;
    return at;
}

static void role_permit(struct mem *mem, struct user_role *role,
                        const struct permission *permission)
{
    uint32_t at = role_permission(role, &permission->range);
    if (at < role->permissions_count) {
        role->permissions[at].kind = permission->kind;
        return;
    }
    while (at > 0 && bytes_compare(role->permissions[at - 1].range.key, permission->range.key) > 0)
        at--;
    const struct permission own = {
        {copy(mem, permission->range.key), copy(mem, permission->range.end)}, permission->kind};
    role->permissions =
        array_insert(mem, role->permissions, &role->permissions_count, at, &own, sizeof own);
}

static enum refusal change_role(struct users *users, const struct users_change *change)
{
    struct mem *mem = users->mem;
    struct user_role *role = (struct user_role *)users_role(users, change->name);
    if (change->verb == ROLES_DELETE && users->enabled && bytes_is(change->name, ROOT))
        return REFUSAL_USERS_INVALID;
    if ((role == NULL) != (change->verb == ROLES_ADD))
        return role == NULL ? REFUSAL_ROLE_NOT_FOUND : REFUSAL_ROLE_EXISTS;
    if (role == NULL) {
        const struct user_role fresh = {.name = copy(mem, change->name)};
        users->roles = insert(mem, users->roles, &users->roles_count, &fresh, sizeof fresh);
    } else if (change->verb == ROLES_DELETE) {
        for (uint32_t i = 0; i < users->users_count; i++)
            (void)user_drop_role(mem, &users->users[i], change->name);
        role_release(mem, role);
        users->roles = array_erase(mem, users->roles, &users->roles_count, role, sizeof *role);
    } else if (change->verb == ROLES_GRANT) {
        role_permit(mem, role, &change->permission);
    } else { /* ROLES_REVOKE */
        uint32_t at = role_permission(role, &change->permission.range);
        if (at == role->permissions_count)
            return REFUSAL_PERMISSION_NOT_GRANTED;
        drop(mem, role->permissions[at].range.key);
        drop(mem, role->permissions[at].range.end);
        role->permissions = array_erase(mem, role->permissions, &role->permissions_count,
                                        &role->permissions[at], sizeof *role->permissions);
    }
    users->revision++;
    return REFUSAL_NONE;
}

enum refusal users_apply(struct users *users, const struct users_change *change)
{
    switch (change->verb) {
    case USERS_ENABLE:
        return change_enable(users);
    case USERS_DISABLE:
        return change_disable(users);
    case USERS_ADD:
    case USERS_DELETE:
    case USERS_PASSWORD:
    case USERS_GRANT:
    case USERS_REVOKE:
        return change_user(users, change);
    case ROLES_ADD:
    case ROLES_DELETE:
    case ROLES_GRANT:
    case ROLES_REVOKE:
        return change_role(users, change);
    case USERS_SECRET: /* several members may propose one concurrently; the first wins */
        if (users->enabled && users->secret.size == 0 && change->value.size > 0)
            users->secret = copy(users->mem, change->value);
        return REFUSAL_NONE;
    }
    return REFUSAL_UNKNOWN_COMMAND;
}
