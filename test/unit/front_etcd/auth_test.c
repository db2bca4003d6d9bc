/* Users through the whole front: proving who one is, and that no way leads past what one may. */
#include "front/server/connection.h"
#include "front/server/server.h"
#include "front/server/users/password_cache.h"
#include "front/server/users/token.h"
#include "front_etcd/support_rig.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <synod_lock.pb-c.h>
#include <time.h>
#include <unistd.h>

#define AUTH "/etcdserverpb.Auth/"
#define KV "/etcdserverpb.KV/"

/* A rig with root, who knows the password "r"; u1, "1", who may read and write the key a and
 * nothing else; and u2, who proves who he is in another way. */
struct guarded {
    struct rig *rig;
    char *root; /* tokens */
    char *u1;
};

/* --- Calls with a token -----------------------------------------------------------------------*/

static struct exchange *call_as(struct rig *rig, const char *token, const char *path,
                                const ProtobufCMessage *message)
{
    if (rig->exchanges_count == RIG_CALLS_MAX)
        rig_reconnect(rig);
    struct exchange *exchange = rig_begin(rig, path, token == NULL ? NULL : "token", token);
    rig_send(exchange, message);
    rig_end(exchange);
    rig_wait(rig, exchange);
    return exchange;
}

static void assert_fine(const struct exchange *exchange)
{
    assert_string_equal(exchange->grpc_message, "");
    assert_int_equal(exchange->grpc_status, 0);
}

static void assert_denied(const struct exchange *exchange)
{
    rig_assert_failed(exchange, 7, "etcdserver: permission denied");
}

static char *authenticate(struct rig *rig, const char *name, const char *password)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    request.name = (char *)(uintptr_t)name;
    request.password = (char *)(uintptr_t)password;
    struct exchange *exchange = call_as(rig, NULL, AUTH "Authenticate", &request.base);
    if (exchange->grpc_status != 0)
        return NULL;
    Etcdserverpb__AuthenticateResponse *reply =
        rig_reply(exchange, &etcdserverpb__authenticate_response__descriptor);
    char *token = strdup(reply->token);
    etcdserverpb__authenticate_response__free_unpacked(reply, NULL);
    return token;
}

static void user_add_as(struct rig *rig, const char *token, const char *name, const char *password)
{
    Etcdserverpb__AuthUserAddRequest request = ETCDSERVERPB__AUTH_USER_ADD_REQUEST__INIT;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    options.no_password = password == NULL;
    request.name = (char *)(uintptr_t)name;
    request.password = (char *)(uintptr_t)(password == NULL ? "" : password);
    request.options = &options;
    assert_fine(call_as(rig, token, AUTH "UserAdd", &request.base));
}

static void user_add(struct rig *rig, const char *name, const char *password)
{
    user_add_as(rig, NULL, name, password);
}

static void user_grant(struct rig *rig, const char *name, const char *role)
{
    Etcdserverpb__AuthUserGrantRoleRequest request =
        ETCDSERVERPB__AUTH_USER_GRANT_ROLE_REQUEST__INIT;
    request.user = (char *)(uintptr_t)name;
    request.role = (char *)(uintptr_t)role;
    assert_fine(call_as(rig, NULL, AUTH "UserGrantRole", &request.base));
}

static void role_grant(struct rig *rig, const char *token, const char *key)
{
    Etcdserverpb__AuthRoleGrantPermissionRequest request =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission permission = AUTHPB__PERMISSION__INIT;
    permission.permtype = AUTHPB__PERMISSION__TYPE__READWRITE;
    permission.key = rig_data(key);
    request.name = (char *)(uintptr_t)"r1";
    request.perm = &permission;
    assert_fine(call_as(rig, token, AUTH "RoleGrantPermission", &request.base));
}

static void role_revoke(struct rig *rig, const char *token, const char *key)
{
    Etcdserverpb__AuthRoleRevokePermissionRequest request =
        ETCDSERVERPB__AUTH_ROLE_REVOKE_PERMISSION_REQUEST__INIT;
    request.role = (char *)(uintptr_t)"r1";
    request.key = rig_data(key);
    assert_fine(call_as(rig, token, AUTH "RoleRevokePermission", &request.base));
}

