/* Puts whose values are compressed in the log. */
#include "compress/compress.h"
#include "quorum/support_era.h"
#include "service/support_machine.h"

#define VALUE_SIZE ((size_t)3000)
#define FLAGS_AT 6 /* in an encoded put, after its length and its kind */

static unsigned faults; /* so many more decompressions go wrong */
static unsigned reports;

static bool faulty_decompress(struct compressor *self, struct bytes input, struct bytes base,
                              uint8_t *out, size_t size)
{
    bool decompressed = compressor_system()->decompress(self, input, base, out, size);
    if (faults > 0) {
        faults--;
        out[0] ^= 1;
    }
    return decompressed;
}

static void on_damage(void *owner, int64_t revision)
{
    (void)owner;
    (void)revision;
    reports++;
}

static void begin(struct feed *feed, uint16_t level)
{
    static struct compressor compressor;
    compressor = *compressor_system();
    compressor.decompress = faulty_decompress;
    faults = reports = 0;
    struct era era = era_of(3);
    era.cluster_version = level;
    feed_init(feed);
    machine_free(feed->machine);
    feed->machine = machine_new(&feed->mem, &era);
    store_use_compressor(machine_store(feed->machine),
                         &(struct store_compressor){&compressor, NULL, on_damage, NULL});
}

/* The value has runs of a repeated 8-byte word. Editions differ in their first byte. */
static struct command put_of(struct feed *feed, const char *key, size_t size, size_t run,
                             uint8_t edition)
{
    struct prng prng = prng_seed(1);
    uint8_t *value = arena_alloc(&feed->arena, size);
    for (size_t i = 0; i < size; i++)
        value[i] = i % run < 8 ? (uint8_t)prng_next(&prng) : value[i - 8];
    value[0] = edition;
    return (struct command){.kind = COMMAND_PUT,
                            .put = {.key = bytes_text(key), .value = bytes_of(value, size)}};
}

/* Into the feed's buffer, as a batch of one command. Returns the bytes that were saved. */
static size_t encode(struct feed *feed, const struct command *command, struct compressor *algorithm)
{
    struct command_values values = {.algorithm = algorithm, .arena = &feed->arena};
    buffer_clear(&feed->buffer);
    buffer_extend(&feed->buffer, BATCH_HEADER_SIZE);
    command_encode_with(&feed->buffer, command, &values);
    return values.saved;
}

/* True if the batch in the buffer has changed the store. */
static bool apply(struct feed *feed)
{
    int64_t before = store_revision(machine_store(feed->machine));
    struct batch_header header = {
        .origin = 1, .incarnation = 1, .sequence = ++feed->sequence, .count = 1};
    batch_header_store(feed->buffer.data, &header);
    machine_apply(feed->machine, ++feed->slot, buffer_bytes(&feed->buffer));
    return store_revision(machine_store(feed->machine)) > before;
}

static void assert_stored(struct feed *feed, const struct put *put, int64_t revision)
{
    struct range_query query = {.range.key = put->key, .revision = revision};
    struct range_result found;
    assert_int_equal(store_range(machine_store(feed->machine), &query, &feed->arena, &found),
                     REFUSAL_NONE);
    assert_int_equal(found.kvs_count, 1);
    assert_true(bytes_equal(found.kvs[0].value, put->value));
}

