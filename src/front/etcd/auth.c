/* The Auth service: users, roles, and proving to be one of them. What changes something is a write
 * like others, and the machine judges who may. Passwords are hashed before that, and compared, off
 * this thread (password.h). */
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"

#include <openssl/crypto.h>
#include <openssl/rand.h>

/* What a call that works with a password keeps. */
struct password_call {
    struct password_job *job;
    struct users_change change; /* to be made with the hash */
    uint64_t revision;          /* of the users when the password was compared */
    struct bytes password;      /* it, and the name, follow */
    char texts[];
};

static const struct users *call_users(const struct call *call)
{
    return machine_users(replica_machine(call->front->replica));
}

/* --- Changes ----------------------------------------------------------------------------------*/

/* All answers that have only a header are the same on the wire. */
static void on_changed(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    Etcdserverpb__AuthEnableResponse reply = ETCDSERVERPB__AUTH_ENABLE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    call_reply(call, &reply.base);
}

static void change_users(struct call *call, const struct users_change *change)
{
    struct command command = {.kind = COMMAND_USERS, .users = *change};
    call_submit(call, &command, on_changed);
}

static void change_names(struct call *call, enum users_verb verb, const char *name,
                         const char *value)
{
    change_users(call, &(struct users_change){
                           .verb = verb, .name = bytes_text(name), .value = bytes_text(value)});
}

void call_auth_enable(struct call *call, struct bytes message)
{
    (void)message;
    change_names(call, USERS_ENABLE, "", "");
}

void call_auth_disable(struct call *call, struct bytes message)
{
    (void)message;
    change_names(call, USERS_DISABLE, "", "");
}

void call_user_delete(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthUserDeleteRequest *request =
        call_decode(call, &etcdserverpb__auth_user_delete_request__descriptor, message);
    if (request != NULL)
        change_names(call, USERS_DELETE, request->name, "");
}

void call_user_grant_role(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthUserGrantRoleRequest *request =
        call_decode(call, &etcdserverpb__auth_user_grant_role_request__descriptor, message);
    if (request != NULL)
        change_names(call, USERS_GRANT, request->user, request->role);
}

void call_user_revoke_role(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthUserRevokeRoleRequest *request =
        call_decode(call, &etcdserverpb__auth_user_revoke_role_request__descriptor, message);
    if (request != NULL)
        change_names(call, USERS_REVOKE, request->name, request->role);
}

void call_role_add(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthRoleAddRequest *request =
        call_decode(call, &etcdserverpb__auth_role_add_request__descriptor, message);
    if (request != NULL)
        change_names(call, ROLES_ADD, request->name, "");
}

void call_role_delete(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthRoleDeleteRequest *request =
        call_decode(call, &etcdserverpb__auth_role_delete_request__descriptor, message);
    if (request != NULL)
        change_names(call, ROLES_DELETE, request->role, "");
}

void call_role_grant_permission(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthRoleGrantPermissionRequest *request =
        call_decode(call, &etcdserverpb__auth_role_grant_permission_request__descriptor, message);
    if (request == NULL)
        return;
    const Authpb__Permission *permission = request->perm;
    if (permission == NULL) {
        call_refuse(call, REFUSAL_PERMISSION_NOT_GIVEN);
        return;
    }
    change_users(call, &(struct users_change){.verb = ROLES_GRANT,
                                              .name = bytes_text(request->name),
                                              .permission = {{message_bytes(permission->key),
                                                              message_bytes(permission->range_end)},
                                                             (uint32_t)permission->permtype}});
}