static struct exchange *put_as(struct rig *rig, const char *token, const char *key, int64_t lease,
                               bool previous)
{
    Etcdserverpb__PutRequest request = ETCDSERVERPB__PUT_REQUEST__INIT;
    request.key = rig_data(key);
    request.lease = lease;
    request.prev_kv = previous;
    return call_as(rig, token, KV "Put", &request.base);
}

static struct guarded guarded_open_with(struct front_config config)
{
    config.bcrypt_cost = 4;
    struct guarded g = {.rig = rig_open_with(config)};
    Etcdserverpb__AuthRoleAddRequest role = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthEnableRequest enable = ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT;
    user_add(g.rig, "root", "r");
    user_add(g.rig, "u1", "1");
    user_add(g.rig, "u2", NULL);
    role.name = (char *)(uintptr_t)"r1";
    assert_fine(call_as(g.rig, NULL, AUTH "RoleAdd", &role.base));
    role_grant(g.rig, NULL, "a");
    user_grant(g.rig, "root", "root");
    user_grant(g.rig, "u1", "r1");
    assert_fine(call_as(g.rig, NULL, AUTH "AuthEnable", &enable.base));
    g.root = authenticate(g.rig, "root", "r");
    g.u1 = authenticate(g.rig, "u1", "1");
    assert_non_null(g.root);
    assert_non_null(g.u1);
    return g;
}

static struct guarded guarded_open(uint64_t ttl_s)
{
    return guarded_open_with(
        (struct front_config){.token_ttl_s = ttl_s, .password_cache_ms = 3600000});
}

static void change_password(struct guarded *g, const char *name, const char *password)
{
    Etcdserverpb__AuthUserChangePasswordRequest change =
        ETCDSERVERPB__AUTH_USER_CHANGE_PASSWORD_REQUEST__INIT;
    change.name = (char *)(uintptr_t)name;
    change.password = (char *)(uintptr_t)password;
    assert_fine(call_as(g->rig, g->root, AUTH "UserChangePassword", &change.base));
}

static void guarded_close(struct guarded *g)
{
    free(g->root);
    free(g->u1);
    rig_close(g->rig);
}

/* --- Tests ------------------------------------------------------------------------------------*/

static void a_simple_token_is_what_was_signed(void **state)
{
    (void)state;
    struct buffer text;
    struct buffer room;
    struct token_claims claims = {{bytes_text("somebody"), 7}, 1234};
    struct token_claims read;
    buffer_init(&text, fake_mem(), 4096);
    buffer_init(&room, fake_mem(), 4096);
    token_sign(bytes_text("secret"), &claims, &text);
    assert_true(token_verify(bytes_text("secret"), buffer_bytes(&text), &room, &read));
    assert_true(bytes_equal(read.who.name, claims.who.name));
    assert_int_equal(read.who.revision, 7);
    assert_int_equal(read.issued_s, 1234);
    assert_false(token_verify(bytes_text("another"), buffer_bytes(&text), &room, &read));
    assert_false(token_verify(BYTES_EMPTY, buffer_bytes(&text), &room, &read));
    for (size_t i = 0; i + 1 < text.size; i++) { /* the last letter has bits that say nothing */
        uint8_t letter = text.data[i];
        assert_false(token_verify(bytes_text("secret"), bytes_of(text.data, i), &room, &read));
        text.data[i] = letter == 'x' ? 'k' : 'x';
        assert_false(token_verify(bytes_text("secret"), buffer_bytes(&text), &room, &read));
        text.data[i] = letter;
    }
    buffer_release(&text);
    buffer_release(&room);
}

static void only_the_right_password_proves_who_one_is(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    assert_null(authenticate(g.rig, "u1", "2"));
    assert_null(authenticate(g.rig, "u1", ""));
    assert_null(authenticate(g.rig, "nobody", "1"));
    assert_null(authenticate(g.rig, "u2", ""));
    assert_fine(put_as(g.rig, g.u1, "a", 0, false));
    rig_assert_failed(put_as(g.rig, "nonsense", "a", 0, false), 16,
                      "etcdserver: invalid auth token");
    rig_assert_failed(put_as(g.rig, NULL, "a", 0, false), 3, "etcdserver: user name is empty");
    /* With another password the old token is worth nothing. */
    change_password(&g, "u1", "new");
    rig_assert_failed(put_as(g.rig, g.u1, "a", 0, false), 16, "etcdserver: invalid auth token");
    assert_null(authenticate(g.rig, "u1", "1"));
    free(g.u1);
    g.u1 = authenticate(g.rig, "u1", "new");
    assert_fine(put_as(g.rig, g.u1, "a", 0, false));
    /* An empty one fits nothing, not even itself. */
    change_password(&g, "u1", "");
    assert_null(authenticate(g.rig, "u1", ""));
    guarded_close(&g);
}

