/* What people do to disks, a story each: lost, put back as they were, mixed up, damaged. Whoever
 * has forgotten a promise has no vote until it cannot matter any more. Over every engine. */
#include "replica/recovery/recovery.h"
#include "replica/support_cluster.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SEC SECOND

static struct cluster *three(uint64_t seed)
{
    struct cluster *c = cluster_new(seed, 3);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_run(c, SEC);
    return c;
}

static void puts_through(struct cluster *c, uint32_t member, uint32_t count)
{
    uint64_t before = cluster_acknowledged(c);
    for (uint32_t i = 0; i < count; i++)
        cluster_put(c, member);
    assert_true(cluster_run_until_quiet(c, 20 * SEC));
    assert_int_equal(cluster_acknowledged(c), before + count);
}

static void end(struct cluster *c)
{
    cluster_heal(c);
    cluster_run(c, 5 * SEC);
    for (uint32_t i = 0; i < cluster_era(c, 0)->configuration.count; i++)
        assert_true(cluster_votes(c, i));
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void a_member_that_lost_its_disk_votes_only_when_all_have_answered(void **state)
{
    (void)state;
    struct cluster *c = three(17);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, SEC);
    uint32_t wiped = (leader + 1) % 3;
    uint32_t other = (leader + 2) % 3;
    puts_through(c, leader, 20);
    cluster_crash(c, other, false);
    cluster_wipe(c, wiped);
    uint64_t before = cluster_acknowledged(c);
    cluster_put(c, leader);
    cluster_run(c, 10 * SEC);
    assert_false(cluster_votes(c, wiped));
    assert_int_equal(cluster_acknowledged(c), before); /* with one that forgot, nobody decides */
    cluster_restart(c, other);
    cluster_run(c, 4 * SEC);
    assert_true(cluster_votes(c, wiped));
    cluster_crash(c, other, false);
    cluster_run(c, 3 * SEC);
    puts_through(c, wiped, 20);
    cluster_restart(c, other);
    end(c);
}

static void cut_between(struct cluster *c, uint32_t a, uint32_t b, bool cut)
{
    cluster_cut(c, a, b, cut);
    cluster_cut(c, b, a, cut);
}

static struct cluster *five_of_which_one_is_dead_and_one_wiped(uint64_t seed)
{
    struct cluster *c = cluster_new(seed, 5);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    if (cluster_run_until_leader(c, SEC) != 0)
        cluster_transfer(c, (uint32_t)cluster_run_until_leader(c, SEC), 0);
    cluster_run(c, 3 * SEC);
    puts_through(c, 0, 20);
    assert_int_equal(cluster_run_until_leader(c, SEC), 0);
    cluster_crash(c, 4, false);
    cluster_crash(c, 3, false);
    cluster_keep_disk(c, 3);
    cut_between(c, 2, 3, true);
    cluster_wipe(c, 3);
    return c;
}

/* Three of the four others are a quorum. But the fourth may be a candidate that counts on a promise
 * which was lost, so their word is not enough. In the next era he is none. */
static void a_vote_comes_back_by_the_log_where_somebody_is_gone(void **state)
{
    (void)state;
    struct cluster *c = five_of_which_one_is_dead_and_one_wiped(25);
    cut_between(c, 2, 3, false);
    for (int i = 0; i < 1000 && cluster_era(c, 3)->number < 3; i++) {
        assert_false(cluster_votes(c, 3));
        cluster_run(c, SEC / 100);
    }
    cluster_run(c, SEC);
    assert_true(cluster_votes(c, 3));
    cluster_crash(c, 1, false);
    puts_through(c, 3, 20); /* by those two, and it */
    cluster_crash(c, 3, true);
    cluster_restart(c, 3); /* it keeps it */
    cluster_run(c, SEC);
    assert_true(cluster_votes(c, 3));
    assert_int_equal(cluster_era(c, 3)->number, 3);
    cluster_restart(c, 1);
    cluster_run(c, SEC);
    cluster_wipe(c, 3);
    cluster_admit(c, 3);
    cluster_run(c, SEC);
    assert_int_equal(cluster_era(c, 3)->number, 3); /* which gave the vote to another start */
    assert_false(cluster_votes(c, 3));
    cluster_run(c, 3 * SEC);
    assert_true(cluster_votes(c, 3));
    cluster_restart(c, 4);
    end(c);
}

