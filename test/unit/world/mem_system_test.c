/* The allocator of the real program: exact accounts, and no bloat under many small allocations. */
#include "base/support_skip.h"
#include "test.h"
#include "world/memory/blocks.h"
#include "world/real.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void used_counts_what_was_asked_for(void **state)
{
    (void)state;
    struct mem *mem = mem_system();
    assert_ptr_equal(mem, mem_system());
    assert_int_equal(mem->used, 0);
    uint8_t *at = mem_alloc(mem, 100);
    memset(at, 7, 100);
    at = mem_resize(mem, at, 100, 5000);
    assert_int_equal(at[99], 7);
    assert_int_equal(mem->used, 5000);
    uint8_t *zeros = mem_zero(mem, 64);
    for (int i = 0; i < 64; i++)
        assert_int_equal(zeros[i], 0);
    mem_free(mem, at, 5000);
    mem_free(mem, zeros, 64);
    mem_free(mem, NULL, 0);
    assert_int_equal(mem->used, 0);
}

static size_t resident(void)
{
    unsigned long total = 0;
    unsigned long pages = 0;
    FILE *file = fopen("/proc/self/statm", "r");
    assert_non_null(file);
    assert_int_equal(fscanf(file, "%lu %lu", &total, &pages), 2);
    fclose(file);
    return (size_t)pages * (size_t)sysconf(_SC_PAGESIZE);
}

static void skip_with_sanitizers(void)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    skip_because("a sanitizer replaces the allocator");
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer)
    skip_because("a sanitizer replaces the allocator");
#endif
#endif
}

/* Without brk, glibc extends the heap by separate mappings, and each keeps a remainder resident. */
static void skip_if_the_heap_cannot_grow(void)
{
#if defined(__GLIBC__)
    const intptr_t size = (intptr_t)256 * 1024 * 1024;
    if ((intptr_t)sbrk(size) == -1)
        skip_because("brk cannot grow the heap by 256 MiB, as under qemu-user");
    assert_true((intptr_t)sbrk(-size) != -1);
#endif
}

/* What waited for clients that did not read, with something between that stays. */
static void freed_blocks_go_back_to_the_system_from_between_others(struct mem *mem)
{
    enum {
        COUNT = 1000,
        SIZE = 150000,
        SIZE_BETWEEN = 2000
    };
    void *all[COUNT];
    void *between[COUNT];
    size_t before = resident();
    for (size_t i = 0; i < COUNT; i++) {
        all[i] = mem_alloc(mem, SIZE / 2);
        memset(all[i], 1, SIZE / 2);
        all[i] = mem_resize(mem, all[i], SIZE / 2, SIZE);
        memset(all[i], 2, SIZE);
        between[i] = malloc(SIZE_BETWEEN);
    }
    assert_true(resident() > (size_t)COUNT * SIZE);
    for (size_t i = 0; i < COUNT; i++)
        mem_free(mem, all[i], SIZE);
    assert_true(resident() < before + (size_t)32 * 1024 * 1024);
    for (size_t i = 0; i < COUNT; i++)
        free(between[i]);
}

/* Buffers are replaced one by one with others of another size. The memory in use changes little at
 * each step, but the new buffers do not fill the gaps that the old ones leave. */
static void resized_blocks_leave_no_resident_gaps(struct mem *mem, size_t first, size_t second)
{
    enum {
        COUNT = 500,
        SIZE_BETWEEN = 20000
    };
    void *all[COUNT];
    void *between[COUNT];
    size_t before = resident();
    for (size_t i = 0; i < COUNT; i++) {
        all[i] = memset(mem_alloc(mem, first), 1, first);
        between[i] = malloc(SIZE_BETWEEN);
    }
    for (size_t i = 0; i < COUNT; i++)
        all[i] = memset(mem_resize(mem, all[i], first, second), 2, second);
    for (size_t i = 0; i < COUNT; i++)
        mem_free(mem, all[i], second);
    size_t partial_pages = (size_t)COUNT * 4 * (size_t)sysconf(_SC_PAGESIZE);
    assert_in_range(resident(), 0, before + BLOCKS_CACHE_BYTES + partial_pages);
    for (size_t i = 0; i < COUNT; i++)
        free(between[i]);
}

