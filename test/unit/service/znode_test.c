/* The tree in one machine: what the simulator's model leaves out. */
#include "base/hash.h"
#include "quorum/support_era.h"
#include "service/support_machine.h"
#include "service/znode/edit.h"

#include <stdio.h>

#define T(text) bytes_text(text)
#define OPS(...)                                                                                   \
    (const struct znode_op[]){__VA_ARGS__},                                                        \
        sizeof((struct znode_op[]){__VA_ARGS__}) / sizeof(struct znode_op)
#define WRITE(...) run(COMMAND_ZNODE_WRITE, OPS(__VA_ARGS__))
#define GRAFT(...) run(COMMAND_ZNODE_IMPORT, OPS(__VA_ARGS__))
#define NODE(name) .path = T(name), .acl = &acl, .acl_count = 1, .version = ZNODE_ANY_VERSION

static struct feed feed;
static struct znode_acl acl;
static struct znode_command client;

static const struct result *submit(enum command_kind kind, struct znode_command z)
{
    return feed_apply(
        &feed, &(struct command){.kind = kind, .payload = PAYLOAD_OF(struct znode_command, z)});
}

static int run(enum command_kind kind, const struct znode_op *ops, size_t count)
{
    struct znode_command z = client;
    z.ops = ops;
    z.ops_count = (uint32_t)count;
    assert_int_equal(submit(kind, z)->refusal, REFUSAL_NONE);
    return ZNODE_RESULT(&feed.result)->error;
}

static struct znode get(const char *path)
{
    struct znode node;
    assert_true(znode_get(feed.machine, T(path), &node));
    return node;
}

static void assert_data(const char *path, const char *data)
{
    assert_int_equal(get(path).data.size, T(data).size);
    assert_memory_equal(get(path).data.data, data, T(data).size);
}

static uint64_t rows(void)
{
    return keyspace_rows(machine_keyspace(feed.machine, KEYSPACE_ZNODES));
}

static int setup(void **state)
{
    (void)state;
    feed_init(&feed);
    feed_apply(&feed, &(struct command){.kind = COMMAND_CLUSTER_VERSION,
                                        .cluster_version = {CLOCK_CLUSTER_VERSION}});
    assert_int_equal(rows(), 0);
    acl = (struct znode_acl){ZNODE_MAY_ALL, {T("world"), T("anyone")}};
    client = (struct znode_command){.session = {.epoch = 1, .timeout_ms = 1000}};
    client.session.id = ZNODE_RESULT(submit(COMMAND_ZNODE_CONNECT, client))->session;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    feed_release(&feed);
    return 0;
}

static void paths_are_judged_as_zookeeper_does(void **state)
{
    static const char *const good[] = {"/",       "/a",      "/...",    "/.a/b.", "/ ",
                                       "/\u00a0", "/\ud7ff", "/\uf900", "/\uffef"};
    static const char *const bad[] = {"",          "a",         "/a/",      "//",
                                      "/.",        "/../a",     "/\37",     "/\177",
                                      "/\xc2\x9f", "/\ue000",   "/\ufff0",  "/\U0001f600",
                                      "/\xc0\xaf", "/\xe4\xb8", "/\xa4\xb8"};
    (void)state;
    for (size_t i = 0; i < sizeof good / sizeof *good; i++)
        assert_true(znode_path_valid(T(good[i])));
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        assert_false(znode_path_valid(T(bad[i])));
    uint64_t zxid = znode_zxid(feed.machine);
    assert_int_equal(WRITE({NODE("a/")}), ZNODE_NO_NODE);
    assert_int_equal(WRITE({NODE("/")}), ZNODE_NODE_EXISTS);
    assert_int_equal(WRITE({NODE("/a"), .mode = 7}), ZNODE_BAD_ARGUMENTS);
    assert_int_equal(WRITE({NODE("/a"), .mode = ZNODE_TTL}), ZNODE_BAD_ARGUMENTS);
    assert_int_equal(WRITE({ZNODE_DELETE, NODE(ZNODE_QUOTA_PATH)}), ZNODE_BAD_ARGUMENTS);
    assert_int_equal(WRITE({.verb = ZNODE_FAIL, .error = ZNODE_UNIMPLEMENTED}),
                     ZNODE_UNIMPLEMENTED);
    assert_int_equal(znode_zxid(feed.machine), zxid + 6);
    char path[2 * ZNODE_PATH_MAX];
    for (int size = ZNODE_PATH_MAX; size < (int)ZNODE_PATH_MAX + 100; size++) {
        snprintf(path, sizeof path, "/%0*d", size - 1, 0);
        assert_int_equal(WRITE({NODE(path)}), size > (int)ZNODE_PATH_MAX ? ZNODE_BAD_ARGUMENTS : 0);
        assert_int_equal(znode_get(feed.machine, T(path), &(struct znode){0}),
                         size == ZNODE_PATH_MAX);
    }
}

