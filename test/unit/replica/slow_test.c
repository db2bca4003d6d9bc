/* Slow entries postpone the timeout of links. */
#include "replica/loop/loop.h"
#include "replica/support_cluster.h"
#include "test.h"

static uint64_t held_ns;

static void hold_links(struct world *world, uint64_t ns)
{
    (void)world;
    held_ns = ns;
}

static uint64_t long_allowance(struct world *world, struct bytes entry)
{
    (void)world;
    return bytes_equal(entry, bytes_text("slow")) ? 20 * SECOND : 0;
}

static void links_are_held_for_the_sum_of_the_allowances(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    int leader = cluster_run_until_leader(c, 10 * SECOND);
    assert_true(leader >= 0);
    cluster_run(c, SECOND);
    struct replica *r = cluster_replica(c, (uint32_t)leader);
    const struct world_ops *original = r->world->ops;
    struct world_ops ops = *original;
    ops.hold_links = hold_links;
    r->world->ops = &ops;
    r->config.apply_allowance = long_allowance;
    cluster_pause(c, (uint32_t)(leader + 1) % 3, true);
    for (uint64_t entries = 1; entries <= 4; entries++) {
        uint64_t sum = min_u64(entries * 20 * SECOND, SLOW_SILENCE_MAX_NS);
        slow_on_accepted(r, machine_slot(r->machine) + 100, bytes_text("slow"));
        assert_in_range(held_ns, sum, min_u64(sum + SECOND, SLOW_SILENCE_MAX_NS));
        cluster_run(c, 5 * SECOND);
    }
    r->world->ops = original;
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(links_are_held_for_the_sum_of_the_allowances),
    };
    cluster_use_engine(engines_all[0]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
