/* Freeing a store and a keyspace in slices, and the watchers of a vacated store. */
#include "store/store.h"
#include "store/support_store.h"

#define KEYS 6000U /* three levels of the tree */
#define SLICE 20000U

static struct bytes key_of(uint64_t number)
{
    static uint8_t room[8];
    store_be64(room, number);
    return bytes_of(room, sizeof room);
}

static void put(struct store *store, uint64_t number, int64_t lease)
{
    store_begin(store);
    store_put(store, &(struct put){.key = key_of(number), .lease = lease});
    (void)store_commit(store);
}

/* Has overwritten, deleted and leased keys, and a compaction that has done `work` slices. */
static struct store *used_store(struct mem *mem, uint32_t work)
{
    struct store *store = store_new(mem);
    struct prng prng = prng_seed(work);
    for (int64_t lease = 1; lease < 50; lease++)
        assert_int_equal(store_lease_grant(store, lease, 60), REFUSAL_NONE);
    for (uint32_t i = 0; i < 3 * KEYS; i++) {
        put(store, prng_below(&prng, KEYS), (int64_t)prng_below(&prng, 50));
        struct key_range range = {.key = key_of(prng_below(&prng, KEYS))};
        store_begin(store);
        (void)store_delete(store, &range);
        (void)store_commit(store);
    }
    assert_int_equal(store_compact(store, store_revision(store) - 100), REFUSAL_NONE);
    for (uint32_t i = 0; i < work; i++)
        (void)store_work(store, 1000);
    return store;
}

static void a_store_is_freed_in_bounded_slices_at_any_stage_of_a_compaction(void **state)
{
    (void)state;
    for (uint32_t work = 0; work < 40; work += 4) {
        struct mem mem;
        test_mem_init(&mem);
        struct store *store = used_store(&mem, work);
        for (bool more = true; more;) {
            uint64_t before = mem.used;
            more = store_discard(store, &(uint64_t){SLICE});
            assert_in_range(before - mem.used, 0, 4 * SLICE);
        }
        assert_in_range(mem.used, 1, 8192);
        store_free(store);
        assert_int_equal(mem.used, 0);
    }
}

static void what_is_partly_freed_can_be_freed_at_once(void **state)
{
    (void)state;
    for (uint64_t budget = 1; budget < 100000000; budget *= 3) {
        struct mem mem;
        test_mem_init(&mem);
        struct store *store = used_store(&mem, 20);
        struct keyspace *keyspace = keyspace_new(&mem);
        for (uint32_t i = 0; i < KEYS; i++)
            keyspace_put(keyspace, key_of(i), BYTES_EMPTY);
        struct keyspace_saver *saver = keyspace_save(keyspace);
        (void)store_discard(store, &(uint64_t){budget});
        (void)keyspace_discard(keyspace, &(uint64_t){budget});
        store_free(store);
        keyspace_free(keyspace);
        keyspace_save_end(saver);
        assert_int_equal(mem.used, 0);
    }
}

static void on_ready(void *owner, struct watcher *watcher)
{
    (void)owner;
    (void)watcher;
}

static void a_watcher_keeps_its_position_in_a_vacated_store(void **state)
{
    (void)state;
    struct mem mem;
    struct arena arena;
    struct watch_batch batch;
    test_mem_init(&mem);
    arena_init(&arena, &mem);
    struct store *old = store_new(&mem);
    struct store *later = store_new(&mem);
    put(old, 1, 0);
    for (int i = 0; i < 3; i++)
        put(later, 1, 0);
    struct watch_spec spec = {.range.key = key_of(1), .on_ready = on_ready};
    struct watcher *watchers[2] = {[1] = watch_open(old, &spec)};
    spec.start_revision = 2;
    watchers[0] = watch_open(old, &spec);
    struct store *vacant = store_vacate(old);
    store_free(old);
    assert_int_equal(store_revision(vacant), 2);
    assert_false(watch_synced(vacant, watchers[1]));
    store_adopt_watchers(later, vacant);
    store_free(vacant);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(watch_next(later, watchers[i], &arena, 1000, 10, &batch), WATCH_EVENTS);
        assert_int_equal(batch.events[0].kv.mod_revision, 2 + i);
        assert_int_equal(batch.count, 3 - i);
        watch_close(later, watchers[i]);
    }
    store_free(later);
    arena_release(&arena);
    assert_int_equal(mem.used, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_store_is_freed_in_bounded_slices_at_any_stage_of_a_compaction),
        cmocka_unit_test(what_is_partly_freed_can_be_freed_at_once),
        cmocka_unit_test(a_watcher_keeps_its_position_in_a_vacated_store),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
