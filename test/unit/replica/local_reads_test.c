/* Shares and direct acknowledgements in whole clusters over distances: what happens when members
 * come, go and change. The simulator's oracles judge every read. */
#include "base/text.h"
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "test.h"

#include <string.h>

#define MS MILLISECOND
#define LEASE (800 * MS)

enum {
    VIRGINIA,
    TORONTO,
    TOKYO,
    DUBLIN
};
static const char *const regions[] = {"virginia", "toronto", "tokyo", "dublin"};
static const struct replica_change direct = {.engine = "", .quorums = "", .acks = ACKS_DIRECT};

/* Milliseconds until it is answered. */
static uint64_t timed(struct cluster *c, void (*ask)(struct cluster *, uint32_t), uint32_t member)
{
    uint64_t began = cluster_now(c);
    ask(c, member);
    assert_true(cluster_run_until_quiet(c, 20 * SECOND));
    return (cluster_now(c) - began) / MS;
}

static void take_share(struct cluster *c, uint32_t member)
{
    cluster_read(c, member);
    cluster_run(c, 2 * SECOND);
    assert_int_equal(timed(c, cluster_read, member), 1);
}

/* Only Tokyo and Dublin read locally. */
static struct cluster *begin(const struct engine_ops *engine)
{
    cluster_use_engine(engine);
    return cluster_new_far(regions, 4, 3, LEASE, 1 << TOKYO | 1 << DUBLIN);
}

static void finish(struct cluster *c)
{
    cluster_heal(c);
    cluster_run(c, 8 * SECOND);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void writes_wait_for_a_holder_only_while_its_clients_read(void **state)
{
    struct cluster *c = begin(*state);
    take_share(c, TOKYO);
    assert_in_range(timed(c, cluster_put, VIRGINIA), 172, 174);
    cluster_run(c, 12 * SECOND);
    assert_in_range(timed(c, cluster_put, VIRGINIA), 21, 23);
    finish(c);
}

/* The worst way to fail: its requests still arrive. */
static void a_holder_that_hears_nothing_delays_writes_once(void **state)
{
    struct cluster *c = begin(*state);
    take_share(c, TOKYO);
    cluster_cut(c, VIRGINIA, TOKYO, true);
    assert_in_range(timed(c, cluster_put, VIRGINIA), LEASE / 2 / MS, LEASE * 7 / 4 / MS);
    cluster_read(c, TOKYO);
    cluster_run(c, MS);
    finish(c);
}

/* The holder is cut off; a write waits until its share is over on the leader's clock, and the
 * holder is asked the moment after. */
static bool stale_with_drift(const struct engine_ops *engine, int64_t millionths)
{
    struct cluster *c = begin(engine);
    cluster_drift(c, VIRGINIA, millionths);
    cluster_drift(c, TOKYO, -millionths);
    take_share(c, TOKYO);
    cluster_cut(c, VIRGINIA, TOKYO, true);
    cluster_cut(c, TOKYO, VIRGINIA, true);
    cluster_cut(c, TORONTO, TOKYO, true);
    timed(c, cluster_put, VIRGINIA);
    cluster_read(c, TOKYO);
    cluster_run(c, MS);
    bool stale = cluster_violation(c) != NULL;
    assert_true(!stale || strstr(cluster_violation(c), "member 3 may read") != NULL);
    cluster_free(c);
    return stale;
}

static void a_read_is_stale_only_if_clocks_leave_their_bound(void **state)
{
    assert_false(stale_with_drift(*state, 10000));
    assert_true(stale_with_drift(*state, 400000));
}

static void a_learner_reads_locally_even_if_its_disk_hangs(void **state)
{
    struct cluster *c = begin(*state);
    cluster_change_member(c, VIRGINIA, MEMBER_ADD_LEARNER, DUBLIN);
    cluster_run(c, 3 * SECOND);
    cluster_admit(c, DUBLIN);
    cluster_run(c, 8 * SECOND);
    take_share(c, DUBLIN);
    cluster_hang_disk(c, DUBLIN);
    assert_in_range(timed(c, cluster_put, VIRGINIA), 74, 76);
    assert_true(timed(c, cluster_read, DUBLIN) > 1); /* it has not heard that it is chosen */
    cluster_run(c, SECOND);
    assert_int_equal(timed(c, cluster_read, DUBLIN), 1);
    finish(c);
}

/* The next era's leader knows of no holder, and decides with its neighbour. */
static void a_share_ends_with_its_era(void **state)
{
    struct cluster *c = begin(*state);
    take_share(c, TOKYO);
    cluster_change(c, VIRGINIA, "multipaxos", 0);
    for (uint32_t i = 0; i < 50; i++) {
        if (cluster_changed(c) == STATUS_OK)
            cluster_put(c, VIRGINIA);
        cluster_read(c, TOKYO);
        cluster_run(c, 20 * MS);
    }
    assert_int_equal(cluster_changed(c), STATUS_OK);
    finish(c);
}

static void on_stopped(void *owner)
{
    *(bool *)owner = true;
}

/* With the longest lease there may be, which is what the planner gives to continents. */
static void a_leader_that_stops_outlasts_its_lease_and_hands_over(void **state)
{
    static const char *const continents[] = {"virginia", "amsterdam", "tokyo"};
    bool stopped = false;
    cluster_use_engine(*state);
    struct cluster *c = cluster_new_far(continents, 3, 3, SECOND, 1 << TOKYO);
    take_share(c, TOKYO);
    replica_stop(cluster_replica(c, VIRGINIA), &stopped, on_stopped);
    for (uint32_t i = 0; i < 3000 && !stopped; i++)
        cluster_run(c, MS);
    assert_true(stopped);
    assert_int_not_equal(cluster_replica(c, VIRGINIA)->role, ROLE_LEADER);
    assert_int_not_equal(cluster_replica(c, VIRGINIA)->leader, NODE_NONE);
    finish(c);
}

/* Granting waits for no disk, so a log without any ballot does not prove that nothing was. */
static void a_lease_is_honoured_by_one_whose_first_ballot_never_reached_its_disk(void **state)
{
    const uint32_t grantor = 2;
    cluster_use_engine(*state);
    struct cluster *c = cluster_new(1, 3);
    cluster_set_lease(c, SECOND);
    for (uint32_t i = 0; i < 3; i++)
        cluster_begin_without(c, i, 0);
    const struct replica *r = cluster_replica(c, grantor);
    while (!r->engine_started || journal_durable(r->journal) < journal_last(r->journal)) {
        assert_true(cluster_now(c) < 1000 * SECOND);
        cluster_run(c, MS / 10);
    }
    cluster_hold_log(c, grantor, true);
    for (int mute = 1; mute >= 0; mute--) { /* so that another one is elected */
        cluster_cut(c, grantor, 0, mute);
        cluster_cut(c, grantor, 1, mute);
        cluster_run(c, 3 * SECOND);
    }
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 0);
    assert_in_range(leader, 0, 1);
    cluster_cut(c, leader, 1 - leader, true);
    cluster_cut(c, 1 - leader, leader, true);
    cluster_read(c, leader);
    cluster_run(c, 20 * MS);
    cluster_crash(c, grantor, true);
    cluster_hold_log(c, grantor, false);
    cluster_cut(c, leader, grantor, true);
    cluster_cut(c, grantor, leader, true);
    cluster_cut(c, 1 - leader, grantor, true); /* so that it dials again at once */
    cluster_restart(c, grantor);
    cluster_cut(c, 1 - leader, grantor, false);
    cluster_put(c, 1 - leader);
    cluster_run(c, 950 * MS);
    cluster_read(c, leader);
    cluster_run(c, MS);
    finish(c);
}

