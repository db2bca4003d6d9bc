/* JSON request text: finding where an object ends, and reading numbers by protobuf's JSON mapping.
 */
#ifndef SYNOD_FRONT_GRPC_JSON_TEXT_H
#define SYNOD_FRONT_GRPC_JSON_TEXT_H

#include "base/base.h"

#include <jansson.h>

/* Follows the brackets and strings of one object, which may arrive in pieces. Starts zeroed. */
struct json_scanner {
    size_t depth;
    size_t values; /* an upper bound */
    bool in_string;
    bool escaped;
};

/* Returns how much of `input` belongs to the object. It is complete when `depth` is 0 again. The
 * first piece must start with '{'. */
size_t json_scan(struct json_scanner *scanner, struct bytes input);

struct json_integer {
    uint64_t magnitude;
    bool negative; /* never for zero */
};

/* The exact value of a decimal number, which may have a fraction and an exponent. False: it is
 * malformed, not an integer, or needs more than 64 bits. */
bool json_integer_parse(struct bytes text, struct json_integer *ret_integer);

/* Parses a request without rounding or rejecting any number: an integer in any notation becomes a
 * JSON integer, or a string if it exceeds int64. Any other number becomes a real, whose value is
 * meaningless. NULL: `error` says why, and quotes nothing, since the text may hold a password.
 * It stays empty if the text is too large. */
json_t *json_load_request(struct bytes text, struct mem *mem, struct text *error);

#endif
