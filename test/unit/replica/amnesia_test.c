/* Faults that make a member forget, or seem to: long crash loops, a virtual machine that is
 * reverted with its memory, and an erased member that starts with its bootstrap flags. */
#include "replica/recovery/state.h"
#include "replica/support_cluster.h"
#include "test.h"

#define RESTARTS 100

static struct cluster *running(uint64_t seed, uint32_t machines, uint32_t initial)
{
    struct cluster *c = cluster_new_founded(seed, machines, initial, 0);
    int leader = cluster_run_until_leader(c, 10 * SECOND);
    assert_true(leader >= 0);
    cluster_run(c, 2 * SECOND);
    if (leader != 0)
        cluster_transfer(c, (uint32_t)leader, 0);
    cluster_run(c, 2 * SECOND);
    assert_int_equal(cluster_run_until_leader(c, 0), 0);
    return c;
}

static void run(struct cluster *c, uint64_t ns)
{
    cluster_run(c, ns);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
}

static void put(struct cluster *c, uint32_t member, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        uint64_t before = cluster_acknowledged(c);
        cluster_put(c, member);
        (void)cluster_run_until_quiet(c, 20 * SECOND);
        run(c, 0);
        assert_int_equal(cluster_acknowledged(c), before + 1);
    }
}

static void change(struct cluster *c, enum member_verb verb, uint32_t whom)
{
    cluster_change_member(c, 0, verb, whom);
    run(c, 3 * SECOND);
    assert_int_equal(cluster_changed(c), STATUS_OK);
}

static void isolate(struct cluster *c, uint32_t member)
{
    for (uint32_t i = 0; i < 3; i++) {
        if (i == member)
            continue;
        cluster_cut(c, member, i, true);
        cluster_cut(c, i, member, true);
    }
}

static void restart(struct cluster *c, uint32_t member)
{
    cluster_crash(c, member, false);
    cluster_restart(c, member);
}

/* Each of the machines in `voters` must get its vote, and serve a write. */
static void finish(struct cluster *c, uint32_t voters)
{
    cluster_heal(c);
    run(c, 15 * SECOND);
    for (uint32_t i = 0; voters >> i != 0; i++) {
        if ((voters >> i & 1) == 0)
            continue;
        assert_true(cluster_votes(c, i));
        put(c, i, 1);
    }
    run(c, 2 * SECOND);
    cluster_check_end(c);
    run(c, 0);
    cluster_free(c);
}

/* --- Crash loops ----------------------------------------------------------------------------- */

/* The simulator fails a member that loses its vote with a sound disk. The last incarnation that
 * the third member sees ends at each point of its handshake in turn. */
static void a_crash_loop_costs_no_vote(void **state)
{
    (void)state;
    for (uint64_t uptime = MILLISECOND / 2; uptime < SECOND; uptime *= 2) {
        struct cluster *c = running(uptime, 3, 3);
        put(c, 0, 1);
        restart(c, 0);
        restart(c, 1);
        run(c, uptime);
        cluster_crash(c, 2, false);
        for (uint32_t i = 0; i < RESTARTS; i++) {
            restart(c, 0);
            restart(c, 1);
            run(c, (1 + i % 7) * MILLISECOND);
        }
        cluster_restart(c, 2);
        finish(c, 7);
    }
}

static void an_old_copy_does_not_restart_its_way_to_a_vote(void **state)
{
    (void)state;
    struct cluster *c = running(1, 3, 3);
    cluster_keep_disk(c, 2);
    restart(c, 2);
    run(c, 2 * SECOND);
    isolate(c, 1);
    put(c, 0, 5); /* only members 0 and 2 have these */
    cluster_crash(c, 0, false);
    cluster_put_disk_back(c, 2);
    for (uint32_t i = 0; i < RESTARTS; i++) {
        run(c, 5 * MILLISECOND);
        restart(c, 2);
    }
    cluster_heal(c);
    assert_int_equal(cluster_run_until_leader(c, 10 * SECOND), -1);
    assert_false(cluster_votes(c, 2));
    cluster_restart(c, 0);
    finish(c, 7);
}

/* A handshake whose answer is lost. */
static void hear_status(struct peer_record *record, const struct replica *r,
                        enum voter_status status)
{
    struct message m = {MESSAGE_HANDSHAKE, .incarnation = r->incarnation,
                        .voter_status = (uint8_t)status, .records = UINT64_MAX};
    assert_int_equal(r->metadata->vote.status, status);
    (void)peer_record_update(record, &m);
}

