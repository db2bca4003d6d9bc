/* Fair admission on simulated members: a flood delays and refuses only its own writes, and no
 * connection's writes are reordered. */
#include "base/support_effort.h"
#include "replica/proposals/proposals.h"
#include "replica/support_cluster.h"
#include "service/consul/command.h"
#include "sim/internal.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>

#define QUOTA (UINT64_C(64) * 1024 * 1024) /* the backlog is 8 MiB */
#define WRITES_MAX 4096U
#define LARGE 40000U
#define SMALL 10U

struct write {
    struct request request;
    uint64_t began_ns;
    uint64_t took_ns;
    uint32_t place; /* in the order of the answers */
    int64_t revision;
    enum status status;
    bool done;
};

static struct cluster *cluster;
static struct write *writes;
static uint32_t writes_count;
static uint32_t via;
static uint32_t answers;

static void begin_in(struct cluster *c, uint32_t after_leader)
{
    cluster = c;
    writes = calloc(WRITES_MAX, sizeof *writes);
    writes_count = 0;
    cluster_run(c, 3 * SECONDS);
    via = ((uint32_t)cluster_run_until_leader(c, 20 * SECONDS) + after_leader) % 3;
}

static void begin(uint64_t seed, uint32_t after_leader)
{
    begin_in(cluster_new_with(seed, 3, 0, QUOTA), after_leader);
}

static void finish(void)
{
    if (cluster_violation(cluster) != NULL)
        fail_msg("%s", cluster_violation(cluster));
    cluster_free(cluster);
    free(writes);
}

static void on_done(struct request *request, enum status status, const struct result *result)
{
    struct write *write = container_of(request, struct write, request);
    assert_false(write->done);
    write->done = true;
    write->place = answers++;
    write->status = status;
    write->took_ns = cluster_now(cluster) - write->began_ns;
    if (status == STATUS_OK)
        write->revision = result->revision;
}

static struct bytes key_of(const struct write *write, char raw[16])
{
    return bytes_of(raw, (size_t)snprintf(raw, 16, "w%u", (unsigned)(write - writes)));
}

static struct write *new_write(uint64_t account, uint64_t connection)
{
    assert_in_range(writes_count, 0, WRITES_MAX - 1);
    struct write *write = &writes[writes_count++];
    write->began_ns = cluster_now(cluster);
    request_init(&write->request, on_done);
    write->request.sender = (struct sender){account, connection};
    return write;
}

static struct write *put(uint64_t account, uint64_t connection, size_t size)
{
    static const uint8_t value[LARGE];
    char raw[16];
    struct write *write = new_write(account, connection);
    struct command command = {.kind = COMMAND_PUT};
    command.put.key = key_of(write, raw);
    command.put.value = bytes_of(value, size);
    cluster_submit(cluster, via, &write->request, &command);
    return write;
}

/* Account 1 writes on these connections until it is refused. */
static void flood(uint32_t connections)
{
    struct write *write;
    do
        write = put(1, 100 + writes_count % connections, LARGE);
    while (!write->done);
    assert_int_equal(write->status, STATUS_BUSY);
}

static bool is_applied(const struct write *write)
{
    char raw[16];
    struct kv kv;
    struct store *store = machine_store(replica_machine(cluster_replica(cluster, via)));
    return store_get(store, key_of(write, raw), NULL, &kv);
}

static void await(const struct write *write)
{
    for (uint32_t i = 0; i < 100000 && !write->done; i++)
        cluster_run(cluster, MS);
    assert_true(write->done);
}

static uint32_t count_with(enum status status)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < writes_count; i++)
        count += writes[i].done && writes[i].status == status;
    return count;
}

static void assert_overtakes(const struct write *write, uint32_t others_max)
{
    await(write);
    assert_int_equal(write->status, STATUS_OK);
    assert_in_range(write->revision, 1, others_max);
}

static void a_small_client_waits_only_for_the_batches_in_flight(void **state)
{
    (void)state;
    for (uint32_t after_leader = 0; after_leader < 2; after_leader++) {
        begin(1, after_leader);
        flood(1);
        assert_in_range(writes_count, 200, 220);
        struct write *same_host = put(1, 2, SMALL);
        struct write *other_host = put(2, 3, SMALL);
        assert_overtakes(same_host, 15);
        assert_overtakes(other_host, 15);
        finish();
    }
}

static void more_connections_give_an_account_no_larger_share(void **state)
{
    (void)state;
    begin(2, 0);
    flood(100);
    struct write *last = NULL;
    for (uint32_t i = 0; i < 10; i++)
        last = put(2, 2, LARGE);
    assert_overtakes(last, 35);
    finish();
}

