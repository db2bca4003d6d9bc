/* The only quorum has a slow disk. It serves slowly, and holds no election that it can avoid. */
#include "replica/loop/loop.h"
#include "replica/support_cluster.h"
#include "sim/internal.h"
#include "test.h"

#define SYNC_NS (1500 * MS)
#define SLACK_NS (400 * MS)
#define SEEDS 6

struct scene {
    struct cluster *c;
    struct sim *sim;
    uint32_t leader;
    uint32_t next; /* two followers */
    uint32_t last;
    uint64_t read_gap_ns; /* the longest time without a linearizable read, as a renewal needs */
    uint64_t write_gap_ns;
};

static void run(struct scene *s, uint32_t via, uint64_t ns)
{
    uint64_t began = cluster_now(s->c);
    uint64_t read_ns = began;
    uint64_t written_ns = began;
    s->read_gap_ns = s->write_gap_ns = 0;
    while (cluster_now(s->c) < began + ns) {
        uint64_t reads = cluster_reads(s->c);
        uint64_t writes = cluster_replica(s->c, via)->counts.writes;
        cluster_put(s->c, via);
        cluster_read(s->c, via);
        cluster_run(s->c, 200 * MS);
        uint64_t now = cluster_now(s->c);
        s->read_gap_ns = max_u64(s->read_gap_ns, now - read_ns);
        s->write_gap_ns = max_u64(s->write_gap_ns, now - written_ns);
        read_ns = cluster_reads(s->c) != reads ? now : read_ns;
        written_ns = cluster_replica(s->c, via)->counts.writes != writes ? now : written_ns;
    }
}

static struct scene begin(uint64_t seed, uint32_t members)
{
    struct scene s = {.c = cluster_new(seed, members)};
    cluster_run(s.c, 3 * SECONDS);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, 10 * SECONDS);
    s.next = (s.leader + 1 + (uint32_t)seed % 2) % members;
    s.last = (s.leader + 2 - (uint32_t)seed % 2) % members;
    s.sim = container_of(cluster_replica(s.c, 0)->world, struct sim_member, world)->sim;
    run(&s, s.next, SECONDS);
    return s;
}

static void finish(struct scene *s)
{
    assert_null(cluster_violation(s->c));
    cluster_free(s->c);
}

static void slow_down(struct scene *s, uint32_t member)
{
    s->sim->members[member].sickness = SICK_SLOW_DISK;
    s->sim->members[member].severity = SYNC_NS;
}

static uint64_t elections(const struct scene *s, uint32_t member)
{
    return replica_engine(cluster_replica(s->c, member)).counters.elections;
}

/* Mencius has to revoke the dead owner, which takes a new ballot. */
static void a_slow_leader_stays_if_every_quorum_needs_it(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct scene s = begin(seed, 3);
        bool revokes = cluster_replica(s.c, s.leader)->ops->owner != NULL;
        uint64_t before = elections(&s, s.leader) + elections(&s, s.next);
        uint64_t lessor_round = cluster_replica(s.c, s.leader)->lessor_round;
        slow_down(&s, s.leader);
        cluster_crash(s.c, s.last, false);
        run(&s, s.next, 45 * SECONDS);
        assert_in_range(max_u64(s.read_gap_ns, s.write_gap_ns), 0,
                        (revokes ? 3 : 2) * SYNC_NS + SLACK_NS);
        assert_int_equal(elections(&s, s.leader) + elections(&s, s.next), before + revokes);
        assert_int_equal(cluster_replica(s.c, s.leader)->role, ROLE_LEADER);
        assert_int_equal(cluster_replica(s.c, s.leader)->lessor_round, lessor_round);
        finish(&s);
    }
}

/* Three of five members are left. Under Mencius, healthy owners wait for the slow disk too. */
static void a_disk_that_becomes_slow_later_causes_no_election(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct scene s = begin(seed, 5);
        uint32_t third = (s.leader + 3) % 5;
        cluster_crash(s.c, s.last, false);
        cluster_crash(s.c, (s.leader + 4) % 5, false);
        run(&s, s.leader, 3 * SECONDS);
        uint64_t before = elections(&s, s.leader) + elections(&s, s.next) + elections(&s, third);
        slow_down(&s, seed > 2 ? third : s.leader);
        cluster_put(s.c, s.leader);
        cluster_run(s.c, 100 * MS);
        run(&s, s.next, 30 * SECONDS);
        assert_int_equal(elections(&s, s.leader) + elections(&s, s.next) + elections(&s, third),
                         before);
        assert_in_range(s.write_gap_ns, 0, 3 * SYNC_NS + SLACK_NS);
        finish(&s);
    }
}

static void a_candidate_waits_for_a_slow_voter_that_it_needs(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct scene s = begin(seed, 3);
        slow_down(&s, s.last);
        run(&s, s.next, seed * SECONDS);
        uint64_t before = elections(&s, s.next) + elections(&s, s.last);
        cluster_crash(s.c, s.leader, false);
        run(&s, s.next, 45 * SECONDS);
        assert_in_range(elections(&s, s.next) + elections(&s, s.last) - before, 1, 2);
        assert_in_range(max_u64(s.read_gap_ns, s.write_gap_ns), 0, 4 * SYNC_NS + SLACK_NS);
        finish(&s);
    }
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_slow_leader_stays_if_every_quorum_needs_it),
        cmocka_unit_test(a_disk_that_becomes_slow_later_causes_no_election),
        cmocka_unit_test(a_candidate_waits_for_a_slow_voter_that_it_needs),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
