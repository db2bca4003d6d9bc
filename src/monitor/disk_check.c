/* Checks that the data directory still exists, and that its disk has space. A hung file system
 * blocks these calls, so they run in libuv's thread pool, one check at a time. */
#include "monitor/internal.h"

#include <errno.h>
#include <stdio.h>
#include <sys/vfs.h>
#include <unistd.h>

struct disk_check {
    uv_work_t work;
    struct mem *mem;
    struct monitor *monitor; /* NULL: it was closed during a check */
    bool running;
    bool lost; /* this and the next belong to the pool's thread while the check runs */
    bool low;
    char identity_path[PATH_MAX];
};

/* The log is allocated in advance, so the journal notices a full disk only at its next segment. A
 * file system without a fixed number of blocks or inodes reports a total of 0. */
static bool is_disk_low(const char *path)
{
    struct statfs disk;
    if (statfs(path, &disk) != 0)
        return false;
    uint64_t free_mib = (uint64_t)disk.f_bavail * (uint64_t)disk.f_frsize >> 20;
    return (disk.f_blocks != 0 && free_mib < DISK_LOW_MIB) ||
           (disk.f_files != 0 && disk.f_ffree == 0);
}

static void on_work(uv_work_t *work)
{
    struct disk_check *check = container_of(work, struct disk_check, work);
    check->lost = access(check->identity_path, F_OK) != 0 && errno == ENOENT;
    check->low = is_disk_low(check->identity_path);
}

static void on_worked(uv_work_t *work, int cancelled)
{
    struct disk_check *check = container_of(work, struct disk_check, work);
    (void)cancelled; /* uv_cancel is never called */
    if (check->monitor == NULL) {
        mem_free(check->mem, check, sizeof *check);
        return;
    }
    check->running = false;
    check->monitor->own.directory_lost = check->lost;
    check->monitor->own.disk_low = check->low;
}

void disk_check_open(struct monitor *m)
{
    struct disk_check *check = m->disk_check = mem_zero(m->config.mem, sizeof *check);
    check->mem = m->config.mem;
    check->monitor = m;
    (void)snprintf(check->identity_path, sizeof check->identity_path, "%s/identity",
                   m->config.directory);
}

void disk_check_start(struct monitor *m)
{
    struct disk_check *check = m->disk_check;
    if (!check->running)
        check->running = uv_queue_work(m->config.loop, &check->work, on_work, on_worked) == 0;
}

void disk_check_close(struct monitor *m)
{
    struct disk_check *check = m->disk_check;
    check->monitor = NULL;
    if (!check->running)
        mem_free(check->mem, check, sizeof *check);
}
