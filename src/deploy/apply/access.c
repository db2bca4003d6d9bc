/* Users, roles and authentication for `synod apply`.
 *
 * Each listed user has a role of its own name, with the listed permissions. --prune takes away that
 * role's other permissions, and the users and role grants that apply has made and that are no
 * longer listed. A password is replaced only with --set-passwords. */
#include "deploy/apply/checkout.h"

#include <stdlib.h>

#define AUTH "/etcdserverpb.Auth/"
#define MAY_READ 1u
#define MAY_WRITE 2u

/* What the cluster has. All lists of names have the same wire format. */
struct existing {
    const Etcdserverpb__AuthRoleListResponse *users;
    const Etcdserverpb__AuthRoleListResponse *roles;
};

static const Etcdserverpb__AuthRoleListResponse no_names =
    ETCDSERVERPB__AUTH_ROLE_LIST_RESPONSE__INIT;

static char *writable(const char *text)
{
    return (char *)(uintptr_t)text;
}

static const void *ask(struct apply *apply, const char *path, const char *name,
                       const ProtobufCMessageDescriptor *response)
{
    Etcdserverpb__AuthUserGetRequest request = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    request.name = writable(name);
    return link_call(apply, &(struct rpc_method){path, response, NULL}, &request.base);
}

static const Etcdserverpb__AuthRoleListResponse *ask_names(struct apply *apply, const char *path,
                                                           const char *name)
{
    return ask(apply, path, name, &etcdserverpb__auth_role_list_response__descriptor);
}

static bool has_name(const Etcdserverpb__AuthRoleListResponse *list, const char *name)
{
    return is_listed(name, (const char *const *)(uintptr_t)list->roles, list->n_roles);
}

static void plan(struct apply *apply, struct access_change change)
{
    apply->changes =
        arena_more(&apply->round, apply->changes, apply->changes_count, sizeof *apply->changes);
    apply->changes[apply->changes_count++] = change;
}

/* --- Permissions ------------------------------------------------------------------------------ */

static const char *const access_names[] = {"no", "read", "write", "readwrite"};

static unsigned access_of(const Authpb__Permission *permission)
{
    return permission->permtype == AUTHPB__PERMISSION__TYPE__READ    ? MAY_READ
           : permission->permtype == AUTHPB__PERMISSION__TYPE__WRITE ? MAY_WRITE
                                                                     : MAY_READ | MAY_WRITE;
}

static struct bytes end_of_prefix(struct arena *arena, struct bytes prefix)
{
    uint8_t *end = arena_alloc(arena, prefix.size + 1);
    return bytes_of(end, prefix_end(prefix.data, prefix.size, end));
}

static const char *keys_text(struct arena *arena, struct bytes key, struct bytes end)
{
    if (bytes_equal(key, bytes_of("", 1)) && bytes_equal(key, end))
        return "all keys";
    char *first = escape_bytes(key);
    char *last = escape_bytes(end);
    const char *text = end.size == 0 ? arena_print(arena, "key %s", first)
                       : bytes_equal(end, end_of_prefix(arena, key))
                           ? arena_print(arena, "prefix %s", first)
                           : arena_print(arena, "the keys from %s to %s", first, last);
    free(first);
    free(last);
    return text;
}

/* `change` has the role and the keys. A grant replaces an earlier one on the same keys. */
static void plan_range(struct apply *apply, struct access_change change, unsigned has,
                       unsigned listed)
{
    static const Authpb__Permission__Type types[] = {[MAY_READ] = AUTHPB__PERMISSION__TYPE__READ,
                                                     [MAY_WRITE] = AUTHPB__PERMISSION__TYPE__WRITE,
                                                     [MAY_READ | MAY_WRITE] =
                                                         AUTHPB__PERMISSION__TYPE__READWRITE};
    struct arena *arena = &apply->round;
    const char *keys = keys_text(arena, change.key, change.end);
    unsigned wanted = apply->prune ? listed : listed | has;
    if (wanted != listed)
        lines_add(arena, apply->view.chart ? &apply->kept : &apply->unlisted,
                  arena_print(arena, "role %s has %s on %s, which --prune revokes", change.name,
                              access_names[has & ~listed], keys));
    if (wanted == has)
        return;
    change.verb = wanted != 0 ? ACCESS_GRANT : ACCESS_REVOKE;
    change.type = types[wanted];
    if ((wanted & ~has) == 0)
        change.text = arena_print(arena, "revoke %s on %s from role %s",
                                  access_names[has & ~wanted], keys, change.name);
    else
        change.text =
            arena_print(arena, "grant %s%s on %s to role %s", (has & ~wanted) != 0 ? "only " : "",
                        access_names[wanted], keys, change.name);
    plan(apply, change);
}

