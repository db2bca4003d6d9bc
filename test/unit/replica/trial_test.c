/* A refused request does not raise the cluster version. */
#include "replica/support_cluster.h"
#include "service/consul/command.h"
#include "service/lock/command.h"
#include "service/shard/command.h"
#include "service/stream/command.h"
#include "service/users/command.h"
#include "test.h"

#define T(text) bytes_text(text)

struct call {
    struct request request;
    bool done;
    enum status status;
    enum refusal refusal;
};

static struct cluster *c;
static uint32_t leader;
static uint32_t follower;

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct call *call = container_of(request, struct call, request);
    assert_false(call->done);
    call->done = true;
    call->status = status;
    call->refusal = result != NULL ? result->refusal : REFUSAL_NONE;
}

static void begin(struct call *call, uint32_t member, struct command command)
{
    *call = (struct call){0};
    request_init(&call->request, on_done);
    cluster_submit(c, member, &call->request, &command);
}

static enum refusal end(const struct call *call)
{
    cluster_run(c, 4 * SECOND);
    assert_true(call->done);
    assert_int_equal(call->status, STATUS_OK);
    return call->refusal;
}

static enum refusal ask(struct command command)
{
    struct call call;
    begin(&call, follower, command);
    return end(&call);
}

static void assert_version(uint16_t version)
{
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(cluster_era(c, i)->cluster_version, version);
}

static struct command users(enum users_verb verb, const char *name, const char *value)
{
    return (struct command){.kind = COMMAND_USERS,
                            .payload =
                                USERS_PAYLOAD(.verb = verb, .passwordless = verb == USERS_ADD,
                                              .name = T(name), .value = T(value))};
}

static struct command token_for(const char *user)
{
    static const uint8_t ones[CONSUL_TOKEN_HASH_SIZE] = {1};
    static struct consul_token token;
    token = (struct consul_token){bytes_of(ones, sizeof ones), bytes_of(ones, 16), .user = T(user)};
    return (struct command){.kind = COMMAND_CONSUL_TOKEN_ADD,
                            .payload = CONSUL_PAYLOAD(.token = &token)};
}

static int setup(void **state)
{
    (void)state;
    c = cluster_new(1, 3);
    cluster_allow_fork(c); /* the oracles know only the simulator's own clients */
    int found = cluster_run_until_leader(c, 20 * SECOND);
    assert_true(found >= 0);
    leader = (uint32_t)found;
    follower = (leader + 1) % 3;
    cluster_run(c, SECOND);
    assert_version(1);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    cluster_free(c);
    return 0;
}

static void refusals_of_every_service_keep_the_version(void **state)
{
    (void)state;
    static const uint8_t ticket[SHARD_TICKET_SIZE] = {1};
    const struct shard shard = {
        .prefix = T("a"), .cluster = 1, .ticket = bytes_of(ticket, sizeof ticket)};
    assert_int_equal(ask((struct command){COMMAND_PUT, .put.key = T("a")}), REFUSAL_NONE);
    const struct {
        struct command command;
        enum refusal refusal;
    } cases[] = {
        {users(USERS_DELETE, "nobody", ""), REFUSAL_USER_NOT_FOUND},
        {token_for("nobody"), REFUSAL_USER_NOT_FOUND},
        {{COMMAND_LOCK, .payload = LOCK_PAYLOAD(.name = T("a"), .lease = 7)},
         REFUSAL_LEASE_NOT_FOUND},
        {{COMMAND_ARRIVE,
          .payload = ARRIVE_PAYLOAD(.name = T("b"), .party = T("p"), .parties = 2, .phase = 5)},
         REFUSAL_BARRIER_AHEAD},
        {{COMMAND_STREAM_CUT, .payload = STREAM_PAYLOAD(.name = T("absent"))}, REFUSAL_NO_STREAM},
        {{COMMAND_SHARD_RECEIVE, .payload = SHARD_PAYLOAD(.shard = shard)}, REFUSAL_SHARD_USED},
        {{COMMAND_SHARD_DROP, .payload = SHARD_PAYLOAD(.shard = shard)}, REFUSAL_SHARD_NOT_MOVED},
        {{COMMAND_SHARD_ACTIVATE, .payload = SHARD_PAYLOAD(.shard = shard)},
         REFUSAL_SHARD_NOT_RECEIVING},
        {{COMMAND_SHARD_FREEZE, .payload = SHARD_PAYLOAD(.shard = shard)}, REFUSAL_SHARD_INVALID},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_int_equal(ask(cases[i].command), cases[i].refusal);
        assert_version(1);
    }
}

