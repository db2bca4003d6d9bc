/* Copy-on-write file systems: every overwrite takes new blocks, so a file of written zeros reserves
 * no space for what is written into it later. A check of the free space takes its place. Other file
 * systems behave so for a file that shares its blocks with a copy, or has holes. */
#include "world/disk/disk.h"

#include "world/retry.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include <unistd.h>

#define MAGIC_BTRFS 0x9123683eU
#define MAGIC_ZFS 0x2fc12fc1U
#define MAGIC_BCACHEFS 0xca451a4eU

/* A new log segment needs space for its allocation, for the blocks that will replace it, and for
 * those of the segment that is being filled meanwhile. */
#define SIZES_FREE 3U

/* A file system refuses writes a little before its last block is used. */
#define NEARLY_FULL_BYTES (8U << 20)

/* The kernel's struct fiemap and its extents, which musl's headers lack. */
#define EXTENTS_MAX 64U
#define EXTENT_SHARED 0x2000U
#define IOCTL_FIEMAP _IOWR('f', 11, uint64_t[4])

struct kernel_fiemap {
    uint64_t start;
    uint64_t length;
    uint32_t flags;
    uint32_t count;
    uint32_t capacity;
    uint32_t unused;
    struct {
        uint64_t start;
        uint64_t physical;
        uint64_t length;
        uint64_t unused_24[2];
        uint32_t flags;
        uint32_t unused_44[3];
    } extents[EXTENTS_MAX];
};

bool disk_copies_on_write(int file)
{
    struct statfs found;
    if (fstatfs(file, &found) != 0)
        return false;
    uint32_t magic = (uint32_t)found.f_type;
    return magic == MAGIC_BTRFS || magic == MAGIC_ZFS || magic == MAGIC_BCACHEFS;
}

/* Whether the range has a hole, or a block that is shared. False if that cannot be found out. */
static bool lacks_own_blocks(int file, uint64_t offset, uint64_t end)
{
    struct kernel_fiemap map = {.start = offset, .length = end - offset, .capacity = EXTENTS_MAX};
    if (ioctl(file, IOCTL_FIEMAP, &map) != 0)
        return false;
    for (uint32_t i = 0; i < map.count; i++) {
        if (map.extents[i].start > offset || (map.extents[i].flags & EXTENT_SHARED) != 0)
            return true;
        offset = map.extents[i].start + map.extents[i].length;
    }
    return offset < end && map.count < EXTENTS_MAX;
}

/* Either sign may be gone by now: space may have been freed, or the copy removed. */
bool disk_lacked_space(int file, uint64_t offset, uint64_t end)
{
    struct statfs found;
    bool nearly_full = fstatfs(file, &found) == 0 &&
                       (uint64_t)found.f_bavail * (uint64_t)found.f_frsize < NEARLY_FULL_BYTES;
    return nearly_full || disk_copies_on_write(file) || lacks_own_blocks(file, offset, end);
}

int disk_reserve_zeros(int file, uint64_t size)
{
    struct statfs found;
    if (fstatfs(file, &found) != 0)
        return errno;
    if ((uint64_t)found.f_bavail * (uint64_t)found.f_frsize / SIZES_FREE < size)
        return ENOSPC;
    /* On btrfs the allocation holds space, which the log frees when the disk is full. */
    long failed = RETRY_ON_EINTR(fallocate(file, 0, 0, (off_t)size));
    if (failed != 0 && errno == EOPNOTSUPP)
        failed = ftruncate(file, (off_t)size);
    return failed != 0 ? errno : disk_sync(file);
}
