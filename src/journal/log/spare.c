/* The spare segment: the log's next file is prepared in the background while the current one fills,
 * so switching costs no more than any other write. Also handles a full disk.
 *
 * Invariant: a file named *.log is complete. Its zeros, its header and its directory entry are
 * durable before the first record is written to it. */
#include "journal/log/log.h"

/* Written zeros save each later sync a metadata update, but every byte is written twice. From this
 * mean batch size on, they cost more than they save (../README.md). */
#define LARGE_BATCH_BYTES (64u << 10)
/* Batches also count as large if so few fill a segment. */
#define LARGE_BATCHES_PER_SEGMENT 4u

static void encode_header(struct journal *journal)
{
    struct segment *segment = &journal->spare.segment;
    struct segment_header header = {
        .version = journal->version,
        .cluster = journal->config.cluster,
        .member = journal->config.member,
        .number = segment->number,
        .size = segment->size,
        .nonce = segment->nonce,
    };
    segment_header_encode(&header, journal->spare.header);
    segment->version = header.version;
    segment->seed = header.seed;
}

void spare_plan(struct journal *journal, uint64_t number, uint64_t size)
{
    struct spare *spare = &journal->spare;
    struct world *world = journal->config.world;
    spare->segment = (struct segment){.number = number,
                                      .size = size,
                                      .nonce = world->ops->random(world),
                                      .used = SEGMENT_RECORDS_AT};
    encode_header(journal);
    spare->part = bytes_of(spare->header, sizeof spare->header);
    spare->job = (struct disk_job){
        .size = size, .parts = &spare->part, .parts_count = 1, .sync = true, .owner = journal};
    name_format(spare->job.name, LOG_DIRECTORY, number, LOG_SUFFIX_NEW);
    name_format(spare->job.to, LOG_DIRECTORY, number, LOG_SUFFIX);
}

static void on_cleaned(struct disk_job *job)
{
    struct journal *journal = job->owner;
    ensure(journal->spare.state == SPARE_REMOVING);
    journal->spare.state = SPARE_NONE;
    if (journal->waiting && !journal->stats.full)
        spare_prepare(journal);
}

/* The log continues while the current segment has space, and trimming may remove the cause
 * meanwhile. If a batch is already waiting for the spare, the failure is fatal, unless the disk is
 * only full: then the log waits for space. */
static void spare_failed(struct journal *journal)
{
    struct spare *spare = &journal->spare;
    struct disk_job failed = spare->job;
    /* A full disk may also have refused to remove what the last attempt left. */
    bool full =
        failed.status == STATUS_NO_SPACE || (failed.status == STATUS_EXISTS && journal->stats.full);
    /* After a failed rename, it is unknown which name the file would have after a crash. If only
     * space was missing, the next attempt is renamed over it. Any other error is fatal. */
    if (spare->state == SPARE_NAMING && !full)
        journal_fail(journal, "cannot create the next log segment:", &failed);
    if (spare->state != SPARE_CREATING)
        disk_close_later(journal->config.world, journal->config.mem, spare->segment.file);
    spare->state = SPARE_REMOVING;
    disk_start(journal->config.world, &spare->job, DISK_REMOVE, on_cleaned);
    if (journal->failed)
        return;
    if (journal->waiting && !full)
        journal_fail(journal, "cannot create the next log segment:", &failed);
    else if (!journal->stats.full)
        disk_warn(journal->config.world, "cannot create the next log segment yet:", &failed);
    journal->stats.full = full;
}

static void on_step(struct disk_job *job);

/* The spare is empty, and its header lies in one sector, so a crash leaves a valid one. */
static void upgrade_header(struct journal *journal)
{
    struct spare *spare = &journal->spare;
    encode_header(journal);
    name_copy(spare->job.name, spare->job.to);
    spare->state = SPARE_UPGRADING;
    disk_start(journal->config.world, &spare->job, DISK_WRITE, on_step);
}

void journal_upgrade(struct journal *journal)
{
    if (journal->version == SEGMENT_VERSION)
        return;
    journal->version = SEGMENT_VERSION;
    if (journal->spare.state == SPARE_READY && !journal->failed)
        upgrade_header(journal);
}

