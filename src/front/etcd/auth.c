/* etcd's Auth service: users, roles and login. Changes are ordinary replicated writes, and the
 * state machine checks the permission for them. Passwords are hashed and compared on another
 * thread, before any write. */
#include "front/etcd/handler.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/rand.h>

/* The state of a call that hashes or compares a password. */
struct password_call {
    struct users_change change; /* submitted once the hash is known */
    uint64_t revision;          /* the users' revision when the password was compared */
    size_t password_size;       /* `texts` has the password, and then the name */
    char texts[];
};

/* --- Changes ----------------------------------------------------------------------------------*/

static const struct users *stored_users(const struct call *call)
{
    return machine_stored_users(front_machine(call->front));
}

static void change_users(struct call *call, const struct users_change *change)
{
    struct command command = {.kind = COMMAND_USERS,
                              .payload = PAYLOAD_OF(struct users_change, *change)};
    call_submit(call, &command, reply_done);
}

static void change_names(struct call *call, enum users_verb verb, const char *name,
                         const char *value)
{
    change_users(call, &(struct users_change){
                           .verb = verb, .name = bytes_text(name), .value = bytes_text(value)});
}

static void call_auth_enable(struct call *call, struct bytes message)
{
    (void)message;
    change_names(call, USERS_ENABLE, "", "");
}

static bool lacks_marker(const struct call *call)
{
    return call->front->config.root_hash != NULL &&
           users_role(stored_users(call), setup_marker()) == NULL;
}

/* Another call may have added the marker first, so only its presence counts. */
static void on_marked(struct call *call)
{
    if (!lacks_marker(call))
        change_names(call, USERS_DISABLE, "", "");
    else if (call_passes(call, access_root(call)))
        call_refuse(call, REFUSAL_NO_SPACE);
}

/* Without the marker (machine/auth/setup.h), this member would return to the setup. */
static void call_auth_disable(struct call *call, struct bytes message)
{
    (void)message;
    struct command command = {.kind = COMMAND_USERS,
                              .payload = USERS_PAYLOAD(.verb = USERS_DISABLE)};
    if (!lacks_marker(call)) {
        call_submit(call, &command, reply_done);
    } else if (front_in_setup(call->front)) {
        if (call_passes(call, access_root(call)))
            call_fail_text(call, GRPC_FAILED_PRECONDITION,
                           "synod: authentication has never been enabled: enable it first, or "
                           "restart the members without --root-password-hash-file");
    } else if (call_may_submit(call, &command)) {
        *USERS_COMMAND(&command) = (struct users_change){ROLES_ADD, .name = setup_marker()};
        replica_submit(call->front->replica, call_then(call, on_marked), &command);
    }
}

static void call_user_delete(struct call *call, const void *message)
{
    const Etcdserverpb__AuthUserDeleteRequest *request = message;
    change_names(call, USERS_DELETE, request->name, "");
}

static void call_user_grant_role(struct call *call, const void *message)
{
    const Etcdserverpb__AuthUserGrantRoleRequest *request = message;
    change_names(call, USERS_GRANT, request->user, request->role);
}

static void call_user_revoke_role(struct call *call, const void *message)
{
    const Etcdserverpb__AuthUserRevokeRoleRequest *request = message;
    change_names(call, USERS_REVOKE, request->name, request->role);
}

static void call_role_add(struct call *call, const void *message)
{
    const Etcdserverpb__AuthRoleAddRequest *request = message;
    change_names(call, ROLES_ADD, request->name, "");
}

static void call_role_delete(struct call *call, const void *message)
{
    const Etcdserverpb__AuthRoleDeleteRequest *request = message;
    change_names(call, ROLES_DELETE, request->role, "");
}

static void call_role_grant_permission(struct call *call, const void *message)
{
    const Etcdserverpb__AuthRoleGrantPermissionRequest *request = message;
    if (request->perm == NULL)
        call_refuse(call, REFUSAL_PERMISSION_NOT_GIVEN);
    else
        change_users(call, &(struct users_change){.verb = ROLES_GRANT,
                                                  .name = bytes_text(request->name),
                                                  .permission = convert_permission(request->perm)});
}

