/* The planner against the engines: whole clusters over the distances between regions, in virtual
 * time. What the clients of each member wait is within 10 % or 1 ms of the prediction, for every
 * engine and mode. With an argument, all figures are printed. */
#include "plan/plan.h"
#include "test.h"

#include "base/text.h"
#include "quorum/quorum.h"
#include "replica/support_cluster.h"

#include "base/hash.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define UNDER_WAY_MAX 1024
#define WARM_UP 5 /* seconds */

struct scene {
    const char *regions[5];
    uint32_t members;
    const char *quorums;
    double writes;
    double reads;
    bool steady;
    double seconds;
};

struct mean {
    double sum;
    uint32_t count;
};

struct timed {
    struct request request;
    struct cluster *cluster;
    uint64_t began_ns;
    struct mean *mean; /* NULL: it is free */
};

static bool verbose;

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct timed *timed = container_of(request, struct timed, request);
    (void)result;
    assert_int_equal(status, STATUS_OK);
    timed->mean->sum += (double)(cluster_now(timed->cluster) - timed->began_ns) / 1e6;
    timed->mean->count++;
    timed->mean = NULL;
}

static void ask(struct cluster *c, uint32_t member, bool writes, struct mean *mean)
{
    static struct timed all[UNDER_WAY_MAX];
    static uint32_t next;
    struct timed *timed = &all[next++ % UNDER_WAY_MAX];
    struct command put = {.kind = COMMAND_PUT, .put.key = bytes_text("key")};
    assert_null(timed->mean);
    *timed = (struct timed){.cluster = c, .began_ns = cluster_now(c), .mean = mean};
    request_init(&timed->request, on_done);
    if (writes)
        replica_submit(cluster_replica(c, member), &timed->request, &put);
    else
        replica_read(cluster_replica(c, member), &timed->request);
}

/* Means of reads ([0]) and writes ([1]). Members take turns, unless requests come at random. */
static void measure(struct cluster *c, const struct scene *s,
                    struct mean means[2][PLAN_MEMBERS_MAX])
{
    struct prng prng = prng_seed(1);
    struct mean ignored = {0};
    double due[2] = {0, 0.5};
    uint32_t turns[2] = {0};
    for (double now = 0; now < WARM_UP + s->seconds;) {
        bool writes = due[1] < due[0];
        cluster_run(c, (uint64_t)((due[writes] - now) * 1e9));
        now = due[writes];
        uint32_t member = (uint32_t)((s->steady ? turns[writes]++ : prng_next(&prng)) % s->members);
        double gap = s->steady ? 1 : -log((double)(1 + prng_below(&prng, 1000000)) / 1e6);
        due[writes] += gap / (writes ? s->writes : s->reads);
        ask(c, member, writes, now < WARM_UP ? &ignored : &means[writes][member]);
    }
    cluster_run(c, 2 * SECOND);
}

static struct cluster *cluster_of(const struct scene *s, const struct plan_layout *layout,
                                  uint64_t lease_ns)
{
    struct replica_change change = {.engine = "",
                                    .quorums = s->quorums,
                                    .acks = layout->direct_acks ? ACKS_DIRECT : ACKS_LEADER};
    cluster_use_engine(layout->engine);
    struct cluster *c = cluster_new_far(s->regions, s->members, s->members,
                                        layout->reads == PLAN_QUORUM ? 0 : lease_ns,
                                        layout->reads == PLAN_LOCAL ? UINT32_MAX : 0);
    cluster_change_to(c, 0, &change);
    cluster_run(c, 3 * SECOND);
    assert_int_equal(cluster_changed(c), STATUS_OK);
    assert_int_equal(cluster_run_until_leader(c, 0), 0);
    return c;
}

