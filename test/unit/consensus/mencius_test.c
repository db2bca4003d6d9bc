/* Mencius: what a write costs in message delays, and who has a turn when members or links fail. */
#include "consensus/mencius/mencius.h"
#include "consensus/support_scenario.h"
#include "test.h"

#define DELAY (10 * MS)

/* All links take as long, and disks next to no time. Member 1, at place 0, leads. */
static struct cluster *equidistant(uint32_t members, struct quorum_system quorums)
{
    struct cluster_options options = cluster_options_default(&engine_mencius, 1);
    options.members = members;
    options.quorums = quorums;
    options.delay_min_ns = options.delay_max_ns = DELAY;
    options.disk_min_ns = options.disk_max_ns = MS / 100;
    struct cluster *c = cluster_new(options);
    cluster_transfer(c, elect(c), 1);
    cluster_run_for(c, 500 * MS);
    assert_int_equal(cluster_leader(c), 0);
    return c;
}

/* Message delays from a proposal at one member until another, or the same, has delivered it. */
static uint64_t delays(struct cluster *c, uint32_t from, uint32_t to)
{
    uint64_t began = c->now;
    assert_true(cluster_propose(c, from));
    for (uint64_t slot = 0; c->chosen[slot] != c->values + 1;) {
        assert_true(c->now < began + 500 * DELAY);
        if (slot < c->members[to].host.applied.slot)
            slot++;
        else
            cluster_run_for(c, MS);
    }
    uint64_t took = (c->now - began) / DELAY;
    cluster_run_for(c, 10 * DELAY);
    return took;
}

static member_set turns(const struct cluster *c)
{
    member_set set = 0;
    for (uint32_t i = 0; i < c->options.members; i++)
        if (c->members[i].alive && engine_mencius.proposer(cluster_engine(c, i)) == i + 1)
            set |= (member_set)1 << i;
    return set;
}

static void a_write_takes_one_round_trip_at_every_owner(void **state)
{
    (void)state;
    struct cluster *c = equidistant(5, quorum_majority(5));
    for (uint32_t i = 0; i < 10; i++)
        assert_int_equal(delays(c, i / 2, i / 2), 2);
    assert_true(cluster_propose(c, 1));
    assert_int_equal(delays(c, 3, 3), 3); /* it waits for the LEARN of the slot before */
    cluster_free(c);
}

static void a_learner_owns_nothing(void **state)
{
    (void)state;
    struct cluster *c = equidistant(4, quorum_majority_of(1 | 4 | 8));
    assert_int_equal(turns(c), 1 | 4 | 8);
    assert_int_equal(delays(c, 3, 1), 3);
    cluster_pause(c, 1, true);
    assert_int_equal(delays(c, 3, 3), 2);
    cluster_free(c);
}

static void a_dead_owner_is_revoked_once_and_gets_its_turn_back(void **state)
{
    (void)state;
    struct cluster *c = equidistant(3, quorum_majority(3));
    uint64_t round = c->members[0].ballot.round;
    cluster_crash(c, 1);
    assert_true(delays(c, 2, 2) <= 6);
    for (uint32_t i = 0; i < 20; i++) {
        assert_int_equal(delays(c, 0, 0), 2);
        assert_int_equal(delays(c, 2, 2), 4); /* as if it forwarded to the leader */
    }
    cluster_restart(c, 1);
    cluster_run_for(c, 1500 * MS);
    assert_int_equal(delays(c, 1, 1), 2);
    assert_int_equal(c->members[0].ballot.round, round + 1);
    cluster_free(c);
}

static void a_silent_owner_holds_all_up_for_an_election_timeout(void **state)
{
    (void)state;
    struct cluster *c = equidistant(3, quorum_majority(3));
    cluster_pause(c, 1, true);
    assert_in_range(delays(c, 2, 2), 90, 120);
    cluster_pause(c, 1, false);
    cluster_run_for(c, 5000 * MS);
    assert_int_equal(turns(c), 1 | 4); /* so that it cannot do so again soon */
    cluster_free(c);
}

static void owners_that_miss_each_other_leave_their_slots_to_the_leader(void **state)
{
    (void)state;
    struct cluster *c = equidistant(5, quorum_majority(5));
    cluster_cut(c, 1, 2, true);
    cluster_run_for(c, 2500 * MS);
    (void)delays(c, 0, 0);
    cluster_run_for(c, 500 * MS);
    assert_int_equal(turns(c), 1 | 8 | 16);
    assert_int_equal(delays(c, 0, 2), 3);
    cluster_heal(c);
    cluster_run_for(c, 500 * MS);
    assert_int_equal(turns(c), 31);
    cluster_free(c);
}

/* It is followed by a phase 2 quorum, with which a leader of Multi-Paxos would go on. */
static void a_leader_that_cannot_revoke_gives_way(void **state)
{
    (void)state;
    struct cluster *c = equidistant(5, quorum_flexible(5, 4, 2));
    cluster_crash(c, 1);
    cluster_cut_both(c, 0, 2, true);
    cluster_run_for(c, 1500 * MS);
    assert_true(delays(c, 4, 4) < 200);
    assert_in_range(cluster_leader(c), 3, 4);
    cluster_free(c);
}

/* The others elect a leader while the revocation waits for the old leader's disk. Its PREPARE then
 * deposes the new leader, because its ballot is higher. That must not repeat at every crash. */
static void a_leader_with_a_slow_disk_does_not_keep_deposing_its_successors(void **state)
{
    (void)state;
    struct cluster *c = equidistant(5, quorum_majority(5));
    cluster_transfer(c, 0, 5);
    cluster_run_for(c, 500 * MS);
    c->members[4].disk_delay_ns = 1600 * MS;
    for (uint32_t crashes = 0; crashes < 2; crashes++) {
        assert_int_equal(cluster_leader(c), 4);
        cluster_crash(c, 0);
        assert_true(cluster_propose(c, 1));
        cluster_run_for(c, 8000 * MS);
        cluster_restart(c, 0);
        cluster_run_for(c, 4000 * MS);
    }
    assert_in_range(cluster_leader(c), 1, 3);
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_write_takes_one_round_trip_at_every_owner),
        cmocka_unit_test(a_learner_owns_nothing),
        cmocka_unit_test(a_dead_owner_is_revoked_once_and_gets_its_turn_back),
        cmocka_unit_test(a_silent_owner_holds_all_up_for_an_election_timeout),
        cmocka_unit_test(owners_that_miss_each_other_leave_their_slots_to_the_leader),
        cmocka_unit_test(a_leader_that_cannot_revoke_gives_way),
        cmocka_unit_test(a_leader_with_a_slow_disk_does_not_keep_deposing_its_successors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
