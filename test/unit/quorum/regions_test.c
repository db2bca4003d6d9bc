/* Regions: names lead to their numbers, and distances are the same both ways. */
#include "quorum/quorum.h"
#include "test.h"

static void distances_are_symmetric(void **state)
{
    (void)state;
    for (uint32_t a = 0; a < REGIONS; a++) {
        assert_int_equal(region_find(region_names[a]), a);
        assert_int_equal(region_round_trip_ms(a, a), 0);
        for (uint32_t b = 0; b < a; b++) {
            assert_int_equal(region_round_trip_ms(a, b), region_round_trip_ms(b, a));
            assert_in_range(region_round_trip_ms(a, b), 10, 350);
        }
    }
    assert_int_equal(region_find("atlantis"), REGIONS);
    assert_int_equal(region_round_trip_ms(region_find("dublin"), region_find("virginia")), 74);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(distances_are_symmetric)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
