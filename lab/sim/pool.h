/*
 * Memory pools, which are freed all at once. Each simulated process has one, so a crash frees its
 * memory without running its code. The run has one too, so a run that ends in a panic leaks
 * nothing.
 *
 * Invariant: releasing a pool frees everything that was allocated from it. Its blocks go to a free
 * list of the real process, for the next seed to reuse. No behaviour of a run depends on memory
 * addresses.
 */
#ifndef SYNOD_SIM_POOL_H
#define SYNOD_SIM_POOL_H

#include "base/base.h"

#define POOL_CLASSES 11 /* 16 bytes to 16 KiB */

struct pool_free {
    struct pool_free *next;
};

struct pool_image;

struct pool {
    struct mem mem; /* the allocator interface */
    struct list blocks;
    uint8_t *at; /* the rest of the newest block */
    uint8_t *end;
    struct pool_free *free[POOL_CLASSES];
    struct pool_image *image; /* NULL: none */
};

void pool_init(struct pool *pool);
/* Frees all allocations, and the image. The pool can be used again. */
void pool_release(struct pool *pool);
/* Takes an image of all allocations, which replaces any earlier one. */
void pool_save(struct pool *pool);
/* Consumes the image: the pool has its allocations again, with their addresses and contents. */
void pool_revert(struct pool *pool);

#endif
