/* How old may be what a serializable read shows: members that were given a bound keep to it. The
 * simulator's oracles watch. */
#include "replica/reads/reads.h"
#include "replica/support_cluster.h"
#include "test.h"

#define MS MILLISECOND
#define SEC SECOND
#define BOUND (500 * MS)

#define MEMBERS 3 /* and a machine that may join them */

static struct cluster *begin(uint64_t seed, int *ret_leader)
{
    struct cluster *c = cluster_new_bounded(seed, MEMBERS + 1, MEMBERS, BOUND);
    *ret_leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(*ret_leader >= 0);
    cluster_run(c, SEC);
    return c;
}

static void finish(struct cluster *c)
{
    cluster_heal(c);
    cluster_run(c, 8 * SEC);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static uint64_t age_of(struct cluster *c, uint32_t member)
{
    uint64_t age = 0;
    assert_true(replica_age(cluster_replica(c, member), &age));
    return age;
}

/* Reads once, and says how long it took to hear that it may. */
struct answer {
    struct request request;
    bool done;
    enum status status;
};

static void on_answer(struct request *request, enum status status, const struct result *result)
{
    struct answer *answer = container_of(request, struct answer, request);
    (void)result;
    assert_false(answer->done);
    answer->done = true;
    answer->status = status;
}

static uint64_t read_once(struct cluster *c, uint32_t member, enum status wanted)
{
    struct answer answer = {0};
    uint64_t began = cluster_now(c);
    request_init(&answer.request, on_answer);
    replica_read_recent(cluster_replica(c, member), &answer.request);
    while (!answer.done && cluster_now(c) - began < 20 * SEC)
        cluster_run(c, MS);
    assert_true(answer.done);
    assert_int_equal(answer.status, wanted);
    return cluster_now(c) - began;
}

static void cut_off(struct cluster *c, uint32_t member, bool cut)
{
    for (uint32_t i = 0; i <= MEMBERS; i++) {
        if (i != member) {
            cluster_cut(c, i, member, cut);
            cluster_cut(c, member, i, cut);
        }
    }
}

static void a_member_keeps_its_state_young_though_nobody_reads(void **state)
{
    (void)state;
    int leader;
    struct cluster *c = begin(1, &leader);
    for (int i = 0; i < 100; i++) {
        cluster_run(c, 17 * MS);
        for (uint32_t m = 0; m < MEMBERS; m++)
            assert_true(age_of(c, m) < BOUND);
    }
    for (uint32_t m = 0; m < MEMBERS; m++)
        assert_int_equal(read_once(c, m, STATUS_OK), 0); /* and so a read waits for nobody */
    finish(c);
}

static void cut_off_and_read(struct cluster *c, uint32_t leader, uint32_t member)
{
    cut_off(c, member, true);
    for (int i = 0; i < 20; i++) {
        cluster_put(c, leader);
        cluster_read_recent(c, member);
        cluster_run(c, BOUND / 5);
    }
    assert_true(read_once(c, member, STATUS_STALE) <= 2 * SEC);
    cluster_run(c, 3 * SEC);
    assert_int_equal(read_once(c, member, STATUS_STALE), 0); /* it knows by now */
    cut_off(c, member, false);
    cluster_run(c, 3 * SEC);
    assert_int_equal(read_once(c, member, STATUS_OK), 0);
}

static void who_is_cut_off_answers_within_the_bound_and_then_refuses(void **state)
{
    (void)state;
    int leader;
    struct cluster *c = begin(2, &leader);
    cut_off_and_read(c, (uint32_t)leader, ((uint32_t)leader + 1) % MEMBERS);
    finish(c);
}

static void so_does_a_learner(void **state)
{
    (void)state;
    int leader;
    struct cluster *c = begin(2, &leader);
    cluster_change_member(c, (uint32_t)leader, MEMBER_ADD_LEARNER, MEMBERS);
    cluster_run(c, SEC);
    cluster_admit(c, MEMBERS);
    cluster_run(c, 3 * SEC);
    assert_int_equal(read_once(c, MEMBERS, STATUS_OK), 0);
    cut_off_and_read(c, (uint32_t)leader, MEMBERS);
    finish(c);
}

static void the_age_counts_from_the_question(void **state)
{
    (void)state;
    int leader;
    struct cluster *c = begin(3, &leader);
    uint32_t member = ((uint32_t)leader + 1) % MEMBERS;
    for (int i = 0; i < 50; i++) { /* in whichever moment of a round it falls asleep */
        cluster_pause(c, member, true);
        cluster_run(c, 400 * MS);
        cluster_pause(c, member, false);
        cluster_run(c, MS / 10); /* it has heard what came, and no more */
        assert_true(age_of(c, member) >= 400 * MS);
        cluster_run(c, 247 * MS + (uint64_t)i * MS / 10);
    }
    finish(c);
}

static void a_read_that_waits_is_answered_when_there_is_a_leader_again(void **state)
{
    (void)state;
    int leader;
    struct cluster *c = begin(4, &leader);
    uint32_t member = ((uint32_t)leader + 1) % MEMBERS;
    cluster_crash(c, (uint32_t)leader, false);
    cluster_run(c, BOUND);
    uint64_t waited = read_once(c, member, STATUS_OK);
    assert_true(age_of(c, member) <= waited + BOUND); /* the bound counts from the read's arrival */
    cluster_restart(c, (uint32_t)leader);
    finish(c);
}

static uint64_t clock_ns;

static uint64_t now(struct world *world)
{
    (void)world;
    return clock_ns;
}

static const struct world_ops clock_ops = {.now = now};
static struct world clock_world = {.ops = &clock_ops};

static void a_slow_clock_makes_nothing_younger(void **state)
{
    (void)state;
    static const struct era era = {.number = 1, .cluster_version = 1};
    struct cluster *lender = cluster_new(1, 1); /* of an allocator */
    struct replica r = {.world = &clock_world,
                        .machine = machine_new(replica_mem(cluster_replica(lender, 0)), &era),
                        .config.staleness_ns = 1000 * SEC,
                        .ready = true,
                        .reads.fresh_ns = 5 * SEC};
    uint64_t age;
    clock_ns = 5 * SEC + 990 * SEC; /* a thousand seconds, by a clock that loses a hundredth */
    assert_true(replica_age(&r, &age));
    assert_in_range(age, 1000 * SEC, 1000 * SEC + MS);
    assert_false(replica_recent(&r));
    clock_ns -= SEC;
    assert_true(replica_recent(&r));
    machine_free(r.machine);
    cluster_free(lender);
}

static void a_round_that_the_end_of_an_era_overtook_says_nothing(void **state)
{
    (void)state;
    struct replica r = {.world = &clock_world, .config.staleness_ns = BOUND};
    uint64_t age;
    clock_ns = SEC;
    reads_init(&r, NULL);
    r.reads.rounds[0] = (struct read_round){
        .token = 1, .slot = 10, .asked_ns = clock_ns, .until = TIME_NEVER, .confirmed = true};
    list_init(&r.reads.rounds[0].requests);
    reads_restart(&r);
    assert_false(replica_age(&r, &age));
    reads_on_ok(&r, 1, 0, TIME_NEVER); /* late */
    assert_false(replica_age(&r, &age));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_member_keeps_its_state_young_though_nobody_reads),
        cmocka_unit_test(who_is_cut_off_answers_within_the_bound_and_then_refuses),
        cmocka_unit_test(so_does_a_learner),
        cmocka_unit_test(the_age_counts_from_the_question),
        cmocka_unit_test(a_read_that_waits_is_answered_when_there_is_a_leader_again),
        cmocka_unit_test(a_slow_clock_makes_nothing_younger),
        cmocka_unit_test(a_round_that_the_end_of_an_era_overtook_says_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
