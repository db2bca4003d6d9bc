/* The log's write path, with group commit: records queue in batches, and one batch at a time is
 * written and synced. Also the segment list and the simple accessors.
 *
 * Invariant: lsn_durable advances only in on_written, and only after a synced write. Once `failed`
 * is set, it never changes again. */

#include "journal/log/log.h"

/* A batch stays small enough that its sync does not hold up the next one for long. */
#define BATCH_SIZE_MAX (2u << 20)
#define SYNC_BUCKET_NS 100000u /* the first bucket: 0.1 ms */

struct segment *journal_active(const struct journal *journal)
{
    ensure(journal->segments_count > 0);
    return &journal->segments[journal->segments_count - 1];
}

struct segment *journal_segment(const struct journal *journal, uint64_t number)
{
    uint64_t first = journal->segments_count > 0 ? journal->segments[0].number : 0;
    if (number < first || number - first >= journal->segments_count)
        return NULL;
    return &journal->segments[number - first];
}

void journal_segment_add(struct journal *journal, const struct segment *segment)
{
    ensure(journal->segments_count == 0 || journal_active(journal)->number + 1 == segment->number);
    journal->segments =
        mem_grow(journal->config.mem, journal->segments, &journal->segments_capacity,
                 journal->segments_count + 1, sizeof *segment);
    journal->segments[journal->segments_count++] = *segment;
    journal->stats.disk_bytes += segment->size;
}

void journal_segment_drop(struct journal *journal, struct segment *segment)
{
    journal->stats.disk_bytes -= segment->size;
    memmove(segment, segment + 1, (size_t)(journal_active(journal) - segment) * sizeof *segment);
    journal->segments_count--;
}

void journal_index(struct journal *journal, struct segment *segment,
                   const struct record_header *header, uint64_t offset)
{
    if (header->flags & RECORD_LOCATED) {
        positions_put(&journal->positions, header->slot,
                      (struct position){segment->number, offset});
        /* A read must never find the record that this one supersedes. */
        struct position found = positions_get(&journal->positions, header->slot);
        ensure(found.segment == 0 || (found.segment == segment->number && found.offset == offset));
    }
    segment->slot_max = max_u64(segment->slot_max, header->slot);
    segment->lsn_last = header->lsn;
    if (header->type != RECORD_CHECKPOINT)
        journal->high_water = header->lsn;
    checkpoint_note(journal, header, offset);
}

void journal_close(struct journal *journal)
{
    if (journal == NULL)
        return;
    struct mem *mem = journal->config.mem;
    for (uint32_t i = 0; i < journal->segments_count; i++)
        disk_close_now(journal->config.world, journal->segments[i].file);
    enum spare_state spare = journal->spare.state;
    if (spare == SPARE_WRITING || spare == SPARE_NAMING || spare == SPARE_UPGRADING ||
        spare == SPARE_READY)
        disk_close_now(journal->config.world, journal->spare.segment.file);
    while (journal->batch_first != NULL) {
        struct batch *batch = journal->batch_first;
        journal->batch_first = batch->next;
        batch_free(batch);
    }
    batch_free(journal->batch_idle);
    batch_free(journal->in_flight);
    buffer_release(&journal->removals);
    buffer_release(&journal->runs);
    positions_release(&journal->positions);
    mem_free(mem, journal->segments, journal->segments_capacity * sizeof journal->segments[0]);
    mem_free(mem, journal, sizeof *journal);
}

void journal_fail(struct journal *journal, const char *doing, const struct disk_job *job)
{
    if (journal->failed)
        return;
    /* A full disk is fatal only if it fails a sync of the log. */
    ensure(job->status != STATUS_NO_SPACE || job == &journal->write_job);
    journal->failed = true;
    struct text text = text_of(journal->failure, sizeof journal->failure);
    disk_explain(&text, doing, job);
    journal->config.on_failure(journal->config.owner, job->status, journal->failure);
}

static struct batch *batch_get(struct journal *journal)
{
    struct batch *batch = journal->batch_idle;
    journal->batch_idle = NULL;
    return batch != NULL ? batch : batch_new(journal->config.mem);
}

static void batch_put(struct journal *journal, struct batch *batch)
{
    batch_clear(batch);
    if (journal->batch_idle == NULL)
        journal->batch_idle = batch;
    else
        batch_free(batch);
}

void journal_queue(struct journal *journal, const struct journal_record *record)
{
    uint64_t size = record->header.size + blob_bytes(record->entry).size;
    ensure(journal->batch_last != NULL && journal->batch_last->next == NULL);
    struct journal_record numbered = *record;
    numbered.lsn = ++journal->lsn_last;
    if (journal->failed)
        return;
    uint64_t padded = record_align(RECORD_HEADER_SIZE + size, SECTOR_SIZE);
    uint64_t capacity = journal->config.segment_size - SEGMENT_RECORDS_AT;
    if (batch_full(journal->batch_last, padded, min_u64(capacity, BATCH_SIZE_MAX))) {
        struct batch *batch = batch_get(journal);
        journal->batch_last->next = batch;
        journal->batch_last = batch;
    }
    journal->pending_bytes += batch_add(journal->batch_last, &numbered);
}

uint64_t journal_append(struct journal *journal, const struct journal_record *record)
{
    ensure(record->header.size + blob_bytes(record->entry).size <= journal->config.record_size_max);
    ensure(!record->located || record->slot > 0);
    ensure(record->type != RECORD_CHECKPOINT);
    journal_queue(journal, record);
    journal->lsn_appended = journal->lsn_last;
    journal->seal_due = false;
    return journal->lsn_last;
}

