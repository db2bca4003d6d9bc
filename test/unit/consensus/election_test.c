/* The timing of elections by itself: when a member stands, whom it holds for alive, when a leader
 * gives up, and how it hands over. */
#include "consensus/shared/election.h"
#include "consensus/support_scenario.h"
#include "test.h"

#include "consensus/support_local.h"

struct stage {
    struct local my;
    struct election e;
    struct read_lease lease;
};

static void stage_init(struct stage *s, uint32_t members)
{
    local_make(&s->my, members);
    election_init(&s->e, &s->my.config);
    read_lease_init(&s->lease, &s->my.config);
    election_start(&s->e, &s->my);
}

static enum election_due due(const struct stage *s)
{
    return election_due(&s->e, &s->my, &s->lease);
}

static void sleep_until(struct stage *s, uint64_t now)
{
    assert_true(now != TIME_NEVER);
    if (now > s->my.now)
        s->my.now = now;
}

static void a_single_member_stands_at_once(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 1);
    assert_int_equal(election_wake(&s.e, &s.my, &s.lease), s.my.now);
    assert_int_equal(due(&s), ELECTION_CAMPAIGN);
    assert_true(election_ask(&s.e, &s.my));
    assert_int_equal(s.e.phase, PHASE_PRE_CANDIDATE);
}

/* It would wake again and again while its disk takes its time. */
static void a_candidate_that_nobody_knows_of_does_not_wake_to_give_up(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    election_campaign(&s.e, &s.my);
    s.my.now = s.e.deadline;
    s.e.repeat_at = s.e.tick_at = s.my.now + MS;
    s.e.ballot_lsn.value = s.my.durable.value + 1;
    assert_int_equal(due(&s), ELECTION_NOTHING);
    assert_int_equal(election_wake(&s.e, &s.my, &s.lease), s.my.now + MS);
    s.my.durable = s.e.ballot_lsn;
    assert_int_equal(election_wake(&s.e, &s.my, &s.lease), s.my.now);
    assert_int_equal(due(&s), ELECTION_GIVE_UP);
}

static void a_leader_that_is_heard_is_kept(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    for (int i = 0; i < 100; i++) {
        election_follow(&s.e, &s.my, 2);
        assert_true(election_leader_is_fresh(&s.e, &s.my));
        s.my.now += 900 * MS;
        assert_int_equal(due(&s), ELECTION_NOTHING);
    }
    s.my.now += 101 * MS;
    assert_false(election_leader_is_fresh(&s.e, &s.my));
    s.my.now += 300 * MS; /* the jitter */
    assert_int_equal(due(&s), ELECTION_CAMPAIGN);
}

#define SLOW_SLOT 7

static void hear_leader(struct stage *s, uint64_t delivered_upto, bool heartbeat)
{
    peer_heard(&s->my, local_peer(&s->my, 2), delivered_upto, heartbeat);
    election_follow(&s->e, &s->my, 2);
}

static void accept_slow_entry(struct stage *s, bool adaptive, uint64_t allowance_ns)
{
    stage_init(s, 3);
    s->my.config.adaptive = adaptive;
    for (int i = 0; i < 20; i++) {
        s->my.now += 100 * MS;
        hear_leader(s, SLOW_SLOT - 1, true);
    }
    peers_excuse(&s->my, &(struct slow_entry){SLOW_SLOT, allowance_ns, false}, s->my.now);
}

/* The leader is kept for that long and a timeout, and is suspected after the jitter. */
static void assert_suspects_after(struct stage *s, uint64_t ns)
{
    s->my.now += ns + 999 * MS;
    assert_int_equal(due(s), ELECTION_NOTHING);
    assert_true(election_leader_is_fresh(&s->e, &s->my));
    assert_true(peer_hears(&s->my, local_peer(&s->my, 2)));
    s->my.now += 302 * MS;
    assert_int_equal(due(s), ELECTION_CAMPAIGN);
    assert_false(election_leader_is_fresh(&s->e, &s->my));
    assert_false(peer_hears(&s->my, local_peer(&s->my, 2)));
}

static void a_leader_may_take_long_for_a_slow_entry(void **state)
{
    (void)state;
    for (int adaptive = 0; adaptive < 2; adaptive++) {
        struct stage s;
        accept_slow_entry(&s, adaptive, 20 * SECOND);
        hear_leader(&s, SLOW_SLOT, false); /* the commit notice precedes the apply */
        assert_suspects_after(&s, 20 * SECOND);
    }
}

