/* Crash recovery: opens the log, replays it, and drops a torn tail. All I/O here is synchronous.
 *
 * Invariant: after a successful recovery, every replayed record is durable, and only zeros follow
 * them. A crashed process may have left its last batch only in the page cache, or, after a failed
 * sync, in pages that the kernel considers clean. So the last batch is written and synced again,
 * together with zeros over the remains of a torn batch. */
#include "journal/log/log.h"

/* The first segment of a new log is small, so that a new member can serve at once. The next one has
 * the configured size, and is created in the background. */
#define FIRST_SEGMENT_SIZE (1u << 20)

/* A segment that is being read. */
struct reading {
    uint64_t number;
    struct disk_job job;
    uint8_t *image;
    uint64_t capacity;
};

struct recovery {
    struct journal *journal;
    journal_replay_fn replay;
    struct text *error;
    size_t error_before; /* its size when recovery began */
    struct scan scan;
    struct segment current; /* being scanned */
    struct listing files;
    uint32_t files_seen;
    bool names_synced;          /* the directory was synced after it was listed */
    struct reading readings[2]; /* one is read while the one before it is scanned */
};

static enum status run(struct recovery *recovery, const char *doing, struct disk_job *job)
{
    ensure(job->op != DISK_REMOVE || recovery->names_synced);
    recovery->names_synced |= job->op == DISK_SYNC_DIRECTORY; /* a failure ends the recovery */
    return disk_try(recovery->journal->config.world, job, doing, recovery->error);
}

static void on_record(void *owner, const struct scan_record *found)
{
    struct recovery *recovery = owner;
    struct journal *journal = recovery->journal;
    const struct record_header *header = &found->header;
    struct journal_record record = {
        .lsn = header->lsn,
        .type = header->type,
        .located = (header->flags & RECORD_LOCATED) != 0,
        .era = header->era,
        .slot = header->slot,
        .header = found->data,
    };
    /* Replay has no gaps. Only a trimmed log, or one with skipped records, begins above lsn 1. */
    ensure(header->lsn == max_u64(journal->lsn_last + 1, recovery->scan.skip.from.lsn) ||
           (journal->lsn_last == 0 && journal->segments_count == 0));
    journal->lsn_last = header->lsn;
    journal_index(journal, &recovery->current, header, found->offset);
    struct checkpoint checkpoint = checkpoint_decode(header, found->data.data);
    if (checkpoint.lsn != 0 && checkpoint.slot <= journal->config.snapshot_slot)
        journal->checkpoint = checkpoint;
    if (found->entry.size > 0)
        record.entry = blob_copy(journal->config.mem, found->entry);
    recovery->replay(journal->config.owner, &record);
    blob_drop(record.entry);
}

static void reading_reserve(struct recovery *recovery, struct reading *reading, uint64_t size)
{
    struct mem *mem = recovery->journal->config.mem;
    if (size <= reading->capacity)
        return;
    disk_pages_free(mem, reading->image, reading->capacity);
    reading->image = disk_pages_alloc(mem, size);
    reading->capacity = size;
}

/* Opens the next segment in the listing and starts reading it. Returns false if there is none. An
 * error stays in the job, and is reported when that segment is due to be scanned. */
static bool reading_begin(struct recovery *recovery, struct reading *reading)
{
    struct world *world = recovery->journal->config.world;
    struct disk_job *job = &reading->job;
    *job = (struct disk_job){.op = DISK_OPEN};
    do {
        if (recovery->files_seen == recovery->files.count)
            return false;
        name_copy(job->name, recovery->files.names[recovery->files_seen++]);
    } while (!name_number(job->name, LOG_SUFFIX, &reading->number));
    if (disk_run(world, job) != STATUS_OK)
        return true;
    if (job->size > SEGMENT_SIZE_MAX)
        job->size = SEGMENT_HEADER_SIZE;
    reading_reserve(recovery, reading, job->size);
    job->op = DISK_READ;
    job->into = reading->image;
    job->direct = true;
    disk_ahead(world, job);
    return true;
}

static enum status recover_segment(struct recovery *recovery, const struct reading *reading)
{
    const struct disk_job *job = &reading->job;
    recovery->current = (struct segment){.number = reading->number,
                                         .file = job->file,
                                         .size = job->size,
                                         .used = SEGMENT_RECORDS_AT};
    if (recovery->scan.records == 0) /* any skipped record may have had this slot */
        recovery->current.slot_max = recovery->scan.skip.from.slot;
    struct segment_header header = {0};
    enum status status = scan_segment(&recovery->scan, reading->number,
                                      bytes_of(reading->image, job->moved), &header);
    recovery->current.seed = header.seed;
    recovery->current.nonce = header.nonce;
    recovery->current.version = header.version;
    if (status == STATUS_OK)
        journal_segment_add(recovery->journal, &recovery->current);
    return status;
}

