/* A leader that another member clearly outdoes is replaced, once. Load, distance and faults that
 * all members share replace no leader. */
#include "replica/health/health.h"
#include "replica/loop/loop.h"
#include "replica/membership/membership.h"
#include "replica/recovery/state.h"
#include "replica/support_cluster.h"
#include "sim/internal.h"
#include "test.h"

struct scene {
    struct cluster *c;
    struct sim *sim;
    uint32_t first; /* the leader at the start */
    uint32_t next;  /* and the two others */
    uint32_t last;
    uint32_t leader;
    uint32_t changes;
    uint32_t busy; /* the members whose clients use half of a CPU, a bit each */
};

static struct scene begin_in(struct cluster *c)
{
    struct scene s = {.c = c};
    cluster_run(c, 3 * SECONDS);
    s.first = s.leader = (uint32_t)cluster_run_until_leader(c, 10 * SECONDS);
    s.next = (s.first + 1) % 3;
    s.last = (s.first + 2) % 3;
    s.sim = container_of(cluster_replica(c, 0)->world, struct sim_member, world)->sim;
    return s;
}

static struct scene begin(uint64_t seed)
{
    return begin_in(cluster_new(seed, 3));
}

static void finish(struct scene *s)
{
    assert_null(cluster_violation(s->c));
    cluster_free(s->c);
}

static void sicken(struct scene *s, uint32_t member, enum sickness sickness, uint64_t severity)
{
    s->sim->members[member].sickness = sickness;
    s->sim->members[member].severity = severity;
}

/* Writes twice a second through `via`, and counts the leaders that it follows. */
static void run(struct scene *s, uint32_t via, uint32_t seconds)
{
    for (uint32_t tick = 0; tick < 10 * seconds; tick++) {
        if (tick % 5 == 0)
            cluster_put(s->c, via);
        cluster_run(s->c, 100 * MS);
        for (uint32_t i = 0; i < 3; i++)
            s->sim->members[i].cpu_ns += (s->busy >> i & 1) * 50 * MS;
        uint16_t node = cluster_replica(s->c, via)->leader;
        if (node != NODE_NONE && node != s->leader + 1) {
            s->leader = node - 1U;
            s->changes++;
        }
    }
}

static void assert_prompt(struct scene *s, uint32_t via)
{
    const struct replica_counts *counts = &cluster_replica(s->c, via)->counts;
    struct histogram before = counts->commit_ns;
    run(s, via, 2);
    assert_in_range(counts->commit_ns.count - before.count, 4, 8);
    assert_in_range(counts->commit_ns.sum - before.sum, 0, 200 * MS);
}

static void prefer_first(struct scene *s)
{
    cluster_change_rank(s->c, s->first, s->first, 5);
    cluster_run(s->c, 3 * SECONDS);
    assert_int_equal(cluster_run_until_leader(s->c, SECONDS), s->first);
}

static void a_leader_whose_disk_hangs_transfers_before_it_is_ignored(void **state)
{
    struct scene s = begin(13);
    (void)state;
    cluster_hang_disk(s.c, s.first);
    run(&s, s.last, 2);
    assert_int_equal(s.changes, 1);
    finish(&s);
}

/* The leader cannot record the new incarnation, so it has no quorum for a transfer. */
static void a_leader_whose_disk_hangs_is_replaced_after_a_follower_s_restart(void **state)
{
    struct scene s = begin(1);
    (void)state;
    cluster_crash(s.c, s.next, false);
    cluster_hang_disk(s.c, s.first);
    cluster_restart(s.c, s.next);
    run(&s, s.last, 5);
    assert_prompt(&s, s.last);
    assert_int_equal(s.changes, 1);
    finish(&s);
}

/* Its peers' log lengths are recorded every second, so some metadata is always not yet durable. */
static void a_member_whose_syncs_are_slow_still_answers_a_handshake(void **state)
{
    struct scene s = begin(14);
    (void)state;
    sicken(&s, s.last, SICK_SLOW_DISK, 1500 * MS);
    run(&s, s.first, 5);
    cluster_crash(s.c, s.next, false);
    cluster_restart(s.c, s.next);
    run(&s, s.first, 10);
    assert_int_equal(handshake_missing(cluster_replica(s.c, s.next)), 0);
    cluster_wipe(s.c, s.first); /* from now on, the slow member records each of its restarts */
    for (uint32_t i = 0; i < 20; i++) {
        uint32_t member = i == 3 ? s.next : s.first;
        cluster_crash(s.c, member, false);
        cluster_restart(s.c, member);
        cluster_run(s.c, 500 * MS);
    }
    assert_true(cluster_replica(s.c, s.next)->handshakes->of[s.last].ready);
    finish(&s);
}

