/* Reads whose client pauses: what they hold, and what a compaction does to them meanwhile. */
#include "front/etcd/download.h"
#include "front/server/output.h"
#include "front_etcd/support_rig.h"
#include "store/reader.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

#define RANGE "/etcdserverpb.KV/Range"
#define KEYS 5000 /* deleting them is a large revision */
#define VALUE 200

static void fill(struct rig *rig, char letter)
{
    char key[16];
    char value[VALUE + 1] = {0};
    memset(value, letter, VALUE);
    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof key, "k%04d", i);
        fake_replica_put(rig->replica, key, value);
    }
}

static struct rig *open_paused(uint64_t budget)
{
    struct rig *rig = rig_open_with((struct front_config){.output_bytes_max = budget});
    fill(rig, 'a');
    rig->lazy = true;
    return rig;
}

static void resume(struct rig *rig)
{
    for (uint32_t i = 0; i < rig->exchanges_count; i++)
        rig_take(&rig->exchanges[i]);
    rig_turn(rig);
}

static void compact(struct rig *rig)
{
    struct command command = {.kind = COMMAND_COMPACT,
                              .payload = COMPACT_PAYLOAD(store_revision(front_store(rig->front)))};
    fake_replica_apply(rig->replica, &command);
}

static void delete_all(struct rig *rig)
{
    struct command command = {.kind = COMMAND_DELETE,
                              .delete.range = {bytes_text("k"), bytes_text("l")}};
    fake_replica_apply(rig->replica, &command);
}

static struct exchange *list(struct rig *rig, const char *path, int64_t revision, bool sorted)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_data("k");
    range.range_end = rig_data("l");
    range.revision = revision;
    if (sorted)
        range.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    return rig_call(rig, path, &range.base);
}

static struct exchange *watch(struct rig *rig, int64_t revision, bool fragment)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = rig_data("k");
    create.range_end = rig_data("l");
    create.start_revision = revision;
    create.prev_kv = true;
    create.fragment = fragment;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    struct exchange *stream = rig_begin(rig, "/etcdserverpb.Watch/Watch", NULL, NULL);
    rig_send(stream, &request.base);
    rig_turn(rig);
    return stream;
}

static void assert_listed(struct exchange *call)
{
    Etcdserverpb__RangeResponse *reply = rig_reply(call, &etcdserverpb__range_response__descriptor);
    assert_int_equal(reply->n_kvs, KEYS);
    for (int i = 0; i < KEYS; i++) {
        assert_int_equal(reply->kvs[i]->mod_revision, i + 2);
        assert_int_equal(reply->kvs[i]->value.data[VALUE - 1], 'a');
    }
    etcdserverpb__range_response__free_unpacked(reply, NULL);
}

static void assert_watched(struct exchange *stream, bool deleted)
{
    Etcdserverpb__WatchResponse *reply;
    int count = 0;
    while ((reply = rig_next(stream, &etcdserverpb__watch_response__descriptor)) != NULL) {
        for (size_t i = 0; i < reply->n_events; i++, count++) {
            const Mvccpb__KeyValue *kv = deleted ? reply->events[i]->prev_kv : reply->events[i]->kv;
            assert_true(kv != NULL && kv->mod_revision == count + 2);
        }
        if (reply->n_events > 0) {
            assert_int_equal(reply->header->revision, deleted ? KEYS + 2 : count + 1);
            assert_int_equal(reply->fragment, deleted && count < KEYS);
        }
        etcdserverpb__watch_response__free_unpacked(reply, NULL);
    }
    assert_int_equal(count, KEYS);
    assert_false(stream->closed);
}

static void seven_paused_watches_fit_a_connection_and_hold_no_budget(void **state)
{
    (void)state;
    struct rig *rig = open_paused(0);
    for (int i = 0; i < 7; i++)
        (void)watch(rig, 2, false);
    assert_int_equal(rig->front->held_bytes, 0);
    assert_true(rig->socket->session->output_bytes < OUTPUT_CONNECTION_WINDOW);
    resume(rig);
    for (int i = 0; i < 7; i++)
        assert_watched(&rig->exchanges[i], false);
    rig_close(rig);
}