static void direct_acknowledgements_are_refused_while_somebody_reads_locally(void **state)
{
    struct cluster *c = begin(&engine_multipaxos);
    (void)state;
    for (uint32_t via = VIRGINIA; via <= TOKYO; via++) {
        cluster_change_to(c, via, &direct);
        assert_int_equal(cluster_changed(c), STATUS_INVALID);
    }
    finish(c);
}

static void direct_acknowledgements_save_a_hop_and_rule_out_raft(void **state)
{
    (void)state;
    cluster_use_engine(&engine_multipaxos);
    struct cluster *c = cluster_new_far(regions, 3, 3, 0, 0);
    cluster_change_to(c, VIRGINIA, &direct);
    cluster_run(c, 3 * SECOND);
    assert_true(cluster_era(c, TOKYO)->direct_acks);
    assert_in_range(timed(c, cluster_put, TORONTO), 21, 23);
    cluster_change(c, VIRGINIA, "raft", 0);
    assert_int_equal(cluster_changed(c), STATUS_INVALID);
    finish(c);
}

int main(void)
{
    const struct CMUnitTest acks[] = {
        cmocka_unit_test(direct_acknowledgements_are_refused_while_somebody_reads_locally),
        cmocka_unit_test(direct_acknowledgements_save_a_hop_and_rule_out_raft),
    };
    int failed = cmocka_run_group_tests(acks, NULL, NULL);
    for (size_t i = 0; engines_all[i] != NULL; i++) {
        void *engine = (void *)(uintptr_t)engines_all[i];
        const struct CMUnitTest tests[] = {
            cmocka_unit_test_prestate(writes_wait_for_a_holder_only_while_its_clients_read, engine),
            cmocka_unit_test_prestate(a_holder_that_hears_nothing_delays_writes_once, engine),
            cmocka_unit_test_prestate(a_read_is_stale_only_if_clocks_leave_their_bound, engine),
            cmocka_unit_test_prestate(a_learner_reads_locally_even_if_its_disk_hangs, engine),
            cmocka_unit_test_prestate(a_share_ends_with_its_era, engine),
            cmocka_unit_test_prestate(a_leader_that_stops_outlasts_its_lease_and_hands_over,
                                      engine),
            cmocka_unit_test_prestate(
                a_lease_is_honoured_by_one_whose_first_ballot_never_reached_its_disk, engine),
        };
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