static bool as_planned(const struct scene *s, const struct plan_world *world,
                       const struct plan_layout *layout)
{
    struct mean means[2][PLAN_MEMBERS_MAX] = {0};
    struct plan_times times = plan_times(world, layout);
    struct cluster *c = cluster_of(s, layout, plan_timings(world, layout).lease * MILLISECOND);
    char line[512];
    int size = 0;
    bool all = true;
    measure(c, s, means);
    assert_null(cluster_violation(c));
    cluster_free(c);
    for (uint32_t i = 0; i < 2 * s->members; i++) {
        uint32_t member = i % s->members;
        bool writes = i < s->members;
        double planned = writes ? times.of[member].write : times.of[member].read;
        double took = means[writes][member].sum / means[writes][member].count;
        bool near = fabs(took - planned) <= fmax(1, planned / 10);
        size += snprintf(line + size, sizeof line - (size_t)size, "%s %.1f (%.1f)%s",
                         i == s->members ? "; reads" : "", took, planned, near ? "" : " OFF");
        all = all && near;
    }
    if (verbose || !all)
        print_message("%s %s%s: writes%s\n", layout->engine->name, plan_read_mode(layout->reads),
                      layout->direct_acks ? " direct" : "", line);
    return all;
}

static void clients_wait_what_is_planned(void **state)
{
    static const char *const names[] = {"m1", "m2", "m3", "m4", "m5"};
    const struct scene *s = *state;
    struct plan_world world = {.count = s->members,
                               .sync = 0.03,
                               .writes = s->writes,
                               .reads = s->reads,
                               .steady = s->steady};
    struct plan_layout layout = {.count = s->members, .ordered = true};
    char room[256];
    struct text error = text_of(room, sizeof room);
    uint32_t off = 0;
    assert_true(quorum_text_parse(s->quorums, names, s->members, &layout.quorums, &error));
    for (uint32_t a = 0; a < s->members; a++) {
        layout.sites[a] = a;
        world.sites[a].clients = 1.0 / s->members;
        for (uint32_t b = 0; b < s->members; b++)
            world.rtt[a][b] =
                region_round_trip_ms(region_find(s->regions[a]), region_find(s->regions[b]));
    }
    for (size_t e = 0; engines_all[e] != NULL; e++) {
        for (uint32_t mode = 0; mode < 2 * PLAN_READ_MODES; mode++) {
            layout.engine = engines_all[e];
            layout.reads = mode / 2;
            layout.direct_acks = mode % 2;
            off += plan_possible(&layout) && !as_planned(s, &world, &layout);
        }
    }
    assert_int_equal(off, 0);
}

#define THREE {"virginia", "amsterdam", "tokyo"}, 3
#define FIVE {"virginia", "tokyo", "iowa", "dublin", "saopaulo"}, 5
#define SCENE(title, ...)                                                                          \
    {                                                                                              \
        .name = (title), .test_func = clients_wait_what_is_planned,                                \
        .initial_state = &(struct scene)                                                           \
        {                                                                                          \
            __VA_ARGS__                                                                            \
        }                                                                                          \
    }

int main(int argc, char **argv)
{
    (void)argv;
    verbose = argc > 1;
    const struct CMUnitTest tests[] = {
        SCENE("three, a write each second", THREE, "majority", 1, 49.85, true, 30),
        SCENE("five, a write each second", FIVE, "majority", 1, 48.09, true, 56),
        SCENE("five, of which two accept", FIVE, "q1=4 q2=2", 1, 48.09, true, 40),
    };
    /* Means of requests that come at random take long to settle. */
    const struct CMUnitTest nightly[] = {
        SCENE("three, a write a second at random", THREE, "majority", 1, 20, false, 600),
        SCENE("three, two a second", THREE, "majority", 2, 20, false, 400),
        SCENE("three, five a second", THREE, "majority", 5, 20, false, 600),
        SCENE("five, busy", FIVE, "majority", 100, 300, false, 30),
    };
    const char *level = getenv("SYNOD_TEST_LEVEL");
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    if (level != NULL && strcmp(level, "nightly") == 0)
        failed += cmocka_run_group_tests(nightly, NULL, NULL);
    return failed;
}
