/* A member whose state differs from the majority's harms nobody, even if it was their leader. */
#include "machine/state.h"
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "test.h"

static struct replica_status status_of(struct cluster *c, uint32_t member)
{
    struct replica_status status;
    replica_status(cluster_replica(c, member), &status);
    return status;
}

static int64_t renewed_ttl;

static void on_renewed(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    renewed_ttl = status == STATUS_OK ? LEASE_RESULT(result)->ttl : 0;
}

static void diverge(struct cluster *c, uint32_t bad, uint32_t via)
{
    cluster_without(c, "digest");
    cluster_replica(c, bad)->machine->digest ^= 1;
    for (uint32_t i = 0; i < 2000 && !status_of(c, bad).diverged; i++) {
        cluster_put(c, via);
        cluster_run(c, 20 * MILLISECOND);
    }
    assert_true(status_of(c, bad).diverged);
}

static void leases_outlive_a_diverged_leader(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    uint32_t bad = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    uint32_t sound = (bad + 1) % 3;
    struct replica *r = cluster_replica(c, sound);
    diverge(c, bad, sound);
    cluster_grant(c, sound);
    struct request renewal;
    for (uint32_t i = 0; i < 60; i++) {
        renewed_ttl = 0;
        request_init(&renewal, on_renewed);
        lease_renew(r, &renewal, 1);
        cluster_run(c, SECOND / 2);
        replica_cancel(&renewal);
    }
    assert_true(renewed_ttl > 0);
    assert_false(status_of(c, bad).leading || status_of(c, bad).votes);
    assert_int_equal(replica_serving(cluster_replica(c, bad)), STATUS_CORRUPT);
    assert_true(status_of(c, bad).leaderless_ns > 0); /* by which fronts send watchers away */
    uint32_t count;
    const struct alarm *alarms = machine_alarms(r->machine, &count);
    assert_int_equal(count, 1);
    assert_int_equal(alarms[0].member, status_of(c, bad).member);
    assert_null(cluster_violation(c));
    cluster_free(c);
}

static void who_lags_gets_a_sound_snapshot(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_with(2, 5, 20, 0);
    uint32_t bad = (uint32_t)cluster_run_until_leader(c, 10 * SECOND);
    uint32_t sound = (bad + 1) % 5;
    uint32_t late = (bad + 2) % 5;
    cluster_run(c, SECOND);
    cluster_crash(c, late, false);
    cluster_set_value_size(c, 8000);
    while (cluster_slot(c, sound) < 300) { /* more than engines keep in memory */
        cluster_put(c, sound);
        cluster_run(c, 20 * MILLISECOND);
    }
    diverge(c, bad, sound);
    cluster_restart(c, late);
    cluster_run(c, 20 * SECOND);
    assert_true(status_of(c, late).counts.snapshot_fetch_ns.count > 0);
    assert_int_equal(machine_digest(cluster_replica(c, late)->machine),
                     machine_digest(cluster_replica(c, sound)->machine));
    assert_null(cluster_violation(c));
    cluster_free(c);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leases_outlive_a_diverged_leader),
        cmocka_unit_test(who_lags_gets_a_sound_snapshot),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
