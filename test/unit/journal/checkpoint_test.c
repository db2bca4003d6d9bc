/* Checkpoint records: a seal reveals a zeroed block, and damage before the first needed record is
 * skipped. All other damage is refused. */
#include "journal/files.h"
#include "journal/journal.h"
#include "test.h"

#include "support_disk.h"

#include <string.h>

#define SEGMENT UINT64_C(16384)
#define SECTORS (SEGMENT / SECTOR_SIZE - 8) /* for records, in a segment */

static struct fake_disk disk;
static struct journal *journal;
static struct scan_skip skip;
static uint64_t replayed_first;
static uint64_t replayed_last; /* not counting checkpoints */
static char error[1024];

static void on_durable(void *owner, uint64_t lsn)
{
    (void)owner;
    (void)lsn;
}

static void on_record(void *owner, const struct journal_record *record)
{
    (void)owner;
    if (replayed_first == 0)
        replayed_first = record->lsn;
    if (record->type != RECORD_CHECKPOINT)
        replayed_last = record->lsn;
}

static enum status open_once(uint64_t snapshot_slot)
{
    struct text text = text_of(error, sizeof error);
    struct journal_config config = {.world = &disk.world,
                                    .mem = &disk.process.mem,
                                    .segment_size = SEGMENT,
                                    .record_size_max = 8192,
                                    .snapshot_slot = snapshot_slot,
                                    .skip = &skip,
                                    .on_durable = on_durable};
    replayed_first = replayed_last = 0;
    return journal_open(&config, on_record, &text, &journal);
}

/* Kills the process, and opens the log as a replica does. */
static enum status restart(uint64_t snapshot_slot)
{
    fake_kill(&disk);
    skip = (struct scan_skip){0};
    enum status status = open_once(snapshot_slot);
    if (skip.from.lsn != 0)
        status = open_once(snapshot_slot);
    fake_drain(&disk);
    return status;
}

static void begin(void)
{
    fake_init(&disk, 1);
    assert_int_equal(restart(0), STATUS_OK);
}

static uint64_t append(uint64_t slot)
{
    struct journal_record record = {
        .type = 1, .slot = slot, .located = slot != 0, .header = bytes_text("a value")};
    return journal_append(journal, &record);
}

static void finish(void)
{
    journal_flush(journal);
    fake_drain(&disk);
    journal_check(journal);
}

/* One sector for each slot. */
static void write_slots(uint64_t first, uint64_t last)
{
    for (uint64_t slot = first; slot <= last; slot++) {
        append(slot);
        finish();
    }
}

static void publish(uint64_t slot)
{
    uint64_t restated = append(0);
    finish();
    journal_checkpoint(journal, slot, restated);
    finish();
}

static uint8_t *at(uint64_t segment, uint64_t offset)
{
    char name[DISK_NAME_MAX];
    name_format(name, LOG_DIRECTORY, segment, LOG_SUFFIX);
    return fake_at(&disk, name, offset);
}

/* The n-th sector with records, from 1, or the start of its block. */
static uint8_t *sector(uint64_t n, uint64_t alignment)
{
    uint64_t offset = SEGMENT_RECORDS_AT + (n - 1) % SECTORS * SECTOR_SIZE;
    return at(1 + (n - 1) / SECTORS, offset / alignment * alignment);
}

static void a_seal_reveals_a_zeroed_block_wherever_the_log_ends(void **state)
{
    (void)state;
    for (uint64_t count = 1; count <= 2 * SECTORS + 1; count++) {
        begin();
        write_slots(1, count - 1);
        append(count); /* still pending, as at a stop */
        journal_seal(journal);
        fake_drain(&disk);
        memset(sector(count, BLOCK_BYTES), 0, BLOCK_BYTES);
        assert_int_equal(restart(0), STATUS_CORRUPT);
        fake_release(&disk);
    }
}

static void a_lost_seal_loses_nothing_else(void **state)
{
    (void)state;
    for (uint64_t count = 1; count <= SECTORS + 1; count++) {
        begin();
        write_slots(1, count);
        journal_seal(journal);
        fake_drain(&disk);
        assert_int_equal(journal_last_appended(journal), count);
        memset(sector(record_align(count, 8) + 1, BLOCK_BYTES), 0, BLOCK_BYTES);
        assert_int_equal(restart(0), STATUS_OK);
        assert_int_equal(replayed_last, count);
        fake_release(&disk);
    }
}

