/* What the process takes of its machine, under the names that Prometheus' own libraries use. */
#include "front/http/exposition.h"
#include "front/http/internal.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>

#define POLLED_AT_ONCE 64

/* The figure behind `name` in /proc/self/status; 0 if there is none. */
static double figure(const char *name)
{
    char status[4096] = "";
    FILE *file = fopen("/proc/self/status", "re");
    if (file != NULL) {
        status[fread(status, 1, sizeof status - 1, file)] = '\0';
        (void)fclose(file);
    }
    const char *found = strstr(status, name);
    return found == NULL ? 0 : strtod(found + strlen(name), NULL);
}

/* Linux says it since 6.2. Before, asking about each of the table's slots is much cheaper than
 * listing the directory, which matters with ten thousands of clients. */
static uint64_t open_descriptors(void)
{
    struct stat directory;
    if (stat("/proc/self/fd", &directory) == 0 && directory.st_size > 0)
        return (uint64_t)directory.st_size;
    int slots = (int)figure("FDSize:");
    unsigned count = 0;
    for (int first = 0; first < slots; first += POLLED_AT_ONCE) {
        struct pollfd some[POLLED_AT_ONCE];
        for (int i = 0; i < POLLED_AT_ONCE; i++)
            some[i] = (struct pollfd){.fd = first + i};
        if (poll(some, POLLED_AT_ONCE, 0) < 0)
            break;
        for (int i = 0; i < POLLED_AT_ONCE; i++)
            count += (some[i].revents & POLLNVAL) == 0;
    }
    return count;
}

struct descriptors process_descriptors(void)
{
    struct rlimit limit = {0};
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    return (struct descriptors){open_descriptors(), limit.rlim_cur};
}

static double seconds(struct timeval time)
{
    return (double)time.tv_sec + (double)time.tv_usec / 1e6;
}

void http_process_metrics(const struct http_front *front, struct buffer *out)
{
    const struct descriptors descriptors = process_descriptors();
    struct rusage usage = {0};
    struct rlimit addresses = {0};
    (void)getrusage(RUSAGE_SELF, &usage);
    (void)getrlimit(RLIMIT_AS, &addresses);
    double used = (double)descriptors.open;
    metric_gauge(out, "process_start_time_seconds", "When the member began to listen, since 1970.",
                 front->started_s);
    metric_counter(out, "process_cpu_seconds_total", "Processor time.",
                   seconds(usage.ru_utime) + seconds(usage.ru_stime));
    metric_gauge(out, "process_resident_memory_bytes", "Resident memory.", 1024 * figure("VmRSS:"));
    metric_gauge(out, "process_virtual_memory_bytes", "Address space in use.",
                 1024 * figure("VmSize:"));
    metric_gauge(out, "process_virtual_memory_max_bytes", "The limit of address space.",
                 (double)addresses.rlim_cur);
    metric_gauge(out, "synod_memory_used_bytes", "Memory asked for by the modules.",
                 (double)front->config.mem->used);
    metric_gauge(out, "process_open_fds", "Open descriptors.", used);
    metric_gauge(out, "os_fd_used", "Open descriptors.", used);
    metric_gauge(out, "process_max_fds", "The limit of descriptors.", (double)descriptors.most);
    metric_gauge(out, "os_fd_limit", "The limit of descriptors.", (double)descriptors.most);
}
