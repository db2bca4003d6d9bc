/* Reads the log and the snapshots of a data directory, without opening a world or a replica. */
#include "member/offline.h"

#include "journal/files.h"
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

static void inspect_log(struct inspection *inspection, struct scan_skip skip)
{
    struct text error = text_of(inspection->error, sizeof inspection->error);
    scan_init(&inspection->scan, inspection->owner, inspection->on_record, &error);
    inspection->scan.any_identity = true;
    inspection->scan.skip = skip;
    inspection->segments = 0;
    inspection->failed = false;
    each_file(inspection, "log", ".log", inspect_segment);
    if (inspection->segments > 0 && !inspection->failed)
        inspection->failed = scan_finish(&inspection->scan) != STATUS_OK;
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