static void only_tiny_gets_pass_a_full_connection(void **state)
{
    (void)state;
    struct rig *rig = open_paused(0);
    (void)watch(rig, 2, false);
    const size_t *unread = &rig->socket->session->output_bytes;
    while (*unread < OUTPUT_CONNECTION_WINDOW)
        (void)watch(rig, 2, false);
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_data("k");
    range.range_end = rig_data("l");
    for (int i = 0; i < 3; i++) { /* too large, at once, and in steps */
        size_t before = *unread;
        range.limit = i == 0 ? 50 : 1;
        if (i == 2)
            range.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
        range.max_mod_revision = i == 2 ? 2 : 0;
        const struct exchange *call = rig_call(rig, RANGE, &range.base);
        assert_int_equal(*unread + call->body.size - before > VALUE, i > 0);
        assert_int_equal(rig->front->held_bytes, 0);
    }
    rig_close(rig);
}

static void paused_streams_of_pairs_and_backups_hold_no_budget(void **state)
{
    (void)state;
    struct rig *rig = open_paused(0);
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    struct exchange *backup = rig_call(rig, "/etcdserverpb.Maintenance/Snapshot", &request.base);
    struct exchange *pairs = list(rig, RANGE "Stream", 0, false);
    assert_false(backup->closed || pairs->closed);
    assert_int_equal(rig->front->held_bytes, 0);
    resume(rig);
    assert_true(backup->grpc_status == GRPC_OK && pairs->grpc_status == GRPC_OK);
    rig_close(rig);
}

static void a_backup_fails_after_sixty_checks_without_progress(void **state)
{
    (void)state;
    struct rig *rig = open_paused(0);
    Etcdserverpb__SnapshotRequest request = ETCDSERVERPB__SNAPSHOT_REQUEST__INIT;
    struct exchange *backup = rig_call(rig, "/etcdserverpb.Maintenance/Snapshot", &request.base);
    struct front_session *session = rig->socket->session;
    struct call *call = container_of(session->streams.next, struct call, stream.link);
    struct timer *stall = &((struct backup_stream *)call->state)->stall;
    for (int round = 0; round < 2; round++) {
        output_delivering(session);
        for (int i = 0; i <= 60; i++)
            stall->fire(stall);
        assert_false(call->finished);
    }
    stall->fire(stall);
    resume(rig);
    assert_int_equal(backup->grpc_status, GRPC_UNAVAILABLE);
    rig_close(rig);
}

static void ranges_that_have_begun_outlast_a_compaction(void **state)
{
    (void)state;
    for (int kind = 0; kind < 8; kind++) {
        struct rig *rig = open_paused(0);
        bool sorted = kind & 1;
        bool streamed = kind & 2;
        struct exchange *call =
            list(rig, streamed ? RANGE "Stream" : RANGE, kind & 4 ? KEYS + 1 : 0, sorted);
        delete_all(rig);
        compact(rig);
        assert_false(call->closed);
        struct exchange *late = list(rig, RANGE "Stream", KEYS + 1, sorted);
        resume(rig);
        assert_int_equal(late->grpc_status, GRPC_OUT_OF_RANGE);
        assert_int_equal(call->grpc_status, GRPC_OK);
        assert_true(call->body.size > (size_t)KEYS * VALUE);
        if (!streamed)
            assert_listed(call);
        assert_false(store_work_blocked(front_store(rig->front)));
        rig_close(rig);
    }
}

static void sorted_ranges_that_wait_for_memory_keep_their_revision(void **state)
{
    (void)state;
    struct rig *rig = open_paused(UINT64_C(1) << 20);
    for (int i = 0; i < 4; i++)
        (void)list(rig, RANGE, KEYS + 1, true);
    assert_false(list_empty(&rig->front->lanes[LANE_ORDERS].queued));
    delete_all(rig);
    compact(rig);
    resume(rig);
    for (int i = 0; i < 4; i++)
        assert_listed(&rig->exchanges[i]);
    rig_close(rig);
}

