/* Preloaded into a member or an archiver: its disk is slow while the file $BAD_DISK exists,
 * statfs hangs while $BAD_STATFS does,
 * and its wall clock is wrong while $BAD_CLOCK does: by the seconds in that file, or else by 90. */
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

int fdatasync(int file)
{
    if (is_on("BAD_DISK"))
        usleep(300000);
    return (int)syscall(SYS_fdatasync, file);
}

int statfs(const char *path, struct statfs *found)
{
    while (is_on("BAD_STATFS"))
        usleep(10000);
    return (int)syscall(SYS_statfs, path, found);
}

static long clock_error(void)
{
    char text[32] = "";
    const char *path = getenv("BAD_CLOCK");
    int file = path != NULL ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return 0;
    long seconds = read(file, text, sizeof text - 1) > 0 ? strtol(text, NULL, 10) : 90;
    close(file);
    return seconds;
}

int clock_gettime(clockid_t clock, struct timespec *time)
{
    int failed = (int)syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME)
        time->tv_sec += clock_error();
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