static void a_small_write_does_not_wait_for_a_round_of_equal_floods(void **state)
{
    (void)state;
    begin(7, 0);
    flood(50);
    await(&writes[12]);
    uint32_t applied = count_with(STATUS_OK);
    assert_overtakes(put(1, 2, SMALL), applied + 12);
    finish();
}

/* Adds a write without the checks of admission, which would raise the cluster version. */
static struct write *add(struct write *write, struct command command, bool large)
{
    assert_int_equal(proposals_add(cluster_replica(cluster, via),
                                   &(struct request *){&write->request}, &command, 1, large),
                     STATUS_OK);
    return write;
}

static void put_again(struct request *request, enum status status, const struct result *result)
{
    on_done(request, status, result);
    if (writes_count < 200)
        put(0, 0, LARGE)->request.done = put_again;
}

static void a_write_that_needs_an_empty_batch_gets_one(void **state)
{
    (void)state;
    begin(8, 0);
    for (uint32_t i = 0; i < BATCHES_INFLIGHT_MAX; i++)
        put(0, 0, LARGE)->request.done = put_again;
    put(1, 1, LARGE);
    struct write *large =
        add(new_write(1, 1), (struct command){.kind = COMMAND_PUT, .put.key = bytes_text("large")},
            true);
    assert_overtakes(large, 40);
    cluster_run(cluster, 10 * SECONDS);
    finish();
}

static struct write *renew(uint64_t connection)
{
    return add(new_write(1, connection),
               (struct command){
                   .kind = COMMAND_CONSUL_SESSION_RENEW,
               },
               false);
}

static void renewals_overtake_unless_they_are_a_flood(void **state)
{
    (void)state;
    begin(9, 0);
    flood(1);
    await(renew(100));
    assert_in_range(count_with(STATUS_OK), 1, 20);
    for (uint32_t i = 0; i < 3500; i++)
        renew(101);
    struct write *last = renew(101);
    struct write *other = put(2, 2, SMALL);
    await(other);
    await(last);
    assert_true(other->place < last->place);
    cluster_run(cluster, 10 * SECONDS);
    finish();
}

/* Otherwise the batches would fill the backlog, and renewals would be refused. */
static void bypassing_writes_do_not_turn_a_flood_into_batches(void **state)
{
    (void)state;
    begin(10, 0);
    for (uint32_t i = 0; i < 50; i++) {
        put(1, 1, LARGE);
        put(0, 0, SMALL);
    }
    assert_int_equal(proposals_pending(cluster_replica(cluster, via)), BATCHES_INFLIGHT_MAX + 1);
    cluster_run(cluster, 10 * SECONDS);
    assert_int_equal(count_with(STATUS_OK), 100);
    finish();
}

static void the_members_own_writes_pass_a_full_backlog(void **state)
{
    (void)state;
    begin(3, 0);
    flood(1);
    assert_false(replica_crowded(cluster_replica(cluster, via))); /* so leases expire */
    assert_true(replica_backlogged(cluster_replica(cluster, via)));
    assert_overtakes(put(0, 0, SMALL), 15);
    finish();
}

static void nothing_is_admitted_after_an_eviction_until_it_is_reported(void **state)
{
    (void)state;
    begin(4, 0);
    flood(1);
    struct write *evicted = &writes[writes_count - 2];
    struct write *other = put(2, 2, LARGE);
    assert_false(evicted->done);
    replica_cancel(&other->request);
    for (uint32_t i = 0; i < 2; i++)
        assert_true(queues_evict(&cluster_replica(cluster, via)->proposals.queues,
                                 (struct sender){3, 3}, 0));
    assert_int_equal(put(1, 100, SMALL)->status, STATUS_BUSY);
    cluster_run(cluster, 10 * SECONDS);
    assert_int_equal(evicted->status, STATUS_BUSY);
    assert_false(is_applied(evicted));
    assert_false(is_applied(other));
    assert_overtakes(put(1, 100, SMALL), WRITES_MAX);
    finish();
}

static void a_queued_write_that_times_out_is_never_applied(void **state)
{
    (void)state;
    begin(5, 0);
    cluster_pause(cluster, (via + 1) % 3, true);
    cluster_pause(cluster, (via + 2) % 3, true);
    flood(1);
    struct write *queued = &writes[20];
    await(queued);
    assert_int_equal(queued->status, STATUS_TIMEOUT);
    assert_in_range(queued->took_ns, 0,
                    cluster_replica(cluster, via)->request_timeout_ns + 10 * MS);
    cluster_pause(cluster, (via + 1) % 3, false);
    cluster_pause(cluster, (via + 2) % 3, false);
    cluster_run(cluster, 10 * SECONDS);
    assert_true(is_applied(&writes[0]));
    assert_false(is_applied(queued));
    finish();
}

