/* What a member knows of its peers, and when it asks for what is missing. */
#include "consensus/shared/local.h"
#include "test.h"

#include "consensus/support_local.h"

static void a_peer_is_connected_while_messages_pass_both_ways(void **state)
{
    (void)state;
    struct local my;
    local_make(&my, 3);
    assert_int_equal(peers_connected(&my), 1);
    peer_heard(&my, &my.peers[1], 4, false);
    assert_true(peer_up(&my, &my.peers[1]));
    assert_int_equal(peers_connected(&my), 1);
    my.peers[1].hears_us = true;
    assert_int_equal(peers_connected(&my), 3);
    my.peers[1].down = true;
    assert_int_equal(peers_connected(&my), 1);
    peer_heard(&my, &my.peers[1], 3, false); /* overtaken: it has delivered 4 */
    assert_int_equal(my.peers[1].delivered_upto, 4);
    peer_heard(&my, &my.peers[1], 3, true); /* it says so: it lost its disk */
    assert_int_equal(my.peers[1].delivered_upto, 3);
    my.now += 1000 * MS;
    assert_int_equal(peers_connected(&my), 1);
    assert_null(local_peer(&my, 1));
    assert_null(local_peer(&my, 4));
}

/* Our clock stands at 10 s, the other's somewhere else; a message takes 3 ms, another 5. */
static void round_trips_are_measured_by_one_clock(void **state)
{
    (void)state;
    struct local my;
    struct local other;
    local_make(&my, 2);
    local_make(&other, 2);
    other.now = 123456 * MS;
    uint64_t stamp = my.now;
    my.now += 3 * MS;
    other.now += 3 * MS;
    peer_measure(&other, &other.peers[0], stamp, 0);
    my.now += 40 * MS;
    other.now += 40 * MS;
    uint64_t echo = peer_echo(&other, &other.peers[0]);
    my.now += 5 * MS;
    peer_measure(&my, &my.peers[1], other.now, echo);
    assert_int_equal(my.peers[1].round_trip_ns / MS, 8);
}

static void what_is_missing_is_asked_for_if_somebody_has_it(void **state)
{
    (void)state;
    static struct effects fx;
    struct local my;
    struct missing missing = {0};
    effects_init(&fx, (struct lsn){0});
    local_make(&my, 3);
    missing_ask(&missing, &my, 7, &fx);
    assert_int_equal(fx.count, 0);
    peer_heard(&my, &my.peers[2], 8, true);
    missing_ask(&missing, &my, 7, &fx);
    assert_int_equal(fx.items[0].kind, EFFECT_FETCH);
    assert_int_equal(fx.items[0].slot, 8);
    assert_true(missing_asked(&missing, &my));
    missing.arriving = true;
    assert_false(missing_more(&missing, &my, 7)); /* it did not help */
    missing.arriving = true;
    assert_true(missing_more(&missing, &my, 8));
    /* Nothing moved between two heartbeats. */
    peer_heard(&my, &my.peers[2], 20, true);
    my.now += 100 * MS;
    missing_tick(&missing, &my, 8, &fx);
    assert_int_equal(fx.count, 1);
    my.now += 100 * MS;
    missing_tick(&missing, &my, 8, &fx);
    assert_int_equal(fx.count, 2);
}

static void sources_take_turns_while_nothing_comes(void **state)
{
    (void)state;
    struct engine_status status = {.leader = 3, .delivered_upto = 5, .peers_count = 3};
    status.peers[0] = (struct engine_peer){.node = 2, .up = true, .delivered_upto = 9};
    status.peers[1] = (struct engine_peer){.node = 3, .up = true, .delivered_upto = 9};
    status.peers[2] = (struct engine_peer){.node = 4, .up = true, .delivered_upto = 5};
    assert_int_equal(engine_source(&status, NODE_NONE), 3);
    assert_int_equal(engine_source(&status, 3), 2); /* 4 has no more than we */
    assert_int_equal(engine_source(&status, 2), 3);
    status.peers[1].up = false;
    assert_int_equal(engine_source(&status, NODE_NONE), 2);
    assert_int_equal(engine_source(&status, 2), 2);
    status.peers[0].delivered_upto = 5;
    assert_int_equal(engine_source(&status, NODE_NONE), NODE_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_peer_is_connected_while_messages_pass_both_ways),
        cmocka_unit_test(round_trips_are_measured_by_one_clock),
        cmocka_unit_test(what_is_missing_is_asked_for_if_somebody_has_it),
        cmocka_unit_test(sources_take_turns_while_nothing_comes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