/* The disk that was lost turns up again. Those that know what the member did without it are dead;
 * the others have not met it since. But the log knows. */
static void a_disk_whose_vote_the_log_gave_away_has_none(void **state)
{
    (void)state;
    struct cluster *c = five_of_which_one_is_dead_and_one_wiped(29);
    for (int i = 0; i < 1000 && cluster_era(c, 2)->number < 3; i++)
        cluster_run(c, SEC / 100);
    assert_int_equal(cluster_era(c, 2)->number, 3);
    for (uint32_t i = 0; i < 4; i++) {
        if (i != 2)
            cut_between(c, i, 2, true);
    }
    puts_through(c, 0, 20); /* decided with the vote that it got back */
    cluster_crash(c, 0, false);
    cluster_crash(c, 1, false);
    cluster_put_disk_back(c, 3);
    cut_between(c, 2, 3, false);
    cluster_restart(c, 4);
    cluster_run(c, 10 * SEC);
    assert_int_equal(cluster_era(c, 3)->number, 3);
    assert_false(cluster_votes(c, 3));
    cluster_restart(c, 0);
    cluster_restart(c, 1);
    end(c);
}

/* Of four members any two quorums meet among the other three, so it votes before it has the data.
 * Until then nobody counts on it; but then they do. */
static void who_votes_before_it_has_the_data_is_counted_on_later(void **state)
{
    (void)state;
    bool behind = false; /* what comes first is a race */
    for (uint64_t seed = 34; seed < 64 && !behind; seed++) {
        struct cluster *c = cluster_new(seed, 4);
        assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
        cluster_set_value_size(c, 4000);
        puts_through(c, 0, 200);
        cluster_slow_disk(c, 3);
        cluster_wipe(c, 3);
        for (int i = 0; i < 1000 && !cluster_votes(c, 3); i++)
            cluster_run(c, SEC / 100);
        behind = cluster_slot(c, 3) < cluster_slot(c, 0);
        cluster_heal(c);
        cluster_run(c, 3 * SEC);
        assert_true(peer_is_intact(cluster_replica(c, 0), 4));
        end(c);
    }
    assert_true(behind);
}

/* 2 gets a snapshot, acknowledges a write behind it, and loses the snapshot. Either its log still
 * has the write, or it says that it has lost data: also after the next start. */
static void nobody_relies_on_a_log_with_a_hole(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_with(35, 3, 20, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_set_value_size(c, 4000);
    for (int i = 0; i < 300; i++) {
        if (i == 30)
            cluster_crash(c, 2, false);
        puts_through(c, 0, i < 30 ? 1 : 4);
    }
    cluster_restart(c, 2);
    cluster_run(c, 5 * SEC);
    cluster_crash(c, 1, false);
    puts_through(c, 0, 1);
    uint64_t acknowledged = cluster_slot(c, 0);
    cluster_crash(c, 0, false);
    cluster_crash(c, 2, false);
    assert_true(cluster_damage_snapshot(c, 2));
    for (int start = 0; start < 2; start++) {
        struct engine_status status;
        cluster_crash(c, 2, false);
        cluster_restart(c, 2);
        cluster_run(c, SEC);
        cluster_replica(c, 2)->ops->status(cluster_replica(c, 2)->engine, &status);
        assert_true(status.next_slot > acknowledged || !cluster_votes(c, 2));
    }
    cluster_restart(c, 0);
    cluster_restart(c, 1);
    end(c);
}

static void what_was_said_before_the_loss_is_not_heard_after_it(void **state)
{
    (void)state;
    struct cluster *c = three(26);
    struct replica *other = cluster_replica(c, 1);
    uint64_t before = cluster_replica(c, 0)->incarnation;
    assert_true(metadata_trusts(other, 0, before));
    cluster_wipe(c, 0);
    cluster_run(c, 2 * SEC);
    uint64_t after = cluster_replica(c, 0)->incarnation;
    assert_true(after > before);
    assert_true(metadata_trusts(other, 0, after));
    assert_false(metadata_trusts(other, 0, before));
    end(c);
}

static void a_disk_that_was_put_back_is_noticed_and_no_write_is_invented(void **state)
{
    (void)state;
    struct cluster *c = three(18);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, SEC);
    uint32_t old = (leader + 1) % 3;
    cluster_crash(c, old, false);
    cluster_keep_disk(c, old);
    puts_through(c, leader, 50);
    cluster_restart(c, old);
    cluster_run(c, 2 * SEC);
    puts_through(c, old, 6);
    cluster_put_disk_back(c, old);
    puts_through(c, old, 6); /* cluster_check_end looks whether each is there */
    cluster_run(c, 2 * SEC);
    end(c);
}

