/* Allocation through a `struct mem`, which counts the bytes in use, and arenas on top of it. */
#include "base/mem.h"
#include "base/bytes.h"
#include "base/status.h"

#include <string.h>

void *mem_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    ensure(mem->used >= size_old);
    void *result = mem->resize(mem, at, size_old, size_new);
    if (result == NULL && size_new > 0)
        panic("out of memory: all stored data must fit in RAM, so restart with more memory; "
              "lowering the quota does not shrink existing data");
    mem->used += size_new - size_old;
    return result;
}

static void *ask_parent(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    return mem_resize(mem->parent, at, size_old, size_new);
}

struct mem mem_within(struct mem *parent)
{
    return (struct mem){.resize = ask_parent, .parent = parent};
}

void *mem_alloc(struct mem *mem, size_t size)
{
    return mem_resize(mem, NULL, 0, size);
}

void *mem_zero(struct mem *mem, size_t size)
{
    void *at = mem_alloc(mem, size);
    if (size > 0)
        memset(at, 0, size);
    return at;
}

void *mem_grow(struct mem *mem, void *items, uint32_t *capacity, size_t needed, size_t size)
{
    size_t before = *capacity;
    if (needed <= before)
        return items;
    ensure(needed <= INT32_MAX);
    *capacity = (uint32_t)max_u64(needed, before == 0 ? 16 : before * 2);
    return mem_resize(mem, items, before * size, *capacity * size);
}

void mem_free(struct mem *mem, void *at, size_t size)
{
    if (at != NULL)
        mem_resize(mem, at, size, 0);
}

#define ARENA_BLOCK_SIZE ((size_t)16 * 1024)
#define ARENA_ALIGN ((size_t)16)

struct arena_block {
    struct arena_block *next;
    size_t size; /* of the whole block, header included */
    size_t used; /* header included */
};

#define ARENA_HEADER ((sizeof(struct arena_block) + ARENA_ALIGN - 1) & ~(ARENA_ALIGN - 1))

void arena_init(struct arena *arena, struct mem *mem)
{
    *arena = (struct arena){.mem = mem};
}

void arena_release(struct arena *arena)
{
    while (arena->blocks != NULL) {
        struct arena_block *block = arena->blocks;
        arena->blocks = block->next;
        mem_free(arena->mem, block, block->size);
    }
    arena->used = 0;
}

void arena_reset(struct arena *arena)
{
    struct arena_block *kept = NULL;
    while (arena->blocks != NULL) {
        struct arena_block *block = arena->blocks;
        arena->blocks = block->next;
        if (kept == NULL && block->size == ARENA_BLOCK_SIZE)
            kept = block;
        else
            mem_free(arena->mem, block, block->size);
    }
    if (kept != NULL) {
        kept->next = NULL;
        kept->used = ARENA_HEADER;
    }
    arena->blocks = kept;
    arena->used = 0;
}

static struct arena_block *arena_grow(struct arena *arena, size_t size)
{
    size_t needed = ARENA_HEADER + size;
    size_t block_size = needed > ARENA_BLOCK_SIZE ? needed : ARENA_BLOCK_SIZE;
    struct arena_block *block = mem_alloc(arena->mem, block_size);
    *block = (struct arena_block){.size = block_size, .used = ARENA_HEADER};
    if (needed > ARENA_BLOCK_SIZE / 2 && arena->blocks != NULL) {
        /* A large allocation must not hide the ordinary block that is still being filled. */
        block->next = arena->blocks->next;
        arena->blocks->next = block;
    } else {
        block->next = arena->blocks;
        arena->blocks = block;
    }
    return block;
}

void *arena_alloc(struct arena *arena, size_t size)
{
    size = (size + ARENA_ALIGN - 1) & ~(ARENA_ALIGN - 1);
    struct arena_block *block = arena->blocks;
    if (block == NULL || block->size - block->used < size)
        block = arena_grow(arena, size);
    uint8_t *at = (uint8_t *)block + block->used;
    block->used += size;
    arena->used += size;
    return at;
}

void *arena_zero(struct arena *arena, size_t size)
{
    return memset(arena_alloc(arena, size), 0, size);
}

struct bytes arena_copy(struct arena *arena, struct bytes bytes)
{
    return bytes_copy(arena_alloc(arena, bytes.size), bytes);
}

char *arena_string(struct arena *arena, struct bytes bytes)
{
    char *string = arena_zero(arena, bytes.size + 1);
    bytes_copy(string, bytes);
    return string;
}

void *arena_more(struct arena *arena, void *items, size_t count, size_t size)
{
    if (count == 0)
        return arena_alloc(arena, 4 * size);
    bool full = count >= 4 && (count & (count - 1)) == 0;
    return full ? memcpy(arena_alloc(arena, 2 * count * size), items, count * size) : items;
}