/* What a copy of a member's disk allows: a token with any claims, under a key from that time. */
static char *token_from_copy(struct bytes key, const char *name, uint64_t revision)
{
    struct buffer text;
    buffer_init(&text, fake_mem(), 4096);
    token_sign(key, &(struct token_claims){{bytes_text(name), revision}, (uint64_t)time(NULL)},
               &text);
    char *token = strndup((const char *)text.data, text.size);
    buffer_release(&text);
    return token;
}

static void a_copy_of_the_state_gives_no_token_for_a_new_password(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    const struct users *users = machine_stored_users(g.rig->replica->machine);
    uint8_t keys[2][TOKEN_SECRET_SIZE];
    struct bytes hash = users_find(users, bytes_text("u1"))->password;
    struct bytes key = token_key(users->secret, hash, keys[0]);
    char *tokens[] = {
        token_from_copy(key, "u1", UINT64_MAX), token_from_copy(key, "u1", UINT64_MAX - 1),
        token_from_copy(users->secret, "u1", UINT64_MAX),
        token_from_copy(users->secret, "u2", UINT64_MAX),
        token_from_copy(token_key(users->secret, BYTES_EMPTY, keys[1]), "u2", UINT64_MAX)};
    assert_fine(put_as(g.rig, tokens[0], "a", 0, false)); /* it is in the cache from now on */
    change_password(&g, "u1", "new");
    for (size_t i = 0; i < COUNT_OF(tokens); i++) {
        rig_assert_failed(put_as(g.rig, tokens[i], "a", 0, false), 16,
                          "etcdserver: invalid auth token");
        free(tokens[i]);
    }
    free(g.u1);
    g.u1 = authenticate(g.rig, "u1", "new");
    assert_fine(put_as(g.rig, g.u1, "a", 0, false));
    guarded_close(&g);
}

static void a_token_for_a_new_password_waits_at_a_lagging_member(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    const struct users *users = machine_stored_users(g.rig->replica->machine);
    struct principal root = {bytes_text("root"), UINT64_MAX};
    struct command change = {.kind = COMMAND_USERS,
                             .who = &root,
                             .payload =
                                 USERS_PAYLOAD(.verb = USERS_PASSWORD, .name = bytes_text("u1"),
                                               .value = bytes_text("another hash"))};
    Etcdserverpb__RangeRequest read = ETCDSERVERPB__RANGE_REQUEST__INIT;
    uint8_t key[TOKEN_SECRET_SIZE];
    char *token = token_from_copy(token_key(users->secret, bytes_text("another hash"), key), "u1",
                                  users->revision + 1);
    read.key = rig_data("a");
    read.serializable = true;
    g.rig->replica->hold = true;
    struct exchange *exchange = rig_begin(g.rig, KV "Range", "token", token);
    rig_send(exchange, &read.base);
    rig_end(exchange);
    rig_turn(g.rig);
    assert_false(list_empty(&g.rig->replica->held));
    fake_replica_apply(g.rig->replica, &change);
    g.rig->replica->hold = false;
    fake_replica_release(g.rig->replica);
    rig_wait(g.rig, exchange);
    assert_fine(exchange);
    free(token);
    guarded_close(&g);
}

/* Logs in so many times at once, and returns the number of bcrypt jobs. */
static uint64_t jobs_for(struct rig *rig, uint32_t count, const char *name, const char *password,
                         bool accepted)
{
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    struct exchange *exchanges[RIG_CALLS_MAX];
    uint64_t before = rig->front->passwords.started;
    request.name = (char *)(uintptr_t)name;
    request.password = (char *)(uintptr_t)password;
    rig_reconnect(rig);
    for (uint32_t i = 0; i < count; i++) {
        exchanges[i] = rig_begin(rig, AUTH "Authenticate", NULL, NULL);
        rig_send(exchanges[i], &request.base);
        rig_end(exchanges[i]);
    }
    for (uint32_t i = 0; i < count; i++) {
        rig_wait(rig, exchanges[i]);
        assert_int_equal(exchanges[i]->grpc_status, accepted ? 0 : 3);
    }
    return rig->front->passwords.started - before;
}

