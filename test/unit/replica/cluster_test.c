/* Whole replicas under faults, a case each; `synod sim` has the random ones. SYNOD_TEST_ENGINE
 * names one engine, SYNOD_TEST_LOG=1 shows what the members do. */
#include "base/support_effort.h"
#include "replica/catchup/catchup.h"
#include "replica/storage/storage.h"
#include "replica/support_cluster.h"
#include "test.h"

#include "store/store_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MS UINT64_C(1000000)
#define SEC SECOND

static void check(struct cluster *c, uint64_t seed)
{
    if (cluster_violation(c) != NULL)
        fail_msg("seed %llu: %s", (unsigned long long)seed, cluster_violation(c));
}

/* Where everybody stands, for a failure's report. */
static void describe(struct cluster *c, uint32_t members)
{
    for (uint32_t i = 0; i < members; i++) {
        struct replica_status s;
        if (!cluster_alive(c, i))
            continue;
        replica_status(cluster_replica(c, i), &s);
        print_message("m%u: term %llu leader %llx%s proposed %llu chosen %llu applied %llu "
                      "snapshot %llu pending %llu%s\n",
                      i + 1, (unsigned long long)s.term, (unsigned long long)s.leader,
                      s.leading ? " (leading)" : "", (unsigned long long)s.slot_proposed,
                      (unsigned long long)s.slot_chosen, (unsigned long long)s.slot_applied,
                      (unsigned long long)s.snapshot_slot, (unsigned long long)s.proposals_pending,
                      s.diverged ? " DIVERGED" : "");
    }
}

/* Settles a healed cluster with everybody alive, and compares all members. */
static void settle(struct cluster *c, uint32_t members, uint64_t seed)
{
    cluster_heal(c);
    cluster_run(c, SEC / 2); /* what a disk has failed is reported, and its member ends */
    for (uint32_t i = 0; i < members; i++)
        cluster_restart(c, i);
    check(c, seed);
    if (cluster_run_until_leader(c, 20 * SEC) < 0)
        fail_msg("seed %llu: no leader after healing", (unsigned long long)seed);
    if (!cluster_run_until_quiet(c, 20 * SEC))
        fail_msg("seed %llu: clients still wait after healing", (unsigned long long)seed);
    cluster_run(c, SEC); /* what comes inside a snapshot has no result */
    uint64_t before = cluster_acknowledged(c);
    for (uint32_t i = 0; i < members; i++)
        cluster_put(c, i);
    cluster_run_until_quiet(c, 10 * SEC);
    check(c, seed);
    if (cluster_acknowledged(c) != before + members) {
        describe(c, members);
        fail_msg("seed %llu: no progress after healing", (unsigned long long)seed);
    }
    cluster_run(c, 8 * SEC); /* every lease runs out */
    cluster_check_end(c);
    check(c, seed);
}

