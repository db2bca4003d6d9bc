/* Watches and counts that skip unchanged keys: they equal a plain scan, and their work does not
 * grow with unrelated changes or with the size of their range. */
#include "store/support_store.h"

#include "store/store_internal.h"

#include <stdio.h>

#define KEY_SIZE 16

struct fixture {
    struct mem mem;
    struct arena arena;
    struct store *store;
    struct prng prng;
    char texts[2][KEY_SIZE];
};

static void fixture_init(struct fixture *f, uint64_t seed)
{
    test_mem_init(&f->mem);
    arena_init(&f->arena, &f->mem);
    f->store = test_store_new(&f->mem);
    f->prng = prng_seed(seed);
}

static void fixture_release(struct fixture *f)
{
    tree_check(&f->store->keys);
    store_free(f->store);
    arena_release(&f->arena);
    assert_int_equal(f->mem.used, 0);
}

static struct bytes key_of(char text[KEY_SIZE], uint64_t number)
{
    (void)snprintf(text, KEY_SIZE, "k%07u", (unsigned)number);
    return bytes_text(text);
}

/* Valid until the next call. */
static struct key_range range_of(struct fixture *f, uint64_t first, uint64_t end)
{
    return (struct key_range){key_of(f->texts[0], first), key_of(f->texts[1], end)};
}

/* Writes `count` keys, `step` apart, in one revision. */
static int64_t put_keys(struct fixture *f, uint64_t first, uint64_t count, uint64_t step)
{
    char text[KEY_SIZE];
    store_begin(f->store);
    for (uint64_t i = 0; i < count; i++)
        store_put(f->store, &(struct put){.key = key_of(text, first + i * step)});
    return store_commit(f->store);
}

static void delete_keys(struct fixture *f, uint64_t first, uint64_t end)
{
    const struct key_range range = range_of(f, first, end);
    store_begin(f->store);
    (void)store_delete(f->store, &range);
    (void)store_commit(f->store);
}

static void on_ready(void *owner, struct watcher *watcher)
{
    (void)owner;
    (void)watcher;
}

/* --- Watches ---------------------------------------------------------------------------------- */

struct reading {
    const struct watch_spec *spec;
    struct history_position scan;
    uint64_t events;
    uint64_t steps;
};

static const struct version *scan_next(const struct store *store, struct reading *r)
{
    const struct version *v;
    while ((v = history_next(&store->history, &r->scan)) != NULL) {
        if (key_range_contains(&r->spec->range, key_bytes(v->key)) &&
            !(version_tombstone(v) ? r->spec->no_delete : r->spec->no_put))
            break;
    }
    return v;
}

static void compare_batch(const struct store *store, struct reading *r,
                          const struct watch_batch *batch)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct version *v = scan_next(store, r);
        assert_non_null(v);
        assert_int_equal(batch->events[i].kv.mod_revision, v->mod);
        assert_int_equal(batch->events[i].sub, v->sub);
        assert_bytes_equal(batch->events[i].kv.key, key_bytes(v->key));
    }
    r->events += batch->count;
    r->steps += batch->steps;
}

static void read_in_parts(struct fixture *f, struct watcher *watcher, struct reading *r,
                          int64_t revision)
{
    struct watch_batch batch;
    for (struct watch_position at = {.revision = revision}; !at.done; r->steps += WATCH_SLICE) {
        assert_int_equal(watch_part(f->store, watcher, &at, &f->arena, 65536, &batch),
                         WATCH_EVENTS);
        compare_batch(f->store, r, &batch);
    }
    watch_pass(watcher, revision);
}

