/* Needless elections: under faults that a healthy leader survives, a seed must change its leader
 * no more often with the adaptive election timeout than with the fixed one. */
#include "consensus/engine.h"
#include "sim/run.h"
#include "test.h"

#define SEEDS 3
#define MS UINT64_C(1000000)

/* Three members with default timings. Nothing fails, and no client asks for another leader. */
static struct sim_options calm(uint16_t engine, uint64_t seed)
{
    struct sim_options o;
    sim_options_draw(&o, engine, seed);
    sim_options_calm(&o);
    o.members = 3;
    o.founders = o.ranks = o.regions = o.slow_links = o.old = o.diverge = 0;
    o.weight_transfer = o.weight_member = o.weight_era = 0;
    o.stream_clients = o.znode_clients = o.consul_clients = o.lockers = 0;
    o.heartbeat_ns = 100 * MS;
    o.election_ns = 1000 * MS;
    o.lease_ns = 100 * MS;
    o.delay_ns = MS / 5;
    o.disk_ns = MS;
    o.safety_ns = 20000 * MS;
    o.think_ns = 300 * MS;
    o.timeout_ns = 5000 * MS;
    return o;
}

/* In a star, the leadership should move to the member that reaches the others. */
static uint64_t changes_of(const struct sim_result *result)
{
    return result->oracle_counts.leader_changes - result->oracle_counts.star_leader_changes;
}

static uint64_t leader_changes(struct sim_options options, uint32_t adaptive)
{
    struct sim_result result;
    options.adaptive = adaptive;
    sim_run(&options, &result);
    if (result.failed)
        fail_msg("%s: %s", result.oracle, result.violation);
    return changes_of(&result);
}

static void compare(void (*add_fault)(struct sim_options *))
{
    uint64_t adaptive = 0;
    uint64_t fixed = 0;
    for (uint32_t e = 0; engines_all[e] != NULL; e++) {
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
            struct sim_options options = calm(engines_all[e]->id, seed);
            add_fault(&options);
            adaptive += leader_changes(options, 7);
            fixed += leader_changes(options, 0);
        }
    }
    assert_in_range(adaptive, 1, fixed);
}

static void add_regions(struct sim_options *o)
{
    o->regions = 3;
}

static void add_jitter(struct sim_options *o)
{
    o->delay_ns = 20 * MS;
}

static void add_loss(struct sim_options *o)
{
    o->loss = SIM_MILLION / 100;
}

/* A slow disk takes 2 s for a sync, on average. */
static void add_disk_stalls(struct sim_options *o)
{
    o->disk_ns = 20 * MS;
    o->disk_slow = 5000;
}

static void add_slow_links(struct sim_options *o)
{
    o->slow_links = 7;
    o->bandwidth = 100000;
    o->stall_ns = 0;
}

static void harmless_faults_cause_no_further_elections(void **state)
{
    (void)state;
    compare(add_regions);
    compare(add_jitter);
    compare(add_loss);
    compare(add_disk_stalls);
    compare(add_slow_links);
}

/* Members take up to 8 s for some entries, each a different time. Runs that raise the cluster
 * version are left out, because a reconfiguration starts a new term. */
static void slow_applies_cause_no_election(void **state)
{
    (void)state;
    for (uint32_t e = 0; engines_all[e] != NULL; e++) {
        uint64_t applies = 0;
        for (uint64_t seed = 1; seed <= 18; seed++) {
            struct sim_result result;
            struct sim_options options = calm(engines_all[e]->id, seed);
            options.adaptive = seed % 2 == 0 ? 0 : 31;
            options.members = seed % 3 == 0 ? 5 : 3;
            options.safety_ns = 60000 * MS;
            options.slow_apply_ns = 8000 * MS;
            sim_run(&options, &result);
            if (result.failed)
                fail_msg("%s: %s", result.oracle, result.violation);
            if (result.eras > 2)
                continue;
            applies += result.faults;
            /* The revocation of a Mencius owner counts too, although the leader stays. */
            uint64_t changes = changes_of(&result);
            uint64_t revocations = engines_all[e] == &engine_mencius;
            options.slow_apply_ns = 0; /* the first election may be contested in any case */
            if (changes > 1 + revocations &&
                changes > leader_changes(options, options.adaptive) + revocations)
                fail_msg("%s, seed %d: the leader changed", engines_all[e]->name, (int)seed);
        }
        assert_true(applies >= 50);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(harmless_faults_cause_no_further_elections),
        cmocka_unit_test(slow_applies_cause_no_election),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