static void addresses_match_by_their_first_bits(void **state)
{
    static const char *const cases[][3] = {{"10.0.0.0/9", "10.127.0.1", "10.128.0.0"},
                                           {"0.0.0.0/0", "1.2.3.4", "::1"},
                                           {"::1", "0:0:0:0:0:0:0:1", "1::"},
                                           {"fe80::/10", "FEBF::1:2", "fec0::"}};
    static const char *const bad[] = {
        "",   "1.2.3",   "1.2.3.256",         "1.2.3.4/33",       "1.2.3.4/", ":1",
        "1:", "1::2::3", "1:2:3:4:5:6:7:8:9", "1::2:3:4:5:6:7:8", "g::"};
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        for (int k = 1; k <= 2; k++)
            assert_int_equal(
                znode_address_matches(T(cases[i][0]), (struct bytes[]){T(cases[i][k])}), k == 1);
    }
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
        assert_false(znode_address_matches(T(bad[i]), NULL));
}

static void a_list_is_kept_once_and_goes_with_its_last_node(void **state)
{
    const struct znode_id ids[] = {{T("ip"), T("10.0.0.1")}, {T("digest"), T("a:b")}};
    uint64_t before = rows();
    (void)state;
    acl.who.scheme = T("auth");
    client.ids = (struct znode_ids){ids, 1};
    assert_int_equal(WRITE({NODE("/a")}), ZNODE_INVALID_ACL);
    client.ids.count = 2;
    assert_int_equal(WRITE({NODE("/no/a")}), ZNODE_NO_NODE);
    assert_int_equal(WRITE({NODE("/a")}, {NODE("/a")}), ZNODE_NODE_EXISTS);
    assert_int_equal(rows(), before);
    assert_int_equal(
        WRITE({NODE("/a"), .mode = ZNODE_CONTAINER}, {NODE("/a/b"), .mode = ZNODE_EPHEMERAL}), 0);
    assert_int_equal(get("/a").acl, get("/a/b").acl);
    client.ids.count = 1;
    assert_int_equal(WRITE({ZNODE_DELETE, NODE("/a/b")}), ZNODE_NO_AUTH);
    client.ids.items = &(struct znode_id){.scheme = T("super")};
    assert_int_equal(WRITE({ZNODE_DELETE, NODE("/a/b")}, {ZNODE_DELETE, NODE("/a")}), 0);
    assert_int_equal(rows(), before);
}

static void quotas_count_and_hard_ones_refuse(void **state)
{
    static const char stats[] = ZNODE_QUOTA_PATH "/q/zookeeper_stats";
    (void)state;
    WRITE({NODE("/q"), .data = T("12")}, {NODE("/q/a"), .data = T("3")},
          {NODE(ZNODE_QUOTA_PATH "/q")},
          {NODE(ZNODE_QUOTA_PATH "/q/zookeeper_limits"),
           .data = T("count=-1,bytes=3=;byteHardLimit=-1;countHardLimit=3")},
          {NODE(stats)}, {NODE("/qq")});
    assert_data(stats, "count=2,bytes=3");
    struct machine *copy = machine_copy(feed.machine, &feed.mem, machine_era(feed.machine),
                                        (struct prng[]){prng_seed(1)});
    machine_listen(copy, &feed.machine->events);
    machine_free(feed.machine);
    feed.machine = copy;
    client.hard_quotas = true;
    assert_int_equal(WRITE({NODE("/q/b")}, {NODE("/q/c")}), ZNODE_QUOTA_EXCEEDED);
    assert_int_equal(WRITE({NODE("/q/a/b"), .data = T("4"), .mode = ZNODE_EPHEMERAL}), 0);
    assert_true(ZNODE_RESULT(&feed.result)->over_quota);
    client.hard_quotas = false;
    assert_int_equal(WRITE({NODE("/q/c")}, {ZNODE_SET_DATA, NODE("/q")}), 0);
    submit(COMMAND_ZNODE_CLOSE, client);
    assert_data(stats, "count=3,bytes=1");
    assert_int_equal(get(stats).stat.version, 0);
}

