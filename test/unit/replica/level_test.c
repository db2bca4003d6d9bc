/* The cluster version: the raise to the floor, a new cluster's version, and finishing an upgrade.
 */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "test.h"

#define MS UINT64_C(1000000)
#define SEC SECOND
#define OLD CLUSTER_VERSION_FLOOR
#define NEW CLUSTER_VERSION_LATEST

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

/* INVALID: it was refused. BUSY: it is still under way. */
static enum status raise(struct cluster *c, uint32_t member)
{
    cluster_change_to(
        c, member, &(struct replica_change){.engine = "", .quorums = "", .finishes_upgrade = true});
    cluster_run(c, 3 * SEC);
    return cluster_changed(c);
}

static void upgrade(struct cluster *c, uint32_t member)
{
    cluster_install(c, member, NEW);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_run(c, 2 * SEC);
    write_through(c, member, 10);
}

static struct cluster *begin(uint64_t seed, uint64_t snapshot_slots)
{
    struct cluster *c = cluster_new_with(seed, 3, snapshot_slots, 0);
    for (uint32_t i = 0; i < 3; i++)
        cluster_install(c, i, OLD);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    return c;
}

static void finish(struct cluster *c)
{
    cluster_run(c, 8 * SEC);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void nothing_new_is_said_before_every_voter_knows_it(void **state)
{
    (void)state;
    struct cluster *c = begin(1, 0);
    upgrade(c, 0);
    upgrade(c, 1);
    assert_int_equal(raise(c, 0), STATUS_INVALID);
    cluster_install(c, 1, OLD); /* until then everybody may go back */
    cluster_run(c, 2 * SEC);
    upgrade(c, 2);
    assert_int_equal(raise(c, 0), STATUS_INVALID);
    upgrade(c, 1);
    cluster_crash(c, 2, false); /* it has said what it knows, and holds nobody up */
    cluster_crash(c, 0, false); /* and is not forgotten */
    cluster_restart(c, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    assert_int_equal(cluster_era(c, 1)->cluster_version, OLD);
    assert_int_equal(raise(c, 0), STATUS_OK);
    assert_int_equal(cluster_era(c, 1)->cluster_version, NEW);
    cluster_restart(c, 2);
    cluster_run(c, 2 * SEC);
    assert_int_equal(cluster_era(c, 2)->cluster_version, NEW);
    finish(c);
}

/* It is cut off with its proposal, while a member of the older version joins and gets its vote. */
static void nothing_new_is_said_by_who_does_not_know_the_voters(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(5, 6, 5, 0);
    for (uint32_t i = 0; i < 5; i++)
        cluster_install(c, i, OLD);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    for (uint32_t i = 0; i < 5; i++)
        upgrade(c, i);
    for (uint32_t i = 1; i < 6; i++) {
        cluster_cut(c, i, 0, true);
        cluster_cut(c, 0, i, true);
    }
    assert_int_equal(raise(c, 0), STATUS_BUSY);
    cluster_change_member(c, 1, MEMBER_ADD, 5);
    cluster_run(c, SEC);
    cluster_admit(c, 5);
    cluster_install(c, 5, OLD);
    cluster_run(c, 2 * SEC);
    assert_true(cluster_votes(c, 5));
    cluster_heal(c);
    write_through(c, 0, 1);
    assert_int_equal(cluster_era(c, 0)->cluster_version, OLD);
    assert_true(cluster_votes(c, 5));
    finish(c);
}

static void on_written(struct request *request, enum status status, const struct result *result)
{
    assert_int_equal(status, STATUS_OK);
    assert_int_equal(result->refusal, REFUSAL_NONE);
    request->index = UINT32_MAX;
}

/* TICK needs version 3, so it would be skipped if it entered the log before the raise. */
static void a_new_cluster_has_the_newest_version_before_its_first_write(void **state)
{
    (void)state;
    for (const struct engine_ops *const *engine = engines_all; *engine != NULL; engine++) {
        struct request requests[3];
        cluster_use_engine(*engine);
        struct cluster *c = cluster_new(7, 3);
        for (uint32_t i = 0; i < 3; i++) {
            request_init(&requests[i], on_written);
            cluster_submit(c, i, &requests[i], &(struct command){.kind = COMMAND_TICK});
        }
        cluster_run(c, 6 * SEC);
        for (uint32_t i = 0; i < 3; i++) {
            assert_int_equal(requests[i].index, UINT32_MAX);
            assert_int_equal(cluster_era(c, i)->cluster_version, NEW);
            assert_int_equal(cluster_era(c, i)->number, 2);
        }
        finish(c);
    }
    cluster_use_engine(&engine_multipaxos);
}

static void a_new_cluster_does_not_wait_for_an_absent_voter(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(8, 3);
    cluster_crash(c, 2, false);
    for (uint32_t i = 0; i < 2; i++)
        cluster_begin_without(c, i, 1U << 2);
    cluster_run(c, 6 * SEC);
    write_through(c, 0, 1);
    assert_int_equal(cluster_era(c, 0)->cluster_version, NEW);
    cluster_free(c);
}

static void a_new_cluster_with_an_older_member_stays_at_the_floor(void **state)
{
    (void)state;
    for (uint32_t older = 0; older < 3; older++) {
        struct cluster *c = cluster_new(9, 3);
        cluster_install(c, older, OLD);
        cluster_run(c, 6 * SEC);
        write_through(c, older, 1);
        assert_int_equal(cluster_era(c, older)->cluster_version, OLD);
        finish(c);
    }
}

/* As a release before this one leaves it. No entry that a test submits depends on the version. */
static void lower_version(struct cluster *c, uint32_t member)
{
    struct replica *r = cluster_replica(c, member);
    r->era.cluster_version = ((struct era *)machine_era(r->machine))->cluster_version = OLD - 1;
}

/* Two of five members can accept, but the election after a reconfiguration needs four. */
static void the_raise_to_the_floor_waits_for_a_quorum_that_can_elect(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(6, 5);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 10 * SEC);
    cluster_run(c, SEC);
    cluster_change_to(c, leader, &(struct replica_change){.engine = "", .quorums = "q1=4 q2=2"});
    cluster_run(c, 3 * SEC);
    uint32_t number = cluster_era(c, leader)->number;
    cluster_allow_fork(c);
    cluster_crash(c, (leader + 1) % 5, false);
    cluster_crash(c, (leader + 2) % 5, false);
    cluster_run(c, 3 * SEC);
    for (uint32_t i = 3; i <= 5; i++)
        lower_version(c, (leader + i) % 5);
    cluster_run(c, 10 * SEC);
    assert_int_equal(cluster_era(c, leader)->number, number);
    assert_int_equal(cluster_replica(c, leader)->role, ROLE_LEADER);
    cluster_restart(c, (leader + 1) % 5);
    cluster_run(c, 5 * SEC);
    assert_int_equal(cluster_era(c, leader)->number, number + 1);
    assert_int_equal(cluster_era(c, leader)->cluster_version, OLD);
    cluster_free(c);
}

/* Its own state is that of a new cluster, until it has caught up. */
static void a_member_with_an_empty_disk_finishes_no_upgrade(void **state)
{
    (void)state;
    struct cluster *c = begin(3, 0);
    for (uint32_t i = 0; i < 3; i++)
        upgrade(c, i);
    cluster_wipe(c, 2);
    cluster_run(c, 5 * SEC);
    write_through(c, 2, 1);
    assert_int_equal(cluster_era(c, 2)->cluster_version, OLD);
    finish(c);
}

static void a_recovered_cluster_has_the_newest_version(void **state)
{
    (void)state;
    struct cluster *c = begin(4, 0);
    upgrade(c, 0);
    cluster_run(c, SEC);
    cluster_crash(c, 1, false);
    cluster_crash(c, 2, false);
    cluster_go_alone(c, 0);
    cluster_run(c, 3 * SEC);
    assert_int_equal(cluster_era(c, 0)->cluster_version, NEW);
    cluster_free(c);
}

/* Whoever goes back after that ends, and says why; with its own program it goes on. */
static void go_back_too_late(uint64_t snapshot_slots)
{
    struct cluster *c = begin(2, snapshot_slots);
    for (uint32_t i = 0; i < 3; i++)
        upgrade(c, i);
    cluster_crash(c, 2, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    assert_int_equal(raise(c, 0), STATUS_OK);
    write_through(c, 0, 50);
    cluster_install(c, 2, OLD);
    cluster_run(c, 3 * SEC);
    assert_false(cluster_alive(c, 2));
    write_through(c, 0, 10);
    cluster_install(c, 2, NEW);
    cluster_run(c, 3 * SEC);
    assert_true(cluster_alive(c, 2));
    write_through(c, 2, 10);
    finish(c);
}

static void who_knows_too_little_ends_where_the_log_says_so(void **state)
{
    (void)state;
    go_back_too_late(0);
}

static void who_knows_too_little_takes_no_snapshot(void **state)
{
    (void)state;
    go_back_too_late(20);
}

static void an_older_release_does_not_start_from_a_newer_snapshot(void **state)
{
    (void)state;
    struct cluster *c = begin(2, 20);
    for (uint32_t i = 0; i < 3; i++)
        upgrade(c, i);
    assert_int_equal(raise(c, 0), STATUS_OK);
    write_through(c, 0, 50);
    cluster_run(c, SEC);
    cluster_install(c, 2, OLD);
    assert_false(cluster_alive(c, 2));
    cluster_install(c, 2, NEW);
    assert_true(cluster_alive(c, 2));
    finish(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nothing_new_is_said_before_every_voter_knows_it),
        cmocka_unit_test(nothing_new_is_said_by_who_does_not_know_the_voters),
        cmocka_unit_test(a_new_cluster_has_the_newest_version_before_its_first_write),
        cmocka_unit_test(a_new_cluster_does_not_wait_for_an_absent_voter),
        cmocka_unit_test(a_new_cluster_with_an_older_member_stays_at_the_floor),
        cmocka_unit_test(the_raise_to_the_floor_waits_for_a_quorum_that_can_elect),
        cmocka_unit_test(a_member_with_an_empty_disk_finishes_no_upgrade),
        cmocka_unit_test(a_recovered_cluster_has_the_newest_version),
        cmocka_unit_test(who_knows_too_little_ends_where_the_log_says_so),
        cmocka_unit_test(who_knows_too_little_takes_no_snapshot),
        cmocka_unit_test(an_older_release_does_not_start_from_a_newer_snapshot),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