/* The copy was made while the member ran, and it was not started since: what gives it away is how
 * far its log had come. */
static void a_copy_of_a_running_disk_is_noticed_by_its_length(void **state)
{
    (void)state;
    struct cluster *c = three(19);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, SEC);
    uint32_t old = (leader + 1) % 3;
    uint32_t other = (leader + 2) % 3;
    puts_through(c, leader, 10);
    cluster_keep_disk(c, old);
    puts_through(c, leader, 10);
    cluster_run(c, 2 * SEC);
    cluster_crash(c, old, false);
    cut_between(c, old, other, true); /* the log is to give it back, but not so soon; */
    cluster_put_disk_back(c, old);
    cluster_run(c, SEC);
    assert_false(cluster_votes(c, old)); /* it is told by the one that it hears */
    end(c);
}

/* Starts that nobody hears of make its log longer, and its number higher than what others have met.
 */
static void an_old_disk_is_noticed_however_often_it_was_started_alone(void **state)
{
    (void)state;
    struct cluster *c = three(28);
    puts_through(c, 1, 10);
    cluster_keep_disk(c, 0);
    cluster_crash(c, 0, false);
    cluster_restart(c, 0);
    cluster_run(c, SEC);
    puts_through(c, 0, 5);
    for (uint32_t i = 1; i < 3; i++) {
        cluster_cut(c, 0, i, true);
        cluster_cut(c, i, 0, true);
    }
    cluster_put_disk_back(c, 0);
    for (int i = 0; i < 5; i++) {
        cluster_run(c, SEC);
        cluster_crash(c, 0, false);
        cluster_restart(c, 0);
    }
    cluster_cut(c, 0, 1, false); /* one that remembers is enough to notice, */
    cluster_cut(c, 1, 0, false); /* and not enough to vote again */
    cluster_run(c, SEC);
    assert_false(cluster_votes(c, 0));
    end(c);
}

static void two_empty_disks_make_no_cluster_beside_one_with_data(void **state)
{
    (void)state;
    struct cluster *c = three(20);
    puts_through(c, 0, 10);
    for (uint32_t with = 0; with < 3; with += 2) {
        struct cluster *again = with == 0 ? c : three(21);
        uint64_t before = cluster_acknowledged(again);
        for (uint32_t i = 0; i < 3; i++) {
            if (i != with)
                cluster_wipe(again, i);
        }
        cluster_put(again, (with + 1) % 3);
        cluster_run(again, 10 * SEC);
        assert_int_equal(cluster_run_until_leader(again, SEC), -1);
        assert_int_equal(cluster_acknowledged(again), before);
        assert_true(cluster_slot(again, with) > 0);
        cluster_free(again);
    }
}

/* Volumes that were not mounted: nobody could decide anything, so what was forgotten meanwhile does
 * not matter when they are there again. */
static void disks_that_turn_up_again_vote_at_once(void **state)
{
    (void)state;
    struct cluster *c = three(27);
    puts_through(c, 0, 20);
    for (uint32_t i = 0; i < 2; i++) {
        cluster_crash(c, i, false);
        cluster_keep_disk(c, i);
    }
    for (uint32_t i = 0; i < 2; i++)
        cluster_wipe(c, i);
    cluster_run(c, 5 * SEC);
    assert_int_equal(cluster_run_until_leader(c, SEC), -1);
    for (uint32_t i = 0; i < 2; i++)
        cluster_put_disk_back(c, i);
    cluster_run(c, 3 * SEC);
    puts_through(c, 1, 20);
    end(c);
}

