/* What every unit test includes: cmocka, behind the headers that it needs and does not include. */
#ifndef SYNOD_TEST_TEST_H
#define SYNOD_TEST_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

/* cmocka 2 deprecates assertions that have no replacement in cmocka 1. The spelling is cmocka's. */
#define CMOCKA_DISABLE_DEPRECTATION_WARNINGS
#define CMOCKA_DISABLE_DEPRECATION_WARNINGS
#include <cmocka.h>
#undef stop /* a macro of cmocka 2, and a function in several tests */

/* The seed of random campaigns: SYNOD_TEST_SEED, or 1. Only nightly runs draw new ones. */
uint64_t test_seed(void);

#endif
