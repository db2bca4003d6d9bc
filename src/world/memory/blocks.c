#include "world/memory/blocks.h"

#include "world/memory/pages.h"
#include "world/memory/slab.h"

#include <malloc.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#define CACHED_SIZE_MAX ((size_t)2 * 1024 * 1024)

struct block {
    void *at;
    size_t size;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* guards the cache */
static struct {
    struct block blocks[BLOCKS_CACHE_BYTES / SLAB_MAX]; /* oldest first */
    size_t count;
    size_t bytes;
} cache;

static struct block cache_remove(size_t index)
{
    ensure(index < cache.count);
    struct block block = cache.blocks[index];
    cache.count--;
    cache.bytes -= block.size;
    memmove(&cache.blocks[index], &cache.blocks[index + 1], (cache.count - index) * sizeof block);
    return block;
}

/* The pages go first, because free writes metadata into the block. */
static void release(struct block block)
{
    pages_release(block.at, block.size);
    free(block.at);
}

static bool fits(size_t capacity, size_t size)
{
    return capacity >= size && capacity - size <= size / 8;
}

void *blocks_alloc(size_t size)
{
    ensure(size > SLAB_MAX);
    void *at = NULL;
    pthread_mutex_lock(&mutex);
    for (size_t i = cache.count; at == NULL && i-- > 0;) {
        if (fits(cache.blocks[i].size, size))
            at = cache_remove(i).at;
    }
    pthread_mutex_unlock(&mutex);
    return at != NULL ? at : malloc(size);
}

void *blocks_resize(void *at, size_t size_old, size_t size_new)
{
    if (fits(malloc_usable_size(at), size_new))
        return at;
    if (size_old >= BLOCKS_MMAP_THRESHOLD && size_new >= BLOCKS_MMAP_THRESHOLD)
        return realloc(at, size_new); /* remaps the pages instead of copying them */
    size_t least = size_new > size_old ? size_old + size_old / 16 : 0;
    void *moved = blocks_alloc(max_u64(size_new, least));
    if (moved != NULL) {
        memcpy(moved, at, min_u64(size_old, size_new));
        blocks_free(at);
    }
    return moved;
}

void blocks_free(void *at)
{
    struct block block = {at, malloc_usable_size(at)};
    ensure(block.size > SLAB_MAX);
    if (block.size > CACHED_SIZE_MAX) {
        release(block);
        return;
    }
    pthread_mutex_lock(&mutex);
    while (cache.bytes + block.size > BLOCKS_CACHE_BYTES) {
        struct block oldest = cache_remove(0);
        pthread_mutex_unlock(&mutex); /* other threads do not wait for the system call */
        release(oldest);
        pthread_mutex_lock(&mutex);
    }
    cache.blocks[cache.count++] = block;
    cache.bytes += block.size;
    pthread_mutex_unlock(&mutex);
}
