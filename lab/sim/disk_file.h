/*
 * Files of a simulated disk. A file holds the pages that reads return, plus the medium's content of
 * each sector that differs from them. Only disk*.c and tests that inspect a disk include this
 * header.
 *
 * Invariant: a sector whose `unsynced` bit is set has one entry in its file's `unsynced` list. A
 * sector whose `lied` bit is set has one entry in the disk's list of lies (see disk.h). No sector
 * has both bits set.
 */
#ifndef SYNOD_SIM_DISK_FILE_H
#define SYNOD_SIM_DISK_FILE_H

#include "sim/disk.h"

#define PAGE_SECTORS (DISK_PAGE / DISK_SECTOR)

struct disk_page {
    uint8_t *data;    /* NULL: zeros */
    uint8_t unsynced; /* a bit for each sector */
    uint8_t lied;
};

struct disk_file {
    uint32_t references; /* from current names, durable names and handles */
    uint64_t birth;      /* as struct file_origin reports it */
    uint64_t size;
    uint64_t media_size;
    /* Created without writing its zeros. A write whose extent is not marked as written before a
     * power cut reads as zeros, which the loss of unsynced sectors already covers. */
    bool allocated;
    struct disk_page *pages;
    uint64_t pages_count;
    struct disk_sector *unsynced;
};

struct disk_file *file_new(struct sim_disk *disk);
void file_keep(struct disk_file *file);
/* Frees the file with its last reference. Accepts NULL. */
void file_drop(struct sim_disk *disk, struct disk_file *file);
void file_read(const struct disk_file *file, uint64_t offset, void *into, uint64_t size);
/* Points at this byte in the page cache. The caller may read or change it, up to the page's end. */
uint8_t *file_byte(struct sim_disk *disk, struct disk_file *file, uint64_t offset);
/* The medium's content of a sector that is not subject to a lie. */
const uint8_t *file_medium(const struct disk_file *file, uint64_t sector);
/* Writes to the page cache only. With `continues`, this is part of the same write as the preceding
 * bytes, so a sector that they share is never written back between the two. */
void file_write(struct sim_disk *disk, struct disk_file *file, uint64_t offset, struct bytes bytes,
                bool continues);
void file_sync(struct sim_disk *disk, struct disk_file *file);
/* A failed sync: all sectors are marked clean, but only some have reached the medium. */
void file_sync_fails(struct sim_disk *disk, struct disk_file *file, uint32_t queue);
/* A sync that reports success but loses the writes to sectors `first` to `last`. */
void file_sync_without(struct sim_disk *disk, struct disk_file *file, uint32_t queue,
                       uint64_t first, uint64_t last);
void file_power_cut(struct sim_disk *disk, struct disk_file *file);
/* Changes a sector on the medium without changing what reads return. The sector must not be
 * unsynced or already subject to a lie. */
void file_lie(struct sim_disk *disk, struct disk_file *file, uint64_t sector, uint32_t queue,
              const uint8_t *data);
bool file_may_lie(const struct disk_file *file, uint64_t sector);
/* Makes every armed lie visible to reads. With `all_end`, also discards the unarmed ones. */
void lies_reveal(struct sim_disk *disk, bool all_end);

#endif
