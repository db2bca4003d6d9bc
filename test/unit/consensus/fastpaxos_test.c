/* Fast Paxos: what it gains and what a collision costs, in message delays; when rounds are fast;
 * and its quorums against the paper's requirement. */
#include "consensus/fastpaxos/fastpaxos.h"
#include "consensus/support_scenario.h"
#include "test.h"

#define DELAY (10 * MS)

/* All links take as long, and disks next to no time. */
struct scene {
    struct cluster *c;
    uint32_t leader;
    uint32_t a, b; /* two others */
};

static struct scene scene_of(uint32_t members)
{
    struct cluster_options options = cluster_options_default(&engine_fastpaxos, members);
    options.members = members;
    options.delay_min_ns = options.delay_max_ns = DELAY;
    options.disk_min_ns = options.disk_max_ns = MS / 100;
    options.lease_ns = 400 * MS;
    struct scene s = {.c = cluster_new(options)};
    s.leader = elect(s.c);
    s.a = other_than(s.c, s.leader, s.leader);
    s.b = other_than(s.c, s.leader, s.a);
    cluster_run_for(s.c, 300 * MS);
    return s;
}

static bool is_fast(const struct scene *s)
{
    return engine_fastpaxos.proposer(cluster_engine(s->c, s->a)) == s->c->members[s->a].host.node;
}

/* Message delays until `a` has delivered so many more slots. */
static uint64_t delays_for(const struct scene *s, uint64_t slots)
{
    const uint64_t *applied = &s->c->members[s->a].host.applied.slot;
    uint64_t began = s->c->now;
    for (uint64_t end = *applied + slots; *applied < end && s->c->now < began + 100 * DELAY;)
        cluster_run_for(s->c, MS);
    return (s->c->now - began) / DELAY;
}

static void a_value_takes_two_delays_and_a_collision_four(void **state)
{
    (void)state;
    for (uint32_t members = 3; members <= 5; members++) {
        struct scene s = scene_of(members);
        for (uint32_t i = 0; i < 20; i++) {
            for (uint32_t pipelined = 0; pipelined < 3; pipelined++)
                assert_true(cluster_propose(s.c, s.a));
            assert_int_equal(delays_for(&s, 3), 2);
        }
        cluster_run_for(s.c, 5 * DELAY);
        assert_true(cluster_propose(s.c, s.b) && cluster_propose(s.c, s.a));
        assert_int_equal(delays_for(&s, 2), 4);
        cluster_free(s.c);
    }
}

static void a_collision_neither_loses_nor_reorders(void **state)
{
    (void)state;
    struct scene s = scene_of(3);
    uint64_t first = s.c->delivered_max + 1;
    assert_true(cluster_propose(s.c, s.leader));
    for (uint32_t i = 0; i < 7; i++)
        assert_true(cluster_propose(s.c, s.a));
    cluster_run_for(s.c, 10 * DELAY);
    assert_int_equal(s.c->delivered_max, first + 7);
    for (uint64_t slot = first; slot < first + 7; slot++)
        assert_int_equal(s.c->chosen[slot + 1], s.c->chosen[slot] + 1);
    cluster_free(s.c);
}

/* Collides until rounds are classic. Returns for how many election timeouts they stay so. */
static uint64_t contend(const struct scene *s)
{
    for (uint32_t i = 0; is_fast(s); i++) {
        assert_true(i < 4);
        assert_true(cluster_propose(s->c, s->a) && cluster_propose(s->c, s->b));
        cluster_run_for(s->c, 5 * DELAY);
    }
    uint64_t began = s->c->now - 5 * DELAY;
    while (!is_fast(s) && s->c->now - began < 100 * s->c->options.election_ns)
        cluster_run_for(s->c, DELAY);
    return (s->c->now - began) / s->c->options.election_ns;
}

static void frequent_collisions_make_rounds_classic_for_ever_longer(void **state)
{
    (void)state;
    const uint64_t pauses[] = {1, 2, 4, 8, 16, 32, 32};
    struct scene s = scene_of(3);
    for (size_t i = 0; i < sizeof pauses / sizeof pauses[0]; i++)
        assert_int_equal(contend(&s), pauses[i]);
    cluster_run_for(s.c, 33 * s.c->options.election_ns);
    assert_int_equal(contend(&s), 1);
    cluster_free(s.c);
}

