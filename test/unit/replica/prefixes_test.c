/* Local reads for a prefix, in clusters over distances: which reads are local, and which writes
 * wait for the holder. The simulator's oracles judge every read. */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "service/kv/command.h"
#include "service/stream/command.h"
#include "service/users/command.h"
#include "test.h"

#define MS MILLISECOND
#define LEASE (800 * MS)
#define NEAR_MS 22 /* from Virginia to Toronto and back */
#define FAR_MS 173 /* to Tokyo and back */

enum {
    VIRGINIA,
    TORONTO,
    TOKYO
};
static const char *const regions[] = {"virginia", "toronto", "tokyo"};

static struct key_range range_of(const char *key, const char *end)
{
    return (struct key_range){bytes_text(key), bytes_text(end)};
}

static struct command get(const char *key, const char *end)
{
    return (struct command){.kind = COMMAND_RANGE, .range.range = range_of(key, end)};
}

static struct command put(const char *key)
{
    return (struct command){.kind = COMMAND_PUT, .put.key = bytes_text(key)};
}

static struct command removal(const char *key, const char *end)
{
    return (struct command){.kind = COMMAND_DELETE, .delete.range = range_of(key, end)};
}

static struct command txn(const struct command *success, const struct command *failure)
{
    return (struct command){.kind = COMMAND_TXN,
                            .txn = {.success = success,
                                    .success_count = success != NULL,
                                    .failure = failure,
                                    .failure_count = failure != NULL}};
}

static uint64_t read_ms(struct cluster *c, uint32_t member, struct command command)
{
    uint64_t began = cluster_now(c);
    cluster_ask(c, member, &command);
    assert_true(cluster_run_until_quiet(c, 20 * SECOND));
    return (cluster_now(c) - began) / MS;
}

static void take_lease(struct cluster *c, uint32_t member, const char *key)
{
    read_ms(c, member, get(key, ""));
    cluster_run(c, 2 * SECOND);
    assert_int_equal(read_ms(c, member, get(key, "")), 1);
}

static uint64_t write_ms(struct cluster *c, struct command command)
{
    struct request request;
    uint64_t began = cluster_now(c);
    request_init(&request, request_ignore);
    cluster_submit(c, VIRGINIA, &request, &command);
    while (request.kind != REQUEST_NONE)
        cluster_run(c, MS);
    return (cluster_now(c) - began) / MS;
}

static struct cluster *begin(const struct engine_ops *engine)
{
    cluster_use_engine(engine);
    struct cluster *c = cluster_new_prefixed(regions, 3, 3, LEASE, 1 << VIRGINIA | 1 << TOKYO);
    take_lease(c, TOKYO, "k000");
    return c;
}