static void an_empty_or_sealed_log_is_not_sealed(void **state)
{
    (void)state;
    begin();
    journal_seal(journal);
    finish();
    assert_int_equal(journal_last(journal), 0);
    write_slots(1, 1);
    for (int i = 0; i < 4; i++) {
        journal_seal(journal);
        finish();
        assert_int_equal(journal_last(journal), 3);
        if (i == 1)
            assert_int_equal(restart(0), STATUS_OK);
    }
    write_slots(2, 3);
    assert_int_equal(journal_last(journal), 5);
    fake_release(&disk);
}

static void a_seal_does_not_wait_for_a_full_disk(void **state)
{
    (void)state;
    begin();
    disk.files.faults.full = true;
    write_slots(1, 2 * SECTORS - 1);
    assert_true(journal_full(journal));
    journal_seal(journal);
    fake_drain(&disk);
    assert_int_equal(journal_durable(journal), journal_last(journal));
    fake_release(&disk);
}

static void damage_is_skipped_exactly_before_the_first_needed_record(void **state)
{
    (void)state;
    for (uint64_t n = 1; n <= 60; n++) {
        begin();
        write_slots(1, 60);
        publish(55);
        if (n % 3 == 0)
            memset(sector(n, SECTOR_SIZE), 0, SECTOR_SIZE);
        else
            sector(n, SECTOR_SIZE)[n % 3 * 25] ^= 1;
        assert_int_equal(restart(54), STATUS_CORRUPT); /* the snapshot is unreadable */
        assert_int_equal(restart(55), n <= 55 ? STATUS_OK : STATUS_CORRUPT);
        if (n <= 55) {
            assert_int_equal(replayed_first, 56);
            assert_int_equal(replayed_last, 61);
            assert_int_equal(journal_first_slot(journal), 56);
            assert_int_equal(skip.segment, 1 + (n - 1) / SECTORS);
        } else {
            assert_non_null(strstr(error, "log/0000000000000003.log, byte "));
        }
        fake_release(&disk);
    }
}

/* A copy behind the end of the log is followed only by zeros, so it looks like the whole log. */
static void a_misdirected_write_does_not_replace_the_later_records(void **state)
{
    (void)state;
    for (uint64_t needed = 5; needed <= SECTORS + 5; needed += SECTORS) {
        for (uint64_t target = needed - 4; target < needed - 4 + SECTORS; target++) {
            begin();
            write_slots(1, needed + 3);
            publish(needed - 1);
            memmove(sector(target, SECTOR_SIZE), sector(needed, SECTOR_SIZE), SECTOR_SIZE);
            if (target != needed)
                memset(sector(needed, SECTOR_SIZE), 0, SECTOR_SIZE);
            assert_int_equal(restart(needed - 1), target == needed ? STATUS_OK : STATUS_CORRUPT);
            fake_release(&disk);
        }
    }
}

static void an_early_record_above_the_snapshot_is_needed(void **state)
{
    (void)state;
    begin();
    write_slots(1, 2);
    append(3);
    append(9); /* in the middle of a batch */
    finish();
    write_slots(4, 9);
    assert_int_equal(restart(0), STATUS_OK);
    publish(8);
    sector(1, SECTOR_SIZE)[50] ^= 1;
    sector(3, SECTOR_SIZE)[0] ^= 1;
    assert_int_equal(restart(8), STATUS_OK);
    assert_int_equal(replayed_first, 4);
    sector(3, SECTOR_SIZE)[56 + 50] ^= 1;
    assert_int_equal(restart(8), STATUS_CORRUPT);
    fake_release(&disk);
}

static void restated_records_are_needed(void **state)
{
    (void)state;
    begin();
    write_slots(1, 5);
    publish(5);
    sector(5, SECTOR_SIZE)[0] ^= 1;
    assert_int_equal(restart(5), STATUS_OK);
    assert_int_equal(replayed_first, 6);
    sector(6, SECTOR_SIZE)[0] ^= 1;
    assert_int_equal(restart(5), STATUS_CORRUPT);
    fake_release(&disk);
}

static void an_older_snapshot_has_its_own_checkpoint(void **state)
{
    (void)state;
    begin();
    write_slots(1, 5);
    publish(3);
    write_slots(6, 9);
    publish(8);
    sector(2, SECTOR_SIZE)[0] ^= 1;
    assert_int_equal(restart(3), STATUS_OK);
    assert_int_equal(replayed_first, 4);
    fake_release(&disk);
}

