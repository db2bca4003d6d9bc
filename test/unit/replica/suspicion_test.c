/* The adaptive election timeout: a silent leader is replaced quickly, and a slow one is not. */
#include "replica/loop/loop.h"
#include "replica/support_cluster.h"
#include "sim/internal.h"
#include "test.h"

#define ALL 7u

struct scene {
    struct cluster *c;
    uint32_t leader;
    uint64_t elections; /* at the start */
};

static struct replica_status status_of(const struct scene *s, uint32_t member)
{
    struct replica_status status;
    replica_status(cluster_replica(s->c, member), &status);
    return status;
}

static uint64_t elections(const struct scene *s)
{
    return status_of(s, 0).elections + status_of(s, 1).elections + status_of(s, 2).elections;
}

/* Starts the members anew; those in `adaptive` adapt their timeout. */
static struct scene begin_in(struct cluster *c, uint32_t adaptive)
{
    struct scene s = {.c = c};
    container_of(cluster_replica(c, 0)->world, struct sim_member, world)->sim->options.adaptive =
        adaptive;
    for (uint32_t i = 0; i < 3; i++) {
        cluster_crash(c, i, false);
        cluster_restart(c, i);
    }
    cluster_run(c, 8 * SECONDS);
    s.leader = (uint32_t)cluster_run_until_leader(c, 10 * SECONDS);
    s.elections = elections(&s);
    return s;
}

static struct scene begin(uint64_t seed, uint32_t adaptive)
{
    return begin_in(cluster_new(seed, 3), adaptive);
}

static void finish(struct scene *s)
{
    assert_null(cluster_violation(s->c));
    cluster_free(s->c);
}

/* The time until another member leads. */
static uint64_t silence_leader(struct scene *s)
{
    uint64_t began = cluster_now(s->c);
    cluster_pause(s->c, s->leader, true);
    while (!status_of(s, (s->leader + 1) % 3).leading &&
           !status_of(s, (s->leader + 2) % 3).leading) {
        assert_in_range(cluster_now(s->c) - began, 0, 5 * SECONDS);
        cluster_run(s->c, MS);
    }
    uint64_t took = cluster_now(s->c) - began;
    cluster_pause(s->c, s->leader, false);
    return took;
}

static void stall(struct scene *s, uint32_t members, uint64_t ns)
{
    for (uint32_t i = 0; i < 3; i++)
        cluster_pause(s->c, i, (members >> i & 1) != 0);
    cluster_run(s->c, ns);
    for (uint32_t i = 0; i < 3; i++)
        cluster_pause(s->c, i, false);
    cluster_run(s->c, 2 * SECONDS);
}

static void a_silent_leader_is_replaced_in_300_ms(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct scene s = begin(seed, ALL);
        cluster_run(s.c, seed * 5 * MS);
        assert_in_range(silence_leader(&s), 100 * MS, 300 * MS);
        finish(&s);
    }
}

static void failures_do_not_slow_the_next_failover(void **state)
{
    struct scene s = begin(2, ALL);
    (void)state;
    for (uint32_t member = 0; member < 3; member++)
        stall(&s, 1U << member, 3 * SECONDS);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, SECONDS);
    stall(&s, 1U << (s.leader + 1) % 3, 3 * SECONDS);
    cluster_transfer(s.c, s.leader, (s.leader + 1) % 3);
    cluster_run(s.c, 2 * SECONDS);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, SECONDS);
    assert_in_range(silence_leader(&s), 100 * MS, 300 * MS);
    finish(&s);
}

static void a_follower_s_pause_does_not_slow_the_next_failover(void **state)
{
    (void)state;
    for (uint64_t ms = 250; ms < 1000; ms += 100) {
        struct scene s = begin(ms, ALL);
        stall(&s, 1U << (s.leader + 1) % 3, ms * MS);
        stall(&s, 1U << (s.leader + 2) % 3, ms * MS);
        assert_in_range(silence_leader(&s), 100 * MS, 300 * MS);
        finish(&s);
    }
}

/* Whichever member leads pauses. The first one resumes during the election, or after it. */
static void the_pause_that_replaced_a_leader_is_remembered_for_a_while(void **state)
{
    (void)state;
    for (uint64_t ms = 225; ms < 800; ms += ms < 260 ? 5 : 100) {
        struct scene s = begin(ms, ALL);
        for (int i = 0; i < 10; i++) {
            stall(&s, 1U << s.leader, ms * MS);
            s.leader = (uint32_t)cluster_run_until_leader(s.c, SECONDS);
        }
        assert_in_range(elections(&s), s.elections, s.elections + 2);
        cluster_run(s.c, 200 * SECONDS);
        assert_in_range(silence_leader(&s), 100 * MS, 300 * MS);
        finish(&s);
    }
}

static void a_quick_restart_does_not_slow_the_next_failover(void **state)
{
    struct scene s = begin(4, ALL);
    (void)state;
    cluster_crash(s.c, (s.leader + 1) % 3, false);
    cluster_run(s.c, 400 * MS);
    cluster_restart(s.c, (s.leader + 1) % 3);
    cluster_run(s.c, 3 * SECONDS);
    cluster_transfer(s.c, s.leader, (s.leader + 1) % 3);
    cluster_run(s.c, 2 * SECONDS);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, SECONDS);
    assert_in_range(silence_leader(&s), 100 * MS, 300 * MS);
    finish(&s);
}

