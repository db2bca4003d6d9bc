/*
 * Reads, writes and syncs: with direct I/O where possible, and the rest through the page cache.
 *
 * Invariant: a direct write completes or reports an error, except that what was refused (EINVAL) or
 * written short is then written through the cache.
 */
#include "world/disk/disk.h"

#include "world/retry.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

/* Every disk accepts page-aligned memory and lengths. The log's offsets are finer: most disks
 * accept sectors of 512 bytes, and the others return EINVAL. */
#define DIRECT_MEMORY DISK_PAGE
#define DIRECT_SECTOR 512u
/* A write that is not sector-aligned uses direct I/O for its whole pages from this size on. */
#define DIRECT_BROKEN_MIN (64u << 10)
/* Smaller reads gain nothing. */
#define DIRECT_READ_MIN (256u << 10)

_Static_assert(DISK_PARTS_MAX <= IOV_MAX, "the parts of a job go in one system call");

int disk_sync(int file)
{
    return RETRY_ON_EINTR(fdatasync(file)) != 0 ? errno : 0;
}

void disk_direct_close(struct disk_direct *direct)
{
    if (direct->open)
        close(direct->file);
    direct->open = false;
}

static bool same_inode(struct disk_inode a, struct disk_inode b)
{
    return a.number == b.number && a.major == b.major && a.minor == b.minor;
}

/* Opens the direct descriptor for the job's file, unless it is open already. False on failure. */
static bool direct_open(struct disk_direct *direct, int root, const struct disk_job *job)
{
    struct disk_inode wanted;
    if (!disk_identify(job->file, &wanted))
        return false;
    if (direct->open && same_inode(direct->inode, wanted))
        return true;
    disk_direct_close(direct);
    direct->file = openat(root, job->name, O_WRONLY | O_DIRECT | O_NOFOLLOW | O_CLOEXEC);
    if (direct->file < 0) {
        direct->refused = errno == EINVAL;
        return false;
    }
    direct->open = true;
    if (disk_identify(direct->file, &direct->inode) && same_inode(direct->inode, wanted))
        return true;
    disk_direct_close(direct);
    return false;
}

/* Fills `iov` with the bytes [from, to) of a write; returns the number of elements. */
static int disk_vector(const struct disk_job *job, uint64_t from, uint64_t to, struct iovec *iov)
{
    int count = 0;
    uint64_t at = 0;
    for (uint32_t i = 0; i < job->parts_count && at < to; i++) {
        struct bytes part = job->parts[i];
        uint64_t skip = from > at ? from - at : 0;
        uint64_t size = to - at < part.size ? to - at : part.size;
        if (skip < size)
            iov[count++] = (struct iovec){(void *)(uintptr_t)(part.data + skip), size - skip};
        at += part.size;
    }
    return count;
}

/* Writes [job->moved, end) through the page cache, continuing after short writes. */
static int write_cached(struct disk_job *job, uint64_t end)
{
    while (job->moved < end) {
        struct iovec iov[DISK_PARTS_MAX];
        int count = disk_vector(job, job->moved, end, iov);
        ssize_t written =
            RETRY_ON_EINTR(pwritev(job->file, iov, count, (off_t)(job->offset + job->moved)));
        if (written <= 0)
            return written < 0 ? errno : EIO;
        job->moved += (uint64_t)written;
    }
    return 0;
}

/* The same with direct I/O, through the aligned bounce buffer. May stop early without an error. */
static int write_direct(struct disk_direct *direct, int root, struct disk_job *job, uint64_t end)
{
    if (job->moved >= end || direct->refused || !direct_open(direct, root, job))
        return 0;
    if (direct->bounce == NULL)
        direct->bounce = aligned_alloc(DIRECT_MEMORY, DISK_PIECE_SIZE);
    while (direct->bounce != NULL && job->moved < end) {
        struct iovec iov[DISK_PARTS_MAX];
        int count = disk_vector(job, job->moved, min_u64(end, job->moved + DISK_PIECE_SIZE), iov);
        struct buffer piece = buffer_over(direct->bounce, DISK_PIECE_SIZE);
        for (int i = 0; i < count; i++)
            buffer_append(&piece, bytes_of(iov[i].iov_base, iov[i].iov_len));
        ssize_t written = RETRY_ON_EINTR(
            pwrite(direct->file, piece.data, piece.size, (off_t)(job->offset + job->moved)));
        direct->refused = written < 0 && errno == EINVAL;
        if (written < 0)
            return direct->refused ? 0 : errno;
        job->moved += (uint64_t)written;
        if ((size_t)written < piece.size)
            break;
    }
    return 0;
}

/* A direct write that covers part of an unwritten block waits for all other I/O on the file and
 * for the rest of the block to be zeroed. The page cache merges both into one request. */