static void rare_collisions_do_not(void **state)
{
    (void)state;
    struct scene s = scene_of(3);
    for (uint32_t i = 0; i < 200; i++) {
        assert_true(cluster_propose(s.c, s.a));
        assert_true(i % 20 != 0 || cluster_propose(s.c, s.b));
        cluster_run_for(s.c, 5 * DELAY);
    }
    cluster_free(s.c);
}

static void rounds_are_fast_while_a_fast_quorum_is_up(void **state)
{
    (void)state;
    for (uint32_t members = 3; members <= 5; members++) {
        struct scene s = scene_of(members);
        cluster_crash(s.c, s.b);
        cluster_run_for(s.c, 1500 * MS);
        assert_int_equal(is_fast(&s), members == 5);
        cluster_restart(s.c, s.b);
        cluster_run_for(s.c, 1500 * MS);
        assert_true(cluster_propose(s.c, s.a));
        assert_int_equal(delays_for(&s, 1), 2);
        cluster_free(s.c);
    }
}

static void a_lease_does_not_hide_what_a_proposer_has_learned(void **state)
{
    (void)state;
    struct scene s = scene_of(3);
    const struct cluster_member *leader = &s.c->members[s.leader];
    cluster_read(s.c, s.leader);
    cluster_run_for(s.c, 3 * DELAY);
    cluster_cut(s.c, s.b, s.leader, true);
    assert_true(cluster_propose(s.c, s.a));
    assert_int_equal(delays_for(&s, 1), 2);
    cluster_read(s.c, s.leader);
    assert_int_equal(leader->reads_ok, 1);
    cluster_run_for(s.c, 25 * DELAY);
    assert_int_equal(leader->reads_ok, 2);
    cluster_read(s.c, s.leader); /* at once again */
    assert_int_equal(leader->reads_ok, 3);
    cluster_free(s.c);
}

static void a_vote_that_was_lost_with_its_disk_counts_no_more(void **state)
{
    (void)state;
    struct scene s = scene_of(3);
    uint64_t before = s.c->delivered_max;
    cluster_cut(s.c, s.b, s.leader, true);
    cluster_pause(s.c, s.leader, true);
    assert_true(cluster_propose(s.c, s.a));
    cluster_run_for(s.c, 3 * DELAY);
    uint16_t lost = s.c->members[s.b].host.node;
    cluster_give(s.c, s.a,
                 (struct input){.kind = INPUT_PEER, .from = lost, .up = true, .lost_state = true});
    cluster_pause(s.c, s.leader, false);
    cluster_run_for(s.c, 3 * DELAY);
    assert_int_equal(s.c->delivered_max, before);
    cluster_free(s.c);
}

/* Any two fast quorums meet in every set that meets all classic ones, as each Q1 does. */
static void assert_absent(struct quorum_system system, uint32_t expected)
{
    uint64_t voters = quorum_voters(&system);
    assert_int_equal(fastpaxos_absent_max(&system), expected);
    for (uint64_t set = voters; set != 0; set = (set - 1) & voters)
        if (!quorum_phase2(&system, voters & ~set))
            assert_true((uint32_t)__builtin_popcountll(set) > 2 * expected);
}

static void fast_quorums_follow_from_any_quorum_system(void **state)
{
    (void)state;
    const uint64_t groups[] = {07, 070, 0700};
    for (uint32_t members = 1; members <= 12; members++)
        assert_absent(quorum_majority(members), (members - 1) / 4);
    assert_absent(quorum_majority_of(0x15), 0);
    assert_absent(quorum_flexible(5, 4, 2), 1);
    assert_absent(quorum_flexible(5, 2, 4), 0);
    assert_absent(quorum_weighted(5, (const uint8_t[]){1, 1, 1, 1, 3}), 0);
    assert_absent(quorum_hierarchical(groups, 3), 1);
    assert_absent(quorum_grid(groups, 3), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_value_takes_two_delays_and_a_collision_four),
        cmocka_unit_test(a_collision_neither_loses_nor_reorders),
        cmocka_unit_test(frequent_collisions_make_rounds_classic_for_ever_longer),
        cmocka_unit_test(rare_collisions_do_not),
        cmocka_unit_test(rounds_are_fast_while_a_fast_quorum_is_up),
        cmocka_unit_test(a_lease_does_not_hide_what_a_proposer_has_learned),
        cmocka_unit_test(a_vote_that_was_lost_with_its_disk_counts_no_more),
        cmocka_unit_test(fast_quorums_follow_from_any_quorum_system),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
