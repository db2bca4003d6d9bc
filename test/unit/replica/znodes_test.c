/* The tree's clients at a member, in situations that simulated runs do not judge. */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "service/users/command.h"
#include "service/znode/local/connection.h"
#include "test.h"

#define T(text) bytes_text(text)
#define TIMEOUT_S 6

struct probe {
    struct znode_client client;
    bool open;
    enum znode_closed why;
    enum znode_error error; /* of the last answer */
    uint32_t answers;
    uint32_t events;
};

static struct cluster *c;
static uint32_t leader;
static struct probe one;
static struct probe other;

static void on_open(struct znode_client *client)
{
    container_of(client, struct probe, client)->open = true;
}

static void on_answer(struct znode_client *client, const struct znode_answer *answer)
{
    struct probe *p = container_of(client, struct probe, client);
    p->answers++;
    p->error = answer->written != NULL ? answer->written->error : answer->error;
    if (answer->found != NULL)
        p->error = answer->found->error;
    client->zxid_seen = answer->zxid;
}

static void on_event(struct znode_client *client, enum znode_event event, struct bytes path,
                     uint64_t zxid)
{
    (void)event;
    (void)path;
    (void)zxid;
    container_of(client, struct probe, client)->events++;
}

static void on_closed(struct znode_client *client, enum znode_closed why)
{
    container_of(client, struct probe, client)->open = false;
    container_of(client, struct probe, client)->why = why;
}

static bool connects(struct probe *p, uint32_t member)
{
    static const struct znode_callbacks callbacks = {on_open, on_answer, on_event,
                                                     .on_closed = on_closed};
    p->client.callbacks = &callbacks;
    p->client.session.timeout_ms = TIMEOUT_S * 1000;
    znode_connect(cluster_replica(c, member), &p->client);
    cluster_run(c, SECOND);
    return p->open;
}

static int ask(struct probe *p, struct znode_request request)
{
    uint32_t before = p->answers;
    znode_submit(&p->client, &request);
    for (int i = 0; i < 100 && p->answers == before; i++)
        cluster_run(c, 10 * MILLISECOND);
    assert_int_equal(p->answers, before + 1);
    return p->error;
}

static int change(struct probe *p, enum znode_verb verb, const char *path, size_t size)
{
    static const char data[4000];
    const struct znode_acl acl = {ZNODE_MAY_ALL, {T("world"), T("anyone")}};
    const struct znode_op op = {verb,
                                .path = T(path),
                                .data = bytes_of(data, size),
                                .acl = &acl,
                                .acl_count = verb == ZNODE_CREATE,
                                .version = ZNODE_ANY_VERSION,
                                .mode = size > 0 ? ZNODE_EPHEMERAL_SEQUENTIAL : ZNODE_EPHEMERAL};
    return ask(p, (struct znode_request){ZNODE_REQUEST_WRITE, .ops = &op, .count = 1});
}

static int look(struct probe *p, enum znode_read_verb verb, const char *path)
{
    const struct znode_read read = {verb, ZNODE_WATCH_RECURSIVE, T(path)};
    return ask(p, (struct znode_request){.reads = &read, .count = 1});
}

static int setup(void **state)
{
    (void)state;
    one = other = (struct probe){0};
    c = cluster_new_with(1, 3, 0, 100000);
    assert_true(cluster_run_until_leader(c, 10 * SECOND) >= 0);
    cluster_run(c, SECOND);
    assert_int_equal(
        ((struct znodes *)local_state(cluster_replica(c, 0), SERVICE_ZNODE))->connections, 0);
    assert_true(connects(&one, 0));
    znode_disconnect(&one.client);
    leader = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    assert_true(connects(&one, leader));
    assert_int_equal(change(&one, ZNODE_CREATE, "/one", 0), 0);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    assert_null(cluster_violation(c));
    cluster_free(c);
    return 0;
}

static void lose_quorum(void)
{
    cluster_crash(c, (leader + 1) % 3, false);
    cluster_crash(c, (leader + 2) % 3, false);
    cluster_run(c, SECOND * 5 * TIMEOUT_S);
    assert_false(one.open);
}

static void without_a_quorum_it_is_read_only_and_nobody_expires(void **state)
{
    (void)state;
    lose_quorum();
    assert_true(znode_cut_off(cluster_replica(c, leader)));
    assert_false(connects(&other, leader));
    other.client.read_only = true;
    assert_true(connects(&other, leader));
    assert_int_equal(look(&other, ZNODE_GET_DATA, "/one"), 0);
    assert_int_equal(look(&other, ZNODE_SYNC, "/"), ZNODE_NOT_READ_ONLY);
    assert_int_equal(change(&other, ZNODE_CREATE, "/other", 0), ZNODE_NOT_READ_ONLY);
    cluster_restart(c, (leader + 1) % 3);
    assert_true(cluster_run_until_leader(c, 10 * SECOND) >= 0);
    cluster_run(c, SECOND * (TIMEOUT_S - 1));
    assert_false(other.open);
    assert_true(connects(&one, leader));
    assert_int_equal(look(&one, ZNODE_EXISTS, "/one"), 0);
}

