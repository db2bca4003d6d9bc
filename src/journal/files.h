/* File names and disk job helpers for the journal. A name is a directory, 16 hexadecimal digits and
 * a suffix, so sorting by name sorts by number.
 *
 * Invariant: name_number accepts exactly what name_format writes. */
#ifndef SYNOD_JOURNAL_FILES_H
#define SYNOD_JOURNAL_FILES_H

#include "world/world.h"

#define LOG_DIRECTORY "log"
#define LOG_SUFFIX ".log"
#define LOG_SUFFIX_NEW ".new"     /* a segment that is being created */
#define LOG_SUFFIX_FLOOR ".floor" /* its number is a slot; see trim.c */
#define SNAPSHOT_DIRECTORY "snap"
#define SNAPSHOT_SUFFIX ".snap"
#define SNAPSHOT_SUFFIX_WRITING ".tmp"
#define SNAPSHOT_SUFFIX_RECEIVING ".part"
#define DAMAGED_DIRECTORY "damaged"

/* "log/00000000000000a1.log" */
void name_format(char name[DISK_NAME_MAX], const char *directory, uint64_t number,
                 const char *suffix);
/* Parses the number in a file name, with or without its directory. Returns false if the name is not
 * a journal file name with this suffix. */
bool name_number(const char *name, const char *suffix, uint64_t *ret_number);
/* Copies a name into a job. */
void name_copy(char name[DISK_NAME_MAX], const char *from);

/* The paths of a directory's files, sorted by name. They are collected first and processed
 * afterwards, because a directory must not change while it is being listed. */
struct listing {
    struct mem *mem;
    const char *directory;
    char (*names)[DISK_NAME_MAX];
    uint32_t count;
    uint32_t capacity;
};

/* The caller sets `mem` and `directory`. A missing directory counts as empty. */
enum status listing_read(struct listing *listing, struct world *world, struct text *error);
/* Keeps only the numbered files with this suffix. */
void listing_keep(struct listing *listing, const char *suffix);
/* The number in the name at `index`. Call listing_keep first. */
uint64_t listing_number(const struct listing *listing, uint32_t index);
void listing_release(struct listing *listing);

/* Appends `doing` and the job's error, such as "log/….log: no space left on the device (errno 28)".
 * Returns the job's status. */
enum status disk_explain(struct text *text, const char *doing, const struct disk_job *job);
/* Logs that text as a warning. */
void disk_warn(struct world *world, const char *doing, const struct disk_job *job);
/* Submits the job to the bulk queue. */
void disk_start(struct world *world, struct disk_job *job, enum disk_op op,
                void (*done)(struct disk_job *job));
/* Closes a file in the background, after the jobs that are already on the bulk queue. */
void disk_close_later(struct world *world, struct mem *mem, int file);
/* Removes a file in the same way; a failure is logged. */
void disk_remove_later(struct world *world, struct mem *mem, const char *name);
/* Synchronous variants, for startup. */
enum status disk_run(struct world *world, struct disk_job *job) MUST_CHECK;
/* Like disk_run, but describes a failure in `error`. */
enum status disk_try(struct world *world, struct disk_job *job, const char *doing,
                     struct text *error) MUST_CHECK;
/* Read-ahead: lets the disk start a job that will be passed to disk_run later. The job and its
 * memory must not change until then. */
void disk_ahead(struct world *world, struct disk_job *job);
void disk_close_now(struct world *world, int file);
/* Memory for direct I/O, aligned to DISK_PAGE. */
uint8_t *disk_pages_alloc(struct mem *mem, uint64_t size);
void disk_pages_free(struct mem *mem, uint8_t *pages, uint64_t size);

#endif
