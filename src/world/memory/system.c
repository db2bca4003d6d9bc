/*
 * The process's allocator. Small blocks, such as keys and their versions, come from slabs. The rest
 * comes from malloc, tuned for a small resident size:
 * - One malloc arena for the core, one for library threads, and one for each connection thread.
 *   More arenas only hold freed memory that other threads cannot use.
 * - A fixed mmap threshold. By default glibc raises it whenever a large block is freed, and large
 *   blocks then lie between small ones and pin the heap. Above 1 MiB (growing vectors, snapshot
 *   pages), blocks use mmap and mremap unless the heap has room for them.
 * - Free memory at the top of the heap returns to the system beyond a few MiB. So do freed blocks
 *   of several pages in the middle of the heap, such as the buffers of slow clients (blocks.h).
 */
#include "world/real.h"

#include "world/memory/blocks.h"
#include "world/memory/slab.h"
#include "world/packer.h"

#include <malloc.h>
#include <stdlib.h>
#include <sys/prctl.h>

#define MEM_ARENAS 2
#define MEM_TRIM_THRESHOLD (8 * 1024 * 1024)

/* Sanitizers track only malloc's blocks, so their builds use no slabs and no cache. */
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

/* musl has no such settings: it has one arena, and unmaps what is free. */
static void tune_malloc(uint32_t threads)
{
#ifdef M_ARENA_MAX
    mallopt(M_ARENA_MAX, (int)(MEM_ARENAS + threads));
    mallopt(M_MMAP_THRESHOLD, (int)BLOCKS_MMAP_THRESHOLD);
    mallopt(M_TRIM_THRESHOLD, MEM_TRIM_THRESHOLD);
#else
    (void)threads;
#endif
}

static bool is_block(size_t size)
{
    return MEM_SLABS && size > SLAB_MAX;
}

static inline void *resize(bool with_slabs, void *at, size_t size_old, size_t size_new)
{
    if (at != NULL && is_block(size_old) && is_block(size_new))
        return blocks_resize(at, size_old, size_new);
    if (size_new > 0 && !with_slabs && !is_block(size_old) && !is_block(size_new))
        return realloc(at, size_new);
    void *moved = NULL;
    if (size_new > 0) {
        if (is_block(size_new))
            moved = blocks_alloc(size_new);
        else
            moved = with_slabs ? slabs_alloc(&slabs, size_new) : malloc(size_new);
        if (at == NULL || moved == NULL)
            return moved;
        memcpy(moved, at, min_u64(size_old, size_new));
    }
    if (at != NULL && is_block(size_old))
        blocks_free(at);
    else if (at != NULL && with_slabs && slabs_take(size_old))
        slabs_free(&slabs, at, size_old);
    else
        free(at);
    return moved;
}

/* While empty pages are kept: how far the blocks of malloc are below their peak. */
static size_t below_peak;

/* Empty pages cannot hold the blocks of malloc, so they are released as those grow. */
static void make_way(size_t size_old, size_t size_new)
{
    size_t wanted = slabs_take(size_new) ? 0 : size_new;
    below_peak = min_u64(below_peak + (slabs_take(size_old) ? 0 : size_old), BLOCKS_CACHE_BYTES);
    if (wanted > below_peak)
        slabs_trim(&slabs, wanted - below_peak);
    below_peak -= min_u64(wanted, below_peak);
}

void mem_system_keep(bool keep)
{
    slabs.keep = keep;
    slabs_trim(&slabs, SIZE_MAX);
}

/* Not inlined, so that the usual cases of mem_system_resize save no registers. */
__attribute__((noinline)) static void *resize_any(void *at, size_t size_old, size_t size_new)
{
    if (slabs.keep)
        make_way(size_old, size_new);
    return resize(MEM_SLABS, at, size_old, size_new);
}

static void *mem_system_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    if (MEM_SLABS && at == NULL && slabs_take(size_new))
        return slabs_alloc(&slabs, size_new);
    if (MEM_SLABS && at != NULL && size_new == 0 && slabs_take(size_old)) {
        slabs_free(&slabs, at, size_old);
        return NULL;
    }
    return resize_any(at, size_old, size_new);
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

void mem_system_disable_huge_pages(void)
{
    (void)prctl(PR_SET_THP_DISABLE, 1UL, 0UL, 0UL, 0UL);
}

/* Under a sanitizer every small block moves, so that a stale pointer is found. */
static bool system_should_move(struct packer *packer, const void *at, size_t size)
{
    (void)packer;
    return slabs_take(size) && (!MEM_SLABS || slabs_should_move(&slabs, at, size));
}

static size_t system_slack(struct packer *packer)
{
    (void)packer;
    return slabs.slack;
}

struct packer *mem_system_packer(void)
{
    static struct packer packer = {system_should_move, system_slack};
    return &packer;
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
