/* The log's clock and the moments of revisions, in one machine. */
#include "machine/timestamps.h"
#include "service/support_machine.h"

static int setup(void **state)
{
    static struct feed feed;
    feed_init(&feed);
    *state = &feed;
    return 0;
}

static int teardown(void **state)
{
    feed_release(*state);
    return 0;
}

static void apply_at(struct feed *feed, uint64_t wall_ms, const struct command *command)
{
    struct batch_header header = {.origin = 9,
                                  .incarnation = 1,
                                  .sequence = machine_session(feed->machine, 9, 1) + 1,
                                  .wall_ms = wall_ms,
                                  .uncertainty_ms = 7,
                                  .count = 1};
    buffer_clear(&feed->buffer);
    encode_batch(&feed->buffer, &header, command);
    machine_apply(feed->machine, ++feed->slot, buffer_bytes(&feed->buffer));
}

static uint64_t tick(struct feed *feed, uint64_t owner, uint64_t epoch, uint64_t ms)
{
    apply_at(feed, 0, &(struct command){.kind = COMMAND_TICK, .tick = {owner, epoch, ms}});
    return machine_clock(feed->machine)->now;
}

static void put_at(struct feed *feed, uint64_t wall_ms)
{
    apply_at(feed, wall_ms, &(struct command){.kind = COMMAND_PUT, .put.key = bytes_text("k")});
}

static void restart(struct feed *feed)
{
    struct prng prng = prng_seed(feed->slot);
    struct machine *old = feed->machine;
    feed->machine = machine_copy(old, &feed->mem, machine_era(old), &prng);
    assert_int_equal(machine_digest(feed->machine), machine_digest(old));
    machine_free(old);
}

static void only_what_the_keeper_counted_in_this_shift_moves_the_clock(void **state)
{
    struct feed *feed = *state;
    assert_int_equal(tick(feed, 11, 0, 500), 0);
    assert_int_equal(tick(feed, 11, 0, 600), 0); /* stamped before the first was applied */
    assert_int_equal(tick(feed, 11, 1, 30), 30);
    assert_int_equal(tick(feed, 11, 1, 20), 30); /* overtaken */
    assert_int_equal(tick(feed, 0, 0, 0), 30);
    assert_int_equal(tick(feed, 22, 1, 900), 30);
    restart(feed);
    assert_int_equal(tick(feed, 22, 2, 5), 35);
    assert_int_equal(tick(feed, 11, 1, 9000), 35); /* the old leader slept */
    assert_int_equal(tick(feed, 11, 1, 9001), 35);
    assert_int_equal(tick(feed, 11, 3, UINT64_MAX), CLOCK_MAX);
}

static void every_revision_has_a_moment_and_every_time_a_revision(void **state)
{
    enum {
        LAST = 1000
    };
    struct feed *feed = *state;
    struct prng prng = prng_seed(1);
    struct timestamp expected[LAST + 1] = {{0}};
    struct timestamp timestamp;
    int64_t found;
    for (int64_t i = 2; i <= LAST; i++) {
        /* Clocks differ, and one is far ahead: whole runs have one moment. */
        uint64_t wall =
            UINT64_C(1800000000000) + (uint64_t)(i == 300 ? 500 : i) * 3 + prng_below(&prng, 9);
        uint64_t ms = wall > expected[i - 1].ms ? wall : expected[i - 1].ms;
        expected[i] = (struct timestamp){i, ms, 7 + ms - wall};
        put_at(feed, wall);
        if (i % 200 == 0)
            restart(feed);
    }
    for (int64_t i = 2; i <= LAST; i++) {
        assert_true(timestamp_of(feed->machine, i, &timestamp));
        assert_memory_equal(&timestamp, &expected[i], sizeof timestamp);
        for (uint64_t ms = timestamp.ms - 1; ms <= timestamp.ms; ms++) {
            assert_true(timestamp_as_of(feed->machine, ms, &found));
            assert_true(expected[found].ms <= ms && (found == LAST || expected[found + 1].ms > ms));
        }
    }
    assert_false(timestamp_of(feed->machine, 1, &timestamp));
    assert_false(timestamp_of(feed->machine, LAST + 1, &timestamp));
}

