/* With every engine, a member counts the entries that it has accepted but not applied. The status
 * relies on that when it names the member to recover from. */
#include "consensus/engine.h"
#include "replica/support_cluster.h"
#include "test.h"

static void entries_without_a_quorum_are_counted_also_after_a_restart(void **state)
{
    static const char *const engines[] = {"multipaxos", "raft", "zab", "mencius", "fastpaxos"};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(engines); i++) {
        cluster_use_engine(engine_by_name(engines[i]));
        struct cluster *c = cluster_new(7, 3);
        assert_true(cluster_run_until_leader(c, 10 * SECOND) >= 0);
        cluster_run(c, 3 * SECOND);
        uint32_t leader = (uint32_t)cluster_run_until_leader(c, SECOND);
        struct replica *replica = cluster_replica(c, leader);
        uint64_t applied = cluster_slot(c, leader);
        assert_int_equal(replica_unapplied(replica, &(uint64_t){0}), 0);
        cluster_pause(c, (leader + 1) % 3, true);
        cluster_pause(c, (leader + 2) % 3, true);
        cluster_put(c, leader);
        cluster_run(c, SECOND / 10);
        assert_true(replica_unapplied(replica, &(uint64_t){0}) > 0);
        cluster_crash(c, leader, false);
        cluster_restart(c, leader);
        cluster_run(c, SECOND);
        assert_true(cluster_slot(c, leader) +
                        replica_unapplied(cluster_replica(c, leader), &(uint64_t){0}) >
                    applied);
        cluster_free(c);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(entries_without_a_quorum_are_counted_also_after_a_restart),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
