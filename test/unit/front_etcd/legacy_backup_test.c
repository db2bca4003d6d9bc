/* Backups of the first release, written here byte by byte in its format. */
#include "backup/database.h"
#include "front_etcd/support_replica.h"
#include "test.h"

#include <openssl/evp.h>

#define FILE_SIZE (512 + DATABASE_SUM_SIZE)

static const struct database_change no_change = {.bump = 0};
static char message[256];

static void write_record(struct writer *file, struct bytes record)
{
    write_u32(file, (uint32_t)record.size);
    write_bytes(file, record);
}

#define RECORD(file, ...)                                                                          \
    write_record(file, bytes_of((uint8_t[]){__VA_ARGS__}, sizeof((uint8_t[]){__VA_ARGS__})))
#define U64(n) n, 0, 0, 0, 0, 0, 0, 0

/* At revision 5, compacted to 3: "a" was rewritten, "b" has lease 9, and "c" is the newest key. */
static struct bytes sample(uint8_t file[FILE_SIZE])
{
    struct writer w = writer_of(file, FILE_SIZE);
    memset(file, 0, FILE_SIZE);
    RECORD(&w, 16, 1, 0, U64(12), U64(0), U64(0), 0, 0, 0, 0, 0, 0, U64(0), U64(0), 0, 0, 0, 0);
    RECORD(&w, 1, 2, 0, U64(5), U64(3), U64(3), U64(77), U64(2));
    RECORD(&w, 2, U64(9), U64(60), U64(2));
    RECORD(&w, 3, 2, 3, 0, 2, 2, 1, 'a', '2');
    RECORD(&w, 3, 4, 4, 0, U64(9), 1, 'b', '1');
    RECORD(&w, 3, 0, 5, 0, 1, 'c', '1');
    RECORD(&w, 4, U64(3));
    store_u64(file + 496, writer_size(&w));
    bytes_copy(file + 504, bytes_text("synodsnp"));
    assert_int_equal(EVP_Digest(file, 512, file + 512, NULL, EVP_sha256(), NULL), 1);
    return bytes_of(file, FILE_SIZE);
}

/* NULL if it is refused; then `message` says why. */
static struct store *restore(struct bytes file, bool unchecked, struct database_change change)
{
    struct text error = text_of(message, sizeof message);
    struct database database;
    struct database_status status;
    struct store *store = store_new(fake_mem());
    if (database_open(file, unchecked, &error, &database) == STATUS_OK &&
        database_status(&database, &error, &status) == STATUS_OK &&
        database_restore(&database, &change, store, &error) == STATUS_OK)
        return store;
    assert_true(error.size > 0);
    store_free(store);
    return NULL;
}

static void keys_revisions_and_leases_are_restored(void **state)
{
    (void)state;
    uint8_t file[FILE_SIZE];
    struct kv kv;
    struct lease_info lease;
    struct store *store = restore(sample(file), false, no_change);
    assert_non_null(store);
    assert_int_equal(store_revision(store), 5);
    assert_int_equal(store_compacted(store), 3);
    assert_int_equal(store_keys(store), 3);
    assert_true(store_get(store, bytes_text("a"), NULL, &kv));
    assert_true(kv.create_revision == 2 && kv.mod_revision == 3 && kv.version == 2);
    assert_true(store_get(store, bytes_text("b"), NULL, &kv) && kv.lease == 9);
    assert_true(store_lease_get(store, 9, &lease) && lease.ttl == 60);
    store_free(store);

    store = restore(sample(file), false,
                    (struct database_change){.bump = 1000, .mark_compacted = true});
    assert_non_null(store);
    assert_int_equal(store_revision(store), 1005);
    assert_int_equal(store_compacted(store), 1005);
    assert_int_equal(store_keys(store), 3);
    store_free(store);
}

static void the_status_counts_leases_and_versions(void **state)
{
    (void)state;
    uint8_t file[FILE_SIZE];
    struct text error = text_of(message, sizeof message);
    struct database database;
    struct database_status status;
    assert_int_equal(database_open(sample(file), false, &error, &database), STATUS_OK);
    assert_int_equal(database_status(&database, &error, &status), STATUS_OK);
    assert_true(database.summed);
    assert_int_equal(status.revision, 5);
    assert_int_equal(status.pairs, 4);
    assert_int_equal(status.size, 512);
}

static void every_flipped_byte_is_reported_as_damage(void **state)
{
    (void)state;
    uint8_t file[FILE_SIZE];
    for (size_t i = 0; i < FILE_SIZE; i++) {
        struct bytes bytes = sample(file);
        file[i] ^= 0x10;
        assert_null(restore(bytes, false, no_change));
        assert_non_null(strstr(message, "damaged"));
        store_free(restore(bytes, true, no_change));
    }
}

static void every_truncation_is_reported(void **state)
{
    (void)state;
    uint8_t file[FILE_SIZE];
    sample(file);
    for (size_t size = 7; size < FILE_SIZE; size++) {
        struct store *store = restore(bytes_of(file, size), true, no_change);
        if (size == 512) /* only the checksum is missing */
            assert_non_null(store);
        else
            assert_true(store == NULL && strstr(message, "truncated") != NULL);
        store_free(store);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_revisions_and_leases_are_restored),
        cmocka_unit_test(the_status_counts_leases_and_versions),
        cmocka_unit_test(every_flipped_byte_is_reported_as_damage),
        cmocka_unit_test(every_truncation_is_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