static void note_sync(struct journal_stats *stats, uint64_t took_ns)
{
    uint32_t bucket = 0;
    uint32_t last = COUNT_OF(stats->sync_buckets) - 1;
    while (bucket < last && took_ns >= (uint64_t)SYNC_BUCKET_NS << bucket)
        bucket++;
    stats->syncs++;
    stats->sync_ns_total += took_ns;
    stats->sync_buckets[bucket]++;
}

/* Everything in the batch is durable now. */
static void note_batch(struct journal *journal, const struct batch *batch)
{
    struct segment *segment = journal_active(journal);
    const struct disk_job *job = &journal->write_job;
    /* Only the sync that belongs to the write proves durability. A repeated sync does not. */
    ensure(job->op == DISK_WRITE && job->sync && job->status == STATUS_OK && !journal->failed);
    ensure(job->file == segment->file && job->offset == segment->used);
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct batch_item *item = &batch->items[i];
        const struct record_header *header = &item->header;
        ensure(header->lsn == journal->lsn_durable + i + 1); /* batches complete in order */
        journal_index(journal, segment, header, segment->used + item->offset);
        uint64_t bytes = record_align(header->length, RECORD_ALIGNMENT);
        ensure(bytes <= journal->pending_bytes);
        journal->pending_bytes -= bytes;
    }
    segment->used += batch->size;
    journal->lsn_durable = segment->lsn_last;
    journal->spare.batches++;
    journal->spare.bytes += batch->size;
    journal->stats.records += batch->count;
    journal->stats.bytes += batch->size;
    if (batch->count > journal->stats.batch_records_max)
        journal->stats.batch_records_max = batch->count;
}

static void on_written(struct disk_job *job)
{
    struct journal *journal = job->owner;
    struct batch *batch = journal->in_flight;
    ensure(batch != NULL && batch->count > 0);
    journal->writing = false;
    /* A copy-on-write file system needs new blocks to overwrite zeros. No sync has failed, and the
     * same bytes go to the same offset again, so a crash in between leaves a torn tail at most. */
    journal->refused = job->status == STATUS_NO_SPACE && job->moved < batch->size;
    if (journal->refused) {
        spare_give_up(journal);
        return;
    }
    journal->in_flight = NULL;
    if (job->status != STATUS_OK || journal->failed) {
        batch_free(batch);
        /* Never retry: after a failed sync the kernel forgets which pages were not written, so a
         * second sync would succeed without them. */
        if (job->status != STATUS_OK)
            journal_fail(journal, "cannot write the log:", job);
        return;
    }
    note_sync(&journal->stats, job->took_ns);
    note_batch(journal, batch);
    batch_put(journal, batch);
    uint64_t durable = journal->lsn_durable;
    journal_flush(journal);
    journal->config.on_durable(journal->config.owner, durable);
}

void journal_flush(struct journal *journal)
{
    checkpoint_seal_if_due(journal);
    struct batch *batch = journal->batch_first;
    if (journal->failed || journal->in_flight != NULL || batch->count == 0)
        return;
    if (!spare_ensure_space(journal, record_align(batch->size, SECTOR_SIZE)))
        return;
    journal->batch_first = batch->next;
    if (journal->batch_first == NULL)
        journal->batch_first = journal->batch_last = batch_get(journal);
    batch->next = NULL;
    struct segment *segment = journal_active(journal);
    /* No sector with an acknowledged record changes again. */
    ensure(segment->used % SECTOR_SIZE == 0);
    /* Recovery relies on every earlier batch being durable before this one is written. */
    ensure(!journal->writing && batch->items[0].header.lsn == journal->lsn_durable + 1);
    journal->chain = batch_seal(batch, segment, journal->chain);
    journal->in_flight = batch;
    journal_write(journal);
}

void journal_write(struct journal *journal)
{
    if (journal->writing || journal->failed)
        return;
    const struct segment *segment = journal_active(journal);
    ensure(segment->used + journal->in_flight->size <= segment->size);
    journal->writing = true;
    journal->write_job = (struct disk_job){
        .op = DISK_WRITE,
        .file = segment->file,
        .offset = segment->used,
        .parts = journal->write_parts,
        .parts_count = batch_parts(journal->in_flight, journal->write_parts),
        .sync = true,
        .allocate = segment->allocated,
        .done = on_written,
        .owner = journal,
    };
    name_format(journal->write_job.name, LOG_DIRECTORY, segment->number, LOG_SUFFIX);
    journal->config.world->ops->disk_submit(journal->config.world, DISK_QUEUE_LOG,
                                            &journal->write_job);
}

uint64_t journal_durable(const struct journal *journal)
{
    ensure(journal->lsn_durable <= journal->lsn_last);
    return journal->lsn_durable;
}

uint64_t journal_last(const struct journal *journal)
{
    return journal->lsn_last;
}

uint64_t journal_last_appended(const struct journal *journal)
{
    return journal->lsn_appended;
}

uint64_t journal_high_water(const struct journal *journal)
{
    return journal->high_water;
}

uint64_t journal_pending_bytes(const struct journal *journal)
{
    return journal->pending_bytes;
}

uint64_t journal_first_slot(const struct journal *journal)
{
    return positions_first(&journal->positions);
}

void journal_stats(const struct journal *journal, struct journal_stats *ret_stats)
{
    *ret_stats = journal->stats;
    ret_stats->full = journal_full(journal);
    ret_stats->segments = journal->segments_count;
}
