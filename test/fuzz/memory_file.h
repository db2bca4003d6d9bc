/* For parsers that take a path. */
#ifndef SYNOD_TEST_FUZZ_MEMORY_FILE_H
#define SYNOD_TEST_FUZZ_MEMORY_FILE_H

#include "base/base.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

/* The path of a file that has these contents until the next call. */
static inline const char *memory_file(struct bytes contents)
{
    static char path[32];
    static int fd = -1;
    if (fd < 0)
        fd = memfd_create("input", MFD_CLOEXEC);
    ensure(ftruncate(fd, 0) == 0);
    ensure(pwrite(fd, contents.data, contents.size, 0) == (ssize_t)contents.size);
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return path;
}

#endif