static enum status recover_segments(struct recovery *recovery)
{
    struct world *world = recovery->journal->config.world;
    bool more = reading_begin(recovery, &recovery->readings[0]);
    for (size_t i = 0; more; i++) {
        struct reading *reading = &recovery->readings[i % 2];
        struct reading *next = &recovery->readings[(i + 1) % 2];
        if (reading->job.op == DISK_OPEN)
            return disk_explain(recovery->error, "cannot open the log:", &reading->job);
        enum status status = run(recovery, "cannot read the log:", &reading->job);
        more = status == STATUS_OK && reading_begin(recovery, next);
        if (status == STATUS_OK)
            status = recover_segment(recovery, reading);
        if (status == STATUS_OK)
            continue;
        disk_close_now(world, reading->job.file);
        if (more && next->job.op == DISK_READ) { /* it was started, so wait for it */
            (void)!disk_run(world, &next->job);
            disk_close_now(world, next->job.file);
        }
        return status;
    }
    return STATUS_OK;
}

/* Reads all segments again after the scan has found damage, in search of a checkpoint. */
static enum status find_skip(struct recovery *recovery)
{
    const struct journal_config *config = &recovery->journal->config;
    struct reading *reading = &recovery->readings[0];
    if (config->skip == NULL || config->skip->from.lsn != 0 || config->snapshot_slot == 0)
        return STATUS_CORRUPT;
    recovery->files_seen = 0;
    while (reading_begin(recovery, reading)) {
        struct disk_job *job = &reading->job;
        bool opened = job->op == DISK_READ;
        enum status status = opened ? disk_run(config->world, job) : job->status;
        if (opened)
            disk_close_now(config->world, job->file);
        if (status != STATUS_OK) { /* it may pass, so the log must not be given up */
            *config->skip = (struct scan_skip){0};
            text_cut(recovery->error, recovery->error_before);
            return disk_explain(recovery->error, "cannot read the log:", job);
        }
        scan_find_skip(&recovery->scan, bytes_of(reading->image, job->moved), config->snapshot_slot,
                       config->skip);
    }
    return STATUS_CORRUPT;
}

static enum status remove_now(struct recovery *recovery, uint64_t number, const char *suffix)
{
    struct disk_job job = {.op = DISK_REMOVE};
    /* The highest floor is the only evidence of what was trimmed. */
    ensure(strcmp(suffix, LOG_SUFFIX_FLOOR) != 0 || number < recovery->journal->floor);
    name_format(job.name, LOG_DIRECTORY, number, suffix);
    return run(recovery, "cannot remove an unused log file:", &job);
}

/* Removes unfinished segments and superseded floor files (see trim.c). */
static enum status remove_others(struct recovery *recovery)
{
    enum status status = STATUS_OK;
    for (uint32_t i = 0; i < recovery->files.count && status == STATUS_OK; i++) {
        const char *name = recovery->files.names[i];
        uint64_t number;
        if (name_number(name, LOG_SUFFIX_NEW, &number))
            status = remove_now(recovery, number, LOG_SUFFIX_NEW);
        else if (name_number(name, LOG_SUFFIX_FLOOR, &number) && number != recovery->journal->floor)
            status = remove_now(recovery, number, LOG_SUFFIX_FLOOR);
    }
    return status;
}

/* Trimmed slots survive only in the snapshot, so it must reach the log's floor (see trim.c). */
static enum status check_floor(struct recovery *recovery)
{
    struct journal *journal = recovery->journal;
    uint64_t floor;
    for (uint32_t i = 0; i < recovery->files.count; i++)
        if (name_number(recovery->files.names[i], LOG_SUFFIX_FLOOR, &floor))
            journal->floor = max_u64(journal->floor, floor);
    uint64_t snapshot = journal->config.snapshot_slot;
    if (journal->floor <= snapshot)
        return STATUS_OK;
    text_print(recovery->error,
               "the log was trimmed up to slot %" PRIu64 ", but the newest readable snapshot ",
               journal->floor);
    if (snapshot == 0)
        text_add(recovery->error, "is missing." SCAN_REMEDY);
    else
        text_print(recovery->error, "ends at slot %" PRIu64 "." SCAN_REMEDY, snapshot);
    return STATUS_CORRUPT;
}

