/* Damage to data at rest: rotten bits, zeroed 4 KiB blocks of the log, and damage to records that a
 * snapshot has replaced. A member whose log is aimed at loses power first, so that its files show
 * what its next start will find.
 *
 * Invariant: damage to a seal or to replaced records does not count as a loss. It may strike all
 * members at once, and member.c reports any that then gives up its log or its vote. */
#include "sim/internal.h"

#include "journal/files.h"
#include "sim/disk_file.h"

/* What one scan of a member's log has found. Only the records' headers and positions are valid. */
struct survey {
    struct sim_member *member;
    struct prng *prng;
    uint64_t snapshot_slot; /* of the newest snapshot; 0 if that is damaged */
    struct scan scan;
    struct checkpoint checkpoint; /* the last one that the snapshot satisfies */
    uint64_t lsn_above;           /* of the first record above the snapshot's slot; 0: none */
    struct scan_record first;
    struct scan_record last;
    struct scan_record last_appended; /* the last one that is not a checkpoint */
    struct scan_record any;
};

static struct disk_file *find_file(const struct survey *s, const char *directory, uint64_t number,
                                   const char *suffix)
{
    char name[DISK_NAME_MAX];
    name_format(name, directory, number, suffix);
    return disk_find(&s->member->disk, name);
}

/* The lowest number above `after` of a file with this suffix, or 0. */
static uint64_t next_file(const struct survey *s, const char *suffix, uint64_t after)
{
    const struct sim_disk *disk = &s->member->disk;
    uint64_t next = 0;
    for (uint32_t i = 0; i < disk->names_count; i++) {
        uint64_t number;
        if (disk->names[i].live != NULL && name_number(disk->names[i].name, suffix, &number) &&
            number > after && (next == 0 || number < next))
            next = number;
    }
    return next;
}

static struct blob *read_file(const struct survey *s, const struct disk_file *file)
{
    struct blob *image = blob_new(s->member->disk.mem, file->size);
    file_read(file, 0, image->data, file->size);
    return image;
}

static uint64_t newest_snapshot(const struct survey *s)
{
    uint64_t slot = 0;
    for (uint64_t next; (next = next_file(s, SNAPSHOT_SUFFIX, slot)) != 0;)
        slot = next;
    if (slot == 0)
        return 0;
    struct blob *image = read_file(s, find_file(s, SNAPSHOT_DIRECTORY, slot, SNAPSHOT_SUFFIX));
    struct snapshot_check check = {0};
    struct bytes left = blob_bytes(image);
    struct bytes content;
    size_t used;
    while (snapshot_check_take(&check, left, &used, &content) == STATUS_OK && used > 0)
        left = bytes_of(left.data + used, left.size - used);
    blob_drop(image);
    return check.expected == SNAPSHOT_PART_END ? slot : 0;
}

static void on_record(void *owner, const struct scan_record *record)
{
    struct survey *s = owner;
    const struct record_header *header = &record->header;
    if (s->scan.records == 1)
        s->first = *record;
    if (prng_below(s->prng, s->scan.records) == 0)
        s->any = *record;
    s->last = *record;
    if (s->lsn_above == 0 && header->slot > s->snapshot_slot)
        s->lsn_above = header->lsn;
    if (header->type != RECORD_CHECKPOINT)
        s->last_appended = *record;
    struct checkpoint checkpoint = checkpoint_decode(header, record->data.data);
    if (checkpoint.lsn != 0 && checkpoint.slot <= s->snapshot_slot)
        s->checkpoint = checkpoint;
}

/* Scans the log from this checkpoint on. False if it is damaged or empty. */
static bool scan_from(struct survey *s, struct checkpoint from)
{
    char line[512];
    struct text error = text_of(line, sizeof line);
    struct segment_header header;
    enum status status = STATUS_OK;
    scan_init(&s->scan, s, on_record, &error);
    s->scan.any_identity = true;
    s->scan.skip = (struct scan_skip){.from = from, .checkpoint_segment = UINT64_MAX};
    s->lsn_above = 0;
    for (uint64_t n = 0; status == STATUS_OK && (n = next_file(s, LOG_SUFFIX, n)) != 0;) {
        struct blob *image = read_file(s, find_file(s, LOG_DIRECTORY, n, LOG_SUFFIX));
        status = scan_segment(&s->scan, n, blob_bytes(image), &header);
        blob_drop(image);
    }
    bool intact = status == STATUS_OK && scan_finish(&s->scan) == STATUS_OK;
    s->scan.error = NULL;
    return intact && s->scan.records > 0;
}

/* Cuts the member's power and scans its log. False if that is not a sound log of its own. */
static bool survey(struct sim_member *m, struct survey *s)
{
    struct sim *sim = m->sim;
    *s = (struct survey){.member = m, .prng = &sim->streams[STREAM_DISK]};
    if (m->state != MEMBER_UP || member_lost(m) || m->early)
        return false;
    member_die(m, DEATH_POWER);
    member_boot_later(m, draw_exponential(s->prng, sim->options.down_ns));
    s->snapshot_slot = newest_snapshot(s);
    return scan_from(s, (struct checkpoint){0});
}

