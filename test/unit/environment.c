/* The environment variables of all unit test programs. */
#include "test.h"

#include <stdlib.h>

uint64_t test_seed(void)
{
    const char *text = getenv("SYNOD_TEST_SEED");
    return text != NULL ? strtoull(text, NULL, 10) : 1;
}

/* SYNOD_TEST_CASE selects test functions by name, with the wildcards * and ?. */
__attribute__((constructor)) static void select_cases(void)
{
    const char *pattern = getenv("SYNOD_TEST_CASE");
    if (pattern != NULL)
        cmocka_set_test_filter(pattern);
}
