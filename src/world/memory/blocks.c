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
    size_t used;  /* bytes of the blocks that callers hold */
    size_t limit; /* of bytes: the peak of used, up to BLOCKS_CACHE_BYTES */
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

static void account(size_t size_old, size_t size_new)
{
    pthread_mutex_lock(&mutex);
    cache.used = cache.used - size_old + size_new;
    cache.limit = max_u64(cache.limit, min_u64(cache.used, BLOCKS_CACHE_BYTES));
    pthread_mutex_unlock(&mutex);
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
    if (at == NULL)
        at = malloc(size);
    account(0, malloc_usable_size(at));
    return at;
}

void *blocks_resize(void *at, size_t size_old, size_t size_new)
{
    size_t capacity = malloc_usable_size(at);
    if (size_new >= size_old ? size_new <= capacity : fits(capacity, size_new))
        return at;
    if (size_old >= BLOCKS_MMAP_THRESHOLD && size_new >= BLOCKS_MMAP_THRESHOLD) {
        void *remapped = realloc(at, size_new);
        if (remapped != NULL)
            account(capacity, malloc_usable_size(remapped));
        return remapped;
    }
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
    account(block.size, 0);
    if (block.size > CACHED_SIZE_MAX) {
        release(block);
        return;
    }
    pthread_mutex_lock(&mutex);
    while (cache.bytes + block.size > cache.limit) {
        struct block oldest = cache_remove(0);
        pthread_mutex_unlock(&mutex); /* other threads do not wait for the system call */
        release(oldest);
        pthread_mutex_lock(&mutex);
    }
    cache.blocks[cache.count++] = block;
    cache.bytes += block.size;
    pthread_mutex_unlock(&mutex);
}
