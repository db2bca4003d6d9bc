/* Copy-on-write file systems: every overwrite takes new blocks, so a file of written zeros reserves
 * no space for what is written into it later. A check of the free space takes its place. */
#include "world/disk/disk.h"

#include "world/retry.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/vfs.h>
#include <unistd.h>

#define MAGIC_BTRFS 0x9123683eU
#define MAGIC_ZFS 0x2fc12fc1U
#define MAGIC_BCACHEFS 0xca451a4eU

/* A new log segment needs space for its allocation, for the blocks that will replace it, and for
 * those of the segment that is being filled meanwhile. */
#define SIZES_FREE 3U

bool disk_copies_on_write(int file)
{
    struct statfs found;
    if (fstatfs(file, &found) != 0)
        return false;
    uint32_t magic = (uint32_t)found.f_type;
    return magic == MAGIC_BTRFS || magic == MAGIC_ZFS || magic == MAGIC_BCACHEFS;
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
