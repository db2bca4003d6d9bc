/* Handing the leadership over, as whoever asked for it sees it. Over every engine. */
#include "replica/support_cluster.h"
#include "test.h"

#define MS UINT64_C(1000000)
#define SEC (1000 * MS)

struct move {
    struct request request;
    struct cluster *cluster;
    uint32_t target;
    bool done;
    enum status status;
    bool target_leads; /* when the answer came */
};

static bool leads(struct cluster *c, uint32_t member)
{
    struct replica_status status;
    replica_status(cluster_replica(c, member), &status);
    return status.leading;
}

static void on_moved(struct request *request, enum status status, const struct result *result)
{
    struct move *move = container_of(request, struct move, request);
    (void)result;
    move->done = true;
    move->status = status;
    move->target_leads =
        cluster_alive(move->cluster, move->target) && leads(move->cluster, move->target);
}

/* A cluster whose leader is asked to hand over to the next member. */
static struct cluster *ask(uint64_t seed, uint32_t members, uint32_t *ret_leader, struct move *move)
{
    struct cluster *c = cluster_new(seed, members);
    int leader = cluster_run_until_leader(c, 10 * SEC);
    assert_true(leader >= 0);
    cluster_run(c, SEC);
    *ret_leader = (uint32_t)leader;
    *move = (struct move){.cluster = c, .target = ((uint32_t)leader + 1) % members};
    request_init(&move->request, on_moved);
    return c;
}

static void begin(struct move *move, uint32_t leader)
{
    replica_transfer(cluster_replica(move->cluster, leader), &move->request, 100 + move->target);
}

static void run_until_done(struct move *move, uint64_t within)
{
    uint64_t end = cluster_now(move->cluster) + within;
    while (!move->done && cluster_now(move->cluster) < end)
        cluster_run(move->cluster, MS / 10);
    assert_true(move->done);
    assert_null(cluster_violation(move->cluster));
}

static void it_is_done_when_the_successor_leads(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++) {
        struct move move;
        uint32_t leader;
        struct cluster *c = ask(seed, 3, &leader, &move);
        cluster_slow_disk(c, move.target);
        begin(&move, leader);
        run_until_done(&move, 5 * SEC);
        assert_int_equal(move.status, STATUS_OK);
        assert_true(move.target_leads);
        cluster_run(c, SEC);
        assert_true(leads(c, move.target));
        cluster_free(c);
    }
}

static void it_is_tried_again_when_the_successor_did_not_answer(void **state)
{
    (void)state;
    struct move move;
    uint32_t leader;
    struct cluster *c = ask(3, 3, &leader, &move);
    cluster_cut(c, leader, move.target, true);
    begin(&move, leader);
    cluster_run(c, 1500 * MS);
    assert_false(move.done);
    uint64_t before = cluster_acknowledged(c);
    cluster_put(c, leader); /* it is given up for a while, and clients are served */
    cluster_run(c, 100 * MS);
    assert_int_equal(cluster_acknowledged(c), before + 1);
    cluster_heal(c);
    run_until_done(&move, 5 * SEC);
    assert_int_equal(move.status, STATUS_OK);
    assert_true(move.target_leads);
    cluster_free(c);
}

static void it_has_failed_when_another_one_leads(void **state)
{
    (void)state;
    struct move move;
    uint32_t leader;
    struct cluster *c = ask(5, 5, &leader, &move);
    cluster_crash(c, move.target, false);
    begin(&move, leader);
    cluster_pause(c, leader, true);
    cluster_run(c, 3 * SEC);
    cluster_pause(c, leader, false);
    run_until_done(&move, SEC);
    assert_int_equal(move.status, STATUS_NOT_LEADER);
    cluster_free(c);
}

static void it_times_out_if_the_successor_never_answers(void **state)
{
    (void)state;
    struct move move;
    uint32_t leader;
    struct cluster *c = ask(4, 3, &leader, &move);
    cluster_crash(c, move.target, false);
    begin(&move, leader);
    run_until_done(&move, 60 * SEC);
    assert_int_equal(move.status, STATUS_TIMEOUT);
    assert_true(leads(c, leader));
    cluster_free(c);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_is_done_when_the_successor_leads),
        cmocka_unit_test(it_is_tried_again_when_the_successor_did_not_answer),
        cmocka_unit_test(it_has_failed_when_another_one_leads),
        cmocka_unit_test(it_times_out_if_the_successor_never_answers),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
