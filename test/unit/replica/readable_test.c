/* When a member may answer from its own state (replica_readable). */
#include "replica/internal.h"
#include "replica/recovery/state.h"
#include "replica/support_cluster.h"
#include "sim/internal.h"
#include "test.h"

static enum status readable(struct cluster *c, uint32_t member)
{
    return replica_readable(cluster_replica(c, member));
}

static void write_some(struct cluster *c, uint32_t via, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        cluster_put(c, via);
        cluster_run(c, 20 * MILLISECOND);
    }
    cluster_run(c, 2 * SECOND);
}

static void isolate(struct cluster *c, uint32_t member, uint32_t members)
{
    for (uint32_t i = 0; i < members; i++) {
        if (i == member)
            continue;
        cluster_cut(c, member, i, true);
        cluster_cut(c, i, member, true);
    }
}

static void restart_alone(struct cluster *c, uint32_t member, uint32_t members)
{
    cluster_crash(c, member, false);
    isolate(c, member, members);
    cluster_restart(c, member);
    cluster_run(c, 3 * SECOND);
}

static void finish(struct cluster *c)
{
    assert_null(cluster_violation(c));
    cluster_free(c);
}

static enum status answer;

static void on_answer(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    (void)result;
    answer = status;
}

static enum status read_serializable(struct cluster *c, uint32_t member)
{
    struct request request;
    answer = STATUS_BUSY;
    request_init(&request, on_answer);
    replica_read_recent(cluster_replica(c, member), &request);
    cluster_run(c, 15 * SECOND);
    replica_cancel(&request);
    return answer;
}

/* The log that it has received by then includes batches of its lost disk. */
static void a_wiped_member_refuses_across_a_restart_until_it_has_caught_up(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    uint32_t wiped = (leader + 1) % 3;
    cluster_set_value_size(c, 30000);
    write_some(c, leader, 400);
    uint64_t goal = cluster_slot(c, leader);
    cluster_crash(c, wiped, false);
    cluster_wipe(c, wiped);
    for (uint32_t i = 0; i < 100000 && cluster_slot(c, wiped) < 20; i++)
        cluster_run(c, MILLISECOND / 10);
    isolate(c, wiped, 3);
    cluster_run(c, 3 * SECOND);
    assert_in_range(cluster_slot(c, wiped), 20, goal - 1);
    assert_int_equal(readable(c, wiped), STATUS_CATCHING_UP);
    restart_alone(c, wiped, 3);
    assert_int_equal(read_serializable(c, wiped), STATUS_CATCHING_UP);
    cluster_heal(c);
    cluster_run(c, 5 * SECOND);
    assert_int_equal(read_serializable(c, wiped), STATUS_OK);
    assert_true(cluster_slot(c, wiped) >= goal);
    finish(c);
}

static void restarted_voters_and_learners_serve_without_a_quorum(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(1, 4, 3, 0);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    write_some(c, leader, 20);
    cluster_change_member(c, leader, MEMBER_ADD_LEARNER, 3);
    cluster_run(c, 5 * SECOND);
    cluster_admit(c, 3);
    assert_int_equal(readable(c, 3), STATUS_CATCHING_UP);
    cluster_run(c, 5 * SECOND);
    write_some(c, leader, 20);
    for (uint32_t i = 0; i < 2 * 4; i++) {
        restart_alone(c, i % 4, 4);
        assert_int_equal(read_serializable(c, i % 4), STATUS_OK);
    }
    finish(c);
}

/* Without peers, it has handshakes to repeat, and its shutdown waits for a successor. */
static void a_diverged_leader_sleeps_while_it_shuts_down(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    struct replica *r = cluster_replica(c, leader);
    write_some(c, leader, 5);
    isolate(c, leader, 3);
    history_recheck(r, ~(member_set)0);
    member_stop(container_of(r->world, struct sim_member, world));
    replica_diverge(r, cluster_slot(c, leader));
    cluster_run(c, 5 * SECOND);
    assert_null(cluster_violation(c));
    cluster_free(c);
}

static void an_outvoted_leader_stops_and_is_replaced(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    uint32_t bad = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    struct replica_status status;
    write_some(c, bad, 5);
    replica_diverge(cluster_replica(c, bad), cluster_slot(c, bad));
    assert_int_equal(readable(c, bad), STATUS_CORRUPT);
    cluster_run(c, 10 * MILLISECOND);
    replica_status(cluster_replica(c, bad), &status);
    assert_false(status.leading || status.votes || status.serving);
    assert_int_equal(read_serializable(c, bad), STATUS_CORRUPT);
    uint64_t before = cluster_acknowledged(c);
    write_some(c, (bad + 1) % 3, 5);
    assert_int_equal(cluster_acknowledged(c), before + 5);
    finish(c);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wiped_member_refuses_across_a_restart_until_it_has_caught_up),
        cmocka_unit_test(restarted_voters_and_learners_serve_without_a_quorum),
        cmocka_unit_test(a_diverged_leader_sleeps_while_it_shuts_down),
        cmocka_unit_test(an_outvoted_leader_stops_and_is_replaced),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
