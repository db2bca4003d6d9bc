/* The machine at its bounds, and with snapshots that pass their checksums but make no sense. */
#include "machine/state.h"
#include "quorum/support_era.h"
#include "service/support_machine.h"

static enum status load(struct feed *feed, struct bytes snapshot)
{
    struct era era = era_of(3);
    struct machine *machine = machine_new(&feed->mem, &era);
    struct machine_loader *loader = machine_load(machine, CLUSTER_VERSION_LATEST);
    enum status status = machine_load_piece(loader, snapshot);
    enum status end = machine_load_end(loader);
    assert_int_equal(end, status);
    machine_free(machine);
    return status;
}

static void a_snapshot_with_an_impossible_record_is_refused(void **state)
{
    (void)state;
    struct feed feed;
    feed_init(&feed);
    feed.machine->era.cluster_version = CLOCK_CLUSTER_VERSION;
    keyspace_put(feed.machine->keyspaces[0], bytes_text("key"), bytes_text("value"));
    struct machine_saver *saver = machine_save(feed.machine);
    while (machine_save_next(saver, &feed.buffer))
        continue;
    machine_save_end(saver);
    struct bytes snapshot = buffer_bytes(&feed.buffer);
    assert_int_equal(load(&feed, snapshot), STATUS_OK);
    size_t row = 4 + (size_t)load_u32(snapshot.data);
    /* Of the first record: the size and the kind. Of the row: the kind, keyspace and key size. */
    const size_t offsets[] = {3, 4, row + 4, row + 5, row + 6};
    for (size_t i = 0; i < COUNT_OF(offsets); i++) {
        feed.buffer.data[offsets[i]] ^= 0x80;
        assert_int_equal(load(&feed, snapshot), STATUS_INVALID);
        feed.buffer.data[offsets[i]] ^= 0x80;
    }
    feed_release(&feed);
}

static void the_digest_reports_of_many_former_members_are_evicted(void **state)
{
    (void)state;
    struct feed feed;
    feed_init(&feed);
    for (uint64_t member = 1; member <= REPORTS_MAX + 1; member++)
        feed_apply(&feed,
                   &(struct command){COMMAND_DIGEST, .digest = {.member = member, .slot = member}});
    const struct cluster *cluster = &feed.machine->cluster;
    assert_int_equal(cluster->reports_count, REPORTS_MAX);
    assert_int_equal(cluster->reports[0].member, 2);
    assert_int_equal(cluster->reports[REPORTS_MAX - 1].member, REPORTS_MAX + 1);
    feed_release(&feed);
}

static void a_prefix_without_a_successor_is_estimated_as_all_rows(void **state)
{
    (void)state;
    struct feed feed;
    feed_init(&feed);
    struct keyspace *rows = feed.machine->keyspaces[0];
    keyspace_put(rows, bytes_text("a"), bytes_text("1"));
    keyspace_put(rows, bytes_text("\xff\xffz"), bytes_text("2"));
    uint64_t one = machine_prefix_visits(rows, bytes_text("a"), &feed.arena);
    assert_true(one > 0);
    assert_int_equal(machine_prefix_visits(rows, bytes_text("\xff\xff"), &feed.arena), 2 * one);
    feed_release(&feed);
}

static void count_key(void *owner, struct bytes key, int64_t lease)
{
    (void)key;
    (void)lease;
    ++*(uint32_t *)owner;
}

static void visiting_leased_keys_stops_at_its_limit(void **state)
{
    (void)state;
    struct feed feed;
    uint32_t visited = 0;
    feed_init(&feed);
    feed_apply(&feed, &(struct command){COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(7, 60)});
    feed_apply(&feed, &(struct command){COMMAND_PUT, .put = {.key = bytes_text("k"), .lease = 7}});
    assert_false(store_visit_leased(machine_store(feed.machine), 1, count_key, &visited));
    assert_int_equal(visited, 0);
    assert_true(store_visit_leased(machine_store(feed.machine), 2, count_key, &visited));
    assert_int_equal(visited, 1);
    feed_release(&feed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_snapshot_with_an_impossible_record_is_refused),
        cmocka_unit_test(the_digest_reports_of_many_former_members_are_evicted),
        cmocka_unit_test(a_prefix_without_a_successor_is_estimated_as_all_rows),
        cmocka_unit_test(visiting_leased_keys_stops_at_its_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