static void a_member_that_missed_the_log_catches_up_from_a_snapshot(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_with(7, 3, 50, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_crash(c, 2, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    for (int i = 0; i < 600; i++) {
        cluster_put(c, (uint32_t)i % 2);
        cluster_run(c, 5 * MS);
    }
    settle(c, 3, 7);
    cluster_free(c);
}

/* Writes slot by slot, through members that live. */
static void write_slots(struct cluster *c, uint32_t member, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        cluster_put(c, member);
        cluster_run(c, 5 * MS);
    }
}

/* Five members, of which one led while it was cut off, and so accepted what was never chosen; then
 * it was given a snapshot. Another one was dead meanwhile. */
static struct cluster *cluster_with_stale_log(uint64_t seed, uint32_t *ret_stale,
                                              uint32_t *ret_dead)
{
    struct cluster *c = cluster_new_with(seed, 5, 40, 0);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    uint32_t stale = (uint32_t)leader;
    uint32_t dead = (stale + 1) % 5;
    uint32_t writer = (stale + 2) % 5;
    write_slots(c, stale, 60);
    cluster_crash(c, dead, false);
    for (uint32_t i = 0; i < 5; i++) {
        cluster_cut(c, stale, i, true);
        cluster_cut(c, i, stale, true);
    }
    for (uint32_t i = 0; i < 8; i++) {
        cluster_put(c, stale); /* in a slot that the others will fill with something else */
        cluster_run(c, MS);
    }
    cluster_run(c, 4 * SEC);
    cluster_set_value_size(c, 8000); /* so that the log of the others is trimmed */
    write_slots(c, writer, 400);
    cluster_set_value_size(c, 0);
    cluster_run(c, 10 * SEC);
    cluster_heal(c);
    cluster_run(c, 5 * SEC);
    check(c, seed);
    assert_true(cluster_slot(c, stale) == cluster_slot(c, writer));
    *ret_stale = stale;
    *ret_dead = dead;
    return c;
}

static void what_was_accepted_below_a_received_snapshot_is_not_handed_out(void **state)
{
    (void)state;
    uint32_t stale, dead;
    struct cluster *c = cluster_with_stale_log(19, &stale, &dead);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    if ((uint32_t)leader != stale)
        cluster_transfer(c, (uint32_t)leader, stale);
    cluster_run(c, 2 * SEC);
    assert_int_equal(cluster_run_until_leader(c, SEC), (int)stale);
    cluster_restart(c, dead); /* it asks the leader first */
    cluster_run(c, 5 * SEC);
    check(c, 19);
    assert_true(cluster_slot(c, dead) == cluster_slot(c, stale));
    settle(c, 5, 19);
    cluster_free(c);
}

static void a_member_that_falls_back_to_an_older_snapshot_asks_for_the_rest(void **state)
{
    (void)state;
    uint32_t stale, dead;
    struct cluster *c = cluster_with_stale_log(23, &stale, &dead);
    cluster_crash(c, stale, false);
    assert_true(cluster_damage_snapshot(c, stale));
    cluster_restart(c, stale);
    cluster_run(c, 5 * SEC);
    check(c, 23);
    settle(c, 5, 23);
    cluster_free(c);
}

/* Bytes of a snapshot that a member has received and not written yet. */
static uint64_t unwritten(struct cluster *c, uint32_t member)
{
    return download_unwritten(cluster_replica(c, member));
}

/* The network is faster than this disk: what was received waits in memory, and must not grow with
 * the snapshot. */
static void a_snapshot_comes_no_faster_than_the_disk_takes_it(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_with(41, 3, 40, 0);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    uint32_t slow = ((uint32_t)leader + 1) % 3;
    cluster_crash(c, slow, false);
    cluster_set_value_size(c, 16000);
    write_slots(c, (uint32_t)leader, 800);
    cluster_set_value_size(c, 0);
    cluster_restart(c, slow);
    cluster_slow_disk(c, slow);
    uint64_t most = 0;
    for (int i = 0; i < 60000 && cluster_slot(c, slow) < 700; i++) {
        cluster_run(c, MS);
        uint64_t waits = unwritten(c, slow);
        most = waits > most ? waits : most;
    }
    assert_true(cluster_slot(c, slow) >= 700);
    assert_true(most > 0 && most <= 2u << 20); /* of some six MiB */
    settle(c, 3, 41);
    cluster_free(c);
}

static void a_disk_that_fails_under_a_snapshot_ends_the_transfer(void **state)
{
    (void)state;
    for (uint64_t seed = 51, end = seed + effort(4); seed < end; seed++) {
        struct cluster *c = cluster_new_with(seed, 3, 40, 0);
        int leader = cluster_run_until_leader(c, 10 * SEC);
        assert_true(leader >= 0);
        uint32_t slow = ((uint32_t)leader + 1) % 3;
        cluster_crash(c, slow, false);
        cluster_set_value_size(c, 16000);
        write_slots(c, (uint32_t)leader, 600);
        cluster_set_value_size(c, 0);
        cluster_restart(c, slow);
        cluster_slow_disk(c, slow);
        for (int i = 0; i < 20000 && unwritten(c, slow) <= 1u << 20; i++)
            cluster_run(c, MS);
        assert_true(unwritten(c, slow) > 1u << 20);
        cluster_break_disk(c, slow);
        cluster_run(c, 5 * SEC);
        settle(c, 3, seed);
        cluster_free(c);
    }
}

static void cut_off(struct cluster *c, uint32_t member, uint32_t members)
{
    for (uint32_t i = 0; i < members; i++) {
        cluster_cut(c, member, i, true);
        cluster_cut(c, i, member, true);
    }
}

/* What stands in the log of a member that led while it was cut off is replaced; until that is
 * durable, the old value is what would be found on its disk. */
static void what_is_not_durable_is_not_handed_out(void **state)
{
    (void)state;
    for (uint64_t seed = 1, seeds = effort(4); seed <= seeds; seed++) {
        struct cluster *c = cluster_new(seed, 3);
        int leader = cluster_run_until_leader(c, 10 * SEC);
        assert_true(leader >= 0);
        uint32_t stale = (uint32_t)leader;
        cluster_run(c, SEC);
        write_slots(c, stale, 5);
        cut_off(c, stale, 3);
        uint64_t slot = cluster_slot(c, stale) + 1;
        for (uint32_t i = 0; i < 8; i++) {
            cluster_put(c, stale);
            cluster_run(c, MS);
        }
        cluster_run(c, 4 * SEC);
        write_slots(c, (stale + 1) % 3, 20);
        cluster_heal(c);
        cluster_hold_log(c, stale, true);
        for (uint64_t i = 0; i < 2000; i++) {
            if (cluster_slot(c, stale) >= slot + i % 8)
                cluster_ask_log(c, (stale + 1) % 3, stale, slot + i % 8);
            cluster_run(c, MS);
        }
        settle(c, 3, seed);
        cluster_free(c);
    }
}

/* A member alone, which leads, with large values and a snapshot every so many slots. */
static struct cluster *alone_with_snapshots(uint64_t seed, uint64_t slots)
{
    struct cluster *c = cluster_new_with(seed, 1, slots, 0);
    assert_int_equal(cluster_run_until_leader(c, 10 * SEC), 0);
    cluster_run(c, SEC);
    cluster_set_value_size(c, 16000);
    return c;
}

static bool snapshot_under_way(struct cluster *c, uint32_t member)
{
    return snapshots_writer(cluster_replica(c, member)) != NULL;
}

static uint64_t segments_of(struct cluster *c, uint32_t member)
{
    struct replica_status status;
    replica_status(cluster_replica(c, member), &status);
    return status.journal.segments;
}

/* The incarnation and the engine's promises are written again behind a snapshot; as long as that is
 * on its way, the log before the snapshot is the only place where they stand. */
static void the_log_is_not_trimmed_before_what_must_outlive_it_is_durable(void **state)
{
    (void)state;
    struct cluster *c = alone_with_snapshots(43, 300);
    struct replica_status status = {0};
    while (status.snapshot_slot == 0 && cluster_now(c) < 100 * SEC) {
        uint64_t segments = segments_of(c, 0);
        cluster_put(c, 0);
        cluster_run(c, MS / 5);
        replica_status(cluster_replica(c, 0), &status);
        if (snapshot_under_way(c, 0)) {
            cluster_hold_log(c, 0, true);
            cluster_run(c, 2 * SEC);
            replica_status(cluster_replica(c, 0), &status);
            assert_true(status.snapshot_slot > 0);
            assert_true(segments > 2 && segments_of(c, 0) >= segments);
            cluster_hold_log(c, 0, false);
            cluster_run(c, SEC);
            assert_true(segments_of(c, 0) < segments);
        }
    }
    assert_true(status.snapshot_slot > 0);
    settle(c, 1, 43);
    cluster_free(c);
}

/* Nobody else shall notice much of it. 32 MiB a second, and more only if the log grows faster. */
static void a_snapshot_takes_its_time(void **state)
{
    (void)state;
    struct cluster *c = alone_with_snapshots(47, 600);
    while (!snapshot_under_way(c, 0) && cluster_now(c) < 100 * SEC) {
        cluster_put(c, 0);
        cluster_run(c, MS);
    }
    uint64_t began = cluster_now(c);
    while (snapshot_under_way(c, 0))
        cluster_run(c, MS);
    uint64_t size = cluster_replica(c, 0)->snapshot.size;
    assert_true(size > 1024 * 1024);
    uint64_t paced = size / (32 * 1024) * MS;
    assert_in_range(cluster_now(c) - began, paced * 8 / 10, paced * 5 / 2);
    settle(c, 1, 47);
    cluster_free(c);
}

/* While a snapshot is written, what was compacted cannot be given back. If the next snapshot is due
 * whenever one ends, the compaction must have its turn in between. */
static void a_compaction_gets_its_turn_between_snapshots(void **state)
{
    (void)state;
    struct cluster *c = alone_with_snapshots(59, 20);
    uint32_t snapshots = 0;
    uint32_t done = 0;
    uint64_t slot = 0;
    for (int i = 0; i < 3000; i++) {
        struct replica_status status;
        const struct store *store = machine_store(replica_machine(cluster_replica(c, 0)));
        cluster_put(c, 0);
        if (i % 100 == 50 && store->compaction.floor >= store->compacted) {
            done++;
            cluster_compact(c, 0);
        }
        cluster_run(c, MS);
        replica_status(cluster_replica(c, 0), &status);
        snapshots += status.snapshot_slot != slot;
        slot = status.snapshot_slot;
    }
    assert_true(snapshots > 10);
    assert_true(done > 10); /* each one begins when the one before was over */
    settle(c, 1, 59);
    cluster_free(c);
}

/* It leads as far as it knows, while another keeps the leases already: its word would be worth
 * nothing. The clients of the harness count on every renewal that they are told of. */
static void a_leader_that_is_cut_off_renews_no_lease(void **state)
{
    (void)state;
    for (uint64_t seed = 1, seeds = effort(8); seed <= seeds; seed++) {
        struct cluster *c = cluster_new(seed, 3);
        int leader = cluster_run_until_leader(c, 10 * SEC);
        assert_true(leader >= 0);
        cluster_run(c, SEC);
        cluster_grant(c, (uint32_t)leader);
        cluster_run(c, SEC / 2);
        cut_off(c, (uint32_t)leader, 3);
        cluster_run(c, SEC / 2);
        for (int i = 0; i < 4; i++) {
            cluster_touch_lease(c, (uint32_t)leader);
            cluster_run(c, 100 * MS);
        }
        cluster_run(c, 8 * SEC);
        settle(c, 3, seed);
        cluster_free(c);
    }
}

static void an_idle_member_sleeps_between_heartbeats(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(29, 3);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_grant(c, 0);
    cluster_run(c, 10 * SEC);
    uint64_t before = cluster_turns(c, 0) + cluster_turns(c, 1) + cluster_turns(c, 2);
    cluster_run(c, 10 * SEC);
    uint64_t ran = cluster_turns(c, 0) + cluster_turns(c, 1) + cluster_turns(c, 2) - before;
    /* A heartbeat every 100 ms and a probe every 250 ms: for its timer, and for each peer's. */
    assert_true(ran <= 3 * 3 * (110 + 40));
    cluster_free(c);
}

/* Whoever reads the metrics wants to know where the time goes: all of it, in the right place. */
static void the_stages_of_a_put_add_up(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(53, 3);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    for (uint32_t i = 0; i < 3; i++)
        cluster_slow_disk(c, i);
    cluster_run(c, SEC);
    struct replica_status before;
    struct replica_status after;
    replica_status(cluster_replica(c, (uint32_t)leader), &before);
    for (int i = 0; i < 5; i++) {
        cluster_put(c, (uint32_t)leader);
        cluster_run(c, 400 * MS);
    }
    replica_status(cluster_replica(c, (uint32_t)leader), &after);
    const struct replica_stages *stages = &after.counts.stages;
    assert_true(after.counts.batches >= before.counts.batches + 5);
    assert_int_equal(stages->queue_ns.count, after.counts.commit_ns.count);
    assert_int_equal(stages->agree_ns.count, after.counts.commit_ns.count);
    assert_int_equal(stages->apply_ns.count, after.counts.commit_ns.count);
    assert_int_equal(stages->queue_ns.sum + stages->agree_ns.sum + stages->apply_ns.sum,
                     after.counts.commit_ns.sum);
    uint64_t agree = stages->agree_ns.sum - before.counts.stages.agree_ns.sum;
    assert_true(agree >= 50 * MS);
    assert_true(agree >= 9 * (after.counts.commit_ns.sum - before.counts.commit_ns.sum) / 10);
    check(c, 53);
    cluster_free(c);
}

static void a_leader_whose_disk_hangs_hands_over(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(31, 3);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    cluster_run(c, SEC);
    cluster_hang_disk(c, (uint32_t)leader);
    write_slots(c, (uint32_t)leader, 400);
    cluster_run(c, 2 * SEC);
    struct replica_status status;
    replica_status(cluster_replica(c, (uint32_t)leader), &status);
    assert_false(status.leading);
    uint64_t before = cluster_acknowledged(c);
    for (uint32_t i = 0; i < 3; i++)
        cluster_put(c, i);
    cluster_run(c, SEC);
    assert_int_equal(cluster_acknowledged(c), before + 3);
    check(c, 31);
    cluster_free(c);
}

/* The others go on without this disk, and what waits for it must not grow for ever. */
static void what_waits_for_a_disk_that_hangs_is_bounded(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_with(37, 3, 300, 0);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    cluster_run(c, SEC);
    uint32_t slow = ((uint32_t)leader + 1) % 3;
    cluster_hang_disk(c, slow);
    cluster_set_value_size(c, 16000);
    for (int i = 0; i < 300; i++) {
        cluster_put(c, (uint32_t)leader);
        cluster_run(c, 10 * MS);
        assert_true(journal_pending_bytes(cluster_replica(c, slow)->journal) <=
                    CLUSTER_PENDING_BYTES + (64u << 10));
    }
    assert_true(cluster_acknowledged(c) * 8000 > 3 * CLUSTER_PENDING_BYTES);
    assert_true(journal_pending_bytes(cluster_replica(c, slow)->journal) > CLUSTER_PENDING_BYTES);
    cluster_set_value_size(c, 0);
    settle(c, 3, 37);
    cluster_free(c);
}

static void a_killed_leader_is_replaced_without_waiting_for_the_timeout(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(11, 3);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    cluster_run(c, SEC);
    uint64_t before = cluster_now(c);
    cluster_crash(c, (uint32_t)leader, false);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    assert_true(cluster_now(c) - before < 300 * MS); /* virtual time */
    settle(c, 3, 11);
    cluster_free(c);
}

static void a_silent_leader_is_replaced_and_serves_no_stale_read(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(13, 3);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    for (uint32_t i = 0; i < 3; i++)
        cluster_read(c, (uint32_t)leader);
    cluster_pause(c, (uint32_t)leader, true);
    uint64_t before = cluster_now(c);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    assert_true(cluster_now(c) - before < 2 * SEC);
    for (uint32_t i = 0; i < 3; i++)
        cluster_put(c, i);
    cluster_run(c, SEC);
    settle(c, 3, 13);
    cluster_free(c);
}

int main(void)
{
    const char *only = getenv("SYNOD_TEST_ENGINE");
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_killed_leader_is_replaced_without_waiting_for_the_timeout),
        cmocka_unit_test(a_silent_leader_is_replaced_and_serves_no_stale_read),
        cmocka_unit_test(a_member_that_missed_the_log_catches_up_from_a_snapshot),
        cmocka_unit_test(what_was_accepted_below_a_received_snapshot_is_not_handed_out),
        cmocka_unit_test(a_member_that_falls_back_to_an_older_snapshot_asks_for_the_rest),
        cmocka_unit_test(the_stages_of_a_put_add_up),
        cmocka_unit_test(a_leader_whose_disk_hangs_hands_over),
        cmocka_unit_test(what_waits_for_a_disk_that_hangs_is_bounded),
        cmocka_unit_test(what_is_not_durable_is_not_handed_out),
        cmocka_unit_test(the_log_is_not_trimmed_before_what_must_outlive_it_is_durable),
        cmocka_unit_test(a_snapshot_takes_its_time),
        cmocka_unit_test(a_compaction_gets_its_turn_between_snapshots),
        cmocka_unit_test(a_leader_that_is_cut_off_renews_no_lease),
        cmocka_unit_test(a_snapshot_comes_no_faster_than_the_disk_takes_it),
        cmocka_unit_test(a_disk_that_fails_under_a_snapshot_ends_the_transfer),
        cmocka_unit_test(an_idle_member_sleeps_between_heartbeats),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        const struct engine_ops *engine = engines_all[i];
        if (only != NULL && strcmp(only, engine->name) != 0)
            continue;
        cluster_use_engine(engine);
        failed += cmocka_run_group_tests_name(engine->name, tests, NULL, NULL);
    }
    return failed;
}