static enum round plan_role(struct apply *apply, const struct existing *existing,
                            const struct described_user *user)
{
    static const Etcdserverpb__AuthRoleGetResponse none =
        ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    const Etcdserverpb__AuthRoleGetResponse *role = &none;
    struct arena *arena = &apply->round;
    if (has_name(existing->roles, user->name))
        role = ask(apply, AUTH "RoleGet", user->name, none.base.descriptor);
    else
        plan(apply, (struct access_change){ACCESS_ADD_ROLE, user->name,
                                           .text = arena_print(arena, "add role %s", user->name)});
    if (role == NULL)
        return link_failure(apply, "list its roles");
    bool *listed = arena_zero(arena, role->n_perm * sizeof *listed);
    for (size_t g = 0; g < user->grants_count; g++) {
        const struct described_grant *grant = &user->grants[g];
        struct bytes prefix = bytes_text(grant->prefix);
        struct access_change change = {.name = user->name,
                                       .key = prefix.size > 0 ? prefix : bytes_of("", 1),
                                       .end = end_of_prefix(arena, prefix)};
        unsigned has = 0;
        for (size_t i = 0; i < role->n_perm; i++) {
            if (bytes_equal(bytes_pb(role->perm[i]->key), change.key) &&
                bytes_equal(bytes_pb(role->perm[i]->range_end), change.end)) {
                has |= access_of(role->perm[i]);
                listed[i] = true;
            }
        }
        plan_range(apply, change, has,
                   (grant->read ? MAY_READ : 0) | (grant->write ? MAY_WRITE : 0));
    }
    for (size_t i = 0; i < role->n_perm; i++) {
        struct access_change change = {.name = user->name,
                                       .key = bytes_pb(role->perm[i]->key),
                                       .end = bytes_pb(role->perm[i]->range_end)};
        if (!listed[i])
            plan_range(apply, change, access_of(role->perm[i]), 0);
    }
    return ROUND_OK;
}

/* --- What apply has granted ------------------------------------------------------------------- */

/* In these functions, `role` is NULL for the user itself. */

/* NULL: it was made by hand. A user that apply has created got its own role too. */
static const struct fact *granted(struct apply *apply, const char *user, const char *role)
{
    const struct fact *fact = facts_find(&apply->copies.history.facts, FACT_USER,
                                         fact_of_user(user, role, &apply->round));
    if (fact != NULL && fact->until == 0)
        return fact;
    return role != NULL && strcmp(role, user) == 0 ? granted(apply, user, NULL) : NULL;
}

static bool was_granted_a_role(struct apply *apply, const char *user)
{
    const struct facts *facts = &apply->copies.history.facts;
    struct bytes start = bytes_text(fact_of_user(user, "", &apply->round));
    for (size_t i = 0; i < facts->count; i++) {
        if (facts->of[i].until == 0 && bytes_begin(bytes_text(facts->of[i].text), start))
            return true;
    }
    return false;
}

static void claim(struct apply *apply, const char *user, const char *role, bool is_doubtful)
{
    if (strcmp(user, "root") != 0)
        facts_add(&apply->granted, &apply->round,
                  (struct fact){FACT_USER, fact_of_user(user, role, &apply->round),
                                .is_doubtful = is_doubtful});
}

