/* A log that loses its end: after a power cut it reads as zeros from some record on, and its later
 * segments may be missing. What remains is a sound log, which only the high-water mark exposes.
 *
 * Invariant: the loss includes a record that the mark names, and the mark stays readable. */
#include "sim/internal.h"

#include "journal/log/log.h"
#include "replica/recovery/origin.h"
#include "sim/disk_file.h"

static struct disk_file *segment_file(struct sim_member *m, uint64_t number)
{
    char name[DISK_NAME_MAX];
    name_format(name, LOG_DIRECTORY, number, LOG_SUFFIX);
    return disk_find(&m->disk, name);
}

/* A power cut can bring trimmed segments back, so a cut of the others may spare their records. */
static bool is_trimmed(struct sim_member *m, uint64_t lsn)
{
    const struct segment *first = m->replica->journal->segments;
    uint8_t raw[RECORD_HEADER_SIZE];
    struct record_header header;
    file_read(segment_file(m, first->number), SEGMENT_RECORDS_AT, raw, sizeof raw);
    return record_header_decode(raw, first->seed, &header) && header.lsn > lsn;
}

/* The sector in which this record begins, or an earlier one. */
static struct position find_record(struct sim_member *m, uint64_t lsn)
{
    const struct segment *segment = m->replica->journal->segments;
    while (segment->lsn_last < lsn)
        segment++;
    const struct disk_file *file = segment_file(m, segment->number);
    uint64_t offset = SEGMENT_RECORDS_AT;
    for (;;) {
        uint8_t raw[RECORD_HEADER_SIZE];
        struct record_header header;
        file_read(file, offset, raw, sizeof raw);
        if (!record_header_decode(raw, segment->seed, &header) || header.lsn >= lsn)
            return (struct position){segment->number, offset / DISK_SECTOR * DISK_SECTOR};
        offset = record_end(&header, offset);
    }
}

static void zero_from(struct sim_member *m, struct disk_file *file, uint64_t offset)
{
    for (; offset < file->size; offset += DISK_SECTOR)
        memset(file_byte(&m->disk, file, offset), 0, DISK_SECTOR);
}

static void remove_segment(struct sim_member *m, uint64_t number)
{
    struct disk_job job = {.op = DISK_REMOVE};
    name_format(job.name, LOG_DIRECTORY, number, LOG_SUFFIX);
    (void)disk_perform(&m->disk, DISK_QUEUE_BULK, &job);
}

void lost_tail_cut(struct sim_member *m, uint64_t lsn, bool removes)
{
    struct position cut = find_record(m, lsn);
    member_die(m, DEATH_POWER);
    sim_trace(m->sim, m->index, "loses the end of its log", cut.segment, cut.offset);
    zero_from(m, segment_file(m, cut.segment), cut.offset);
    for (uint64_t number = cut.segment + 1; segment_file(m, number) != NULL; number++) {
        if (removes)
            remove_segment(m, number);
        else
            zero_from(m, segment_file(m, number), SEGMENT_RECORDS_AT);
    }
}

void lost_tail_strike(struct sim_member *m, struct prng *prng)
{
    const struct sim_options *o = &m->sim->options;
    bool mark_is_safe = o->disk_error == 0 && o->disk_read_error == 0 && o->rot == 0;
    if (!mark_is_safe || m->state != MEMBER_UP || member_lost(m) || m->early)
        return;
    const struct origin *origin = m->replica->origin;
    uint64_t marked = origin->mark.lsn;
    if (origin->writing || !origin->recorded || marked == 0 || is_trimmed(m, marked) ||
        !member_may_damage(m))
        return;
    uint64_t log = m->identity.log;
    uint64_t lsn = marked + 1 - draw_logarithmic(prng, 1, marked);
    m->sim->result->faults++;
    lost_tail_cut(m, lsn, draw_percent(prng, 50));
    member_boot(m);
    if (m->state == MEMBER_UP && m->identity.log == log)
        sim_violation(m->sim, "boot", "member %u does not notice that its log has lost its end",
                      m->index + 1);
}
