/* What recovery makes of a log that the disk has damaged: it is found, wherever it is, and never
 * taken for a write that nobody was told of. */
#include "journal/format.h"
#include "journal/journal.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

#include "support_host.h"

#define FIRST_LOG "log/0000000000000001.log"

static struct host host;

static void every_flipped_byte_of_an_acknowledged_record_is_found(void **state)
{
    (void)state;
    uint64_t bytes = host_small_log(&host, 20);
    for (uint64_t at = 4096; at < 4096 + bytes; at++) {
        uint8_t *byte = fake_at(&host.disk, FIRST_LOG, at);
        uint8_t mask = (uint8_t)(1u << at % 8);
        *byte ^= mask;
        enum status status = host_open(&host);
        if (status != STATUS_CORRUPT)
            fail_msg("byte %llu: %s", (unsigned long long)at, status_text(status));
        assert_non_null(strstr(host.error, FIRST_LOG));
        assert_int_equal(host.disk.files.handles_open, 0);
        *byte ^= mask;
    }
    assert_int_equal(host_open(&host), STATUS_OK);
    assert_int_equal(host.replayed, 6);
    assert_false(host.foreign);
    host_close(&host);
    host_release(&host);
}

static void every_flipped_byte_of_a_segment_header_is_refused(void **state)
{
    (void)state;
    host_small_log(&host, 21);
    for (uint64_t at = 0; at < 64; at++) {
        *fake_at(&host.disk, FIRST_LOG, at) ^= 0x10;
        assert_int_not_equal(host_open(&host), STATUS_OK);
        *fake_at(&host.disk, FIRST_LOG, at) ^= 0x10;
    }
    host_release(&host);
}

static void a_sector_that_was_zeroed_is_damage_unless_it_is_the_tail(void **state)
{
    (void)state;
    uint64_t bytes = host_small_log(&host, 20);
    uint32_t dropped = 0;
    for (uint64_t at = 4096; at < 4096 + bytes; at += 512) {
        struct host kept = host;
        struct fake_disk copy;
        fake_copy(&copy, &host.disk, at);
        memset(fake_at(&host.disk, FIRST_LOG, at), 0, 512);
        enum status status = host_open(&host);
        /* Only the last batch can look like one that was never acknowledged. */
        assert_true(status == STATUS_CORRUPT || host.replayed == 4);
        dropped += status == STATUS_OK;
        if (status == STATUS_OK)
            host_close(&host);
        fake_release(&host.disk);
        host = kept;
        fake_copy(&host.disk, &copy, at);
        host.config.world = &host.disk.world;
        fake_release(&copy);
    }
    assert_true(dropped > 0);
    assert_true(dropped < bytes / 512);
    host_release(&host);
}

/* Where the last batch of a log begins: behind its first segment's header, a sector at a time. */
static uint64_t last_batch(const uint8_t *file, uint64_t end)
{
    struct segment_header segment;
    struct record_header header;
    assert_int_equal(segment_header_decode(bytes_of(file, SEGMENT_HEADER_SIZE), &segment),
                     STATUS_OK);
    for (uint64_t at = end - 512;; at -= 512) {
        assert_true(at >= 4096);
        if (record_header_decode(file + at, segment.seed, &header) && header.batch == 0)
            return at;
    }
}

/* Found by `synod sim`: the disk put the last batch elsewhere in the file, and the write that
 * should have repaired it at the next start was interrupted. What stands at its place looks torn,
 * as if nobody had been told that it is durable. */
static void a_batch_that_the_disk_put_elsewhere_is_damage(void **state)
{
    (void)state;
    uint64_t end = 4096 + host_small_log(&host, 20);
    uint8_t file[32768];
    fake_get(&host.disk, FIRST_LOG, file, sizeof file);
    uint64_t last = last_batch(file, end);
    uint64_t elsewhere = (sizeof file - (end - last)) / 512 * 512;
    assert_true(elsewhere > end);
    memcpy(file + elsewhere, file + last, end - last);
    memset(file + last, 0, 512);
    fake_put(&host.disk, FIRST_LOG, file, sizeof file);
    assert_int_equal(host_open(&host), STATUS_CORRUPT);
    host_release(&host);
}

