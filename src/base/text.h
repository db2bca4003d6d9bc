/* Text: a bounded writer of characters over a caller's array, for lines, JSON and metrics in
 * modules that have no stdio. The result is always terminated; what does not fit latches
 * `truncated`. */
#ifndef SYNOD_BASE_TEXT_H
#define SYNOD_BASE_TEXT_H

#include "base/bytes.h"

#include <inttypes.h>
#include <stdarg.h>

struct text {
    char *data;
    size_t size;
    size_t capacity; /* of the array, terminator included; at least 1 */
    bool truncated;
};

struct text text_of(char *data, size_t capacity);
/* Forgets all behind the first `size` characters. */
void text_cut(struct text *text, size_t size);
void text_add(struct text *text, const char *more);
void text_bytes(struct text *text, struct bytes more);
/* As printf: for what people read. The others are faster. */
void text_print(struct text *text, const char *format, ...) PRINTF_LIKE(2);
void text_vprint(struct text *text, const char *format, va_list values);
/* The same, and returns false: `return text_fail(error, "%s is missing", name);` */
bool text_fail(struct text *text, const char *format, ...) PRINTF_LIKE(2);
void text_u64(struct text *text, uint64_t value);
void text_i64(struct text *text, int64_t value);
/* Lower-case hexadecimal without padding. */
void text_hex(struct text *text, uint64_t value);
/* As a string of JSON; bytes that are not UTF-8 become U+FFFD. */
void text_json(struct text *text, struct bytes value);
/* Size of the UTF-8 sequence with which the bytes (not empty) begin; 0 if there is none. */
size_t utf8_size(struct bytes bytes);

/* Durations are in nanoseconds. */

#define MILLISECOND UINT64_C(1000000)
#define SECOND (1000 * MILLISECOND)
#define TIME_NEVER UINT64_MAX

/* Reads Go's notation, and days of 24 hours: "300ms", "-1.5h", "1d2h". False: it is none, or too
 * long. */
bool duration_parse(const char *text, int64_t *ret_ns);

#endif
