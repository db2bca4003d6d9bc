/* The tables of the busiest names, the prefix rule, and token buckets. */
#include "front/server/rates.h"
#include "front_etcd/support_replica.h"
#include "test.h"

static struct load load;

static struct load_row *add(uint64_t name, uint64_t writes)
{
    struct bytes bytes = bytes_of(&name, sizeof name);
    struct load_row *row =
        load_row(&load.clients, fake_mem(), hash_bytes(0, bytes), bytes, BYTES_EMPTY);
    row->slices[0][LOAD_WRITES] += writes;
    return row;
}

static int release(void **state)
{
    (void)state;
    load_release(&load, fake_mem());
    load = (struct load){0};
    return 0;
}

static void prefixes_group_similar_keys(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"/registry/pods/default/web", "/registry/pods/"},
        {"/registry/apiextensions.k8s.io/crds/a", "/registry/apiextensions.k8s.io/"},
        {"app/key", "app/"},
        {"/app/key", "/app/"},
        {"app/users/17", "app/users/"},
        {"app/17/state", "app/"},
        {"app/a:b:c", "app/"},
        {"a:b:c", "a:b:"},
        {"user:17:name", "user:"},
        {"flood123", "flood"},
        {"/flood123", "/flood"},
        {"123", "1"},
        {"plain", "plain"},
        {"///", "///"},
        {"/", "/"},
        {"", ""}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        if (!bytes_is(load_prefix(bytes_text(cases[i][0])), cases[i][1]))
            fail_msg("the prefix of %s is not %s", cases[i][0], cases[i][1]);
        struct load_row row = {.reach = load_prefix_reach(bytes_text(cases[i][1]))};
        load_name_set(&row.name, bytes_text(cases[i][1]));
        for (size_t k = 0; k < COUNT_OF(cases); k++) {
            if (load_covers(&row, bytes_text(cases[k][0])))
                assert_string_equal(cases[k][1], cases[i][1]);
        }
    }
    char key[1000];
    memset(key, 'a', sizeof key);
    key[sizeof key - 1] = '/';
    assert_int_equal(load_prefix(bytes_of(key, sizeof key)).size, LOAD_KEY_MAX);
}

/* The newcomer sends 1% of the requests, and every other request has a new name. */
static void a_full_table_keeps_the_busy_and_admits_a_flood(void **state)
{
    (void)state;
    const struct load_row *rows[LOAD_ROWS];
    const struct load_row *steady = add(0, 500);
    for (uint64_t name = 2; name < 10000; name++)
        (void)add(name, 100);
    for (uint64_t name = 10000; name < 210000; name++)
        (void)add(name % 100 == 0 ? 1 : name, 1);
    assert_int_equal(load_busiest(&load.clients, rows), LOAD_ROWS);
    assert_ptr_equal(rows[0], add(1, 0));
    assert_in_range(load_count(rows[0], LOAD_WRITES), 1500, 2000);
    assert_ptr_equal(rows[1], steady);
    assert_int_equal(load_count(steady, LOAD_WRITES), 500);
    struct load_row total = load_total(&load.clients);
    assert_int_equal(load_count(&total, LOAD_WRITES), 500 + 9998 * 100 + 200000);
}

static void counts_cover_the_window_and_then_vanish(void **state)
{
    (void)state;
    const struct load_row *rows[LOAD_ROWS];
    uint64_t now = 7;
    load_start(&load, now);
    for (unsigned i = 0; i < 10; i++) {
        (void)add(1, 600);
        assert_true(load_rotate(&load, now += 600)); /* the timer is late */
    }
    assert_int_equal(load_count(add(1, 0), LOAD_WRITES), load_window_ms(&load, now));
    for (unsigned i = 0; i < LOAD_SLICES - 2; i++)
        assert_true(load_rotate(&load, now += LOAD_SLICE_MS));
    assert_false(load_rotate(&load, now + LOAD_SLICE_MS));
    assert_int_equal(load_busiest(&load.clients, rows), 0);
}

static void a_greedy_client_gets_its_rate_within_a_tenth(void **state)
{
    (void)state;
    for (uint64_t pause_ms = 1; pause_ms <= 100; pause_ms *= 10) {
        struct rate_bucket bucket = {.rate = 500};
        uint64_t admitted = 0;
        for (uint64_t now = 60 * SECOND; now < 63 * SECOND; now += pause_ms * MILLISECOND) {
            for (; rate_wait_ns(&bucket, now) == 0; admitted++)
                rate_take(&bucket, now, 1);
        }
        assert_in_range(admitted, 3 * 450, 3 * 550);
    }
}

static void a_large_request_leaves_a_debt(void **state)
{
    (void)state;
    struct rate_bucket bucket = {.rate = 1000};
    rate_take(&bucket, SECOND, 10000);
    assert_int_equal(rate_wait_ns(&bucket, SECOND), 10 * SECOND - RATE_BURST_NS);
    assert_int_equal(rate_wait_ns(&bucket, 11 * SECOND), 0);
    bucket.rate = 1;
    for (unsigned i = 0; i < 100; i++) { /* the debt does not wrap around */
        rate_take(&bucket, SECOND, UINT32_MAX);
        assert_true(rate_wait_ns(&bucket, SECOND) > 1000000 * SECOND);
    }
    bucket = (struct rate_bucket){0};
    rate_take(&bucket, SECOND, UINT32_MAX);
    assert_int_equal(rate_wait_ns(&bucket, SECOND), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(prefixes_group_similar_keys),
        cmocka_unit_test_teardown(a_full_table_keeps_the_busy_and_admits_a_flood, release),
        cmocka_unit_test_teardown(counts_cover_the_window_and_then_vanish, release),
        cmocka_unit_test(a_greedy_client_gets_its_rate_within_a_tenth),
        cmocka_unit_test(a_large_request_leaves_a_debt),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