static void the_config_node_follows_the_era(void **state)
{
    struct era next = *machine_era(feed.machine);
    (void)state;
    for (uint32_t i = 0; i < 4; i++)
        submit(COMMAND_ZNODE_ANNOUNCE,
               (struct znode_command){.server = {next.configuration.members[i % 2].id,
                                                 i % 2 ? 0 : ZNODE_SERVER_ANY, T("h:1:2"),
                                                 T(i % 2 ? "" : "h:3")}});
    assert_data(ZNODE_CONFIG_PATH,
                "server.1=h:1:2:participant;h:3\nserver.0=h:1:2:participant\nversion=100000003");
    next.number++;
    next.configuration = era_of(1).configuration;
    feed_apply(&feed, &(struct command){.kind = COMMAND_ERA, .era.next = &next});
    assert_data(ZNODE_CONFIG_PATH, "server.1=h:1:2:participant;h:3\nversion=100000004");
    assert_int_equal(get(ZNODE_CONFIG_PATH).stat.version, -1);
    assert_int_equal(WRITE({ZNODE_SET_DATA, NODE(ZNODE_CONFIG_PATH)}), ZNODE_NO_AUTH);
}

static void a_chosen_server_number_is_free(void **state)
{
    const struct member *members = machine_era(feed.machine)->configuration.members;
    (void)state;
    submit(COMMAND_ZNODE_ANNOUNCE,
           (struct znode_command){.server = {members[0].id, 2, T("a"), T("")}});
    submit(COMMAND_ZNODE_ANNOUNCE,
           (struct znode_command){.server = {members[1].id, ZNODE_SERVER_ANY, T("b"), T("")}});
    assert_data(ZNODE_CONFIG_PATH,
                "server.2=a:participant\nserver.3=b:participant\nversion=100000003");
}

static void a_graft_keeps_the_stat_and_the_sequence(void **state)
{
    const struct znode_stat stat = {5, 6, 7, 8, 9, .version = 3, .cversion = -3, .children = 1};
    const struct znode_stat owned = {.owner = 77};
    (void)state;
    client.zxid = ZXID_BUMP;
    assert_int_equal(GRAFT({ZNODE_COPY, NODE("/g"), .stat = &stat}), 0);
    const struct znode_op child = {ZNODE_COPY, NODE("/g/e"), .stat = &owned,
                                   .mode = ZNODE_EPHEMERAL};
    assert_int_equal(GRAFT(child), ZNODE_SESSION_EXPIRED);
    client.sessions = &(struct znode_session){.id = 77};
    client.sessions_count = 1;
    assert_int_equal(GRAFT(child, {ZNODE_COPY, NODE("/g"), .stat = &stat}), 0);
    struct znode node = get("/g");
    assert_memory_equal(&node.stat, &stat, offsetof(struct znode_stat, children));
    assert_int_equal(GRAFT({ZNODE_PRUNE, NODE("/g")}), ZNODE_NOT_EMPTY);
    for (int i = 0; i < 2; i++)
        WRITE({NODE("/g/"), .mode = ZNODE_PERSISTENT_SEQUENTIAL});
    assert_true(get("/g/2147483647").stat.czxid > ZXID_BUMP);
    assert_int_equal(get("/g/-2147483648").stat.czxid, znode_zxid(feed.machine));
    client.ops = &child; /* no client gets past the ACLs in this way */
    client.ops_count = 1;
    assert_int_equal(submit(COMMAND_ZNODE_WRITE, client)->refusal, REFUSAL_ZNODE_INVALID);
}

