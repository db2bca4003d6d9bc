/* The Consul service at members: blocking queries, heartbeats and the cluster version. */
#include "replica/support_cluster.h"
#include "service/consul/local/consul.h"
#include "test.h"

#define T(text) bytes_text(text)
#define LONG_NS (600 * SECOND)

struct call {
    struct request request;
    bool done;
    enum status status;
    enum refusal refusal;
};

static struct cluster *c;
static uint32_t leader;
static uint32_t follower;
static struct call calls[8000];

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct call *call = container_of(request, struct call, request);
    assert_false(call->done);
    call->done = true;
    call->status = status;
    call->refusal = result != NULL ? result->refusal : REFUSAL_NONE;
}

static struct machine *machine_of(uint32_t member)
{
    return replica_machine(cluster_replica(c, member));
}

static bool succeeds(enum command_kind kind, struct consul_command command)
{
    struct call call = {0};
    request_init(&call.request, on_done);
    replica_submit(
        cluster_replica(c, leader), &call.request,
        &(struct command){.kind = kind, .payload = PAYLOAD_OF(struct consul_command, command)});
    for (int i = 0; i < 100 && !call.done; i++)
        cluster_run(c, 100 * MILLISECOND);
    assert_true(call.done);
    cluster_run(c, 200 * MILLISECOND);
    return call.status == STATUS_OK && call.refusal == REFUSAL_NONE;
}

static bool write_key(enum consul_verb verb, const char *key)
{
    struct consul_op op = {verb, .key = T(key)};
    return succeeds(COMMAND_CONSUL_KV, (struct consul_command){.ops = &op, .ops_count = 1});
}

/* At the follower. */
static void wait_for(uint32_t i, struct consul_wait wait)
{
    struct replica *replica = cluster_replica(c, follower);
    wait.until_ns = replica_now(replica) + (wait.until_ns != 0 ? wait.until_ns : LONG_NS);
    calls[i] = (struct call){0};
    request_init(&calls[i].request, on_done);
    consul_wait(replica, &calls[i].request, &wait);
}

static void wait_key(uint32_t i, const char *name, bool prefix)
{
    wait_for(i, (struct consul_wait){CONSUL_TOPIC_KEY, T(name), .prefix = prefix});
}

/* A bit for each of the first calls that has completed with OK. */
static uint32_t woken(void)
{
    uint32_t bits = 0;
    for (uint32_t i = 0; i < 16; i++)
        bits |= (uint32_t)(calls[i].done && calls[i].status == STATUS_OK) << i;
    return bits;
}

static void find_leader(void)
{
    int found = cluster_run_until_leader(c, 20 * SECOND);
    assert_true(found >= 0);
    leader = (uint32_t)found;
    follower = (leader + 1) % 3;
    cluster_run(c, SECOND);
}

static int setup(void **state)
{
    (void)state;
    memset(calls, 0, sizeof calls);
    c = cluster_new_with(1, 3, 20, 0);
    find_leader();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    assert_null(cluster_violation(c));
    cluster_free(c);
    return 0;
}

static void a_change_wakes_its_key_and_every_prefix_of_it(void **state)
{
    static const char *const prefixes[] = {"", "a", "a/", "a/b/c", "a/a", "a/b/cd", "b"};
    (void)state;
    for (uint32_t i = 0; i < COUNT_OF(prefixes); i++)
        wait_key(i, prefixes[i], true);
    wait_key(8, "a/b/c", false);
    wait_key(9, "a/b/c", false);
    wait_key(10, "a/b", false);
    wait_key(11, "A/B/C", false);
    wait_for(12, (struct consul_wait){CONSUL_TOPIC_SERVICE, .name = T("a/b/c")});
    wait_for(13, (struct consul_wait){CONSUL_TOPIC_KEY, T("a/b/c"), .index = 2});
    assert_true(write_key(CONSUL_SET, "a/b/c"));
    assert_int_equal(woken(), 0x030f);
    assert_int_equal(consul_wait_counts(cluster_replica(c, follower)).woken, 6);
    assert_true(write_key(CONSUL_SET, "a/b/c"));
    assert_int_equal(woken(), 0x030f);
    assert_true(write_key(CONSUL_DELETE_TREE, "a"));
    assert_int_equal(woken(), 0x230f);
    assert_true(succeeds(COMMAND_CONSUL_RAISE_INDEX, (struct consul_command){0}));
    assert_int_equal(woken(), 0x3f7f);
}

