/* Names of the journal's files: a directory, sixteen hexadecimal digits, a suffix, so that the
 * order of names is the order of numbers. And the few lines that every user of disk jobs shares.
 *
 * Invariant: name_number accepts exactly what name_format writes. */
#ifndef SYNOD_JOURNAL_FILES_H
#define SYNOD_JOURNAL_FILES_H

#include "world/world.h"

#define LOG_DIRECTORY "log"
#define LOG_SUFFIX ".log"
#define LOG_SUFFIX_NEW ".new"     /* a segment that is being made */
#define LOG_SUFFIX_FLOOR ".floor" /* its number is a slot; see trim.c */
#define SNAPSHOT_DIRECTORY "snap"
#define SNAPSHOT_SUFFIX ".snap"
#define SNAPSHOT_SUFFIX_WRITING ".tmp"
#define SNAPSHOT_SUFFIX_RECEIVING ".part"

/* "log/00000000000000a1.log" */
void name_format(char name[DISK_NAME_MAX], const char *directory, uint64_t number,
                 const char *suffix);
/* The number in a name as the world lists it, with or without a directory in front; false if it is
 * not one of ours with this suffix. */
bool name_number(const char *name, const char *suffix, uint64_t *ret_number);
/* Copies a name into a job. */
void name_copy(char name[DISK_NAME_MAX], const char *from);

/* The files of a directory in name order, with the directory in front. They are listed first and
 * touched then, since a directory is not to change while it is listed. */
struct listing {
    struct mem *mem;
    const char *directory;
    char (*names)[DISK_NAME_MAX];
    uint32_t count;
    uint32_t capacity;
};

/* `mem` and `directory` are set. A directory that does not exist is empty. */
enum status listing_read(struct listing *listing, struct world *world, struct text *error);
/* Forgets all but the numbered files with this suffix. */
void listing_keep(struct listing *listing, const char *suffix);
/* The number of one that was kept. */
uint64_t listing_number(const struct listing *listing, uint32_t index);
void listing_release(struct listing *listing);

/* `doing`, and "log/….log: no space left on the device (errno 28)". Returns the job's status. */
enum status disk_explain(struct text *text, const char *doing, const struct disk_job *job);
/* The same as a line of the member's log. */
void disk_warn(struct world *world, const char *doing, const struct disk_job *job);
/* Submits the job to the bulk queue. */
void disk_start(struct world *world, struct disk_job *job, enum disk_op op,
                void (*done)(struct disk_job *job));
/* Closes a file behind whatever was submitted to that queue before; nobody waits for it. */
void disk_close_later(struct world *world, struct mem *mem, int file);
/* Removes a file in the same way; a failure is logged. */
void disk_remove_later(struct world *world, struct mem *mem, const char *name);
/* The synchronous forms, for boot. */
enum status disk_run(struct world *world, struct disk_job *job) MUST_CHECK;
/* As disk_run, and explains a failure. */
enum status disk_try(struct world *world, struct disk_job *job, const char *doing,
                     struct text *error) MUST_CHECK;
/* Lets the world begin a job that will be run. Until then the job and its memory stay as they are.
 */
void disk_ahead(struct world *world, struct disk_job *job);
void disk_close_now(struct world *world, int file);
/* Memory for direct reads: it begins at a multiple of DISK_PAGE. */
uint8_t *disk_pages_alloc(struct mem *mem, uint64_t size);
void disk_pages_free(struct mem *mem, uint8_t *pages, uint64_t size);

#endif
