/* Preloaded into a member or an archiver: its disk is slow while the file $BAD_DISK exists,
 * and its wall clock is ahead while $BAD_CLOCK does. */
#include <stdbool.h>
#include <stdlib.h>
#include <sys/syscall.h>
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

int clock_gettime(clockid_t clock, struct timespec *time)
{
    int failed = (int)syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME && is_on("BAD_CLOCK"))
        time->tv_sec += 90;
    return failed;
}
