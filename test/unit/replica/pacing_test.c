/* Distant members under Mencius keep the queues of narrow links short. */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "sim/internal.h"
#include "test.h"

/* Simulated batches have 8 KiB, so the writes fit into the pipeline. */
#define WRITES 160
#define VALUE_BYTES 250
#define BANDWIDTH 50000 /* bytes a second, so the values alone take 800 ms */

enum {
    VIRGINIA,
    DUBLIN,
    TOKYO
};
static const char *const regions[] = {"virginia", "dublin", "tokyo"};

struct burst {
    uint64_t longest_queue_ns; /* on the link to Tokyo */
    uint64_t took_ns;
};

static void expect_ok(struct request *request, enum status status, const struct result *result)
{
    (void)request, (void)result;
    assert_int_equal(status, STATUS_OK);
}

/* Dublin takes the same bytes at once, in `count` writes. `narrow` has the machines whose links are
 * limited. */
static struct burst write_burst(uint32_t narrow, uint32_t count)
{
    static struct request requests[WRITES];
    static uint8_t value[WRITES * VALUE_BYTES];
    size_t size = sizeof value / count;
    struct burst burst = {0};
    struct prng prng = prng_seed(1);
    cluster_use_engine(&engine_mencius);
    struct cluster *c = cluster_new_far(regions, 3, 3, 0, 0);
    struct sim *sim = container_of(cluster_replica(c, 0)->world, struct sim_member, world)->sim;
    sim->options.safety_ns = TIME_NEVER; /* the limit applies to all messages */
    sim->options.slow_links = narrow;
    sim->options.bandwidth = BANDWIDTH;
    for (size_t i = 0; i < sizeof value; i++)
        value[i] = (uint8_t)prng_next(&prng);
    struct command put = {.kind = COMMAND_PUT,
                          .put = {.key = bytes_text("x"), .value = bytes_of(value, size)}};
    for (uint32_t i = 0; i < count; i++) {
        request_init(&requests[i], expect_ok);
        requests[i].sender = (struct sender){1, 1};
        cluster_submit(c, DUBLIN, &requests[i], &put);
    }
    for (; requests[count - 1].kind != REQUEST_NONE; burst.took_ns += MILLISECOND) {
        cluster_run(c, MILLISECOND);
        uint64_t free_ns = max_u64(sim->links[DUBLIN][TOKYO].busy_until, sim->now);
        burst.longest_queue_ns = max_u64(burst.longest_queue_ns, free_ns - sim->now);
    }
    assert_null(cluster_violation(c));
    cluster_free(c);
    return burst;
}

static void a_burst_fills_narrow_links_without_a_long_queue(void **state)
{
    (void)state;
    struct burst burst = write_burst(1 << DUBLIN, WRITES);
    assert_in_range(burst.longest_queue_ns, 1, 100 * MILLISECOND);
    assert_in_range(burst.took_ns, 800 * MILLISECOND, 1700 * MILLISECOND);
}

static void wide_links_take_a_burst_in_one_round_trip(void **state)
{
    (void)state;
    assert_in_range(write_burst(0, WRITES).took_ns, 1, 300 * MILLISECOND);
    assert_in_range(write_burst(0, WRITES / 8).took_ns, 1, 300 * MILLISECOND);
}

static void one_narrow_link_holds_nothing_back(void **state)
{
    (void)state;
    assert_in_range(write_burst(1 << TOKYO, WRITES).longest_queue_ns, 700 * MILLISECOND,
                    2 * SECOND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_burst_fills_narrow_links_without_a_long_queue),
        cmocka_unit_test(wide_links_take_a_burst_in_one_round_trip),
        cmocka_unit_test(one_narrow_link_holds_nothing_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