/* Reads all events, and compares them with a scan of the history. */
static struct reading read_all(struct fixture *f, struct watch_spec spec, uint32_t revisions_max)
{
    spec.on_ready = on_ready;
    struct reading r = {&spec, .scan = history_seek(&f->store->history, spec.start_revision, 0)};
    struct watcher *watcher = watch_open(f->store, &spec);
    enum watch_state state;
    do {
        struct watch_batch batch;
        state = watch_next(f->store, watcher, &f->arena, 65536, revisions_max, &batch);
        assert_int_not_equal(state, WATCH_COMPACTED);
        assert_true(batch.steps < 32 * WATCH_SLICE + 8 * batch.count);
        compare_batch(f->store, &r, &batch);
        struct reading ahead = r;
        const struct version *next = scan_next(f->store, &ahead);
        assert_true(next == NULL || next->mod > batch.revision);
        if (state == WATCH_LARGE)
            read_in_parts(f, watcher, &r, batch.revision + 1);
        arena_reset(&f->arena);
    } while (state != WATCH_IDLE);
    watch_close(f->store, watcher);
    r.spec = NULL;
    return r;
}

#define RANDOM_KEYS 6000

static void random_change(struct fixture *f)
{
    struct prng *prng = &f->prng;
    uint64_t first = prng_below(prng, RANDOM_KEYS);
    uint64_t choice = prng_below(prng, 1400);
    int64_t uncompacted = store_revision(f->store) - store_compacted(f->store);
    if (choice == 0 && uncompacted > 0)
        assert_int_equal(
            store_compact(f->store, store_revision(f->store) -
                                        (int64_t)prng_below(prng, (uint64_t)uncompacted)),
            REFUSAL_NONE);
    else if (choice < 3)
        (void)put_keys(f, first / 2, prng_below(prng, 5000), 1);
    else if (choice < 40)
        delete_keys(f, first, first + 1 + prng_below(prng, choice < 12 ? 1500 : 30));
    else
        (void)put_keys(f, choice < 200 ? first % 20 : first, 1 + prng_below(prng, 4), 70);
    (void)store_work(f->store, 50);
}

static int64_t random_revision(struct fixture *f)
{
    int64_t now = store_revision(f->store);
    uint64_t kept = (uint64_t)(now - store_compacted(f->store));
    return now - (int64_t)prng_below(&f->prng, 1 + prng_below(&f->prng, max_u64(kept, 1)));
}

static struct key_range random_keys(struct fixture *f)
{
    uint64_t first = prng_below(&f->prng, RANDOM_KEYS);
    uint64_t choice = prng_below(&f->prng, 14);
    struct key_range range = range_of(f, first, first + 1 + prng_below(&f->prng, 1U << choice));
    if (choice < 2)
        range.end = bytes_of("", choice);
    return range;
}

static void watches_get_the_events_of_a_plain_scan(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct fixture f;
        fixture_init(&f, seed);
        uint64_t events = 0;
        for (int step = 0; step < 2500; step++) {
            random_change(&f);
            if (step % 4 != 0)
                continue;
            struct watch_spec spec = {.range = random_keys(&f)};
            spec.start_revision = random_revision(&f);
            spec.no_put = step % 28 == 0;
            spec.no_delete = step % 36 == 0;
            events += read_all(&f, spec, 1 + (uint32_t)prng_below(&f.prng, 100)).events;
        }
        assert_true(events > 10000);
        fixture_release(&f);
    }
}

/* Deleting most keys of a leaf merges it into its left neighbor, which has not changed. */
static void a_change_is_found_after_its_leaf_was_merged(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f, 0);
    (void)put_keys(&f, 0, 256, 1);
    delete_keys(&f, 10, 120);
    int64_t start = put_keys(&f, 1000, 100, 1);
    (void)put_keys(&f, 125, 1, 1);
    assert_int_equal(store_compact(f.store, start), REFUSAL_NONE);
    while (store_work(f.store, 1000))
        continue;
    struct watch_spec spec = {range_of(&f, 0, 256), .start_revision = start};
    assert_int_equal(read_all(&f, spec, 10).events, 1);
    fixture_release(&f);
}

