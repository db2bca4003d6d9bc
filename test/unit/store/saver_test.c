/* Compaction while a snapshot or a backup walks the history. */
#include "store/support_store.h"

/* Revisions 2 to 1001 overwrite ten keys with 1000 bytes each; the first half is compacted. */
static struct store *store_half_compacted(struct mem *mem)
{
    static const uint8_t value[1000];
    struct store *store = store_new(mem);
    for (uint32_t i = 0; i < 1000; i++) {
        store_begin(store);
        store_put(store,
                  &(struct put){.key = model_key(i % 10), .value = bytes_of(value, sizeof value)});
        store_commit(store);
    }
    assert_int_equal(store_compact(store, 500), REFUSAL_NONE);
    return store;
}

static void a_compaction_runs_behind_a_saver_and_never_ahead_of_it(void **state)
{
    (void)state;
    struct mem mem;
    struct buffer saved[2];
    test_mem_init(&mem);
    for (int compacts = 0; compacts < 2; compacts++) {
        struct store *store = store_half_compacted(&mem);
        struct store_saver *saver = store_save(store);
        buffer_init(&saved[compacts], &mem, (size_t)1 << 24);
        while (store_save_next(saver, &saved[compacts]))
            while (compacts && store_work(store, 7))
                continue;
        assert_int_equal(store_compacting(store), !compacts);
        store_save_end(saver);
        store_free(store);
    }
    assert_bytes_equal(buffer_bytes(&saved[0]), buffer_bytes(&saved[1]));
    buffer_release(&saved[0]);
    buffer_release(&saved[1]);
    assert_int_equal(mem.used, 0);
}

static void only_the_second_walk_of_a_backup_lets_a_compaction_run(void **state)
{
    (void)state;
    struct mem mem;
    struct store_change change;
    test_mem_init(&mem);
    struct store *store = store_half_compacted(&mem);
    struct store_saver *backup = store_save_backup(store);
    assert_true(store_save_ready(backup));
    for (int walk = 0; walk < 2; walk++) {
        uint32_t count = 0;
        for (; store_save_change(backup, &change); count++)
            store_work(store, 100);
        assert_int_equal(count, 1000);
        assert_int_equal(store_compacting(store), walk == 0);
        if (walk == 0)
            store_save_again(backup);
    }
    assert_int_equal(store_overtake_backups(store), 0);
    store_save_end(backup);
    store_free(store);
    assert_int_equal(mem.used, 0);
}

static void a_saver_writes_nothing_until_a_running_compaction_has_ended(void **state)
{
    (void)state;
    struct mem mem;
    struct buffer saved;
    test_mem_init(&mem);
    buffer_init(&saved, &mem, (size_t)1 << 24);
    struct store *store = store_new(&mem);
    for (uint32_t i = 0; i < 20000; i++) { /* more than a saver compacts in one step */
        store_begin(store);
        store_put(store, &(struct put){.key = model_key(i % 10)});
        store_commit(store);
    }
    assert_int_equal(store_compact(store, store_revision(store)), REFUSAL_NONE);
    store_skip_compaction_hash(store);
    assert_true(store_work(store, 1));
    struct store_saver *saver = store_save(store);
    while (store_compacting(store)) {
        assert_int_equal(saved.size, 0);
        bool more = store_save_next(saver, &saved);
        assert_int_equal(more, store_compacting(store));
    }
    assert_true(saved.size > 0);
    store_save_end(saver);
    store_free(store);
    buffer_release(&saved);
    assert_int_equal(mem.used, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_compaction_runs_behind_a_saver_and_never_ahead_of_it),
        cmocka_unit_test(only_the_second_walk_of_a_backup_lets_a_compaction_run),
        cmocka_unit_test(a_saver_writes_nothing_until_a_running_compaction_has_ended),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
