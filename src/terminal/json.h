/* Output for --json: the writer of base/json.h on a FILE, with the conventions of the commands.
 *
 * Bytes that are valid UTF-8 are written as a string under their key. Other bytes are written in
 * base64 under KEY_base64, or as {"base64": ...} in an array, so that every value survives exactly.
 * IDs are hexadecimal strings, because many JSON readers round 64-bit numbers. Revisions and counts
 * are numbers. */
#ifndef SYNOD_TERMINAL_JSON_H
#define SYNOD_TERMINAL_JSON_H

#include "base/base.h"
#include "base/json.h"

#include <stdio.h>

struct json json_of(FILE *out);
/* NULL is written as an empty string, and text that is not UTF-8 as "?". */
void json_text(struct json *json, const char *key, const char *value);
void json_texts(struct json *json, const char *key, char *const *values, size_t count);
void json_bytes(struct json *json, const char *key, struct bytes value);
/* Six significant digits. Infinity and NaN, which JSON lacks, are written as 0. */
void json_double(struct json *json, const char *key, double value);
void json_id(struct json *json, const char *key, uint64_t value);
/* Ends the line after the outermost value. */
void json_line(struct json *json);
/* Begin and end an object that is one line of standard output. */
struct json json_begin(void);
void json_end(struct json *json);

#endif
