/* Compares who can read and write the keys at the source and at the target (preflight.h). It
 * compares each user's effective permissions, so the roles may have other names and shapes. */
#include "migrate/copy/preflight.h"

#define AUTH_RPC(name, type)                                                                       \
    {"/etcdserverpb.Auth/" name, &etcdserverpb__##type##_response__descriptor, NULL}
#define ROOT "root"

static const struct rpc_method rpc_authenticate = AUTH_RPC("Authenticate", authenticate);
static const struct rpc_method rpc_users = AUTH_RPC("UserList", auth_user_list);
static const struct rpc_method rpc_user = AUTH_RPC("UserGet", auth_user_get);
static const struct rpc_method rpc_role = AUTH_RPC("RoleGet", auth_role_get);
static const Etcdserverpb__AuthUserListRequest empty = ETCDSERVERPB__AUTH_USER_LIST_REQUEST__INIT;

static bool authenticates(struct copier *c, struct session *side)
{
    const struct grpc_status *status = &side->rpc.status;
    if (!copier_good(c))
        return false;
    enum exit_code code = session_try(side, &rpc_auth_status, &empty.base);
    if (status->code == GRPC_UNIMPLEMENTED) {
        /* etcd 3.4. A certificate needs no token, so only the answer to a login can tell. */
        if (side->synod->grpc.token != NULL)
            return true;
        Etcdserverpb__AuthenticateRequest nobody = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
        code = session_try(side, &rpc_authenticate, &nobody.base);
        if (status->error == ERROR_PASSWORD_WRONG)
            return true;
        if (status->error != ERROR_AUTH_DISABLED && status->code != GRPC_UNIMPLEMENTED)
            copier_note(c, side, &rpc_authenticate, code);
        return false;
    }
    if (status->error == ERROR_DENIED) /* etcd 3.5 tells only root */
        return true;
    copier_note(c, side, &rpc_auth_status, code);
    const Etcdserverpb__AuthStatusResponse *response = session_response(side);
    return response != NULL && response->enabled;
}

/* --- One user's permissions ------------------------------------------------------------------- */

struct grant {
    struct bytes from;
    struct bytes to; /* exclusive; empty: no end */
    bool allows[2];  /* reading, writing */
    struct bytes role;
};

struct grants {
    struct buffer list; /* struct grant */
    bool root;
};

static struct bytes end_of(struct arena *arena, struct bytes key, struct bytes end)
{
    if (end.size > 0)
        return end.size == 1 && end.data[0] == 0 ? BYTES_EMPTY : arena_copy(arena, end);
    return bytes_of(arena_string(arena, key), key.size + 1);
}

static bool ends_after(struct bytes end, struct bytes key)
{
    return end.size == 0 || bytes_compare(end, key) > 0;
}

/* Adds the part of the grant that lies within the copier's range. */
static void add_grant(const struct copier *c, struct arena *arena, struct grants *grants,
                      struct grant grant)
{
    struct bytes first = bytes_pb(c->range.key);
    struct bytes end = end_of(arena, first, bytes_pb(c->range.end));
    if (bytes_compare(grant.from, first) < 0)
        grant.from = first;
    if (end.size > 0 && ends_after(grant.to, end))
        grant.to = end;
    if (ends_after(grant.to, grant.from))
        buffer_append(&grants->list, bytes_of(&grant, sizeof grant));
}

static void read_role(struct copier *c, struct session *side, char *name, struct arena *arena,
                      struct grants *grants)
{
    Etcdserverpb__AuthRoleGetRequest request = ETCDSERVERPB__AUTH_ROLE_GET_REQUEST__INIT;
    request.role = name;
    const Etcdserverpb__AuthRoleGetResponse *role = copier_ask(c, side, &rpc_role, &request.base);
    for (size_t i = 0; role != NULL && i < role->n_perm; i++) {
        const Authpb__Permission *permission = role->perm[i];
        struct bytes key = arena_copy(arena, bytes_pb(permission->key));
        add_grant(c, arena, grants,
                  (struct grant){key,
                                 end_of(arena, key, bytes_pb(permission->range_end)),
                                 {permission->permtype != AUTHPB__PERMISSION__TYPE__WRITE,
                                  permission->permtype != AUTHPB__PERMISSION__TYPE__READ},
                                 arena_copy(arena, bytes_text(name))});
    }
}

/* The caller releases the list. */
static struct grants read_grants(struct copier *c, struct session *side, char *name,
                                 struct arena *arena)
{
    struct grants grants = {.root = false};
    Etcdserverpb__AuthUserGetRequest request = ETCDSERVERPB__AUTH_USER_GET_REQUEST__INIT;
    request.name = name;
    buffer_init(&grants.list, session_mem(), SIZE_MAX / 2);
    if (copier_ask(c, side, &rpc_user, &request.base) == NULL)
        return grants;
    Etcdserverpb__AuthUserGetResponse *user = session_take_response(side);
    for (size_t i = 0; i < user->n_roles; i++) {
        if (strcmp(user->roles[i], ROOT) == 0)
            grants.root = true;
        else
            read_role(c, side, user->roles[i], arena, &grants);
    }
    etcdserverpb__auth_user_get_response__free_unpacked(user, NULL);
    return grants;
}

/* Whether `held` lacks a part of the grant. If so, sets the first key of that part. */
static bool find_gap(const struct grant *wanted, bool write, const struct grants *held,
                     struct bytes *ret_key)
{
    const struct grant *all = (const void *)held->list.data;
    size_t count = held->list.size / sizeof *all;
    *ret_key = wanted->from;
    for (bool advanced = true; advanced;) {
        advanced = false;
        for (size_t i = 0; i < count; i++) {
            if (!all[i].allows[write] || bytes_compare(all[i].from, *ret_key) > 0 ||
                !ends_after(all[i].to, *ret_key))
                continue;
            if (all[i].to.size == 0 || !ends_after(wanted->to, all[i].to))
                return false;
            *ret_key = all[i].to;
            advanced = true;
        }
    }
    return true;
}

/* Describes the first thing that `wanted` allows and `held` does not. False: there is none. */
static bool find_excess(const struct grants *wanted, const struct grants *held, struct text *text)
{
    const struct grant *all = (const void *)wanted->list.data;
    if (held->root)
        return false;
    if (wanted->root) {
        text_add(text, "the root role");
        return true;
    }
    for (size_t i = 0; i < 2 * (wanted->list.size / sizeof *all); i++) {
        const struct grant *grant = &all[i / 2];
        bool write = i % 2 == 1;
        struct bytes key;
        if (grant->allows[write] && find_gap(grant, write, held, &key)) {
            text_print(text, "%s access at %s (role %s)", write ? "write" : "read",
                       check_name(key).text, check_name(grant->role).text);
            return true;
        }
    }
    return false;
}

static void compare_user(struct copier *c, char *name)
{
    struct arena arena;
    char what[600];
    arena_init(&arena, session_mem());
    struct grants before = read_grants(c, c->source, name, &arena);
    struct grants after = read_grants(c, c->import->session, name, &arena);
    struct check_name user = check_name(bytes_text(name));
    struct text text = text_of(what, sizeof what);
    if (find_excess(&before, &after, &text))
        check_risk(c->import, RISK_ACCESS_LOST,
                   "the user %s would lose %s: grant it at the target, with `synod role "
                   "grant-permission` and `synod user grant-role`",
                   user.text, what);
    text = text_of(what, sizeof what);
    if (find_excess(&after, &before, &text))
        check_risk(c->import, RISK_ACCESS_GAINED,
                   "the user %s would gain %s: unless that is intended, revoke it at the "
                   "target, with `synod user revoke-role` or `synod role revoke-permission`, or "
                   "in cluster.yaml with `synod apply DIR --prune`",
                   user.text, what);
    buffer_release(&before.list);
    buffer_release(&after.list);
    arena_release(&arena);
}

/* A user that only the target has. Without a permission for any key, it exposes nothing. */
static void check_new_user(struct copier *c, char *name)
{
    struct arena arena;
    char what[600];
    struct text text = text_of(what, sizeof what);
    arena_init(&arena, session_mem());
    struct grants grants = read_grants(c, c->import->session, name, &arena);
    if (find_excess(&grants, &(struct grants){}, &text))
        check_risk(c->import, RISK_ACCESS_GAINED,
                   "the user %s exists only at the target, and would gain %s: remove it with "
                   "`synod user delete`, or from cluster.yaml with `synod apply DIR --prune`",
                   check_name(bytes_text(name)).text, what);
    buffer_release(&grants.list);
    arena_release(&arena);
}

/* --- All users -------------------------------------------------------------------------------- */

/* Owned. NULL after a failure or a finding: the plain import needs no root role at the source. */
static Etcdserverpb__AuthUserListResponse *list_users(struct copier *c, struct session *side,
                                                      enum copy_kind kind)
{
    if (!copier_good(c))
        return NULL;
    enum exit_code code = session_try(side, &rpc_users, &empty.base);
    if (kind == COPY_PLAIN && side == c->source && side->rpc.status.error == ERROR_DENIED)
        check_risk(c->import, RISK_ACCESS_UNKNOWN,
                   "users and permissions were not compared, because the source lists them "
                   "only for the root role: give such a user as --source-user");
    else
        copier_note(c, side, &rpc_users, code);
    return session_take_response(side);
}

static bool has_user(const Etcdserverpb__AuthUserListResponse *list, const char *name)
{
    for (size_t i = 0; i < list->n_users; i++) {
        if (strcmp(list->users[i], name) == 0)
            return true;
    }
    return false;
}

static void compare_users(struct copier *c, enum copy_kind kind,
                          const Etcdserverpb__AuthUserListResponse *before,
                          const Etcdserverpb__AuthUserListResponse *after)
{
    for (size_t i = 0; i < before->n_users; i++) {
        if (has_user(after, before->users[i]))
            compare_user(c, before->users[i]);
        else
            check_risk(c->import, RISK_ACCESS_LOST,
                       "the target lacks the source's user %s: create it there, in cluster.yaml "
                       "or with `synod "
                       "user add`, with the same password and permissions",
                       check_name(bytes_text(before->users[i])).text);
    }
    for (size_t i = 0; kind != COPY_SPLIT && i < after->n_users; i++) {
        if (!has_user(before, after->users[i]))
            check_new_user(c, after->users[i]);
    }
    if (c->import->check.only || kind == COPY_SPLIT)
        check_finding(c->import, FINDING_WARNING, "access_unknown",
                      "passwords and client certificates cannot be compared: log in to the target "
                      "with each client's credentials before the switch");
}

void preflight_access(struct copier *c, enum copy_kind kind)
{
    bool source = authenticates(c, c->source);
    bool target = authenticates(c, c->import->session);
    if (source && !target)
        check_risk(c->import, RISK_ACCESS_GAINED,
                   "authentication is enabled only at the source, so the copy would expose the "
                   "keys: create the users and roles at the target, and run `synod auth enable` "
                   "there");
    const char *closed = "authentication is enabled only at the target, which will refuse clients "
                         "that do not log in: give each client a user there before the switch, or "
                         "run `synod auth disable` there";
    /* The clients of a plain import are restarted, and can get their logins then. */
    if (!source && target && kind == COPY_PLAIN)
        check_finding(c->import, FINDING_WARNING, "access_lost", "%s", closed);
    else if (!source && target)
        check_risk(c->import, RISK_ACCESS_LOST, "%s", closed);
    if (!source)
        return;
    Etcdserverpb__AuthUserListResponse *before = list_users(c, c->source, kind);
    Etcdserverpb__AuthUserListResponse *after = list_users(c, c->import->session, kind);
    if (before != NULL && after != NULL)
        compare_users(c, kind, before, after);
    etcdserverpb__auth_user_list_response__free_unpacked(before, NULL);
    etcdserverpb__auth_user_list_response__free_unpacked(after, NULL);
}