/* Only member 0 has seen member 2 vote. Its warning is lost until member 1 has told the old image
 * that it is one of the initial disks. */
static void an_image_from_before_the_bootstrap_erases_no_evidence(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(1, 3, 3, 0);
    isolate(c, 2);
    run(c, SECOND);
    cluster_keep_disk(c, 2);
    cluster_heal(c);
    cluster_cut(c, 2, 1, true);
    run(c, 5 * SECOND);
    put(c, 0, 5);
    struct peer_record record = metadata_of(cluster_replica(c, 0), 3);
    uint64_t voted = record.voted;
    assert_int_not_equal(voted, 0);
    isolate(c, 2);
    cluster_put_disk_back(c, 2);
    run(c, SECOND);
    hear_status(&record, cluster_replica(c, 2), VOTER_NEW);
    cluster_cut(c, 1, 2, false);
    cluster_cut(c, 2, 1, false);
    for (uint32_t i = 0; i < 2000 && voter_is_new(cluster_replica(c, 2)); i++)
        run(c, MILLISECOND);
    hear_status(&record, cluster_replica(c, 2), VOTER_INTACT);
    assert_int_equal(record.voted, voted);
    finish(c, 7);
}

/* The image has an identity and an empty log, like a restored directory before its first start.
 * Member 1 has missed the writes and has never seen member 2 vote, so the two must be no quorum. */
static void an_image_without_log_records_needs_no_witness(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_founded(1, 3, 3, 0);
    while (cluster_replica(c, 2) == NULL || !cluster_replica(c, 2)->started)
        run(c, MILLISECOND / 1000);
    cluster_keep_disk(c, 2);
    cluster_cut(c, 2, 1, true);
    run(c, 5 * SECOND);
    isolate(c, 1);
    run(c, 5 * SECOND);
    put(c, 0, 5);
    cluster_crash(c, 0, false);
    cluster_put_disk_back(c, 2);
    cluster_heal(c);
    run(c, 5 * SECOND);
    assert_true(voter_is_lost(cluster_replica(c, 2)));
    cluster_restart(c, 0);
    finish(c, 7);
}

/* --- Memory and disk go back together -------------------------------------------------------- */

/* The new writes get the batch numbers and slots of the old ones. They may fail, but the oracles
 * check every answer and every delivery. */
static void write_around_a_revert(struct cluster *c, uint32_t member)
{
    put(c, member, 1);
    cluster_take_image(c, member);
    put(c, member, 10);
    run(c, 3 * SECOND);
    cluster_revert(c, member);
    for (uint32_t i = 0; i < 5; i++) {
        cluster_put(c, member);
        run(c, MILLISECOND);
    }
}

static void a_reverted_follower_acknowledges_no_lost_write(void **state)
{
    (void)state;
    struct cluster *c = running(2, 3, 3);
    write_around_a_revert(c, 1);
    finish(c, 7);
}

static void a_reverted_leader_replaces_no_entry(void **state)
{
    (void)state;
    struct cluster *c = running(3, 3, 3);
    write_around_a_revert(c, 0);
    finish(c, 7);
}

static void a_reverted_leader_that_is_cut_off_keeps_none_of_its_new_entries(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct cluster *c = running(seed, 3, 3);
        cluster_take_image(c, 0);
        put(c, 0, 10);
        run(c, 3 * SECOND);
        cluster_revert(c, 0);
        isolate(c, 0);
        for (uint32_t i = 0; i < 3; i++) {
            cluster_put(c, 0);
            run(c, MILLISECOND);
        }
        run(c, seed * SECOND);
        finish(c, 7);
    }
}

static void a_reverted_member_keeps_its_log_until_an_intact_voter_has_as_much(void **state)
{
    (void)state;
    struct configuration configuration = {.count = 3, .quorums = quorum_majority(3)};
    struct handshake peers[3] = {{0},
                                 {.known = true, .voter_status = VOTER_LOST, .slot = 9},
                                 {.known = true, .voter_status = VOTER_INTACT, .slot = 4}};
    struct evidence reports = {EVIDENCE_REPORTS,
                               .reports = {&configuration, 0, peers, .applied = 5}};
    struct evidence witness = {EVIDENCE_WITNESS, .forgotten = true, .reverted = true};
    struct vote_step step = vote_next((struct vote){.status = VOTER_INTACT}, &witness);
    assert_int_equal(step.effects & (VOTE_STORE | VOTE_DISCARD), VOTE_STORE);
    assert_int_equal(vote_next(step.vote, &reports).effects, 0);
    peers[2].slot = 5;
    assert_int_equal(vote_next(step.vote, &reports).effects, VOTE_DISCARD);
}

