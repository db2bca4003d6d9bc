/* The first start is one agreement, whatever the founders were told about each other. */
#include "base/hash.h"
#include "base/support_effort.h"
#include "replica/recovery/state.h"
#include "replica/support_cluster.h"
#include "test.h"

static void separate(struct cluster *c, uint32_t a, uint32_t b, bool cut)
{
    cluster_cut(c, a, b, cut);
    cluster_cut(c, b, a, cut);
}

static bool is_new(struct cluster *c, uint32_t member)
{
    return voter_is_new(cluster_replica(c, member));
}

static void run_until_founded(struct cluster *c, uint32_t member)
{
    for (int i = 0; i < 500000 && (!cluster_alive(c, member) || is_new(c, member)); i++)
        cluster_run(c, MILLISECOND / 50);
    assert_false(is_new(c, member));
}

static void end_as_one_cluster(struct cluster *c, uint32_t members)
{
    cluster_heal(c);
    cluster_run(c, 20 * SECOND);
    const struct metadata *first = cluster_replica(c, 0)->metadata;
    for (uint32_t i = 0; i < members; i++) {
        assert_memory_equal(cluster_replica(c, i)->metadata->disks, first->disks,
                            sizeof first->disks);
        assert_true(cluster_votes(c, i));
    }
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void a_minority_founds_nothing(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(1, 3);
    cluster_begin_without(c, 0, 1u << 1 | 1u << 2);
    cluster_begin_without(c, 1, 1u << 0);
    separate(c, 0, 1, true);
    separate(c, 0, 2, true);
    cluster_run(c, 10 * SECOND);
    assert_true(is_new(c, 0));
    assert_true(cluster_votes(c, 1));
    end_as_one_cluster(c, 3);
}

/* The third hears both, and loses its power before it is told what was chosen. */
static void the_second_proposer_takes_the_charter_of_the_first(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(2, 3);
    cluster_begin_without(c, 0, 1u << 1);
    cluster_begin_without(c, 1, 1u << 0);
    separate(c, 0, 1, true);
    separate(c, 1, 2, true);
    run_until_founded(c, 0);
    separate(c, 0, 2, true);
    cluster_crash(c, 2, true);
    cluster_restart(c, 2);
    assert_true(is_new(c, 2));
    separate(c, 1, 2, false);
    run_until_founded(c, 1);
    assert_false(cluster_votes(c, 1));
    end_as_one_cluster(c, 3);
}

/* The first still believes that the second is new, and the third has forgotten what it accepted. */
static void an_empty_acceptor_makes_no_second_cluster(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(3, 3);
    cluster_begin_without(c, 1, 1u << 0);
    separate(c, 0, 2, true);
    cluster_run(c, SECOND / 2);
    separate(c, 0, 1, true);
    run_until_founded(c, 1);
    cluster_run(c, SECOND);
    separate(c, 1, 2, true);
    cluster_wipe(c, 2);
    separate(c, 0, 2, false);
    cluster_run(c, 10 * SECOND);
    assert_true(is_new(c, 0));
    end_as_one_cluster(c, 3);
}

static void any_flags_cuts_and_crashes_make_one_cluster(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= effort(100); seed++) {
        struct prng prng = prng_seed(seed);
        uint32_t n = 3 + (uint32_t)prng_below(&prng, 3);
        struct cluster *c = cluster_new(seed, n);
        for (uint32_t i = 0; i < n; i++) {
            cluster_begin_without(c, i, prng_below(&prng, 1u << n) & ~(1u << i));
            separate(c, i, (i + 1) % n, prng_below(&prng, 2) == 0);
        }
        cluster_run(c, 1190 * MILLISECOND); /* they are about to propose */
        for (int step = 0; step < 40; step++) {
            uint32_t a = (uint32_t)prng_below(&prng, n);
            uint32_t b = (uint32_t)prng_below(&prng, n);
            if (a == b) {
                cluster_crash(c, a, true);
                cluster_restart(c, a);
            } else {
                separate(c, a, b, prng_below(&prng, 2) == 0);
            }
            cluster_run(c, prng_below(&prng, 30 * MILLISECOND));
        }
        end_as_one_cluster(c, n);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_minority_founds_nothing),
        cmocka_unit_test(the_second_proposer_takes_the_charter_of_the_first),
        cmocka_unit_test(an_empty_acceptor_makes_no_second_cluster),
        cmocka_unit_test(any_flags_cuts_and_crashes_make_one_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