static void moments_take_little_room_and_go_with_the_history(void **state)
{
    struct feed *feed = *state;
    struct timestamp timestamp;
    int64_t found;
    for (int64_t i = 2; i < 5000; i++) {
        put_at(feed, (uint64_t)i);
        if (i > 1001) {
            assert_true(timestamp_of(feed->machine, i - 1000, &timestamp));
            apply_at(
                feed, 0,
                &(struct command){.kind = COMMAND_COMPACT, .payload = COMPACT_PAYLOAD(i - 999)});
        }
    }
    assert_false(timestamp_as_of(feed->machine, 3000, &found));
    assert_in_range(machine_keyspaces_size(feed->machine), 3000, 6000);
}

#define START_MS UINT64_C(1800000000000)
#define HOUR_S INT64_C(3600)

static uint64_t at(int64_t seconds)
{
    return START_MS + (uint64_t)(seconds * 1000);
}

/* One write in each second from `first` to `last`. */
static void put_during(struct feed *feed, int64_t first, int64_t last)
{
    for (int64_t second = first; second <= last; second++)
        put_at(feed, at(second));
}

#define assert_candidates(feed, time_s, member_s, client_s, first, last)                           \
    do {                                                                                           \
        struct revision_span span = timestamp_candidates(                                          \
            (feed)->machine, at(time_s), &(struct clock_readings){at(member_s), at(client_s), 7}); \
        assert_int_equal(span.earliest, first);                                                    \
        assert_int_equal(span.latest, last);                                                       \
    } while (0)

static void good_clocks_leave_one_candidate(void **state)
{
    struct feed *feed = *state;
    put_during(feed, 2, 100);
    put_at(feed, at(108)); /* after a failover, it overtakes an older batch */
    put_at(feed, at(101));
    assert_candidates(feed, 0, 200, 200, 1, 1);
    assert_candidates(feed, 50, 200, 200, 50, 50);
    assert_candidates(feed, 104, 200, 200, 100, 100);
    assert_candidates(feed, 109, 200, 200, 102, 102);
    assert_candidates(feed, 900 * HOUR_S, 999 * HOUR_S, 999 * HOUR_S, 102, 102);
}

static void a_clock_that_was_ahead_widens_only_the_times_after_its_jump(void **state)
{
    struct feed *feed = *state;
    put_during(feed, 2, 100);
    put_at(feed, at(2 * HOUR_S));
    assert_candidates(feed, 101, 102, 102, 100, 101); /* no later write shows it */
    put_during(feed, 102, 200);
    for (int64_t now = 300; now < 4 * HOUR_S; now += 3 * HOUR_S) {
        assert_candidates(feed, 50, now, now, 50, 50);
        assert_candidates(feed, 101, now, now, 100, 101);
        assert_candidates(feed, 150, now, now, 100, 150);
    }
}

static void a_clock_that_was_ahead_for_long_leaves_no_gap(void **state)
{
    struct feed *feed = *state;
    put_during(feed, 2, 500);
    assert_candidates(feed, 390, 400, 400, 390, 500);
    put_during(feed, 401, 600);
    assert_candidates(feed, 450, 700, 700, 450, 550);
    assert_candidates(feed, 550, 700, 700, 650, 650);
}

static void a_clock_that_was_behind_widens_only_the_times_until_the_next_write(void **state)
{
    struct feed *feed = *state;
    put_during(feed, 2, 100);
    put_at(feed, at(30));
    for (int i = 0; i < 100; i++)
        put_at(feed, 1000 + (uint64_t)i * 1000); /* 1970 */
    put_during(feed, 202, 210);
    assert_candidates(feed, 60, 300, 300, 60, 60);
    assert_candidates(feed, 150, 300, 300, 100, 201);
    assert_candidates(feed, 205, 300, 300, 205, 205);
}

static void the_clock_of_the_client_counts_too(void **state)
{
    struct feed *feed = *state;
    put_during(feed, 2, 300);
    assert_candidates(feed, 150, 400, 350, 150, 150);
    assert_candidates(feed, 150, 400, 310, 150, 240);
    assert_candidates(feed, 150, 400, 490, 60, 150);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(only_what_the_keeper_counted_in_this_shift_moves_the_clock,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(every_revision_has_a_moment_and_every_time_a_revision,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(moments_take_little_room_and_go_with_the_history, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(good_clocks_leave_one_candidate, setup, teardown),
        cmocka_unit_test_setup_teardown(a_clock_that_was_ahead_widens_only_the_times_after_its_jump,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_clock_that_was_ahead_for_long_leaves_no_gap, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_clock_that_was_behind_widens_only_the_times_until_the_next_write, setup, teardown),
        cmocka_unit_test_setup_teardown(the_clock_of_the_client_counts_too, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