/* Two of four do not hear the leader, and cannot elect another while the third follows it. After a
 * restart, one of them sends it only handshakes, over a link that is always in mid-message. */
static void a_leader_steps_down_although_bytes_arrive_from_a_peer_that_lost_it(void **state)
{
    struct scene s = begin_in(cluster_new(15, 4));
    uint32_t follower = (s.first + 1) % 4;
    uint32_t throttled = (s.first + 2) % 4;
    (void)state;
    sicken(&s, throttled, SICK_THROTTLED, 4000);
    cluster_cut(s.c, s.first, throttled, true);
    cluster_cut(s.c, s.first, (s.first + 3) % 4, true);
    history_recheck(cluster_replica(s.c, throttled), (member_set)1 << s.first);
    run(&s, follower, 15);
    assert_int_not_equal(s.leader, s.first);
    finish(&s);
}

static void the_member_that_reaches_all_leads_despite_its_rank(void **state)
{
    struct scene s = begin(2);
    (void)state;
    prefer_first(&s);
    cluster_cut(s.c, s.first, s.next, true);
    cluster_cut(s.c, s.next, s.first, true);
    run(&s, s.next, 5);
    assert_prompt(&s, s.next);
    run(&s, s.next, 100);
    assert_int_equal(s.leader, s.last);
    assert_int_equal(s.changes, 1);
    assert_int_equal(cluster_replica(s.c, s.last)->sick, 0);
    cluster_heal(s.c);
    run(&s, s.next, 20);
    assert_int_equal(s.leader, s.first);
    finish(&s);
}

static uint64_t overestimate(struct world *world, struct bytes entry)
{
    (void)world;
    (void)entry;
    return 40 * SECONDS;
}

/* The member that is cut off never applies them, so its silence stays excused. */
static void entries_that_only_look_slow_do_not_protect_a_leader(void **state)
{
    struct scene s = begin(15);
    (void)state;
    for (uint32_t i = 0; i < 3; i++)
        cluster_replica(s.c, i)->config.apply_allowance = overestimate;
    network_cut(s.sim, s.first, s.next, true); /* neither end notices at once */
    network_cut(s.sim, s.next, s.first, true);
    run(&s, s.last, 7);
    assert_int_equal(s.leader, s.last);
    finish(&s);
}

static void a_witness_that_alone_reaches_all_keeps_the_leadership(void **state)
{
    struct scene s = begin(11);
    (void)state;
    cluster_change_rank(s.c, s.first, s.last, 0);
    cluster_run(s.c, 3 * SECONDS);
    prefer_first(&s);
    cluster_cut(s.c, s.first, s.next, true);
    cluster_cut(s.c, s.next, s.first, true);
    run(&s, s.last, 60);
    assert_int_equal(s.leader, s.last);
    assert_int_equal(s.changes, 1);
    cluster_heal(s.c);
    run(&s, s.last, 15);
    assert_int_not_equal(s.leader, s.last);
    finish(&s);
}

static void members_with_different_timeouts_find_each_other_healthy(void **state)
{
    struct scene s = begin(12);
    (void)state;
    s.sim->options.election_ns = 8 * SECONDS;
    cluster_crash(s.c, s.next, false);
    cluster_restart(s.c, s.next);
    run(&s, s.last, 40);
    assert_int_equal(health_outdone(cluster_replica(s.c, s.last)), 0);
    finish(&s);
}

