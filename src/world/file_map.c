/* Maps whole files read-only, so that offline tools can parse them without copying. */
#include "world/file_map.h"

#include "world/disk/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

bool file_map(const char *path, struct bytes *ret_bytes)
{
    struct stat found;
    *ret_bytes = BYTES_EMPTY;
    int file = open(path, O_RDONLY | O_CLOEXEC);
    bool read = file >= 0 && fstat(file, &found) == 0;
    if (read && found.st_size > 0) {
        void *at = mmap(NULL, (size_t)found.st_size, PROT_READ, MAP_PRIVATE, file, 0);
        read = at != MAP_FAILED;
        if (read)
            *ret_bytes = bytes_of(at, (size_t)found.st_size);
    }
    int error = errno;
    if (file >= 0)
        close(file);
    errno = error;
    return read;
}

void file_unmap(struct bytes bytes)
{
    if (bytes.size > 0)
        munmap((void *)(uintptr_t)bytes.data, bytes.size);
}

struct file_origin file_origin_of(const char *path)
{
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return (struct file_origin){0};
    struct file_origin origin = disk_origin(file);
    close(file);
    return origin;
}
