/* A directory can hold several logs, one for each time that the member started again with an empty
 * one. An interrupted move spreads one log over several name prefixes, so logs are told apart by
 * the owner in their segment headers. A snapshot holds only committed entries, so the newest intact
 * one serves for all of them. */
#include "member/offline/salvage.h"

#include "journal/files.h"
#include "journal/format.h"
#include "member/offline/staging.h"
#include "world/file_map.h"
#include "world/real.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#define SEGMENTS_MAX 32768U /* each is mapped */

struct source {
    struct bytes image;
    uint8_t *resized; /* holds the image if the file has the wrong size; NULL: it is mapped */
    uint64_t number;
    uint64_t prefix;              /* of its name in damaged/ */
    struct segment_header header; /* zeros if it is damaged */

    /* These describe a whole log, in its first segment that has a header. */
    struct scan_skip skip;
    uint64_t lsn_last; /* of the usable records; 0: none, or it was selected before */
    uint64_t slot_last;
};

struct salvage {
    const struct identity *identity;
    struct text *error;
    struct source *sources; /* by number */
    uint32_t count;
    uint32_t capacity;
    struct bytes snapshot;
    uint64_t snapshot_slot;
    uint64_t slot_needed; /* a log may depend on a snapshot of this slot */
    uint64_t slot_seen;
    struct source selected; /* zeros: the snapshot alone */
    struct source marked;
    bool exhausted;
};

/* --- Finding the files ----------------------------------------------------------------------- */

static enum status add_snapshot(struct salvage *s, uint64_t slot, struct bytes *file)
{
    struct snapshot_check check = {0};
    enum status status = STATUS_OK;
    struct bytes left = *file;
    for (size_t used = 1; used > 0 && left.size > 0 && status == STATUS_OK;) {
        struct bytes content;
        status = snapshot_check_take(&check, left, &used, &content);
        left = bytes_from(left, status == STATUS_OK ? used : 0);
    }
    bool whole = status == STATUS_OK && check.expected == SNAPSHOT_PART_END;
    if (whole && check.header.cluster != s->identity->cluster)
        return STATUS_OK;
    s->slot_needed = max_u64(s->slot_needed, slot);
    if (whole && check.header.slot == slot && slot > s->snapshot_slot) {
        file_unmap(s->snapshot);
        s->snapshot = *file;
        s->snapshot_slot = slot;
        *file = BYTES_EMPTY;
    }
    return status == STATUS_UNSUPPORTED ? status : STATUS_OK;
}

/* The scanner refuses a whole segment of the wrong size. With zeros in place of the missing part,
 * it accepts the records before the cut. */
static void resize_image(struct source *source)
{
    struct bytes file = source->image;
    source->resized = mem_zero(mem_system(), source->header.size);
    memcpy(source->resized, file.data, min_u64(file.size, source->header.size));
    source->image = bytes_of(source->resized, source->header.size);
    file_unmap(file);
}

static enum status add_segment(struct salvage *s, uint64_t prefix, uint64_t number,
                               struct bytes *file)
{
    struct source source = {.image = *file, .number = number, .prefix = prefix};
    enum status status = segment_header_decode(*file, &source.header);
    if (status == STATUS_UNSUPPORTED)
        return status;
    if (s->count == SEGMENTS_MAX)
        return STATUS_TOO_LARGE;
    if (status != STATUS_OK)
        source.header = (struct segment_header){0};
    else if (file->size != source.header.size)
        resize_image(&source);
    s->sources = mem_grow(mem_system(), s->sources, &s->capacity, s->count + 1, sizeof source);
    uint32_t at = s->count++;
    for (; at > 0 && s->sources[at - 1].number > number; at--)
        s->sources[at] = s->sources[at - 1];
    s->sources[at] = source;
    *file = BYTES_EMPTY;
    return STATUS_OK;
}

static bool add_file(struct salvage *s, const char *directory, const char *name)
{
    char path[2 * PATH_MAX];
    const char *dash = strchr(name, '-');
    const char *base = dash != NULL ? dash + 1 : name;
    uint64_t prefix = dash != NULL ? strtoull(name, NULL, 16) : UINT64_MAX;
    uint64_t number;
    struct bytes file;
    if (name_number(base, LOG_SUFFIX_FLOOR, &number))
        s->slot_needed = max_u64(s->slot_needed, number);
    bool segment = name_number(base, LOG_SUFFIX, &number);
    if (!segment && !name_number(base, SNAPSHOT_SUFFIX, &number))
        return true;
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    if (!file_map(path, &file))
        return text_fail(s->error, "cannot read %s: %s", path, strerror(errno));
    enum status status =
        segment ? add_segment(s, prefix, number, &file) : add_snapshot(s, number, &file);
    file_unmap(file);
    return status == STATUS_OK || text_fail(s->error, "%s: %s", path, status_text(status));
}

