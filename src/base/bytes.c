/* Borrowed byte spans, and bounds-checked readers and writers over them. After its first failure, a
 * cursor ignores all further operations. */
#include "base/bytes.h"

#include <string.h>

struct bytes bytes_text(const char *text)
{
    return bytes_of(text, strlen(text));
}

int bytes_compare(struct bytes a, struct bytes b)
{
    size_t common = a.size < b.size ? a.size : b.size;
    int order = common == 0 ? 0 : memcmp(a.data, b.data, common);
    if (order != 0)
        return order;
    return (a.size > b.size) - (a.size < b.size);
}

bool bytes_equal(struct bytes a, struct bytes b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.data, b.data, a.size) == 0);
}

size_t prefix_end(const uint8_t *key, size_t size, uint8_t *ret_end)
{
    while (size > 0 && key[size - 1] == 0xff)
        size--;
    if (size == 0) {
        ret_end[0] = 0;
        return 1;
    }
    memcpy(ret_end, key, size);
    ret_end[size - 1]++;
    return size;
}

bool bytes_begin(struct bytes bytes, struct bytes prefix)
{
    return bytes.size >= prefix.size && bytes_equal(bytes_of(bytes.data, prefix.size), prefix);
}

bool bytes_is(struct bytes bytes, const char *text)
{
    return bytes_equal(bytes, bytes_text(text));
}

struct bytes bytes_copy(void *to, struct bytes bytes)
{
    if (bytes.size > 0)
        memcpy(to, bytes.data, bytes.size);
    return bytes_of(to, bytes.size);
}

bool bytes_to_string(struct bytes bytes, char *ret_string, size_t capacity)
{
    size_t size = min_u64(bytes.size, capacity - 1);
    bytes_copy(ret_string, bytes_of(bytes.data, size));
    ret_string[size] = '\0';
    return strlen(ret_string) == bytes.size;
}

struct bytes bytes_take(struct bytes *rest, size_t size)
{
    struct bytes taken = bytes_of(rest->data, min_u64(size, rest->size));
    if (taken.size > 0)
        *rest = bytes_from(*rest, taken.size);
    return taken;
}

struct bytes bytes_cut(struct bytes *rest, char separator)
{
    const uint8_t *at = rest->size == 0 ? NULL : memchr(rest->data, separator, rest->size);
    struct bytes taken = bytes_take(rest, at == NULL ? rest->size : (size_t)(at - rest->data));
    bytes_take(rest, 1);
    return taken;
}

int hex_value(int character)
{
    int letter = character | 0x20;
    if (character >= '0' && character <= '9')
        return character - '0';
    return letter >= 'a' && letter <= 'f' ? letter - 'a' + 10 : -1;
}

/* Even adding zero to NULL is undefined, so an empty cursor points here. */
static uint8_t nothing[1];

struct reader reader_of(struct bytes bytes)
{
    if (bytes.data == NULL)
        bytes = bytes_of(nothing, 0);
    return (struct reader){bytes.data, bytes.data + bytes.size, false};
}

size_t reader_left(const struct reader *r)
{
    return (size_t)(r->end - r->at);
}

bool reader_done(const struct reader *r)
{
    return !r->failed && r->at == r->end;
}

static const uint8_t *reader_take(struct reader *r, size_t size)
{
    if (r->failed || reader_left(r) < size) {
        r->failed = true;
        return NULL;
    }
    const uint8_t *at = r->at;
    r->at += size;
    return at;
}

uint8_t read_u8(struct reader *r)
{
    const uint8_t *at = reader_take(r, 1);
    return at == NULL ? 0 : at[0];
}

uint16_t read_u16(struct reader *r)
{
    const uint8_t *at = reader_take(r, 2);
    return (uint16_t)(at == NULL ? 0u : at[0] | (unsigned)at[1] << 8);
}

uint32_t read_u32(struct reader *r)
{
    const uint8_t *at = reader_take(r, 4);
    return at == NULL ? 0 : load_u32(at);
}

uint64_t read_u64(struct reader *r)
{
    const uint8_t *at = reader_take(r, 8);
    return at == NULL ? 0 : load_u64(at);
}

