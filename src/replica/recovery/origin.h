/* The two files that tell whether a data directory is still what its member left: "origin" reveals
 * a copy (origin.c), and "high-water" a log that has lost its end (high_water.c).
 *
 * Invariant: at most one of them is being written at any time, and the mark follows each new
 * "origin", because it names that file. */
#ifndef SYNOD_REPLICA_RECOVERY_ORIGIN_H
#define SYNOD_REPLICA_RECOVERY_ORIGIN_H

#include "replica/high_water.h"
#include "replica/recovery/recovery.h"

#define HIGH_WATER_SIZE 44

struct high_water {
    uint64_t log; /* of the identity at the start, which changes when the log is given up */
    uint64_t lsn; /* in the file; 0: unknown */
    uint64_t due_ns;
    uint64_t pause_ns;

    /* The write in progress. */
    struct disk_job job;
    void (*done)(struct replica *r);
    unsigned step;
    enum status status;
    struct bytes part;
    uint8_t contents[HIGH_WATER_SIZE];
};

struct origin {
    uint64_t write_ns; /* the file is not written before */
    uint64_t lsn;      /* the log's length when the file was last written */
    uint64_t expected; /* the mark that was found at startup; 0: none that counts */
    bool copied;       /* the member has started on a copy that the operator has not vouched for */
    bool recorded;     /* the file describes this directory */
    bool writing;      /* one of the two files */
    bool stop_due;     /* both are written once more after that */
    struct high_water mark;
};

/* --- For the loop ---------------------------------------------------------------------------- */

void high_water_start(struct replica *r);
uint64_t origin_wake(const struct replica *r);
/* Writes both files for the last time. The world must then drain its disk jobs. */
void origin_stop(struct replica *r);

/* --- Between the two files ------------------------------------------------------------------- */

/* Birth times decide where both are known: file systems reuse inode numbers, and some renumber
 * their files at each mount. */
static inline bool origin_is_same(struct file_origin a, struct file_origin b)
{
    if (a.birth_ns != 0 && b.birth_ns != 0)
        return a.birth_ns == b.birth_ns;
    return a.inode == b.inode;
}

/* The record that the log must reach, given the file "origin" that was found; 0: unknown. */
uint64_t high_water_read(struct replica *r, struct file_origin origin);
bool high_water_is_due(struct replica *r, uint64_t now);
/* In the background. Ends with a call of `done`, also after a failure. */
void high_water_write(struct replica *r, void (*done)(struct replica *r));

#endif
