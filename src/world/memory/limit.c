/*
 * Resource limits: memory (the machine's, or a lower cgroup limit) and open files.
 *
 * A cgroup is also bound by the limits of its ancestors. In a container, the group's path may be
 * the host's and not exist here; the root of the mounted tree then has the container's limit.
 */
#include "world/real.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#define PATH_SIZE 4096

/* UINT64_MAX: no such file, or no limit ("max"). */
static uint64_t read_limit(const char *path)
{
    char line[32] = "";
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return UINT64_MAX;
    bool read = fgets(line, sizeof line, file) != NULL;
    (void)fclose(file);
    uint64_t limit = read ? strtoull(line, NULL, 10) : 0;
    return limit == 0 ? UINT64_MAX : limit;
}

/* The lowest limit of the group and its ancestors. Modifies `group`. */
static uint64_t least_above(const char *root, const char *tree, char *group, const char *file)
{
    uint64_t least = UINT64_MAX;
    for (;;) {
        char path[PATH_SIZE];
        int size = snprintf(path, sizeof path, "%s%s%s/%s", root, tree, group, file);
        least = min_u64(least, size < PATH_SIZE ? read_limit(path) : UINT64_MAX);
        char *slash = strrchr(group, '/');
        if (slash == NULL)
            return least;
        *slash = '\0';
    }
}

/* A line of /proc/self/cgroup: number, controllers, path, with colons between. Version 2 has one
 * tree, without names of controllers. */
static uint64_t group_limit(const char *root, char *line, const char *v2_file)
{
    char *controllers = strchr(line, ':');
    char *group = controllers == NULL ? NULL : strchr(controllers + 1, ':');
    if (group == NULL)
        return UINT64_MAX;
    *group++ = '\0';
    group[strcspn(group, "\n")] = '\0';
    if (controllers[1] == '\0')
        return least_above(root, "/sys/fs/cgroup", group, v2_file);
    if (strstr(controllers, "memory") == NULL)
        return UINT64_MAX;
    return least_above(root, "/sys/fs/cgroup/memory", group, "memory.limit_in_bytes");
}

static uint64_t least_of_groups(const char *root, const char *v2_file)
{
    uint64_t least = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    char line[PATH_SIZE];
    (void)snprintf(line, sizeof line, "%s/proc/self/cgroup", root);
    FILE *groups = fopen(line, "re");
    while (groups != NULL && fgets(line, sizeof line, groups) != NULL) {
        least = min_u64(least, group_limit(root, line, v2_file));
    }
    if (groups != NULL)
        (void)fclose(groups);
    return least;
}

uint64_t memory_limit(const char *root)
{
    return least_of_groups(root, "memory.max");
}

uint64_t memory_unthrottled(const char *root)
{
    return min_u64(memory_limit(root), least_of_groups(root, "memory.high"));
}

uint64_t raise_descriptor_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
        return 0;
    rlim_t before = limit.rlim_cur;
    limit.rlim_cur = limit.rlim_max;
    return setrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_max : before;
}