static void a_reverted_learner_acknowledges_no_lost_write(void **state)
{
    (void)state;
    struct cluster *c = running(4, 4, 3);
    change(c, MEMBER_ADD_LEARNER, 3);
    cluster_admit(c, 3);
    run(c, 3 * SECOND);
    write_around_a_revert(c, 3);
    run(c, 10 * SECOND);
    put(c, 3, 1);
    finish(c, 7);
}

/* --- Erased members with their bootstrap flags ----------------------------------------------- */

static void the_first_member_remembers_that_it_was_called(void **state)
{
    (void)state;
    for (uint32_t seedless = 0; seedless < 2; seedless++) {
        struct cluster *c = running(5, 3, 1);
        cluster_add(c, 0, 1);
        cluster_add(c, 0, 2);
        put(c, 0, 1);
        cluster_erase(c, 0, 0, seedless != 0);
        while (voter_is_new(cluster_replica(c, 0))) /* until a peer calls */
            run(c, MILLISECOND / 10);
        isolate(c, 0);
        run(c, 100 * MILLISECOND);
        for (uint32_t i = 0; i < 3; i++) {
            cluster_install(c, 0, 0); /* a restart, at which it may exit */
            run(c, 3 * SECOND);
            assert_false(cluster_votes(c, 0));
        }
        cluster_heal(c);
        if (seedless != 0) { /* the operator follows the error message */
            assert_false(cluster_alive(c, 0));
            cluster_admit(c, 0);
            cluster_admit(c, 0);
        }
        finish(c, 7);
    }
}

static void removed_members_do_not_bootstrap_without_a_running_one(void **state)
{
    (void)state;
    struct cluster *c = running(6, 3, 3);
    put(c, 0, 1);
    change(c, MEMBER_REMOVE, 2);
    change(c, MEMBER_REMOVE, 1);
    cluster_erase(c, 1, 1, false);
    cluster_erase(c, 2, 1, false);
    run(c, 5 * SECOND);
    isolate(c, 0);
    restart(c, 1);
    restart(c, 2);
    run(c, 5 * SECOND);
    assert_false(cluster_votes(c, 1));
    assert_false(cluster_votes(c, 2));
    finish(c, 1);
}

/* In the simulator, the member that is added runs on machine 3, with the disk of machine 2. */
static void a_member_that_starts_before_it_is_added_again_joins(void **state)
{
    (void)state;
    for (uint32_t restarts = 0; restarts < 2; restarts++) {
        struct cluster *c = running(7, 4, 3);
        change(c, MEMBER_REMOVE, 2);
        cluster_allow_rejoin(c);
        cluster_erase(c, 2, 0, false);
        run(c, 3 * SECOND);
        cluster_add_again(c, 0, 3);
        if (restarts > 0)
            restart(c, 2);
        run(c, 10 * SECOND);
        cluster_admit(c, 3);
        finish(c, 1 | 2 | 8);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_crash_loop_costs_no_vote),
        cmocka_unit_test(an_old_copy_does_not_restart_its_way_to_a_vote),
        cmocka_unit_test(an_image_from_before_the_bootstrap_erases_no_evidence),
        cmocka_unit_test(an_image_without_log_records_needs_no_witness),
        cmocka_unit_test(a_reverted_follower_acknowledges_no_lost_write),
        cmocka_unit_test(a_reverted_leader_replaces_no_entry),
        cmocka_unit_test(a_reverted_leader_that_is_cut_off_keeps_none_of_its_new_entries),
        cmocka_unit_test(a_reverted_member_keeps_its_log_until_an_intact_voter_has_as_much),
        cmocka_unit_test(a_reverted_learner_acknowledges_no_lost_write),
        cmocka_unit_test(the_first_member_remembers_that_it_was_called),
        cmocka_unit_test(removed_members_do_not_bootstrap_without_a_running_one),
        cmocka_unit_test(a_member_that_starts_before_it_is_added_again_joins),
    };
    int failed = 0;
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
