/* Ranges over compressed values, which an I/O thread decompresses if the connection is on one. */
#include "compress/compress.h"
#include "front_etcd/support_rig.h"
#include "store/version.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

#define RANGE "/etcdserverpb.KV/Range"
#define VALUE_SIZE 8000U
#define KEYS 120U
#define MIB ((size_t)1024 * 1024)

static struct reports {
    int64_t damaged;
    int64_t old;
} reports;

static void on_damage(void *owner, int64_t revision)
{
    (void)owner;
    reports.damaged = revision;
}

static void on_old_damage(void *owner, struct bytes key, int64_t revision)
{
    (void)owner;
    assert_true(key.size > 0 && reports.damaged == 0);
    reports.old = revision;
}

static const char *key_of(unsigned number)
{
    static char key[16];
    snprintf(key, sizeof key, "k%03u", number);
    return key;
}

/* Every tenth value is too small to be compressed. */
static const char *value_of(unsigned number, unsigned edition)
{
    static char value[VALUE_SIZE + 1];
    for (unsigned i = 0; i < VALUE_SIZE; i++)
        value[i] = (char)('a' + (i / 9 + number) % 26);
    value[0] = (char)('0' + edition);
    value[number % 10 == 9 ? 20 : VALUE_SIZE] = '\0';
    return value;
}

static void put_every(struct rig *rig, unsigned first, unsigned step, unsigned edition)
{
    for (unsigned i = first; i < KEYS; i += step)
        fake_replica_put(rig->replica, key_of(i), value_of(i, edition));
    while (store_compress(front_store(rig->front), MIB))
        continue;
}

/* Every third key is in Zstandard, and the others are in LZ4. */
static struct rig *open_filled(void)
{
    struct rig *rig = rig_open();
    struct store *store = front_store(rig->front);
    reports = (struct reports){0};
    store_use_compressor(
        store, &(struct store_compressor){compressor_system(), NULL, on_damage, on_old_damage});
    store_enable_compression(store);
    put_every(rig, 0, 3, 0);
    store_prefer_fast_compression(store);
    put_every(rig, 1, 3, 0);
    put_every(rig, 2, 3, 0);
    return rig;
}

static struct exchange *begin_range(struct rig *rig, int64_t limit, int64_t revision, int target)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_data("k");
    range.range_end = rig_data("l");
    range.limit = limit;
    range.revision = revision;
    range.sort_target = (Etcdserverpb__RangeRequest__SortTarget)target;
    struct exchange *exchange = rig_begin(rig, RANGE, NULL, NULL);
    rig_send(exchange, &range.base);
    rig_end(exchange);
    return exchange;
}

static void assert_first_editions(struct exchange *exchange, size_t count)
{
    rig_turn(exchange->rig);
    Etcdserverpb__RangeResponse *reply =
        rig_reply(exchange, &etcdserverpb__range_response__descriptor);
    assert_int_equal(reply->n_kvs, count);
    assert_int_equal(reply->count, KEYS);
    assert_int_equal(reply->more, count < KEYS);
    for (size_t i = 0; i < count; i++) {
        const uint8_t *key = reply->kvs[i]->key.data;
        unsigned number = (unsigned)((key[1] - '0') * 100 + (key[2] - '0') * 10 + key[3] - '0');
        rig_assert_data(reply->kvs[i]->value, value_of(number, 0));
    }
    protobuf_c_message_free_unpacked(&reply->base, NULL);
}

static void every_form_of_value_arrives(void **state)
{
    (void)state;
    struct rig *rig = open_filled();
    int64_t revision = store_revision(front_store(rig->front));
    put_every(rig, 0, 4, 1); /* their first editions become deltas */
    for (int target = SORT_KEY; target <= SORT_VALUE; target++) {
        assert_first_editions(begin_range(rig, 12, revision, target), 12);
        assert_first_editions(begin_range(rig, 0, revision, target), KEYS);
    }
    assert_int_equal(reports.damaged, 0);
    rig_close(rig);
}

/* Changes one of the stored bytes of an LZ4 value, and returns its revision. */
static int64_t damage(struct rig *rig, unsigned number, bool old)
{
    struct range_query query = {.range.key = bytes_text(key_of(number)), .sizes_only = true};
    struct store *store = front_store(rig->front);
    struct range_result found;
    struct detached_value value;
    assert_int_equal(store_range(store, &query, &rig->front->arena, &found), REFUSAL_NONE);
    assert_true(store_detach_value(store, found.kvs, &value));
    ((uint8_t *)(uintptr_t)value.compressed.bytes.data)[value.compressed.bytes.size - 1] ^= 1;
    if (old)
        version_mark_loaded(found.kvs->source);
    return value.revision;
}

static void assert_damage_stops(unsigned number, int64_t limit, bool old)
{
    struct rig *rig = open_filled();
    int64_t revision = damage(rig, number, old);
    struct exchange *exchange = begin_range(rig, limit, 0, SORT_KEY);
    rig_turn(rig);
    assert_int_equal(reports.damaged, revision);
    assert_int_equal(reports.old, old ? revision : 0);
    /* On the core, a real on_damage does not return. */
    if (rig->io->posts) {
        assert_int_equal(exchange->grpc_status, -1);
        for (size_t at = 0; at + 4 <= exchange->body.size; at++)
            assert_true(memcmp(exchange->body.data + at, key_of(number), 4) != 0);
        assert_null(rig->socket);
    }
    rig_close(rig);
}

static void a_damaged_value_is_reported_and_not_sent(void **state)
{
    (void)state;
    assert_damage_stops(4, 12, false);
    assert_damage_stops(4, 12, true);
    assert_damage_stops(100, 0, false);
    assert_damage_stops(100, 0, true);
}

static void budgets_count_decompressed_bytes(void **state)
{
    (void)state;
    struct rig *rig = open_filled();
    rig->lazy = true;
    (void)begin_range(rig, 0, 0, SORT_KEY);
    rig_turn(rig);
    const struct front_session *session = rig->socket->session;
    const struct stream *stream = container_of(session->streams.next, struct stream, link);
    assert_in_range(stream_unsent(stream).size, OUTPUT_PIECE, 2 * FRONT_OUTPUT_HIGH);
    assert_int_equal(session->output_bytes, stream_unsent(stream).size);
    rig_close(rig);
}

static void an_iteration_decompresses_a_bounded_amount(void **state)
{
    (void)state;
    struct rig *rig = open_filled();
    size_t most = 0;
    rig->replica->hold = true;
    for (int i = 0; i < 20; i++)
        (void)begin_range(rig, 25, 0, SORT_KEY);
    /* The core answers them all before the I/O thread looks. That needs a proxy's larger window. */
    rig_turn(rig);
    list_each (at, &rig->socket->session->streams)
        container_of(at, struct stream, link)->scoped = true;
    rig->replica->hold = false;
    fake_replica_release(rig->replica);
    for (int i = 0; i < 20; i++)
        front_end_iteration(rig->front);
    while (rig_step(rig))
        most = max_u64(most, rig->io->expanded_bytes);
    if (rig->io->posts)
        assert_in_range(most, 2 * MIB, 2 * MIB + FRONT_OUTPUT_HIGH);
    for (int i = 0; i < 20; i++)
        assert_first_editions(&rig->exchanges[i], 25);
    rig_close(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_form_of_value_arrives),
        cmocka_unit_test(a_damaged_value_is_reported_and_not_sent),
        cmocka_unit_test(budgets_count_decompressed_bytes),
        cmocka_unit_test(an_iteration_decompresses_a_bounded_amount),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