static void on_step(struct disk_job *job)
{
    struct journal *journal = job->owner;
    struct spare *spare = &journal->spare;
    ensure(spare->segment.number == journal_active(journal)->number + 1);
    if (job->status != STATUS_OK) {
        spare_failed(journal);
    } else if (spare->state == SPARE_CREATING) {
        spare->segment.file = job->file;
        spare->state = SPARE_WRITING;
        disk_start(journal->config.world, job, DISK_WRITE, on_step);
    } else if (spare->state == SPARE_WRITING) {
        ensure(job->op == DISK_WRITE && job->sync); /* the header is durable before the rename */
        spare->state = SPARE_NAMING;
        disk_start(journal->config.world, job, DISK_RENAME, on_step);
    } else if (spare->segment.version < journal->version) {
        upgrade_header(journal);
    } else {
        ensure(spare->state == SPARE_NAMING || spare->state == SPARE_UPGRADING);
        spare->state = SPARE_READY;
        journal->stats.full = false;
        if (journal->waiting) {
            journal->waiting = false;
            journal_flush(journal);
        }
    }
}

void spare_prepare(struct journal *journal)
{
    struct spare *spare = &journal->spare;
    if (spare->state != SPARE_NONE || journal->failed)
        return;
    uint64_t number = journal_active(journal)->number + 1;
    spare_plan(journal, number, max_u64(journal->config.segment_size, spare->size_min));
    spare->job.allocate = spare->segment.allocated = spare->allocate;
    spare->state = SPARE_CREATING;
    disk_start(journal->config.world, &spare->job, DISK_CREATE, on_step);
}

void spare_give_up(struct journal *journal)
{
    struct spare *spare = &journal->spare;
    journal->stats.full = true;
    if (spare->state != SPARE_READY)
        return;
    disk_close_later(journal->config.world, journal->config.mem, spare->segment.file);
    name_copy(spare->job.name, spare->job.to);
    spare->state = SPARE_REMOVING;
    disk_start(journal->config.world, &spare->job, DISK_REMOVE, on_cleaned);
}

/* The segment that was just filled predicts the batches of the next spare. */
static void choose_filling(struct journal *journal)
{
    struct spare *spare = &journal->spare;
    uint64_t large =
        min_u64(LARGE_BATCH_BYTES, journal->config.segment_size / LARGE_BATCHES_PER_SEGMENT);
    spare->allocate = spare->batches > 0 && spare->bytes / spare->batches >= large;
    spare->batches = spare->bytes = 0;
}

bool spare_ensure_space(struct journal *journal, uint64_t size)
{
    struct spare *spare = &journal->spare;
    const struct segment *active = journal_active(journal);
    bool outdated = spare->state == SPARE_READY && spare->segment.version > active->version &&
                    spare->segment.used + size <= spare->segment.size;
    if (active->used + size <= active->size && !outdated)
        return true;
    spare->size_min = record_align(SEGMENT_RECORDS_AT + size, SEGMENT_RECORDS_AT);
    if (spare->state == SPARE_READY && spare->segment.size < spare->size_min) {
        /* A larger one is renamed over it. A crash leaves either, and both are valid and empty. */
        disk_close_later(journal->config.world, journal->config.mem, spare->segment.file);
        spare->state = SPARE_NONE;
    }
    journal->waiting = spare->state != SPARE_READY;
    if (!journal->waiting) {
        ensure(spare->segment.used + size <= spare->segment.size);
        journal_segment_add(journal, &spare->segment);
        spare->state = SPARE_NONE;
        spare->size_min = 0;
        choose_filling(journal);
    }
    if (!journal->stats.full) /* never while a spare is ready */
        spare_prepare(journal);
    return !journal->waiting;
}

bool journal_full(const struct journal *journal)
{
    return journal->stats.full || journal->refused;
}

bool journal_low_on_space(const struct journal *journal)
{
    const struct segment *active = journal_active(journal);
    bool low = journal->waiting || active->size - active->used < journal->config.segment_size / 2;
    return journal->refused || (journal->stats.full && low);
}
