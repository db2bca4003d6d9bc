/* What every unit test includes: cmocka, behind the headers that it needs and does not include. */
#ifndef SYNOD_TEST_TEST_H
#define SYNOD_TEST_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#endif
