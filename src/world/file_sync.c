#include "world/file_sync.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

/* Some file systems cannot sync a directory, which is no reason to fail. */
bool sync_parent(const char *path)
{
    char copy[PATH_MAX];
    (void)snprintf(copy, sizeof copy, "%s", path);
    int directory = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool synced = directory < 0 || fsync(directory) == 0 || errno == EINVAL || errno == ENOTSUP ||
                  errno == EBADF;
    if (directory >= 0)
        close(directory);
    return synced;
}