static void a_heartbeat_after_the_apply_ends_the_allowance(void **state)
{
    (void)state;
    struct stage s;
    accept_slow_entry(&s, false, 20 * SECOND);
    s.my.now += 3 * SECOND;
    hear_leader(&s, SLOW_SLOT, true);
    peers_excuse(&s.my, &(struct slow_entry){SLOW_SLOT, 20 * SECOND, false}, s.my.now);
    assert_suspects_after(&s, 0);
}

static void allowances_add_up_to_a_bound(void **state)
{
    (void)state;
    struct stage s;
    accept_slow_entry(&s, true, 40 * SECOND);
    peers_excuse(&s.my, &(struct slow_entry){SLOW_SLOT + 1, 40 * SECOND, false}, s.my.now);
    assert_suspects_after(&s, SLOW_SILENCE_MAX_NS);
}

/* Pipelined clients: no heartbeat ever reports the newest slow slot. */
static void applied_entries_no_longer_excuse_the_leader(void **state)
{
    (void)state;
    for (uint64_t depth = 2; depth <= 40; depth += 38) {
        struct stage s;
        accept_slow_entry(&s, true, 500 * MS);
        for (uint64_t i = 1; i <= 300; i++) {
            peers_excuse(&s.my, &(struct slow_entry){SLOW_SLOT + i, 500 * MS, false}, s.my.now);
            s.my.now += 100 * MS;
            hear_leader(&s, SLOW_SLOT - 1 + (i >= depth ? i + 1 - depth : 0), true);
        }
        s.my.now += depth * 500 * MS;
        assert_int_equal(due(&s), ELECTION_NOTHING);
        s.my.now += (depth > 2 ? depth * 500 * MS : 0) + 1301 * MS; /* merged ones end together */
        assert_int_equal(due(&s), ELECTION_CAMPAIGN);
    }
}

static void an_ended_allowance_restores_the_adaptive_timeout(void **state)
{
    (void)state;
    struct stage s;
    accept_slow_entry(&s, true, 20 * SECOND);
    s.my.now += 100 * MS;
    hear_leader(&s, SLOW_SLOT, true);
    s.my.now += 300 * MS;
    assert_int_equal(due(&s), ELECTION_CAMPAIGN);
    assert_false(election_leader_is_fresh(&s.e, &s.my));
}

static void a_members_own_apply_is_no_silence_of_the_leader(void **state)
{
    (void)state;
    struct stage s;
    accept_slow_entry(&s, true, 1);
    hear_leader(&s, SLOW_SLOT, true);
    peers_excuse(&s.my, &(struct slow_entry){SLOW_SLOT, 1, true}, s.my.now + 5 * SECOND);
    assert_suspects_after(&s, 5 * SECOND);
}

static void a_leader_that_has_exited_gets_no_allowance(void **state)
{
    (void)state;
    struct stage s;
    accept_slow_entry(&s, false, 20 * SECOND);
    election_on_down(&s.e, &s.my, 2, NODE_NONE);
    s.my.now += 100 * MS;
    assert_int_equal(due(&s), ELECTION_CAMPAIGN);
}

static void hearing_a_suspected_leader_again_is_no_leader_change(void **state)
{
    (void)state;
    static struct effects fx;
    struct stage s;
    stage_init(&s, 3);
    for (uint64_t i = 0; i < 6; i++) {
        struct ballot ballot = {.round = 1 + i / 3, .node = 2};
        election_follow(&s.e, &s.my, 2);
        election_emit_role(&s.e, &s.my, false, ballot, &fx);
        election_step_down(&s.e, &s.my);
        election_emit_role(&s.e, &s.my, false, ballot, &fx);
        assert_int_equal(s.my.counters.leader_changes, ballot.round);
    }
}

static void one_that_is_gone_is_missed_within_half_a_heartbeat(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    election_follow(&s.e, &s.my, 2);
    election_on_down(&s.e, &s.my, 3, NODE_NONE);
    assert_true(election_leader_is_fresh(&s.e, &s.my));
    election_on_down(&s.e, &s.my, 2, NODE_NONE);
    assert_false(election_leader_is_fresh(&s.e, &s.my));
    assert_true(s.e.campaign_at - s.my.now <= 50 * MS);
}

