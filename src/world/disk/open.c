/* Opening the data directory: creating and locking it.
 *
 * Its owner and mode are neither checked nor changed: container volumes belong to other users and
 * are writable by a group. `synod serve` warns about them. */
#include "world/disk/disk.h"

#include "world/file_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define DISK_LOCK_NAME "lock"

static enum status disk_cannot(struct text *error, const char *what, const char *path, int number)
{
    text_print(error, "cannot %s data directory %s: %s", what, path, strerror(number));
    if (number == EACCES || number == EROFS)
        text_print(error,
                   "; user %u needs write access to it and its files: chown it, or choose another "
                   "--data-dir",
                   geteuid());
    return disk_status(number);
}

/* A directory that was just made is only there after a power cut if its parent was synced. */
static enum status disk_sync_parent(int root, struct text *error, const char *path)
{
    if (sync_directory(root, ".."))
        return STATUS_OK;
    return disk_cannot(error, "sync the parent of", path, errno);
}

/* A killed member holds its lock until the kernel has freed its memory. Waits up to 2 s, so that a
 * supervisor can start the next process at once. */
static int disk_lock_patiently(int lock)
{
    for (int i = 0; flock(lock, LOCK_EX | LOCK_NB) != 0; i++) {
        if (errno != EWOULDBLOCK || i == 200)
            return -1;
        uv_sleep(10);
    }
    return 0;
}

/* The kernel releases the lock when the process ends, however it ends. The PID in the file is only
 * informational: a disk too full to hold it must not prevent the start, which may free space. */
static enum status disk_take_lock(struct disk *disk, struct text *error, const char *path)
{
    disk->lock =
        openat(disk->root, DISK_LOCK_NAME, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (disk->lock < 0)
        return disk_cannot(error, "open the lock file in", path, errno);
    if (disk_lock_patiently(disk->lock) != 0) {
        if (errno != EWOULDBLOCK)
            return disk_cannot(error, "lock", path, errno);
        char pid[16] = "";
        text_print(error, "data directory %s is in use by another process", path);
        if (pread(disk->lock, pid, sizeof pid - 1, 0) > 0)
            text_print(error, " (process %.*s)", (int)strspn(pid, "0123456789"), pid);
        return STATUS_BUSY;
    }
    if (ftruncate(disk->lock, 0) == 0)
        (void)dprintf(disk->lock, "%d\n", getpid());
    return STATUS_OK;
}

enum status disk_open(const char *path, struct text *error, struct disk *ret_disk)
{
    *ret_disk = DISK_CLOSED;
    bool made = mkdir(path, 0700) == 0;
    if (!made && errno != EEXIST)
        return disk_cannot(error, "make", path, errno);
    /* The path itself may be a symbolic link, such as to another disk. */
    ret_disk->root = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (ret_disk->root < 0)
        return disk_cannot(error, "open", path, errno);
    enum status status = disk_take_lock(ret_disk, error, path);
    if (status == STATUS_OK && made)
        status = disk_sync_parent(ret_disk->root, error, path);
    if (status != STATUS_OK)
        disk_close(ret_disk);
    return status;
}

void disk_close(struct disk *disk)
{
    if (disk->lock >= 0)
        close(disk->lock);
    if (disk->root >= 0)
        close(disk->root);
    *disk = DISK_CLOSED;
}
