/* A removed member learns of its removal, and gets nothing that was written after it. */
#include "replica/support_cluster.h"
#include "test.h"

#define GONE 2 /* the member that is removed */

static void write_through(struct cluster *c, uint32_t member, uint32_t count)
{
    uint64_t before = cluster_acknowledged(c);
    for (uint32_t i = 0; i < count; i++) {
        cluster_put(c, member);
        cluster_run(c, 2 * MILLISECOND);
    }
    assert_true(cluster_run_until_quiet(c, 10 * SECOND));
    assert_int_equal(cluster_acknowledged(c), before + count);
}

/* Removes GONE while it is down, and writes before and after. Returns the slot of the removal. */
static uint64_t remove_while_down(struct cluster *c, uint32_t writes)
{
    assert_true(cluster_run_until_leader(c, 10 * SECOND) >= 0);
    write_through(c, 0, 10);
    cluster_run(c, SECOND);
    cluster_crash(c, GONE, false);
    cluster_run(c, 5 * SECOND);
    write_through(c, 0, writes);
    cluster_change_member(c, 1, MEMBER_REMOVE, GONE);
    cluster_run(c, 3 * SECOND);
    assert_int_equal(cluster_changed(c), STATUS_OK);
    write_through(c, 1, writes);
    return cluster_era(c, 1)->slot;
}

/* Runs until GONE has left, and returns the last slot that it applied. */
static uint64_t run_until_it_leaves(struct cluster *c, uint64_t limit_ns)
{
    uint64_t deadline = cluster_now(c) + limit_ns;
    uint64_t slot = 0;
    while (!cluster_left(c, GONE) && cluster_now(c) < deadline) {
        cluster_run(c, MILLISECOND / 10);
        if (cluster_alive(c, GONE))
            slot = cluster_slot(c, GONE);
    }
    assert_true(cluster_left(c, GONE));
    return slot;
}

static void finish(struct cluster *c)
{
    cluster_run(c, 8 * SECOND);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void the_log_is_served_up_to_the_removal(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    uint64_t removal = remove_while_down(c, 300);
    cluster_restart(c, GONE);
    assert_int_equal(run_until_it_leaves(c, 3 * SECOND), removal);
    finish(c);
}

static void a_later_snapshot_is_not_served(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_with(2, 3, 20, 0);
    cluster_set_value_size(c, 4000);
    uint64_t removal = remove_while_down(c, 300);
    cluster_restart(c, GONE);
    assert_true(run_until_it_leaves(c, 5 * SECOND) < removal);
    finish(c);
}

/* It accepts nothing from their new incarnations, with which it has had no handshake. */
static void it_learns_from_peers_that_have_restarted(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(3, 3);
    uint64_t removal = remove_while_down(c, 10);
    for (uint32_t i = 0; i < GONE; i++) {
        cluster_crash(c, i, false);
        cluster_restart(c, i);
        cluster_run(c, 5 * SECOND);
    }
    cluster_restart(c, GONE);
    assert_true(run_until_it_leaves(c, 5 * SECOND) <= removal);
    finish(c);
}

static void a_member_that_knows_of_its_removal_serves_no_reads(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(4, 3);
    uint64_t removal = remove_while_down(c, 10);
    cluster_restart(c, GONE);
    while (cluster_slot(c, GONE) < removal)
        cluster_run(c, MILLISECOND / 100);
    for (uint32_t i = 0; i < GONE; i++)
        cluster_cut(c, i, GONE, true);
    cluster_run(c, 3 * SECOND);
    assert_false(cluster_left(c, GONE));
    assert_int_equal(replica_readable(cluster_replica(c, GONE)), STATUS_CATCHING_UP);
    cluster_heal(c);
    assert_int_equal(run_until_it_leaves(c, 10 * SECOND), removal);
    finish(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_log_is_served_up_to_the_removal),
        cmocka_unit_test(a_later_snapshot_is_not_served),
        cmocka_unit_test(it_learns_from_peers_that_have_restarted),
        cmocka_unit_test(a_member_that_knows_of_its_removal_serves_no_reads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