static bool add_directory(struct salvage *s, const char *directory, const char *name)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    DIR *listing = opendir(path);
    if (listing == NULL)
        return errno == ENOENT || text_fail(s->error, "cannot list %s: %s", path, strerror(errno));
    bool good = true;
    for (const struct dirent *entry; good && (entry = readdir(listing)) != NULL;)
        good = add_file(s, path, entry->d_name);
    closedir(listing);
    return good;
}

/* --- Measuring a log ------------------------------------------------------------------------- */

/* A segment without a header counts if it lies beside the log or just before its start. Otherwise
 * the log would look trimmed, and its missing entries would go unnoticed. */
static bool belongs(const struct source *source, const struct source *log)
{
    if (source->header.size == 0)
        return source->prefix == log->prefix || source->number + 1 == log->number;
    return source->header.cluster == log->header.cluster &&
           source->header.member == log->header.member;
}

/* Delivers the log's records up to the first damage. False if there is damage. */
static bool scan_log(const struct salvage *s, const struct source *log, struct scan *scan)
{
    char line[8];
    struct text ignored = text_of(line, sizeof line);
    struct segment_header header;
    bool good = true;
    scan->error = &ignored;
    scan->any_identity = true;
    scan->skip = log->skip;
    for (uint32_t i = 0; good && i < s->count; i++) {
        const struct source *source = &s->sources[i];
        good = !belongs(source, log) ||
               scan_segment(scan, source->number, source->image, &header) == STATUS_OK;
    }
    good = good && scan_finish(scan) == STATUS_OK;
    scan->error = NULL;
    return good;
}

struct measuring {
    const struct salvage *salvage;
    struct source *log;
    uint64_t slot;
    bool gap;
};

static void on_measured(void *owner, const struct scan_record *record)
{
    struct measuring *m = owner;
    const struct record_header *header = &record->header;
    if (header->flags & RECORD_LOCATED) {
        /* The entries in between were only in a snapshot that is lost. */
        m->gap |= m->slot < m->salvage->slot_needed && header->slot > m->slot + 1;
        m->slot = max_u64(m->slot, header->slot);
    }
    /* Other records after the last entry may refer to that snapshot, and the engine would wait. */
    bool usable = m->slot >= m->salvage->slot_needed ||
                  m->slot > max_u64(m->log->slot_last, m->salvage->snapshot_slot);
    if (!m->gap && usable && (header->flags & RECORD_LAST)) {
        m->log->lsn_last = header->lsn;
        m->log->slot_last = m->slot;
    }
}

static bool measure(const struct salvage *s, struct source *log, struct scan *ret_scan)
{
    struct measuring m = {.salvage = s, .log = log, .slot = s->snapshot_slot};
    log->lsn_last = log->slot_last = 0;
    scan_init(ret_scan, &m, on_measured, NULL);
    return scan_log(s, log, ret_scan);
}

/* Only for the report, because a stored value can resemble a record. */
static void note_unused(struct salvage *s, const struct source *log, const struct source *segment)
{
    struct record_header header;
    struct bytes image = segment->image;
    /* Without a header, only the records of a segment with the first one's seed are found. */
    uint32_t seed = segment->header.size != 0 ? segment->header.seed : log->header.seed;
    for (uint64_t at = SEGMENT_RECORDS_AT; at + RECORD_HEADER_SIZE <= image.size;) {
        bool valid = record_header_decode(image.data + at, seed, &header);
        if (valid && header.lsn > log->lsn_last && (header.flags & RECORD_LOCATED))
            s->slot_seen = max_u64(s->slot_seen, header.slot);
        at = valid ? record_end(&header, at) : at + RECORD_ALIGNMENT;
    }
}

static void examine_log(struct salvage *s, struct source *log)
{
    struct scan scan;
    bool sound = measure(s, log, &scan);
    for (uint32_t i = 0; !sound && s->snapshot_slot != 0 && i < s->count; i++) {
        if (belongs(&s->sources[i], log))
            scan_find_skip(&scan, s->sources[i].image, s->snapshot_slot, &log->skip);
    }
    if (log->skip.from.lsn != 0)
        (void)measure(s, log, &scan);
    s->slot_seen = max_u64(s->slot_seen, log->slot_last);
    for (uint32_t i = 0; i < s->count; i++) {
        if (belongs(&s->sources[i], log))
            note_unused(s, log, &s->sources[i]);
    }
}

struct salvage *salvage_open(const char *directory, const struct identity *identity,
                             struct text *error)
{
    struct salvage *s = mem_zero(mem_system(), sizeof *s);
    s->identity = identity;
    s->error = error;
    if (!add_directory(s, directory, LOG_DIRECTORY) ||
        !add_directory(s, directory, SNAPSHOT_DIRECTORY) ||
        !add_directory(s, directory, DAMAGED_DIRECTORY)) {
        salvage_close(s);
        return NULL;
    }
    s->slot_seen = s->slot_needed;
    for (uint32_t i = 0; i < s->count; i++) {
        struct source *log = &s->sources[i];
        bool first = log->header.cluster == identity->cluster;
        for (uint32_t k = 0; first && k < i; k++)
            first = s->sources[k].header.size == 0 || !belongs(&s->sources[k], log);
        if (first)
            examine_log(s, log);
    }
    return s;
}