/* For what the record has, and the description no longer lists. */
static void withdraw(struct apply *apply, const char *user, const char *role)
{
    struct arena *arena = &apply->round;
    bool is_doubtful = granted(apply, user, role)->is_doubtful;
    const char *access = fact_of_user(user, role, arena);
    struct access_change change = {ACCESS_DELETE_USER, user,
                                   .text = arena_print(arena, "delete user %s", user)};
    const char *command = arena_print(arena, "synod user delete %s", user);
    if (role != NULL) {
        change = (struct access_change){
            ACCESS_REVOKE_ROLE, user, role,
            .text = arena_print(arena, "revoke role %s from user %s", role, user)};
        command = arena_print(arena, "synod user revoke %s %s", user, role);
    }
    if (is_doubtful && apply->overwrite)
        return;
    claim(apply, user, role, is_doubtful);
    if (apply->prune && !is_doubtful)
        plan(apply, change);
    else if (apply->view.chart)
        lines_add(arena, &apply->kept,
                  arena_print(arena, "%s is no longer listed; to remove it: %s", access, command));
    else if (is_doubtful)
        lines_add(arena, &apply->unlisted,
                  arena_print(arena,
                              "%s, which may have been made by hand, so --prune leaves it. Run "
                              "`%s`, or add --overwrite once to keep it",
                              access, command));
    else
        lines_add(arena, &apply->unlisted, arena_print(arena, "%s, which --prune removes", access));
}

/* --- Users ------------------------------------------------------------------------------------ */

static bool lists_role(const struct described_user *user, const char *role)
{
    return user != NULL && is_listed(role, user->roles, user->roles_count);
}

static bool lists_user(const struct description *description, const char *name)
{
    for (size_t i = 0; i < description->users_count; i++) {
        if (strcmp(description->users[i].name, name) == 0)
            return true;
    }
    return false;
}

/* The role root needs no definition, and a listed user's role is added first. */
static void plan_grant(struct apply *apply, const struct existing *existing, const char *name,
                       const char *role)
{
    struct arena *arena = &apply->round;
    if (strcmp(role, "root") == 0 || has_name(existing->roles, role) ||
        lists_user(&apply->description, role)) {
        claim(apply, name, role, false);
        plan(apply, (struct access_change){
                        ACCESS_GRANT_ROLE, name, role,
                        .text = arena_print(arena, "grant role %s to user %s", role, name)});
    } else {
        lines_add(arena, &apply->kept,
                  arena_print(arena,
                              "user %s lacks role %s, which does not exist; create it with `synod "
                              "role add`, and run this command again",
                              name, role));
    }
}

/* The Helm chart's manual has users grant further roles by hand. */
static void note_other_role(struct apply *apply, const char *name, const char *role, bool described)
{
    struct arena *arena = &apply->round;
    if (apply->view.directory == NULL || !described)
        lines_add(arena, &apply->notes, arena_print(arena, "user %s also has role %s", name, role));
    else
        lines_add(arena, &apply->kept,
                  arena_print(arena,
                              "user %s also has role %s. If that is intended, add it to the "
                              "user's `roles` in " DESCRIPTION_FILE
                              "; otherwise: synod user revoke %s %s",
                              name, role, name, role));
}

/* Release 0.7 recorded neither the chart's users nor the archiver. The chart adopts all that it
 * lists, because a rollback undoes what its hook revokes. */
static void keep_claim(struct apply *apply, const char *user, const char *role)
{
    const struct fact *fact = granted(apply, user, role);
    if (fact != NULL || apply->view.chart || strcmp(user, ARCHIVER_NAME) == 0)
        claim(apply, user, role, fact != NULL ? fact->is_doubtful : !apply->view.chart);
}

/* `user` is NULL for root and the archiver, which have the role root. */
static enum round plan_user(struct apply *apply, const struct existing *existing, const char *name,
                            const struct described_user *user)
{
    const Etcdserverpb__AuthRoleListResponse *roles = &no_names;
    const char *role = user != NULL ? name : "root";
    struct arena *arena = &apply->round;
    char password[PASSWORD_MAX] = ""; /* a dry run of --ssh has not created it yet */
    if (has_name(existing->users, name)) {
        roles = ask_names(apply, AUTH "UserGet", name);
    } else if ((apply->ssh && apply->dry_run) || secret_read(apply, name, password)) {
        plan(apply, (struct access_change){ACCESS_ADD_USER, name,
                                           arena_string(arena, bytes_text(password)),
                                           .text = arena_print(arena, "add user %s", name)});
    } else if (apply->hook) { /* it runs before the chart updates the Secret */
        text_cut(&apply->why, 0);
        lines_add(arena, &apply->kept, arena_print(arena, "user %s has no password yet", name));
        return ROUND_OK;
    } else {
        return ROUND_FAILED;
    }
    if (roles == NULL)
        return link_failure(apply, "list its users");
    if (roles == &no_names)
        claim(apply, name, NULL, false);
    else
        keep_claim(apply, name, NULL);
    if (!has_name(roles, role))
        plan_grant(apply, existing, name, role);
    for (size_t i = 0; user != NULL && i < user->roles_count; i++) {
        if (!has_name(roles, user->roles[i]))
            plan_grant(apply, existing, name, user->roles[i]);
    }
    for (size_t i = 0; i < roles->n_roles; i++) {
        const char *held = roles->roles[i];
        if (strcmp(held, role) == 0 || lists_role(user, held))
            keep_claim(apply, name, held);
        else if (granted(apply, name, held) != NULL)
            withdraw(apply, name, held);
        else
            note_other_role(apply, name, held, user != NULL);
    }
    return ROUND_OK;
}

