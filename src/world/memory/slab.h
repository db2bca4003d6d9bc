/*
 * Slab allocator: small blocks, in pages that hold blocks of one size each.
 *
 * Blocks have no header, because every free passes the size (mem.h). A million keys are two million
 * blocks, and malloc would add 8 bytes and its rounding to each. What a block costs depends on its
 * size:
 * - Up to SLAB_FINE: its size, rounded up to SLAB_STEP.
 * - Up to SLAB_SHARED: its share of a page that holds as many of it as fit. That is a little more
 *   than with malloc, which never returns such blocks to the system.
 * - Up to SLAB_MAX: that share would waste up to 25%, so the size is rounded to SLAB_WIDE_STEP and
 *   the unused end of the page is released. Larger blocks are not served here.
 *
 * Not thread-safe.
 */
#ifndef SYNOD_WORLD_MEMORY_SLAB_H
#define SYNOD_WORLD_MEMORY_SLAB_H

#include "base/base.h"

#define SLAB_STEP ((size_t)16)
#define SLAB_FINE ((size_t)1024)
#define SLAB_PAGE ((size_t)64 * 1024)
#define SLAB_SHARED ((size_t)4096)
#define SLAB_WIDE_STEP ((size_t)128)
#define SLAB_MAX (SLAB_PAGE / 4 - SLAB_STEP)
#define SLAB_CLASSES                                                                               \
    (SLAB_FINE / SLAB_STEP + SLAB_PAGE / SLAB_FINE + (SLAB_PAGE / 4 - SLAB_SHARED) / SLAB_WIDE_STEP)

struct slabs {
    struct list partial[SLAB_CLASSES]; /* pages with a free block, by size of their blocks */
    struct list warm;                  /* empty pages that still have their memory */
    size_t warm_count;
    struct cold_pages *cold; /* empty pages without memory */
    size_t regions;          /* mapped, never unmapped */
    size_t slack;            /* bytes of free blocks in pages that are not empty */
    bool keep;               /* all empty pages stay warm */
};

void slabs_init(struct slabs *slabs);
static inline bool slabs_take(size_t size)
{
    return size > 0 && size <= SLAB_MAX;
}
/* slabs_take(size) holds. NULL: the system gives no more memory. 16-byte aligned. */
void *slabs_alloc(struct slabs *slabs, size_t size);
/* `size` is the size that was asked for. */
void slabs_free(struct slabs *slabs, void *at, size_t size);
/* Whether the block's page is sparse, and the next block of its size would come from another one.
 * Moving every such block once leaves pages that are at least 15/16 full, and one more for each
 * size. */
bool slabs_should_move(const struct slabs *slabs, const void *at, size_t size);
/* Returns about this much memory of empty pages to the system, if more than usual are kept. */
void slabs_trim(struct slabs *slabs, size_t bytes);

#endif