static void skipped_segments_are_trimmed_under_a_floor(void **state)
{
    (void)state;
    begin();
    write_slots(1, 60);
    publish(55);
    at(1, 20)[0] ^= 1;
    memset(at(2, 0), 0, BLOCK_BYTES);
    assert_int_equal(restart(55), STATUS_OK);
    journal_trim(journal, 55, 61, 0);
    finish();
    assert_int_equal(restart(0), STATUS_CORRUPT);
    assert_non_null(strstr(error, "trimmed up to slot 55"));
    at(3, 20)[0] ^= 1; /* this header belongs to needed records */
    assert_int_equal(restart(55), STATUS_CORRUPT);
    at(3, 20)[0] ^= 1;
    assert_int_equal(restart(55), STATUS_OK);
    assert_int_equal(skip.from.lsn, 0);
    fake_release(&disk);
}

static void only_an_unused_last_segment_may_lose_its_header(void **state)
{
    (void)state;
    begin();
    write_slots(1, SECTORS - 4);
    memset(at(2, 0), 0, BLOCK_BYTES);
    assert_int_equal(restart(0), STATUS_OK);
    assert_int_equal(replayed_last, SECTORS - 4);
    write_slots(SECTORS - 3, 2 * SECTORS - 4);
    memset(at(2, 0), 0, BLOCK_BYTES);
    assert_int_equal(restart(0), STATUS_CORRUPT);
    /* It now looks unused, but another one follows. */
    for (uint64_t offset = 0; offset < SEGMENT; offset += BLOCK_BYTES)
        memset(at(2, offset), 0, BLOCK_BYTES);
    assert_int_equal(restart(0), STATUS_CORRUPT);
    assert_non_null(strstr(error, "header is damaged"));
    fake_release(&disk);
}

static void a_value_cannot_pass_for_a_checkpoint(void **state)
{
    (void)state;
    uint8_t value[CHECKPOINT_LENGTH] = {0};
    struct segment_header segment;
    begin();
    write_slots(1, 3);
    assert_int_equal(segment_header_decode(bytes_of(at(1, 0), SECTOR_SIZE), &segment), STATUS_OK);
    store_u64(value + RECORD_HEADER_SIZE + 8, 4);
    struct bytes head = bytes_of(value + RECORD_HEADER_SIZE, sizeof value - RECORD_HEADER_SIZE);
    struct record_header header = {.body_check = crc32c(0, head),
                                   .length = sizeof value,
                                   .head_size = (uint32_t)head.size,
                                   .lsn = 4,
                                   .type = RECORD_CHECKPOINT};
    record_header_encode(&header, segment.seed, value);
    journal_append(journal, &(struct journal_record){.header = bytes_of(value, sizeof value)});
    finish();
    sector(2, SECTOR_SIZE)[0] ^= 1;
    assert_int_equal(restart(1), STATUS_CORRUPT);
    fake_release(&disk);
}

static void a_value_with_a_later_record_does_not_prevent_a_skip(void **state)
{
    (void)state;
    uint8_t value[RECORD_HEADER_SIZE];
    struct segment_header segment;
    begin();
    write_slots(1, 3);
    assert_int_equal(segment_header_decode(bytes_of(at(1, 0), SECTOR_SIZE), &segment), STATUS_OK);
    record_header_encode(&(struct record_header){.length = sizeof value, .lsn = 1000000},
                         segment.seed, value);
    journal_append(journal, &(struct journal_record){.header = bytes_of(value, sizeof value)});
    finish();
    write_slots(4, 6);
    publish(5);
    sector(2, SECTOR_SIZE)[0] ^= 1;
    assert_int_equal(restart(5), STATUS_OK);
    assert_int_equal(replayed_first, 7);
    fake_release(&disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_seal_reveals_a_zeroed_block_wherever_the_log_ends),
        cmocka_unit_test(a_lost_seal_loses_nothing_else),
        cmocka_unit_test(an_empty_or_sealed_log_is_not_sealed),
        cmocka_unit_test(a_seal_does_not_wait_for_a_full_disk),
        cmocka_unit_test(damage_is_skipped_exactly_before_the_first_needed_record),
        cmocka_unit_test(a_misdirected_write_does_not_replace_the_later_records),
        cmocka_unit_test(an_early_record_above_the_snapshot_is_needed),
        cmocka_unit_test(restated_records_are_needed),
        cmocka_unit_test(an_older_snapshot_has_its_own_checkpoint),
        cmocka_unit_test(skipped_segments_are_trimmed_under_a_floor),
        cmocka_unit_test(only_an_unused_last_segment_may_lose_its_header),
        cmocka_unit_test(a_value_cannot_pass_for_a_checkpoint),
        cmocka_unit_test(a_value_with_a_later_record_does_not_prevent_a_skip),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
