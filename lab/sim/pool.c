/*
 * The allocator behind pool.h. Small allocations are rounded up to a power of two and cut from
 * shared blocks. Each large one is its own block. Callers pass the size when they free, so small
 * allocations need no header.
 *
 * Under AddressSanitizer and MemorySanitizer, every allocation comes from malloc, so that the
 * sanitizer knows its bounds.
 *
 * An image holds a copy of each block, and pins the block so that its address is not reused.
 */
#include "sim/pool.h"

#include <stdlib.h>

#if defined(__SANITIZE_ADDRESS__)
#define POOL_PLAIN 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(memory_sanitizer)
#define POOL_PLAIN 1
#endif
#endif

#define CLASS_FIRST_LOG2 4
#define SMALL_MAX ((size_t)16 * 1024)
#define POISON 0xdd /* fills freed small allocations, so that a stale pointer is noticed */
#define BLOCK_LOG2_MIN 16
#define BLOCK_LOG2_MAX 40

struct pool_block {
    struct list link;
    size_t size;   /* including this header */
    bool pinned;   /* an image has a copy of it */
    bool released; /* it is pinned, and no longer in its pool */
};

#define BLOCK_HEADER ((size_t)32)

struct block_copy {
    struct block_copy *next;
    struct pool_block *block;
    uint8_t bytes[];
};

struct pool_image {
    struct pool pool;
    struct block_copy *copies;
};

static void block_free(struct pool_block *block);

static void block_give(struct pool_block *block)
{
    if (block->pinned)
        block->released = true;
    else
        block_free(block);
}

static void *allocate(size_t size)
{
    void *at = malloc(size);
    if (at == NULL)
        abort();
    return at;
}

#ifdef POOL_PLAIN

static void *pool_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    struct pool *pool = container_of(mem, struct pool, mem);
    uint8_t *made = NULL;
    if (size_new > 0) {
        struct pool_block *block = allocate(BLOCK_HEADER + size_new);
        *block = (struct pool_block){.size = BLOCK_HEADER + size_new};
        list_push(&pool->blocks, &block->link);
        made = (uint8_t *)block + BLOCK_HEADER;
    }
    if (at == NULL)
        return made;
    if (made != NULL)
        memcpy(made, at, size_old < size_new ? size_old : size_new);
    struct pool_block *old = (struct pool_block *)((uint8_t *)at - BLOCK_HEADER);
    list_remove(&old->link);
    block_give(old);
    return made;
}

static void block_free(struct pool_block *block)
{
    free(block);
}

#else

static struct pool_block *stored[BLOCK_LOG2_MAX]; /* by log2 of the size; linked by link.next */

static size_t log2_above(size_t size)
{
    return size <= 1 ? 0 : (size_t)(64 - __builtin_clzll((unsigned long long)size - 1));
}

static struct pool_block *block_take(struct pool *pool, size_t size)
{
    size_t log2 = log2_above(size + BLOCK_HEADER);
    if (log2 < BLOCK_LOG2_MIN)
        log2 = BLOCK_LOG2_MIN;
    if (log2 >= BLOCK_LOG2_MAX)
        abort();
    struct pool_block *block = stored[log2];
    if (block != NULL)
        stored[log2] = (struct pool_block *)block->link.next;
    else
        block = allocate((size_t)1 << log2);
    *block = (struct pool_block){.size = (size_t)1 << log2};
    list_push(&pool->blocks, &block->link);
    return block;
}

static void block_free(struct pool_block *block)
{
    size_t log2 = log2_above(block->size);
    block->link.next = (struct list *)stored[log2];
    stored[log2] = block;
}

static size_t class_of(size_t size)
{
    size_t log2 = log2_above(size);
    return log2 <= CLASS_FIRST_LOG2 ? 0 : log2 - CLASS_FIRST_LOG2;
}

