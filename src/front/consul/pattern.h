/* Regular expressions in RE2's syntax, for `matches` in ?filter. A match takes at most one step per
 * instruction and character, and the caller limits the steps. regexec offers neither guarantee. */
#ifndef SYNOD_FRONT_CONSUL_PATTERN_H
#define SYNOD_FRONT_CONSUL_PATTERN_H

#include "base/base.h"

struct pattern;

/* NULL: `*ret_error` says why. */
const struct pattern *pattern_compile(struct arena *arena, struct bytes text,
                                      const char **ret_error);
/* Does any part of `text` match? Subtracts its steps, and gives up when none are left. */
bool pattern_matches(const struct pattern *pattern, struct bytes text, int64_t *steps);

#endif