/* Nobody to lead: no question is asked. Then the answers do not come, and the pauses grow. */
static void failures_make_it_wait_longer(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    sleep_until(&s, s.e.campaign_at);
    assert_false(election_ask(&s.e, &s.my));
    assert_int_equal(s.e.phase, PHASE_FOLLOWING);
    assert_true(s.e.campaign_at > s.my.now);
    uint64_t longest = 0;
    for (int i = 0; i < 8; i++) {
        sleep_until(&s, s.e.campaign_at);
        local_hear_all(&s.my);
        assert_true(election_ask(&s.e, &s.my));
        assert_int_equal(due(&s), ELECTION_NOTHING);
        sleep_until(&s, s.e.deadline);
        assert_int_equal(due(&s), ELECTION_GIVE_UP);
        election_step_down(&s.e, &s.my);
        election_back_off(&s.e, &s.my);
        uint64_t pause = s.e.campaign_at - s.my.now;
        assert_true(pause >= 50 * MS << (i < 5 ? i : 5));
        assert_true(pause <= 100 * MS << (i < 5 ? i : 5));
        longest = pause > longest ? pause : longest;
    }
    assert_true(longest >= 1600 * MS);
}

static void a_candidate_asks_again_until_its_time_is_over(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    election_campaign(&s.e, &s.my);
    uint32_t repeats = 0;
    while (due(&s) != ELECTION_GIVE_UP) {
        if (due(&s) == ELECTION_REPEAT) {
            repeats++;
            assert_true(election_repeat(&s.e, &s.my));
        }
        s.my.now += 10 * MS;
    }
    assert_true(repeats >= 9);
    /* While its ballot is not on the disk nobody can have answered. */
    s.e.ballot_lsn.value = s.my.durable.value + 1;
    assert_false(election_repeat(&s.e, &s.my));
    assert_int_equal(due(&s), ELECTION_NOTHING);
}

/* Otherwise a one-way slow link keeps a candidate, and its supporters, waiting for ever. */
static void only_bytes_that_can_be_an_answer_prolong_a_candidacy(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    local_hear_all(&s.my);
    s.my.peers[2].hears_us = false;
    election_campaign(&s.e, &s.my);
    s.my.now = s.e.deadline;
    election_prolong(&s.e, &s.my, s.my.peers[2].node);
    assert_int_equal(due(&s), ELECTION_GIVE_UP);
    election_prolong(&s.e, &s.my, s.my.peers[1].node);
    assert_int_equal(due(&s), ELECTION_REPEAT);
}

static void a_peer_that_has_answered_does_not_prolong_a_candidacy(void **state)
{
    const struct engine_ops *engines[] = {&engine_multipaxos, &engine_zab};
    (void)state;
    for (size_t e = 0; e < COUNT_OF(engines); e++) {
        struct cluster *c = cluster_of(engines[e], 5, 1);
        uint32_t leader = elect(c);
        uint32_t candidate = other_than(c, leader, leader);
        uint32_t slow = other_than(c, leader, candidate);
        write_values(c, 1);
        cluster_run_for(c, 500 * MS);
        for (uint32_t i = 0; i < 5; i++)
            cluster_cut(c, candidate, i, i != slow);
        cluster_transfer(c, leader, c->members[candidate].host.node);
        cluster_run_for(c, 50 * MS);
        cluster_isolate(c, candidate, true);
        cluster_isolate(c, slow, true);
        cluster_cut_both(c, candidate, slow, false);
        assert_int_equal(cluster_status(c, candidate).role, ROLE_CANDIDATE);
        for (uint32_t i = 0; i < 100; i++) {
            cluster_give(c, candidate,
                         (struct input){.kind = INPUT_HEARD, .from = c->members[slow].host.node});
            cluster_run_for(c, 50 * MS);
        }
        assert_int_equal(cluster_status(c, candidate).role, ROLE_FOLLOWER);
        cluster_free(c);
    }
}

static void a_leader_without_a_quorum_gives_up_at_the_second_tick(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 5);
    s.e.phase = PHASE_LEADING;
    election_lead(&s.e, &s.my);
    assert_true(election_leader_tick(&s.e, &s.my, 1));
    assert_true(election_leader_tick(&s.e, &s.my, 1));
    s.my.now += 1000 * MS; /* they had time to follow */
    assert_true(election_leader_tick(&s.e, &s.my, 3));
    assert_true(election_leader_tick(&s.e, &s.my, 7));
    assert_true(election_leader_tick(&s.e, &s.my, 3));
    assert_false(election_leader_tick(&s.e, &s.my, 3));
}

