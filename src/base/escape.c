/* Bytes as text: hexadecimal digits and percent-encoding. */
#include "base/base.h"

void text_hex_bytes(struct text *text, struct bytes bytes)
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < bytes.size; i++) {
        const char pair[2] = {digits[bytes.data[i] >> 4], digits[bytes.data[i] & 15]};
        text_bytes(text, bytes_of(pair, sizeof pair));
    }
}

char *arena_hex(struct arena *arena, struct bytes bytes)
{
    struct text text = text_of(arena_alloc(arena, 2 * bytes.size + 1), 2 * bytes.size + 1);
    text_hex_bytes(&text, bytes);
    return text.data;
}

void read_hex(struct reader *r, uint8_t *ret_bytes, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        int high = hex_value(read_u8(r));
        int low = hex_value(read_u8(r));
        r->failed |= high < 0 || low < 0;
        ret_bytes[i] = r->failed ? 0 : (uint8_t)(high * 16 + low);
    }
}

static bool is_plain(uint8_t c, const char *plain)
{
    if ((c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z'))
        return true;
    if (c < ' ' || c > '~')
        return false;
    if (plain[0] == '^')
        return strchr(plain + 1, c) == NULL;
    return strchr(plain, c) != NULL;
}

static struct bytes percent_encode(uint8_t c, const char *plain, uint8_t storage[static 3])
{
    static const uint8_t digits[] = "0123456789ABCDEF";
    storage[0] = c;
    if (is_plain(c, plain))
        return bytes_of(storage, 1);
    storage[0] = '%';
    storage[1] = digits[c >> 4];
    storage[2] = digits[c & 15];
    return bytes_of(storage, 3);
}

void text_percent_encode(struct text *text, struct bytes bytes, const char *plain)
{
    uint8_t storage[3];
    for (size_t i = 0; i < bytes.size; i++)
        text_bytes(text, percent_encode(bytes.data[i], plain, storage));
}

void buffer_percent_encode(struct buffer *buffer, struct bytes bytes, const char *plain)
{
    uint8_t storage[3];
    for (size_t i = 0; i < bytes.size; i++)
        buffer_append(buffer, percent_encode(bytes.data[i], plain, storage));
}

bool buffer_percent_decode(struct buffer *buffer, struct bytes text, bool query)
{
    bool valid = true;
    while (text.size > 0) {
        uint8_t c = bytes_take(&text, 1).data[0];
        if (c == '+' && query) {
            c = ' ';
        } else if (c == '%') {
            struct reader digits = reader_of(text);
            read_hex(&digits, &c, 1);
            valid &= !digits.failed;
            if (digits.failed)
                c = '%';
            else
                text = read_rest(&digits);
        }
        buffer_u8(buffer, c);
    }
    return valid;
}

void text_quote(struct text *text, struct bytes name, size_t limit)
{
    size_t start = text->size;
    text_add(text, "\"");
    while (name.size > 0 && text->size - start <= limit) {
        uint8_t c = bytes_take(&name, 1).data[0];
        text_print(text, is_plain(c, "^\"\\") ? "%c" : "\\x%02x", c);
    }
    text_add(text, name.size > 0 ? "\"..." : "\"");
}
