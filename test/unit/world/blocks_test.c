/* The cache of large blocks. It is called directly, because sanitizer builds bypass it. */
#include "test.h"
#include "world/memory/blocks.h"
#include "world/memory/slab.h"

#include <pthread.h>
#include <string.h>

/* This runs first, while few bytes have been in use at once. */
static void a_small_process_caches_little(void **state)
{
    (void)state;
    blocks_free(memset(blocks_alloc(200000), 7, 200000));
    blocks_free(blocks_alloc(300000));
    uint8_t *again = blocks_alloc(200000);
    assert_int_not_equal(again[100000], 7);
    blocks_free(again);
}

static void a_freed_block_keeps_its_pages_for_a_similar_size(void **state)
{
    (void)state;
    blocks_free(memset(blocks_alloc(500000), 7, 500000));
    void *smaller = memset(blocks_alloc(400000), 1, 400000);
    void *larger = memset(blocks_alloc(600000), 1, 600000);
    uint8_t *similar = blocks_alloc(480000);
    assert_int_equal(similar[250000], 7);
    blocks_free(smaller);
    blocks_free(larger);
    blocks_free(similar);
}

static void small_steps_rarely_move_a_block(void **state)
{
    (void)state;
    size_t size = 20000;
    size_t moves = 0;
    uint8_t *at = memset(blocks_alloc(size), 7, size);
    for (int step = 0; step < 20000; step++) {
        size_t next = step < 10000 ? size + 64 : size - 64;
        uintptr_t before = (uintptr_t)at;
        at = blocks_resize(at, size, next);
        moves += (uintptr_t)at != before;
        size = next;
    }
    assert_in_range(moves, 2, 500);
    assert_int_equal(at[size - 1], 7);
    blocks_free(at);
}

static void a_growing_block_uses_all_its_spare_room(void **state)
{
    (void)state;
    void *at = blocks_alloc(800000);
    blocks_free(blocks_alloc(950000));
    at = blocks_resize(at, 800000, 830000);
    assert_ptr_equal(blocks_resize(at, 830000, 830064), at);
    blocks_free(at);
}

/* Overfills the cache with its smallest blocks. Returns NULL if another thread wrote to one. */
static void *churn(void *mark)
{
    enum {
        COUNT = BLOCKS_CACHE_BYTES / SLAB_MAX + 100
    };
    void **all[COUNT];
    bool intact = true;
    for (int round = 0; round < 5; round++) {
        for (size_t i = 0; i < COUNT; i++) {
            all[i] = blocks_alloc(SLAB_MAX + 1);
            *all[i] = mark;
        }
        for (size_t i = 0; i < COUNT; i++) {
            intact &= *all[i] == mark;
            blocks_free(all[i]);
        }
    }
    return intact ? mark : NULL;
}

static void threads_never_get_the_same_block(void **state)
{
    (void)state;
    pthread_t threads[3];
    char marks[3];
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, churn, &marks[i]), 0);
    for (size_t i = 0; i < 3; i++) {
        void *result = NULL;
        assert_int_equal(pthread_join(threads[i], &result), 0);
        assert_non_null(result);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_small_process_caches_little),
        cmocka_unit_test(a_freed_block_keeps_its_pages_for_a_similar_size),
        cmocka_unit_test(small_steps_rarely_move_a_block),
        cmocka_unit_test(a_growing_block_uses_all_its_spare_room),
        cmocka_unit_test(threads_never_get_the_same_block),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