static int write_allocated(struct disk_job *job, uint64_t size)
{
    int error = write_cached(job, size);
    if (error != 0 || !job->sync)
        return error;
    error = disk_sync(job->file);
    uint64_t before = job->offset % DISK_PAGE;
    /* Reusing the same few pages is faster than filling the cache. The last, partial page stays. */
    (void)posix_fadvise(job->file, (off_t)(job->offset - before), (off_t)(before + size),
                        POSIX_FADV_DONTNEED);
    return error;
}

int disk_write(int root, struct disk_direct *direct, struct disk_job *job)
{
    if (job->parts_count > DISK_PARTS_MAX)
        return EINVAL;
    uint64_t size = 0;
    for (uint32_t i = 0; i < job->parts_count; i++)
        size += job->parts[i].size;
    if (job->allocate)
        return write_allocated(job, size);
    int error = 0;
    if (direct != NULL && job->offset % DIRECT_SECTOR == 0 && size % DIRECT_SECTOR == 0) {
        error = write_direct(direct, root, job, size);
    } else if (direct != NULL && size >= DIRECT_BROKEN_MIN) {
        /* Direct, except for the partial pages at both ends. */
        error = write_cached(job, (DIRECT_MEMORY - job->offset % DIRECT_MEMORY) % DIRECT_MEMORY);
        if (error == 0)
            error = write_direct(direct, root, job, size - (job->offset + size) % DIRECT_MEMORY);
    }
    if (error == 0)
        error = write_cached(job, size);
    return error == 0 && job->sync ? disk_sync(job->file) : error;
}

/* Sets O_DIRECT on the descriptor, if possible. `ret_flags` gets the previous flags. */
static bool direct_on(int file, int *ret_flags)
{
    *ret_flags = fcntl(file, F_GETFL);
    return *ret_flags >= 0 && fcntl(file, F_SETFL, *ret_flags | O_DIRECT) == 0;
}

static int write_zeros(int file, uint64_t *at, uint64_t end)
{
    static _Alignas(DIRECT_MEMORY) const uint8_t zeros[DISK_PIECE_SIZE];
    while (*at < end) {
        size_t size = min_u64(end - *at, sizeof zeros);
        ssize_t written = RETRY_ON_EINTR(pwrite(file, zeros, size, (off_t)*at));
        if (written <= 0)
            return written < 0 ? errno : EIO;
        *at += (uint64_t)written;
    }
    return 0;
}

int disk_fill_zeros(int file, uint64_t size, bool allocate)
{
    /* Allocating first detects a full disk before anything is written. */
    bool allocated = size == 0 || fallocate(file, 0, 0, (off_t)size) == 0;
    if (!allocated && disk_status(errno) == STATUS_NO_SPACE)
        return errno;
    if (allocated && allocate)
        return disk_sync(file);
    uint64_t at = 0;
    int flags;
    int error = 0;
    if (direct_on(file, &flags)) {
        error = write_zeros(file, &at, size - size % DIRECT_MEMORY);
        if (fcntl(file, F_SETFL, flags) != 0)
            return errno;
    }
    if (error == 0 || error == EINVAL)
        error = write_zeros(file, &at, size);
    return error != 0 ? error : disk_sync(file);
}

/* Reads [job->moved, end), or up to the end of the file. */
static int read_pieces(struct disk_job *job, uint64_t end)
{
    while (job->moved < end) {
        uint8_t *into = (uint8_t *)job->into + job->moved;
        size_t size = min_u64(end - job->moved, DISK_PIECE_SIZE);
        ssize_t read =
            RETRY_ON_EINTR(pread(job->file, into, size, (off_t)(job->offset + job->moved)));
        if (read <= 0)
            return read < 0 ? errno : 0;
        job->moved += (uint64_t)read;
    }
    return 0;
}

/* Whole pages are read directly, if there are many and both offset and memory are aligned. */
int disk_read(struct disk_job *job)
{
    uint64_t end = job->size - job->size % DIRECT_MEMORY;
    int flags;
    if (job->direct && end >= DIRECT_READ_MIN && job->offset % DIRECT_MEMORY == 0 &&
        (uintptr_t)job->into % DIRECT_MEMORY == 0 && direct_on(job->file, &flags)) {
        /* The cache may hold pages left by a failed sync, which later reads and partial-page writes
         * would use. */
        (void)posix_fadvise(job->file, (off_t)job->offset, (off_t)end, POSIX_FADV_DONTNEED);
        (void)read_pieces(job, end); /* an error recurs in the cached read below */
        if (fcntl(job->file, F_SETFL, flags) != 0)
            return errno;
    }
    return read_pieces(job, job->size);
}
