/* Redis's patterns: `*`, `?`, `[a-c]`, `[^a]`, and `\` before any of these. Not fnmatch, because
 * names may hold any byte and because clients choose both sides: the time is bounded. */
#ifndef SYNOD_FRONT_REDIS_GLOB_H
#define SYNOD_FRONT_REDIS_GLOB_H

#include "base/base.h"

/* Eight for each byte of the longest name. What needs more steps does not match. */
#define GLOB_STEPS_MAX 8192u

bool glob_matches(struct bytes pattern, struct bytes name);

#endif
