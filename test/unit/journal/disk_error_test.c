/* Disk errors while the log is written, trimmed or read back. */
#include "journal/files.h"
#include "journal/format.h"
#include "test.h"

#include "support_host.h"

#define FIRST_LOG "log/0000000000000001.log"

static struct host host;

static void append_durably(void)
{
    host_append(&host, 4);
    journal_flush(host.journal);
    fake_drain(&host.disk);
}

static int open_with_400_records(void **state)
{
    (void)state;
    host_init(&host, 15);
    assert_int_equal(host_open(&host), STATUS_OK);
    for (uint32_t i = 0; i < 100; i++)
        append_durably();
    return 0;
}

static int close_log(void **state)
{
    (void)state;
    host_close(&host);
    host_release(&host);
    return 0;
}

static void trim(void)
{
    journal_trim(host.journal, 400, 400, 0);
    fake_drain(&host.disk);
}

static void the_next_trim_repeats_one_that_found_the_disk_full(void **state)
{
    (void)state;
    host.disk.fail_status = STATUS_NO_SPACE;
    host.disk.fail_create = 1;
    trim();
    assert_true(fake_size(&host.disk, FIRST_LOG) > 0);
    trim();
    assert_int_equal(fake_size(&host.disk, FIRST_LOG), -1);
}

static void a_trim_whose_sync_fails_removes_nothing_and_the_log_goes_on(void **state)
{
    (void)state;
    host.disk.fail_status = STATUS_IO;
    host.disk.fail_directory_sync = 1;
    trim();
    assert_true(fake_size(&host.disk, FIRST_LOG) > 0);
    append_durably();
    assert_int_equal(host.durable, 404);
    assert_int_equal(host.failures, 0);
}

static void on_read(struct journal_read *read, enum status status,
                    const struct journal_entry *entries, uint32_t count)
{
    (void)entries;
    (void)count;
    *(enum status *)read->owner = status;
}

static enum status read_first_slot(void)
{
    enum status status = STATUS_BUSY;
    struct journal_read read = {journal_first_slot(host.journal), 1, 1, &status, on_read};
    journal_read(host.journal, &read);
    fake_drain(&host.disk);
    return status;
}

static void a_segment_that_was_cut_while_open_reads_as_damaged(void **state)
{
    (void)state;
    assert_int_equal(read_first_slot(), STATUS_OK);
    disk_find(&host.disk.files, FIRST_LOG)->size = SEGMENT_RECORDS_AT;
    assert_int_equal(read_first_slot(), STATUS_CORRUPT);
}

/* The next segment vanishes before its rename, and then the batch in flight fails too. */
static void only_the_first_fatal_error_is_reported(void **state)
{
    (void)state;
    struct disk_job removal = {.op = DISK_REMOVE};
    name_format(removal.name, LOG_DIRECTORY, 2, LOG_SUFFIX_NEW);
    host_init(&host, 15);
    assert_int_equal(host_open(&host), STATUS_OK);
    host.disk.hold_log = true;
    host_append(&host, 1);
    journal_flush(host.journal);
    while (fake_size(&host.disk, removal.name) < 0)
        assert_true(fake_step(&host.disk));
    assert_int_equal(disk_perform(&host.disk.files, DISK_QUEUE_LOG, &removal), STATUS_OK);
    fake_drain(&host.disk);
    assert_int_equal(host.failures, 1);

    host.disk.hold_log = false;
    host.disk.fail_status = STATUS_IO;
    host.disk.fail_write = 1;
    fake_drain(&host.disk);
    assert_int_equal(host.disk.fail_write, 0);
    assert_int_equal(host.failures, 1);
}

#define WITH_LOG(test) cmocka_unit_test_setup_teardown(test, open_with_400_records, close_log)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_LOG(the_next_trim_repeats_one_that_found_the_disk_full),
        WITH_LOG(a_trim_whose_sync_fails_removes_nothing_and_the_log_goes_on),
        WITH_LOG(a_segment_that_was_cut_while_open_reads_as_damaged),
        cmocka_unit_test_teardown(only_the_first_fatal_error_is_reported, close_log),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
