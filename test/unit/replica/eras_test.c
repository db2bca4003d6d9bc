/* The log passes from one engine to the next, whatever happens to members meanwhile. */
#include "consensus/shared/local.h"
#include "replica/catchup/catchup.h"
#include "replica/membership/membership.h"
#include "replica/support_cluster.h"
#include "test.h"

#include <string.h>

#define MS UINT64_C(1000000)
#define SEC SECOND
#define MEMBERS 3

static void expect_era(struct cluster *c, uint32_t member, uint32_t era, const char *engine)
{
    struct replica_agreement agreement;
    replica_agreement(cluster_replica(c, member), &agreement);
    assert_int_equal(agreement.era, era);
    assert_string_equal(agreement.engine, engine);
}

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

static void change(struct cluster *c, uint32_t member, const char *engine)
{
    cluster_change(c, member, engine, 0);
    for (int i = 0; i < 1000 && cluster_changed(c) == STATUS_BUSY; i++)
        cluster_run(c, 10 * MS);
    assert_int_equal(cluster_changed(c), STATUS_OK);
}

static void finish(struct cluster *c)
{
    cluster_run(c, 8 * SEC);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static struct cluster *begin(uint64_t seed, uint64_t snapshot_slots)
{
    struct cluster *c = cluster_new_with(seed, MEMBERS, snapshot_slots, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    return c;
}

static void the_log_goes_on_with_every_engine_and_back(void **state)
{
    (void)state;
    struct cluster *c = begin(1, 0);
    uint32_t era = 1;
    for (; engines_all[era] != NULL; era++) {
        uint64_t began = cluster_now(c);
        change(c, 1, engines_all[era]->name);
        write_through(c, 1, 1);
        assert_true(cluster_now(c) - began < 100 * MS); /* nobody waited for a timeout */
    }
    change(c, 2, "multipaxos");
    write_through(c, 0, 10);
    for (uint32_t i = 0; i < MEMBERS; i++)
        expect_era(c, i, era + 2, "multipaxos");
    finish(c);
}

static void who_asks_when_an_era_ends_is_answered_in_the_next(void **state)
{
    (void)state;
    struct cluster *c = begin(6, 0);
    size_t engine = 0;
    for (uint32_t i = 0; i < 40; i++) {
        uint64_t writes = cluster_acknowledged(c);
        uint64_t reads = cluster_reads(c);
        engine = engines_all[engine + 1] == NULL ? 0 : engine + 1;
        cluster_change(c, i % MEMBERS, engines_all[engine]->name, 0);
        for (uint32_t m = 0; m < MEMBERS; m++) {
            cluster_run(c, i * MS / 20);
            cluster_put(c, m);
            cluster_read(c, m);
        }
        assert_true(cluster_run_until_quiet(c, 400 * MS));
        assert_int_equal(cluster_acknowledged(c), writes + MEMBERS);
        assert_int_equal(cluster_reads(c), reads + MEMBERS);
    }
    finish(c);
}

static void members_come_back_in_the_era_in_which_they_lost_their_power(void **state)
{
    (void)state;
    struct cluster *c = begin(2, 0);
    change(c, 1, "raft");
    write_through(c, 0, 10);
    for (uint32_t i = 0; i < MEMBERS; i++)
        cluster_crash(c, i, true);
    for (uint32_t i = 0; i < MEMBERS; i++)
        cluster_restart(c, i);
    assert_true(cluster_run_until_leader(c, 20 * SEC) >= 0);
    write_through(c, 0, 10);
    for (uint32_t i = 0; i < MEMBERS; i++)
        expect_era(c, i, 3, "raft");
    finish(c);
}

static void sleep_through_eras(uint64_t snapshot_slots)
{
    struct cluster *c = begin(3, snapshot_slots);
    cluster_crash(c, 2, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    change(c, 0, "raft");
    write_through(c, 1, 300);
    change(c, 0, "multipaxos");
    write_through(c, 1, 300);
    change(c, 0, "raft");
    cluster_restart(c, 2);
    cluster_run(c, 3 * SEC);
    expect_era(c, 2, 5, "raft");
    write_through(c, 2, 10);
    finish(c);
}

static void who_slept_through_eras_learns_them_from_the_log(void **state)
{
    (void)state;
    sleep_through_eras(0);
}

static void who_slept_through_eras_gets_a_snapshot_of_the_last(void **state)
{
    (void)state;
    sleep_through_eras(20);
}

static void of_two_changes_of_one_era_the_first_counts(void **state)
{
    (void)state;
    struct cluster *c = begin(4, 0);
    change(c, 0, "raft");
    cluster_change(c, 1, "multipaxos", 2);
    cluster_run(c, SEC);
    assert_int_equal(cluster_changed(c), STATUS_MISMATCH);
    cluster_change(c, 0, "raft", 0); /* both of them now, of members that are in the same era */
    cluster_change(c, 1, "multipaxos", 0);
    cluster_run(c, SEC);
    struct replica_status status;
    replica_status(cluster_replica(c, 2), &status);
    assert_int_equal(cluster_era(c, 2)->number, 4);
    assert_int_equal(cluster_era(c, 2)->engine, engine_by_name(status.engine)->id);
    cluster_change(c, 1, "multipaxos", 4);
    cluster_run(c, SEC);
    assert_int_equal(cluster_changed(c), STATUS_OK);
    cluster_change(c, 1, "paxos-by-mail", 0);
    assert_int_equal(cluster_changed(c), STATUS_INVALID);
    finish(c);
}

/* A snapshot led it into the era, and cannot be read any more: what it promised there is in records
 * that continue nothing. */
static void who_lost_its_way_into_an_era_has_no_vote_there(void **state)
{
    (void)state;
    struct cluster *c = begin(5, 20);
    write_through(c, 0, 30);
    cluster_run(c, SEC);
    cluster_crash(c, 2, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    change(c, 0, "raft");
    write_through(c, 1, 600);
    cluster_restart(c, 2);
    cluster_run(c, SEC);
    expect_era(c, 2, 3, "raft");
    cluster_crash(c, 2, false);
    assert_true(cluster_damage_snapshot(c, 2));
    cluster_cut(c, 0, 2, true);
    cluster_cut(c, 1, 2, true);
    cluster_restart(c, 2);
    cluster_run(c, SEC);
    assert_false(cluster_votes(c, 2));
    cluster_heal(c);
    cluster_run(c, 5 * SEC);
    assert_true(cluster_votes(c, 2));
    write_through(c, 2, 10);
    finish(c);
}

/* It hears both others, and the one that always speaks first does not hear it. */
static void who_is_an_era_behind_finds_one_that_answers(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 6; seed++) {
        struct cluster *c = begin(seed, 0);
        uint32_t deaf = (uint32_t)(seed % 2);
        cluster_transfer(c, (uint32_t)cluster_run_until_leader(c, SEC), 1 - deaf);
        cluster_run(c, SEC);
        cluster_cut(c, 2, deaf, true);
        cluster_cut(c, 1 - deaf, 2, true);
        change(c, 0, "raft");
        cluster_run(c, 2 * SEC);
        cluster_cut(c, 1 - deaf, 2, false);
        for (int i = 0; i < 20000 && cluster_era(c, 2)->number == 2; i++) {
            fetch_from(cluster_replica(c, 2), (uint16_t)(1 + deaf), cluster_slot(c, 2) + 1);
            fetch_from(cluster_replica(c, 2), (uint16_t)(2 - deaf), cluster_slot(c, 2) + 1);
            cluster_run(c, SEC / 1000);
        }
        expect_era(c, 2, 3, "raft");
        cluster_heal(c);
        finish(c);
    }
}

/* --- Members --------------------------------------------------------------------------------- */

static void settle(struct cluster *c)
{
    for (int i = 0; i < 1000 && cluster_changed(c) == STATUS_BUSY; i++)
        cluster_run(c, 10 * MS);
    assert_int_equal(cluster_changed(c), STATUS_OK);
}

static void no_violation(struct cluster *c)
{
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
}

/* The client names the era that it has seen elsewhere; the member that it asks is not there yet. */
static void a_change_of_engine_by_one_who_lags_keeps_the_members(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(7, 4, 3, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    uint32_t lags = cluster_run_until_leader(c, SEC) == 2 ? 1 : 2;
    uint32_t via = 0;
    for (uint32_t i = 0; i < 4; i++) {
        cluster_cut(c, i, lags, true);
        cluster_cut(c, lags, i, true);
    }
    cluster_change_member(c, via, MEMBER_ADD_LEARNER, 3);
    settle(c);
    cluster_admit(c, 3);
    cluster_run(c, SEC);
    assert_int_equal(cluster_era(c, 0)->number, 3);
    assert_int_equal(cluster_era(c, 0)->configuration.count, 4);
    assert_int_equal(cluster_era(c, lags)->number, 2);
    cluster_change(c, lags, "raft", 3);
    cluster_heal(c);
    for (int i = 0; i < 1000 && cluster_changed(c) == STATUS_BUSY; i++)
        cluster_run(c, 10 * MS);
    cluster_run(c, SEC);
    assert_int_equal(cluster_era(c, 0)->configuration.count, 4);
    assert_int_equal(cluster_era(c, 0)->node_last, 4);
    finish(c);
}

/* It knows its name before the log does, and its identity is written anew meanwhile. */
static void who_joins_keeps_its_name(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(8, 2, 1, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    cluster_change_member(c, 0, MEMBER_ADD_LEARNER, 1);
    settle(c);
    cluster_admit(c, 1);
    for (int i = 0; i < 20000; i++) {
        cluster_run(c, MS / 10);
        if (cluster_alive(c, 1))
            assert_string_equal(identity_member(cluster_replica(c, 1)->config.identity, 2)->name,
                                "m2");
    }
    assert_int_equal(cluster_era(c, 1)->number, 3);
    finish(c);
}

static void cut_off(struct cluster *c, uint32_t whom, uint32_t members)
{
    for (uint32_t i = 0; i < members; i++) {
        if (i == whom)
            continue;
        cluster_cut(c, i, whom, true);
        cluster_cut(c, whom, i, true);
    }
}

/* Members 0 and 1 vote, 2 learns and is promoted. Only 1 and 2 hear of that, and decide. Then 1
 * loses its disk, and meets 0, which is still in the era before. */
static bool lose_a_voter_over_an_era(uint64_t seed)
{
    struct cluster *c = cluster_new_founded(seed, 3, 2, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    if (cluster_run_until_leader(c, SEC) != 1) {
        cluster_transfer(c, 0, 1);
        cluster_run(c, 3 * SEC);
    }
    assert_int_equal(cluster_run_until_leader(c, SEC), 1);
    cluster_change_member(c, 1, MEMBER_ADD_LEARNER, 2);
    settle(c);
    cluster_admit(c, 2);
    cluster_run(c, 3 * SEC);
    write_through(c, 1, 10);
    cluster_change_member(c, 1, MEMBER_PROMOTE, 2);
    for (int i = 0; i < 100000 && cluster_era(c, 1)->number < 4; i++)
        cluster_run(c, MS / 100);
    cut_off(c, 0, 3);
    assert_int_equal(cluster_era(c, 1)->number, 4);
    if (cluster_era(c, 0)->number != 3) { /* it has heard of that already */
        cluster_free(c);
        return false;
    }
    settle(c);
    write_through(c, 1, 20); /* acknowledged by 1 and 2 */
    cut_off(c, 2, 3);
    cluster_cut(c, 0, 1, false);
    cluster_cut(c, 1, 0, false);
    cluster_wipe(c, 1);
    cluster_admit(c, 1);
    cluster_run(c, 10 * SEC);
    assert_false(cluster_votes(c, 1));
    no_violation(c);
    cluster_heal(c);
    finish(c);
    return true;
}

static void who_loses_its_disk_over_an_era_needs_its_new_voters_too(void **state)
{
    (void)state;
    uint32_t told = 0;
    for (uint64_t seed = 1; seed < 6; seed++)
        told += lose_a_voter_over_an_era(seed);
    assert_true(told > 0);
}

/* What a member accepted and nobody chose lies in its log. A snapshot led it over that, into the
 * next era; it cannot be read any more. */
static void what_a_snapshot_jumped_over_is_not_taken_for_chosen(void **state)
{
    (void)state;
    struct cluster *c = begin(5, 20);
    write_through(c, 0, 50);
    cluster_run(c, SEC);
    int leader = cluster_run_until_leader(c, SEC);
    if (leader != 2) {
        cluster_transfer(c, (uint32_t)leader, 2);
        cluster_run(c, 3 * SEC);
    }
    assert_int_equal(cluster_run_until_leader(c, SEC), 2);
    cut_off(c, 2, 3);
    cluster_put(c, 2);
    cluster_run(c, 20 * MS);
    uint64_t had = cluster_slot(c, 2);
    cluster_crash(c, 2, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    change(c, 0, "raft");
    write_through(c, 1, 600);
    cluster_heal(c);
    cluster_restart(c, 2);
    cluster_run(c, SEC);
    expect_era(c, 2, 3, "raft");
    cluster_crash(c, 2, false);
    assert_true(cluster_damage_snapshot(c, 2));
    cut_off(c, 2, 3);
    cluster_restart(c, 2);
    cluster_run(c, SEC);
    no_violation(c);
    assert_true(cluster_slot(c, 2) <= had);
    cluster_heal(c);
    cluster_run(c, 5 * SEC);
    finish(c);
}

/* 3 and 4 have new disks, and cannot reach each other: so they wait for their votes. A removal that
 * counts them as there leaves too few who remember. */
static void nobody_goes_while_those_that_stay_have_no_vote(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(8, 5, 5, 0);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    write_through(c, 0, 10);
    if (leader != 1) {
        cluster_transfer(c, (uint32_t)leader, 1);
        cluster_run(c, 3 * SEC);
    }
    cluster_cut(c, 3, 4, true);
    cluster_cut(c, 4, 3, true);
    cluster_wipe(c, 3);
    cluster_wipe(c, 4);
    cluster_run(c, SEC); /* soon the log gives them their votes */
    write_through(c, 1, 10);
    cluster_change_member(c, 1, MEMBER_REMOVE, 0);
    for (int i = 0; i < 300 && cluster_changed(c) == STATUS_BUSY; i++)
        cluster_run(c, 10 * MS);
    cluster_heal(c);
    cluster_run(c, 60 * SEC);
    assert_true(cluster_run_until_leader(c, 60 * SEC) >= 0);
    write_through(c, 1, 10);
    finish(c);
}

/* The end of the era may be durable in a quorum that needs this member, and nobody else knows yet
 * that it was chosen: without it the other could not go on. */
static void who_is_removed_stays_until_the_others_go_on(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(12, 2, 2, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    if (cluster_run_until_leader(c, SEC) != 0) {
        cluster_transfer(c, 1, 0);
        cluster_run(c, 3 * SEC);
    }
    assert_int_equal(cluster_run_until_leader(c, SEC), 0);
    cluster_change_member(c, 0, MEMBER_REMOVE, 0);
    for (int i = 0; i < 100000 && cluster_era(c, 0)->number < 3; i++)
        cluster_run(c, MS / 100);
    cut_off(c, 0, 2);
    assert_int_equal(cluster_era(c, 0)->number, 3);
    assert_int_equal(cluster_era(c, 1)->number, 2);
    cluster_run(c, 5 * SEC);
    assert_false(cluster_left(c, 0));
    cluster_heal(c);
    cluster_run(c, 5 * SEC);
    assert_true(cluster_left(c, 0));
    write_through(c, 1, 10);
    finish(c);
}

/* It has been away, and is heard again before it has caught up. */
static void who_lacks_more_than_a_window_gets_no_vote(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(13, 4, 3, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    uint32_t via = (uint32_t)cluster_run_until_leader(c, SEC);
    cluster_change_member(c, via, MEMBER_ADD_LEARNER, 3);
    settle(c);
    cluster_admit(c, 3);
    cluster_run(c, SEC);
    cut_off(c, 3, 4);
    write_through(c, via, 3000);
    cluster_heal(c);
    do {
        cluster_run(c, MS / 10);
        cluster_change_member(c, via, MEMBER_PROMOTE, 3);
    } while (cluster_changed(c) == STATUS_MISMATCH);
    assert_true(cluster_slot(c, 3) + 1000 >= cluster_slot(c, via));
    settle(c);
    finish(c);
}

/* Its terms do not say who leads in them. */
static void raft_gets_no_quorums_of_which_two_elect_apart(void **state)
{
    (void)state;
    static struct request request;
    static char room[256];
    struct text why = text_of(room, sizeof room);
    struct replica_change change = {.engine = "raft", .quorums = "q1=1 q2=3"};
    struct cluster *c = cluster_new_founded(14, 3, 3, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    assert_false(replica_change(cluster_replica(c, 0), &request, &change, &why));
    assert_non_null(strstr(room, "have a member in common"));
    finish(c);
}

/* It has a new disk, and one of the others has not told it yet what it promised. With its own vote
 * there would be four to elect. */
static void who_has_no_vote_does_not_count_itself(void **state)
{
    (void)state;
    static struct request request;
    static char room[256];
    struct text why = text_of(room, sizeof room);
    struct replica_change change = {.engine = "", .quorums = "q1=4 q2=2"};
    struct cluster *c = cluster_new_founded(9, 5, 5, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    cluster_cut(c, 3, 4, true);
    cluster_cut(c, 4, 3, true);
    cluster_wipe(c, 4);
    cluster_run(c, SEC); /* before the log gives the vote back */
    assert_false(cluster_votes(c, 4));
    assert_false(replica_change(cluster_replica(c, 4), &request, &change, &why));
    assert_non_null(strstr(room, "would not form a quorum"));
    cluster_heal(c);
    finish(c);
}

/* Nobody sends to it any more, so it has to ask. */
static void who_is_removed_while_it_is_away_learns_it_and_ends(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(10, 3, 3, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    cluster_run(c, SEC);
    cluster_crash(c, 2, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_change_member(c, 1, MEMBER_REMOVE, 2);
    settle(c);
    write_through(c, 1, 10);
    cluster_restart(c, 2);
    cluster_run(c, 1900 * MS); /* after 2 s, its peers would dismiss it without the entry */
    assert_true(cluster_left(c, 2));
    finish(c);
}

/* It knows that it was removed, and no entry of the era without it. When it can ask again, that era
 * is over as well, and nobody has a place for it. */
static void who_is_removed_and_refused_by_all_ends(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(12, 4, 4, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    cluster_run(c, SEC);
    cluster_change_member(c, 0, MEMBER_REMOVE, 3);
    for (int i = 0; i < 100000 && cluster_era(c, 3)->number == 2; i++)
        cluster_run(c, MS / 100);
    cut_off(c, 3, 4);
    settle(c);
    assert_int_equal(cluster_era(c, 3)->number, 3);
    assert_false(cluster_left(c, 3));
    change(c, 0, "raft");
    write_through(c, 0, 10);
    cluster_run(c, SEC);
    cluster_heal(c);
    cluster_run(c, 20 * SEC);
    assert_true(cluster_left(c, 3));
    finish(c);
}

/* They lag, and do not know yet that it comes: it has never met them. */
static void who_is_refused_by_those_that_lag_stays(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(18, 4, 3, 0);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, 10 * SEC);
    cluster_change_member(c, leader, MEMBER_ADD_LEARNER, 3);
    settle(c);
    for (uint32_t i = 0; i < 3; i++) {
        cluster_cut(c, i, 3, i != leader);
        cluster_cut(c, 3, i, i != leader);
    }
    cluster_admit(c, 3);
    cluster_run(c, 20 * SEC);
    expect_era(c, 3, 3, "multipaxos");
    for (uint32_t i = 0; i < 200; i++) {
        if (i % 3 != leader)
            removal_on_refused(cluster_replica(c, 3), (uint16_t)(1 + i % 3));
        cluster_run(c, 50 * MS);
    }
    assert_false(cluster_left(c, 3));
    cluster_heal(c);
    cluster_run(c, SEC);
    finish(c);
}

static void who_only_learns_does_not_lead(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(11, 4, 3, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_change_member(c, 1, MEMBER_ADD_LEARNER, 3);
    settle(c);
    cluster_admit(c, 3);
    write_through(c, 1, 10);
    cluster_run(c, SEC);
    for (uint32_t i = 0; i < 3; i++) {
        int leader = cluster_run_until_leader(c, 20 * SEC);
        assert_in_range(leader, 0, 2);
        cut_off(c, (uint32_t)leader, 4);
        cluster_run(c, 3 * SEC);
        assert_in_range(cluster_run_until_leader(c, 20 * SEC), 0, 2);
        cluster_heal(c);
        cluster_run(c, SEC);
    }
    finish(c);
}

/* No era tells it, nor any change that it applies itself. */
static void a_snapshot_says_where_members_are(void **state)
{
    (void)state;
    struct cluster *c = begin(17, 20);
    write_through(c, 0, 50);
    cluster_run(c, SEC);
    cluster_crash(c, 2, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cut_off(c, 2, 3);
    cluster_restart(c, 2);
    cluster_change_member(c, 0, MEMBER_UPDATE, 1);
    settle(c);
    write_through(c, 0, 600);
    assert_int_equal(cluster_dials(c, 0, 1), 1);
    assert_int_equal(cluster_dials(c, 2, 1), 0);
    cluster_heal(c);
    while (cluster_slot(c, 2) < 600)
        cluster_run(c, MS);
    cluster_run(c, MS); /* for its next turn */
    assert_int_equal(cluster_dials(c, 2, 1), 1);
    finish(c);
}

/* What its earlier life granted, the lease of a leader, may outlast the era. From outside that
 * shows only by a rare coincidence: so the engine is asked since when this life goes on. */
static void who_was_started_stays_quiet_in_the_next_era(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(16, MEMBERS);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    write_through(c, 0, 10);
    uint32_t whom = cluster_run_until_leader(c, SEC) == 2 ? 1 : 2;
    cluster_crash(c, whom, false);
    cluster_restart(c, whom);
    uint64_t started = replica_now(cluster_replica(c, whom));
    cluster_run(c, 100 * MS);
    change(c, 0, "raft");
    cluster_run(c, SEC);
    expect_era(c, whom, 3, "raft");
    const struct local *engine = cluster_replica(c, whom)->engine;
    assert_int_equal(engine->config.alive_ns, started);
    finish(c);
}

/* Of the others only the one without a vote answers the leader. */
static void who_only_learns_does_not_count(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(15, 4, 3, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_change_member(c, 1, MEMBER_ADD_LEARNER, 3);
    settle(c);
    cluster_admit(c, 3);
    write_through(c, 1, 10);
    cluster_run(c, SEC);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, SEC);
    for (uint32_t i = 0; i < 3; i++)
        cluster_pause(c, i, i != leader);
    uint64_t before = cluster_acknowledged(c);
    cluster_put(c, leader);
    cluster_run(c, 3 * SEC);
    assert_int_equal(cluster_acknowledged(c), before);
    cluster_heal(c);
    cluster_run(c, 3 * SEC);
    finish(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_log_goes_on_with_every_engine_and_back),
        cmocka_unit_test(who_asks_when_an_era_ends_is_answered_in_the_next),
        cmocka_unit_test(members_come_back_in_the_era_in_which_they_lost_their_power),
        cmocka_unit_test(who_slept_through_eras_learns_them_from_the_log),
        cmocka_unit_test(who_slept_through_eras_gets_a_snapshot_of_the_last),
        cmocka_unit_test(of_two_changes_of_one_era_the_first_counts),
        cmocka_unit_test(who_is_an_era_behind_finds_one_that_answers),
        cmocka_unit_test(who_lost_its_way_into_an_era_has_no_vote_there),
        cmocka_unit_test(who_joins_keeps_its_name),
        cmocka_unit_test(a_change_of_engine_by_one_who_lags_keeps_the_members),
        cmocka_unit_test(who_loses_its_disk_over_an_era_needs_its_new_voters_too),
        cmocka_unit_test(what_a_snapshot_jumped_over_is_not_taken_for_chosen),
        cmocka_unit_test(nobody_goes_while_those_that_stay_have_no_vote),
        cmocka_unit_test(who_is_removed_stays_until_the_others_go_on),
        cmocka_unit_test(who_lacks_more_than_a_window_gets_no_vote),
        cmocka_unit_test(raft_gets_no_quorums_of_which_two_elect_apart),
        cmocka_unit_test(who_has_no_vote_does_not_count_itself),
        cmocka_unit_test(who_is_removed_while_it_is_away_learns_it_and_ends),
        cmocka_unit_test(who_is_removed_and_refused_by_all_ends),
        cmocka_unit_test(a_snapshot_says_where_members_are),
        cmocka_unit_test(who_was_started_stays_quiet_in_the_next_era),
        cmocka_unit_test(who_is_refused_by_those_that_lag_stays),
        cmocka_unit_test(who_only_learns_does_not_lead),
        cmocka_unit_test(who_only_learns_does_not_count),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