static void call_role_revoke_permission(struct call *call, const void *message)
{
    const Etcdserverpb__AuthRoleRevokePermissionRequest *request = message;
    change_users(call,
                 &(struct users_change){.verb = ROLES_REVOKE,
                                        .name = bytes_text(request->role),
                                        .permission.range = {message_bytes(request->key),
                                                             message_bytes(request->range_end)}});
}

/* --- Passwords --------------------------------------------------------------------------------*/

/* Keeps name and password as long as the call needs them. */
static struct password_call *password_keep(struct call *call, const char *name,
                                           const char *password)
{
    size_t name_size = strlen(name);
    size_t size = strlen(password);
    struct password_call *state = call_state(call, sizeof *state + size + 1 + name_size);
    memcpy(state->texts, password, size + 1);
    memcpy(state->texts + size + 1, name, name_size);
    state->password_size = size;
    state->change.name = bytes_of(state->texts + size + 1, name_size);
    return state;
}

static void call_password_over(struct call *call)
{
    struct password_call *state = call->state;
    OPENSSL_cleanse(state->texts, state->password_size);
}

static void on_hashed(struct call *call, const char *hash)
{
    struct password_call *state = call->state;
    if (hash == NULL) {
        call_fail_text(call, GRPC_INTERNAL, "synod: the password could not be hashed");
        return;
    }
    state->change.value = bytes_text(hash);
    change_users(call, &state->change);
}

/* Sets a user's password. Its length is limited to what bcrypt reads. */
static void change_password(struct call *call, enum users_verb verb, const char *name,
                            const char *password)
{
    if (!call_require(call, strlen(password) <= PASSWORD_MAX,
                      "synod: the password is longer than 72 bytes: use a shorter one"))
        return;
    struct password_call *state = password_keep(call, name, password);
    state->change.verb = verb;
    if (!password_hash(call, password, on_hashed))
        call_fail(call, failure_too_many_requests);
}

static void call_user_add(struct call *call, const void *message)
{
    const Etcdserverpb__AuthUserAddRequest *request = message;
    if (request->options == NULL || !request->options->no_password) {
        change_password(call, USERS_ADD, request->name, request->password);
        return;
    }
    change_users(call, &(struct users_change){.verb = USERS_ADD,
                                              .name = bytes_text(request->name),
                                              .passwordless = true});
}

/* Stores a bcrypt hash that the client made, given in base64. */
static void change_password_hash(struct call *call, const char *name, const char *encoded)
{
    char hash[PASSWORD_HASH_SIZE + 1] = "";
    int size = PASSWORD_HASH_SIZE / 3 * 4;
    bool bcrypt = strlen(encoded) == (size_t)size &&
                  EVP_DecodeBlock((uint8_t *)hash, (const uint8_t *)encoded, size) > 0 &&
                  strlen(hash) == PASSWORD_HASH_SIZE && hash[0] == '$' && hash[1] == '2';
    if (call_require(call, bcrypt, "synod: hashedPassword must be a bcrypt hash in base64"))
        change_names(call, USERS_PASSWORD, name, hash);
}

/* An empty password disables password login for the user. */
static void call_user_change_password(struct call *call, const void *message)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *request = message;
    if (request->password[0] == '\0' && request->hashedpassword[0] != '\0')
        change_password_hash(call, request->name, request->hashedpassword);
    else if (request->password[0] == '\0')
        change_names(call, USERS_PASSWORD, request->name, "");
    else
        change_password(call, USERS_PASSWORD, request->name, request->password);
}

/* --- Authenticate ----------------------------------------------------------------------------- */

static void authenticate(struct call *call);

static void on_secret(struct call *call, const struct result *result)
{
    (void)result;
    authenticate(call);
}

/* Tokens are signed with a cluster-wide secret. The first member that needs it generates it. */
static void secret_make(struct call *call)
{
    uint8_t secret[TOKEN_SECRET_SIZE];
    struct command command = {.kind = COMMAND_USERS,
                              .payload = USERS_PAYLOAD(.verb = USERS_SECRET)};
    if (RAND_bytes(secret, sizeof secret) != 1) {
        call_fail_text(call, GRPC_INTERNAL, "synod: cannot get random bytes for the token secret");
        return;
    }
    USERS_COMMAND(&command)->value = bytes_of(secret, sizeof secret);
    call_when_applied(call, on_secret)->who = NULL;
    replica_submit(call->front->replica, &call->request, &command);
    OPENSSL_cleanse(secret, sizeof secret);
}