static void check_history(size_t size)
{
    struct feed feed;
    struct feed plain;
    struct command puts[10];
    begin(&feed, CLUSTER_VERSION_LATEST);
    begin(&plain, CLUSTER_VERSION_LATEST);
    struct store *store = machine_store(feed.machine);
    store_prefer_fast_compression(store);
    for (size_t i = 0; i < COUNT_OF(puts); i++) {
        puts[i] = put_of(&feed, "key", size, 32, (uint8_t)i);
        struct command txn = {.kind = COMMAND_TXN,
                              .txn = {.success = &puts[i], .success_count = 1}};
        const struct command *command = i % 2 == 0 ? &txn : &puts[i];
        size_t saved = encode(&feed, command, compressor_system());
        assert_int_equal(encode(&plain, command, NULL), 0);
        assert_true(saved > size / 2);
        assert_int_equal(feed.buffer.size + saved, plain.buffer.size);
        assert_true(apply(&feed) && apply(&plain));
    }
    assert_true(store_logical_size(store) - store_size(store) > 5 * size);
    while (store_compress(store, size))
        continue;
    assert_true(store_logical_size(store) - store_size(store) > 9 * size);
    assert_int_equal(store_logical_size(store), store_size(machine_store(plain.machine)));
    assert_int_equal(store_digest(store), store_digest(machine_store(plain.machine)));
    for (size_t i = 0; i < COUNT_OF(puts); i++)
        assert_stored(&feed, &puts[i].put, 2 + (int64_t)i);
    feed_release(&feed);
    feed_release(&plain);
}

static void values_stay_compressed_and_their_history_becomes_deltas(void **state)
{
    (void)state;
    check_history(VALUE_SIZE);
    check_history(200000);  /* beyond the reach of LZ4 */
    check_history(1000000); /* beyond Zstandard's default window */
    check_history(COMPRESSED_VALUE_MAX);
}

static void an_earlier_cluster_version_refuses_them(void **state)
{
    (void)state;
    struct feed feed;
    begin(&feed, CLUSTER_VERSION_FAST_COMPRESSION - 1);
    struct command put = put_of(&feed, "key", VALUE_SIZE, 32, 0);
    assert_true(encode(&feed, &put, compressor_system()) > 0);
    assert_false(apply(&feed));
    feed_release(&feed);
}

/* A stored value that cannot be read would stop every member, also after a restart. */
static void a_damaged_value_is_never_stored(void **state)
{
    (void)state;
    struct feed feed;
    begin(&feed, CLUSTER_VERSION_LATEST);
    struct command put = put_of(&feed, "key", VALUE_SIZE, 32, 0);
    assert_true(encode(&feed, &put, compressor_system()) > 0);
    for (size_t bit = (size_t)8 * (BATCH_HEADER_SIZE + FLAGS_AT); bit < 8 * feed.buffer.size;
         bit++) {
        feed.buffer.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        if (apply(&feed))
            assert_stored(&feed, &put.put, 0);
        feed.buffer.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
    }
    assert_true(apply(&feed));
    assert_int_equal(store_keys(machine_store(feed.machine)), 1);
    assert_int_equal(reports, 0);
    feed_release(&feed);
}

/* Below the cluster version of compressed puts, the same entry is an unknown command. */
static void a_damaged_value_has_the_digest_of_an_unknown_command(void **state)
{
    (void)state;
    uint64_t digests[2];
    for (unsigned i = 0; i < COUNT_OF(digests); i++) {
        struct feed feed;
        begin(&feed, (uint16_t)(CLUSTER_VERSION_FAST_COMPRESSION - i));
        struct command put = put_of(&feed, "key", VALUE_SIZE, 32, 0);
        assert_true(encode(&feed, &put, compressor_system()) > 0);
        feed.buffer.data[feed.buffer.size - 1] ^= 1;
        struct bytes encoded = bytes_from(buffer_bytes(&feed.buffer), BATCH_HEADER_SIZE + 4);
        assert_int_equal(command_decode_with(encoded, compressor_system(), &feed.arena, &put),
                         STATUS_CORRUPT);
        assert_false(apply(&feed));
        digests[i] = machine_digest(feed.machine);
        feed_release(&feed);
    }
    assert_int_equal(digests[0], digests[1]);
}

