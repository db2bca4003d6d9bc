/* The bench's values: repeatable, within their buffer, and as compressible as real pods. Pods from
 * a real cluster shrink 2.5 to 3.3 times alone with zstd level 1, and 17 to 73 times as deltas. */

#include "cli/bench/values.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <zstd.h>

#define SIZE 10000
#define SAMPLES 500

static uint8_t value[SIZE + VALUES_SLACK];
static uint8_t other[SIZE + VALUES_SLACK];

/* Of `value`, with the first `prefix` bytes of `other` as the reference. */
static size_t compressed_size(size_t prefix)
{
    static uint8_t packed[2 * SIZE];
    ZSTD_CCtx *context = ZSTD_createCCtx();
    ZSTD_CCtx_setParameter(context, ZSTD_c_compressionLevel, 1);
    ZSTD_CCtx_refPrefix(context, other, prefix);
    size_t size = ZSTD_compress2(context, packed, sizeof packed, value, SIZE);
    ZSTD_freeCCtx(context);
    assert_false(ZSTD_isError(size));
    return size;
}

static void pods_compress_like_real_ones(void **state)
{
    (void)state;
    size_t alone = 0;
    size_t delta = 0;
    size_t foreign = 0;
    for (uint64_t key = 0; key < SAMPLES; key++) {
        values_pod(1, key, 1000000 + key, value, SIZE);
        alone += compressed_size(0);
        values_pod(1, key, 2500000 + key, other, SIZE);
        delta += compressed_size(SIZE);
        values_pod(1, key + 1, 1000001 + key, other, SIZE);
        foreign += compressed_size(SIZE);
    }
    size_t total = (size_t)SAMPLES * SIZE;
    printf("alone %.2f, against the next version %.1f, against another pod %.2f\n",
           (double)total / (double)alone, (double)total / (double)delta,
           (double)total / (double)foreign);
    assert_in_range(100 * total / alone, 275, 305);
    assert_in_range(total / delta, 20, 40);
    assert_in_range(10 * total / foreign, 45, 70);
}

static void a_pod_depends_only_on_seed_key_and_revision(void **state)
{
    (void)state;
    memset(value, 0, sizeof value);
    memset(other, 255, sizeof other);
    values_pod(1, 2, 3, value, SIZE);
    values_pod(1, 2, 3, other, SIZE);
    assert_memory_equal(value, other, SIZE);
    values_pod(2, 2, 3, other, SIZE);
    assert_memory_not_equal(value, other, 64);
    values_pod(1, 3, 3, other, SIZE);
    assert_memory_not_equal(value, other, 64);
    values_pod(1, 2, 4, other, SIZE);
    assert_memory_not_equal(value, other, 64);
}

static void every_size_is_filled_and_stays_within_the_slack(void **state)
{
    (void)state;
    for (size_t size = 0; size <= 1 << 20; size += 1 + size / 50) {
        uint8_t *buffers[2];
        for (int i = 0; i < 2; i++) {
            struct prng prng = prng_seed(size);
            buffers[i] = malloc(size + VALUES_SLACK + 1);
            assert_non_null(buffers[i]);
            memset(buffers[i], i, size + VALUES_SLACK + 1);
            if (size % 4 == 1)
                values_random(&prng, buffers[i], size);
            else
                values_pod(7, size, UINT64_MAX - size, buffers[i], size);
            assert_int_equal(buffers[i][size + VALUES_SLACK], i);
        }
        assert_memory_equal(buffers[0], buffers[1], size);
        free(buffers[0]);
        free(buffers[1]);
    }
}

static void random_values_share_nothing(void **state)
{
    (void)state;
    struct prng prng = prng_seed(1);
    values_random(&prng, other, SIZE);
    values_random(&prng, value, SIZE);
    assert_true(compressed_size(SIZE) >= SIZE);
}

/* Printed, not asserted: the time depends on the machine and the build. */
static void print_cost(void)
{
    clock_t began = clock();
    for (uint64_t key = 0; key < 10000; key++)
        values_pod(1, key, key, value, SIZE);
    printf("%.1f us per pod\n", (double)(clock() - began) * 100 / CLOCKS_PER_SEC);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pods_compress_like_real_ones),
        cmocka_unit_test(a_pod_depends_only_on_seed_key_and_revision),
        cmocka_unit_test(every_size_is_filled_and_stays_within_the_slack),
        cmocka_unit_test(random_values_share_nothing),
    };
    print_cost();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