/* A checkout that only lacks a colleague's password has no change to make, so its run succeeds. */
static void plan_password(struct apply *apply, size_t index)
{
    const char *name = passwords_user(apply, index);
    enum password_state state = apply->passwords[index];
    struct arena *arena = &apply->round;
    const char *path = arena_print(arena, "%s/secrets/%s.password", apply->directory, name);
    char password[PASSWORD_MAX];
    bool sets = apply->set_passwords || (apply->archiver_moves && strcmp(name, ARCHIVER_NAME) == 0);
    if (state == PASSWORD_FAILS && sets && secret_read(apply, name, password))
        plan(apply, (struct access_change){
                        ACCESS_SET_PASSWORD, name, arena_string(arena, bytes_text(password)),
                        .text = arena_print(arena, "set the password of user %s", name)});
    else if (state == PASSWORD_FAILS && apply->view.chart)
        lines_add(arena, &apply->unset,
                  arena_print(arena,
                              "user %s cannot log in with the password in its Secret. To set that "
                              "password, upgrade with authentication.setPasswords=true",
                              name));
    else if (state == PASSWORD_FAILS)
        lines_add(arena,
                  checkout_password(apply, index) == PASSWORD_OUTDATED ? &apply->kept
                                                                       : &apply->unset,
                  arena_print(arena,
                              "user %s cannot log in with %s. If that file is out of date, update "
                              "it; otherwise --set-passwords sets this password",
                              name, path));
    else if (state == PASSWORD_NONE)
        lines_add(arena, &apply->notes,
                  arena_print(arena, "user %s has no password, and logs in only with a certificate",
                              name));
    else if (state == PASSWORD_UNREADABLE)
        lines_add(arena, &apply->unchecked,
                  arena_print(arena, "the password of user %s, because %s is missing or invalid",
                              name, path));
    text_cut(&apply->why, 0);
}

/* Nobody but root can log in before authentication is enabled. The hook has outdated Secrets. */
static enum round plan_passwords(struct apply *apply, const struct existing *existing)
{
    bool exists[DESCRIPTION_USERS_MAX + 1] = {false};
    size_t untried = 0;
    bool must_wait = false;
    size_t count = 0;
    if (!apply->auth_enabled || apply->hook)
        return ROUND_OK;
    for (; passwords_user(apply, count) != NULL; count++)
        exists[count] = has_name(existing->users, passwords_user(apply, count));
    passwords_try(apply, exists);
    if (apply->view.chart && passwords_hash_is_stale(apply))
        lines_add(&apply->round, &apply->kept,
                  "root's hash in its Secret belongs to another password, which a restore would "
                  "bring back; see \"Change a password\" in doc/operations/kubernetes.md");
    for (size_t i = 0; i < count; i++) {
        bool is_untried = exists[i] && apply->passwords[i] == PASSWORD_UNTRIED;
        untried += is_untried;
        must_wait |= is_untried && passwords_must_try(apply, i);
        if (exists[i])
            plan_password(apply, i);
    }
    if (must_wait) {
        text_add(&apply->why, "the members to check the users' passwords");
        return ROUND_WAIT;
    }
    if (untried > 0)
        lines_add(&apply->round, &apply->unchecked,
                  arena_print(&apply->round,
                              "%zu of %zu passwords, for lack of time; --set-passwords --dry-run "
                              "tries them all",
                              untried, count));
    return ROUND_OK;
}