void call_role_revoke_permission(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthRoleRevokePermissionRequest *request =
        call_decode(call, &etcdserverpb__auth_role_revoke_permission_request__descriptor, message);
    if (request != NULL)
        change_users(
            call, &(struct users_change){.verb = ROLES_REVOKE,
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
    state->password = bytes_of(state->texts, size);
    state->change.name = bytes_of(state->texts + size + 1, name_size);
    return state;
}

static void password_forget(struct password_call *state)
{
    OPENSSL_cleanse(state->texts, state->password.size);
}

void call_password_over(struct call *call)
{
    struct password_call *state = call->state;
    password_forget(state);
    if (state->job != NULL)
        password_cancel(state->job);
}

static void password_wait(struct call *call, struct password_job *job)
{
    struct password_call *state = call->state;
    state->job = job;
    if (job == NULL)
        call_fail(call, failure_too_many_requests);
}

static void on_hashed(struct call *call, const char *hash)
{
    struct password_call *state = call->state;
    state->job = NULL;
    if (hash == NULL) {
        call_fail_text(call, GRPC_INTERNAL, "synod: the password could not be hashed");
        return;
    }
    state->change.value = bytes_text(hash);
    change_users(call, &state->change);
}

/* Sets a user's password, which may be as long as bcrypt looks at it. */
static void change_password(struct call *call, enum users_verb verb, const char *name,
                            const char *password)
{
    if (strlen(password) > PASSWORD_MAX) {
        call_fail(call, failure_password_too_long);
        return;
    }
    struct password_call *state = password_keep(call, name, password);
    state->change.verb = verb;
    password_wait(call, password_hash(call, password, on_hashed));
}

void call_user_add(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthUserAddRequest *request =
        call_decode(call, &etcdserverpb__auth_user_add_request__descriptor, message);
    if (request == NULL)
        return;
    if (request->options == NULL || !request->options->no_password) {
        change_password(call, USERS_ADD, request->name, request->password);
        return;
    }
    change_users(call, &(struct users_change){.verb = USERS_ADD,
                                              .name = bytes_text(request->name),
                                              .passwordless = true});
}

/* With an empty one he cannot prove who he is by any password. */
void call_user_change_password(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthUserChangePasswordRequest *request =
        call_decode(call, &etcdserverpb__auth_user_change_password_request__descriptor, message);
    if (request == NULL)
        return;
    if (request->password[0] == '\0')
        change_names(call, USERS_PASSWORD, request->name, "");
    else
        change_password(call, USERS_PASSWORD, request->name, request->password);
}

/* --- Proving who one is -----------------------------------------------------------------------*/

static void authenticate(struct call *call);

/* Tokens are signed with a secret that the first member that needs it gives the cluster. */
static void on_secret(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call != NULL)
        authenticate(call);
}

static void secret_make(struct call *call)
{
    uint8_t secret[TOKEN_SECRET_SIZE];
    struct command command = {.kind = COMMAND_USERS, .users = {.verb = USERS_SECRET}};
    if (RAND_bytes(secret, sizeof secret) != 1) {
        call_fail_text(call, GRPC_INTERNAL, "synod: no randomness for a secret");
        return;
    }
    command.users.value = bytes_of(secret, sizeof secret);
    request_init(&call->request, on_secret);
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
        call_fail(call, failure_no_signing_key);
    Etcdserverpb__AuthenticateResponse reply = ETCDSERVERPB__AUTHENTICATE_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(front);
    arena_reset(&front->reply);
    reply.header = &header;
    reply.token = message_text(&front->reply, buffer_bytes(&text));
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
    buffer_release(&text);
}

/* If he has got another password meanwhile, that is the one that counts. */
static void on_compared(struct call *call, const char *hash)
{
    struct password_call *state = call->state;
    const struct user *user = users_find(call_users(call), state->change.name);
    state->job = NULL;
    if (user != NULL && user->since > state->revision)
        authenticate(call);
    else if (hash == NULL || user == NULL)
        call_refuse(call, REFUSAL_PASSWORD_WRONG);
    else
        token_reply(call);
}

static void authenticate(struct call *call)
{
    struct password_call *state = call->state;
    const struct users *users = call_users(call);
    const struct user *user = users_find(users, state->change.name);
    if (!users->enabled) {
        call_refuse(call, REFUSAL_USERS_DISABLED);
    } else if (user != NULL && user->passwordless) {
        call_refuse(call, REFUSAL_PASSWORDLESS);
    } else if (login_needs_secret(call->front)) {
        secret_make(call);
    } else {
        state->revision = users->revision;
        password_wait(call,
                      password_compare(call, state->texts,
                                       user == NULL ? BYTES_EMPTY : user->password, on_compared));
    }
}

static void on_users_fresh(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call != NULL && call_read_holds(call))
        authenticate(call);
}

void call_authenticate(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthenticateRequest *request =
        call_decode(call, &etcdserverpb__authenticate_request__descriptor, message);
    if (request == NULL)
        return;
    char room[400];
    struct text fields = text_of(room, sizeof room);
    text_add(&fields, ",\"name\":");
    text_json(&fields, bytes_text(request->name));
    audit_fields(call, &fields);
    (void)password_keep(call, request->name, request->password);
    call_read(call, on_users_fresh);
}

/* --- Questions --------------------------------------------------------------------------------*/

/* Keeps what is asked about, and asks when the local state is fresh. */
static void question_ask(struct call *call, const char *name, request_done_fn done)
{
    size_t size = strlen(name) + 1;
    memcpy(call_state(call, size), name, size);
    call_read(call, done);
}

