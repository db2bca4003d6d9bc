/* Segments whose records are checked with the segment's own seed, and the change to them. */
#include "support_host.h"
#include "test.h"

#define FIRST_LOG "log/0000000000000001.log"
#define SECOND_LOG "log/0000000000000002.log"

static struct host host;

static uint32_t version_of(const char *name)
{
    return load_u32(fake_at(&host.disk, name, 8));
}

static void append_durably(void)
{
    host_append(&host, 1);
    journal_flush(host.journal);
    fake_drain(&host.disk);
    assert_int_equal(host.durable, host.appended);
}

static void the_log_changes_its_version_only_when_it_is_told(void **state)
{
    (void)state;
    host_init(&host, 1);
    assert_int_equal(host_open(&host), STATUS_OK);
    append_durably();
    assert_int_equal(version_of(FIRST_LOG), SEGMENT_VERSION_PLAIN);
    assert_int_equal(version_of(SECOND_LOG), SEGMENT_VERSION_PLAIN);
    journal_upgrade(host.journal);
    fake_drain(&host.disk);
    append_durably();
    assert_int_equal(version_of(SECOND_LOG), SEGMENT_VERSION);
    assert_int_equal(load_u64(fake_at(&host.disk, SECOND_LOG, SEGMENT_RECORDS_AT + 24)), 2);
    host_close(&host);
    assert_int_equal(host_open(&host), STATUS_OK);
    assert_int_equal(host.replayed, 2);
    fake_drain(&host.disk);
    assert_int_equal(version_of("log/0000000000000003.log"), SEGMENT_VERSION);
    host_close(&host);
    host_release(&host);
}

static void a_power_cut_during_the_change_loses_nothing(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 400; seed++) {
        host_init(&host, seed);
        assert_int_equal(host_open(&host), STATUS_OK);
        for (uint64_t step = 0; step < seed % 20; step++) {
            if (step == seed / 20 % 10)
                journal_upgrade(host.journal);
            host_append(&host, 1);
            journal_flush(host.journal);
            (void)fake_step(&host.disk);
        }
        uint64_t durable = host.durable;
        fake_crash(&host.disk);
        assert_int_equal(host_open(&host), STATUS_OK);
        assert_true(host.replayed >= durable);
        assert_false(host.foreign);
        host_close(&host);
        host_release(&host);
    }
}

/* The value has a record of the first segment, and one of another log with the same version. */
static void records_in_a_value_whose_header_is_torn_prove_nothing(void **state)
{
    (void)state;
    uint8_t value[4 * SECTOR_SIZE];
    memset(value, 'x', sizeof value);
    for (uint64_t seed = 1; seed <= 2; seed++) {
        host_init(&host, seed);
        assert_int_equal(host_open(&host), STATUS_OK);
        append_durably();
        journal_upgrade(host.journal);
        fake_drain(&host.disk);
        if (seed == 2)
            break;
        append_durably();
        memcpy(value + SECTOR_SIZE, fake_at(&host.disk, SECOND_LOG, SEGMENT_RECORDS_AT),
               RECORD_HEADER_SIZE);
        host_close(&host);
        host_release(&host);
    }
    memcpy(value + 2 * SECTOR_SIZE, fake_at(&host.disk, FIRST_LOG, SEGMENT_RECORDS_AT),
           RECORD_HEADER_SIZE);
    struct journal_record record = {
        .type = 1, .entry = blob_copy(host.config.mem, bytes_of(value, sizeof value))};
    host.appended = journal_append(host.journal, &record);
    blob_drop(record.entry);
    journal_flush(host.journal);
    host_close(&host);
    memset(fake_at(&host.disk, SECOND_LOG, SEGMENT_RECORDS_AT), 0, SECTOR_SIZE);
    assert_int_equal(host_open(&host), STATUS_OK);
    assert_int_equal(host.replayed, 1);
    host_close(&host);
    host_release(&host);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_log_changes_its_version_only_when_it_is_told),
        cmocka_unit_test(a_power_cut_during_the_change_loses_nothing),
        cmocka_unit_test(records_in_a_value_whose_header_is_torn_prove_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