/* A login that works although authentication is disabled was checked against the members' hash
 * file, so that password is root's current one. A restored backup may hold another, which would
 * lock root out once authentication is enabled. */
static enum round plan_root(struct apply *apply, const struct existing *existing)
{
    static const char set_password[] = "give user root the password that the members were given";
    if (link_is_limited(apply) && has_name(existing->users, "root") &&
        !lines_have(&apply->made, set_password))
        plan(apply, (struct access_change){ACCESS_SET_PASSWORD, "root", apply->root_password,
                                           .text = set_password});
    enum round round = plan_user(apply, existing, "root", NULL);
    if (!apply->auth_enabled)
        plan(apply, (struct access_change){ACCESS_ENABLE, "", .text = "enable authentication"});
    return round;
}

/* A user's own role is deleted with it, unless another user has that role or is to get it. */
static enum round plan_own_role(struct apply *apply, const struct existing *existing,
                                const char *name)
{
    bool needed = !has_name(existing->roles, name);
    for (size_t i = 0; i < apply->description.users_count; i++)
        needed |= lists_role(&apply->description.users[i], name);
    for (size_t i = 0; !needed && i < existing->users->n_roles; i++) {
        const char *other = existing->users->roles[i];
        const Etcdserverpb__AuthRoleListResponse *roles = ask_names(apply, AUTH "UserGet", other);
        if (roles == NULL)
            return link_failure(apply, "list its users");
        needed = strcmp(other, name) != 0 && has_name(roles, name);
    }
    if (!needed)
        plan(apply,
             (struct access_change){ACCESS_DELETE_ROLE, name,
                                    .text = arena_print(&apply->round, "delete role %s", name)});
    return ROUND_OK;
}

/* The hook deletes no user, so that a rollback can give it its roles again. */
static enum round plan_former_user(struct apply *apply, const struct existing *existing,
                                   const char *name)
{
    const Etcdserverpb__AuthRoleListResponse *roles = ask_names(apply, AUTH "UserGet", name);
    const struct fact *created = granted(apply, name, NULL);
    if (roles == NULL)
        return link_failure(apply, "list its users");
    bool is_own = created != NULL && !created->is_doubtful;
    bool deletes = is_own && !apply->hook;
    for (size_t i = 0; i < roles->n_roles; i++) {
        const struct fact *grant = granted(apply, name, roles->roles[i]);
        if (grant != NULL && deletes)
            claim(apply, name, roles->roles[i], grant->is_doubtful);
        else if (grant != NULL)
            withdraw(apply, name, roles->roles[i]);
    }
    enum round round = deletes && apply->prune ? plan_own_role(apply, existing, name) : ROUND_OK;
    if (is_own && apply->hook)
        claim(apply, name, NULL, false);
    else if (created != NULL)
        withdraw(apply, name, NULL);
    return round;
}

static enum round plan_unlisted(struct apply *apply, const struct existing *existing)
{
    const struct description *description = &apply->description;
    enum round round = ROUND_OK;
    size_t others = 0;
    for (size_t i = 0; round == ROUND_OK && i < existing->users->n_roles; i++) {
        const char *name = existing->users->roles[i];
        if (strcmp(name, "root") == 0 || lists_user(description, name) ||
            (description->archive.text != NULL && strcmp(name, ARCHIVER_NAME) == 0))
            continue;
        bool created = granted(apply, name, NULL) != NULL;
        others += !created;
        if (created || was_granted_a_role(apply, name))
            round = plan_former_user(apply, existing, name);
    }
    if (others > 0)
        lines_add(
            &apply->round, &apply->notes,
            arena_print(
                &apply->round,
                "the cluster also has %zu user%s that apply has not created; see `synod user list`",
                COUNTED(others)));
    return round;
}