static void a_thawed_member_does_not_take_its_backlog_for_distance(void **state)
{
    struct scene s = begin(6, ALL);
    (void)state;
    cluster_pause(s.c, (s.leader + 1) % 3, true);
    cluster_run(s.c, 3 * SECONDS);
    cluster_pause(s.c, (s.leader + 1) % 3, false);
    cluster_run(s.c, 1200 * MS);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, SECONDS);
    assert_in_range(silence_leader(&s), 100 * MS, 300 * MS);
    finish(&s);
}

static void a_new_leader_gets_the_full_timeout(void **state)
{
    struct scene s = begin(8, ALL);
    (void)state;
    cluster_crash(s.c, s.leader, false);
    cluster_restart(s.c, s.leader);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, 5 * SECONDS);
    cluster_run(s.c, 300 * MS);
    s.elections = elections(&s);
    stall(&s, 1U << s.leader, 600 * MS);
    assert_int_equal(elections(&s), s.elections);
    finish(&s);
}

static void a_fixed_timeout_at_one_follower_is_respected(void **state)
{
    (void)state;
    for (uint32_t adaptive = 0; adaptive < ALL; adaptive++) {
        struct scene s = begin(3, adaptive);
        if ((adaptive | 1U << s.leader) != ALL) {
            stall(&s, 1U << s.leader, 700 * MS);
            assert_int_equal(elections(&s), s.elections);
            assert_in_range(silence_leader(&s), 900 * MS, 1500 * MS);
        }
        finish(&s);
    }
}

static void stalls_of_the_followers_cause_no_election(void **state)
{
    (void)state;
    for (uint64_t ms = 150; ms < 900; ms += 50) {
        struct scene s = begin(ms, ALL);
        stall(&s, ms % 100 == 0 ? ALL : ALL & ~(1U << s.leader), ms * MS);
        assert_int_equal(elections(&s), s.elections);
        finish(&s);
    }
}

static void delays_lengthen_the_timeout_for_a_while(void **state)
{
    struct scene s = begin(5, ALL);
    (void)state;
    for (uint64_t ms = 110; ms < 800; ms += ms / 5)
        stall(&s, 1U << s.leader, ms * MS);
    assert_int_equal(elections(&s), s.elections);
    cluster_run(s.c, 300 * SECONDS);
    assert_in_range(silence_leader(&s), 100 * MS, 300 * MS);
    finish(&s);
}

static uint64_t elections_in_disk_stall(uint32_t adaptive, uint32_t offset, uint64_t ns)
{
    struct scene s = begin(7, adaptive);
    uint32_t member = (s.leader + offset) % 3;
    cluster_hold_log(s.c, member, true);
    cluster_put(s.c, s.leader);
    cluster_run(s.c, ns);
    cluster_hold_log(s.c, member, false);
    cluster_run(s.c, 2 * SECONDS);
    uint64_t count = elections(&s) - s.elections;
    finish(&s);
    return count;
}

/* A leader whose disk hangs for long hands over, with either timeout. */
static void a_stalled_disk_causes_no_further_election(void **state)
{
    (void)state;
    for (uint32_t offset = 0; offset < 2; offset++) {
        assert_int_equal(elections_in_disk_stall(ALL, offset, 800 * MS), 0);
        assert_int_equal(elections_in_disk_stall(ALL, offset, 2 * SECONDS),
                         elections_in_disk_stall(0, offset, 2 * SECONDS));
    }
}

static void far_regions_keep_the_full_timeout(void **state)
{
    static const char *const regions[] = {"virginia", "dublin", "tokyo"};
    struct scene s = begin_in(cluster_new_far(regions, 3, 3, 0, 0), ALL);
    (void)state;
    stall(&s, 1U << s.leader, 700 * MS);
    assert_int_equal(elections(&s), s.elections);
    finish(&s);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_silent_leader_is_replaced_in_300_ms),
        cmocka_unit_test(failures_do_not_slow_the_next_failover),
        cmocka_unit_test(a_follower_s_pause_does_not_slow_the_next_failover),
        cmocka_unit_test(the_pause_that_replaced_a_leader_is_remembered_for_a_while),
        cmocka_unit_test(a_quick_restart_does_not_slow_the_next_failover),
        cmocka_unit_test(a_thawed_member_does_not_take_its_backlog_for_distance),
        cmocka_unit_test(a_new_leader_gets_the_full_timeout),
        cmocka_unit_test(a_fixed_timeout_at_one_follower_is_respected),
        cmocka_unit_test(stalls_of_the_followers_cause_no_election),
        cmocka_unit_test(delays_lengthen_the_timeout_for_a_while),
        cmocka_unit_test(a_stalled_disk_causes_no_further_election),
        cmocka_unit_test(far_regions_keep_the_full_timeout),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
