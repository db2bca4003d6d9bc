/* Backups that compactions overtake: each must read what a backup at its start would have read. */
#include "compress/compress.h"
#include "store/support_store.h"

#define BACKUPS 3U
#define STEPS 1500U
#define KEYS 12U
#define VALUE_SIZE 1500U

struct reading {
    struct store_saver *saver; /* NULL: there is none */
    bool second;
    uint64_t expected[2]; /* the hashes of both walks; 0: not known yet */
    uint64_t found;
};

static uint64_t fold_change(uint64_t hash, const struct store_change *change, bool with_value)
{
    const struct kv *kv = &change->kv;
    hash = hash_fold(hash_fold(hash, (uint64_t)kv->mod_revision), change->sub);
    hash = hash_fold(hash_fold(hash, (uint64_t)kv->version), kv->value.size + change->deletion);
    return hash_bytes(hash_bytes(hash, kv->key), with_value ? kv->value : BYTES_EMPTY);
}

static void walk_at_once(struct store_saver *saver, uint64_t ret_hashes[2])
{
    struct store_change change;
    while (!store_save_ready(saver))
        continue;
    for (int walk = 0; walk < 2; walk++) {
        for (ret_hashes[walk] = 1; store_save_change(saver, &change);)
            ret_hashes[walk] = fold_change(ret_hashes[walk], &change, walk == 1);
        if (walk == 0)
            store_save_again(saver);
    }
    store_save_end(saver);
}

static void begin(struct store *store, struct reading *reading)
{
    *reading = (struct reading){.saver = store_save_backup(store), .found = 1};
    walk_at_once(store_save_backup(store), reading->expected);
}

/* Returns whether the backup has ended. */
static bool advance(struct reading *reading)
{
    struct store_change change;
    assert_true(store_save_ready(reading->saver));
    if (store_save_change(reading->saver, &change)) {
        reading->found = fold_change(reading->found, &change, reading->second);
        return false;
    }
    assert_int_equal(reading->found, reading->expected[reading->second]);
    reading->found = 1;
    if (reading->second)
        return true;
    store_save_again(reading->saver);
    reading->second = true;
    return false;
}

/* The values of a key are similar, so that the old ones become deltas. */
static void write_some(struct store *store, struct prng *prng)
{
    store_begin(store);
    uint32_t first = (uint32_t)prng_below(prng, KEYS);
    for (uint32_t key = first, end = first + 1 + (uint32_t)prng_below(prng, 2); key < end; key++) {
        uint8_t value[VALUE_SIZE];
        struct prng content = prng_seed(key);
        for (size_t i = 0; i < sizeof value; i++)
            value[i] = (uint8_t)prng_below(&content, key % 3 == 0 ? 256 : 4);
        store_u64(value, prng_below(prng, UINT32_MAX));
        if (prng_below(prng, 10) == 0)
            (void)store_delete(store, &(struct key_range){.key = model_key(key)});
        else
            store_put(store,
                      &(struct put){.key = model_key(key), .value = bytes_of(value, sizeof value)});
    }
    store_commit(store);
}

static void step_reading(struct store *store, struct reading *reading, struct prng *prng,
                         unsigned *finished)
{
    if (reading->saver == NULL) {
        begin(store, reading);
        return;
    }
    bool whole = advance(reading);
    *finished += whole;
    if (whole || prng_below(prng, 300) == 0) {
        store_save_end(reading->saver);
        reading->saver = NULL;
    }
}

static void step_store(struct store *store, struct prng *prng)
{
    uint64_t percent = prng_below(prng, 100);
    if (percent < 45)
        write_some(store, prng);
    else if (percent < 65)
        (void)store_compress(store, UINT64_C(4) * VALUE_SIZE);
    else if (percent < 68)
        (void)store_compact(store, store_revision(store) - (int64_t)prng_below(prng, 10));
    else if (percent < 75)
        (void)store_overtake_backups(store);
    else
        (void)store_work(store, 1 + (uint32_t)prng_below(prng, 40));
}

static void an_overtaken_backup_reads_the_state_of_its_start(void **state)
{
    (void)state;
    unsigned finished = 0;
    uint64_t most_kept = 0;
    for (uint64_t seed = 0; seed < 30; seed++) {
        struct mem mem;
        struct prng prng = prng_seed(test_seed() * 1000 + seed);
        struct reading readings[BACKUPS] = {0};
        test_mem_init(&mem);
        struct store *store = store_new(&mem);
        store_use_compressor(store, &(struct store_compressor){.algorithm = compressor_system()});
        store_enable_compression(store);
        for (unsigned i = 0; i < STEPS; i++) {
            if (prng_below(&prng, 2) == 0)
                step_store(store, &prng);
            else
                step_reading(store, &readings[prng_below(&prng, 1 + seed % BACKUPS)], &prng,
                             &finished);
            most_kept = max_u64(most_kept, store_kept_size(store));
        }
        if (seed % 2 == 0) {
            store_cancel_backups(store);
            assert_int_equal(store_kept_size(store), 0);
        }
        store_free(store);
        for (unsigned i = 0; i < BACKUPS; i++) {
            if (readings[i].saver != NULL)
                store_save_end(readings[i].saver);
        }
        assert_int_equal(mem.used, 0);
    }
    assert_true(finished > 100 && most_kept > UINT64_C(4) * VALUE_SIZE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_overtaken_backup_reads_the_state_of_its_start),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