/* An adaptive timeout grows with the leader's delay, and here so much that the leader stays. */
static void a_passed_trial_is_repeated_in_time_after_the_timeout_has_grown(void **state)
{
    struct scene s = begin(3);
    struct replica *follower = cluster_replica(s.c, s.next);
    (void)state;
    sicken(&s, s.first, SICK_THROTTLED, 2000);
    for (uint32_t i = 0; i < 100 && probes_of(follower, s.next)->fast == 0; i++)
        cluster_run(s.c, 50 * MS);
    for (uint32_t i = 0; i < 3; i++) {
        struct replica *r = cluster_replica(s.c, i);
        r->election_ns = r->config.election_ns = 8 * SECONDS;
    }
    for (uint32_t i = 0; i < 20; i++) {
        run(&s, s.next, 1);
        assert_int_equal(s.changes, 0);
        assert_true(probes_fast(follower, s.next));
    }
    finish(&s);
}

static void a_leader_on_a_slow_link_is_replaced_and_named(void **state)
{
    struct scene s = begin(3);
    (void)state;
    cluster_set_value_size(s.c, 8000);
    sicken(&s, s.first, SICK_THROTTLED, 2000);
    run(&s, s.next, 10);
    assert_prompt(&s, s.next);
    run(&s, s.next, 30);
    assert_int_equal(s.changes, 1);
    assert_in_range(health_delay(cluster_replica(s.c, s.next), (uint16_t)(s.first + 1)), 100 * MS,
                    60 * SECONDS);
    assert_int_equal(health_delay(cluster_replica(s.c, s.next), (uint16_t)(s.last + 1)), 0);
    finish(&s);
}

/* The leader's backlog always holds an unapplied entry that looks slow. */
static void a_backlog_of_entries_that_look_slow_does_not_protect_a_leader(void **state)
{
    struct scene s = begin(3);
    (void)state;
    for (uint32_t i = 0; i < 3; i++)
        cluster_replica(s.c, i)->config.apply_allowance = overestimate;
    cluster_set_value_size(s.c, 1000);
    sicken(&s, s.first, SICK_THROTTLED, 4000);
    for (uint32_t tick = 0; tick < 200; tick++) {
        cluster_put(s.c, tick % 3);
        cluster_run(s.c, 100 * MS);
    }
    assert_int_not_equal(cluster_run_until_leader(s.c, 0), s.first);
    run(&s, s.next, 10);
    assert_prompt(&s, s.next);
    finish(&s);
}

/* The leader still has a prompt quorum. */
static void one_late_link_counts_like_a_cut(void **state)
{
    struct scene s = begin(14);
    (void)state;
    for (uint32_t i = 0; i < 20; i++) {
        s.sim->links[s.first][s.next].busy_until = cluster_now(s.c) + 2 * SECONDS;
        run(&s, s.last, 1);
    }
    assert_int_equal(s.changes, 1);
    finish(&s);
}

