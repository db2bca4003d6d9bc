/* For how long writes stand still when a healthy cluster changes: for some round trips and syncs,
 * and for no timer. Clients write all the time through three members, over links of half a
 * millisecond and disks of a third. */

#include "replica/support_cluster.h"
#include "test.h"

#include "base/text.h"

#include <stdio.h>
#include <stdlib.h>

#define SEEDS 5
#define WRITERS 3 /* and two members more: */
#define LEAVES 3
#define JOINS 4
#define LONGEST (20 * MILLISECOND) /* a heartbeat comes every 100 ms */

static const char *const kinds[] = {
    "no change", "a member is added", "it gets its vote",
    "to Raft",   "to Multi-Paxos",    "the leader leaves",
};
#define KINDS (sizeof kinds / sizeof kinds[0])

/* Lets clients write for that long; returns the longest time in which no write was acknowledged. */
static uint64_t gap_within(struct cluster *c, uint64_t ns)
{
    uint64_t seen = cluster_acknowledged(c);
    uint64_t since = cluster_now(c);
    uint64_t until = since + ns;
    uint64_t longest = 0;
    while (cluster_now(c) < until) {
        cluster_run(c, MILLISECOND / 20);
        uint64_t waited = cluster_now(c) - since;
        longest = waited > longest ? waited : longest;
        for (; seen < cluster_acknowledged(c); seen++) {
            cluster_put(c, (uint32_t)(seen % WRITERS));
            since = cluster_now(c);
        }
    }
    return longest;
}

static void change(struct cluster *c, size_t kind)
{
    switch (kind) {
    case 1:
        cluster_change_member(c, 0, MEMBER_ADD, JOINS);
        break;
    case 2:
        cluster_admit(c, JOINS);
        break;
    case 3:
        cluster_change(c, 0, "raft", 0);
        break;
    case 4:
        cluster_change(c, 0, "multipaxos", 0);
        break;
    case 5:
        cluster_transfer(c, (uint32_t)cluster_run_until_leader(c, SECOND), LEAVES);
        (void)gap_within(c, SECOND / 2);
        assert_int_equal(cluster_run_until_leader(c, SECOND), LEAVES);
        cluster_change_member(c, 0, MEMBER_REMOVE, LEAVES);
        break;
    default:
        break;
    }
}

static int compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static void writes_wait_for_no_timer_when_the_cluster_changes(void **state)
{
    (void)state;
    static uint64_t gaps[KINDS][SEEDS];
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct cluster *c = cluster_new_founded(seed + 1, JOINS + 1, JOINS, 0);
        assert_true(cluster_run_until_leader(c, 10 * SECOND) >= 0);
        for (uint32_t i = 0; i < 3 * WRITERS; i++)
            cluster_put(c, i % WRITERS);
        (void)gap_within(c, SECOND / 2);
        for (size_t kind = 0; kind < KINDS; kind++) {
            change(c, kind);
            gaps[kind][seed] = gap_within(c, kind == 2 ? 2 * SECOND : SECOND / 2);
        }
        assert_true(cluster_left(c, LEAVES));
        assert_true(cluster_votes(c, JOINS));
        assert_null(cluster_violation(c));
        cluster_free(c);
    }
    for (size_t kind = 0; kind < KINDS; kind++) {
        qsort(gaps[kind], SEEDS, sizeof gaps[kind][0], compare);
        printf("%s: %.1f ms in the median, %.1f at most\n", kinds[kind],
               (double)gaps[kind][SEEDS / 2] / 1e6, (double)gaps[kind][SEEDS - 1] / 1e6);
        assert_true(gaps[kind][SEEDS - 1] < LONGEST);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writes_wait_for_no_timer_when_the_cluster_changes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
