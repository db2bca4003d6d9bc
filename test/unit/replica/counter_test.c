/* The example service (test/unit/service/counter) on three simulated members. It shows that a
 * service needs only its folder and one row in the table. */
#include "replica/support_cluster.h"
#include "service/counter/local/wait.h"
#include "service/local/part.h"
#include "service/table.h"
#include "sim/internal.h"
#include "test.h"

#define TEST_TABLE(ROW) SERVICE_TABLE(ROW) ROW(31, counter_service, counter_local)
DEFINE_SERVICES(TEST_TABLE);
DEFINE_LOCAL_PARTS(TEST_TABLE);

#define MEMBERS 3u
#define SNAPSHOT_SLOTS 20u

struct call {
    struct request request;
    unsigned answers;
    enum status status;
    enum refusal refusal;
    uint64_t value;
    struct call *cancels; /* cancelled from inside `done` */
    unsigned repeats;     /* how often `done` waits again */
};

static struct cluster *cluster;
static uint32_t leader, follower, other;

static struct replica *replica_of(uint32_t member)
{
    return cluster_replica(cluster, member);
}

static void run(uint64_t ns)
{
    cluster_run(cluster, ns);
    if (cluster_violation(cluster) != NULL)
        fail_msg("%s", cluster_violation(cluster));
}

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct call *call = container_of(request, struct call, request);
    call->answers++;
    call->status = status;
    if (status == STATUS_OK) {
        call->refusal = result->refusal;
        call->value = COUNTER_RESULT(result)->value;
    }
    if (call->cancels != NULL)
        replica_cancel(&call->cancels->request);
    if (call->answers <= call->repeats)
        counter_wait(replica_of(follower), request, bytes_text("a"), 0, 0);
}

static struct request *prepare(struct call *call)
{
    *call = (struct call){0};
    request_init(&call->request, on_done);
    return &call->request;
}

static void wait_for(struct call *call, uint32_t member, const char *name, uint64_t target,
                     uint64_t timeout_ns)
{
    counter_wait(replica_of(member), prepare(call), bytes_text(name), target, timeout_ns);
}

static void assert_ended(const struct call *call, enum status status)
{
    assert_int_equal(call->answers, 1);
    assert_int_equal(call->status, status);
}

static void assert_value(const struct call *call, uint64_t value)
{
    assert_ended(call, STATUS_OK);
    assert_int_equal(call->refusal, REFUSAL_NONE);
    assert_int_equal(call->value, value);
}

/* Returns the finished call, valid until the next add. */
static const struct call *add(uint32_t member, const char *name, uint64_t amount)
{
    static struct call call;
    struct command command = {.kind = COMMAND_COUNTER_ADD,
                              .payload =
                                  COUNTER_PAYLOAD(.name = bytes_text(name), .amount = amount)};
    replica_submit(replica_of(member), prepare(&call), &command);
    run(500 * MS);
    assert_ended(&call, STATUS_OK);
    return &call;
}

static uint64_t value_on(uint32_t member, const char *name)
{
    return counter_value(replica_machine(replica_of(member)), bytes_text(name));
}

/* Writes enough for snapshots to replace the log so far. */
static void compact_log(void)
{
    cluster_set_value_size(cluster, 32 * 1024);
    for (unsigned i = 0; i < 5 * SNAPSHOT_SLOTS; i++) {
        cluster_put(cluster, leader);
        run(50 * MS);
    }
}

static void isolate(uint32_t member)
{
    for (uint32_t peer = 0; peer < MEMBERS; peer++) {
        if (peer != member) {
            cluster_cut(cluster, member, peer, true);
            cluster_cut(cluster, peer, member, true);
        }
    }
}

static int set_up(void **state)
{
    (void)state;
    cluster = cluster_new_with(1, MEMBERS, SNAPSHOT_SLOTS, 0);
    int found = cluster_run_until_leader(cluster, 10 * SECONDS);
    assert_true(found >= 0);
    leader = (uint32_t)found;
    follower = (leader + 1) % MEMBERS;
    other = (leader + 2) % MEMBERS;
    run(2 * SECONDS);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    cluster_free(cluster);
    return 0;
}

static void add_wakes_a_waiter_on_another_member(void **state)
{
    (void)state;
    struct call call;
    wait_for(&call, follower, "a", 5, TIME_NEVER);
    assert_value(add(other, "a", 4), 4);
    assert_value(add(other, "b", 9), 9);
    run(60 * SECONDS); /* longer than the replica's request timeout */
    assert_int_equal(value_on(follower, "a"), 4);
    assert_int_equal(call.answers, 0);
    assert_value(add(other, "a", 1), 5);
    assert_value(&call, 5);

    wait_for(&call, follower, "b", 2, 0); /* already reached, so it does not time out */
    run(MS);
    assert_value(&call, 9);
}

static void waiters_time_out_by_their_own_deadlines(void **state)
{
    (void)state;
    struct call late, early;
    wait_for(&late, follower, "a", 1, 2030 * MS);
    wait_for(&early, follower, "a", 1, 1030 * MS);
    run(1029 * MS);
    assert_int_equal(early.answers, 0);
    run(2 * MS);
    assert_ended(&early, STATUS_TIMEOUT);
    assert_int_equal(late.answers, 0);
    run(SECONDS);
    add(leader, "a", 1);
    assert_ended(&early, STATUS_TIMEOUT);
    assert_ended(&late, STATUS_TIMEOUT);
}

