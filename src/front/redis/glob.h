/* Redis's glob-style patterns: `*`, `?`, `[a-c]`, `[^a]`, and `\` to escape any of these. fnmatch
 * is unsuitable: names may contain any byte, and the time must be bounded because clients choose
 * both the pattern and the name. */
#ifndef SYNOD_FRONT_REDIS_GLOB_H
#define SYNOD_FRONT_REDIS_GLOB_H

#include "base/base.h"

/* 8 steps for each byte of the longest name. A match that needs more steps fails. */
#define GLOB_STEPS_MAX 8192u

/* Every name that matches begins with this. */
struct bytes glob_prefix(struct bytes pattern);
bool glob_matches(struct bytes pattern, struct bytes name);

#endif