static void zero(const struct survey *s, uint64_t segment, uint64_t offset, uint64_t size)
{
    struct disk_file *file = find_file(s, LOG_DIRECTORY, segment, LOG_SUFFIX);
    memset(file_byte(&s->member->disk, file, offset / size * size), 0, size);
}

static void note_fault(struct sim_member *m, const char *what, uint64_t segment, uint64_t offset)
{
    m->sim->result->faults++;
    sim_trace(m->sim, m->index, what, segment, offset);
}

/* Zeroes the block of a seal, or a block whose loss a later record must reveal. */
static void zero_block(struct sim_member *m)
{
    struct survey s;
    if (!survey(m, &s))
        return;
    const struct scan_record *last = &s.last;
    bool sealed =
        last->header.lsn > s.last_appended.header.lsn + 1 && last->offset % DISK_PAGE == 0;
    if (sealed && draw_percent(s.prng, 50)) {
        zero(&s, last->segment, last->offset, DISK_PAGE);
        note_fault(m, "loses its seal", last->segment, last->offset);
        return;
    }
    struct scan_record victim = sealed ? s.last_appended : s.any;
    bool in_last_block =
        victim.segment == last->segment && victim.offset / DISK_PAGE == last->offset / DISK_PAGE;
    bool in_last_batch = victim.header.lsn >= last->header.lsn - last->header.batch;
    if (in_last_block || in_last_batch || !member_may_damage(m))
        return;
    zero(&s, victim.segment, victim.offset, DISK_PAGE);
    note_fault(m, "zeroed block", victim.segment, victim.offset);
    if (scan_from(&s, (struct checkpoint){0}))
        sim_violation(m->sim, "boot", "member %u does not notice a zeroed block", m->index + 1);
}

/* Flips a bit, or zeroes a sector or a block, somewhere before the first needed record. */
static void damage_before(const struct survey *s, const struct scan_record *needed)
{
    static const uint64_t sizes[] = {1, DISK_SECTOR, DISK_PAGE};
    uint64_t size = sizes[prng_below(s->prng, COUNT_OF(sizes))];
    uint64_t segment = draw_between(s->prng, next_file(s, LOG_SUFFIX, 0), needed->segment);
    struct disk_file *file = find_file(s, LOG_DIRECTORY, segment, LOG_SUFFIX);
    uint64_t begin = segment == needed->segment ? SEGMENT_RECORDS_AT : 0;
    uint64_t end = (segment == needed->segment ? needed->offset : file->size) / size * size;
    if (end <= begin)
        return;
    uint64_t offset = draw_percent(s->prng, 20) ? begin : draw_between(s->prng, begin, end - 1);
    if (size == 1)
        *file_byte(&s->member->disk, file, offset) ^= (uint8_t)(1U << prng_below(s->prng, 8));
    else
        zero(s, segment, offset, size);
    note_fault(s->member, "harmless damage", segment, offset);
}

void damage_replaced_records(struct sim_member *m)
{
    struct survey s;
    if (!survey(m, &s) || s.checkpoint.lsn == 0)
        return;
    if (s.lsn_above != 0 && s.lsn_above < s.checkpoint.lsn)
        sim_violation(m->sim, "durability", "member %u would skip a record above its snapshot",
                      m->index + 1);
    /* Trimming after a later snapshot may have removed the checkpoint's first record. */
    if (!scan_from(&s, s.checkpoint))
        return;
    for (uint64_t places = draw_between(s.prng, 1, 4); places > 0; places--)
        damage_before(&s, &s.first);
}

/* To the oracles this is a restart, after which the member's promises still hold. */
void damage_on_replay_repeated(void *member)
{
    struct sim_member *m = member;
    sim_trace(m->sim, m->index, "skips damage", 0, 0);
    oracle_member_down(m->sim->oracle, m->index, member_lost(m));
}

void damage_at_rest(struct sim_member *m, struct prng *prng)
{
    struct sim *sim = m->sim;
    const struct sim_options *o = &sim->options;
    if (draw_chance(prng, o->rot) && m->initialized && member_may_damage(m) && disk_rot(&m->disk))
        note_fault(m, "rot", 0, 0);
    if (draw_chance(prng, o->zero_block))
        zero_block(m);
    if (draw_chance(prng, o->lost_tail))
        lost_tail_strike(m, prng);
    if (!draw_chance(prng, o->harmless_damage))
        return;
    bool all = draw_percent(prng, 50);
    for (uint32_t i = 0; i < o->members; i++) {
        if (all || draw_percent(prng, 50))
            damage_replaced_records(&sim->members[i]);
    }
}
