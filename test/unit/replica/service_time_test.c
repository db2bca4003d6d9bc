/* Time counts against the holder of a lease or a timer only while it could have renewed, and a
 * cluster that is merely slow still ends a dead one. */
#include "replica/clock/clock.h"
#include "replica/loop/loop.h"
#include "replica/support_cluster.h"
#include "sim/internal.h"
#include "test.h"

#define LEASE 1000
#define TTL 4

enum fault {
    FOLLOWERS_PAUSE,
    FOLLOWERS_DIE,
    LEADER_UNHEARD, /* it still hears the one follower that runs */
    ALL_PAUSE,
    OUTAGES,
};

struct scene {
    struct cluster *c;
    uint32_t leader;
    uint32_t next; /* the two followers */
    uint32_t last;
};

static void grant(const struct scene *s, int64_t ttl)
{
    struct request request;
    request_init(&request, request_ignore);
    cluster_submit(s->c, s->leader, &request,
                   &(struct command){.kind = COMMAND_LEASE_GRANT,
                                     .payload = LEASE_PAYLOAD(.id = LEASE, .ttl = ttl)});
    while (!list_empty(&request.link))
        cluster_run(s->c, MS);
}

static struct scene begin(uint64_t seed, int64_t ttl)
{
    struct scene s = {.c = cluster_new(seed, 3)};
    cluster_run(s.c, 3 * SECONDS);
    s.leader = (uint32_t)cluster_run_until_leader(s.c, 10 * SECONDS);
    s.next = (s.leader + 1) % 3;
    s.last = (s.leader + 2) % 3;
    grant(&s, ttl);
    return s;
}

static void finish(const struct scene *s)
{
    assert_null(cluster_violation(s->c));
    cluster_free(s->c);
}

static bool lives(const struct scene *s)
{
    struct store *store = machine_store(replica_machine(cluster_replica(s->c, s->leader)));
    return store_lease_get(store, LEASE, &(struct lease_info){0});
}

static void pause_all(const struct scene *s, uint64_t ns)
{
    for (uint32_t i = 0; i < 3; i++)
        cluster_pause(s->c, i, true);
    cluster_run(s->c, ns);
    cluster_heal(s->c);
}

/* Only one follower returns from its death, so that the old leader's log is in the new quorum. */
static void interrupt(const struct scene *s, enum fault outage, uint64_t ns)
{
    if (outage == ALL_PAUSE) {
        pause_all(s, ns);
        return;
    }
    if (outage == FOLLOWERS_DIE) {
        cluster_crash(s->c, s->next, false);
        cluster_crash(s->c, s->last, false);
    } else {
        cluster_pause(s->c, s->last, true);
        cluster_pause(s->c, s->next, outage == FOLLOWERS_PAUSE);
        cluster_cut(s->c, s->leader, s->next, outage == LEADER_UNHEARD);
    }
    cluster_run(s->c, ns);
    if (outage == FOLLOWERS_DIE)
        cluster_restart(s->c, s->next);
    cluster_heal(s->c);
}

static void a_lease_outlasts_an_outage_and_then_ends(void **state)
{
    static const uint64_t seconds[] = {3, 8, 100};
    (void)state;
    for (uint32_t i = 0; i < OUTAGES * COUNT_OF(seconds); i++) {
        struct scene s = begin(i + 1, TTL);
        cluster_run(s.c, SECONDS);
        interrupt(&s, (enum fault)(i % OUTAGES), seconds[i / OUTAGES] * SECONDS);
        assert_true(cluster_run_until_leader(s.c, 10 * SECONDS) >= 0);
        cluster_run(s.c, SECONDS);
        assert_true(lives(&s));
        cluster_run(s.c, (TTL + 2) * SECONDS);
        assert_false(lives(&s));
        finish(&s);
    }
}