static void a_repeated_login_needs_no_bcrypt(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    assert_int_equal(jobs_for(g.rig, 50, "u1", "1", true), 0);
    assert_int_equal(jobs_for(g.rig, 1, "root", "1", false), 1);
    assert_int_equal(jobs_for(g.rig, 1, "u1", "1", true), 0);
    assert_int_equal(jobs_for(g.rig, 1, "u1", "2", false), 1);
    assert_int_equal(jobs_for(g.rig, 1, "u1", "2", false), 1);
    assert_int_equal(jobs_for(g.rig, 1, "u1", "1", true), 0);
    /* After a guess that nobody has paid for, the right password does not stand out. */
    struct password_cache *cache = g.rig->front->passwords.cache;
    struct password_id guess = password_cache_id(cache, bytes_text("u1"), BYTES_EMPTY, "3");
    struct password_job *job;
    assert_false(password_cache_find(cache, &guess, &job));
    password_cache_end_job(cache, &guess, NULL, PASSWORD_UNCHECKED);
    assert_int_equal(jobs_for(g.rig, 50, "u1", "1", true), 1);
    Etcdserverpb__AuthUserDeleteRequest delete = ETCDSERVERPB__AUTH_USER_DELETE_REQUEST__INIT;
    delete.name = (char *)(uintptr_t)"u1";
    assert_fine(call_as(g.rig, g.root, AUTH "UserDelete", &delete.base));
    assert_int_equal(jobs_for(g.rig, 1, "u1", "1", false), 1);
    guarded_close(&g);
}

static void a_shared_login_survives_the_end_of_the_first_call(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    struct passwords *passwords = &g.rig->front->passwords;
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    struct exchange *exchanges[2];
    user_add_as(g.rig, g.root, "u3", "3");
    request.name = (char *)(uintptr_t)"u3";
    request.password = (char *)(uintptr_t)"3";
    passwords->running += 100; /* so that the job has to wait */
    for (uint32_t i = 0; i < 2; i++) {
        exchanges[i] = rig_begin(g.rig, AUTH "Authenticate", NULL, NULL);
        rig_send(exchanges[i], &request.base);
        rig_end(exchanges[i]);
    }
    rig_turn(g.rig);
    assert_int_equal(passwords->calls, 2);
    assert_int_equal(passwords->waiting_count, 1);
    rig_reset(exchanges[0]);
    rig_turn(g.rig);
    assert_int_equal(passwords->calls, 1);
    passwords->running -= 100;
    rig_wait(g.rig, exchanges[1]);
    assert_fine(exchanges[1]);
    guarded_close(&g);
}

static void the_password_cache_expires_and_can_be_turned_off(void **state)
{
    (void)state;
    struct guarded g = guarded_open_with((struct front_config){.password_cache_ms = 0});
    assert_int_equal(jobs_for(g.rig, 5, "u1", "1", true), 5);
    guarded_close(&g);
    g = guarded_open_with((struct front_config){.password_cache_ms = 20});
    usleep(50 * 1000);
    (void)uv_run(&g.rig->loop, UV_RUN_NOWAIT);
    assert_int_equal(jobs_for(g.rig, 1, "u1", "1", true), 1);
    guarded_close(&g);
}

static void a_token_that_is_not_used_becomes_too_old(void **state)
{
    (void)state;
    struct guarded g = guarded_open(2);
    for (int i = 0; i < 3; i++) {
        assert_fine(put_as(g.rig, g.u1, "a", 0, false));
        usleep(1100 * 1000);
    }
    assert_fine(put_as(g.rig, g.u1, "a", 0, false));
    rig_assert_failed(put_as(g.rig, g.root, "a", 0, false), 16, "etcdserver: invalid auth token");
    guarded_close(&g);
}

/* These are open to every user, but check the permission for the key or session that is named. */
static bool needs_a_name(const struct method *method)
{
    static const char *const names[] = {"Znodes", "GetZnode", "WriteZnode",
                                        "GetKey", "WriteKey", "DestroySession"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (strcmp(method->name, names[i]) == 0)
            return true;
    }
    return false;
}

