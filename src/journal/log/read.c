/* Reads entries back from the log, for peers that lag. It reads consecutive slots, one chunk of a
 * segment at a time, on the bulk queue.
 *
 * Invariant: a returned entry was its slot's latest durable record when it was read, and its
 * checksums are valid. A segment may be trimmed during the read. Its slots then lose their
 * positions, and the read ends before them. */
#include "journal/log/log.h"

#define CHUNK_MIN (64u << 10)
#define CHUNK_MAX (1u << 20)
#define LOOK_BACK (256U << 10) /* once a slot has been found before its predecessor */

/* A part of a segment, in memory. */
struct chunk {
    struct disk_job job;
    uint64_t segment;
    uint64_t wanted;   /* the offset of the record for which it was read */
    uint64_t capacity; /* of job.into */
};

struct reading {
    struct journal *journal;
    struct journal_read *read;
    /* With several proposers, slots are not written in order, and alternate between two segments.
     */
    struct chunk chunks[2];
    struct journal_entry *entries; /* only the sizes of their headers are set until the end */
    struct buffer headers;         /* those headers, concatenated */
    uint32_t count;
    uint64_t bytes;
};

static void reading_end(struct reading *reading, enum status status)
{
    struct journal_read *read = reading->read;
    struct mem *mem = reading->journal->config.mem;
    size_t entries_size = read->count_max * sizeof reading->entries[0];
    if (reading->count > 0 && status == STATUS_NOT_FOUND)
        status = STATUS_OK;
    uint32_t count = status == STATUS_OK ? reading->count : 0;
    struct bytes headers = buffer_bytes(&reading->headers);
    for (uint32_t i = 0; i < count; i++)
        reading->entries[i].header = bytes_take(&headers, reading->entries[i].header.size);
    read->done(read, status, reading->entries, count); /* which may reuse `read` */
    for (uint32_t i = 0; i < reading->count; i++)
        blob_drop(reading->entries[i].entry);
    buffer_release(&reading->headers);
    mem_free(mem, reading->entries, entries_size);
    for (size_t i = 0; i < COUNT_OF(reading->chunks); i++)
        mem_free(mem, reading->chunks[i].job.into, reading->chunks[i].capacity);
    mem_free(mem, reading, sizeof *reading);
}

static void reading_step(struct reading *reading);

static void on_chunk(struct disk_job *job)
{
    struct reading *reading = job->owner;
    if (job->status != STATUS_OK)
        reading_end(reading, job->status);
    else if (job->moved < job->size)
        reading_end(reading, STATUS_CORRUPT); /* the file has become shorter */
    else
        reading_step(reading);
}

static struct chunk *chunk_of(struct reading *reading, const struct segment *segment)
{
    return &reading->chunks[segment->number % COUNT_OF(reading->chunks)];
}

static void chunk_fetch(struct reading *reading, const struct segment *segment, uint64_t offset,
                        uint64_t size)
{
    struct journal *journal = reading->journal;
    struct chunk *chunk = chunk_of(reading, segment);
    bool backward = chunk->segment == segment->number && offset < chunk->job.offset;
    uint64_t before = backward ? min_u64(offset - SEGMENT_RECORDS_AT, LOOK_BACK) : 0;
    size = before + min_u64(size, segment->size - offset);
    if (size > chunk->capacity) {
        mem_free(journal->config.mem, chunk->job.into, chunk->capacity);
        chunk->job.into = mem_alloc(journal->config.mem, size);
        chunk->capacity = size;
    }
    chunk->segment = segment->number;
    chunk->wanted = offset;
    chunk->job.owner = reading;
    chunk->job.file = segment->file;
    chunk->job.offset = offset - before;
    chunk->job.size = size;
    disk_start(journal->config.world, &chunk->job, DISK_READ, on_chunk);
}

/* Verifies the record at `at`, of which `left` bytes are in memory. TRUNCATED: ret_size bytes are
 * needed. */
static enum status take_entry(struct reading *reading, const struct segment *segment,
                              const uint8_t *at, uint64_t left, uint64_t slot, uint64_t *ret_size)
{
    struct record_header header;
    *ret_size = RECORD_HEADER_SIZE;
    if (left < RECORD_HEADER_SIZE)
        return STATUS_TRUNCATED;
    if (!record_header_decode(at, segment->seed, &header) || header.slot != slot)
        return STATUS_CORRUPT;
    *ret_size = header.length;
    if (left < header.length)
        return STATUS_TRUNCATED;
    struct bytes body = bytes_of(at + RECORD_HEADER_SIZE, header.length - RECORD_HEADER_SIZE);
    if (crc32c(0, body) != header.body_check)
        return STATUS_CORRUPT;
    struct bytes entry = bytes_of(body.data + header.head_size, body.size - header.head_size);
    buffer_append(&reading->headers, bytes_of(body.data, header.head_size));
    ensure(reading->count < reading->read->count_max);
    struct journal_entry *taken = &reading->entries[reading->count++];
    taken->header.size = header.head_size;
    taken->entry = entry.size > 0 ? blob_copy(reading->journal->config.mem, entry) : NULL;
    reading->bytes += entry.size;
    return STATUS_OK;
}

static void reading_step(struct reading *reading)
{
    const struct journal_read *read = reading->read;
    enum status status = STATUS_OK;
    while (reading->count < read->count_max &&
           (reading->count == 0 || reading->bytes < read->bytes_max)) {
        uint64_t slot = read->slot + reading->count;
        struct position position = positions_get(&reading->journal->positions, slot);
        const struct segment *segment = journal_segment(reading->journal, position.segment);
        if (position.segment == 0 || segment == NULL) {
            status = STATUS_NOT_FOUND;
            break;
        }
        /* Read as much as the request may need: one large read is cheaper than many small ones. */
        uint64_t size = min_u64(max_u64(read->bytes_max - reading->bytes, CHUNK_MIN), CHUNK_MAX);
        const struct chunk *chunk = chunk_of(reading, segment);
        uint64_t skip = position.offset - chunk->job.offset;
        bool inside = segment->number == chunk->segment && position.offset >= chunk->job.offset &&
                      skip < chunk->job.moved;
        uint64_t needed = 0;
        status = STATUS_TRUNCATED;
        if (inside)
            status = take_entry(reading, segment, (uint8_t *)chunk->job.into + skip,
                                chunk->job.moved - skip, slot, &needed);
        /* A chunk that was fetched for an earlier slot may be older than this record. */
        bool stale = status == STATUS_CORRUPT && position.offset != chunk->wanted;
        if (stale || (status == STATUS_TRUNCATED && needed <= segment->size - position.offset)) {
            chunk_fetch(reading, segment, position.offset, max_u64(needed, size));
            return;
        }
        if (status != STATUS_OK) {
            status = STATUS_CORRUPT;
            break;
        }
    }
    reading_end(reading, status);
}

void journal_read(struct journal *journal, struct journal_read *read)
{
    if (read->count_max == 0 || positions_get(&journal->positions, read->slot).segment == 0) {
        read->done(read, STATUS_NOT_FOUND, NULL, 0);
        return;
    }
    struct reading *reading = mem_alloc(journal->config.mem, sizeof *reading);
    *reading = (struct reading){.journal = journal, .read = read};
    reading->entries = mem_zero(journal->config.mem, read->count_max * sizeof reading->entries[0]);
    buffer_init(&reading->headers, journal->config.mem, SIZE_MAX);
    reading_step(reading);
}