static void an_outage_counts_for_half_an_election_timeout(void **state)
{
    struct scene s = begin(1, TTL);
    const struct replica *r = cluster_replica(s.c, s.leader);
    (void)state;
    for (int i = 0; i < 10; i++) {
        uint64_t before = replica_service_time(r);
        pause_all(&s, 20 * SECONDS);
        assert_in_range(replica_service_time(r) - before, 0, 500 * MS);
        cluster_run(s.c, 2 * SECONDS);
    }
    finish(&s);
}

static void a_leader_with_a_full_disk_stops_its_clock(void **state)
{
    struct scene s = begin(3, 1000);
    const struct replica *r = cluster_replica(s.c, s.leader);
    (void)state;
    cluster_crash(s.c, s.last, false);
    cluster_fill_disk(s.c, s.leader, true);
    cluster_set_value_size(s.c, 20000);
    for (int i = 0; i < 1000 && !replica_disk_lags(r); i++) {
        cluster_put(s.c, s.next);
        cluster_run(s.c, 20 * MS);
    }
    assert_true(replica_disk_lags(r));
    uint64_t before = replica_service_time(r);
    cluster_run(s.c, 20 * SECONDS);
    assert_in_range(replica_service_time(r) - before, 0, 600 * MS);
    finish(&s);
}

/* Every commit takes that long, under steady writes. Mencius needs two syncs for it.
 * Returns how long the lease lasted. */
static uint64_t lifetime_with_commits(int64_t ttl, uint64_t commit_ns)
{
    struct scene s = begin(2, ttl);
    struct sim *sim = container_of(cluster_replica(s.c, 0)->world, struct sim_member, world)->sim;
    uint64_t sync_ns = commit_ns / (sim->engine->owner != NULL ? 2 : 1);
    uint64_t began = cluster_now(s.c);
    for (uint32_t i = 0; i < 3; i++) {
        sim->members[i].sickness = SICK_SLOW_DISK;
        sim->members[i].severity = sync_ns;
    }
    while (lives(&s) && cluster_now(s.c) - began < 1000 * SECONDS) {
        cluster_put(s.c, s.leader);
        cluster_run(s.c, sync_ns / 2);
    }
    uint64_t lifetime = cluster_now(s.c) - began;
    finish(&s);
    return lifetime;
}

static void a_slow_cluster_still_ends_a_dead_holder(void **state)
{
    (void)state;
    assert_in_range(lifetime_with_commits(50, 100 * MS), 50 * SECONDS, 51 * SECONDS);
    assert_in_range(lifetime_with_commits(200, 1400 * MS), 200 * SECONDS, 290 * SECONDS);
    assert_in_range(lifetime_with_commits(10, 4 * SECONDS), 10 * SECONDS, 100 * SECONDS);
}

static void evidence_just_before_the_stop_keeps_the_clock_running(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 1);
    cluster_run(c, 3 * SECONDS);
    struct replica *r = cluster_replica(c, 0);
    uint64_t ahead = r->config.heartbeat_ns + r->config.election_ns / 2;
    uint64_t stop = replica_now(r) + ahead;
    uint64_t beyond = replica_service_time(r) + ahead + MS;
    service_time_tick(r, replica_now(r) + r->config.heartbeat_ns);
    r->rival = RIVAL_LISTED; /* no evidence */
    service_time_tick(r, stop - 2);
    r->rival = RIVAL_NONE;
    assert_int_equal(replica_service_wake(r, beyond), TIME_NEVER);
    service_time_tick(r, stop - 1);
    assert_int_equal(replica_service_wake(r, beyond), stop + MS);
    cluster_free(c);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lease_outlasts_an_outage_and_then_ends),
        cmocka_unit_test(an_outage_counts_for_half_an_election_timeout),
        cmocka_unit_test(a_leader_with_a_full_disk_stops_its_clock),
        cmocka_unit_test(a_slow_cluster_still_ends_a_dead_holder),
        cmocka_unit_test(evidence_just_before_the_stop_keeps_the_clock_running),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
