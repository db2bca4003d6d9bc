/* Segments that are allocated without being written, because the batches are large. */
#include "journal/files.h"
#include "journal/log/log.h"
#include "support_host.h"
#include "test.h"

#define LARGE 16 /* records in a batch: about 15 KiB, in segments of 32 KiB */

static struct host host;

static void append_durably(uint32_t count)
{
    host_append(&host, count);
    journal_flush(host.journal);
    fake_drain(&host.disk);
}

static void fill_segments(uint64_t segments, uint32_t batch)
{
    uint64_t end = journal_active(host.journal)->number + segments;
    while (journal_active(host.journal)->number < end)
        append_durably(batch);
}

/* Was the segment that is `ahead` of the active one only allocated? */
static bool allocated(uint64_t ahead)
{
    char name[DISK_NAME_MAX];
    name_format(name, LOG_DIRECTORY, journal_active(host.journal)->number + ahead, LOG_SUFFIX);
    const struct disk_file *file = disk_find(&host.disk.files, name);
    assert_non_null(file);
    if (ahead == 0) /* the disk is told with every write */
        assert_int_equal(host.journal->write_job.allocate, file->allocated);
    return file->allocated;
}

static void open_on_allocated_segment(uint64_t seed)
{
    host_init(&host, seed);
    assert_int_equal(host_open(&host), STATUS_OK);
    do
        fill_segments(1, LARGE);
    while (!allocated(0));
}

static void reopen_and_release(void)
{
    host_close(&host);
    assert_int_equal(host_open(&host), STATUS_OK);
    assert_int_equal(host.replayed, host.appended);
    assert_false(host.foreign);
    assert_int_equal(host.failures, 0);
    host_close(&host);
    host_release(&host);
}

static void the_batch_size_decides_whether_zeros_are_written(void **state)
{
    (void)state;
    host_init(&host, 1);
    assert_int_equal(host_open(&host), STATUS_OK);
    fill_segments(2, 1);
    assert_false(allocated(0) || allocated(1));
    fill_segments(3, LARGE);
    assert_true(allocated(1));
    fill_segments(2, 1);
    assert_false(allocated(1));
    reopen_and_release();
}

static void a_torn_tail_in_an_allocated_segment_is_dropped(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 100; seed++) {
        open_on_allocated_segment(seed);
        uint64_t durable = host.durable;
        host_append(&host, LARGE);
        journal_flush(host.journal);
        for (uint64_t step = 0; step < seed % 5; step++)
            (void)fake_step(&host.disk);
        fake_crash(&host.disk);
        assert_int_equal(host_open(&host), STATUS_OK);
        assert_true(host.replayed >= durable);
        fill_segments(1, LARGE);
        reopen_and_release();
    }
}

static void a_full_disk_refuses_the_allocation_and_the_log_waits(void **state)
{
    (void)state;
    open_on_allocated_segment(1);
    host.disk.files.faults.full = true;
    fill_segments(1, LARGE); /* into the spare, whose space is reserved */
    assert_true(journal_full(host.journal));
    while (host.durable == host.appended)
        append_durably(LARGE);
    assert_true(journal_low_on_space(host.journal));
    host.disk.files.faults.full = false;
    journal_retry(host.journal);
    fake_drain(&host.disk);
    assert_int_equal(host.durable, host.appended);
    reopen_and_release();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_batch_size_decides_whether_zeros_are_written),
        cmocka_unit_test(a_torn_tail_in_an_allocated_segment_is_dropped),
        cmocka_unit_test(a_full_disk_refuses_the_allocation_and_the_log_waits),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
