/* Checks that the data directory still exists, and that its disk has space and completes a sync. A
 * hung file system blocks these calls, so they run in libuv's thread pool, one check at a time. */
#include "monitor/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/vfs.h>
#include <unistd.h>

#define IDLE_CHECKS 2 /* after so many checks without a sync of the log, the next one syncs */

struct disk_check {
    uv_work_t work;
    struct mem *mem;
    struct monitor *monitor; /* NULL: it was closed during a check */
    bool running;
    atomic_bool begun; /* the pool's thread has taken it, so only the disk can delay it */
    bool syncs;        /* this and the next two belong to that thread while the check runs */
    bool lost;
    bool low;
    int scratch;        /* a nameless file in the data directory; -1: it could not be created */
    uint64_t log_syncs; /* at the last call of disk_check_start */
    uint32_t idle_checks;
    uint64_t wait_ms;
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
    atomic_store(&check->begun, true);
    /* Only the time matters. An error shows with the log's next write. */
    if (check->syncs && pwrite(check->scratch, "", 1, 0) == 1)
        (void)fdatasync(check->scratch);
    check->lost = access(check->identity_path, F_OK) != 0 && errno == ENOENT;
    check->low = is_disk_low(check->identity_path);
}

static void check_free(struct disk_check *check)
{
    if (check->scratch >= 0)
        (void)close(check->scratch);
    mem_free(check->mem, check, sizeof *check);
}

static void on_worked(uv_work_t *work, int cancelled)
{
    struct disk_check *check = container_of(work, struct disk_check, work);
    (void)cancelled; /* uv_cancel is never called */
    if (check->monitor == NULL) {
        check_free(check);
        return;
    }
    check->running = false;
    check->wait_ms = 0;
    check->monitor->own.directory_lost = check->lost;
    check->monitor->own.disk_low = check->low;
}

/* O_TMPFILE would not work on every file system. */
static int open_scratch(const char *directory)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/disk-check.tmp", directory);
    int file = open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    (void)unlink(path);
    return file;
}

void disk_check_open(struct monitor *m)
{
    struct disk_check *check = m->disk_check = mem_zero(m->config.mem, sizeof *check);
    check->mem = m->config.mem;
    check->monitor = m;
    check->scratch = open_scratch(m->config.directory);
    (void)snprintf(check->identity_path, sizeof check->identity_path, "%s/identity",
                   m->config.directory);
}

/* The wait is counted in calls, so that a pause of the process is not blamed on the disk. */
void disk_check_start(struct monitor *m)
{
    struct disk_check *check = m->disk_check;
    bool log_idle = check->log_syncs == m->status.journal.syncs;
    check->log_syncs = m->status.journal.syncs;
    if (!log_idle)
        check->wait_ms = 0;
    else if (check->running && atomic_load(&check->begun))
        check->wait_ms += 1000;
    if (check->running)
        return;
    check->idle_checks = log_idle ? check->idle_checks + 1 : 0;
    check->syncs = log_idle && check->idle_checks % IDLE_CHECKS == 0;
    atomic_store(&check->begun, false);
    check->running = uv_queue_work(m->config.loop, &check->work, on_work, on_worked) == 0;
}

uint64_t disk_check_wait_ms(const struct monitor *m)
{
    return m->disk_check->wait_ms;
}

void disk_check_close(struct monitor *m)
{
    struct disk_check *check = m->disk_check;
    check->monitor = NULL;
    if (!check->running)
        check_free(check);
}
