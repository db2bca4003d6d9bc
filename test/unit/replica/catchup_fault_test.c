/* Catch-up with damaged data, stray answers and too many requests. */
#include "replica/catchup/download.h"
#include "replica/catchup/source.h"
#include "replica/loop/loop.h"
#include "replica/membership/membership.h"
#include "replica/support_probe.h"
#include "test.h"

#include <string.h>

static void a_snapshot_with_an_unexpected_slot_is_refused(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    struct buffer saved;
    probe_save(r, &saved);
    struct load load = {.replica = r};
    uint64_t slot = machine_slot(r->machine);
    snapshots_load_begin(&load, slot);
    assert_int_equal(snapshots_load_piece(&load, buffer_bytes(&saved)), STATUS_OK);
    assert_int_equal(snapshots_load_end(&load, slot + 1), STATUS_INVALID);
    assert_int_equal(snapshots_load_end(&load, slot), STATUS_OK);
    cluster_free(c);
}

static void write_entries(struct cluster *c, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        cluster_put(c, 0);
        cluster_run(c, 10 * MILLISECOND);
    }
    cluster_run(c, SECOND);
}

static void take_snapshot(struct cluster *c, struct replica *r)
{
    snapshots_demand(r);
    cluster_run(c, SECOND);
    assert_true(r->snapshot.slot > 0);
}

static void a_received_snapshot_with_a_damaged_compressed_value_is_refused(void **state)
{
    (void)state;
    struct cluster *c = cluster_new_compressing(1, 3, 0, 1);
    struct replica *r = probe_attach(c, "the received snapshot has a damaged value");
    struct buffer saved;
    cluster_set_value_size(c, 1000);
    write_entries(c, 10);
    cluster_run(c, 10 * SECOND);
    probe_save(r, &saved);
    struct load load = {.replica = r};
    uint32_t refused = 0;
    for (size_t at = 0; at < saved.size; at++) {
        saved.data[at] ^= 1;
        snapshots_load_begin(&load, machine_slot(r->machine));
        refused += snapshots_load_piece(&load, buffer_bytes(&saved)) == STATUS_CORRUPT;
        saved.data[at] ^= 1;
    }
    assert_true(refused > 0);
    assert_int_equal(probe.logged, refused);
    cluster_free(c);
}

static void a_chunk_of_another_snapshot_does_not_count_as_progress(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    download_begin(r, r->leader, 1000, 1U << 20);
    r->download->timeouts = 1;
    struct message chunk = {MESSAGE_SNAPSHOT_CHUNK, .id = r->download->id, .slot = 999};
    assert_true(download_on_answer(r, r->leader, &chunk, NULL));
    assert_int_equal(r->download->timeouts, 1);
    cluster_free(c);
}

static void a_source_queues_a_bounded_number_of_chunk_requests(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    take_snapshot(c, r);
    for (int i = 0; i < 100; i++)
        source_on_request(r, r->leader,
                          &(struct message){MESSAGE_SNAPSHOT_READ, .slot = r->snapshot.slot});
    cluster_run(c, SECOND);
    assert_int_equal(probe.sent[MESSAGE_SNAPSHOT_CHUNK], 4 + 40); /* being read, and queued */
    cluster_free(c);
}

static void a_source_replaces_a_damaged_snapshot_instead_of_offering_it(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    take_snapshot(c, r);
    source_adopt(r, r->snapshot.slot);
    r->source->damaged = true;
    cluster_ask_log(c, r->leader - 1U, r->self - 1U, 1);
    cluster_run(c, 5 * SECOND);
    assert_int_equal(probe.sent[MESSAGE_SNAPSHOT], 0);
    assert_int_equal(probe.sent[MESSAGE_NOTHING], 1);
    assert_false(r->source->damaged);
    cluster_free(c);
}

static void a_read_error_in_the_middle_of_an_answer_ends_it(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    write_entries(c, 600);
    cluster_ask_log(c, r->leader - 1U, r->self - 1U, 1);
    for (int i = 0; i < 1000 && probe.sent[MESSAGE_LOG] == 0; i++)
        cluster_run(c, MILLISECOND / 50);
    cluster_damage_log(c, r->self - 1U);
    cluster_run(c, SECOND);
    assert_in_range(probe.sent[MESSAGE_LOG], 1, 512);
    assert_int_equal(probe.sent[MESSAGE_LOG_END], 1);
    assert_int_equal(probe.sent[MESSAGE_NOTHING], 0);
    cluster_free(c);
}

