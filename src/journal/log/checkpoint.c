/* Writes checkpoint records. One after each snapshot names the first record that is still needed,
 * so that damage before it is harmless. One at the start of a 4 KiB block *seals* the log: it
 * survives the loss of any block with an earlier record, and so reveals that loss.
 *
 * Invariant: a checkpoint calls a record unnecessary only if trimming could remove that record and
 * all before it. That is true before the checkpoint is written, so a torn one is true too. */
#include "journal/log/log.h"

/* Consecutive records that each raise the highest slot in the log by one. */
struct run {
    uint64_t lsn;
    uint64_t slot;
    uint64_t count;
};

void checkpoint_note(struct journal *journal, const struct record_header *header, uint64_t offset)
{
    journal->sealed = header->type == RECORD_CHECKPOINT && offset % BLOCK_BYTES == 0;
    if (header->slot <= journal->slot_max)
        return;
    struct run *runs = (void *)journal->runs.data;
    struct run *last = journal->runs.size > 0 ? &runs[journal->runs.size / sizeof *runs - 1] : NULL;
    if (last != NULL && header->lsn == last->lsn + last->count &&
        header->slot == journal->slot_max + 1)
        last->count++;
    else
        buffer_append(&journal->runs,
                      bytes_of(&(struct run){header->lsn, header->slot, 1}, sizeof(struct run)));
    journal->slot_max = header->slot;
}

/* The first durable record with a slot above this one, or UINT64_MAX. Forgets the earlier runs. */
static uint64_t first_above(struct journal *journal, uint64_t slot)
{
    const struct run *runs = (const void *)journal->runs.data;
    size_t count = journal->runs.size / sizeof *runs;
    size_t i = 0;
    while (i < count && runs[i].slot + (runs[i].count - 1) <= slot)
        i++;
    uint64_t lsn = UINT64_MAX;
    if (i < count)
        lsn = runs[i].lsn + (runs[i].slot > slot ? 0 : slot + 1 - runs[i].slot);
    buffer_consume(&journal->runs, i * sizeof *runs);
    return lsn;
}

/* Queues the current checkpoint, in a record of `length` bytes. batch_seal adds the nonce. */
static void append(struct journal *journal, uint64_t length)
{
    uint8_t head[BLOCK_BYTES] = {0};
    store_u64(head, journal->checkpoint.slot);
    store_u64(head + 8, journal->checkpoint.lsn);
    journal_queue(journal,
                  &(struct journal_record){.type = RECORD_CHECKPOINT,
                                           .header = bytes_of(head, length - RECORD_HEADER_SIZE)});
}

void journal_checkpoint(struct journal *journal, uint64_t slot, uint64_t lsn_keep)
{
    ensure(lsn_keep <= journal->lsn_durable);
    ensure(slot >= max_u64(journal->checkpoint.slot, journal->config.snapshot_slot));
    uint64_t lsn = min_u64(first_above(journal, slot), lsn_keep);
    if (slot == journal->checkpoint.slot && lsn <= journal->checkpoint.lsn)
        return;
    journal->checkpoint = (struct checkpoint){.slot = slot, .lsn = lsn};
    append(journal, CHECKPOINT_LENGTH);
}

uint64_t journal_checkpoint_slot(const struct journal *journal)
{
    return journal->checkpoint.slot;
}

void checkpoint_seal_if_due(struct journal *journal)
{
    if (!journal->seal_due || journal->sealed || journal->lsn_durable != journal->lsn_last)
        return;
    /* Batches have no gaps, so a first record fills the block. If that also fills the segment, the
     * seal follows as a batch of its own. */
    const struct segment *segment = journal_active(journal);
    uint64_t block = min_u64(record_align(segment->used, BLOCK_BYTES), segment->size);
    if (block > segment->used)
        append(journal, block - segment->used);
    if (block < segment->size || (block == segment->used && !journal_full(journal)))
        append(journal, CHECKPOINT_LENGTH);
}

void journal_seal(struct journal *journal)
{
    journal->seal_due = journal->lsn_last > 0;
    journal_flush(journal);
}