static void a_local_fault_stops_the_member_however_long_it_lasts(void **state)
{
    (void)state;
    for (unsigned length = 1; length <= 4; length++) {
        struct feed feed;
        begin(&feed, CLUSTER_VERSION_LATEST);
        struct command put = put_of(&feed, "key", VALUE_SIZE, 32, 0);
        const struct command puts[] = {put, put_of(&feed, "other", VALUE_SIZE, 32, 0)};
        struct command txn = {.kind = COMMAND_TXN, .txn = {.success = puts, .success_count = 2}};
        assert_true(encode(&feed, length % 2 == 0 ? &txn : &put, compressor_system()) > 0);
        faults = length;
        assert_false(apply(&feed));
        assert_int_equal(reports, 1);
        feed_release(&feed);
    }
}

static void small_random_and_very_repetitive_values_stay_plain(void **state)
{
    (void)state;
    struct feed feed;
    begin(&feed, CLUSTER_VERSION_LATEST);
    const struct command puts[] = {put_of(&feed, "small", COMPRESS_SIZE_MIN - 1, 32, 0),
                                   put_of(&feed, "random", VALUE_SIZE, 1, 0),
                                   put_of(&feed, "repetitive", VALUE_SIZE, VALUE_SIZE, 0)};
    for (size_t i = 0; i < COUNT_OF(puts); i++)
        assert_int_equal(encode(&feed, &puts[i], compressor_system()), 0);
    feed_release(&feed);
}

static void one_command_decompresses_a_bounded_amount(void **state)
{
    (void)state;
    struct feed feed;
    size_t size = COMPRESSED_VALUE_MAX / 2 + 1;
    begin(&feed, CLUSTER_VERSION_LATEST);
    const struct command puts[] = {put_of(&feed, "a", size, 32, 0),
                                   put_of(&feed, "b", size, 32, 0)};
    struct command txn = {.kind = COMMAND_TXN, .txn = {.success = puts, .success_count = 2}};
    assert_in_range(encode(&feed, &txn, compressor_system()), size / 2, size);
    assert_true(apply(&feed));
    assert_stored(&feed, &puts[0].put, 0);
    assert_stored(&feed, &puts[1].put, 0);

    /* A faulty member has compressed the second value too. */
    size_t whole = feed.buffer.size;
    command_encode(&feed.buffer, &puts[1]);
    feed.buffer.size = whole - (feed.buffer.size - whole);
    command_encode_with(
        &feed.buffer, &puts[1],
        &(struct command_values){.algorithm = compressor_system(), .arena = &feed.arena});
    struct bytes encoded = bytes_from(buffer_bytes(&feed.buffer), BATCH_HEADER_SIZE + 4);
    store_u32(feed.buffer.data + BATCH_HEADER_SIZE, (uint32_t)encoded.size);
    assert_int_equal(command_decode(encoded, &feed.arena, &txn), STATUS_OK);
    assert_false(apply(&feed));
    feed_release(&feed);
}

static void enabling_compression_raises_the_cluster_version_and_never_lowers_it(void **state)
{
    (void)state;
    for (uint16_t version = 1; version <= CLUSTER_VERSION_LATEST; version++) {
        struct feed feed;
        begin(&feed, version);
        machine_enable_compression(feed.machine);
        assert_true(store_compression_enabled(machine_store(feed.machine)));
        assert_int_equal(machine_era(feed.machine)->cluster_version,
                         max_u64(version, CLUSTER_VERSION_COMPRESSION));
        feed_release(&feed);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(values_stay_compressed_and_their_history_becomes_deltas),
        cmocka_unit_test(an_earlier_cluster_version_refuses_them),
        cmocka_unit_test(a_damaged_value_is_never_stored),
        cmocka_unit_test(a_damaged_value_has_the_digest_of_an_unknown_command),
        cmocka_unit_test(a_local_fault_stops_the_member_however_long_it_lasts),
        cmocka_unit_test(small_random_and_very_repetitive_values_stay_plain),
        cmocka_unit_test(one_command_decompresses_a_bounded_amount),
        cmocka_unit_test(enabling_compression_raises_the_cluster_version_and_never_lowers_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