static void replaced_states_that_pile_up_are_all_released(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    struct buffer saved;
    probe_save(r, &saved);
    uint64_t used = r->mem->used;
    for (int i = 0; i < 10; i++) {
        struct load load = {.replica = r};
        snapshots_load_begin(&load, machine_slot(r->machine));
        assert_int_equal(snapshots_load_piece(&load, buffer_bytes(&saved)), STATUS_OK);
        assert_int_equal(snapshots_load_end(&load, machine_slot(r->machine)), STATUS_OK);
        discard_machine(r, load.machine);
    }
    assert_true(discard_pending(r));
    discard_release(r);
    assert_int_equal(r->mem->used, used);
    cluster_free(c);
}

static void a_member_that_knows_no_peer_fetches_from_nobody(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    r->self = r->config.identity->self = 9;
    r->era.configuration.count = r->config.identity->members_count = 0;
    removal_tick(r);
    assert_false(fetch_active(r));
    r->era.configuration.count = 3;
    removal_tick(r);
    assert_true(fetch_active(r));
    cluster_free(c);
}

static void a_fetch_that_waited_for_the_disk_ends_if_the_log_has_moved_on(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    static const uint8_t padding[60000];
    uint64_t slot = machine_slot(r->machine) + 1;
    cluster_allow_fork(c);
    fetch_from(r, r->leader, slot);
    r->config.quota_bytes = 1; /* for the smallest backlog */
    while (journal_pending_bytes(r->journal) <= replica_backlog_max(r) / 2)
        (void)replica_record(r, RECORD_BOOTSTRAP, BYTES_EMPTY,
                             blob_copy(r->mem, bytes_of(padding, sizeof padding)));
    struct message end = {MESSAGE_LOG_END, .id = r->download->id_last, .slot = slot, .more = true};
    assert_false(fetch_on_answer(r, r->leader, &end, NULL));
    assert_true(fetch_active(r));
    replica_step(r, (struct input){INPUT_CHOSEN, .slot = slot});
    r->config.quota_bytes = 0;
    fetch_resume(r);
    assert_false(fetch_active(r));
    assert_true(replica_disk_lags(r));
    fetch_from(r, r->leader, slot + 1); /* its entries would be dropped */
    assert_int_equal(probe.sent[MESSAGE_FETCH], 1);
    cluster_free(c);
}

static bool produce_state(void *owner, struct buffer *slice)
{
    struct buffer saved;
    probe_save(owner, &saved);
    buffer_append(slice, buffer_bytes(&saved));
    return false;
}

static void on_written(void *owner, enum status status, uint64_t size)
{
    (void)owner;
    (void)size;
    assert_int_equal(status, STATUS_OK);
}

static void a_member_does_not_start_from_a_snapshot_with_the_wrong_slot(void **state)
{
    (void)state;
    struct cluster *c;
    struct replica *r = probe_follower(&c, "");
    struct snapshot_header header = {.slot = 1000, .era = r->era.number};
    assert_non_null(snapshot_write(&r->snapshot_config, &header, r, produce_state, on_written));
    cluster_run(c, SECOND);
    cluster_install(c, r->self - 1U, 0);
    assert_non_null(cluster_violation(c));
    assert_non_null(strstr(cluster_violation(c), "cannot be used"));
    cluster_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_snapshot_with_an_unexpected_slot_is_refused),
        cmocka_unit_test(a_received_snapshot_with_a_damaged_compressed_value_is_refused),
        cmocka_unit_test(a_chunk_of_another_snapshot_does_not_count_as_progress),
        cmocka_unit_test(a_source_queues_a_bounded_number_of_chunk_requests),
        cmocka_unit_test(a_source_replaces_a_damaged_snapshot_instead_of_offering_it),
        cmocka_unit_test(a_read_error_in_the_middle_of_an_answer_ends_it),
        cmocka_unit_test(replaced_states_that_pile_up_are_all_released),
        cmocka_unit_test(a_member_that_knows_no_peer_fetches_from_nobody),
        cmocka_unit_test(a_fetch_that_waited_for_the_disk_ends_if_the_log_has_moved_on),
        cmocka_unit_test(a_member_does_not_start_from_a_snapshot_with_the_wrong_slot),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
