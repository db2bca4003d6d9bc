/* When a member seals its log, and what harmless damage to the logs of all members costs. */
#include "replica/support_cluster.h"
#include "test.h"

#include "replica/internal.h"
#include "replica/recovery/recovery.h"
#include "sim/internal.h"

static struct journal *log_of(struct cluster *c, uint32_t member)
{
    return cluster_replica(c, member)->journal;
}

static struct sim_member *machine_of(struct cluster *c, uint32_t member)
{
    return container_of(cluster_replica(c, member)->world, struct sim_member, world);
}

/* True if sealing has nothing to add. */
static bool is_sealed(struct journal *journal)
{
    uint64_t last = journal_last(journal);
    journal_seal(journal);
    return journal_durable(journal) == last && journal_last(journal) == last;
}

static void put_some(struct cluster *c, uint32_t count)
{
    assert_true(cluster_run_until_leader(c, 20 * SECOND) >= 0);
    uint64_t before = cluster_acknowledged(c);
    for (uint32_t i = 0; i < count; i++) {
        cluster_put(c, 0);
        assert_true(cluster_run_until_quiet(c, 10 * SECOND));
    }
    assert_int_equal(cluster_acknowledged(c), before + count);
}

static void expect_one_seal(struct cluster *c, uint32_t members)
{
    uint64_t last[3];
    cluster_run(c, 10 * SECOND);
    for (uint32_t i = 0; i < members; i++) {
        last[i] = journal_last(log_of(c, i));
        assert_true(is_sealed(log_of(c, i)));
    }
    cluster_run(c, 30 * SECOND);
    for (uint32_t i = 0; i < members; i++)
        assert_int_equal(journal_last(log_of(c, i)), last[i]);
}

static void an_idle_member_seals_its_log_once(void **state)
{
    (void)state;
    for (uint32_t members = 1; members <= 3; members += 2) {
        struct cluster *c = cluster_new(1, members);
        put_some(c, 5);
        expect_one_seal(c, members);
        put_some(c, 1);
        cluster_crash(c, 0, true);
        cluster_restart(c, 0);
        expect_one_seal(c, members);
        assert_null(cluster_violation(c));
        cluster_free(c);
    }
}

static void no_message_waits_for_a_seal(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    cluster_run(c, 10 * SECOND);
    struct replica *r = cluster_replica(c, 0);
    uint64_t lsn = replica_record(r, RECORD_CHECKPOINT - 1, BYTES_EMPTY, NULL);
    cluster_run(c, SECOND / 2);
    cluster_hold_log(c, 0, true);
    cluster_run(c, SECOND);
    assert_int_equal(journal_durable(r->journal), lsn);
    assert_true(journal_last(r->journal) > lsn);
    gate_send(r, MESSAGE_ENGINE, 2, BYTES_EMPTY, NULL);
    assert_true(list_empty(&r->gate));
    assert_true(r->claimed <= lsn);
    cluster_free(c);
}

/* The leader sends an entry while its own record of it is pending behind the seal. */
static void no_peer_remembers_a_seal(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    put_some(c, 1);
    expect_one_seal(c, 3);
    uint32_t leader = (uint32_t)cluster_run_until_leader(c, SECOND);
    struct replica *r = cluster_replica(c, leader);
    cluster_hold_log(c, leader, true);
    cluster_put(c, leader);
    cluster_run(c, SECOND / 4);
    assert_true(r->claimed > journal_durable(r->journal));
    uint64_t remembered = metadata_of(cluster_replica(c, (leader + 1) % 3), r->self).log;
    assert_in_range(remembered, 1, journal_high_water(r->journal));
    cluster_free(c);
}

static void a_stop_seals_the_log_and_ends_on_a_full_disk(void **state)
{
    (void)state;
    for (int full = 0; full < 2; full++) {
        struct cluster *c = cluster_new(1, 1);
        put_some(c, 5);
        struct sim_member *m = machine_of(c, 0);
        uint64_t last = journal_last(log_of(c, 0));
        cluster_copy_on_write(c, 0);
        cluster_fill_disk(c, 0, full != 0);
        member_stop(m);
        assert_int_equal(m->state, MEMBER_DRAINING);
        assert_true(journal_last(m->replica->journal) > last);
        for (int i = 0; i < 1000 && m->state == MEMBER_DRAINING; i++)
            cluster_run(c, MILLISECOND / 10);
        assert_int_not_equal(m->state, MEMBER_DRAINING);
        assert_null(cluster_violation(c));
        cluster_free(c);
    }
}

static void harmless_damage_on_all_members_costs_no_vote(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        uint32_t members = seed % 3 == 0 ? 1 : 3;
        cluster_use_engine(seed % 2 == 0 ? &engine_raft : &engine_multipaxos);
        struct cluster *c = cluster_new_with(seed, members, 20, 0);
        put_some(c, 50);
        for (uint32_t i = 0; i < members; i++)
            damage_replaced_records(machine_of(c, i));
        for (uint32_t i = 0; i < members; i++)
            cluster_restart(c, i);
        cluster_run(c, 5 * SECOND);
        put_some(c, 30);
        for (uint32_t i = 0; i < members; i++)
            assert_true(cluster_votes(c, i));
        cluster_run(c, SECOND);
        cluster_check_end(c);
        assert_null(cluster_violation(c));
        cluster_free(c);
    }
}

/* As after an upgrade from a release that writes none. */
static void a_snapshot_without_a_checkpoint_gets_one_after_a_restart(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_with(1, 1, 20, 0);
    assert_true(cluster_run_until_leader(c, 20 * SECOND) >= 0);
    while (cluster_replica(c, 0)->snapshot.slot == 0) {
        if (cluster_run_until_quiet(c, 0))
            cluster_put(c, 0);
        cluster_run(c, MILLISECOND / 50);
    }
    assert_int_equal(journal_checkpoint_slot(log_of(c, 0)), 0);
    cluster_crash(c, 0, true);
    cluster_restart(c, 0);
    cluster_run(c, 5 * SECOND);
    assert_int_equal(journal_checkpoint_slot(log_of(c, 0)), cluster_replica(c, 0)->snapshot.slot);
    assert_null(cluster_violation(c));
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_idle_member_seals_its_log_once),
        cmocka_unit_test(no_message_waits_for_a_seal),
        cmocka_unit_test(no_peer_remembers_a_seal),
        cmocka_unit_test(a_stop_seals_the_log_and_ends_on_a_full_disk),
        cmocka_unit_test(harmless_damage_on_all_members_costs_no_vote),
        cmocka_unit_test(a_snapshot_without_a_checkpoint_gets_one_after_a_restart),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
