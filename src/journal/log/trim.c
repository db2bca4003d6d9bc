/* Trimming: removes whole segments from the start of the log, one at a time. Before a segment is
 * removed, an empty file "log/<slot>.floor" records the highest slot that goes with it. Recovery
 * refuses the log unless a snapshot reaches that floor, because the member would otherwise have
 * forgotten its promises without noticing.
 *
 * Invariant: after a power failure at any point, the remaining segments have consecutive numbers,
 * and the highest floor is at least every removed slot. So a removal starts only when the previous
 * one and its own floor are durable. A failed step is retried or ends trimming; it is never
 * skipped. */
#include "journal/log/log.h"

static void on_step(struct disk_job *job);

static const struct segment *first_to_remove(const struct journal *journal)
{
    ensure(journal->removals.size > 0);
    return (const void *)journal->removals.data;
}

/* Removes the first queued segment if the durable floor covers it. Otherwise raises the floor. */
static void removal_start(struct journal *journal)
{
    if (journal->removals.size == 0 || journal->trim_stuck)
        return;
    const struct segment *segment = first_to_remove(journal);
    struct disk_job *job = &journal->trim_job;
    *job = (struct disk_job){.owner = journal};
    journal->trim_waits = false;
    if (segment->slot_max <= journal->floor) {
        name_format(job->name, LOG_DIRECTORY, segment->number, LOG_SUFFIX);
        disk_start(journal->config.world, job, DISK_REMOVE, on_step);
    } else {
        name_format(job->name, LOG_DIRECTORY, segment->slot_max, LOG_SUFFIX_FLOOR);
        disk_start(journal->config.world, job, DISK_CREATE, on_step);
    }
}

/* Trimming frees space, so on a full disk the removal stays queued and is retried. */
static void removal_fail(struct journal *journal, const struct disk_job *job)
{
    journal->trim_waits = job->status == STATUS_NO_SPACE && job->op != DISK_SYNC_DIRECTORY;
    journal->trim_stuck = !journal->trim_waits;
    const char *doing = job->op == DISK_CREATE   ? "log trimming has stopped: cannot create"
                        : job->op == DISK_REMOVE ? "log trimming has stopped: cannot remove"
                                                 : "log trimming has stopped: cannot sync";
    if (journal->trim_stuck)
        disk_warn(journal->config.world, doing, job);
}

static void on_step(struct disk_job *job)
{
    struct journal *journal = job->owner;
    const struct journal_config *config = &journal->config;
    /* An attempt on a full disk may have left the floor file. That is fine: only its name
     * matters. */
    bool left = job->op == DISK_CREATE && job->status == STATUS_EXISTS;
    if (job->status != STATUS_OK && !left) {
        removal_fail(journal, job);
    } else if (job->op == DISK_CREATE) {
        if (!left)
            disk_close_later(config->world, config->mem, job->file);
        name_copy(job->name, LOG_DIRECTORY);
        disk_start(config->world, job, DISK_SYNC_DIRECTORY, on_step);
    } else if (job->op == DISK_SYNC_DIRECTORY) {
        name_format(job->name, LOG_DIRECTORY, journal->floor, LOG_SUFFIX_FLOOR);
        if (journal->floor > 0)
            disk_remove_later(config->world, config->mem, job->name);
        ensure(first_to_remove(journal)->slot_max > journal->floor);
        journal->floor = first_to_remove(journal)->slot_max;
        removal_start(journal);
    } else {
        ensure(first_to_remove(journal)->slot_max <= journal->floor);
        buffer_consume(&journal->removals, sizeof(struct segment));
        removal_start(journal);
    }
}

static void remove_first(struct journal *journal)
{
    struct segment *segment = &journal->segments[0];
    ensure(journal->segments_count > 1);
    ensure(segment->lsn_last < journal->lsn_durable);
    positions_forget(&journal->positions, segment->number);
    /* Closes it after any read that is in progress, because they share a queue. */
    disk_close_later(journal->config.world, journal->config.mem, segment->file);
    bool idle = journal->removals.size == 0;
    buffer_append(&journal->removals, bytes_of(segment, sizeof *segment));
    journal_segment_drop(journal, segment);
    if (idle)
        removal_start(journal);
}

/* A later segment must hold a durable record, because recovery treats a trimmed log without records
 * as data loss. */
static bool first_removable(const struct journal *journal, uint64_t slot, uint64_t lsn_keep,
                            uint64_t keep_bytes)
{
    if (journal->failed || journal->trim_stuck || journal->segments_count < 2)
        return false;
    const struct segment *segment = &journal->segments[0];
    /* One that was left early for a newer version stays as long as it would have been in use. A
     * small log thus keeps its start, and can replace a damaged snapshot. */
    const struct segment *active = journal_active(journal);
    bool left_early = segment->version == SEGMENT_VERSION_PLAIN && active == segment + 1 &&
                      active->version > segment->version;
    if (left_early && active->used < segment->size)
        return false;
    uint64_t left = journal->stats.disk_bytes - segment->size;
    return segment->slot_max <= slot && segment->lsn_last < lsn_keep &&
           segment->lsn_last < journal->lsn_durable && left >= keep_bytes;
}

void journal_retry(struct journal *journal)
{
    if (journal->trim_waits)
        removal_start(journal);
    if (journal->refused)
        journal_write(journal);
    else if (journal->stats.full)
        spare_prepare(journal);
}

uint64_t journal_floor(const struct journal *journal)
{
    return journal->floor;
}

void journal_trim(struct journal *journal, uint64_t slot, uint64_t lsn_keep, uint64_t keep_bytes)
{
    if (journal->trim_waits)
        removal_start(journal);
    while (first_removable(journal, slot, lsn_keep, keep_bytes)) {
        remove_first(journal);
        spare_prepare(journal); /* there may be space for it now */
    }
}
