/* Reading back a log in chunks, also if its slots were not written in order, as under Mencius. */
#include "journal/format.h"
#include "support_host.h"
#include "test.h"

#define SLOTS 240U
#define GROUP 30U

static struct host host;
static uint32_t reads;
static uint32_t found;

static void count_reads(void *owner, enum fake_stage stage, const struct disk_job *job)
{
    (void)owner;
    reads += stage == FAKE_BEGUN && job->op == DISK_READ;
}

static void on_read(struct journal_read *read, enum status status,
                    const struct journal_entry *entries, uint32_t count)
{
    assert_int_equal(status, STATUS_OK);
    for (found = 0; found < count; found++)
        assert_int_equal(load_u64(entries[found].header.data), read->slot + found);
}

static void each_segment_is_read_at_most_twice(void **state)
{
    (void)state;
    host_init(&host, 1);
    assert_int_equal(host_open(&host), STATUS_OK);
    for (uint64_t i = 0; i < SLOTS; i++) {
        uint8_t head[8];
        uint64_t slot = i / GROUP * GROUP + GROUP - i * 7 % GROUP;
        store_u64(head, slot);
        struct journal_record record = {
            .type = 1, .located = true, .slot = slot, .header = bytes_of(head, sizeof head)};
        host.appended = journal_append(host.journal, &record);
        journal_flush(host.journal);
        fake_drain(&host.disk);
    }
    struct journal_stats stats;
    struct journal_read read = {
        .slot = 1, .count_max = SLOTS, .bytes_max = 1 << 20, .done = on_read};
    host.disk.on_stage = count_reads;
    journal_read(host.journal, &read);
    fake_drain(&host.disk);
    journal_stats(host.journal, &stats);
    assert_int_equal(found, SLOTS);
    assert_in_range(reads, 2, 2 * stats.disk_bytes / host.config.segment_size);
    host_close(&host);
    host_release(&host);
}

/* The first read, of 64 KiB, ends 16 bytes into the header of a record. */
static void a_header_that_spans_two_chunks_is_read_again(void **state)
{
    (void)state;
    uint8_t header[8] = {0};
    struct journal_record record = {.located = true, .header = bytes_of(header, sizeof header)};
    const uint32_t slots = 65536 / (RECORD_HEADER_SIZE + sizeof header) + 1;
    struct journal_read read = {.slot = 1, .count_max = slots, .bytes_max = 1, .done = on_read};
    host_init(&host, 1);
    host.config.segment_size = 1 << 20;
    assert_int_equal(host_open(&host), STATUS_OK);
    for (record.slot = 1; record.slot <= slots; record.slot++) {
        store_u64(header, record.slot);
        host.appended = journal_append(host.journal, &record);
    }
    journal_flush(host.journal);
    fake_drain(&host.disk);
    journal_read(host.journal, &read);
    fake_drain(&host.disk);
    assert_int_equal(found, slots);
    host_close(&host);
    host_release(&host);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_segment_is_read_at_most_twice),
        cmocka_unit_test(a_header_that_spans_two_chunks_is_read_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