static void a_registration_wakes_its_service_and_node_in_any_case(void **state)
{
    struct consul_node node = {.name = T("Node")};
    struct consul_instance instance = {.id = T("1"), .name = T("Web")};
    (void)state;
    wait_for(0, (struct consul_wait){CONSUL_TOPIC_SERVICE, .name = T("WEB")});
    wait_for(1, (struct consul_wait){CONSUL_TOPIC_NODE, .name = T("node")});
    wait_for(2, (struct consul_wait){CONSUL_TOPIC_SERVICE, .prefix = true});
    wait_for(3, (struct consul_wait){.topic = CONSUL_TOPIC_SERVICES});
    wait_for(4, (struct consul_wait){CONSUL_TOPIC_SERVICE, .name = T("we")});
    wait_for(5, (struct consul_wait){.topic = CONSUL_TOPIC_CHECKS});
    wait_for(6, (struct consul_wait){CONSUL_TOPIC_SESSION, .prefix = true});
    assert_true(succeeds(COMMAND_CONSUL_REGISTER,
                         (struct consul_command){.node = &node, .instance = &instance}));
    assert_int_equal(woken(), 0xf);
    for (uint32_t i = 4; i <= 6; i++)
        replica_cancel(&calls[i].request);
}

static void a_wait_ends_on_time_unless_it_is_cancelled(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < 3; i++)
        wait_for(i, (struct consul_wait){CONSUL_TOPIC_KEY, T("k"), .until_ns = (3 - i) * SECOND});
    replica_cancel(&calls[1].request);
    cluster_run(c, 990 * MILLISECOND);
    assert_int_equal(woken(), 0);
    cluster_run(c, 20 * MILLISECOND);
    assert_int_equal(woken(), 4);
    cluster_run(c, 2 * SECOND);
    assert_int_equal(woken(), 5);
    assert_int_equal(consul_wait_counts(cluster_replica(c, follower)).waiting, 0);
}

static void a_member_that_stops_ends_its_waits(void **state)
{
    (void)state;
    wait_key(0, "k", false);
    replica_halt(cluster_replica(c, follower));
    wait_key(1, "k", false);
    assert_int_equal(calls[0].status, STATUS_STOPPED);
    assert_int_equal(calls[1].status, STATUS_STOPPED);
}

static void waiting_requests_are_bounded(void **state)
{
    uint32_t count = 0;
    (void)state;
    do {
        assert_true(count < COUNT_OF(calls));
        uint32_t name[16] = {count};
        wait_for(count,
                 (struct consul_wait){CONSUL_TOPIC_KEY, .name = bytes_of(name, sizeof name)});
    } while (!calls[count++].done);
    assert_int_equal(calls[count - 1].status, STATUS_BUSY);
    assert_true(count > 1000);
    replica_cancel(&calls[0].request);
    wait_key(0, "k", false);
    assert_false(calls[0].done);
    for (uint32_t i = 0; i < count; i++)
        replica_cancel(&calls[i].request);
    assert_int_equal(consul_wait_counts(cluster_replica(c, follower)).waiting, 0);
}

static void isolate(uint32_t member, bool cut)
{
    for (uint32_t other = 0; other < 3; other++) {
        if (other == member)
            continue;
        cluster_cut(c, member, other, cut);
        cluster_cut(c, other, member, cut);
    }
}

static void note_topic(void *owner, const struct consul_event *event)
{
    *(uint32_t *)owner |= 1U << event->topic;
}

static void a_snapshot_wakes_all(void **state)
{
    static uint32_t topics;
    (void)state;
    topics = 0;
    assert_true(write_key(CONSUL_SET, "first"));
    wait_key(0, "unchanged", false);
    consul_observe(cluster_replica(c, follower), note_topic, &topics);
    isolate(follower, true);
    cluster_set_value_size(c, 2000);
    for (int i = 0; i < 600; i++) {
        cluster_put(c, leader);
        cluster_run(c, 20 * MILLISECOND);
    }
    isolate(follower, false);
    cluster_run(c, 10 * SECOND);
    assert_true(machine_base_slot(machine_of(follower)) > 0);
    assert_int_equal(woken(), 1);
    assert_int_equal(topics, 1U << CONSUL_TOPIC_ALL);
}

static enum consul_health health_of(const char *node)
{
    struct consul_check check;
    assert_true(consul_check(machine_of(leader), T(node), T(CONSUL_NODE_CHECK), &check));
    return check.status;
}

static void heartbeats_keep_a_member_passing_without_changing_an_index(void **state)
{
    (void)state;
    consul_announce(cluster_replica(c, follower), T("f"), T("10.0.0.1"), 8500);
    cluster_run(c, 5 * SECOND);
    cluster_run(c, 30 * SECOND);
    assert_int_equal(consul_indexes(machine_of(leader))->latest, 2);
    cluster_crash(c, follower, false);
    cluster_run(c, 3 * SECOND);
    assert_int_equal(health_of("f"), CONSUL_PASSING);
    cluster_run(c, 4 * SECOND);
    assert_int_equal(health_of("f"), CONSUL_CRITICAL);
}

