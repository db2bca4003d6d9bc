/* Rewrites large unsigned integers in a JSON document as marked strings, so that a parser with
 * signed integers accepts them, and reads such strings back. */
#include "base/long_integer.h"

#define LONG_DIGITS 19u /* the fewest that can exceed INT64_MAX */

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool in_number(uint8_t c)
{
    return is_digit(c) || c == '+' || c == '-' || c == '.' || c == 'e' || c == 'E';
}

struct bytes quote_long_integers(struct arena *arena, struct bytes json)
{
    struct writer w = writer_of(arena_alloc(arena, 2 * json.size), 2 * json.size);
    bool quoted = false;
    while (json.size > 0) {
        size_t size = 0;
        size_t digits = 0;
        while (!quoted && size < json.size && in_number(json.data[size]))
            digits += is_digit(json.data[size++]);
        bool is_long = digits == size && size >= LONG_DIGITS;
        if (size == 0) {
            size = quoted && json.data[0] == '\\' ? 2 : 1;
            quoted ^= json.data[0] == '"';
        }
        write_bytes(&w, bytes_text(is_long ? "\"\\u0000" : ""));
        write_bytes(&w, bytes_take(&json, size));
        write_bytes(&w, bytes_text(is_long ? "\"" : ""));
    }
    return writer_bytes(&w);
}

bool unquote_long_integer(struct bytes string, uint64_t *ret_number)
{
    struct reader r = reader_of(string);
    bool marked = read_u8(&r) == 0;
    *ret_number = read_digits(&r, 10, UINT64_MAX);
    return marked && reader_done(&r);
}