/* Every method there is, with an empty request. */
static void no_method_answers_whom_it_should_not(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    for (size_t i = 0; i < g.rig->front->methods_count; i++) {
        const struct method *method = &g.rig->front->methods[i];
        char path[96];
        snprintf(path, sizeof path, "/%s/%s", method->service, method->name);
        /* On a watch stream what is refused is a watch, not the call. */
        if (method->access == ACCESS_ANYBODY || strcmp(method->name, "Watch") == 0)
            continue;
        print_message("%s\n", path);
        assert_int_not_equal(call_as(g.rig, NULL, path, &empty.base)->grpc_status, 0);
        assert_int_not_equal(call_as(g.rig, "nonsense", path, &empty.base)->grpc_status, 0);
        if (method->access == ACCESS_ROOT)
            assert_denied(call_as(g.rig, g.u1, path, &empty.base));
        /* The test's replica keeps no time of day, so nothing has a moment. */
        if (method->access == ACCESS_USER && strcmp(method->service, "synod.v1.Clock") != 0)
            assert_int_equal(call_as(g.rig, g.u1, path, &empty.base)->grpc_status != 0,
                             needs_a_name(method));
    }
    guarded_close(&g);
}

static struct exchange *txn_as(struct rig *rig, const char *token, Etcdserverpb__RequestOp *op,
                               unsigned depth)
{
    Etcdserverpb__TxnRequest txns[3];
    Etcdserverpb__RequestOp ops[3];
    Etcdserverpb__RequestOp *branch[3];
    for (unsigned i = 0; i <= depth; i++) {
        etcdserverpb__txn_request__init(&txns[i]);
        branch[i] = op;
        txns[i].failure = &branch[i]; /* the branch that is not taken */
        txns[i].n_failure = 1;
        etcdserverpb__request_op__init(&ops[i]);
        ops[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
        ops[i].request_txn = &txns[i];
        op = &ops[i];
    }
    return call_as(rig, token, KV "Txn", &txns[depth].base);
}

static void no_secondary_way_leads_past_a_permission(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    assert_denied(put_as(g.rig, g.u1, "b", 0, false));
    for (unsigned depth = 0; depth < 3; depth++) {
        Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
        Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
        Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        op.request_put = &put;
        put.key = rig_data("b");
        assert_denied(txn_as(g.rig, g.u1, &op, depth));
        put.key = rig_data("a");
        assert_fine(txn_as(g.rig, g.u1, &op, depth));
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        op.request_range = &range;
        range.key = rig_data("a");
        assert_fine(txn_as(g.rig, g.u1, &op, depth));
        range.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)""};
        assert_denied(txn_as(g.rig, g.u1, &op, depth));
    }
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseTimeToLiveRequest ask = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    Etcdserverpb__LeaseKeepAliveRequest renew = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    grant.id = ask.id = revoke.id = renew.id = 7;
    grant.ttl = 60;
    assert_fine(call_as(g.rig, g.u1, "/etcdserverpb.Lease/LeaseGrant", &grant.base));
    assert_fine(put_as(g.rig, g.root, "b", 7, false));
    assert_denied(put_as(g.rig, g.u1, "a", 7, false));
    assert_denied(call_as(g.rig, g.u1, "/etcdserverpb.Lease/LeaseRevoke", &revoke.base));
    assert_denied(call_as(g.rig, g.u1, "/etcdserverpb.Lease/LeaseKeepAlive", &renew.base));

    /* The refusal ends the stream only after the renewals before it, and nothing follows it. */
    Etcdserverpb__LeaseKeepAliveRequest missing = ETCDSERVERPB__LEASE_KEEP_ALIVE_REQUEST__INIT;
    missing.id = 12345;
    g.rig->replica->hold = true;
    struct exchange *stream = rig_begin(g.rig, "/etcdserverpb.Lease/LeaseKeepAlive", "token", g.u1);
    rig_send(stream, &missing.base);
    rig_send(stream, &renew.base);
    rig_send(stream, &missing.base);
    rig_turn(g.rig);
    assert_false(stream->closed);
    g.rig->replica->hold = false;
    fake_replica_release_one(g.rig->replica);
    assert_true(list_empty(&g.rig->replica->held));
    rig_turn(g.rig);
    assert_true(stream->body.size > 0);
    assert_int_equal(stream->grpc_status, GRPC_PERMISSION_DENIED);
    assert_fine(call_as(g.rig, g.u1, "/etcdserverpb.Lease/LeaseTimeToLive", &ask.base));
    ask.keys = true;
    assert_denied(call_as(g.rig, g.u1, "/etcdserverpb.Lease/LeaseTimeToLive", &ask.base));
    assert_denied(call_as(g.rig, g.u1, "/etcdserverpb.Lease/LeaseLeases", &revoke.base));
    assert_fine(call_as(g.rig, g.root, "/etcdserverpb.Lease/LeaseRevoke", &revoke.base));
    guarded_close(&g);
}

