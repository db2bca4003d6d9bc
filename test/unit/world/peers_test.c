/* Who the other members are changes while they run: over real links, on the loopback. That "up" and
 * "down" come in turns is checked by every member all the while (support_world.c). */
#include "test.h"
#include "world/support_world.h"

#include "base/hash.h"
#include "world/real.h"
#include "world/real_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const uint16_t all[] = {1, 2, 3};

static int setup(void **state)
{
    struct net *net = malloc(sizeof *net);
    net_init(net);
    *state = net;
    return 0;
}

static int teardown(void **state)
{
    net_release(*state);
    free(*state);
    return mem_system()->used == 0 ? 0 : -1;
}

static void open_member(struct net *net, uint16_t node, uint16_t count)
{
    struct real_world_config config = net_config(net, node, count);
    net_open(net, node, &config);
}

static void start(struct net *net, uint16_t count)
{
    for (uint16_t i = 1; i <= count; i++)
        open_member(net, i, count);
    net_run_until(net, net_all_up, net);
}

static bool any_down(void *context)
{
    return ((struct member *)context)->downs > 0;
}

static bool has_heard(void *context)
{
    return ((struct member *)context)->heard_count > 0;
}

static bool is_unknown(void *context)
{
    return ((struct member *)context)->unknown > 0;
}

static void a_member_that_is_added_is_reached(void **state)
{
    struct net *net = *state;
    start(net, 2);
    open_member(net, 3, 3);
    net_run_until(net, is_unknown, &net->members[3]);
    net_set_peers(net, 1, all, 3);
    net_set_peers(net, 2, all, 3);
    net_run_until(net, net_all_up, net);
    assert_int_equal(net->members[1].downs + net->members[2].downs, 0);
    net_send(net, 1, 3, 5, 1000);
    net_run_until(net, has_heard, &net->members[3]);
    assert_int_equal(net->members[3].heard[0].header, 5);
}

static void a_member_that_is_removed_hears_what_was_sent_before_and_is_heard_no_more(void **state)
{
    struct net *net = *state;
    start(net, 3);
    net_send(net, 1, 3, 7, 100);
    net_set_peers(net, 1, all, 2);
    net_send(net, 1, 3, 8, 100);
    assert_int_equal(net->members[1].downs, 0); /* not from inside the call */
    net_run_until(net, any_down, &net->members[1]);
    assert_false(net->members[1].up[3]);
    net_run_until(net, is_unknown, &net->members[3]);
    assert_false(net->members[3].up[1]);
    net_send(net, 3, 1, 9, 10);
    net_run_for(net, 50);
    assert_int_equal(net->members[3].heard_count, 1);
    assert_int_equal(net->members[3].heard[0].header, 7);
    assert_int_equal(net->members[1].heard_count, 0);
    assert_int_equal(net->members[1].downs, 1);
    assert_true(net->members[1].up[2] && net->members[2].up[3]);
    struct world_link link;
    assert_false(net_link(net, 1, 3, &link));
}

static void the_same_members_again_change_nothing(void **state)
{
    struct net *net = *state;
    static const uint16_t turned[] = {3, 2, 1};
    start(net, 3);
    for (int i = 0; i < 10; i++) {
        net_set_peers(net, 1, i % 2 == 0 ? turned : all, 3);
        net_run_for(net, 5);
    }
    assert_int_equal(net->members[1].downs + net->members[2].downs + net->members[3].downs, 0);
}

static void a_member_that_moves_is_reached_at_its_new_address(void **state)
{
    struct net *net = *state;
    start(net, 3);
    net_close(net, 3);
    net->ports[3] = test_port_pick();
    snprintf(net->urls[3], sizeof net->urls[3], "http://localhost:%u", net->ports[3]);
    open_member(net, 3, 3);
    net_run_for(net, 100);
    assert_false(net->members[3].up[1]); /* who says only that he is a member is not believed */
    net_set_peers(net, 1, all, 3);
    net_set_peers(net, 2, all, 3);
    net_run_until(net, net_all_up, net);
    assert_int_equal(net->members[1].downs, 1);
}

static void a_member_whose_address_is_not_understood_is_not_dialled(void **state)
{
    struct net *net = *state;
    const struct world_peer peers[] = {{.node = 2, .url = "http://nowhere"},
                                       {.node = 3, .url = net->urls[3]}};
    start(net, 3);
    struct world *world = net->members[1].world;
    world->ops->set_peers(world, peers, 2);
    net_run_for(net, 100);
    assert_false(net->members[1].up[2]);
    assert_int_equal(net->members[1].downs, 1);
    assert_int_equal(net->members[2].unknown, 0); /* a member it is, all the same */
    net_set_peers(net, 1, all, 3);
    net_run_until(net, net_all_up, net);
}

