/* When a member compresses: under load, when idle, and near its quota. */
#include "replica/storage/storage.h"
#include "replica/support_cluster.h"
#include "sim/compressor.h"
#include "test.h"

#include <stdio.h>

#define MS UINT64_C(1000000)
#define VALUE_SIZE 10000U

static void on_answer(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    assert_int_equal(status, STATUS_OK);
    assert_int_equal(result->refusal, REFUSAL_NONE);
}

/* Puts zeros, one request after the other and without a pause. Returns the greatest backlog. */
static uint64_t put_busily(struct cluster *c, uint32_t member, uint32_t count)
{
    static const uint8_t value[VALUE_SIZE];
    struct replica *r = cluster_replica(c, member);
    uint64_t greatest = 0;
    for (uint32_t key = 0; key < count; key++) {
        char raw[16];
        struct request request;
        struct command command = {.kind = COMMAND_PUT};
        command.put.key = bytes_of(raw, (size_t)snprintf(raw, sizeof raw, "%u", key));
        command.put.value = bytes_of(value, sizeof value);
        request_init(&request, on_answer);
        replica_submit(r, &request, &command);
        while (request.kind != REQUEST_NONE)
            cluster_run(c, MS / 10);
        greatest = max_u64(greatest, compression_backlog(r));
    }
    return greatest;
}

static struct cluster *started(uint64_t quota, uint64_t backlog)
{
    struct cluster *c = cluster_new_compressing(1, 1, quota, backlog);
    cluster_run(c, 5000 * MS);
    assert_true(compression_active(cluster_replica(c, 0)));
    return c;
}

static void a_busy_member_keeps_a_bounded_backlog_and_an_idle_one_none(void **state)
{
    (void)state;
    uint64_t limit = UINT64_C(20) * VALUE_SIZE;
    struct cluster *c = started(0, limit);
    assert_in_range(put_busily(c, 0, 100), limit - VALUE_SIZE, limit + VALUE_SIZE);
    cluster_run(c, 100 * MS);
    assert_int_equal(compression_backlog(cluster_replica(c, 0)), 0);
    assert_true(quota_used(cluster_replica(c, 0)) < limit / 2);
    cluster_free(c);
}

static void the_backlog_does_not_use_up_the_quota(void **state)
{
    (void)state;
    struct cluster *c = started(UINT64_C(20) * VALUE_SIZE, 0);
    assert_true(put_busily(c, 0, 200) > 0);
    assert_false(machine_alarmed(replica_machine(cluster_replica(c, 0)), ALARM_NO_SPACE, 0));
    cluster_free(c);
}

static void replay_compresses_as_it_goes(void **state)
{
    (void)state;
    uint64_t limit = UINT64_C(5) * VALUE_SIZE;
    struct cluster *c = started(0, limit);
    put_busily(c, 0, 100);
    cluster_crash(c, 0, false);
    cluster_restart(c, 0);
    assert_true(store_keys(machine_store(replica_machine(cluster_replica(c, 0)))) >= 99);
    assert_true(quota_used(cluster_replica(c, 0)) < 3 * limit);
    cluster_free(c);
}

static size_t compress_wrongly(struct compressor *self, struct bytes value, struct bytes base,
                               uint8_t *out, size_t capacity)
{
    size_t size = sim_compressor()->compress_fast(self, value, base, out, capacity);
    out[1] ^= 1;
    return size;
}

static void on_refusal(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    assert_int_equal(status, STATUS_OK);
    assert_int_equal(result->refusal, REFUSAL_VALUE_DAMAGED);
}

static void a_put_that_its_proposer_damaged_fails_and_stops_no_member(void **state)
{
    (void)state;
    uint8_t value[VALUE_SIZE];
    struct request request;
    struct compressor faulty = *sim_compressor();
    struct cluster *c = cluster_new_compressing(1, 3, 0, 0);
    cluster_run(c, 5000 * MS);
    struct replica *r = cluster_replica(c, 0);
    for (size_t i = 0; i < sizeof value; i++)
        value[i] = (uint8_t)(i / 8);
    faulty.compress_fast = compress_wrongly;
    r->config.compressor = &faulty;
    request_init(&request, on_refusal);
    replica_submit(r, &request,
                   &(struct command){COMMAND_PUT, .put = {.key = bytes_text("k"),
                                                          .value = bytes_of(value, sizeof value)}});
    r->config.compressor = sim_compressor();
    cluster_run(c, 1000 * MS);
    assert_int_equal(request.kind, REQUEST_NONE);
    for (uint32_t i = 0; i < 3; i++)
        assert_true(cluster_alive(c, i) && cluster_slot(c, i) == cluster_slot(c, 0));
    assert_null(cluster_violation(c));
    cluster_free(c);
}

static unsigned fatal_calls;

static void count_fatal(void *owner, const char *what)
{
    (void)owner;
    fatal_calls += strstr(what, "does not match its checksum") != NULL;
}

static void a_diverged_member_exits_when_it_reads_a_damaged_value(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_compressing(1, 3, 0, 0);
    cluster_run(c, 5000 * MS);
    struct replica *r = cluster_replica(c, 0);
    replica_diverge(r, 1);
    cluster_run(c, 5000 * MS);
    assert_true(r->failed && cluster_alive(c, 0));
    r->config.on_fatal = count_fatal;
    store_report_damage(machine_store(r->machine), 2);
    store_report_damage(machine_store(r->machine), 3);
    assert_int_equal(fatal_calls, 1);
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_busy_member_keeps_a_bounded_backlog_and_an_idle_one_none),
        cmocka_unit_test(the_backlog_does_not_use_up_the_quota),
        cmocka_unit_test(replay_compresses_as_it_goes),
        cmocka_unit_test(a_put_that_its_proposer_damaged_fails_and_stops_no_member),
        cmocka_unit_test(a_diverged_member_exits_when_it_reads_a_damaged_value),
    };
    cluster_use_engine(engines_all[0]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
