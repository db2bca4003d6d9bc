/* Unsigned 64-bit integers in JSON, for a parser such as Jansson whose integers are signed. */
#ifndef SYNOD_BASE_LONG_INTEGER_H
#define SYNOD_BASE_LONG_INTEGER_H

#include "base/mem.h"

/* Returns a copy of the document in which each unsigned integer that might exceed INT64_MAX is a
 * string: a zero byte, then the digits. */
struct bytes quote_long_integers(struct arena *arena, struct bytes json);
/* Parses such a string. Returns false if it is not one, or exceeds UINT64_MAX. */
bool unquote_long_integer(struct bytes string, uint64_t *ret_number);

#endif