static void token_reply(struct call *call)
{
    struct front *front = call->front;
    const struct password_call *state = call->state;
    const struct principal who = {state->change.name, state->revision};
    struct buffer text;
    buffer_init(&text, front->mem, INT32_MAX);
    if (!login_issue(front, &who, &text))
        call_fail_text(call, GRPC_UNKNOWN, "auth: token signing attempted with verify-only key");
    Etcdserverpb__AuthenticateResponse reply = ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
    reply.token = arena_string(&front->arena, buffer_bytes(&text));
    reply_now(call, &reply.base);
    buffer_release(&text);
}

/* If the password has changed during the comparison, the new one is compared instead. */
static void on_compared(struct call *call, const char *hash)
{
    struct password_call *state = call->state;
    const struct user *user = users_find(front_users(call->front), state->change.name);
    if (user != NULL && user->since > state->revision)
        authenticate(call);
    else if (hash == NULL || user == NULL)
        call_refuse(call, REFUSAL_PASSWORD_WRONG);
    else
        token_reply(call);
}

/* If the setup has ended during the comparison, root's stored password is compared instead. */
static void on_root_compared(struct call *call, const char *hash)
{
    struct password_call *state = call->state;
    state->revision = setup_root().revision;
    if (!front_in_setup(call->front))
        authenticate(call);
    else if (hash == NULL)
        call_refuse(call, REFUSAL_PASSWORD_WRONG);
    else
        token_reply(call);
}

static void authenticate_in_setup(struct call *call)
{
    const struct password_call *state = call->state;
    if (!bytes_is(state->change.name, ROOT) || !access_serves_setup(call))
        call_refuse(call, REFUSAL_DENIED);
    else if (!password_compare_root(call, bytes_text(state->texts), on_root_compared))
        call_fail(call, failure_too_many_requests);
}

static void authenticate(struct call *call)
{
    struct password_call *state = call->state;
    const struct users *users = front_users(call->front);
    const struct user *user = users_find(users, state->change.name);
    if (front_in_setup(call->front)) {
        authenticate_in_setup(call);
    } else if (!users->enabled) {
        call_refuse(call, REFUSAL_USERS_DISABLED);
    } else if (user != NULL && user->passwordless) {
        call_refuse(call, REFUSAL_PASSWORDLESS);
    } else if (login_needs_secret(call->front)) {
        secret_make(call);
    } else {
        state->revision = users->revision;
        if (!password_compare(call, state->change.name, state->texts,
                              user == NULL ? BYTES_EMPTY : user->password, on_compared))
            call_fail(call, failure_too_many_requests);
    }
}

static void on_users_fresh(struct call *call)
{
    if (call_read_holds(call))
        authenticate(call);
}

static void call_authenticate(struct call *call, const void *message)
{
    const Etcdserverpb__AuthenticateRequest *request = message;
    char buffer[400];
    struct text fields = text_of(buffer, sizeof buffer);
    text_add(&fields, ",\"name\":");
    text_json(&fields, bytes_text(request->name));
    audit_fields(call, &fields);
    (void)password_keep(call, request->name, request->password);
    if (front_readable(call->front) == STATUS_CORRUPT)
        authenticate(call); /* a corrupt member cannot run a read, but a backup needs a token */
    else
        call_when_fresh(call, on_users_fresh);
}

/* --- Queries ---------------------------------------------------------------------------------- */

static void call_auth_status(struct call *call, struct bytes message)
{
    (void)message;
    Etcdserverpb__AuthStatusResponse reply = ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;
    reply.enabled = stored_users(call)->enabled;
    reply.authrevision = stored_users(call)->revision;
    reply_now(call, &reply.base);
}

/* The lists of users, of roles and of a user's roles have the same wire format. Each element of
 * `things` begins with its name. */
static void reply_names(struct call *call, const void *things, uint32_t count, size_t size)
{
    Etcdserverpb__AuthRoleListResponse reply = ETCDSERVERPB__AUTH_ROLE_LIST_RESPONSE__INIT;
    reply.roles = arena_alloc(&call->front->arena, count * sizeof *reply.roles);
    for (uint32_t i = 0; i < count; i++) {
        const struct bytes *name = (const void *)((const uint8_t *)things + i * size);
        if (!bytes_equal(*name, setup_marker()))
            reply.roles[reply.n_roles++] = arena_string(&call->front->arena, *name);
    }
    reply_now(call, &reply.base);
}

