/* COPY in one machine. */
#include "machine/timestamps.h"
#include "service/support_machine.h"

static enum refusal copy(struct feed *feed, struct command_copy fields)
{
    return feed_apply(feed, &(struct command){.kind = COMMAND_COPY,
                                              .payload = PAYLOAD_OF(struct command_copy, fields)})
        ->refusal;
}

static void a_key_keeps_its_past_and_its_lease(void **state)
{
    (void)state;
    struct feed feed;
    struct lease_info held;
    struct kv kv = {bytes_text("k"),   bytes_text("v"), .create_revision = 5,
                    .mod_revision = 9, .version = 3,    .lease = 7};
    struct command_copy first = {1, 20, true, .changes = &kv, .changes_count = 1};
    feed_init(&feed);
    struct store *store = machine_store(feed.machine);
    assert_int_equal(copy(&feed, first), REFUSAL_NONE);
    assert_int_equal(copy(&feed, first), REFUSAL_COPY_MISPLACED);
    assert_int_equal(store_compacted(store), 20);
    assert_true(store_lease_get(store, 7, &held) && held.ttl == LEASE_TTL_MAX);

    struct lease_info lease = {.id = 7, .ttl = 10};
    assert_int_equal(copy(&feed, (struct command_copy){.leases = &lease, .leases_count = 1}),
                     REFUSAL_NONE);
    assert_false(store_lease_is(store, 7, held.generation));
    assert_true(feed_get(&feed, "k", &kv) && kv.lease == 7 && kv.mod_revision == 9);
    assert_int_equal(feed_put(&feed, "k", "w"), REFUSAL_NONE);
    assert_true(feed_get(&feed, "k", &kv));
    assert_true(kv.create_revision == 5 && kv.mod_revision == 21 && kv.version == 4);
    feed_release(&feed);
}

static void copied_revisions_have_no_timestamps(void **state)
{
    (void)state;
    struct feed feed;
    struct timestamp moment;
    feed_init(&feed);
    assert_int_equal(copy(&feed, (struct command_copy){.after = 1, .upto = 20}), REFUSAL_NONE);
    assert_int_equal(feed_put(&feed, "k", "v"), REFUSAL_NONE);
    assert_false(timestamp_of(feed.machine, 10, &moment));
    assert_true(timestamp_of(feed.machine, 21, &moment));
    feed_release(&feed);
}

static int64_t below(struct prng *prng, uint64_t bound)
{
    return (int64_t)prng_below(prng, bound);
}

/* Also while compaction is behind, or in the middle of a pass. */
static void whatever_is_accepted_makes_a_snapshot_that_loads(void **state)
{
    (void)state;
    struct feed feed;
    struct prng prng = prng_seed(1);
    uint32_t accepted = 0;
    feed_init(&feed);
    struct store *store = machine_store(feed.machine);
    for (int round = 0; round < 4000; round++) {
        struct kv changes[3] = {0};
        struct lease_info lease = {.id = below(&prng, 8), .ttl = round % 50};
        int64_t after = store_revision(store);
        int64_t revision = after + (round % 7 != 0);
        for (struct kv *kv = changes; kv < changes + 3; kv++) {
            kv->key = random_key(&prng);
            kv->value = random_key(&prng);
            kv->mod_revision = revision += below(&prng, 3) - (round % 11 == 0);
            kv->create_revision = revision - below(&prng, 2);
            kv->version = below(&prng, 4);
            kv->lease = below(&prng, 3);
        }
        struct command_copy fields = {
            after, revision + round % 5 - 1, round % 3 == 0, changes, 3, &lease, 1};
        bool taken = copy(&feed, fields) == REFUSAL_NONE;
        assert_int_equal(store_revision(store), taken ? fields.upto : after);
        accepted += taken;
        if (round % 4 == 0)
            store_work(store, 2);
        struct machine *loaded =
            machine_copy(feed.machine, &feed.mem, machine_era(feed.machine), &prng);
        assert_int_equal(machine_digest(loaded), machine_digest(feed.machine));
        machine_free(loaded);
    }
    assert_in_range(accepted, 1000, 3000);
    feed_release(&feed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_key_keeps_its_past_and_its_lease),
        cmocka_unit_test(copied_revisions_have_no_timestamps),
        cmocka_unit_test(whatever_is_accepted_makes_a_snapshot_that_loads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