static void *small_take(struct pool *pool, size_t class)
{
    struct pool_free *first = pool->free[class];
    if (first != NULL) {
        pool->free[class] = first->next;
        return first;
    }
    size_t size = (size_t)1 << (class + CLASS_FIRST_LOG2);
    if ((size_t)(pool->end - pool->at) < size) {
        struct pool_block *block = block_take(pool, ((size_t)1 << BLOCK_LOG2_MIN) - BLOCK_HEADER);
        pool->at = (uint8_t *)block + BLOCK_HEADER;
        pool->end = (uint8_t *)block + block->size;
    }
    void *at = pool->at;
    pool->at += size;
    return at;
}

static void *take(struct pool *pool, size_t size)
{
    if (size <= SMALL_MAX)
        return small_take(pool, class_of(size));
    return (uint8_t *)block_take(pool, size) + BLOCK_HEADER;
}

static void give(struct pool *pool, void *at, size_t size)
{
    if (size <= SMALL_MAX) {
        struct pool_free *first = memset(at, POISON, size);
        first->next = pool->free[class_of(size)];
        pool->free[class_of(size)] = first;
        return;
    }
    struct pool_block *block = (struct pool_block *)((uint8_t *)at - BLOCK_HEADER);
    list_remove(&block->link);
    block_give(block);
}

/* Whether an allocation can be resized without moving. */
static int fits_in_place(void *at, size_t size_old, size_t size_new)
{
    if (size_old <= SMALL_MAX || size_new <= SMALL_MAX)
        return size_old <= SMALL_MAX && size_new <= SMALL_MAX &&
               class_of(size_old) == class_of(size_new);
    struct pool_block *block = (struct pool_block *)((uint8_t *)at - BLOCK_HEADER);
    return size_new + BLOCK_HEADER <= block->size;
}

static void *pool_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    struct pool *pool = container_of(mem, struct pool, mem);
    if (size_new == 0) {
        if (at != NULL)
            give(pool, at, size_old);
        return NULL;
    }
    if (at == NULL)
        return take(pool, size_new);
    if (fits_in_place(at, size_old, size_new))
        return at;
    void *made = take(pool, size_new);
    memcpy(made, at, size_old < size_new ? size_old : size_new);
    give(pool, at, size_old);
    return made;
}

#endif

void pool_init(struct pool *pool)
{
    *pool = (struct pool){.mem = {.resize = pool_resize}};
    list_init(&pool->blocks);
}

static void image_drop(struct pool_image *image)
{
    while (image != NULL && image->copies != NULL) {
        struct block_copy *copy = image->copies;
        image->copies = copy->next;
        copy->block->pinned = false;
        if (copy->block->released)
            block_free(copy->block);
        free(copy);
    }
    free(image);
}

static void give_all(struct pool *pool)
{
    list_each (at, &pool->blocks) {
        list_remove(at);
        block_give(container_of(at, struct pool_block, link));
    }
}

void pool_release(struct pool *pool)
{
    give_all(pool);
    image_drop(pool->image);
    pool_init(pool);
}

void pool_save(struct pool *pool)
{
    image_drop(pool->image);
    pool->image = NULL;
    struct pool_image *image = allocate(sizeof *image);
    *image = (struct pool_image){.pool = *pool};
    list_each (at, &pool->blocks) {
        struct pool_block *block = container_of(at, struct pool_block, link);
        struct block_copy *copy = allocate(sizeof *copy + block->size);
        copy->next = image->copies;
        copy->block = block;
        memcpy(copy->bytes, block, block->size);
        image->copies = copy;
        block->pinned = true;
    }
    pool->image = image;
}

/* The copies include the headers, and so the links of the list of blocks. */
void pool_revert(struct pool *pool)
{
    struct pool_image *image = pool->image;
    give_all(pool);
    for (const struct block_copy *copy = image->copies; copy != NULL; copy = copy->next)
        memcpy(copy->block, copy->bytes, copy->block->size);
    *pool = image->pool;
    image_drop(image);
}
