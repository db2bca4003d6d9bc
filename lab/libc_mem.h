/* A struct mem allocator that calls the C library directly, so that sanitizers see every block. For
 * tests, fuzz targets and transcripts: `struct mem mem = {.resize = libc_resize};` */
#ifndef SYNOD_LAB_LIBC_MEM_H
#define SYNOD_LAB_LIBC_MEM_H

#include "base/base.h"

#include <stdlib.h>

static inline void *libc_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    (void)size_old;
    if (size_new > 0)
        return realloc(at, size_new);
    free(at);
    return NULL;
}

#endif
