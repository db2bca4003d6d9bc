/* Identifies the file behind a descriptor. Calls statx(2) directly, because musl declares it only
 * since 1.2.5. Old kernels and some sandboxes refuse that call. */
#include "world/disk/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define FIELD_INODE 0x100U /* STATX_INO */
#define FIELD_BIRTH 0x800U /* STATX_BTIME */
#define FROM_CACHE 0x4000  /* AT_STATX_DONT_SYNC */

/* The kernel's struct statx, which is the same on every architecture. */
struct kernel_statx {
    uint32_t mask;
    uint8_t unused_4[28];
    uint64_t inode;
    uint8_t unused_40[40];
    int64_t birth_s;
    uint32_t birth_ns;
    uint8_t unused_92[44];
    uint32_t device_major;
    uint32_t device_minor;
    uint8_t unused_144[112];
};

_Static_assert(sizeof(struct kernel_statx) == 256, "the kernel writes 256 bytes");

static bool query(int file, int flags, unsigned fields, struct kernel_statx *ret_found)
{
    *ret_found = (struct kernel_statx){0};
    return syscall(SYS_statx, file, "", AT_EMPTY_PATH | flags, fields, ret_found) == 0;
}

struct file_origin disk_origin(int file)
{
    struct kernel_statx extended;
    struct stat plain;
    struct file_origin origin = {.inode = fstat(file, &plain) == 0 ? plain.st_ino : 0};
    if (query(file, 0, FIELD_BIRTH, &extended) && (extended.mask & FIELD_BIRTH) != 0)
        origin.birth_ns = (uint64_t)extended.birth_s * SECOND + extended.birth_ns;
    return origin;
}

/* Requests no timestamps: after they are read, a kernel with fine-grained timestamps writes the
 * inode again at the next sync, which is one more request to the disk. */
bool disk_identify(int file, struct disk_inode *ret_inode)
{
    struct kernel_statx found;
    struct stat plain;
    if (query(file, FROM_CACHE, FIELD_INODE, &found))
        *ret_inode = (struct disk_inode){found.device_major, found.device_minor, found.inode};
    else if (errno == ENOSYS && fstat(file, &plain) == 0)
        *ret_inode = (struct disk_inode){major(plain.st_dev), minor(plain.st_dev), plain.st_ino};
    else
        return false;
    return true;
}