/* Segments after the end of the log hold nothing, or a torn batch. They are removed last first, so
 * that the numbers stay consecutive. */
static enum status remove_unused(struct recovery *recovery)
{
    struct journal *journal = recovery->journal;
    /* Only a torn tail may be dropped, here and in write_tail. Damage is never truncated. */
    ensure(recovery->scan.end != SCAN_END_DAMAGED && recovery->scan.later_segment == 0);
    while (journal->segments_count > 0) {
        const struct segment *segment = journal_active(journal);
        if (segment->number == recovery->scan.tail_segment)
            break;
        enum status status = remove_now(recovery, segment->number, LOG_SUFFIX);
        if (status != STATUS_OK)
            return status;
        disk_close_now(journal->config.world, segment->file);
        journal_segment_drop(journal, journal_active(journal));
    }
    return STATUS_OK;
}

static enum status write_tail(struct recovery *recovery)
{
    const struct scan *scan = &recovery->scan;
    struct segment *segment = journal_active(recovery->journal);
    segment->used = scan->tail_offset;
    uint64_t size = scan->tail_nonzero - scan->tail_batch;
    if (size == 0)
        return STATUS_OK;
    struct reading *reading = &recovery->readings[0];
    reading_reserve(recovery, reading, size);
    struct disk_job job = {.op = DISK_READ,
                           .file = segment->file,
                           .offset = scan->tail_batch,
                           .into = reading->image,
                           .size = size};
    name_format(job.name, LOG_DIRECTORY, segment->number, LOG_SUFFIX);
    enum status status = run(recovery, "cannot read the log:", &job);
    if (status != STATUS_OK)
        return status;
    uint64_t whole = scan->tail_offset - scan->tail_batch;
    memset(reading->image + whole, 0, size - whole);
    struct bytes part = bytes_of(reading->image, size);
    job.op = DISK_WRITE;
    job.parts = &part;
    job.parts_count = 1;
    job.sync = true;
    status = run(recovery, "cannot write the end of the log:", &job);
    if (status == STATUS_NO_SPACE)
        text_add(recovery->error, "; free some disk space and start the member again");
    return status;
}

static enum status create_first(struct recovery *recovery)
{
    static const enum disk_op steps[] = {DISK_CREATE, DISK_WRITE, DISK_RENAME};
    struct journal *journal = recovery->journal;
    struct spare *spare = &journal->spare;
    spare_plan(journal, 1, min_u64(journal->config.segment_size, FIRST_SEGMENT_SIZE));
    for (size_t i = 0; i < COUNT_OF(steps); i++) {
        spare->job.op = steps[i];
        if (run(recovery, "cannot create the log:", &spare->job) != STATUS_OK)
            return spare->job.status;
        spare->segment.file = spare->job.file;
        if (steps[i] == DISK_CREATE)
            journal_segment_add(journal, &spare->segment);
    }
    return STATUS_OK;
}

static enum status recover(struct recovery *recovery)
{
    struct journal *journal = recovery->journal;
    struct disk_job job = {.op = DISK_MAKE_DIRECTORY, .name = LOG_DIRECTORY};
    enum status status = run(recovery, "cannot create the log directory:", &job);
    if (status == STATUS_OK)
        status = listing_read(&recovery->files, journal->config.world, recovery->error);
    if (status == STATUS_OK)
        status = check_floor(recovery);
    /* A crashed process may have created a segment or a floor file without syncing the directory.
     * Make the names durable before removing anything because of them. */
    job.op = DISK_SYNC_DIRECTORY;
    if (status == STATUS_OK)
        status = run(recovery, "cannot sync the log directory:", &job);
    if (status == STATUS_OK)
        status = recover_segments(recovery);
    if (status == STATUS_OK)
        status = remove_others(recovery);
    if (status == STATUS_OK)
        status = scan_finish(&recovery->scan);
    if (status == STATUS_CORRUPT && recovery->scan.bad_segment != 0)
        status = find_skip(recovery);
    if (status == STATUS_OK)
        status = scan_check_length(&recovery->scan, journal->config.high_water);
    if (status == STATUS_OK)
        status = remove_unused(recovery);
    if (status == STATUS_OK)
        status = journal->segments_count > 0 ? write_tail(recovery) : create_first(recovery);
    return status;
}

