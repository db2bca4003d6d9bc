/* Reads the log and the snapshots of a data directory, without opening a world or a replica. */
#include "member/offline.h"

#include "journal/files.h"
#include "replica/high_water.h"
#include "world/file_map.h"

#include <stdlib.h>

static void complain(struct inspection *inspection, const char *path, const char *why)
{
    inspection->failed = true;
    snprintf(inspection->error, sizeof inspection->error, "%.900s: %s", path, why);
}

/* Passes each file in directory/sub with this suffix to `check`, in numerical order, until the
 * first failure. `check` returns NULL, or the problem. */
static void each_file(struct inspection *inspection, const char *sub, const char *suffix,
                      const char *(*check)(struct inspection *, uint64_t number, struct bytes))
{
    char path[2 * PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", inspection->directory, sub);
    struct dirent **entries = NULL;
    int count = scandir(path, &entries, NULL, alphasort);
    for (int i = 0; i < count; i++) {
        uint64_t number;
        struct bytes file;
        if (!inspection->failed && name_number(entries[i]->d_name, suffix, &number)) {
            snprintf(path, sizeof path, "%s/%s/%s", inspection->directory, sub, entries[i]->d_name);
            const char *flaw =
                file_map(path, &file) ? check(inspection, number, file) : strerror(errno);
            if (flaw != NULL)
                complain(inspection, path, flaw);
            file_unmap(file);
        }
        free(entries[i]);
    }
    free(entries);
}

/* The scan writes its own error text. */
static const char *inspect_segment(struct inspection *inspection, uint64_t number,
                                   struct bytes file)
{
    struct segment_header header;
    inspection->failed = scan_segment(&inspection->scan, number, file, &header) != STATUS_OK;
    inspection->segments++;
    return NULL;
}

static const char *inspect_snapshot(struct inspection *inspection, uint64_t slot,
                                    struct bytes bytes)
{
    struct snapshot_check check = {0};
    inspection->snapshots++;
    inspection->snapshot_slot = slot;
    if (bytes.size == 0)
        return "empty";
    for (size_t used = 1; used > 0;) {
        struct bytes content;
        enum status status = snapshot_check_take(&check, bytes, &used, &content);
        if (status != STATUS_OK)
            return status_text(status);
        bytes = bytes_of(bytes.data + used, bytes.size - used);
    }
    if (check.expected != SNAPSHOT_PART_END)
        return "the file is truncated";
    return check.header.slot == slot ? NULL
                                     : "the file's name does not match the slot in its header";
}

static const char *inspect_floor(struct inspection *inspection, uint64_t slot, struct bytes file)
{
    (void)file;
    inspection->floor = slot;
    return NULL;
}

static void inspect_snapshots(struct inspection *inspection)
{
    each_file(inspection, "log", ".floor", inspect_floor);
    each_file(inspection, "snap", ".snap", inspect_snapshot);
    if (!inspection->failed && inspection->floor > inspection->snapshot_slot)
        complain(inspection, inspection->directory,
                 "the log was trimmed, but the snapshot that covers the trimmed part is missing");
}

/* A member starts from the newest snapshot that is intact. */
static const char *note_if_intact(struct inspection *inspection, uint64_t slot, struct bytes file)
{
    uint64_t before = inspection->snapshot_slot;
    if (inspect_snapshot(inspection, slot, file) != NULL)
        inspection->snapshot_slot = before;
    return NULL;
}

static const char *search_segment(struct inspection *search, uint64_t number, struct bytes file)
{
    (void)number;
    scan_find_skip(&search->scan, file, search->snapshot_slot, &search->scan.skip);
    return NULL;
}

static struct scan_skip find_skip(const struct inspection *failed)
{
    struct inspection search = {.directory = failed->directory, .scan = failed->scan};
    each_file(&search, "snap", ".snap", note_if_intact);
    each_file(&search, "log", ".log", search_segment);
    return search.scan.skip;
}

/* Empty if it cannot be read. */
static struct bytes map_file(const struct inspection *inspection, const char *name)
{
    char path[2 * PATH_MAX];
    struct bytes file;
    snprintf(path, sizeof path, "%s/%s", inspection->directory, name);
    return file_map(path, &file) ? file : BYTES_EMPTY;
}

static uint64_t read_high_water(const struct inspection *inspection)
{
    char path[2 * PATH_MAX];
    struct identity identity;
    snprintf(path, sizeof path, "%s/" ORIGIN_NAME, inspection->directory);
    struct file_origin found = file_origin_of(path);
    struct bytes origin = map_file(inspection, ORIGIN_NAME);
    struct bytes owner = map_file(inspection, "identity");
    struct bytes mark = map_file(inspection, HIGH_WATER_NAME);
    uint64_t lsn = 0;
    if (origin_matches(origin, found) && identity_decode(owner, &identity) == STATUS_OK)
        lsn = high_water_decode(mark, &identity, found);
    file_unmap(origin);
    file_unmap(owner);
    file_unmap(mark);
    return lsn;
}

static void inspect_log(struct inspection *inspection, struct scan_skip skip)
{
    struct text error = text_of(inspection->error, sizeof inspection->error);
    uint64_t high_water = read_high_water(inspection); /* first, because a member may be running */
    scan_init(&inspection->scan, inspection->owner, inspection->on_record, &error);
    inspection->scan.any_identity = true;
    inspection->scan.skip = skip;
    inspection->segments = 0;
    inspection->failed = false;
    each_file(inspection, "log", ".log", inspect_segment);
    if (inspection->segments > 0 && !inspection->failed)
        inspection->failed = scan_finish(&inspection->scan) != STATUS_OK;
    if (inspection->segments > 0 && !inspection->failed) {
        inspection->failed = scan_check_length(&inspection->scan, high_water) != STATUS_OK;
        inspection->scan.bad_segment = 0; /* no checkpoint makes that harmless */
    }
    inspection->scan.error = NULL;
}

void inspect_directory(struct inspection *inspection)
{
    struct scan_skip skip = {0};
    inspect_log(inspection, skip);
    if (inspection->failed && inspection->scan.bad_segment != 0)
        skip = find_skip(inspection);
    if (skip.from.lsn != 0)
        inspect_log(inspection, skip);
    if (inspection->segments > 0 && !inspection->failed && inspection->check_snapshots)
        inspect_snapshots(inspection);
}
