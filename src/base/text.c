/* Bounded text output, and the validation of UTF-8. No function writes past the array. */
#include "base/text.h"

#include "base/json.h"
#include "base/status.h"

#include <stdio.h>

struct text text_of(char *data, size_t capacity)
{
    ensure(capacity > 0);
    data[0] = '\0';
    return (struct text){.data = data, .capacity = capacity};
}

void text_bytes(struct text *text, struct bytes more)
{
    struct bytes taken = bytes_take(&more, text->capacity - 1 - text->size);
    text->truncated |= more.size > 0;
    text->size += bytes_copy(text->data + text->size, taken).size;
    text->data[text->size] = '\0';
}

void text_cut(struct text *text, size_t size)
{
    ensure(size <= text->size);
    text->size = size;
    text->data[size] = '\0';
    text->truncated = false;
}

void text_add(struct text *text, const char *more)
{
    text_bytes(text, bytes_text(more));
}

void text_vprint(struct text *text, const char *format, va_list values)
{
    size_t space = text->capacity - text->size;
    int size = vsnprintf(text->data + text->size, space, format, values);
    text->truncated |= (size_t)size >= space;
    text->size += size < 0 ? 0 : min_u64((size_t)size, space - 1);
    text->data[text->size] = '\0';
}

void text_print(struct text *text, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    text_vprint(text, format, values);
    va_end(values);
}

bool text_fail(struct text *text, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    text_vprint(text, format, values);
    va_end(values);
    return false;
}

static void text_number(struct text *text, uint64_t value, unsigned radix)
{
    char digits[20];
    size_t at = sizeof digits;
    do {
        digits[--at] = "0123456789abcdef"[value % radix];
        value /= radix;
    } while (value > 0);
    text_bytes(text, bytes_of(digits + at, sizeof digits - at));
}

void text_u64(struct text *text, uint64_t value)
{
    text_number(text, value, 10);
}

void text_i64(struct text *text, int64_t value)
{
    if (value < 0)
        text_add(text, "-");
    text_number(text, value < 0 ? 0 - (uint64_t)value : (uint64_t)value, 10);
}

void text_hex(struct text *text, uint64_t value)
{
    text_number(text, value, 16);
}

size_t utf8_size(struct bytes bytes)
{
    static const uint32_t least[5] = {0, 0, 0x80, 0x800, 0x10000};
    uint8_t first = bytes.data[0];
    size_t size = first < 0x80             ? 1
                  : (first & 0xe0) == 0xc0 ? 2
                  : (first & 0xf0) == 0xe0 ? 3
                  : (first & 0xf8) == 0xf0 ? 4
                                           : 0;
    if (size <= 1 || size > bytes.size)
        return size == 1;
    uint32_t point = first & (0xffu >> (size + 1));
    for (size_t i = 1; i < size; i++) {
        if ((bytes.data[i] & 0xc0) != 0x80)
            return 0;
        point = point << 6 | (bytes.data[i] & 0x3f);
    }
    bool surrogate = point >= 0xd800 && point <= 0xdfff;
    return point < least[size] || point > 0x10ffff || surrogate ? 0 : size;
}

static bool write_text(void *out, struct bytes bytes)
{
    text_bytes(out, bytes);
    return !((struct text *)out)->truncated;
}

void text_json(struct text *text, struct bytes value)
{
    json_str(&(struct json){write_text, text, .escaping = JSON_FOR_LOG}, NULL, value);
}