static void a_client_of_another_history_is_turned_away(void **state)
{
    (void)state;
    client.zxid = znode_zxid(feed.machine) + 1;
    assert_int_equal(submit(COMMAND_ZNODE_CONNECT, client)->refusal, REFUSAL_ZXID_AHEAD);
    submit(COMMAND_ZNODE_BUMP, client);
    assert_int_equal(submit(COMMAND_ZNODE_CONNECT, client)->refusal, REFUSAL_NO_SESSION);
}

static void a_seat_ends_with_the_incarnation_of_its_member(void **state)
{
    (void)state;
    assert_int_equal(znode_session_check(feed.machine, &client.session), REFUSAL_NONE);
    feed.machine->incarnation++;
    assert_int_equal(znode_session_check(feed.machine, &client.session), REFUSAL_SESSION_MOVED);
}

static void a_node_of_100_bytes_is_small(void **state)
{
    static const char data[100];
    (void)state;
    WRITE({NODE("/group-000")});
    for (int i = 0; i < 20000; i++)
        WRITE({NODE("/group-000/node-"), .data = bytes_of(data, sizeof data),
               .mode = ZNODE_PERSISTENT_SEQUENTIAL});
    assert_in_range(machine_keyspaces_size(feed.machine) / 20000, 100, 125);
}

enum {
    SIBLINGS = 200
};

/* In the order of their numbers: short and long ones, some the beginning of the next. */
static struct bytes sibling(char *room, size_t size, uint64_t number)
{
    snprintf(room, size, "/p/q/%03d%.*d", (int)number / 4, (int)number % 4 * 15, 0);
    return T(room);
}

/* `sizes`: of their data; 0 for those that are not there. */
static void assert_siblings(const size_t *sizes)
{
    struct znode_names names = znode_children(feed.machine, T("/p/q"));
    uint64_t bytes;
    assert_int_equal(znode_totals(feed.machine).nodes, names.count + 6);
    assert_int_equal(znode_descendants(feed.machine, T("/p"), &bytes), names.count + 1);
    for (uint64_t i = 0; i < SIBLINGS; i++) {
        char room[64];
        struct bytes path = sibling(room, sizeof room, i);
        struct bytes name;
        struct znode node = {0};
        assert_int_equal(znode_get(feed.machine, path, &node), sizes[i] > 0);
        assert_int_equal(node.data.size, sizes[i]);
        assert_true(sizes[i] == 0 ||
                    (znode_names_next(&names, &name) && bytes_equal(name, bytes_from(path, 5))));
        bytes -= sizes[i];
    }
    assert_int_equal(names.count + bytes, 0);
}

static void siblings_that_share_rows_stay_apart(void **state)
{
    static const uint8_t data[2000];
    size_t sizes[SIBLINGS] = {0};
    struct prng prng = prng_seed(1);
    (void)state;
    WRITE({NODE("/p")}, {NODE("/p/q")});
    for (int step = 0; step < 4000; step++) {
        char path[64];
        uint64_t i = prng_below(&prng, SIBLINGS);
        size_t size = 1 + prng_below(&prng, step % 9 == 0 ? sizeof data : 200);
        (void)sibling(path, sizeof path, i);
        enum znode_verb verb = sizes[i] == 0 ? ZNODE_CREATE
                               : step % 2    ? ZNODE_DELETE
                                             : ZNODE_SET_DATA;
        const struct znode_op op = {verb, NODE(path), .data = bytes_of(data, size)};
        assert_int_equal(WRITE(op, {NODE("/p")}), ZNODE_NODE_EXISTS);
        assert_int_equal(WRITE(op), ZNODE_OK);
        sizes[i] = verb == ZNODE_DELETE ? 0 : size;
        if (step % 10 == 0)
            assert_siblings(sizes);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(paths_are_judged_as_zookeeper_does),
        TEST(addresses_match_by_their_first_bits),
        TEST(a_list_is_kept_once_and_goes_with_its_last_node),
        TEST(quotas_count_and_hard_ones_refuse),
        TEST(the_config_node_follows_the_era),
        TEST(a_chosen_server_number_is_free),
        TEST(a_graft_keeps_the_stat_and_the_sequence),
        TEST(a_client_of_another_history_is_turned_away),
        TEST(a_seat_ends_with_the_incarnation_of_its_member),
        TEST(a_node_of_100_bytes_is_small),
        TEST(siblings_that_share_rows_stay_apart),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