uint64_t read_varint(struct reader *r)
{
    uint64_t value = 0;
    size_t left = r->failed ? 0 : reader_left(r);
#pragma GCC unroll 10 /* the shifts become constants */
    for (unsigned i = 0; i < VARINT_SIZE_MAX; i++) {
        if (i == left || (i == VARINT_SIZE_MAX - 1 && r->at[i] > 1))
            break;
        value |= (uint64_t)(r->at[i] & 0x7f) << (7 * i);
        if (r->at[i] < 0x80) {
            r->at += i + 1;
            return value;
        }
    }
    r->failed = true;
    return 0;
}

struct bytes read_bytes(struct reader *r, size_t size)
{
    const uint8_t *at = reader_take(r, size);
    return at == NULL ? BYTES_EMPTY : bytes_of(at, size);
}

uint64_t read_digits(struct reader *r, unsigned base, uint64_t max)
{
    const uint8_t *first = r->at;
    uint64_t value = 0;
    for (; !r->failed && reader_left(r) > 0; r->at++) {
        unsigned digit = (unsigned)hex_value(*r->at);
        if (digit >= base)
            break;
        r->failed = digit > max || value > (max - digit) / base;
        value = value * base + digit;
    }
    r->failed |= r->at == first;
    return r->failed ? 0 : value;
}

struct bytes read_sized(struct reader *r)
{
    return read_bytes(r, read_varint(r));
}

struct bytes read_rest(struct reader *r)
{
    return read_bytes(r, reader_left(r));
}

bool read_if(struct reader *r, const char *text)
{
    bool there = !r->failed && bytes_begin(bytes_of(r->at, reader_left(r)), bytes_text(text));
    r->at += there ? strlen(text) : 0;
    return there;
}

struct writer writer_of(void *data, size_t size)
{
    uint8_t *at = data == NULL ? nothing : data;
    return (struct writer){at, at + size, at, false};
}

size_t writer_size(const struct writer *w)
{
    return (size_t)(w->at - w->begin);
}

struct bytes writer_bytes(const struct writer *w)
{
    return bytes_of(w->begin, writer_size(w));
}

static uint8_t *writer_take(struct writer *w, size_t size)
{
    if (w->failed || (size_t)(w->end - w->at) < size) {
        w->failed = true;
        return NULL;
    }
    uint8_t *at = w->at;
    w->at += size;
    return at;
}

void write_u8(struct writer *w, uint8_t value)
{
    uint8_t *at = writer_take(w, 1);
    if (at != NULL)
        at[0] = value;
}

void write_u16(struct writer *w, uint16_t value)
{
    uint8_t *at = writer_take(w, 2);
    if (at != NULL) {
        at[0] = (uint8_t)value;
        at[1] = (uint8_t)(value >> 8);
    }
}

void write_u32(struct writer *w, uint32_t value)
{
    uint8_t *at = writer_take(w, 4);
    if (at != NULL)
        store_u32(at, value);
}

void write_u64(struct writer *w, uint64_t value)
{
    uint8_t *at = writer_take(w, 8);
    if (at != NULL)
        store_u64(at, value);
}

void write_varint(struct writer *w, uint64_t value)
{
    uint8_t *at = writer_take(w, varint_size(value));
    if (at != NULL)
        (void)store_varint(at, value);
}

void write_bytes(struct writer *w, struct bytes bytes)
{
    uint8_t *at = writer_take(w, bytes.size);
    if (at != NULL && bytes.size > 0)
        memcpy(at, bytes.data, bytes.size);
}

struct bytes write_copy(struct writer *w, struct bytes bytes)
{
    const uint8_t *at = w->at;
    write_bytes(w, bytes);
    return bytes_of(at, w->failed ? 0 : bytes.size);
}

void write_sized(struct writer *w, struct bytes bytes)
{
    write_varint(w, bytes.size);
    write_bytes(w, bytes);
}

size_t varint_size(uint64_t value)
{
    size_t size = 1;
    while (value >= 0x80) {
        value >>= 7;
        size++;
    }
    return size;
}
