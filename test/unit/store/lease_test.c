/* The cost of leases. */
#include "base/support_alike.h"
#include "store/support_store.h"

#include <time.h>

/* Processor time for many leases: grants, then ends. */
static double lease_seconds(bool alike)
{
    struct mem mem;
    enum {
        LEASES = 40000
    };
    test_mem_init(&mem);
    struct store *store = store_new(&mem);
    clock_t began = clock();
    store_begin(store);
    for (uint64_t i = 0, id = 0; i < LEASES; i++) {
        id = alike ? alike_after(id) : id + 1;
        assert_int_equal(store_lease_grant(store, (int64_t)id, 5), REFUSAL_NONE);
    }
    for (uint64_t i = 0, id = 0; i < LEASES; i++) {
        id = alike ? alike_after(id) : id + 1;
        assert_int_equal(store_lease_revoke(store, (int64_t)id), REFUSAL_NONE);
    }
    store_commit(store);
    double seconds = (double)(clock() - began) / CLOCKS_PER_SEC;
    store_free(store);
    assert_int_equal(mem.used, 0);
    return seconds;
}

static void leases_cost_the_same_whatever_ids_clients_choose(void **state)
{
    (void)state;
    double usual = lease_seconds(false);
    double chosen = lease_seconds(true);
    print_message("%.3f s instead of %.3f s\n", chosen, usual);
    assert_true(chosen < 10 * usual + 0.1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leases_cost_the_same_whatever_ids_clients_choose),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