static Etcdserverpb__WatchResponse *watch_next_message(struct exchange *exchange)
{
    Etcdserverpb__WatchResponse *message =
        rig_next(exchange, &etcdserverpb__watch_response__descriptor);
    assert_non_null(message);
    return message;
}

static void watch_as(struct exchange *exchange, const char *key, bool open)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = rig_data(key);
    if (open)
        create.range_end = (ProtobufCBinaryData){1, (uint8_t *)(uintptr_t)""};
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    rig_send(exchange, &request.base);
    rig_turn(exchange->rig);
}

static void a_watch_ends_when_its_client_may_not_read_any_more(void **state)
{
    (void)state;
    static const char denied[] =
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    struct guarded g = guarded_open(0);
    rig_reconnect(g.rig);
    struct exchange *watch = rig_begin(g.rig, "/etcdserverpb.Watch/Watch", "token", g.u1);
    watch_as(watch, "a", true);
    Etcdserverpb__WatchResponse *message = watch_next_message(watch);
    assert_true(message->created && message->canceled);
    assert_string_equal(message->cancel_reason, denied);
    etcdserverpb__watch_response__free_unpacked(message, NULL);
    watch_as(watch, "a", false);
    message = watch_next_message(watch);
    assert_true(message->created && !message->canceled);
    etcdserverpb__watch_response__free_unpacked(message, NULL);
    assert_fine(put_as(g.rig, g.root, "a", 0, false));
    message = watch_next_message(watch);
    assert_int_equal(message->n_events, 1);
    etcdserverpb__watch_response__free_unpacked(message, NULL);
    role_revoke(g.rig, g.root, "a");
    assert_fine(put_as(g.rig, g.root, "a", 0, false));
    message = watch_next_message(watch);
    assert_int_equal(message->n_events, 0);
    assert_true(message->canceled);
    assert_string_equal(message->cancel_reason, denied);
    etcdserverpb__watch_response__free_unpacked(message, NULL);
    guarded_close(&g);
}

/* It was opened while the token was good; only another one needs a new token. */
static void a_watch_outlives_its_token(void **state)
{
    (void)state;
    struct guarded g = guarded_open(2);
    rig_reconnect(g.rig);
    struct exchange *watch = rig_begin(g.rig, "/etcdserverpb.Watch/Watch", "token", g.u1);
    watch_as(watch, "a", false);
    Etcdserverpb__WatchResponse *message = watch_next_message(watch);
    assert_true(message->created && !message->canceled);
    etcdserverpb__watch_response__free_unpacked(message, NULL);
    usleep(3100 * 1000);
    uv_update_time(&g.rig->loop);
    watch_as(watch, "a", false);
    message = watch_next_message(watch);
    assert_true(message->created && message->canceled);
    assert_string_equal(message->cancel_reason,
                        "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token");
    etcdserverpb__watch_response__free_unpacked(message, NULL);
    free(g.root);
    g.root = authenticate(g.rig, "root", "r");
    assert_fine(put_as(g.rig, g.root, "a", 0, false));
    message = watch_next_message(watch);
    assert_int_equal(message->n_events, 1);
    etcdserverpb__watch_response__free_unpacked(message, NULL);
    guarded_close(&g);
}