uint64_t salvage_next(struct salvage *s)
{
    struct source none = {.slot_last = s->exhausted ? 0 : s->snapshot_slot};
    struct source *best = &none;
    for (uint32_t i = 0; i < s->count; i++) {
        if (s->sources[i].lsn_last != 0 && s->sources[i].slot_last >= best->slot_last)
            best = &s->sources[i];
    }
    s->selected = *best;
    s->exhausted = best == &none;
    best->lsn_last = 0;
    return s->selected.slot_last;
}

void salvage_mark(struct salvage *s)
{
    s->marked = s->selected;
}

void salvage_select_marked(struct salvage *s)
{
    s->selected = s->marked;
}

/* --- Copying --------------------------------------------------------------------------------- */

/* Each segment that has usable records becomes one of the same size, under the present owner. The
 * records are encoded again, because the first one may be from the middle of a batch. */
struct copying {
    const struct salvage *salvage;
    const char *target;
    bool good;
    uint64_t from; /* the number of the segment that is being copied */
    struct segment_header header;
    uint8_t *image;
    uint64_t used;
    uint32_t chain;
    uint32_t batch;
};

static void write_file(struct copying *c, const char *directory, uint64_t number,
                       const char *suffix, struct bytes contents)
{
    char name[DISK_NAME_MAX];
    name_format(name, directory, number, suffix);
    c->good = c->good && staging_write(c->target, name, contents, c->salvage->error);
}

static void end_segment(struct copying *c)
{
    if (c->image == NULL)
        return;
    write_file(c, LOG_DIRECTORY, c->header.number, LOG_SUFFIX, bytes_of(c->image, c->header.size));
    mem_free(mem_system(), c->image, c->header.size);
}

static void begin_segment(struct copying *c, const struct scan_record *first)
{
    const struct salvage *s = c->salvage;
    /* Only a trimmed log may begin with a later record than the first. */
    uint64_t number = max_u64(c->header.number + 1, first->header.lsn == 1 ? 1 : 2);
    const uint8_t *image = first->data.data - RECORD_HEADER_SIZE - first->offset;
    enum status status = segment_header_decode(bytes_of(image, SEGMENT_HEADER_SIZE), &c->header);
    ensure(status == STATUS_OK); /* the scan has accepted it */
    c->header.number = number;
    c->header.member = identity_log_owner(s->identity);
    c->image = mem_zero(mem_system(), c->header.size);
    segment_header_encode(&c->header, c->image);
    c->from = first->segment;
    c->used = SEGMENT_RECORDS_AT;
}

static void on_copied(void *owner, const struct scan_record *record)
{
    struct copying *c = owner;
    struct record_header header = record->header;
    if (header.lsn > c->salvage->selected.lsn_last)
        return;
    if (c->image == NULL || record->segment != c->from) {
        end_segment(c);
        begin_segment(c, record);
    }
    header.previous = c->chain;
    header.batch = c->batch;
    ensure(c->used <= record->offset); /* so it fits */
    record_header_encode(&header, c->header.seed, c->image + c->used);
    memcpy(c->image + c->used + RECORD_HEADER_SIZE, record->data.data,
           header.length - RECORD_HEADER_SIZE);
    c->used = record_end(&header, c->used);
    c->chain = header.check;
    c->batch = header.flags & RECORD_LAST ? 0 : c->batch + 1;
}

bool salvage_copy(struct salvage *s, const char *target)
{
    struct copying c = {.salvage = s, .target = target, .good = true};
    struct scan scan;
    if (s->snapshot_slot != 0) {
        write_file(&c, SNAPSHOT_DIRECTORY, s->snapshot_slot, SNAPSHOT_SUFFIX, s->snapshot);
        write_file(&c, LOG_DIRECTORY, s->snapshot_slot, LOG_SUFFIX_FLOOR, BYTES_EMPTY);
    }
    scan_init(&scan, &c, on_copied, NULL);
    if (s->selected.lsn_last != 0)
        (void)scan_log(s, &s->selected, &scan);
    end_segment(&c);
    return c.good;
}

uint64_t salvage_slot_seen(const struct salvage *s)
{
    return s->slot_seen;
}

void salvage_close(struct salvage *s)
{
    for (uint32_t i = 0; i < s->count; i++) {
        const struct source *source = &s->sources[i];
        if (source->resized != NULL)
            mem_free(mem_system(), source->resized, source->image.size);
        else
            file_unmap(source->image);
    }
    file_unmap(s->snapshot);
    mem_free(mem_system(), s->sources, s->capacity * sizeof *s->sources);
    mem_free(mem_system(), s, sizeof *s);
}