static void call_user_list(struct call *call, struct bytes message)
{
    (void)message;
    const struct users *users = stored_users(call);
    reply_names(call, users->users, users->users_count, sizeof *users->users);
}

static void call_role_list(struct call *call, struct bytes message)
{
    (void)message;
    const struct users *users = stored_users(call);
    reply_names(call, users->roles, users->roles_count, sizeof *users->roles);
}

static void call_user_get(struct call *call, const void *message)
{
    const Etcdserverpb__AuthUserGetRequest *request = message;
    const struct user *user = users_find(stored_users(call), bytes_text(request->name));
    if (!call_passes(call, access_user(call, bytes_text(request->name))))
        return;
    if (user == NULL)
        call_refuse(call, REFUSAL_USER_NOT_FOUND);
    else
        reply_names(call, user->roles, user->roles_count, sizeof *user->roles);
}

static void call_role_get(struct call *call, const void *message)
{
    static const struct permission all = {{{NULL, 0}, {(const uint8_t *)"", 1}}, PERMISSION_BOTH};
    const Etcdserverpb__AuthRoleGetRequest *request = message;
    const struct user_role *role = users_role(stored_users(call), bytes_text(request->role));
    if (!call_passes(call, access_role(call, bytes_text(request->role))))
        return;
    if (role == NULL) {
        call_refuse(call, REFUSAL_ROLE_NOT_FOUND);
        return;
    }
    bool root = strcmp(request->role, ROOT) == 0;
    Etcdserverpb__AuthRoleGetResponse reply = ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    reply.n_perm = root ? 1 : role->permissions_count;
    reply.perm =
        message_permissions(&call->front->arena, root ? &all : role->permissions, reply.n_perm);
    reply_now(call, &reply.base);
}

const struct method auth_methods[] = {
    {"Authenticate", "/v3/auth/authenticate", ACCESS_ANYBODY, .diagnostic = true,
     .request = call_authenticate, .over = call_password_over},
    {"AuthStatus", "/v3/auth/status", ACCESS_ANYBODY, .fresh = true, .message = call_auth_status},
    {"AuthEnable", "/v3/auth/enable", ACCESS_ASKED, .message = call_auth_enable},
    {"AuthDisable", "/v3/auth/disable", ACCESS_ASKED, .message = call_auth_disable},
    {"UserAdd", "/v3/auth/user/add", ACCESS_ROOT, .request = call_user_add,
     .over = call_password_over},
    {"UserGet", "/v3/auth/user/get", ACCESS_ASKED, .fresh = true, .request = call_user_get},
    {"UserList", "/v3/auth/user/list", ACCESS_ROOT, .fresh = true, .message = call_user_list},
    {"UserDelete", "/v3/auth/user/delete", ACCESS_ASKED, .request = call_user_delete},
    {"UserChangePassword", "/v3/auth/user/changepw", ACCESS_ROOT,
     .request = call_user_change_password, .over = call_password_over},
    {"UserGrantRole", "/v3/auth/user/grant", ACCESS_ASKED, .request = call_user_grant_role},
    {"UserRevokeRole", "/v3/auth/user/revoke", ACCESS_ASKED, .request = call_user_revoke_role},
    {"RoleAdd", "/v3/auth/role/add", ACCESS_ROOT, .request = call_role_add},
    {"RoleGet", "/v3/auth/role/get", ACCESS_ASKED, .fresh = true, .request = call_role_get},
    {"RoleList", "/v3/auth/role/list", ACCESS_ROOT, .fresh = true, .message = call_role_list},
    {"RoleDelete", "/v3/auth/role/delete", ACCESS_ASKED, .request = call_role_delete},
    {"RoleGrantPermission", "/v3/auth/role/grant", ACCESS_ROOT,
     .request = call_role_grant_permission},
    {"RoleRevokePermission", "/v3/auth/role/revoke", ACCESS_ASKED,
     .request = call_role_revoke_permission},
    {0},
};