/* Answers, if what was read is still what it has to be. */
static void question_answer(struct call *call, const ProtobufCMessage *reply)
{
    if (call_read_holds(call))
        call_reply(call, reply);
    arena_reset(&call->front->reply);
}

/* The names of things that begin with them. */
static char **names_of(struct arena *arena, const void *things, uint32_t count, size_t size)
{
    char **names = arena_alloc(arena, count * sizeof *names);
    for (uint32_t i = 0; i < count; i++)
        names[i] = message_text(
            arena, *(const struct bytes *)(const void *)((const uint8_t *)things + i * size));
    return names;
}

static void on_status_fresh(struct request *request, enum status status,
                            const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    Etcdserverpb__AuthStatusResponse reply = ETCDSERVERPB__AUTH_STATUS_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.enabled = call_users(call)->enabled;
    reply.authrevision = call_users(call)->revision;
    question_answer(call, &reply.base);
}

void call_auth_status(struct call *call, struct bytes message)
{
    (void)message;
    call_read(call, on_status_fresh);
}

/* Lists of names are the same on the wire: of users, of roles, and of the roles of a user. */
static void names_answer(struct call *call, const void *things, uint32_t count, size_t size)
{
    Etcdserverpb__AuthRoleListResponse reply = ETCDSERVERPB__AUTH_ROLE_LIST_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.n_roles = count;
    reply.roles = names_of(&call->front->reply, things, count, size);
    question_answer(call, &reply.base);
}

static void on_users_listed(struct request *request, enum status status,
                            const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    const struct users *users = call_users(call);
    names_answer(call, users->users, users->users_count, sizeof *users->users);
}

void call_user_list(struct call *call, struct bytes message)
{
    (void)message;
    call_read(call, on_users_listed);
}

static void on_roles_listed(struct request *request, enum status status,
                            const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    const struct users *users = call_users(call);
    names_answer(call, users->roles, users->roles_count, sizeof *users->roles);
}

void call_role_list(struct call *call, struct bytes message)
{
    (void)message;
    call_read(call, on_roles_listed);
}

static void on_user_got(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    struct bytes name = bytes_text(call->state);
    const struct user *user = users_find(call_users(call), name);
    enum refusal refusal = access_user(call, name);
    if (refusal == REFUSAL_NONE && user == NULL)
        refusal = REFUSAL_USER_NOT_FOUND;
    if (refusal != REFUSAL_NONE)
        call_refuse(call, refusal);
    else
        names_answer(call, user->roles, user->roles_count, sizeof *user->roles);
}

void call_user_get(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthUserGetRequest *request =
        call_decode(call, &etcdserverpb__auth_user_get_request__descriptor, message);
    if (request != NULL)
        question_ask(call, request->name, on_user_got);
}

static void role_answer(struct call *call, const struct user_role *role)
{
    static const struct permission all = {{{NULL, 0}, {(const uint8_t *)"", 1}}, PERMISSION_BOTH};
    struct arena *arena = &call->front->reply;
    bool root = bytes_equal(role->name, bytes_text(ROOT));
    const struct permission *permissions = root ? &all : role->permissions;
    uint32_t count = root ? 1 : role->permissions_count;
    Etcdserverpb__AuthRoleGetResponse reply = ETCDSERVERPB__AUTH_ROLE_GET_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    reply.n_perm = count;
    reply.perm = arena_alloc(arena, count * sizeof *reply.perm);
    for (uint32_t i = 0; i < count; i++) {
        reply.perm[i] = arena_alloc(arena, sizeof **reply.perm);
        authpb__permission__init(reply.perm[i]);
        reply.perm[i]->permtype = (Authpb__Permission__Type)permissions[i].kind;
        reply.perm[i]->key = message_data(permissions[i].range.key);
        reply.perm[i]->range_end = message_data(permissions[i].range.end);
    }
    question_answer(call, &reply.base);
}

static void on_role_got(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    struct bytes name = bytes_text(call->state);
    const struct user_role *role = users_role(call_users(call), name);
    enum refusal refusal = access_role(call, name);
    if (refusal == REFUSAL_NONE && role == NULL)
        refusal = REFUSAL_ROLE_NOT_FOUND;
    if (refusal != REFUSAL_NONE)
        call_refuse(call, refusal);
    else
        role_answer(call, role);
}

void call_role_get(struct call *call, struct bytes message)
{
    const Etcdserverpb__AuthRoleGetRequest *request =
        call_decode(call, &etcdserverpb__auth_role_get_request__descriptor, message);
    if (request != NULL)
        question_ask(call, request->role, on_role_got);
}
