/* Small blocks come from slabs, which is what a member's keys and versions are made of; the rest
 * from malloc, tuned:
 *   - One arena for the core, one for whatever library threads exist, and one for each thread that
 *     carries connections. More arenas only hold freed memory that nobody else may use.
 *   - A fixed threshold for mmap. By default glibc raises it whenever a large block is freed, and
 *     then large blocks end up between the small ones and pin the heap. Above a megabyte (vectors
 *     that grow, snapshot pages) blocks come and go by mmap, grow by mremap and leave no hole;
 *     below it (batches of commands) they are reused without a page fault.
 *   - Free memory at the top of the heap goes back to the system beyond a few megabytes; so does
 *     that between blocks in use, of whatever had a few pages (what waited for clients that did
 *     not read, above all). */
#include "world/real.h"

#include "world/memory/pages.h"
#include "world/memory/slab.h"

#include <malloc.h>
#include <stdatomic.h>
#include <stdlib.h>

#define MEM_ARENAS 2
#define MEM_MMAP_THRESHOLD (1024 * 1024)
#define MEM_TRIM_THRESHOLD (8 * 1024 * 1024) /* a snapshot transfer reuses this much */
/* Blocks from this size on, up to those that are mapped, are accounted for: so much of what they
 * took stays for others when it was freed. */
#define BLOCK_MIN (SLAB_MAX + 1)
#define BLOCKS_KEPT ((size_t)16 * 1024 * 1024)

/* Sanitizers watch what malloc gives, block by block. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define MEM_SLABS false
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
#define MEM_SLABS false
#endif
#endif
#ifndef MEM_SLABS
#define MEM_SLABS true
#endif

static struct slabs slabs;

/* --- Blocks of malloc -------------------------------------------------------------------------*/

/* Of all threads. What is resident is the most that was in use, less what was given back: nobody
 * says where malloc puts the next block, but the sum is right. */
static _Atomic size_t blocks_used;
static _Atomic size_t blocks_resident;

/* musl has no such settings: it has one arena, and unmaps what is free. */
static void tune_malloc(uint32_t threads)
{
#ifdef M_ARENA_MAX
    mallopt(M_ARENA_MAX, (int)(MEM_ARENAS + threads));
    mallopt(M_MMAP_THRESHOLD, MEM_MMAP_THRESHOLD);
    mallopt(M_TRIM_THRESHOLD, MEM_TRIM_THRESHOLD);
#else
    (void)threads;
#endif
}

static bool accounted(size_t size)
{
    return size >= BLOCK_MIN && size < MEM_MMAP_THRESHOLD;
}

static void *block_alloc(size_t size)
{
    if (accounted(size)) {
        size_t used = atomic_fetch_add_explicit(&blocks_used, size, memory_order_relaxed) + size;
        if (used > atomic_load_explicit(&blocks_resident, memory_order_relaxed))
            atomic_store_explicit(&blocks_resident, used, memory_order_relaxed);
    }
    return malloc(size);
}

/* The whole pages inside a block hold nothing of malloc's: without their memory they are as good.
 */
static void block_free(void *at, size_t size)
{
    if (at != NULL && accounted(size)) {
        size_t used = atomic_fetch_sub_explicit(&blocks_used, size, memory_order_relaxed) - size;
        size_t resident = atomic_load_explicit(&blocks_resident, memory_order_relaxed);
        if (resident > used + BLOCKS_KEPT) {
            pages_release(at, size);
            atomic_store_explicit(&blocks_resident, resident - size, memory_order_relaxed);
        }
    }
    free(at);
}

/* --- Slabs for the core thread, blocks for all ------------------------------------------------*/

static inline void *resize(bool with_slabs, void *at, size_t size_old, size_t size_new)
{
    bool slab_old = with_slabs && slabs_take(size_old);
    bool slab_new = with_slabs && slabs_take(size_new);
    if (at != NULL && size_new > 0 && !slab_old && !slab_new) {
        if (!accounted(size_old) && !accounted(size_new))
            return realloc(at, size_new);
        if (accounted(size_old) && accounted(size_new) && size_new < size_old) {
            atomic_fetch_sub_explicit(&blocks_used, size_old - size_new, memory_order_relaxed);
            return realloc(at, size_new); /* it stays where it is */
        }
    }
    void *moved = NULL;
    if (size_new > 0) {
        moved = slab_new ? slabs_alloc(&slabs, size_new) : block_alloc(size_new);
        if (at == NULL || moved == NULL)
            return moved;
        memcpy(moved, at, min_u64(size_old, size_new));
    }
    if (at != NULL && slab_old)
        slabs_free(&slabs, at, size_old);
    else
        block_free(at, size_old);
    return moved;
}

/* While empty pages are kept: how far the blocks of malloc are below their peak. */
static size_t below_peak;

/* Empty pages cannot hold the blocks of malloc, so they are released as those grow. */
static void make_way(size_t size_old, size_t size_new)
{
    size_t wanted = slabs_take(size_new) ? 0 : size_new;
    below_peak = min_u64(below_peak + (slabs_take(size_old) ? 0 : size_old), BLOCKS_KEPT);
    if (wanted > below_peak)
        slabs_trim(&slabs, wanted - below_peak);
    below_peak -= min_u64(wanted, below_peak);
}

void mem_system_keep(bool keep)
{
    slabs.keep = keep;
    slabs_trim(&slabs, SIZE_MAX);
}

static void *mem_system_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    if (slabs.keep)
        make_way(size_old, size_new);
    return resize(MEM_SLABS, at, size_old, size_new);
}

struct mem *mem_system(void)
{
    static struct mem mem = {.resize = mem_system_resize};
    static bool tuned;
    if (!tuned) {
        tuned = true;
        slabs_init(&slabs);
        tune_malloc(0);
    }
    return &mem;
}

static void *mem_thread_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    return resize(false, at, size_old, size_new);
}

struct mem mem_for_threads(uint32_t threads)
{
    tune_malloc(threads);
    return (struct mem){.resize = mem_thread_resize};
}