static uint64_t time_of_lone_writer(uint64_t round_trip_ns, uint64_t connection)
{
    begin(6, 0);
    struct replica *r = cluster_replica(cluster, via);
    container_of(r->world, struct sim_member, world)->sim->options.delay_ns = round_trip_ns / 2;
    struct write *last = NULL;
    for (uint32_t i = 0; i < 80; i++)
        last = put(1, connection, LARGE);
    await(last);
    assert_int_equal(count_with(STATUS_OK), 80);
    uint64_t took = last->took_ns;
    finish();
    return took;
}

static void a_lone_writer_loses_no_throughput(void **state)
{
    (void)state;
    for (uint64_t ms = 1; ms <= 200; ms += 199) {
        uint64_t unqueued = time_of_lone_writer(ms * MS, 0);
        assert_in_range(time_of_lone_writer(ms * MS, 1), 0, unqueued * 105 / 100);
    }
}

static void disturb(struct prng *prng)
{
    uint32_t other = (via + 1 + (uint32_t)prng_below(prng, 2)) % 3;
    switch (prng_below(prng, 6)) {
    case 0:
        cluster_cut(cluster, via, other, true);
        break;
    case 1:
        cluster_heal(cluster);
        break;
    case 2:
        cluster_transfer(cluster, via, other);
        break;
    default:
        replica_cancel(&writes[prng_below(prng, writes_count)].request);
    }
}

#define CONNECTIONS 6U

static void check_history(void)
{
    int64_t latest[CONNECTIONS + 1] = {0};
    struct store *store = machine_store(replica_machine(cluster_replica(cluster, via)));
    for (const struct write *write = writes; write < writes + writes_count; write++) {
        char raw[16];
        struct kv kv;
        assert_int_equal(write->request.kind, REQUEST_NONE);
        if (!store_get(store, key_of(write, raw), NULL, &kv)) {
            assert_false(write->done && write->status == STATUS_OK);
            continue;
        }
        assert_false(write->done && write->status == STATUS_BUSY);
        assert_int_equal(kv.version, 1);
        assert_true(kv.mod_revision > latest[write->request.sender.connection]);
        latest[write->request.sender.connection] = kv.mod_revision;
    }
}

static void writes_keep_their_order_and_refused_ones_are_not_applied(void **state)
{
    (void)state;
    uint32_t refused = 0;
    for (uint64_t seed = 1, seeds = 5 * effort(2); seed <= seeds; seed++) {
        struct prng prng = prng_seed(seed);
        cluster_use_engine(engines_all[seed % 5]);
        begin(seed, (uint32_t)prng_below(&prng, 3));
        for (uint32_t burst = 0; burst < 8; burst++) {
            for (uint64_t i = 1 + prng_below(&prng, 200); i > 0; i--) {
                uint64_t connection = 1 + prng_below(&prng, 1 + prng_below(&prng, CONNECTIONS));
                put(connection / 3, connection, prng_below(&prng, LARGE));
            }
            disturb(&prng);
            cluster_run(cluster, prng_below(&prng, 10 * MS));
        }
        cluster_heal(cluster);
        cluster_run(cluster, 20 * SECONDS);
        check_history();
        refused += count_with(STATUS_BUSY);
        finish();
    }
    assert_true(refused > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_small_client_waits_only_for_the_batches_in_flight),
        cmocka_unit_test(more_connections_give_an_account_no_larger_share),
        cmocka_unit_test(a_small_write_does_not_wait_for_a_round_of_equal_floods),
        cmocka_unit_test(a_write_that_needs_an_empty_batch_gets_one),
        cmocka_unit_test(renewals_overtake_unless_they_are_a_flood),
        cmocka_unit_test(bypassing_writes_do_not_turn_a_flood_into_batches),
        cmocka_unit_test(the_members_own_writes_pass_a_full_backlog),
        cmocka_unit_test(nothing_is_admitted_after_an_eviction_until_it_is_reported),
        cmocka_unit_test(a_queued_write_that_times_out_is_never_applied),
        cmocka_unit_test(a_lone_writer_loses_no_throughput),
        cmocka_unit_test(writes_keep_their_order_and_refused_ones_are_not_applied),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
