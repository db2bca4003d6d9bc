/* For commands that print. */
#ifndef SYNOD_TEST_FUZZ_QUIET_H
#define SYNOD_TEST_FUZZ_QUIET_H

#include <stdio.h>

/* Discards what goes through stdio. libFuzzer and the sanitizers keep the original streams. */
static inline void discard_output(void)
{
    if (stdout != stderr)
        stdout = stderr = fopen("/dev/null", "we");
}

#endif
