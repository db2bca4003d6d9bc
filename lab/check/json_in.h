/*
 * A pull parser for one line of JSON. It builds no tree: the caller asks for the object, name or
 * number that it expects next, and the parser fails if something else is there.
 *
 * Invariant: the first failure and its reason are kept. Every later call returns zero or empty at
 * once, so the caller can check for failure once, at the end.
 */
#ifndef SYNOD_CHECK_JSON_IN_H
#define SYNOD_CHECK_JSON_IN_H

#include "base/base.h"

struct json_in {
    const uint8_t *at;
    const uint8_t *end;
    struct buffer *scratch; /* holds an unescaped string, until the next one is read */
    struct text *error;
    bool failed;
};

/* Marks the parse as failed. Only the first reason is kept. */
void json_in_fail(struct json_in *in, const char *why);
/* The same, with the name of a field in it: `"name" why`. */
void json_in_fail_field(struct json_in *in, const char *name, const char *why);
/* The next non-whitespace character, without consuming it; 0 at the end. */
uint8_t json_in_peek(struct json_in *in);
/* Consumes this character, or fails. */
void json_in_expect(struct json_in *in, char character);
/* Consumes this character if it is next. */
bool json_in_accept(struct json_in *in, char character);
/* The condition of a loop over an object or array; `*first` must start as true. Consumes the comma
 * between items. Returns false after consuming `close`, or after a failure. */
bool json_in_more(struct json_in *in, char close, bool *first);
/* Read a string. The second also accepts its hexadecimal form: {"hex":"00ff"}. */
struct bytes json_in_string(struct json_in *in);
struct bytes json_in_string_or_hex(struct json_in *in);
/* The name of a field and its colon. */
struct bytes json_in_name(struct json_in *in);
/* Whole numbers only: no fraction, no exponent. */
int64_t json_in_i64(struct json_in *in);
uint64_t json_in_u64(struct json_in *in);
bool json_in_bool(struct json_in *in);
bool json_in_accept_null(struct json_in *in);

#endif
