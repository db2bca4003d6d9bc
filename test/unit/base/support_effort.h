/* How much the random campaigns among the tests do: all of it in every build and on every day would
 * take hours. SYNOD_TEST_LEVEL is what script/check and script/test set, or a number: so many times
 * the default. */
#ifndef SYNOD_TEST_BASE_SUPPORT_EFFORT_H
#define SYNOD_TEST_BASE_SUPPORT_EFFORT_H

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* `runs` by default, and at least one. A quarter in script/test --full. A tenth in script/test,
 * and in builds with a sanitizer, which take ten times as long. */
static inline uint64_t effort(uint64_t runs)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    bool tenth = true;
#else
    bool tenth = false;
#endif
    const char *level = getenv("SYNOD_TEST_LEVEL");
    if (level != NULL && strcmp(level, "quick") == 0)
        tenth = true;
    else if (level != NULL && strcmp(level, "normal") == 0)
        runs /= 4;
    else if (level != NULL && strcmp(level, "nightly") == 0)
        runs *= 5;
    else if (level != NULL && strtoull(level, NULL, 10) > 0)
        runs *= strtoull(level, NULL, 10);
    if (tenth)
        runs /= 10;
    return runs > 0 ? runs : 1;
}

#endif