static void a_certificate_says_who_one_is_unless_there_is_a_token(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    struct exchange *first = put_as(g.rig, g.root, "a", 0, false);
    assert_fine(first);
    struct front_session *session = g.rig->socket->session;
    session->certified = bytes_text("u1");
    assert_fine(put_as(g.rig, NULL, "a", 0, false));
    assert_denied(put_as(g.rig, NULL, "b", 0, false));
    assert_fine(put_as(g.rig, g.root, "b", 0, false));
    session->certified = bytes_text("stranger");
    assert_denied(put_as(g.rig, NULL, "a", 0, false));
    session->certified = BYTES_EMPTY;
    guarded_close(&g);
}

static struct exchange *call_as_host(struct rig *rig, const char *path,
                                     const ProtobufCMessage *message)
{
    rig_reconnect(rig);
    rig_turn(rig); /* creates the session */
    rig->socket->session->certified = bytes_text("host");
    struct exchange *exchange = call_as(rig, NULL, path, message);
    rig->socket->session->certified = BYTES_EMPTY;
    return exchange;
}

/* Such as a member's own certificate in a health check. */
static void a_certificate_of_no_user_gets_the_calls_that_need_only_a_login(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__LeaseRevokeRequest revoke = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    assert_fine(call_as_host(g.rig, "/etcdserverpb.Cluster/MemberList", &empty.base));
    for (size_t i = 0; i < g.rig->front->methods_count; i++) {
        const struct method *method = &g.rig->front->methods[i];
        char path[96];
        snprintf(path, sizeof path, "/%s/%s", method->service, method->name);
        if (method->access == ACCESS_ROOT)
            assert_denied(call_as_host(g.rig, path, &empty.base));
        if (method->access == ACCESS_USER && strncmp(path, "/etcdserverpb.", 14) == 0)
            assert_fine(call_as_host(g.rig, path, &empty.base));
    }
    grant.ttl = 60;
    for (int64_t id = 1; id <= 2; id++) {
        grant.id = id;
        assert_fine(call_as_host(g.rig, "/etcdserverpb.Lease/LeaseGrant", &grant.base));
    }
    assert_fine(put_as(g.rig, g.root, "a", 1, false));
    revoke.id = 1;
    assert_denied(call_as_host(g.rig, "/etcdserverpb.Lease/LeaseRevoke", &revoke.base));
    revoke.id = 2;
    assert_fine(call_as_host(g.rig, "/etcdserverpb.Lease/LeaseRevoke", &revoke.base));
    guarded_close(&g);
}

/* A member may have been cut off while the others decided that users have to say who they are. */
static void assert_judged_on_a_fresh_state(struct rig *rig, const char *path,
                                           const ProtobufCMessage *request)
{
    struct replica *replica = rig->replica;
    struct principal root = {bytes_text("root"), UINT64_MAX};
    struct command enable = {
        .kind = COMMAND_USERS, .who = &root, .payload = USERS_PAYLOAD(.verb = USERS_ENABLE)};
    struct command disable = enable;
    USERS_COMMAND(&disable)->verb = USERS_DISABLE;
    fake_replica_apply(replica, &disable);
    replica->hold = true;
    struct exchange *exchange = rig_begin(rig, path, NULL, NULL);
    rig_send(exchange, request);
    rig_end(exchange);
    rig_turn(rig);
    fake_replica_apply(replica, &enable);
    replica->hold = false;
    fake_replica_release(replica);
    rig_wait(rig, exchange);
    rig_assert_failed(exchange, 3, "etcdserver: user name is empty");
}

static void who_changes_the_members_is_judged_on_a_fresh_state(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    Etcdserverpb__MemberAddRequest add = ETCDSERVERPB__MEMBER_ADD_REQUEST__INIT;
    char *urls[] = {(char *)(uintptr_t)"http://127.0.0.1:2384"};
    add.peerurls = urls;
    add.n_peerurls = 1;
    uint32_t members = g.rig->replica->members_count;
    assert_judged_on_a_fresh_state(g.rig, "/etcdserverpb.Cluster/MemberAdd", &add.base);
    assert_int_equal(g.rig->replica->members_count, members);
    guarded_close(&g);
}

/* Without a sender the machine takes these for a member's own, and they write any key or node. */
static void who_imports_is_judged_on_a_fresh_state(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    static const char *const paths[] = {"/synod.v1.Import/Copy", "/synod.v1.Tree/Graft"};
    for (size_t i = 0; i < COUNT_OF(paths); i++) {
        uint64_t slot = g.rig->replica->slot;
        assert_judged_on_a_fresh_state(g.rig, paths[i], &empty.base);
        assert_int_equal(g.rig->replica->slot, slot + 2); /* users were disabled and enabled */
    }
    guarded_close(&g);
}