/* Under Mencius it owns slots, which every write waits for. */
static void a_follower_on_a_slow_link_does_not_slow_writes_for_long(void **state)
{
    struct scene s = begin(4);
    (void)state;
    sicken(&s, s.last, SICK_THROTTLED, 1000);
    run(&s, s.next, 20);
    assert_prompt(&s, s.next);
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void a_slow_owner_is_sick_although_it_alone_reaches_a_member(void **state)
{
    struct scene s = begin_in(cluster_new(16, 5));
    (void)state;
    sicken(&s, 3, SICK_SLOW_DISK, 800 * MS);
    for (uint32_t i = 0; i < 3; i++) {
        cluster_cut(s.c, i, 4, true);
        cluster_cut(s.c, 4, i, true);
    }
    run(&s, 0, 20);
    const struct replica *r = cluster_replica(s.c, 0);
    assert_int_equal(r->sick >> 3 & 1, r->ops->owner != NULL);
    finish(&s);
}

static void missed_entries_are_fetched_while_a_sick_peer_is_sending(void **state)
{
    struct scene s = begin_in(cluster_new(14, 5));
    (void)state;
    sicken(&s, 4, SICK_THROTTLED, 500);
    run(&s, s.first, 20);
    for (uint32_t round = 0; round < 5; round++) {
        cluster_cut(s.c, s.first, s.next, true);
        run(&s, s.first, 1);
        cluster_cut(s.c, s.first, s.next, false);
        run(&s, s.first, 3);
        assert_prompt(&s, s.next);
    }
    finish(&s);
}

/* The preferred member is well whenever it does not lead. */
static void a_leader_that_relapses_is_tried_less_and_less_often(void **state)
{
    struct scene s = begin(5);
    (void)state;
    prefer_first(&s);
    for (uint32_t second = 0; second < 600; second++) {
        sicken(&s, s.first, s.leader == s.first ? SICK_SLOW_DISK : SICK_NONE, 900 * MS);
        run(&s, s.next, 1);
    }
    assert_in_range(s.changes, 3, 11);
    finish(&s);
}

static void a_member_that_keeps_restarting_does_not_attract_the_leadership(void **state)
{
    struct scene s = begin_in(cluster_new(6, 5));
    uint32_t looping = (s.first + 1) % 5;
    uint32_t remote = (s.first + 2) % 5;
    (void)state;
    for (uint32_t round = 0; round < 15; round++) {
        cluster_crash(s.c, looping, false);
        cluster_restart(s.c, looping);
        run(&s, s.first, 4);
        for (uint32_t i = 0; i < 5 && round == 1; i++) {
            if (i != looping && i != remote)
                cluster_cut(s.c, i, remote, true);
        }
    }
    assert_int_equal(s.changes, 0);
    assert_in_range(probes_restarts(cluster_replica(s.c, s.first), looping), RESTART_LOOP, 15);
    run(&s, s.first, 15);
    assert_int_equal(probes_restarts(cluster_replica(s.c, s.first), looping), 0);
    assert_int_equal(s.leader, looping);
    finish(&s);
}

static void stall_leader(struct scene *s, uint32_t seconds)
{
    for (uint32_t i = 0; i < 2 * seconds; i++) {
        cluster_pause(s->c, s->first, true);
        cluster_run(s->c, 490 * MS);
        s->sim->members[s->first].cpu_ns += (s->busy >> s->first & 1) * 490 * MS;
        cluster_pause(s->c, s->first, false);
        cluster_run(s->c, 10 * MS);
    }
    run(s, s->next, 1);
}

static void a_slow_leader_is_replaced_unless_its_clients_are_the_reason(void **state)
{
    struct scene s = begin(7);
    (void)state;
    s.busy = 1U << s.first;
    stall_leader(&s, 30);
    assert_int_equal(s.changes, 0);
    assert_false(probes_starved(cluster_replica(s.c, s.first)));
    s.busy = 0;
    stall_leader(&s, 20);
    assert_int_equal(s.changes, 1);
    assert_true(probes_starved(cluster_replica(s.c, s.first)));
    finish(&s);
}

/* Writes some MB a second, which is more than may wait for a slow disk. */
static void run_large(struct scene *s, uint32_t via, uint32_t seconds)
{
    cluster_set_value_size(s->c, 100000);
    for (uint32_t tick = 0; tick < 50 * seconds; tick++) {
        cluster_put(s->c, via);
        cluster_run(s->c, 20 * MS);
    }
    cluster_set_value_size(s->c, 0);
    run(s, via, 1);
}

/* The disk is fast enough that even a wait for two syncs counts as a short stall. */
static void a_leader_whose_disk_throttles_large_writes_is_replaced(void **state)
{
    struct scene s = begin(16);
    (void)state;
    sicken(&s, s.first, SICK_SLOW_DISK, 120 * MS);
    run(&s, s.next, 10);
    assert_int_equal(s.changes, 0);
    run_large(&s, s.next, 8);
    /* Under Mencius, the others write no faster than the slow member. */
    assert_int_equal(s.changes, cluster_replica(s.c, s.next)->ops->owner == NULL);
    finish(&s);
}

static void a_throttled_leader_stays_if_the_other_disks_are_little_faster(void **state)
{
    struct scene s = begin(18);
    (void)state;
    for (uint32_t i = 0; i < 3; i++)
        sicken(&s, i, SICK_SLOW_DISK, (i == s.first ? 120 : 80) * MS);
    run_large(&s, s.next, 10);
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void a_throttled_leader_stays_if_the_quorum_needs_it(void **state)
{
    struct scene s = begin(17);
    (void)state;
    cluster_crash(s.c, s.last, false);
    sicken(&s, s.first, SICK_SLOW_DISK, 240 * MS);
    run_large(&s, s.next, 8);
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void disks_that_are_all_slow_change_no_leader(void **state)
{
    struct scene s = begin(8);
    (void)state;
    for (uint32_t i = 0; i < 3; i++)
        sicken(&s, i, SICK_SLOW_DISK, (350 + 140 * i) * MS);
    for (uint32_t second = 0; second < 60; second++) {
        run(&s, s.next, 1);
        assert_int_equal(cluster_replica(s.c, s.next)->sick, 0);
    }
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void links_that_are_all_overloaded_change_no_leader(void **state)
{
    struct scene s = begin(10);
    (void)state;
    cluster_set_value_size(s.c, 40000);
    for (uint32_t i = 0; i < 3; i++)
        sicken(&s, i, SICK_THROTTLED, 30000);
    run(&s, s.first, 20);
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void a_distant_leader_stays(void **state)
{
    static const char *const regions[] = {"tokyo", "dublin", "frankfurt"};
    struct scene s = begin_in(cluster_new_far(regions, 3, 3, 0, 0));
    (void)state;
    run(&s, 1, 60);
    assert_int_equal(s.leader, 0);
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void jitter_below_the_distance_of_a_voter_is_no_sickness(void **state)
{
    static const char *const regions[] = {"dublin", "dublin", "tokyo"};
    struct scene s = begin_in(cluster_new_far(regions, 3, 3, 0, 0));
    (void)state;
    s.sim->options.delay_ns = 15 * MS;
    run(&s, 1, 60);
    assert_int_equal(health_outdone(cluster_replica(s.c, 0)), 0);
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void a_malformed_probe_is_dropped(void **state)
{
    static const uint8_t probe[] = {1, 9, 0xe8, 7, 0,    2,    99,   0, 3,
                                    5, 1, 0,    3, 0xff, 0xff, 0x7f, 42};
    struct scene s = begin(9);
    struct replica *r = cluster_replica(s.c, 0);
    struct message message = {.kind = MESSAGE_REPORT, .echo = UINT64_MAX, .id = UINT64_MAX};
    (void)state;
    for (size_t size = 0; size <= sizeof probe; size++) {
        probes_on_message(r, 1, &message, bytes_of(probe, size));
        assert_int_equal(probes_of(r, 1)->disk_wait_ns == MS, size >= sizeof probe - 1);
    }
    run(&s, 0, 5);
    assert_int_equal(s.changes, 0);
    finish(&s);
}

static void late_answers_during_a_slow_apply_do_not_replace_the_leader(void **state)
{
    struct scene s = begin(3);
    (void)state;
    for (uint32_t i = 0; i < 3; i++) {
        struct replica *r = cluster_replica(s.c, i);
        r->loop->slow.applying_ns = 6500 * MS; /* excuses late answers for 15 seconds */
        slow_after_step(r);
    }
    sicken(&s, s.first, SICK_SLOW_DISK, 900 * MS);
    run(&s, s.next, 15);
    assert_int_equal(s.changes, 0);
    run(&s, s.next, 15);
    assert_int_equal(s.changes, 1);
    finish(&s);
}

static void steady_slow_applies_do_not_protect_a_leader_for_ever(void **state)
{
    struct scene s = begin(3);
    (void)state;
    cluster_set_value_size(s.c, 8000);
    sicken(&s, s.first, SICK_THROTTLED, 2000);
    for (uint32_t second = 0; second < 180 && s.changes == 0; second++) {
        for (uint32_t i = 0; i < 3; i++)
            health_on_slow_apply(cluster_replica(s.c, i), 2 * SECONDS);
        run(&s, s.next, 1);
    }
    assert_int_equal(s.changes, 1);
    finish(&s);
}

/* Both ends of a cut link are outdone before they lead. If the one that is elected were ignored
 * while its read lease delays its transfer, the other would win the next election, and so on. */
static void a_new_leader_that_reaches_fewer_members_gets_time_to_transfer(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(5, 3);
    cluster_set_lease(c, 900 * MS);
    for (uint32_t i = 0; i < 3; i++)
        cluster_begin_without(c, i, 0); /* again, with that lease */
    struct scene s = begin_in(c);
    cluster_cut(c, s.last, s.next, true);
    run(&s, s.first, 10);
    cluster_transfer(c, s.first, s.next);
    for (uint32_t tick = 0; tick < 500; tick++) {
        cluster_read(c, s.first); /* which renews the lease */
        cluster_run(c, 10 * MS);
        assert_false(handover_ignores(cluster_replica(c, s.first), (int)s.next));
    }
    assert_int_equal(cluster_run_until_leader(c, 0), s.first);
    finish(&s);
}

/* The leader hears all members, but two do not hear it. One of those has the next highest rank. The
 * transfer must succeed before the others have to ignore the leader, which they cannot always do.
 */
static void a_leader_transfers_only_to_a_member_that_hears_it(void **state)
{
    struct scene s = begin_in(cluster_new(2, 5));
    uint32_t deaf = (s.first + 1) % 5;
    uint32_t also_deaf = (s.first + 2) % 5;
    (void)state;
    prefer_first(&s);
    cluster_change_rank(s.c, s.first, deaf, 4);
    cluster_run(s.c, SECONDS);
    cluster_cut(s.c, s.first, deaf, true);
    cluster_cut(s.c, s.first, also_deaf, true);
    cluster_cut(s.c, (s.first + 3) % 5, (s.first + 4) % 5, true); /* all four reach equally many */
    cluster_run(s.c, 2500 * MS);
    uint16_t at_shutdown = handover_successor(cluster_replica(s.c, s.first));
    assert_int_not_equal(at_shutdown, deaf + 1);
    assert_int_not_equal(at_shutdown, also_deaf + 1);
    for (uint32_t tick = 0; tick < 800; tick++) {
        cluster_run(s.c, 10 * MS);
        for (uint32_t i = 0; i < 5; i++)
            assert_false(handover_ignores(cluster_replica(s.c, i), (int)s.first));
    }
    assert_prompt(&s, deaf);
    assert_prompt(&s, also_deaf);
    finish(&s);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_whose_disk_hangs_transfers_before_it_is_ignored),
        cmocka_unit_test(a_leader_whose_disk_hangs_is_replaced_after_a_follower_s_restart),
        cmocka_unit_test(a_member_whose_syncs_are_slow_still_answers_a_handshake),
        cmocka_unit_test(a_leader_steps_down_although_bytes_arrive_from_a_peer_that_lost_it),
        cmocka_unit_test(the_member_that_reaches_all_leads_despite_its_rank),
        cmocka_unit_test(entries_that_only_look_slow_do_not_protect_a_leader),
        cmocka_unit_test(a_witness_that_alone_reaches_all_keeps_the_leadership),
        cmocka_unit_test(members_with_different_timeouts_find_each_other_healthy),
        cmocka_unit_test(a_passed_trial_is_repeated_in_time_after_the_timeout_has_grown),
        cmocka_unit_test(a_leader_on_a_slow_link_is_replaced_and_named),
        cmocka_unit_test(a_backlog_of_entries_that_look_slow_does_not_protect_a_leader),
        cmocka_unit_test(one_late_link_counts_like_a_cut),
        cmocka_unit_test(a_follower_on_a_slow_link_does_not_slow_writes_for_long),
        cmocka_unit_test(a_slow_owner_is_sick_although_it_alone_reaches_a_member),
        cmocka_unit_test(missed_entries_are_fetched_while_a_sick_peer_is_sending),
        cmocka_unit_test(a_leader_that_relapses_is_tried_less_and_less_often),
        cmocka_unit_test(a_member_that_keeps_restarting_does_not_attract_the_leadership),
        cmocka_unit_test(a_slow_leader_is_replaced_unless_its_clients_are_the_reason),
        cmocka_unit_test(a_leader_whose_disk_throttles_large_writes_is_replaced),
        cmocka_unit_test(a_throttled_leader_stays_if_the_other_disks_are_little_faster),
        cmocka_unit_test(a_throttled_leader_stays_if_the_quorum_needs_it),
        cmocka_unit_test(disks_that_are_all_slow_change_no_leader),
        cmocka_unit_test(links_that_are_all_overloaded_change_no_leader),
        cmocka_unit_test(a_new_leader_that_reaches_fewer_members_gets_time_to_transfer),
        cmocka_unit_test(a_leader_transfers_only_to_a_member_that_hears_it),
        cmocka_unit_test(a_distant_leader_stays),
        cmocka_unit_test(jitter_below_the_distance_of_a_voter_is_no_sickness),
        cmocka_unit_test(a_malformed_probe_is_dropped),
        cmocka_unit_test(late_answers_during_a_slow_apply_do_not_replace_the_leader),
        cmocka_unit_test(steady_slow_applies_do_not_protect_a_leader_for_ever),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
