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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(only_what_the_keeper_counted_in_this_shift_moves_the_clock,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(every_revision_has_a_moment_and_every_time_a_revision,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(moments_take_little_room_and_go_with_the_history, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