/* Builds the journal from the files on disk. `*ret_journal` is NULL after a failure. */
static enum status journal_recover(const struct journal_config *config, journal_replay_fn replay,
                                   struct text *error, struct journal **ret_journal)
{
    struct journal *journal = mem_zero(config->mem, sizeof *journal);
    journal->config = *config;
    positions_init(&journal->positions, config->mem);
    buffer_init(&journal->removals, config->mem, SIZE_MAX);
    buffer_init(&journal->runs, config->mem, SIZE_MAX);
    journal->slot_max = config->snapshot_slot;
    journal->version = SEGMENT_VERSION_PLAIN;
    struct recovery recovery = {
        .journal = journal, .replay = replay, .error = error, .error_before = error->size};
    recovery.files = (struct listing){.mem = config->mem, .directory = LOG_DIRECTORY};
    scan_init(&recovery.scan, &recovery, on_record, error);
    recovery.scan.cluster = config->cluster;
    recovery.scan.member = config->member;
    if (config->skip != NULL)
        recovery.scan.skip = *config->skip;
    journal->checkpoint = recovery.scan.skip.from; /* seals repeat it, in case it was torn */
    journal->positions.forgotten = journal->checkpoint.slot;
    enum status status = recover(&recovery);
    journal->config.skip = NULL; /* it is borrowed */
    journal->lsn_durable = journal->lsn_appended = journal->lsn_last;
    journal->chain = recovery.scan.chain;
    listing_release(&recovery.files);
    for (size_t i = 0; i < 2; i++)
        disk_pages_free(config->mem, recovery.readings[i].image, recovery.readings[i].capacity);
    *ret_journal = status == STATUS_OK ? journal : NULL;
    if (status != STATUS_OK)
        journal_close(journal);
    return status;
}

enum status journal_open(const struct journal_config *config, journal_replay_fn replay,
                         struct text *error, struct journal **ret_journal)
{
    *ret_journal = NULL;
    if (config->segment_size % SEGMENT_RECORDS_AT != 0 || config->segment_size > SEGMENT_SIZE_MAX ||
        config->segment_size <= SEGMENT_RECORDS_AT ||
        config->record_size_max > SEGMENT_SIZE_MAX / 2) {
        text_add(error, "the log segment size must be a multiple of 4096 between 8 KiB and 1 GiB, "
                        "and the record size at most 512 MiB");
        return STATUS_INVALID;
    }
    enum status status = journal_recover(config, replay, error, ret_journal);
    if (status == STATUS_OK) {
        (*ret_journal)->batch_first = (*ret_journal)->batch_last = batch_new(config->mem);
        (*ret_journal)->version = journal_active(*ret_journal)->version;
        spare_prepare(*ret_journal);
    }
    if (status == STATUS_OK && config->skip != NULL && config->skip->from.lsn != 0) {
        char line[256];
        struct text text = text_of(line, sizeof line);
        scan_explain_skip(config->skip, &text);
        config->world->ops->log(config->world, LOG_WARN, line, "");
    }
    return status;
}

static void on_used(void *owner, const struct journal_record *record)
{
    (void)record;
    *(bool *)owner = true;
}

enum status journal_create(struct world *world, struct mem *mem, uint64_t cluster, uint64_t member,
                           uint64_t segment_size, struct text *error)
{
    bool used = false;
    struct journal *journal;
    struct journal_config config = {.world = world,
                                    .mem = mem,
                                    .cluster = cluster,
                                    .member = member,
                                    .segment_size =
                                        segment_size != 0 ? segment_size : FIRST_SEGMENT_SIZE,
                                    .snapshot_slot = UINT64_MAX,
                                    .owner = &used};
    enum status status = journal_recover(&config, on_used, error, &journal);
    journal_close(journal);
    if (status != STATUS_OK || !used)
        return status;
    text_add(error,
             "this member's identity is missing: its log has records, but its data directory has "
             "no \"identity\" file; restore that file from a copy if you have one." SCAN_REMEDY);
    return STATUS_CORRUPT;
}

enum status journal_expect(struct world *world, struct text *error)
{
    struct listing files = {.mem = world->mem, .directory = LOG_DIRECTORY};
    enum status status = listing_read(&files, world, error);
    listing_keep(&files, LOG_SUFFIX);
    listing_release(&files);
    if (status != STATUS_OK || files.count > 0)
        return status;
    text_add(error, "this member's log is missing: \"" LOG_DIRECTORY
                    "\" in its data directory does not exist or is empty." SCAN_REMEDY);
    return STATUS_CORRUPT;
}
