/* Repeated compactions of a history that spans many chunks. */
#include "store/support_store.h"

#include <stdio.h>

#define KEYS 5000

static void overwrite_all(struct store *store)
{
    for (int i = 0; i < KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%d", i);
        store_begin(store);
        store_put(store, &(struct put){.key = bytes_text(key), .value = bytes_text("v")});
        (void)store_commit(store);
    }
}

static void a_compaction_frees_the_versions_that_an_earlier_one_kept(void **state)
{
    (void)state;
    struct mem mem;
    struct kv kv;
    uint64_t sizes[3];
    test_mem_init(&mem);
    struct store *store = store_new(&mem);
    for (int round = 0; round < 3; round++) {
        overwrite_all(store);
        assert_int_equal(store_compact(store, store_revision(store)), REFUSAL_NONE);
        while (store_work(store, 100))
            continue;
        sizes[round] = store_size(store);
    }
    assert_in_range(sizes[2], 1, sizes[1] + sizes[1] / 100);
    assert_int_equal(store_keys(store), KEYS);
    assert_true(store_get(store, bytes_text("k0"), NULL, &kv));
    assert_int_equal(kv.version, 3);
    store_free(store);
    assert_int_equal(mem.used, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_compaction_frees_the_versions_that_an_earlier_one_kept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