static void a_session_does_not_age_without_a_leader(void **state)
{
    struct consul_node node = {.name = T("n")};
    struct consul_session session = {.id = T("0123456789abcdef"), .ttl_ms = 5000};
    (void)state;
    assert_true(
        succeeds(COMMAND_CONSUL_SESSION_CREATE,
                 (struct consul_command){.node = &node, .session = &session, .agent = true}));
    cluster_run(c, 8 * SECOND);
    uint32_t old = leader;
    cluster_crash(c, follower, false);
    cluster_crash(c, old, false);
    cluster_run(c, 60 * SECOND);
    cluster_restart(c, follower);
    find_leader();
    cluster_run(c, 8 * SECOND);
    assert_int_equal(consul_totals(machine_of(leader)).sessions, 1);
    cluster_run(c, 3 * SECOND);
    assert_int_equal(consul_totals(machine_of(leader)).sessions, 0);
}

static void a_forced_recovery_leaps(void **state)
{
    (void)state;
    assert_true(write_key(CONSUL_SET, "k"));
    cluster_crash(c, leader, false);
    cluster_crash(c, (follower + 1) % 3, false);
    cluster_go_alone(c, follower);
    cluster_run(c, 5 * SECOND);
    assert_true(consul_prefix_index(machine_of(follower), T("k")) > UINT32_MAX);
}

static void submit_at(uint32_t member, struct call *call, struct command command)
{
    *call = (struct call){0};
    request_init(&call->request, on_done);
    replica_submit(cluster_replica(c, member), &call->request, &command);
}

static void set_alarm(bool raised)
{
    submit_at(
        leader, &calls[0],
        (struct command){COMMAND_ALARM,
                         .alarm = {.activate = raised, .member = 7, .alarm = ALARM_NO_SPACE}});
}

/* The operator disarms the alarm before, during and after each step of the release. */
static void a_release_passes_the_alarm_and_leaves_it_as_the_operator_set_it(void **state)
{
    static const uint8_t id[CONSUL_UUID_SIZE] = {1};
    char text[CONSUL_UUID_TEXT];
    struct consul_node node = {.name = T("n")};
    struct consul_session session = {.id = bytes_of(id, sizeof id)};
    struct consul_op op = {.key = T("k"), .session = consul_uuid_format(id, text)};
    const struct consul_command keys = {.ops = &op, .ops_count = 1};
    (void)state;
    assert_true(
        succeeds(COMMAND_CONSUL_SESSION_CREATE,
                 (struct consul_command){.node = &node, .session = &session, .agent = true}));
    for (uint64_t delay = 0; delay < 40 * MILLISECOND; delay += delay / 2 + MILLISECOND / 20) {
        op.verb = CONSUL_LOCK;
        op.value = T("held");
        assert_true(succeeds(COMMAND_CONSUL_KV, keys));
        set_alarm(true);
        cluster_run(c, SECOND);
        op.verb = CONSUL_UNLOCK;
        op.value = T("free");
        submit_at(follower, &calls[1],
                  (struct command){COMMAND_CONSUL_KV,
                                   .payload = PAYLOAD_OF(struct consul_command, keys)});
        cluster_run(c, delay);
        assert_true(machine_alarmed(machine_of(leader), ALARM_NO_SPACE, 7));
        set_alarm(false);
        cluster_run(c, SECOND);
        assert_true(calls[1].done && calls[1].status == STATUS_OK);
        assert_int_equal(calls[1].refusal, REFUSAL_NONE);
        for (uint32_t i = 0; i < 3; i++) {
            struct consul_entry entry;
            assert_true(consul_entry(machine_of(i), op.key, &entry));
            assert_true(entry.session.size == 0 && bytes_equal(entry.value, op.value));
            assert_false(machine_alarmed(machine_of(i), ALARM_NO_SPACE, 0));
        }
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_change_wakes_its_key_and_every_prefix_of_it),
        TEST(a_registration_wakes_its_service_and_node_in_any_case),
        TEST(a_wait_ends_on_time_unless_it_is_cancelled),
        TEST(a_member_that_stops_ends_its_waits),
        TEST(waiting_requests_are_bounded),
        TEST(a_snapshot_wakes_all),
        TEST(heartbeats_keep_a_member_passing_without_changing_an_index),
        TEST(a_session_does_not_age_without_a_leader),
        TEST(a_forced_recovery_leaps),
        TEST(a_release_passes_the_alarm_and_leaves_it_as_the_operator_set_it),
    };
    int failed = 0;
    for (const struct engine_ops *const *engine = engines_all; *engine != NULL; engine++) {
        cluster_use_engine(*engine);
        failed += cmocka_run_group_tests_name((*engine)->name, tests, NULL, NULL);
    }
    return failed;
}
