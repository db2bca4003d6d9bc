/* Builds a string in the caller's array, for log lines, JSON and metrics in modules that have no
 * stdio. The result is always NUL-terminated. Output that does not fit is cut off and sets
 * `truncated`, so a caller checks once, at the end. */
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
/* Keeps only the first `size` characters, and clears `truncated`. */
void text_cut(struct text *text, size_t size);
void text_add(struct text *text, const char *more);
void text_bytes(struct text *text, struct bytes more);
/* Formats like printf. The other functions are faster, so prefer them on hot paths. */
void text_print(struct text *text, const char *format, ...) PRINTF_LIKE(2);
void text_vprint(struct text *text, const char *format, va_list values);
/* The same, and returns false: `return text_fail(error, "%s is missing", name);` */
bool text_fail(struct text *text, const char *format, ...) PRINTF_LIKE(2);
void text_u64(struct text *text, uint64_t value);
void text_i64(struct text *text, int64_t value);
/* Lower-case hexadecimal without padding. */
void text_hex(struct text *text, uint64_t value);
/* Two lower-case hexadecimal digits for each byte. */
void text_hex_bytes(struct text *text, struct bytes bytes);
/* Percent-encodes like buffer_percent_encode. */
void text_percent_encode(struct text *text, struct bytes bytes, const char *plain);
/* Appends `name` in quotes, with \xNN for each byte that is not plain ASCII. After about `limit`
 * characters, "..." stands for the rest. */
void text_quote(struct text *text, struct bytes name, size_t limit);
/* Appends a JSON string for a log line (JSON_FOR_LOG in json.h). Invalid UTF-8 becomes U+FFFD. */
void text_json(struct text *text, struct bytes value);
/* The size of the first UTF-8 character, or 0 if it is invalid. `bytes` must not be empty. */
size_t utf8_size(struct bytes bytes);

/* Durations are in nanoseconds. */

#define MILLISECOND UINT64_C(1000000)
#define SECOND (1000 * MILLISECOND)
#define TIME_NEVER UINT64_MAX

/* Parses Go's notation, plus days of 24 hours: "300ms", "-1.5h", "1d2h". Returns false if the text
 * is not a duration, or overflows. */
bool duration_parse(const char *text, int64_t *ret_ns);
/* Is it a duration that duration_parse rejects only for its length? DURATION_LIMIT says so. */
bool duration_overflows(const char *text);
#define DURATION_LIMIT "must be at most 292 years (106751d)"

#endif
