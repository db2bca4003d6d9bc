#include "world/file_sync.h"

#include "world/retry.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PRIVATE 0600

bool write_fully(int file, struct bytes contents)
{
    while (contents.size > 0) {
        ssize_t size = RETRY_ON_EINTR(write(file, contents.data, contents.size));
        if (size < 0)
            return false;
        contents = bytes_from(contents, (size_t)size);
    }
    return true;
}

/* Keeps the errno of the first failure. */
static bool close_after(int file, bool good)
{
    int error = errno;
    bool closed = close(file) == 0;
    if (!good)
        errno = error;
    return good && closed;
}

bool file_finish(int file, struct bytes contents)
{
    return file >= 0 && close_after(file, write_fully(file, contents) && fsync(file) == 0);
}

static bool create(int directory, const char *name, struct bytes contents, mode_t mode)
{
    int file = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, PRIVATE);
    if (file >= 0 && mode != PRIVATE && fchmod(file, mode) != 0) /* the umask must not apply */
        return close_after(file, false);
    return file_finish(file, contents);
}

bool file_create(int directory, const char *name, struct bytes contents)
{
    return create(directory, name, contents, PRIVATE);
}

bool file_replace(int directory, const char *temporary, const char *name, struct bytes contents,
                  mode_t mode)
{
    if (unlinkat(directory, temporary, 0) != 0 && errno != ENOENT)
        return false;
    if (create(directory, temporary, contents, mode) &&
        renameat(directory, temporary, directory, name) == 0)
        return directory == AT_FDCWD ? sync_parent(name) : fsync(directory) == 0;
    int error = errno;
    (void)unlinkat(directory, temporary, 0);
    errno = error;
    return false;
}

bool sync_directory(int directory, const char *name)
{
    int file = openat(directory, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return file >= 0 && close_after(file, fsync(file) == 0);
}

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
