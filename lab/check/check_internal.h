/* Helpers that both checkers use. They contain no model, so the checkers stay independent. */
#ifndef SYNOD_CHECK_CHECK_INTERNAL_H
#define SYNOD_CHECK_CHECK_INTERNAL_H

#include "check/check.h"

/* Formats a string for display, escaping control characters and truncating long strings. */
void check_describe_string(const struct history *history, uint32_t string, struct text *text);
/* True if the history has no successful read, or no successful write. */
bool check_is_vacuous(const struct history *history);

#endif