static void assert_refused(enum status status, const char *cause)
{
    assert_int_equal(host_open(&host), status);
    assert_non_null(strstr(host.error, cause));
}

static void a_segment_that_does_not_fit_its_header_is_refused_with_the_cause(void **state)
{
    (void)state;
    uint8_t file[32768 + 512] = {0};
    struct segment_header header;
    host_small_log(&host, 22);
    assert_int_equal(fake_size(&host.disk, FIRST_LOG), 32768);
    fake_get(&host.disk, FIRST_LOG, file, 32768);
    assert_int_equal(segment_header_decode(bytes_of(file, sizeof file), &header), STATUS_OK);
    fake_put(&host.disk, FIRST_LOG, file, sizeof file);
    assert_refused(STATUS_CORRUPT, "the file size does not match");

    header.number++;
    segment_header_encode(&header, file);
    fake_put(&host.disk, FIRST_LOG, file, 32768);
    assert_refused(STATUS_CORRUPT, "the file was renamed");

    header.version = SEGMENT_VERSION + 1;
    segment_header_encode(&header, file);
    fake_put(&host.disk, FIRST_LOG, file, 32768);
    assert_refused(STATUS_UNSUPPORTED, "a newer version of synod");
    host_release(&host);
}

static void assert_small_read(void *owner, enum fake_stage stage, const struct disk_job *job)
{
    (void)owner;
    assert_true(stage != FAKE_BEGUN || job->op != DISK_READ || job->size <= 32768);
}

static void an_oversized_segment_is_refused_by_its_header_alone(void **state)
{
    (void)state;
    host_small_log(&host, 20);
    disk_find(&host.disk.files, FIRST_LOG)->size = SEGMENT_SIZE_MAX + 1;
    host.disk.on_stage = assert_small_read;
    assert_refused(STATUS_CORRUPT, "the file size does not match");
    host_release(&host);
}

static void ignore_record(void *owner, const struct scan_record *record)
{
    (void)owner;
    (void)record;
}

/* As an offline inspection does, which takes the identity from the log. */
static void scan_first_segment(struct scan *scan, struct segment_header *ret_header)
{
    static struct text error;
    uint8_t file[32768];
    error = text_of(host.error, sizeof host.error);
    fake_get(&host.disk, FIRST_LOG, file, sizeof file);
    scan_init(scan, NULL, ignore_record, &error);
    scan->any_identity = true;
    assert_int_equal(scan_segment(scan, 1, bytes_of(file, sizeof file), ret_header), STATUS_OK);
    assert_true(scan->cluster == HOST_CLUSTER && scan->member == HOST_MEMBER);
}

static void a_record_with_a_valid_checksum_must_fit_its_segment_and_batch(void **state)
{
    (void)state;
    struct segment_header segment;
    struct record_header records[] = {
        {.length = 1 << 30, .lsn = 7, .flags = RECORD_LAST},
        {.length = RECORD_HEADER_SIZE, .lsn = 7, .batch = 1, .flags = RECORD_LAST},
    };
    struct scan scan;
    uint64_t end = 4096 + host_small_log(&host, 20);
    scan_first_segment(&scan, &segment);
    for (size_t i = 0; i < COUNT_OF(records); i++) {
        records[i].previous = scan.chain;
        record_header_encode(&records[i], segment.seed, fake_at(&host.disk, FIRST_LOG, end));
        assert_refused(STATUS_CORRUPT, FIRST_LOG);
    }
    host_release(&host);
}

#define VALUE_SECTORS 6U

/* Appends a batch of two records to the small log, and returns its offset. The second record's
 * value has the log's first record in each sector. `followed`: one more batch comes after it. */
