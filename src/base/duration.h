/* Durations are in nanoseconds. */
#ifndef SYNOD_BASE_DURATION_H
#define SYNOD_BASE_DURATION_H

#include <stdbool.h>
#include <stdint.h>

#define MILLISECOND UINT64_C(1000000)
#define SECOND (1000 * MILLISECOND)

/* Reads Go's notation: "300ms", "-1.5h", "2h45m". False: it is none, or too long. */
bool duration_parse(const char *text, int64_t *ret_ns);

#endif