static void a_silent_session_ends_on_time_and_others_outlive_the_leader(void **state)
{
    (void)state;
    assert_true(connects(&other, (leader + 1) % 3));
    ask(&one, (struct znode_request){.kind = ZNODE_REQUEST_PING});
    cluster_run(c, SECOND);
    look(&other, ZNODE_ADD_WATCH, "/");
    cluster_run(c, SECOND * (TIMEOUT_S - 1) - 50 * MILLISECOND);
    assert_true(one.open);
    cluster_run(c, 100 * MILLISECOND);
    assert_int_equal(one.why, ZNODE_CLOSED_ENDED);
    cluster_crash(c, leader, false);
    assert_int_equal(change(&other, ZNODE_CREATE, "/one", 0), 0);
    assert_int_equal(other.events, 2);
}

static void going_on_alone_leaps_and_ends_the_sessions(void **state)
{
    (void)state;
    lose_quorum();
    cluster_go_alone(c, leader);
    assert_int_equal(cluster_run_until_leader(c, 10 * SECOND), leader);
    one.client.zxid_seen += 1000000; /* as if the others had gone on */
    assert_false(connects(&one, leader));
    assert_int_equal(one.why, ZNODE_CLOSED_UNKNOWN);
}

static void a_full_cluster_refuses_and_lets_clients_make_room(void **state)
{
    (void)state;
    for (int i = 0; i < 30 && change(&one, ZNODE_CREATE, "/n", 4000) == 0; i++)
        continue;
    assert_int_equal(one.error, ZNODE_QUOTA_EXCEEDED);
    assert_true(connects(&other, leader));
    assert_int_equal(change(&other, ZNODE_DELETE, "/n0000000001", 0), 0);
    assert_int_equal(change(&other, ZNODE_DELETE, "/n0000000002", 0), 0);
    assert_int_equal(change(&one, ZNODE_CREATE, "/n", 4000), 0);
}

static void a_line_is_bounded(void **state)
{
    const struct znode_read sync = {.verb = ZNODE_SYNC};
    uint32_t asked = one.answers = 0;
    (void)state;
    for (; asked < 2000 && znode_has_capacity(&one.client); asked++)
        znode_submit(&one.client, &(struct znode_request){.reads = &sync, .count = 1});
    cluster_run(c, SECOND);
    assert_int_equal(one.answers, 1000);
    assert_true(znode_has_capacity(&one.client));
}

static void users_need_rights_to_paths(void **state)
{
    const struct users_change changes[] = {
        {USERS_ADD, true, .name = T("root")},
        {USERS_GRANT, .name = T("root"), .value = T("root")},
        {USERS_ADD, true, .name = T("u")},
        {ROLES_ADD, .name = T("r")},
        {USERS_GRANT, .name = T("u"), .value = T("r")},
        {ROLES_GRANT, .name = T("r"), .permission = {{.key = T("/u")}, PERMISSION_BOTH}},
        {.verb = USERS_ENABLE}};
    (void)state;
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++)
        replica_propose(cluster_replica(c, leader),
                        &(struct command){.kind = COMMAND_USERS,
                                          .payload = PAYLOAD_OF(struct users_change, changes[i])});
    assert_true(connects(&other, leader));
    assert_int_equal(change(&other, ZNODE_CREATE, "/u", 0), ZNODE_NO_AUTH);
    other.client.who = &(struct principal){T("u"), 100};
    one.client.who = &(struct principal){T("root"), 100};
    look(&other, ZNODE_ADD_WATCH, "/");
    assert_int_equal(look(&other, ZNODE_EXISTS, "/one"), ZNODE_NO_AUTH);
    assert_int_equal(change(&other, ZNODE_CREATE, "/u", 1), ZNODE_NO_AUTH); /* it gets a number */
    assert_int_equal(change(&other, ZNODE_CREATE, "/u", 0), 0);
    assert_int_equal(change(&one, ZNODE_DELETE, "/one", 0), 0);
    look(&other, ZNODE_REWATCH_DATA, "/one");
    assert_int_equal(other.events, 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(without_a_quorum_it_is_read_only_and_nobody_expires),
        TEST(a_silent_session_ends_on_time_and_others_outlive_the_leader),
        TEST(going_on_alone_leaps_and_ends_the_sessions),
        TEST(a_full_cluster_refuses_and_lets_clients_make_room),
        TEST(a_line_is_bounded),
        TEST(users_need_rights_to_paths),
    };
    int failed = 0;
    for (const struct engine_ops *const *engine = engines_all; *engine != NULL; engine++) {
        cluster_use_engine(*engine);
        failed += cmocka_run_group_tests_name((*engine)->name, tests, NULL, NULL);
    }
    return failed;
}
