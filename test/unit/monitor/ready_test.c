/* When a member's disk makes it unready. m1 judges itself. */
#include "monitor/ready.h"
#include "test.h"

static struct configuration configuration;
static struct view view;
static struct disk_peaks peaks;

static void begin(uint32_t count, uint32_t voters)
{
    configuration = (struct configuration){.count = count, .quorums = quorum_majority(voters)};
    view = (struct view){.configuration = &configuration};
    peaks = (struct disk_peaks){0};
    for (uint32_t i = 0; i < count; i++)
        view.members[i].reported = true;
}

/* The state after one more second. */
static enum disk_state with_waits(uint64_t m1_ms, uint64_t m2_ms, uint64_t m3_ms)
{
    view.members[0].report.disk_wait_ms = m1_ms;
    view.members[1].report.disk_wait_ms = m2_ms;
    view.members[2].report.disk_wait_ms = m3_ms;
    disk_peaks_sample(&peaks, &view);
    return disk_state_of(&peaks, &view);
}

static void a_disk_hangs_after_five_seconds_and_recovers_at_once(void **state)
{
    (void)state;
    begin(3, 3);
    assert_int_equal(with_waits(4999, 0, 0), DISK_STATE_USABLE);
    assert_int_equal(with_waits(5000, 0, 0), DISK_STATE_HUNG);
    assert_int_equal(with_waits(6000, 6000, 0), DISK_STATE_HUNG);
    assert_int_equal(with_waits(0, 7000, 0), DISK_STATE_USABLE);
}

static void slow_disks_stay_usable_although_their_syncs_drift_apart(void **state)
{
    (void)state;
    for (uint64_t sync_ms = 2000; sync_ms < 28000; sync_ms += 1500) {
        begin(3, 3);
        for (uint64_t ms = 0; ms < 600000; ms += 1000)
            assert_int_equal(with_waits(ms % (sync_ms + 900), ms % sync_ms, ms % (sync_ms + 100)),
                             DISK_STATE_USABLE);
    }
}

static void a_disk_can_hang_among_slow_ones(void **state)
{
    (void)state;
    begin(3, 3);
    assert_int_equal(with_waits(7000, 2000, 3000), DISK_STATE_USABLE);
    assert_int_equal(with_waits(8000, 2000, 0), DISK_STATE_HUNG);
    begin(3, 3);
    assert_int_equal(with_waits(29000, 29000, 29000), DISK_STATE_USABLE);
    assert_int_equal(with_waits(30000, 30000, 30000), DISK_STATE_HUNG);
}

static void a_past_hang_of_the_others_is_forgotten(void **state)
{
    (void)state;
    begin(3, 3);
    (void)with_waits(0, 3600000, 3600000);
    for (int second = 0; second < 60; second++)
        (void)with_waits(0, 0, 0);
    assert_int_equal(with_waits(5000, 0, 0), DISK_STATE_HUNG);
}

static void only_a_voter_that_reports_is_a_measure(void **state)
{
    (void)state;
    begin(3, 2);
    view.members[1].reported = false;
    assert_int_equal(with_waits(29000, 0, 0), DISK_STATE_USABLE);
    assert_int_equal(with_waits(30000, 0, 0), DISK_STATE_HUNG);
}

static void a_full_disk_counts_while_another_voter_has_space(void **state)
{
    (void)state;
    begin(3, 3);
    view.members[0].report.disk_full = view.members[1].report.disk_full = 1;
    assert_int_equal(with_waits(0, 0, 0), DISK_STATE_FULL);
    view.members[2].report.disk_full = 1;
    assert_int_equal(with_waits(60000, 0, 0), DISK_STATE_USABLE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_disk_hangs_after_five_seconds_and_recovers_at_once),
        cmocka_unit_test(slow_disks_stay_usable_although_their_syncs_drift_apart),
        cmocka_unit_test(a_disk_can_hang_among_slow_ones),
        cmocka_unit_test(a_past_hang_of_the_others_is_forgotten),
        cmocka_unit_test(only_a_voter_that_reports_is_a_measure),
        cmocka_unit_test(a_full_disk_counts_while_another_voter_has_space),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