static void it_hands_over_to_whoever_has_come_furthest(void **state)
{
    (void)state;
    struct stage s;
    const uint64_t progress[MEMBERS_MAX] = {9, 5, 8, 7};
    stage_init(&s, 4);
    s.e.phase = PHASE_LEADING;
    election_transfer(&s.e, &s.my, &s.lease, NODE_NONE, progress);
    assert_null(election_successor(&s.e, &s.my)); /* nobody is there */
    local_hear_all(&s.my);
    s.my.voters &= ~peer_bit(&s.my.peers[2]); /* a learner cannot lead */
    election_transfer(&s.e, &s.my, &s.lease, NODE_NONE, progress);
    assert_int_equal(election_successor(&s.e, &s.my)->node, 4);
    s.my.voters |= peer_bit(&s.my.peers[2]);
    s.my.peers[2].hears_us = false;
    election_transfer(&s.e, &s.my, &s.lease, NODE_NONE, progress);
    assert_int_equal(election_successor(&s.e, &s.my)->node, 4);
    assert_true(election_leaving(&s.e, &s.my, &s.lease));
    election_transfer_sent(&s.e, &s.my);
    assert_null(election_successor(&s.e, &s.my));
    s.my.now += 1000 * MS; /* it did not take it */
    election_leader_tick(&s.e, &s.my, 15);
    assert_false(election_leaving(&s.e, &s.my, &s.lease));
}

/* It may hear of the new ballot from a third member, before it is asked for its vote. */
static void who_needs_no_consent_gives_its_successor_time(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    struct configuration heavy = *s.my.config.configuration;
    heavy.quorums = quorum_weighted(3, (const uint8_t[]){3, 1, 1});
    s.my.config.configuration = &heavy;
    election_transfer_sent(&s.e, &s.my);
    election_step_down(&s.e, &s.my);
    election_hurry(&s.e, &s.my);
    sleep_until(&s, s.e.campaign_at);
    assert_false(election_ask(&s.e, &s.my));
    sleep_until(&s, s.e.campaign_at);
    assert_true(election_ask(&s.e, &s.my));
}

static void a_pre_candidate_wakes_when_the_lease_that_it_granted_ends(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, 3);
    local_hear_all(&s.my);
    assert_true(election_ask(&s.e, &s.my));
    s.e.tick_at = TIME_NEVER;
    assert_int_equal(read_lease_grant(&s.lease, s.my.now, 2, MS), MS);
    assert_int_equal(election_wake(&s.e, &s.my, &s.lease), s.lease.granted_until);
    s.my.now = s.lease.granted_until;
    assert_int_equal(election_wake(&s.e, &s.my, &s.lease), s.e.deadline);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_single_member_stands_at_once),
        cmocka_unit_test(a_candidate_that_nobody_knows_of_does_not_wake_to_give_up),
        cmocka_unit_test(a_leader_that_is_heard_is_kept),
        cmocka_unit_test(a_leader_may_take_long_for_a_slow_entry),
        cmocka_unit_test(a_heartbeat_after_the_apply_ends_the_allowance),
        cmocka_unit_test(allowances_add_up_to_a_bound),
        cmocka_unit_test(applied_entries_no_longer_excuse_the_leader),
        cmocka_unit_test(an_ended_allowance_restores_the_adaptive_timeout),
        cmocka_unit_test(a_members_own_apply_is_no_silence_of_the_leader),
        cmocka_unit_test(a_leader_that_has_exited_gets_no_allowance),
        cmocka_unit_test(hearing_a_suspected_leader_again_is_no_leader_change),
        cmocka_unit_test(one_that_is_gone_is_missed_within_half_a_heartbeat),
        cmocka_unit_test(failures_make_it_wait_longer),
        cmocka_unit_test(a_candidate_asks_again_until_its_time_is_over),
        cmocka_unit_test(only_bytes_that_can_be_an_answer_prolong_a_candidacy),
        cmocka_unit_test(a_peer_that_has_answered_does_not_prolong_a_candidacy),
        cmocka_unit_test(a_leader_without_a_quorum_gives_up_at_the_second_tick),
        cmocka_unit_test(it_hands_over_to_whoever_has_come_furthest),
        cmocka_unit_test(who_needs_no_consent_gives_its_successor_time),
        cmocka_unit_test(a_pre_candidate_wakes_when_the_lease_that_it_granted_ends),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