static void a_watch_costs_what_it_delivers(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f, 0);
    int64_t start = put_keys(&f, 0, 100000, 1) + 1;
    for (uint64_t i = 0; i < 200; i++) {
        (void)put_keys(&f, 200000, i % 50 == 0 ? 10000 : 500, 1);
        (void)put_keys(&f, i * 250, 1, 1);
    }
    const struct {
        uint64_t first, end, events;
    } watches[] = {{70000, 70010, 0}, {50000, 100000, 0}, {250, 260, 1}, {0, 100000, 200}};
    for (size_t i = 0; i < COUNT_OF(watches); i++) {
        struct watch_spec spec = {range_of(&f, watches[i].first, watches[i].end),
                                  .start_revision = start};
        struct reading r = read_all(&f, spec, 1000);
        assert_int_equal(r.events, watches[i].events);
        assert_true(r.steps <= 100 + 60 * r.events);
    }
    /* One that wants nearly every change does not collect them for each batch. */
    struct watch_spec spec = {range_of(&f, 200000, 300000), .start_revision = start + 2};
    struct reading r = read_all(&f, spec, 10);
    assert_true(r.steps < r.events);
    fixture_release(&f);
}

/* --- Counts ----------------------------------------------------------------------------------- */

/* Reads a page. Returns whether its count was known within so many steps. */
static bool read_page(struct fixture *f, struct key_range range, int64_t revision,
                      uint32_t steps_max)
{
    const struct range_query query = {.range = range, .revision = revision, .limit = 100};
    struct range_result expected;
    struct range_walk walk;
    assert_int_equal(store_range(f->store, &query, &f->arena, &expected), REFUSAL_NONE);
    assert_int_equal(range_walk_begin(f->store, &query, &walk), REFUSAL_NONE);
    range_walk_count(f->store, &walk, steps_max);
    bool counted = walk.counted;
    struct kv *kvs;
    uint32_t count;
    assert_int_equal(
        range_walk_next(f->store, &walk, &f->arena, UINT32_MAX, UINT64_MAX, &kvs, &count),
        REFUSAL_NONE);
    assert_true(walk.done);
    assert_int_equal(walk.count, expected.count);
    assert_int_equal(walk.more, expected.more);
    range_walk_remember(f->store, &walk);
    arena_reset(&f->arena);
    return counted;
}

static void pages_have_the_count_of_a_plain_walk(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f, 5);
    for (int list = 0; list < 300; list++) {
        int64_t revision = random_revision(&f);
        uint64_t end = RANDOM_KEYS - prng_below(&f.prng, 2) * 1000;
        for (int page = 0; page < 6; page++) {
            random_change(&f);
            if (revision >= store_compacted(f.store))
                (void)read_page(&f, range_of(&f, prng_below(&f.prng, RANDOM_KEYS), end), revision,
                                (uint32_t)prng_below(&f.prng, 3000));
        }
    }
    fixture_release(&f);
}

static void the_pages_of_a_list_are_counted_once(void **state)
{
    (void)state;
    struct fixture f;
    fixture_init(&f, 0);
    int64_t revision = put_keys(&f, 0, 10000, 1);
    (void)put_keys(&f, 20000, 10000, 1);
    assert_true(read_page(&f, range_of(&f, 0, 9000), revision, 1400)); /* the range is unchanged */
    delete_keys(&f, 0, 10000);
    assert_false(read_page(&f, range_of(&f, 0, 10000), revision, 1400));
    for (uint64_t first = 300; first < 10000; first += 300) /* every third page */
        assert_true(read_page(&f, range_of(&f, first, 10000), revision, 1400));
    assert_false(read_page(&f, range_of(&f, 0, 9000), revision + 1, 1400));
    fixture_release(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(watches_get_the_events_of_a_plain_scan),
        cmocka_unit_test(a_change_is_found_after_its_leaf_was_merged),
        cmocka_unit_test(a_watch_costs_what_it_delivers),
        cmocka_unit_test(pages_have_the_count_of_a_plain_walk),
        cmocka_unit_test(the_pages_of_a_list_are_counted_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
