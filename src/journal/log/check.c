/* Assertions about the journal's whole state. The simulator runs them after every step, so they
 * take time proportional only to the number of segments and queued batches. */
#include "journal/log/log.h"

static void check_segments(const struct journal *journal)
{
    /* The files have consecutive numbers: those being removed, those in use, then the spare. */
    const struct segment *removals = (const void *)journal->removals.data;
    size_t removals_count = journal->removals.size / sizeof *removals;
    uint64_t first = journal->segments[0].number;
    for (size_t i = 0; i < removals_count; i++)
        ensure(removals[i].number + (removals_count - i) == first);
    uint64_t lsn = 0;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < journal->segments_count; i++) {
        const struct segment *segment = &journal->segments[i];
        ensure(segment->number == first + i);
        ensure(segment->used % SECTOR_SIZE == 0 && segment->used <= segment->size);
        ensure(segment->lsn_last == 0 || segment->lsn_last > lsn);
        lsn = max_u64(lsn, segment->lsn_last);
        bytes += segment->size;
    }
    ensure(journal->spare.state == SPARE_NONE ||
           journal->spare.segment.number == first + journal->segments_count);
    ensure(lsn == journal->lsn_durable); /* the last durable record is never trimmed */
    ensure(bytes == journal->stats.disk_bytes);
}

/* Returns the lsn of the batch's last record, given that of the record before the batch. */
static uint64_t check_batch(const struct batch *batch, uint64_t lsn)
{
    if (batch == NULL || batch->count == 0)
        return lsn;
    ensure(batch->items[0].header.lsn == lsn + 1);
    return lsn + batch->count;
}

void journal_check(const struct journal *journal)
{
    ensure(journal->segments_count > 0);
    check_segments(journal);
    if (journal->failed)
        return;
    /* A sealed batch is either being written or waiting for disk space. */
    ensure((journal->in_flight != NULL) == (journal->writing || journal->refused));
    /* Every record that is not durable is in exactly one batch, in order. */
    uint64_t lsn = check_batch(journal->in_flight, journal->lsn_durable);
    for (const struct batch *batch = journal->batch_first; batch != NULL; batch = batch->next)
        lsn = check_batch(batch, lsn);
    ensure(lsn == journal->lsn_last);
    ensure((journal->pending_bytes == 0) == (journal->lsn_durable == journal->lsn_last));
}