static void finish(struct cluster *c)
{
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void only_writes_that_may_affect_the_prefix_wait(void **state)
{
    struct cluster *c = begin(*state);
    struct command inside = put("k000/a");
    struct command outside = put("k001");
    struct command nested = txn(NULL, &inside);
    struct command read = get("k000", "");
    struct command grant = {.kind = COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(7, 100)};
    const struct command harmless[] = {
        outside, put("k00"), removal("k", "k000"), removal("k001", "z"), txn(&outside, &read),
        grant};
    const struct command marked[] = {
        inside,
        removal("k000/z", ""),
        removal("a", "z"),
        {.kind = COMMAND_DELETE, .delete.range = {bytes_text("a"), bytes_of("", 1)}},
        txn(&outside, &inside),
        txn(&outside, &nested),
        {.kind = COMMAND_LEASE_REVOKE, .payload = LEASE_PAYLOAD(7, 0)},
        {.kind = COMMAND_COMPACT, .payload = COMPACT_PAYLOAD(2)},
        {.kind = COMMAND_ALARM},
        {.kind = COMMAND_USERS,
         .payload = PAYLOAD_OF(struct users_change, {.verb = ROLES_ADD, .name = bytes_text("r")})}};
    uint64_t harmless_ms = *state == &engine_mencius ? FAR_MS : NEAR_MS;
    for (size_t i = 0; i < COUNT_OF(harmless); i++)
        assert_in_range(write_ms(c, harmless[i]), harmless_ms - 1, harmless_ms + 1);
    for (size_t i = 0; i < COUNT_OF(marked); i++)
        assert_true(write_ms(c, marked[i]) >= FAR_MS - 1);
    finish(c);
}

static uint64_t settle_ms(struct cluster *c, const char *key)
{
    struct command write = put(key);
    struct command transaction = txn(&write, NULL);
    struct stream_settlement item = {.id = {1, 1}};
    struct command settle = {.kind = COMMAND_STREAM_SETTLE};
    *STREAM_COMMAND(&settle) = (struct stream_command){
        .name = bytes_text("jobs"),
        .group = bytes_text("workers"),
        .settle = {.items = &item, .items_count = 1, .txn = &transaction.txn}};
    return write_ms(c, settle);
}

static void the_transaction_of_another_service_waits_like_any_other(void **state)
{
    struct cluster *c = begin(*state);
    settle_ms(c, "k001"); /* it may raise the cluster version */
    take_lease(c, TOKYO, "k000");
    assert_true(settle_ms(c, "k000") >= FAR_MS - 1);
    assert_true(settle_ms(c, "k001") <= NEAR_MS + 1 || *state == &engine_mencius);
    finish(c);
}

static void only_reads_inside_the_prefix_are_local(void **state)
{
    struct cluster *c = begin(*state);
    struct command inside = get("k000/a", "k000/b");
    struct command outside = get("k001", "");
    struct command future = inside;
    struct command count = get("k000", "");
    future.range.revision = 1000;
    count.range.count_only = true;
    const struct command local[] = {inside, get("k000", "k001"), txn(&inside, &inside)};
    const struct command remote[] = {outside, get("k000", "k002"),    get("k00", "k000/"), future,
                                     count,   txn(&inside, &outside), txn(NULL, NULL)};
    for (size_t i = 0; i < COUNT_OF(local); i++)
        assert_int_equal(read_ms(c, TOKYO, local[i]), 1);
    for (size_t i = 0; i < COUNT_OF(remote); i++)
        assert_true(read_ms(c, TOKYO, remote[i]) >= FAR_MS - 1);
    finish(c);
}

static void a_covered_read_waits_neither_for_other_writes_nor_for_other_reads(void **state)
{
    struct cluster *c = begin(*state);
    struct request others[2 * READ_ROUNDS_MAX];
    struct request covered;
    write_ms(c, put("k001"));
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        request_init(&others[i], request_ignore);
        replica_read(cluster_replica(c, TOKYO), &others[i]);
        request_init(&covered, request_ignore);
        replica_read_covered(cluster_replica(c, TOKYO), &covered);
        cluster_read_recent(c, TOKYO); /* wakes the member */
        cluster_run(c, 6 * MS);
        assert_true(covered.kind == REQUEST_NONE || *state == &engine_mencius);
        replica_cancel(&covered);
    }
    cluster_run(c, SECOND);
    finish(c);
}

static void a_holder_restarts_with_another_prefix(void **state)
{
    struct cluster *c = begin(*state);
    cluster_choose_prefix(c, 2);
    cluster_crash(c, TOKYO, false);
    cluster_restart(c, TOKYO);
    cluster_run(c, SECOND);
    take_lease(c, TOKYO, "k002");
    assert_true(write_ms(c, put("k002")) >= FAR_MS - 1);
    assert_true(write_ms(c, put("k000")) <= NEAR_MS + 1 || *state == &engine_mencius);
    finish(c);
}

int main(void)
{
    int failed = 0;
    for (size_t i = 0; engines_all[i] != NULL; i++) {
        void *engine = (void *)(uintptr_t)engines_all[i];
        const struct CMUnitTest tests[] = {
            cmocka_unit_test_prestate(only_writes_that_may_affect_the_prefix_wait, engine),
            cmocka_unit_test_prestate(the_transaction_of_another_service_waits_like_any_other,
                                      engine),
            cmocka_unit_test_prestate(only_reads_inside_the_prefix_are_local, engine),
            cmocka_unit_test_prestate(
                a_covered_read_waits_neither_for_other_writes_nor_for_other_reads, engine),
            cmocka_unit_test_prestate(a_holder_restarts_with_another_prefix, engine),
        };
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
