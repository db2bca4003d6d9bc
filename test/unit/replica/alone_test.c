/* A quorum is lost for good, and one member goes on without it. */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "test.h"

#define MS UINT64_C(1000000)
#define SEC SECOND

static void write_through(struct cluster *c, uint32_t member, uint32_t count)
{
    uint64_t before = cluster_acknowledged(c);
    for (uint32_t i = 0; i < count; i++) {
        cluster_put(c, member);
        cluster_run(c, 2 * MS);
    }
    assert_true(cluster_run_until_quiet(c, 10 * SEC));
    assert_int_equal(cluster_acknowledged(c), before + count);
}

static bool has_all_durably(struct cluster *c, uint32_t member)
{
    const struct replica *r = cluster_replica(c, member);
    for (uint32_t i = 0; i < 3; i++) {
        if (cluster_slot(c, i) >= replica_engine(r).next_slot)
            return false;
    }
    return journal_durable(r->journal) == journal_last(r->journal);
}

/* What was acknowledged by the others is here too, though this member does not know that it was
 * decided: none of it may be lost. The oracles know what was told. */
static void the_last_member_keeps_all_that_it_has(const char *engine, uint64_t snapshot_slots)
{
    struct cluster *c = cluster_new_with(1, 3, snapshot_slots, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 30);
    cluster_change(c, 0, engine, 0);
    cluster_run(c, SEC);
    write_through(c, 0, 30);
    uint32_t last = cluster_run_until_leader(c, SEC) == 2 ? 1 : 2;
    while (!has_all_durably(c, last))
        cluster_run(c, MS / 10);
    for (uint32_t i = 0; i < 3; i++) {
        if (i != last)
            cluster_crash(c, i, false);
    }
    uint64_t slot = cluster_slot(c, last);
    cluster_go_alone(c, last);
    assert_int_equal(cluster_changed(c), STATUS_OK);
    assert_int_equal(cluster_run_until_leader(c, 10 * SEC), (int)last);
    assert_true(cluster_slot(c, last) > slot);
    assert_int_equal(cluster_era(c, last)->configuration.count, 1);
    assert_true(cluster_votes(c, last));
    write_through(c, last, 10);
    cluster_crash(c, last, true);
    cluster_restart(c, last);
    assert_int_equal(cluster_run_until_leader(c, 10 * SEC), (int)last);
    write_through(c, last, 10);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void the_last_member_goes_on_by_every_engine(void **state)
{
    (void)state;
    for (size_t i = 0; engines_all[i] != NULL; i++)
        the_last_member_keeps_all_that_it_has(engines_all[i]->name, 0);
}

static void the_last_member_goes_on_from_a_snapshot(void **state)
{
    (void)state;
    for (size_t i = 0; engines_all[i] != NULL; i++)
        the_last_member_keeps_all_that_it_has(engines_all[i]->name, 20);
}

/* It had lost its disk, and could not get its vote back any more. */
static void a_member_without_a_vote_can_go_on_too(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(3, 3);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    uint32_t last = ((uint32_t)leader + 1) % 3; /* so that it has no ballot to forget */
    write_through(c, last, 30);
    cluster_crash(c, (last + 1) % 3, false);
    cluster_wipe(c, last);
    cluster_run(c, 3 * SEC);
    assert_false(cluster_votes(c, last));
    uint64_t slot = cluster_slot(c, last);
    assert_true(slot > 30);
    cluster_crash(c, (uint32_t)leader, false);
    cluster_go_alone(c, last);
    assert_int_equal(cluster_run_until_leader(c, 10 * SEC), last);
    assert_true(cluster_votes(c, last) && cluster_slot(c, last) > slot);
    write_through(c, last, 10);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_last_member_goes_on_by_every_engine),
        cmocka_unit_test(the_last_member_goes_on_from_a_snapshot),
        cmocka_unit_test(a_member_without_a_vote_can_go_on_too),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
