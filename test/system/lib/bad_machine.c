/* Preloaded into a member or an archiver: each variable names a file, and its fault lasts while
 * that file exists.
 *
 *   BAD_DISK    A sync takes the milliseconds in the file, or else 300.
 *   BAD_STATFS  statfs hangs.
 *   BAD_CLOCK   The wall clock is wrong by the seconds in the file, or else by 90. */
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

static bool is_on(const char *variable)
{
    const char *path = getenv(variable);
    return path != NULL && access(path, F_OK) == 0;
}

/* 0 without the file. */
static long amount(const char *variable, long if_empty)
{
    char text[32] = "";
    const char *path = getenv(variable);
    int file = path != NULL ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return 0;
    long number = read(file, text, sizeof text - 1) > 0 ? strtol(text, NULL, 10) : if_empty;
    close(file);
    return number;
}

int fdatasync(int file)
{
    for (long waited_ms = 0; waited_ms < amount("BAD_DISK", 300); waited_ms += 50)
        usleep(50000);
    return (int)syscall(SYS_fdatasync, file);
}

int statfs(const char *path, struct statfs *found)
{
    while (is_on("BAD_STATFS"))
        usleep(10000);
    return (int)syscall(SYS_statfs, path, found);
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
    int failed = (int)syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME)
        time->tv_sec += amount("BAD_CLOCK", 90);
    return failed;
}

int gettimeofday(struct timeval *restrict time, void *restrict zone)
{
    struct timespec exact;
    (void)zone;
    int failed = clock_gettime(CLOCK_REALTIME, &exact);
    *time = (struct timeval){exact.tv_sec, exact.tv_nsec / 1000};
    return failed;
}