static void a_large_revision_outlasts_a_compaction(void **state)
{
    (void)state;
    for (int kind = 0; kind < 4; kind++) {
        struct rig *rig = open_paused(0);
        delete_all(rig);
        struct exchange *stream = watch(rig, KEYS + 2, kind & 1);
        if (kind & 2) /* otherwise only the previous values are compacted */
            fake_replica_put(rig->replica, "other", "v");
        compact(rig);
        assert_int_equal(rig->front->held_bytes, 0);
        resume(rig);
        assert_watched(stream, true);
        assert_false(store_work_blocked(front_store(rig->front)));
        rig_close(rig);
    }
}

static void an_empty_request_during_a_large_revision_blocks_no_later_one(void **state)
{
    (void)state;
    struct rig *rig = open_paused(0);
    delete_all(rig);
    struct exchange *stream = watch(rig, KEYS + 2, false);
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCancelRequest cancel = ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;
    rig_send(stream, &request.base);
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    request.cancel_request = &cancel;
    rig_send(stream, &request.base);
    rig_turn(rig);
    assert_int_equal(watch_count(front_store(rig->front)), 1);
    resume(rig);
    assert_watched(stream, true);
    assert_int_equal(watch_count(front_store(rig->front)), 0);
    rig_close(rig);
}

static void only_a_read_below_the_compaction_delays_it_and_is_cancelled(void **state)
{
    (void)state;
    struct rig *rig = open_paused(0);
    struct store *store = front_store(rig->front);
    struct exchange *older = list(rig, RANGE "Stream", KEYS, false);
    struct exchange *current = list(rig, RANGE, 0, false);
    compact(rig);
    assert_int_equal(store_cancel_readers(store), 1);
    fill(rig, 'b');
    assert_false(store_compacting(store));
    resume(rig);
    assert_int_equal(older->grpc_status, GRPC_UNAVAILABLE);
    assert_non_null(strstr(older->grpc_message, "quota"));
    assert_listed(current);
    rig_close(rig);
}

static void overlapping_readers_do_not_starve_compaction(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    struct store *store = front_store(rig->front);
    struct store_reader readers[3] = {0};
    for (uint64_t i = 0; i < 50; i++) {
        store_reader_open(store, &readers[i % 3], store_revision(store));
        fake_replica_put(rig->replica, "k", "v");
        compact(rig);
        assert_true(store_counts(store).compacted + 8 > i);
    }
    for (int i = 0; i < 3; i++)
        store_reader_close(&readers[i]);
    rig_close(rig);
}

static void readers_pass_to_a_snapshot_that_has_their_revision(void **state)
{
    (void)state;
    struct store *from = store_new(fake_mem());
    struct store *to = store_new(fake_mem());
    struct store_reader older = {0};
    struct store_reader newer = {0};
    store_bump(from, 5);
    store_bump(to, 9);
    assert_int_equal(store_compact(to, 5), REFUSAL_NONE);
    store_reader_open(from, &older, 4);
    store_reader_open(from, &newer, 5);
    store_adopt_watchers(to, from);
    store_free(from);
    assert_int_equal(older.state, READER_LOST);
    assert_int_equal(newer.state, READER_OPEN);
    store_free(to);
    assert_int_equal(newer.state, READER_LOST);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(seven_paused_watches_fit_a_connection_and_hold_no_budget),
        cmocka_unit_test(only_tiny_gets_pass_a_full_connection),
        cmocka_unit_test(paused_streams_of_pairs_and_backups_hold_no_budget),
        cmocka_unit_test(a_backup_fails_after_sixty_checks_without_progress),
        cmocka_unit_test(ranges_that_have_begun_outlast_a_compaction),
        cmocka_unit_test(sorted_ranges_that_wait_for_memory_keep_their_revision),
        cmocka_unit_test(a_large_revision_outlasts_a_compaction),
        cmocka_unit_test(an_empty_request_during_a_large_revision_blocks_no_later_one),
        cmocka_unit_test(only_a_read_below_the_compaction_delays_it_and_is_cancelled),
        cmocka_unit_test(overlapping_readers_do_not_starve_compaction),
        cmocka_unit_test(readers_pass_to_a_snapshot_that_has_their_revision),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
