/* A hash in slices is that of one revision, whatever is written and compacted meanwhile. */
#include "store/support_hash.h"
#include "store/support_store.h"

#define KEYS 8 /* few, so that a hash stops in the middle of their histories */

struct busy {
    struct mem mem;
    struct prng prng;
    struct store *store;
};

/* A put, a deletion, a compaction or a slice of its work. */
static void go_on(struct busy *b)
{
    uint64_t kind = prng_below(&b->prng, 20);
    char key = (char)('a' + prng_below(&b->prng, KEYS));
    int64_t compacted = store_compacted(b->store);
    uint64_t since = (uint64_t)(store_revision(b->store) - compacted);
    if (kind == 0 && since > 40) {
        int64_t revision = compacted + 1 + (int64_t)prng_below(&b->prng, since);
        assert_int_equal(store_compact(b->store, revision), REFUSAL_NONE);
        return;
    }
    if (kind < 4) {
        store_work(b->store, 10); /* just enough to keep up */
        return;
    }
    store_begin(b->store);
    if (kind < 8)
        store_delete(b->store, &(struct key_range){.key = bytes_of(&key, 1)});
    else
        store_put(b->store, &(struct put){.key = bytes_of(&key, 1), .value = bytes_text("value")});
    store_commit(b->store);
}

/* The hash of a random revision, made while every few slices something happens. True if no
 * compaction came. */
static bool hash_while_busy(struct busy *b, int64_t revision)
{
    struct store_hasher hasher;
    int64_t compacted = store_compacted(b->store);
    uint32_t before = hash_at_once(b->store, revision);
    enum refusal refusal = store_hash_begin(b->store, revision, &hasher);
    const struct store_hasher first = hasher;
    for (uint32_t slices = 0; refusal == REFUSAL_NONE && !hasher.done; slices++) {
        if (slices % 4 == 3)
            go_on(b);
        refusal = store_hash_next(b->store, &hasher, 1);
    }
    if (refusal != REFUSAL_NONE) {
        assert_int_equal(refusal, REFUSAL_COMPACTED);
        assert_true(revision > 0 && revision < store_compacted(b->store));
    } else if (hasher.compacted == first.compacted) {
        assert_int_equal(hasher.crc, before);
    } else if (hasher.compacted == store_compacted(b->store)) {
        assert_int_equal(hasher.crc, hash_at_once(b->store, hasher.revision));
    }
    if (store_compacted(b->store) != compacted)
        return false;
    assert_int_equal(hasher.crc, before);
    return true;
}

static void a_hash_in_slices_is_that_of_one_revision(void **state)
{
    (void)state;
    struct busy b = {.prng = prng_seed(1)};
    uint32_t undisturbed = 0;
    test_mem_init(&b.mem);
    b.store = store_new(&b.mem);
    for (uint32_t round = 0; round < 400; round++) {
        for (int i = 0; i < 20; i++)
            go_on(&b);
        int64_t compacted = store_compacted(b.store);
        uint64_t since = (uint64_t)(store_revision(b.store) - compacted) + 1;
        int64_t revision = round % 2 == 0 ? 0 : compacted + (int64_t)prng_below(&b.prng, since);
        undisturbed += hash_while_busy(&b, revision);
    }
    assert_in_range(undisturbed, 100, 390);
    store_free(b.store);
    assert_int_equal(b.mem.used, 0);
}

static void a_revision_keeps_its_hash_for_ten_compactions(void **state)
{
    (void)state;
    struct busy b = {.prng = prng_seed(2)};
    struct store_hasher hasher;
    int64_t revisions[11];
    uint32_t hashes[11];
    test_mem_init(&b.mem);
    b.store = store_new(&b.mem);
    for (int round = 0; round < 11; round++) {
        for (int i = 0; i < 30; i++) /* too few for a compaction of its own */
            go_on(&b);
        revisions[round] = store_revision(b.store);
        hashes[round] = hash_at_once(b.store, 0);
        assert_int_equal(store_compact(b.store, revisions[round]), REFUSAL_NONE);
        do
            assert_int_equal(hash_at_once(b.store, revisions[round]), hashes[round]);
        while (store_work(b.store, 1));
    }
    for (int round = 1; round < 11; round++)
        assert_int_equal(hash_at_once(b.store, revisions[round]), hashes[round]);
    assert_int_equal(store_hash_begin(b.store, revisions[0], &hasher), REFUSAL_COMPACTED);
    assert_int_equal(store_hash_begin(b.store, revisions[10] + 1, &hasher),
                     REFUSAL_FUTURE_REVISION);
    store_free(b.store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_hash_in_slices_is_that_of_one_revision),
        cmocka_unit_test(a_revision_keeps_its_hash_for_ten_compactions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