static void what_was_freed_goes_back_to_the_system(void **state)
{
    (void)state;
    skip_with_sanitizers();
    skip_if_the_heap_cannot_grow();
    freed_blocks_go_back_to_the_system_from_between_others(mem_system());
    struct mem mem = mem_for_threads(1);
    freed_blocks_go_back_to_the_system_from_between_others(&mem);
    resized_blocks_leave_no_resident_gaps(&mem, 200000, 250000);
    resized_blocks_leave_no_resident_gaps(mem_system(), 250000, 130000);
}

/* Kubernetes' objects, of which one in a hundred outlives the others. */
static void values_of_some_kilobytes_go_back_to_the_system(void **state)
{
    (void)state;
    skip_with_sanitizers();
    enum {
        COUNT = 12000,
        SIZE_LEAST = 1100
    };
    static void *all[COUNT];
    struct mem *mem = mem_system();
    for (size_t i = 0; i < COUNT; i++)
        all[i] = memset(mem_alloc(mem, SIZE_LEAST + i), 1, SIZE_LEAST + i);
    size_t used = mem->used;
    size_t full = resident();
    for (size_t i = 0; i < COUNT; i++)
        if (i % 100 != 99)
            mem_free(mem, all[i], SIZE_LEAST + i);
    assert_true(resident() + used / 4 * 3 < full);
    for (size_t i = 99; i < COUNT; i += 100)
        mem_free(mem, all[i], SIZE_LEAST + i);
}

static void values_that_fit_a_slab_page_badly_cost_little_more_than_their_size(void **state)
{
    (void)state;
    skip_with_sanitizers();
    if (sysconf(_SC_PAGESIZE) > 4096)
        skip_because("system pages are larger than the unused end of a slab page");
    enum {
        COUNT = 5000,
        SIZE = 13200
    };
    static void *all[COUNT];
    struct mem *mem = mem_system();
    size_t before = resident();
    for (size_t i = 0; i < COUNT; i++)
        all[i] = memset(mem_alloc(mem, SIZE), 1, SIZE);
    assert_true(resident() < before + (size_t)COUNT * SIZE / 10 * 11);
    for (size_t i = 0; i < COUNT; i++)
        mem_free(mem, all[i], SIZE);
}

static void a_million_small_allocations_cost_little_more_than_their_size(void **state)
{
    (void)state;
    skip_with_sanitizers();
    enum {
        COUNT = 1000000,
        SIZE = 72
    };
    struct mem *mem = mem_system();
    void **all = mem_zero(mem, COUNT * sizeof *all);
    memset(all, 1, COUNT * sizeof *all);
    size_t before = resident();
    for (size_t i = 0; i < COUNT; i++) {
        all[i] = mem_alloc(mem, SIZE);
        memset(all[i], 1, SIZE);
    }
    size_t full = resident();
    assert_true(full - before < (size_t)COUNT * SIZE * 5 / 4);
    for (size_t i = 0; i < COUNT; i++)
        mem_free(mem, all[i], SIZE);
    /* What was given back serves other sizes. */
    enum {
        COUNT_LARGER = COUNT / 4,
        SIZE_LARGER = SIZE * 3
    };
    for (size_t i = 0; i < COUNT_LARGER; i++) {
        all[i] = mem_alloc(mem, SIZE_LARGER);
        memset(all[i], 1, SIZE_LARGER);
    }
    assert_true(resident() <= full + 1024 * 1024);
    for (size_t i = 0; i < COUNT_LARGER; i++)
        mem_free(mem, all[i], SIZE_LARGER);
    mem_free(mem, all, COUNT * sizeof *all);
    assert_int_equal(mem->used, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(used_counts_what_was_asked_for),
        cmocka_unit_test(what_was_freed_goes_back_to_the_system),
        cmocka_unit_test(a_million_small_allocations_cost_little_more_than_their_size),
        cmocka_unit_test(values_of_some_kilobytes_go_back_to_the_system),
        cmocka_unit_test(values_that_fit_a_slab_page_badly_cost_little_more_than_their_size),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