static void a_user_without_permission_does_not_raise_it(void **state)
{
    (void)state;
    const struct command steps[] = {users(USERS_ADD, "root", ""), users(ROLES_ADD, "root", ""),
                                    users(USERS_GRANT, "root", "root"), users(USERS_ADD, "ann", ""),
                                    users(USERS_ENABLE, "", "")};
    struct call calls[COUNT_OF(steps)];
    for (size_t i = 0; i < COUNT_OF(steps); i++) /* each depends on one that is still in flight */
        begin(&calls[i], follower, steps[i]);
    for (size_t i = 0; i < COUNT_OF(steps); i++)
        assert_int_equal(end(&calls[i]), REFUSAL_NONE);
    uint64_t revision = machine_users(replica_machine(cluster_replica(c, leader)))->revision;
    struct command command = token_for("ann");
    command.who = &(struct principal){T("ann"), revision};
    assert_int_equal(ask(command), REFUSAL_DENIED);
    command.who = &(struct principal){T(""), 0};
    assert_int_not_equal(ask(command), REFUSAL_NONE);
    assert_version(USERS_CLUSTER_VERSION);
    command.who = &(struct principal){T("root"), revision};
    assert_int_equal(ask(command), REFUSAL_NONE);
    assert_version(CONSUL_CLUSTER_VERSION);
}

static void a_request_that_is_too_large_does_not_raise_it(void **state)
{
    (void)state;
    static const uint8_t value[5 * 1024 * 1024];
    struct call call;
    begin(&call, follower,
          (struct command){COMMAND_STREAM_BROADCAST,
                           .payload = STREAM_PAYLOAD(.name = T("news"),
                                                     .payload = bytes_of(value, sizeof value))});
    cluster_run(c, SECOND);
    assert_int_equal(call.status, STATUS_TOO_LARGE);
    assert_version(1);
}

static void a_broadcast_stores_nothing_but_needs_the_version(void **state)
{
    (void)state;
    assert_int_equal(ask((struct command){COMMAND_STREAM_BROADCAST,
                                          .payload = STREAM_PAYLOAD(.name = T("news"))}),
                     REFUSAL_NONE);
    assert_version(CLOCK_CLUSTER_VERSION);
}

static void a_member_that_is_behind_does_not_refuse(void **state)
{
    (void)state;
    struct call call;
    assert_int_equal(ask(users(USERS_ADD, "root", "")), REFUSAL_NONE);
    cluster_cut(c, leader, follower, true);
    begin(&call, leader, users(USERS_ADD, "ann", ""));
    while (!call.done)
        cluster_run(c, MILLISECOND);
    assert_null(users_find(machine_users(replica_machine(cluster_replica(c, follower))), T("ann")));
    begin(&call, follower, token_for("ann"));
    cluster_heal(c);
    assert_int_equal(end(&call), REFUSAL_NONE);
    assert_version(CONSUL_CLUSTER_VERSION);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static void a_trial_runs_as_the_user_who_asks(void **state)
{
    (void)state;
    assert_int_equal(ask(users(USERS_ADD, "root", "")), REFUSAL_NONE);
    assert_int_equal(ask(users(USERS_GRANT, "root", "root")), REFUSAL_NONE);
    assert_int_equal(ask(users(USERS_ENABLE, "", "0123456789abcdef0123456789abcdef")),
                     REFUSAL_NONE);
    uint16_t version = cluster_era(c, leader)->cluster_version;
    struct call call = {0};
    struct command command = token_for("root");
    request_init(&call.request, on_done);
    call.request.who = &(struct principal){T("nobody"), UINT64_MAX};
    cluster_submit(c, follower, &call.request, &command);
    assert_int_equal(end(&call), REFUSAL_DENIED);
    assert_version(version);
    assert_int_equal(ask(command), REFUSAL_NONE);
    assert_true(cluster_era(c, leader)->cluster_version > version);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_trial_runs_as_the_user_who_asks),
        TEST(refusals_of_every_service_keep_the_version),
        TEST(a_user_without_permission_does_not_raise_it),
        TEST(a_request_that_is_too_large_does_not_raise_it),
        TEST(a_broadcast_stores_nothing_but_needs_the_version),
        TEST(a_member_that_is_behind_does_not_refuse),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