static void only_root_raises_an_alarm(void **state)
{
    (void)state;
    static const char path[] = "/etcdserverpb.Maintenance/Alarm";
    struct guarded g = guarded_open(0);
    Etcdserverpb__AlarmRequest raise = ETCDSERVERPB__ALARM_REQUEST__INIT;
    uint32_t count;
    raise.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    raise.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    assert_denied(call_as(g.rig, g.u1, path, &raise.base));
    assert_judged_on_a_fresh_state(g.rig, path, &raise.base);
    (void)machine_alarms(replica_machine(g.rig->replica), &count);
    assert_int_equal(count, 0);
    guarded_close(&g);
}

static struct exchange *stand_in_line(struct rig *rig, const char *token, int64_t lease)
{
    Synod__V1__AcquireRequest request = SYNOD__V1__ACQUIRE_REQUEST__INIT;
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.id = lease;
    grant.ttl = 60;
    assert_fine(call_as(rig, token, "/etcdserverpb.Lease/LeaseGrant", &grant.base));
    struct exchange *call = rig_begin(rig, "/synod.v1.Lock/Acquire", "token", token);
    request.name = rig_data("l");
    request.lease = lease;
    rig_send(call, &request.base);
    rig_end(call);
    rig_turn(rig);
    return call;
}

static void who_loses_its_rights_in_a_line_blocks_nobody(void **state)
{
    (void)state;
    struct guarded g = guarded_open(0);
    struct command right = {
        COMMAND_USERS, .who = &(struct principal){bytes_text("root"), UINT64_MAX},
        .payload =
            USERS_PAYLOAD(ROLES_GRANT, .name = bytes_text("r1"),
                          .permission = {{bytes_text("l/"), bytes_text("l0")}, PERMISSION_BOTH})};
    Etcdserverpb__LeaseRevokeRequest first = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    first.id = 1;
    fake_replica_apply(g.rig->replica, &right);
    assert_fine(stand_in_line(g.rig, g.root, first.id));
    struct exchange *leaves = stand_in_line(g.rig, g.u1, 2);
    struct exchange *stays = stand_in_line(g.rig, g.u1, 3);
    struct exchange *last = stand_in_line(g.rig, g.root, 4);
    assert_false(leaves->closed || stays->closed || last->closed);
    USERS_COMMAND(&right)->verb = ROLES_REVOKE;
    fake_replica_apply(g.rig->replica, &right);
    rig_reset(leaves);
    assert_fine(call_as(g.rig, g.root, "/etcdserverpb.Lease/LeaseRevoke", &first.base));
    rig_turn(g.rig);
    assert_denied(stays);
    assert_fine(last);
    guarded_close(&g);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_simple_token_is_what_was_signed),
        cmocka_unit_test(only_the_right_password_proves_who_one_is),
        cmocka_unit_test(a_copy_of_the_state_gives_no_token_for_a_new_password),
        cmocka_unit_test(a_token_for_a_new_password_waits_at_a_lagging_member),
        cmocka_unit_test(a_repeated_login_needs_no_bcrypt),
        cmocka_unit_test(a_shared_login_survives_the_end_of_the_first_call),
        cmocka_unit_test(the_password_cache_expires_and_can_be_turned_off),
        cmocka_unit_test(a_token_that_is_not_used_becomes_too_old),
        cmocka_unit_test(no_method_answers_whom_it_should_not),
        cmocka_unit_test(no_secondary_way_leads_past_a_permission),
        cmocka_unit_test(a_watch_ends_when_its_client_may_not_read_any_more),
        cmocka_unit_test(a_watch_outlives_its_token),
        cmocka_unit_test(a_certificate_says_who_one_is_unless_there_is_a_token),
        cmocka_unit_test(a_certificate_of_no_user_gets_the_calls_that_need_only_a_login),
        cmocka_unit_test(who_changes_the_members_is_judged_on_a_fresh_state),
        cmocka_unit_test(who_imports_is_judged_on_a_fresh_state),
        cmocka_unit_test(only_root_raises_an_alarm),
        cmocka_unit_test(who_loses_its_rights_in_a_line_blocks_nobody),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