static void cancelled_waiters_are_freed_and_never_answered(void **state)
{
    (void)state;
    struct call first, second, cancelled;
    wait_for(&first, follower, "a", 1, TIME_NEVER);
    wait_for(&second, follower, "a", 1, TIME_NEVER);
    first.cancels = &second;
    const struct mem *mem = replica_mem(replica_of(follower));
    size_t used = mem->used;
    wait_for(&cancelled, follower, "a", 1, SECONDS);
    assert_true(mem->used > used);
    replica_cancel(&cancelled.request);
    replica_cancel(&cancelled.request);
    assert_int_equal(mem->used, used);

    add(leader, "a", 1);
    run(2 * SECONDS);
    replica_cancel(&first.request); /* harmless after `done` */
    assert_value(&first, 1);
    assert_int_equal(second.answers, 0);
    assert_int_equal(cancelled.answers, 0);
}

static void done_may_wait_again(void **state)
{
    (void)state;
    struct call call;
    wait_for(&call, follower, "a", 0, 0);
    call.repeats = 10;
    uint64_t turns = cluster_turns(cluster, follower);
    run(10 * MS);
    assert_int_equal(call.answers, 11);
    assert_true(cluster_turns(cluster, follower) - turns >= 11);
}

static void refused_adds_change_nothing(void **state)
{
    (void)state;
    struct call call;
    wait_for(&call, follower, "a", UINT64_MAX, TIME_NEVER);
    assert_value(add(other, "a", UINT64_MAX - 1), UINT64_MAX - 1);
    assert_int_equal(add(other, "a", 2)->refusal, REFUSAL_COUNTER_OVERFLOW);
    assert_int_equal(add(other, "", 1)->refusal, REFUSAL_COUNTER_NAME);
    for (uint32_t member = 0; member < MEMBERS; member++)
        assert_int_equal(value_on(member, "a"), UINT64_MAX - 1);
    assert_int_equal(call.answers, 0);
    add(other, "a", 1);
    assert_value(&call, UINT64_MAX);

    wait_for(&call, follower, "", 1, TIME_NEVER);
    assert_ended(&call, STATUS_OK);
    assert_int_equal(call.refusal, REFUSAL_COUNTER_NAME);
}

static void value_survives_a_restart_from_a_snapshot(void **state)
{
    (void)state;
    add(leader, "a", 7);
    uint64_t slot = cluster_slot(cluster, leader);
    compact_log();
    for (uint32_t member = 0; member < MEMBERS; member++)
        cluster_crash(cluster, member, true);
    for (uint32_t member = 0; member < MEMBERS; member++)
        cluster_restart(cluster, member);
    run(10 * SECONDS);
    for (uint32_t member = 0; member < MEMBERS; member++) {
        assert_true(machine_base_slot(replica_machine(replica_of(member))) >= slot);
        assert_int_equal(value_on(member, "a"), 7);
    }
    assert_value(add(follower, "a", 1), 8);
}

static void installing_a_snapshot_wakes_a_waiter(void **state)
{
    (void)state;
    struct call reached, below;
    wait_for(&reached, follower, "a", 7, TIME_NEVER);
    wait_for(&below, follower, "a", 8, TIME_NEVER);
    isolate(follower);
    add(leader, "a", 7);
    uint64_t slot = cluster_slot(cluster, leader);
    compact_log();
    assert_int_equal(reached.answers, 0);
    cluster_heal(cluster);
    run(10 * SECONDS);
    assert_true(machine_base_slot(replica_machine(replica_of(follower))) >= slot);
    assert_value(&reached, 7);
    assert_int_equal(below.answers, 0);
    add(other, "a", 1); /* the new machine emits events too */
    assert_value(&below, 8);
}

static void stopping_fails_waiters_without_leaks(void **state)
{
    (void)state;
    struct call timed, untimed;
    wait_for(&timed, follower, "a", 1, 60 * SECONDS);
    wait_for(&untimed, follower, "b", 1, TIME_NEVER);
    /* After a graceful stop, the simulator reports any memory left allocated as a violation. */
    struct replica *replica = replica_of(follower);
    struct sim_member *member = container_of(replica_mem(replica), struct sim_member, pool.mem);
    assert_ptr_equal(member->replica, replica);
    member_stop(member);
    for (unsigned i = 0; i < 5000 && cluster_alive(cluster, follower); i++)
        run(MS);
    assert_false(cluster_alive(cluster, follower));
    run(MS);
    assert_ended(&timed, STATUS_STOPPED);
    assert_ended(&untimed, STATUS_STOPPED);
}

static void too_many_waiters_get_busy(void **state)
{
    (void)state;
    static struct call calls[32768]; /* more than fit in the simulator's wait_bytes, 1 MiB */
    size_t held = 0;
    for (;; held++) {
        assert_true(held < COUNT_OF(calls));
        wait_for(&calls[held], follower, "a", 1, TIME_NEVER);
        if (calls[held].answers > 0)
            break;
    }
    assert_ended(&calls[held], STATUS_BUSY);
    assert_true(held > 1000);

    replica_cancel(&calls[0].request); /* frees capacity for exactly one */
    wait_for(&calls[0], follower, "a", 1, TIME_NEVER);
    wait_for(&calls[held], follower, "a", 1, TIME_NEVER);
    assert_ended(&calls[held], STATUS_BUSY);
    add(leader, "a", 1);
    for (size_t i = 0; i < held; i++)
        assert_value(&calls[i], 1);
    wait_for(&calls[held], follower, "a", 1, TIME_NEVER);
    run(MS);
    assert_value(&calls[held], 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(add_wakes_a_waiter_on_another_member),
        TEST(waiters_time_out_by_their_own_deadlines),
        TEST(cancelled_waiters_are_freed_and_never_answered),
        TEST(done_may_wait_again),
        TEST(refused_adds_change_nothing),
        TEST(value_survives_a_restart_from_a_snapshot),
        TEST(installing_a_snapshot_wakes_a_waiter),
        TEST(stopping_fails_waiters_without_leaks),
        TEST(too_many_waiters_get_busy),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
