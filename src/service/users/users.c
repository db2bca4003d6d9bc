/* Users and roles: plain sorted arrays, for there are few of either. Their bytes are copies. The
 * answers, and which changes make a revision, are etcd's. */
#include "service/users/users.h"

/* --- Arrays of things with a name --------------------------------------------------------------*/

static struct bytes copy(struct mem *mem, struct bytes bytes)
{
    uint8_t *at = mem_alloc(mem, bytes.size + 1);
    if (bytes.size > 0)
        memcpy(at, bytes.data, bytes.size);
    return bytes_of(at, bytes.size);
}

static void drop(struct mem *mem, struct bytes bytes)
{
    if (bytes.data != NULL)
        mem_free(mem, (void *)(uintptr_t)bytes.data, bytes.size + 1);
}

/* Each element begins with its name. Where it is, or belongs. */
static uint32_t place(const void *array, uint32_t count, size_t size, struct bytes name)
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

/* NULL: there is none of this name. */
static void *find(const void *array, uint32_t count, size_t size, struct bytes name)
{
    uint32_t at = place(array, count, size, name);
    if (at == count) /* there may be no array */
        return NULL;
    uint8_t *found = (uint8_t *)(uintptr_t)array + at * size;
    return bytes_equal(*(struct bytes *)(void *)found, name) ? found : NULL;
}

/* Makes room at `at`; the new element is not initialized. */
static void *insert(struct mem *mem, void *array, uint32_t *count, size_t size, uint32_t at)
{
    uint8_t *grown = mem_resize(mem, array, *count * size, (*count + 1) * size);
    memmove(grown + (at + 1) * size, grown + at * size, (*count - at) * size);
    ++*count;
    return grown;
}

static void *erase(struct mem *mem, void *array, uint32_t *count, size_t size, uint32_t at)
{
    uint8_t *bytes = array;
    memmove(bytes + at * size, bytes + (at + 1) * size, (*count - at - 1) * size);
    --*count;
    return mem_resize(mem, array, (*count + 1) * size, *count * size);
}

