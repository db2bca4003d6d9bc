/* The real disk: direct I/O, gradual release of removed files, disk jobs, and their threads. */
#ifndef SYNOD_WORLD_DISK_DISK_H
#define SYNOD_WORLD_DISK_DISK_H

#include "world/world.h"

#include <uv.h>

/*
 * Direct I/O, for the log, zero-filled segments and snapshots.
 *
 * Data that is synced at once, or never read again, gains nothing from the page cache. Bypassing it
 * saves a fifth of the CPU time and a tenth of the latency of a write and sync (../README.md). It
 * is only an optimization: if the file system or the alignment does not allow it, the same bytes go
 * through the cache, followed by the same fdatasync.
 *
 * Invariant: the direct descriptor refers to the same inode as the job's file. That is checked
 * before every write, and the open descriptor keeps the inode number from being reused.
 */

/* The size of one transfer: large enough for throughput, too small to delay a sync for long. */
#define DISK_PIECE_SIZE ((size_t)1024 * 1024)

struct disk_inode {
    uint32_t major; /* of its device */
    uint32_t minor;
    uint64_t number;
};

bool disk_identify(int file, struct disk_inode *ret_inode);
/* The birth time is 0 if the kernel or the file system does not report one. */
struct file_origin disk_origin(int file);

/* One thread's state for direct writes. Starts zeroed. */
struct disk_direct {
    bool open;
    bool refused; /* the file system lacks direct I/O: not tried again */
    int file;
    struct disk_inode inode;
    uint8_t *bounce; /* DISK_PIECE_SIZE bytes, aligned for direct I/O */
};

/* These return an errno, 0 for success. A write's `name` must be that of its file. Without `direct`
 * it goes through the page cache. disk_fill_zeros syncs the file before it returns. */
int disk_write(int root, struct disk_direct *direct, struct disk_job *job);
int disk_read(struct disk_job *job);
/* With `allocate`, zeros are written only if fallocate fails. */
int disk_fill_zeros(int file, uint64_t size, bool allocate);
int disk_sync(int file);
/* Does the file system of this file take new blocks for every overwrite (btrfs, ZFS, bcachefs)? */
bool disk_copies_on_write(int file);
/* After ENOSPC for an overwrite of this range: does the file system explain it, not the device? */
bool disk_lacked_space(int file, uint64_t offset, uint64_t end);
/* disk_fill_zeros for a copy-on-write file system, where zeros would reserve nothing. ENOSPC unless
 * three times the size is free: for the allocation, for the blocks that will replace it, and for
 * those of the log segment that is being filled meanwhile. */
int disk_reserve_zeros(int file, uint64_t size);
/* Closes the descriptor, which would otherwise keep a removed file's space allocated. */
void disk_direct_close(struct disk_direct *direct);

/*
 * Remnants: removed files whose disk space is released a piece at a time.
 *
 * Freeing a file of 300 MB blocks the file system's syncs for about 50 ms. So a large file is
 * unlinked at once, but stays open here and is truncated in steps. If the process ends first, the
 * kernel frees the rest.
 *
 * Invariant: a file is truncated only if it is durably unlinked and not open anywhere else, so no
 * reader can lose data.
 */

/* 128 MiB a second: more than a log ever grows by. */
#define DISK_REMNANTS_PIECE (UINT64_C(4) * 1024 * 1024)
#define DISK_REMNANTS_PAUSE_NS (UINT64_C(1000000000) / 32)
#define DISK_REMNANTS_MAX 32

/* One thread's remnants, oldest first. Starts zeroed. */
struct disk_remnants {
    struct disk_remnant {
        int file;
        uint64_t size;
    } list[DISK_REMNANTS_MAX];
    uint32_t count;
    uint64_t due_ns;
};

/* Call before unlinking. Opens the file if it is too large to free in one piece; otherwise -1. */
int disk_remnants_open(int root, const char *name);
/* Call after unlinking. Takes ownership of the descriptor. */
void disk_remnants_take(struct disk_remnants *remnants, int file);
/* When the next piece is due, by uv_hrtime; UINT64_MAX: nothing is left. */
uint64_t disk_remnants_due(const struct disk_remnants *remnants);
/* Releases one piece, at the time `now_ns`. */
void disk_remnants_step(struct disk_remnants *remnants, uint64_t now_ns);
/* Releases everything at once. */
void disk_remnants_release(struct disk_remnants *remnants);

/*
 * Disk: the data directory of one member, and the jobs that are done in it.
 *
 * Invariant: one process at a time owns the directory. A job touches nothing outside the directory
 * and nothing but its own struct, so any thread may run it.
 */

struct disk {
    int root; /* -1: not open */
    int lock;
};

#define DISK_CLOSED ((struct disk){-1, -1})

/* What a disk thread keeps between jobs. Starts zeroed. */
struct disk_thread {
    struct disk_direct direct;
    struct disk_remnants remnants;
};

/* Opens the directory, making it (0700) if only its last part is missing, and locks it.
 * On failure `error` says what is wrong with which path and what to
 * do. */
enum status disk_open(const char *path, struct text *error, struct disk *ret_disk) MUST_CHECK;
/* Releases the lock. */
void disk_close(struct disk *disk);
/* Does the job on this thread and fills in its result; does not call job->done. `thread` is this
 * thread's own; NULL: writes use the page cache, and removed files are freed at once. */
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
    uint32_t jobs_open;    /* submitted, not yet collected; core thread only */
    bool started;          /* core thread only */
    uv_thread_t thread;
    uv_mutex_t mutex; /* guards everything below */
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
