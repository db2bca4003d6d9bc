/* Preloaded into a member: its affinity mask has MANY_CPUS processors, and MANY_CPUS_GROUPS names
 * a directory that stands for the root of /proc/self/cgroup and /sys/fs/cgroup. */
#include <dlfcn.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set)
{
    const char *count = getenv("MANY_CPUS");
    (void)pid;
    CPU_ZERO_S(size, set);
    for (size_t i = 0; count != NULL && i < strtoul(count, NULL, 10); i++)
        CPU_SET_S(i, size, set);
    return 0;
}

static FILE *open_with(const char *function, const char *path, const char *mode)
{
    const char *root = getenv("MANY_CPUS_GROUPS");
    void *symbol = dlsym(RTLD_NEXT, function);
    FILE *(*real)(const char *, const char *);
    char moved[4096];
    memcpy((void *)&real, (void *)&symbol, sizeof real);
    if (root == NULL || (strcmp(path, "/proc/self/cgroup") != 0 &&
                         strncmp(path, "/sys/fs/cgroup/", strlen("/sys/fs/cgroup/")) != 0))
        return real(path, mode);
    (void)snprintf(moved, sizeof moved, "%s%s", root, path);
    return real(moved, mode);
}

FILE *fopen(const char *path, const char *mode)
{
    return open_with("fopen", path, mode);
}

FILE *fopen64(const char *path, const char *mode)
{
    return open_with("fopen64", path, mode);
}