static uint32_t index_of(const void *array, size_t size, const void *element)
{
    return (uint32_t)((size_t)((const uint8_t *)element - (const uint8_t *)array) / size);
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

static struct user *user_find(const struct users *users, struct bytes name)
{
    return find(users->users, users->users_count, sizeof *users->users, name);
}

static struct user_role *role_find(const struct users *users, struct bytes name)
{
    return find(users->roles, users->roles_count, sizeof *users->roles, name);
}

const struct user *users_find(const struct users *users, struct bytes name)
{
    return user_find(users, name);
}

const struct user_role *users_role(const struct users *users, struct bytes name)
{
    return role_find(users, name);
}

static struct bytes *user_role_find(const struct user *user, struct bytes role)
{
    return find(user->roles, user->roles_count, sizeof *user->roles, role);
}

bool user_has_role(const struct user *user, struct bytes role)
{
    return user_role_find(user, role) != NULL;
}

static struct user *user_insert(struct users *users, struct bytes name)
{
    uint32_t at = place(users->users, users->users_count, sizeof *users->users, name);
    users->users = insert(users->mem, users->users, &users->users_count, sizeof *users->users, at);
    users->users[at] = (struct user){.name = copy(users->mem, name)};
    return &users->users[at];
}

static struct user_role *role_insert(struct users *users, struct bytes name)
{
    uint32_t at = place(users->roles, users->roles_count, sizeof *users->roles, name);
    users->roles = insert(users->mem, users->roles, &users->roles_count, sizeof *users->roles, at);
    users->roles[at] = (struct user_role){.name = copy(users->mem, name)};
    return &users->roles[at];
}

static void user_add_role(struct mem *mem, struct user *user, struct bytes role)
{
    uint32_t at = place(user->roles, user->roles_count, sizeof *user->roles, role);
    user->roles = insert(mem, user->roles, &user->roles_count, sizeof *user->roles, at);
    user->roles[at] = copy(mem, role);
}

/* False: he did not have it. */
static bool user_drop_role(struct mem *mem, struct user *user, struct bytes role)
{
    const struct bytes *held = user_role_find(user, role);
    if (held == NULL)
        return false;
    uint32_t at = index_of(user->roles, sizeof *user->roles, held);
    drop(mem, *held);
    user->roles = erase(mem, user->roles, &user->roles_count, sizeof *user->roles, at);
    return true;
}

/* --- Changes of users --------------------------------------------------------------------------*/

static enum refusal change_enable(struct users *users)
{
    const struct user *root = user_find(users, bytes_text(ROOT));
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

/* Several members may offer one at once: the first counts. */
static enum refusal change_secret(struct users *users, struct bytes secret)
{
    if (users->enabled && users->secret.size == 0 && secret.size > 0)
        users->secret = copy(users->mem, secret);
    return REFUSAL_NONE;
}

static enum refusal change_add(struct users *users, const struct users_change *change)
{
    if (user_find(users, change->name) != NULL)
        return REFUSAL_USER_EXISTS;
    struct user *user = user_insert(users, change->name);
    user->passwordless = change->passwordless;
    user->password = copy(users->mem, change->passwordless ? BYTES_EMPTY : change->value);
    user->since = ++users->revision;
    return REFUSAL_NONE;
}

static enum refusal change_delete(struct users *users, struct user *user)
{
    if (users->enabled && bytes_equal(user->name, bytes_text(ROOT)))
        return REFUSAL_USERS_INVALID;
    uint32_t at = index_of(users->users, sizeof *users->users, user);
    user_release(users->mem, user);
    users->users = erase(users->mem, users->users, &users->users_count, sizeof *users->users, at);
    users->revision++;
    return REFUSAL_NONE;
}

static enum refusal change_password(struct users *users, struct user *user, struct bytes hash)
{
    if (!user->passwordless) {
        struct bytes password = copy(users->mem, hash);
        drop(users->mem, user->password);
        user->password = password;
    }
    user->since = ++users->revision;
    return REFUSAL_NONE;
}

static enum refusal change_grant(struct users *users, struct user *user, struct bytes role)
{
    if (!bytes_equal(role, bytes_text(ROOT)) && role_find(users, role) == NULL)
        return REFUSAL_ROLE_NOT_FOUND;
    if (user_has_role(user, role))
        return REFUSAL_NONE;
    user_add_role(users->mem, user, role);
    users->revision++;
    return REFUSAL_NONE;
}

static enum refusal change_revoke(struct users *users, struct user *user, struct bytes role)
{
    if (!user_drop_role(users->mem, user, role))
        return REFUSAL_ROLE_NOT_GRANTED;
    users->revision++;
    return REFUSAL_NONE;
}

/* A change of a user who is there. */
static enum refusal change_user(struct users *users, const struct users_change *change)
{
    struct bytes root = bytes_text(ROOT);
    bool of_root = users->enabled && bytes_equal(change->name, root);
    struct user *user = user_find(users, change->name);
    if (of_root && change->verb == USERS_REVOKE && bytes_equal(change->value, root))
        return REFUSAL_USERS_INVALID;
    if (user == NULL)
        return REFUSAL_USER_NOT_FOUND;
    if (change->verb == USERS_DELETE)
        return change_delete(users, user);
    if (change->verb == USERS_PASSWORD)
        return change_password(users, user, change->value);
    if (change->verb == USERS_GRANT)
        return change_grant(users, user, change->value);
    return change_revoke(users, user, change->value);
}

/* --- Changes of roles --------------------------------------------------------------------------*/

static enum refusal role_add(struct users *users, struct bytes name)
{
    if (role_find(users, name) != NULL)
        return REFUSAL_ROLE_EXISTS;
    role_insert(users, name);
    users->revision++;
    return REFUSAL_NONE;
}

static enum refusal role_delete(struct users *users, struct bytes name)
{
    struct user_role *role = role_find(users, name);
    if (users->enabled && bytes_equal(name, bytes_text(ROOT)))
        return REFUSAL_USERS_INVALID;
    if (role == NULL)
        return REFUSAL_ROLE_NOT_FOUND;
    for (uint32_t i = 0; i < users->users_count; i++)
        (void)user_drop_role(users->mem, &users->users[i], name);
    uint32_t at = index_of(users->roles, sizeof *users->roles, role);
    role_release(users->mem, role);
    users->roles = erase(users->mem, users->roles, &users->roles_count, sizeof *users->roles, at);
    users->revision++;
    return REFUSAL_NONE;
}

/* The permission on exactly this range; the count of them if there is none. */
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
    role->permissions =
        insert(mem, role->permissions, &role->permissions_count, sizeof *role->permissions, at);
    role->permissions[at] = (struct permission){
        .range = {copy(mem, permission->range.key), copy(mem, permission->range.end)},
        .kind = permission->kind};
}

static enum refusal role_forbid(struct mem *mem, struct user_role *role,
                                const struct key_range *range)
{
    uint32_t at = role_permission(role, range);
    if (at == role->permissions_count)
        return REFUSAL_PERMISSION_NOT_GRANTED;
    drop(mem, role->permissions[at].range.key);
    drop(mem, role->permissions[at].range.end);
    role->permissions =
        erase(mem, role->permissions, &role->permissions_count, sizeof *role->permissions, at);
    return REFUSAL_NONE;
}

static enum refusal change_role(struct users *users, const struct users_change *change)
{
    struct user_role *role = role_find(users, change->name);
    enum refusal refusal = REFUSAL_NONE;
    if (role == NULL)
        return REFUSAL_ROLE_NOT_FOUND;
    if (change->verb == ROLES_GRANT)
        role_permit(users->mem, role, &change->permission);
    else
        refusal = role_forbid(users->mem, role, &change->permission.range);
    users->revision += refusal == REFUSAL_NONE;
    return refusal;
}

enum refusal users_apply(struct users *users, const struct users_change *change)
{
    switch (change->verb) {
    case USERS_ENABLE:
        return change_enable(users);
    case USERS_DISABLE:
        return change_disable(users);
    case USERS_ADD:
        return change_add(users, change);
    case USERS_DELETE:
    case USERS_PASSWORD:
    case USERS_GRANT:
    case USERS_REVOKE:
        return change_user(users, change);
    case ROLES_ADD:
        return role_add(users, change->name);
    case ROLES_DELETE:
        return role_delete(users, change->name);
    case ROLES_GRANT:
    case ROLES_REVOKE:
        return change_role(users, change);
    case USERS_SECRET:
        return change_secret(users, change->value);
    }
    return REFUSAL_UNKNOWN_COMMAND;
}
