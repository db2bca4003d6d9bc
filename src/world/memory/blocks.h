/*
 * Blocks that are too large for a slab. They come from malloc, which does not return memory from
 * the middle of its heap. So the most recently freed blocks of up to 2 MiB are cached for reuse
 * without page faults, and the pages of other freed blocks are released. The cache never holds more
 * than was once in use, so that a small process, such as an agent, stays small.
 *
 * Above the mmap threshold, resizing uses realloc to avoid a copy. If malloc took that block from
 * its heap, the pages that realloc gives up stay resident.
 *
 * Thread-safe. All threads share one cache.
 */
#ifndef SYNOD_WORLD_MEMORY_BLOCKS_H
#define SYNOD_WORLD_MEMORY_BLOCKS_H

#include <stddef.h>

#define BLOCKS_CACHE_BYTES ((size_t)16 * 1024 * 1024)
#define BLOCKS_MMAP_THRESHOLD ((size_t)1024 * 1024)

/* `size` exceeds SLAB_MAX. The block is at most an eighth larger. NULL: out of memory. */
void *blocks_alloc(size_t size);
/* Both sizes exceed SLAB_MAX. A series of small changes rarely moves the block. */
void *blocks_resize(void *at, size_t size_old, size_t size_new);
void blocks_free(void *at);

#endif
