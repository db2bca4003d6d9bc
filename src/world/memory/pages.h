/* Pages of the operating system. Their size is known only at run time: 4, 16 or 64 KiB. */
#ifndef SYNOD_WORLD_MEMORY_PAGES_H
#define SYNOD_WORLD_MEMORY_PAGES_H

#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

/* Linux 5.14 has it, but the headers of glibc 2.34 and musl do not. Older kernels refuse it. */
#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

/* Returns the memory of all whole pages inside the range to the system; they read as zeros
 * afterwards. The kernel rounds a length up, which would clear bytes behind the range. */
static inline void pages_release(void *at, size_t size)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    size_t before = (page - (uintptr_t)at % page) % page;
    if (size >= before + page)
        (void)madvise((uint8_t *)at + before, (size - before) / page * page, MADV_DONTNEED);
}

#endif
