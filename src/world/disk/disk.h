/* The real disk: direct I/O, what is left of removed files, the jobs, and their threads. */
#ifndef SYNOD_WORLD_DISK_DISK_H
#define SYNOD_WORLD_DISK_DISK_H

#include "world/world.h"

#include <uv.h>

/* Direct writes and reads: the log, fresh zeros and snapshots go with direct I/O.
 *
 * What is synced at once, or never read again, gains nothing from the cache: pages are filled,
 * found again for the sync and kept for a reader that does not come. Round it, one write and one
 * sync cost a fifth less processor time and a tenth less time (../README.md). It is an economy and
 * never a promise: where a file system or an alignment refuses, the same bytes go through the
 * cache, and the sync behind them is the same fdatasync.
 *
 * Invariant: the direct descriptor is of the very inode that the job's file is of; it is
 * compared before every write, and an open descriptor keeps its inode from being given to another
 * file. */

/* Pieces of this size: large enough for a disk, and one never holds up a sync for long. */
#define DISK_PIECE_SIZE ((size_t)1024 * 1024)

struct disk_inode {
    uint32_t major; /* of its device */
    uint32_t minor;
    uint64_t number;
};

bool disk_identify(int file, struct disk_inode *ret_inode);
/* The birth time is 0 if the kernel or the file system does not report one. */
struct file_origin disk_origin(int file);

/* What one thread keeps for its direct writes. Zero is its first state. */
struct disk_direct {
    bool open;
    bool refused; /* the file system takes none: not asked again */
    int file;
    struct disk_inode inode;
    uint8_t *bounce; /* DISK_PIECE_SIZE; aligned as the device wants its memory */
};

/* These return an errno, 0 for success. The name of a write must be that of its file; without
 * `direct` it goes through the cache. Zeros are synced. */
int disk_write(int root, struct disk_direct *direct, struct disk_job *job);
int disk_read(struct disk_job *job);
/* With `allocate`, zeros are written only if fallocate fails. */
int disk_fill_zeros(int file, uint64_t size, bool allocate);
int disk_sync(int file);
/* Does the file system of this file take new blocks for every overwrite (btrfs, ZFS, bcachefs)? */
bool disk_copies_on_write(int file);
/* disk_fill_zeros for such a file system, where written zeros would reserve nothing. ENOSPC unless
 * three times the size is free. */
int disk_reserve_zeros(int file, uint64_t size);
/* Gives up the descriptor: a file that was removed must not keep its place on the disk. */
void disk_direct_close(struct disk_direct *direct);

/* What is left of removed files: their space on the disk, given back a piece at a time.
 *
 * A file system takes back a file of 300 MB in one go of some 50 ms, and whoever syncs meanwhile
 * waits. So a large file loses its name at once, and stays open here until it is short.
 * What a process leaves behind when it ends, the system takes back.
 *
 * Invariant: only a file is shortened that has no name any more, for good, and that nobody
 * else has open, so that nobody can miss what goes. */

/* 128 MiB a second: more than a log ever grows by. */
#define DISK_REMAINS_PIECE (UINT64_C(4) * 1024 * 1024)
#define DISK_REMAINS_PAUSE_NS (UINT64_C(1000000000) / 32)
#define DISK_REMAINS_MAX 32

/* What one thread keeps of what it removed, oldest first. Zero is its first state. */
struct disk_remains {
    struct disk_remnant {
        int file;
        uint64_t size;
    } list[DISK_REMAINS_MAX];
    uint32_t count;
    uint64_t due_ns;
};

/* Before a name is removed: opens its file, if it is too large to go in one piece; otherwise -1. */
int disk_remains_open(int root, const char *name);
/* Behind the removal: takes the descriptor over. */
void disk_remains_take(struct disk_remains *remains, int file);
/* When the next piece is to go, on the clock of uv_hrtime; UINT64_MAX: nothing is left. */
uint64_t disk_remains_due(const struct disk_remains *remains);
/* Gives a piece back, at the time `now_ns`. */
void disk_remains_step(struct disk_remains *remains, uint64_t now_ns);
/* Gives everything back at once. */
void disk_remains_release(struct disk_remains *remains);

/* Disk: the data directory of one member, and the jobs that are done in it.
 *
 * Invariant: one process at a time owns the directory.
 * A job touches nothing outside the directory and nothing but its own struct, so that any thread
 * may do one. */

struct disk {
    int root; /* -1: not open */
    int lock;
};

#define DISK_CLOSED ((struct disk){-1, -1})

/* What a thread of the disk keeps between its jobs. Zero is its first state. */
struct disk_thread {
    struct disk_direct direct;
    struct disk_remains remains;
};

/* Opens the directory, making it (0700) if only its last part is missing, and locks it.
 * On failure `error` says what is wrong with which path and what to
 * do. */
enum status disk_open(const char *path, struct text *error, struct disk *ret_disk) MUST_CHECK;
/* Gives up the lock. */
void disk_close(struct disk *disk);
/* Does the job on this thread and fills in its result; does not call job->done. `thread` is this
 * thread's own; NULL: every write goes through the page cache, every file in one piece. */
void disk_do(const struct disk *disk, struct disk_thread *thread, struct disk_job *job);
void disk_thread_release(struct disk_thread *thread);
/* The status for a system's errno. */
enum status disk_status(int error);

/* Disk queue: a thread that does disk jobs one after the other, in order of submission.
 *
 * Invariant: done is called on the core thread, in order of submission, never from inside
 * a call of this module other than disk_queue_collect. The thread starts with the first job. */

struct disk_worker {
    const struct disk *disk;
    uv_async_t *wake_core; /* sent when jobs are finished */
    uint32_t jobs_open;    /* submitted and not yet collected; the core's */
    bool started;          /* the core's */
    uv_thread_t thread;
    uv_mutex_t mutex; /* of everything below */
    uv_cond_t submitted;
    uv_cond_t done;
    struct list waiting;
    struct list finished;
    bool stopping;
};

void disk_queue_init(struct disk_worker *worker, const struct disk *disk, uv_async_t *wake_core);
void disk_queue_submit(struct disk_worker *worker, struct disk_job *job);
/* Waits for a job that was submitted and takes it: done is not called. */
void disk_queue_await(struct disk_worker *worker, const struct disk_job *job);
/* Calls done for every finished job. */
void disk_queue_collect(struct disk_worker *worker);
/* Ends the thread; every job must have been collected. */
void disk_queue_release(struct disk_worker *worker);

#endif
