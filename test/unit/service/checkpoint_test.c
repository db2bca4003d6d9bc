/* Lease checkpoints in one machine. */
#include "service/support_machine.h"

#define LEASE 7
#define ROUND 5

static void begin(struct feed *feed)
{
    feed_init(feed);
    feed_apply(feed,
               &(struct command){.kind = COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(LEASE, 60)});
    feed_apply(feed,
               &(struct command){.kind = COMMAND_LESSOR, .lessor = {.node = 2, .round = ROUND}});
}

static struct lease_info lease_of(struct machine *machine)
{
    struct lease_info info;
    assert_true(store_lease_get(machine_store(machine), LEASE, &info));
    return info;
}

/* Returns the lease's remaining time afterwards. */
static int64_t checkpoint(struct feed *feed, uint64_t round, uint64_t generation, int64_t remaining)
{
    const int64_t id = LEASE;
    feed_apply(feed,
               &(struct command){.kind = COMMAND_LEASE_CHECKPOINT,
                                 .payload = EXPIRE_PAYLOAD(.ids = &id, .generations = &generation,
                                                           .remaining = &remaining, .count = 1,
                                                           .node = 2, .round = round)});
    return lease_of(feed->machine).remaining;
}

static void only_the_current_lessor_sets_checkpoints(void **state)
{
    (void)state;
    struct feed feed;
    begin(&feed);
    assert_int_equal(checkpoint(&feed, ROUND - 1, 1, 30), 0);
    assert_int_equal(checkpoint(&feed, ROUND, 1, 30), 30);
    assert_int_equal(checkpoint(&feed, ROUND, 1, 61), 60);
    feed_release(&feed);
}

static void clearing_voids_checkpoints_in_flight(void **state)
{
    (void)state;
    struct feed feed;
    begin(&feed);
    assert_int_equal(checkpoint(&feed, ROUND, 1, 30), 30);
    assert_int_equal(checkpoint(&feed, ROUND, 1, 0), 0);
    assert_int_equal(checkpoint(&feed, ROUND, 1, 20), 0);
    assert_int_equal(checkpoint(&feed, ROUND, lease_of(feed.machine).generation, 50), 50);
    assert_int_equal(checkpoint(&feed, ROUND, 1, 0), 50);
    feed_release(&feed);
}

static void an_imported_checkpoint_counts_only_below_the_ttl(void **state)
{
    (void)state;
    struct feed feed;
    feed_init(&feed);
    struct store *store = machine_store(feed.machine);
    struct store_loader *loader = store_load(store);
    assert_true(store_load_begin(loader, &(struct store_begin){.revision = 1, .leases = 1}));
    assert_true(store_load_lease(loader, LEASE, 60));
    store_load_checkpoint(loader, LEASE + 1, 30);
    store_load_checkpoint(loader, LEASE, 60);
    store_load_checkpoint(loader, LEASE, -1);
    assert_false(store_has_lease_checkpoints(store));
    store_load_checkpoint(loader, LEASE, 59);
    assert_true(store_load_complete(loader));
    assert_int_equal(store_load_end(loader), STATUS_OK);
    assert_true(store_has_lease_checkpoints(store));
    assert_int_equal(lease_of(feed.machine).remaining, 59);
    feed_release(&feed);
}

static void a_walk_of_the_leases_continues_after_its_lease_gets_a_new_generation(void **state)
{
    (void)state;
    struct feed feed;
    struct lease_info at = {0};
    begin(&feed);
    struct store *store = machine_store(feed.machine);
    assert_int_equal(store_lease_grant(store, 2, 60), REFUSAL_NONE);
    assert_int_equal(store_lease_grant(store, 3, 60), REFUSAL_NONE);
    assert_true(store_lease_next(store, &at) && at.id == LEASE);
    assert_true(store_lease_next(store, &at) && at.id == 2);
    store_lease_checkpoint(store, 2, 0);
    assert_true(store_lease_next(store, &at) && at.id == 3);
    assert_true(store_lease_next(store, &at) && at.id == 2);
    assert_false(store_lease_next(store, &at));
    feed_release(&feed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_current_lessor_sets_checkpoints),
        cmocka_unit_test(clearing_voids_checkpoints_in_flight),
        cmocka_unit_test(an_imported_checkpoint_counts_only_below_the_ttl),
        cmocka_unit_test(a_walk_of_the_leases_continues_after_its_lease_gets_a_new_generation),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