static void a_member_that_is_removed_and_added_at_once_gets_new_links(void **state)
{
    struct net *net = *state;
    start(net, 3);
    for (uint32_t round = 1; round <= 20; round++) {
        net_set_peers(net, 1, all, 2);
        net_set_peers(net, 1, all, 3);
        net_set_peers(net, 1, all, 2);
        net_set_peers(net, 1, all, 3);
        uv_run(&net->loop, UV_RUN_NOWAIT);
        net_run_until(net, any_down, &net->members[1]);
        net_run_until(net, net_all_up, net);
        assert_true(net->members[1].downs >= round);
    }
    assert_true(net->members[1].up[2]);
}

/* Its name is looked up on another thread, which knows nothing of this. */
static void a_member_may_be_removed_while_its_name_is_looked_up(void **state)
{
    struct net *net = *state;
    struct world_peer peer = {.node = 3, .url = "http://no-such-member.invalid:2380"};
    start(net, 2);
    struct world *world = net->members[1].world;
    for (int i = 0; i < 20; i++) {
        world->ops->set_peers(world, &peer, 1);
        for (int turn = 0; turn < i % 3; turn++)
            uv_run(&net->loop, UV_RUN_NOWAIT);
        world->ops->set_peers(world, NULL, 0);
        uv_run(&net->loop, UV_RUN_NOWAIT);
    }
    world->ops->set_peers(world, &peer, 1); /* and the end comes meanwhile */
    uv_run(&net->loop, UV_RUN_NOWAIT);
}

static struct net *net_of_events;

static void remove_on_message(void *owner, uint16_t from, struct bytes header, struct blob *entry)
{
    struct member *member = owner;
    (void)from;
    (void)header;
    (void)entry;
    member->heard_count++;
    net_set_peers(net_of_events, 2, all + 1, 2);
}

/* Whoever goes down takes the others along, and they come back. */
static void remove_on_peer(void *owner, uint16_t node, bool up)
{
    struct member *member = owner;
    member->up[node] = up;
    member->downs += !up;
    if (!up)
        net_set_peers(net_of_events, 1, all, 1);
    if (!up && member->downs > 1)
        net_set_peers(net_of_events, 1, all, 3);
}

static void remove_on_turn(void *owner)
{
    struct member *member = owner;
    if (++member->turns == 3)
        net_set_peers(net_of_events, 3, all + 1, 2);
}

static void members_may_be_removed_from_inside_any_event(void **state)
{
    struct net *net = *state;
    net_of_events = net;
    start(net, 3);
    net->members[2].events.on_message = remove_on_message;
    for (uint32_t i = 0; i < 10; i++)
        net_send(net, 1, 2, i, 1000);
    net_run_until(net, has_heard, &net->members[2]);
    net_run_for(net, 50);
    assert_int_equal(net->members[2].heard_count, 1); /* the other nine came too late */
    assert_false(net->members[2].up[1]);

    net_set_peers(net, 2, all, 3);
    net_run_until(net, net_all_up, net);
    net->members[3].turns = 0;
    net->members[3].events.on_iteration = remove_on_turn;
    net_run_until(net, any_down, &net->members[3]);

    net_set_peers(net, 3, all, 3);
    net_run_until(net, net_all_up, net);
    net->members[1].downs = 0;
    net->members[1].events.on_peer = remove_on_peer;
    net_set_peers(net, 1, all, 2);
    net_run_until(net, any_down, &net->members[1]);
    net_run_until(net, net_all_up, net);
    assert_int_equal(net->members[1].downs, 2);
}

static void whatever_happened_in_between_the_last_word_counts(void **state)
{
    struct net *net = *state;
    uint64_t seed = test_seed();
    struct prng prng = prng_seed(seed);
    print_message("seed %llu\n", (unsigned long long)seed);
    start(net, 3);
    for (int i = 0; i < 1000; i++) {
        uint16_t node = (uint16_t)(1 + prng_below(&prng, 3));
        uint32_t first = (uint32_t)prng_below(&prng, 3);
        net_set_peers(net, node, all + first, (uint32_t)prng_below(&prng, 4 - first));
        net_send(net, node, (uint16_t)(1 + prng_below(&prng, 3)), 1, 50000);
        for (uint64_t turns = prng_below(&prng, 6); turns > 0; turns--)
            uv_run(&net->loop, UV_RUN_NOWAIT);
    }
    for (uint16_t node = 1; node <= 3; node++)
        net_set_peers(net, node, all, 3);
    net_run_until(net, net_all_up, net);
}

#define PEERS_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        PEERS_TEST(a_member_that_is_added_is_reached),
        PEERS_TEST(a_member_that_is_removed_hears_what_was_sent_before_and_is_heard_no_more),
        PEERS_TEST(the_same_members_again_change_nothing),
        PEERS_TEST(a_member_that_moves_is_reached_at_its_new_address),
        PEERS_TEST(a_member_whose_address_is_not_understood_is_not_dialled),
        PEERS_TEST(a_member_that_is_removed_and_added_at_once_gets_new_links),
        PEERS_TEST(a_member_may_be_removed_while_its_name_is_looked_up),
        PEERS_TEST(members_may_be_removed_from_inside_any_event),
        PEERS_TEST(whatever_happened_in_between_the_last_word_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
