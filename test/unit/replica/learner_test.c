/* Learners near their clients: what they are asked goes to the leader over links that are there,
 * and they answer when they apply it. The simulator's oracles watch. */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

#define MS MILLISECOND
#define SEC SECOND
#define FOUNDERS 3

static enum status add_learner(struct cluster *c, uint32_t via, uint32_t whom)
{
    cluster_change_member(c, via, MEMBER_ADD_LEARNER, whom);
    for (int i = 0; i < 1000 && cluster_changed(c) == STATUS_BUSY; i++)
        cluster_run(c, 10 * MS);
    return cluster_changed(c);
}

static void finish(struct cluster *c)
{
    cluster_heal(c);
    cluster_run(c, 8 * SEC);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void so_many_learn_at_once_and_no_more(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(1, FOUNDERS + 3, FOUNDERS, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    assert_int_equal(add_learner(c, 0, FOUNDERS), STATUS_OK);
    cluster_admit(c, FOUNDERS);
    cluster_run(c, 3 * SEC);
    assert_int_equal(add_learner(c, 1, FOUNDERS + 1), STATUS_OK);
    cluster_admit(c, FOUNDERS + 1);
    cluster_run(c, 3 * SEC);
    assert_int_equal(add_learner(c, 2, FOUNDERS + 2), STATUS_MISMATCH); /* refused: two may */
    cluster_change_member(c, 0, MEMBER_PROMOTE, FOUNDERS);
    cluster_run(c, 3 * SEC);
    assert_int_equal(cluster_changed(c), STATUS_OK);
    assert_int_equal(add_learner(c, 2, FOUNDERS + 2), STATUS_OK);
    finish(c);
}

/* A write that is on its way when the leader dies is sent to the next one: its client waits, and
 * hears that it was done. */
static void writes_through_a_learner_outlive_the_leader(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(2, FOUNDERS + 1, FOUNDERS, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    assert_int_equal(add_learner(c, 0, FOUNDERS), STATUS_OK);
    cluster_admit(c, FOUNDERS);
    cluster_run(c, 3 * SEC);
    for (int round = 0; round < 10; round++) {
        int leader = cluster_run_until_leader(c, 10 * SEC);
        uint64_t before = cluster_acknowledged(c);
        assert_in_range(leader, 0, FOUNDERS - 1);
        for (int i = 0; i < 10; i++) {
            cluster_put(c, FOUNDERS);
            cluster_run(c, MS / 10);
        }
        cluster_crash(c, (uint32_t)leader, false);
        for (int i = 0; i < 10; i++) {
            cluster_put(c, FOUNDERS);
            cluster_run(c, 20 * MS);
        }
        assert_true(cluster_run_until_quiet(c, 4 * SEC));
        assert_int_equal(cluster_acknowledged(c), before + 20);
        cluster_restart(c, (uint32_t)leader);
        cluster_run(c, 3 * SEC);
    }
    finish(c);
}

/* It hears the leader, and nobody hears it: so it cannot fetch anything. */
static void a_learner_has_what_is_proposed_and_fetches_nothing(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(3, FOUNDERS + 1, FOUNDERS, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    assert_int_equal(add_learner(c, 0, FOUNDERS), STATUS_OK);
    cluster_admit(c, FOUNDERS);
    cluster_run(c, 3 * SEC);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 10 * SEC);
    for (uint32_t i = 0; i < FOUNDERS; i++)
        cluster_cut(c, FOUNDERS, i, true);
    for (int i = 0; i < 10; i++) {
        uint64_t before = cluster_slot(c, leader);
        cluster_put(c, leader);
        cluster_run(c, 20 * MS);
        assert_true(cluster_slot(c, leader) > before);
        assert_int_equal(cluster_slot(c, FOUNDERS), cluster_slot(c, leader));
    }
    finish(c);
}

int main(void)
{
    const char *only = getenv("SYNOD_TEST_ENGINE");
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(so_many_learn_at_once_and_no_more),
        cmocka_unit_test(writes_through_a_learner_outlive_the_leader),
        cmocka_unit_test(a_learner_has_what_is_proposed_and_fetches_nothing),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        if (only != NULL && strcmp(only, engines_all[i]->name) != 0)
            continue;
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