static uint64_t store_log_in_value(bool followed)
{
    uint8_t value[VALUE_SECTORS * SECTOR_SIZE];
    uint64_t start = 4096 + host_small_log(&host, 20);
    memset(value, 'x', sizeof value);
    for (size_t at = 0; at < sizeof value; at += SECTOR_SIZE)
        memcpy(value + at, fake_at(&host.disk, FIRST_LOG, 4096), RECORD_HEADER_SIZE);
    assert_int_equal(host_open(&host), STATUS_OK);
    struct journal_record small = {.type = 1};
    struct journal_record large = {
        .type = 1, .entry = blob_copy(host.config.mem, bytes_of(value, sizeof value))};
    journal_append(host.journal, &small);
    host.appended = journal_append(host.journal, &large);
    blob_drop(large.entry);
    journal_flush(host.journal);
    if (followed)
        host.appended = journal_append(host.journal, &small);
    host_close(&host);
    return start;
}

static void records_in_a_torn_value_are_not_later_records(void **state)
{
    (void)state;
    for (uint64_t sector = 1; sector <= VALUE_SECTORS; sector++) {
        uint64_t start = store_log_in_value(false);
        memset(fake_at(&host.disk, FIRST_LOG, start + sector * SECTOR_SIZE), 0, SECTOR_SIZE);
        assert_int_equal(host_open(&host), STATUS_OK);
        assert_int_equal(host.replayed, 6);
        host_close(&host);
        host_release(&host);
    }
}

static void a_record_after_such_a_value_still_proves_damage(void **state)
{
    (void)state;
    for (uint64_t sector = 0; sector <= VALUE_SECTORS; sector++) {
        uint64_t start = store_log_in_value(true);
        memset(fake_at(&host.disk, FIRST_LOG, start + sector * SECTOR_SIZE), 0, SECTOR_SIZE);
        assert_refused(STATUS_CORRUPT, sector == 0 ? "later record" : "later record 9 ");
        host_release(&host);
    }
}

static void a_header_outside_the_chain_hides_no_record(void **state)
{
    (void)state;
    struct segment_header segment = {0};
    uint8_t encoded[SEGMENT_HEADER_SIZE];
    struct record_header stale = {.lsn = 7, .length = 8192, .flags = RECORD_LAST};
    uint64_t start = store_log_in_value(true);
    segment_header_encode(&segment, encoded);
    record_header_encode(&stale, segment.seed, fake_at(&host.disk, FIRST_LOG, start));
    assert_refused(STATUS_CORRUPT, "later record");
    host_release(&host);
}

static void a_batch_that_the_disk_shifted_into_itself_is_damage(void **state)
{
    (void)state;
    uint8_t first[SECTOR_SIZE];
    uint64_t start = store_log_in_value(false);
    memcpy(first, fake_at(&host.disk, FIRST_LOG, start), sizeof first);
    memset(fake_at(&host.disk, FIRST_LOG, start + sizeof first), 0, sizeof first);
    memcpy(fake_at(&host.disk, FIRST_LOG, start + 2 * sizeof first), first, sizeof first);
    assert_refused(STATUS_CORRUPT, "later record 7 ");
    host_release(&host);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_flipped_byte_of_an_acknowledged_record_is_found),
        cmocka_unit_test(every_flipped_byte_of_a_segment_header_is_refused),
        cmocka_unit_test(a_sector_that_was_zeroed_is_damage_unless_it_is_the_tail),
        cmocka_unit_test(a_batch_that_the_disk_put_elsewhere_is_damage),
        cmocka_unit_test(a_segment_that_does_not_fit_its_header_is_refused_with_the_cause),
        cmocka_unit_test(an_oversized_segment_is_refused_by_its_header_alone),
        cmocka_unit_test(a_record_with_a_valid_checksum_must_fit_its_segment_and_batch),
        cmocka_unit_test(records_in_a_torn_value_are_not_later_records),
        cmocka_unit_test(a_record_after_such_a_value_still_proves_damage),
        cmocka_unit_test(a_header_outside_the_chain_hides_no_record),
        cmocka_unit_test(a_batch_that_the_disk_shifted_into_itself_is_damage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