enum round access_plan(struct apply *apply, bool exists)
{
    const struct description *description = &apply->description;
    struct existing existing = {&no_names, &no_names};
    if (!description->authentication) {
        if (apply->auth_enabled)
            lines_add(&apply->round, &apply->kept,
                      "authentication is enabled; to disable it: synod auth disable");
        return ROUND_OK;
    }
    if (exists && ((existing.users = ask_names(apply, AUTH "UserList", "")) == NULL ||
                   (existing.roles = ask_names(apply, AUTH "RoleList", "")) == NULL))
        return link_failure(apply, "list its users");
    enum round round = plan_root(apply, &existing);
    for (size_t i = 0; round == ROUND_OK && i < description->users_count; i++)
        round = plan_role(apply, &existing, &description->users[i]);
    for (size_t i = 0; round == ROUND_OK && i < description->users_count; i++)
        round = plan_user(apply, &existing, description->users[i].name, &description->users[i]);
    if (round == ROUND_OK && description->archive.text != NULL)
        round = plan_user(apply, &existing, ARCHIVER_NAME, NULL);
    if (round == ROUND_OK && exists)
        round = plan_passwords(apply, &existing);
    if (round == ROUND_OK)
        round = plan_unlisted(apply, &existing);
    apply->knows_granted = round == ROUND_OK;
    return round;
}

/* --- Making the changes ----------------------------------------------------------------------- */

static enum round carry_out(struct apply *apply, const struct access_change *change)
{
    static const char *const paths[] = {
        [ACCESS_ADD_USER] = AUTH "UserAdd",
        [ACCESS_SET_PASSWORD] = AUTH "UserChangePassword",
        [ACCESS_GRANT_ROLE] = AUTH "UserGrantRole",
        [ACCESS_ADD_ROLE] = AUTH "RoleAdd",
        [ACCESS_GRANT] = AUTH "RoleGrantPermission",
        [ACCESS_REVOKE] = AUTH "RoleRevokePermission",
        [ACCESS_ENABLE] = AUTH "AuthEnable",
        [ACCESS_REVOKE_ROLE] = AUTH "UserRevokeRole",
        [ACCESS_DELETE_USER] = AUTH "UserDelete",
        [ACCESS_DELETE_ROLE] = AUTH "RoleDelete",
    };
    const struct rpc_method method = {
        paths[change->verb], &etcdserverpb__auth_enable_response__descriptor, "synod apply"};
    /* On the wire, all other requests are up to two strings. */
    Etcdserverpb__AuthUserGrantRoleRequest names = ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    Etcdserverpb__AuthRoleGrantPermissionRequest grant =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Etcdserverpb__AuthRoleRevokePermissionRequest revoke =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    Authpb__Permission permission = AUTHPB__PERMISSION__INIT;
    names.user = grant.name = revoke.role = writable(change->name);
    names.role = writable(change->value != NULL ? change->value : "");
    permission.key = revoke.key = pb_bytes(change->key);
    permission.range_end = revoke.range_end = pb_bytes(change->end);
    permission.permtype = change->type;
    grant.perm = &permission;
    return link_change(apply, &method,
                       change->verb == ACCESS_GRANT    ? &grant.base
                       : change->verb == ACCESS_REVOKE ? &revoke.base
                                                       : &names.base,
                       change->text);
}

static void note_made(struct apply *apply, const struct access_change *change)
{
    bool sets = change->verb == ACCESS_ADD_USER || change->verb == ACCESS_SET_PASSWORD;
    for (size_t i = 0; sets && passwords_user(apply, i) != NULL; i++) {
        if (strcmp(passwords_user(apply, i), change->name) == 0)
            apply->passwords[i] = PASSWORD_WORKS;
    }
    bool removes = change->verb == ACCESS_DELETE_USER || change->verb == ACCESS_REVOKE_ROLE;
    if (removes && !apply->view.chart) { /* a round warns if the file is read-only */
        (void)record_append(apply, REVOKED_LINE,
                            fact_of_user(change->name, change->value, &apply->round));
        text_cut(&apply->why, 0);
    }
    apply->archiver_enabled |= strcmp(change->name, ARCHIVER_NAME) == 0;
}

enum round access_change(struct apply *apply)
{
    for (size_t i = 0; i < apply->changes_count; i++) {
        enum round round = carry_out(apply, &apply->changes[i]);
        if (round != ROUND_PROGRESS)
            return round;
        note_made(apply, &apply->changes[i]);
        if (apply->changes[i].verb == ACCESS_ENABLE) { /* that ends the login */
            link_close(apply);
            break;
        }
    }
    return apply->changes_count > 0 ? ROUND_PROGRESS : ROUND_OK;
}
