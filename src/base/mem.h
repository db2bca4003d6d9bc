/* Mem: the budgeted allocator that is handed to modules that may not call malloc.
 *
 * Frees name the size, so that `used` is exact and an allocator may be an arena. Running out is a
 * panic: admission control refuses work long before (the store's quota, the window's bytes). */
#ifndef SYNOD_BASE_MEM_H
#define SYNOD_BASE_MEM_H

#include "base/bytes.h"

struct mem {
    /* Like realloc: size 0 frees and returns NULL; NULL means that memory ran out. */
    void *(*resize)(struct mem *mem, void *at, size_t size_old, size_t size_new);
    size_t used;        /* bytes asked for and not yet freed */
    struct mem *parent; /* of one that was made by mem_within */
};

/* An account of its own for a part of what `parent` gives. */
struct mem mem_within(struct mem *parent);

/* Never NULL. The memory is not cleared. */
void *mem_alloc(struct mem *mem, size_t size);
/* The same, cleared to zero. */
void *mem_zero(struct mem *mem, size_t size);
/* Never NULL for size_new > 0; contents up to the smaller size are kept. */
void *mem_resize(struct mem *mem, void *at, size_t size_old, size_t size_new);
/* An array of items of `size` bytes with room for `needed`: if it has less, it is at least doubled.
 */
void *mem_grow(struct mem *mem, void *items, uint32_t *capacity, size_t needed, size_t size);
/* `at` may be NULL. `size` is the size that was asked for. */
void mem_free(struct mem *mem, void *at, size_t size);

/* Arena: bump allocation for what lives as long as one request, one step, one apply.
 *
 * One block is kept over a reset, so a busy loop allocates nothing. */

struct arena_block;

struct arena {
    struct mem *mem;
    struct arena_block *blocks; /* newest first */
    size_t used;                /* bytes handed out since the last reset */
};

void arena_init(struct arena *arena, struct mem *mem);
/* Frees every block. The arena may be used again. */
void arena_release(struct arena *arena);
/* Forgets every allocation; keeps one ordinary block for the next round. */
void arena_reset(struct arena *arena);
/* 16-byte aligned, not cleared, never NULL; size 0 gives a valid address. */
void *arena_alloc(struct arena *arena, size_t size);
void *arena_zero(struct arena *arena, size_t size);
/* For a list that grows one by one, from NULL on: returns it with room behind its `count` items. */
void *arena_more(struct arena *arena, void *items, size_t count, size_t size);
/* A copy of the bytes that lives in the arena. */
struct bytes arena_copy(struct arena *arena, struct bytes bytes);
/* The same as a C string. */
char *arena_string(struct arena *arena, struct bytes bytes);

#endif
