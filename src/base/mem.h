/* The allocator interface for modules that may not call malloc.
 *
 * The caller passes the size when freeing, so `used` is exact and an allocator needs no headers.
 * Running out of memory is a panic: admission control, such as the store's quota and the engine's
 * window, refuses work long before. */
#ifndef SYNOD_BASE_MEM_H
#define SYNOD_BASE_MEM_H

#include "base/bytes.h"

struct mem {
    /* Like realloc: size 0 frees and returns NULL; NULL means that memory ran out. */
    void *(*resize)(struct mem *mem, void *at, size_t size_old, size_t size_new);
    size_t used;        /* bytes asked for and not yet freed */
    struct mem *parent; /* set by mem_within */
};

/* An allocator that allocates from `parent`, and counts its own usage separately. */
struct mem mem_within(struct mem *parent);

/* Never NULL. The memory is not cleared. */
void *mem_alloc(struct mem *mem, size_t size);
/* The same, cleared to zero. */
void *mem_zero(struct mem *mem, size_t size);
/* Never NULL for size_new > 0; contents up to the smaller size are kept. */
void *mem_resize(struct mem *mem, void *at, size_t size_old, size_t size_new);
/* Grows an array of `size`-byte items to hold `needed` items. The capacity at least doubles. */
void *mem_grow(struct mem *mem, void *items, uint32_t *capacity, size_t needed, size_t size);
/* `at` may be NULL. `size` is the size that was asked for. */
void mem_free(struct mem *mem, void *at, size_t size);

/* An arena is a bump allocator for data that is freed all at once, such as that of one request or
 * one command. A reset keeps one block, so a busy loop allocates nothing. */

struct arena_block;

struct arena {
    struct mem *mem;
    struct arena_block *blocks; /* newest first */
    size_t used;                /* bytes handed out since the last reset */
};

void arena_init(struct arena *arena, struct mem *mem);
/* Frees every block. The arena may be used again. */
void arena_release(struct arena *arena);
/* Frees every allocation, but keeps one block of the default size for reuse. */
void arena_reset(struct arena *arena);
/* 16-byte aligned, not cleared, never NULL; size 0 gives a valid address. */
void *arena_alloc(struct arena *arena, size_t size);
void *arena_zero(struct arena *arena, size_t size);
/* For an array that starts as NULL and grows one item at a time: returns it, possibly moved, with
 * space for one more than `count` items. */
void *arena_more(struct arena *arena, void *items, size_t count, size_t size);
/* A copy of the bytes that lives in the arena. */
struct bytes arena_copy(struct arena *arena, struct bytes bytes);
/* The same as a C string. */
char *arena_string(struct arena *arena, struct bytes bytes);
/* The same with two lower-case hexadecimal digits for each byte. */
char *arena_hex(struct arena *arena, struct bytes bytes);

#endif