static void two_empty_disks_wait_for_the_third_member(void **state)
{
    (void)state;
    struct cluster *c = three(22);
    puts_through(c, 0, 10);
    cluster_crash(c, 1, false);
    cluster_wipe(c, 0);
    cluster_wipe(c, 2);
    assert_int_equal(cluster_run_until_leader(c, 10 * SEC), -1);
    cluster_free(c);
}

static void the_disk_of_another_member_is_refused(void **state)
{
    (void)state;
    struct cluster *c = three(23);
    puts_through(c, 0, 10);
    cluster_mix_up_disks(c, 2, 1);
    assert_false(cluster_alive(c, 2)); /* for this very reason, or it were a violation */
    cluster_wipe(c, 2);                /* as it is told */
    cluster_run(c, 4 * SEC);
    end(c);
}

static void a_damaged_log_is_learned_anew(void **state)
{
    (void)state;
    struct cluster *c = three(24);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, SEC);
    uint32_t damaged = (leader + 1) % 3;
    puts_through(c, leader, 40);
    cluster_damage_log(c, damaged);
    cluster_crash(c, damaged, false);
    cluster_restart(c, damaged);
    assert_true(cluster_alive(c, damaged));
    assert_false(cluster_votes(c, damaged));
    cluster_run(c, 4 * SEC);
    assert_true(cluster_votes(c, damaged));
    cluster_crash(c, leader, false); /* what it promised now it keeps, also over a restart */
    cluster_crash(c, damaged, true);
    cluster_restart(c, damaged);
    cluster_run(c, 3 * SEC);
    assert_true(cluster_votes(c, damaged));
    puts_through(c, damaged, 10);
    cluster_restart(c, leader);
    end(c);
}

/* Reads by leases stand on it: before it was started, it may have promised to help nobody to lead
 * for longer than it would now. */
static void a_member_with_shorter_leases_votes_when_a_longer_one_is_over(void **state)
{
    (void)state;
    struct cluster *c = three(13);
    cluster_set_lease(c, 2 * SEC);
    cluster_crash(c, 0, false);
    cluster_restart(c, 0);
    cluster_run(c, 4 * SEC);
    cluster_set_lease(c, SEC / 100);
    for (int i = 0; i < 2; i++) { /* also if it is started again meanwhile */
        cluster_crash(c, 0, true);
        cluster_restart(c, 0);
        cluster_run(c, SEC * 19 / 10);
        assert_false(cluster_replica(c, 0)->engine_started);
    }
    cluster_run(c, SEC / 5);
    assert_true(cluster_replica(c, 0)->engine_started);
    end(c);
}

int main(void)
{
    const char *only = getenv("SYNOD_TEST_ENGINE");
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_member_that_lost_its_disk_votes_only_when_all_have_answered),
        cmocka_unit_test(a_vote_comes_back_by_the_log_where_somebody_is_gone),
        cmocka_unit_test(a_disk_whose_vote_the_log_gave_away_has_none),
        cmocka_unit_test(who_votes_before_it_has_the_data_is_counted_on_later),
        cmocka_unit_test(nobody_relies_on_a_log_with_a_hole),
        cmocka_unit_test(what_was_said_before_the_loss_is_not_heard_after_it),
        cmocka_unit_test(a_disk_that_was_put_back_is_noticed_and_no_write_is_invented),
        cmocka_unit_test(a_copy_of_a_running_disk_is_noticed_by_its_length),
        cmocka_unit_test(an_old_disk_is_noticed_however_often_it_was_started_alone),
        cmocka_unit_test(two_empty_disks_make_no_cluster_beside_one_with_data),
        cmocka_unit_test(disks_that_turn_up_again_vote_at_once),
        cmocka_unit_test(two_empty_disks_wait_for_the_third_member),
        cmocka_unit_test(the_disk_of_another_member_is_refused),
        cmocka_unit_test(a_damaged_log_is_learned_anew),
        cmocka_unit_test(a_member_with_shorter_leases_votes_when_a_longer_one_is_over),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        if (only != NULL && strcmp(only, engines_all[i]->name) != 0)
            continue;
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
