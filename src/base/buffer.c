/* Growable byte buffers with a size limit, and reference-counted immutable blobs. */
#include "base/buffer.h"
#include "base/status.h"

#include <string.h>

void buffer_init(struct buffer *buffer, struct mem *mem, size_t limit)
{
    *buffer = (struct buffer){.mem = mem, .limit = limit};
}

struct buffer buffer_over(void *array, size_t size)
{
    ensure(array != NULL);
    return (struct buffer){.data = array, .capacity = size, .limit = size};
}

void buffer_release(struct buffer *buffer)
{
    mem_free(buffer->mem, buffer->data, buffer->capacity);
    buffer_init(buffer, buffer->mem, buffer->limit);
}

void buffer_clear(struct buffer *buffer)
{
    buffer->size = 0;
    buffer->failed = false;
}

struct bytes buffer_bytes(const struct buffer *buffer)
{
    return bytes_of(buffer->data, buffer->size);
}

/* Not inlined, so that the usual case of buffer_extend saves no registers. */
__attribute__((noinline)) static void grow(struct buffer *buffer, size_t needed)
{
    size_t capacity = max_u64(needed, buffer->capacity < 256 ? 256 : buffer->capacity * 2);
    buffer->data = mem_resize(buffer->mem, buffer->data, buffer->capacity, capacity);
    buffer->capacity = capacity;
}

uint8_t *buffer_extend(struct buffer *buffer, size_t size)
{
    if (buffer->failed || size > buffer->limit - buffer->size) {
        buffer->failed = true;
        return NULL;
    }
    size_t needed = buffer->size + size;
    if (needed > buffer->capacity || buffer->data == NULL)
        grow(buffer, needed);
    uint8_t *at = buffer->data + buffer->size;
    buffer->size = needed;
    return at;
}

void buffer_consume(struct buffer *buffer, size_t size)
{
    ensure(size <= buffer->size);
    buffer->size -= size;
    if (buffer->size > 0 && size > 0)
        memmove(buffer->data, buffer->data + size, buffer->size);
}

void buffer_append(struct buffer *buffer, struct bytes bytes)
{
    if (bytes.size == 0)
        return;
    uint8_t *at = buffer_extend(buffer, bytes.size);
    if (at != NULL)
        memcpy(at, bytes.data, bytes.size);
}

void buffer_text(struct buffer *buffer, const char *text)
{
    buffer_append(buffer, bytes_text(text));
}

void buffer_zeros(struct buffer *buffer, size_t size)
{
    uint8_t *at = buffer_extend(buffer, size);
    if (at != NULL)
        memset(at, 0, size);
}

void buffer_u8(struct buffer *buffer, uint8_t value)
{
    uint8_t *at = buffer_extend(buffer, 1);
    if (at != NULL)
        *at = value;
}

void buffer_u16(struct buffer *buffer, uint16_t value)
{
    uint8_t raw[2] = {(uint8_t)value, (uint8_t)(value >> 8)};
    buffer_append(buffer, bytes_of(raw, sizeof raw));
}

void buffer_u32(struct buffer *buffer, uint32_t value)
{
    uint8_t raw[4];
    store_u32(raw, value);
    buffer_append(buffer, bytes_of(raw, sizeof raw));
}

void buffer_u64(struct buffer *buffer, uint64_t value)
{
    uint8_t raw[8];
    store_u64(raw, value);
    buffer_append(buffer, bytes_of(raw, sizeof raw));
}

void buffer_varint(struct buffer *buffer, uint64_t value)
{
    size_t end = buffer->size + VARINT_SIZE_MAX;
    if (end <= buffer->capacity && end <= buffer->limit && !buffer->failed) {
        buffer->size += store_varint(buffer->data + buffer->size, value);
        return;
    }
    uint8_t *at = buffer_extend(buffer, varint_size(value));
    if (at != NULL)
        (void)store_varint(at, value);
}

void buffer_sized(struct buffer *buffer, struct bytes bytes)
{
    buffer_varint(buffer, bytes.size);
    buffer_append(buffer, bytes);
}

static struct blob *blob_init(struct blob *blob, struct mem *mem, size_t size)
{
    ensure(size <= UINT32_MAX);
    blob->mem = mem;
    blob->references = 1;
    blob->size = (uint32_t)size;
    blob->seal = 0;
    return blob;
}

struct blob *blob_new(struct mem *mem, size_t size)
{
    return blob_init(mem_alloc(mem, sizeof(struct blob) + size), mem, size);
}

struct blob *blob_copy(struct mem *mem, struct bytes bytes)
{
    struct blob *blob = blob_new(mem, bytes.size);
    if (bytes.size > 0)
        memcpy(blob->data, bytes.data, bytes.size);
    return blob;
}

void blob_begin(struct buffer *buffer, size_t expected)
{
    ensure(buffer->data == NULL);
    buffer->capacity = sizeof(struct blob) + expected;
    buffer->data = mem_alloc(buffer->mem, buffer->capacity);
    buffer->size = sizeof(struct blob);
}

struct blob *blob_end(struct buffer *buffer)
{
    ensure(!buffer->failed && buffer->size >= sizeof(struct blob));
    struct mem *mem = buffer->mem;
    size_t size = blob_begun(buffer);
    void *at = mem_resize(mem, buffer->data, buffer->capacity, buffer->size);
    buffer_init(buffer, mem, buffer->limit);
    return blob_init(at, mem, size);
}

struct blob *blob_keep(struct blob *blob)
{
    if (blob != NULL) {
        ensure(blob->references > 0);
        blob->references++;
    }
    return blob;
}

void blob_drop(struct blob *blob)
{
    if (blob == NULL)
        return;
    ensure(blob->references > 0);
    if (--blob->references == 0)
        mem_free(blob->mem, blob, sizeof *blob + blob->size);
}

struct bytes blob_bytes(const struct blob *blob)
{
    return blob == NULL ? BYTES_EMPTY : bytes_of(blob->data, blob->size);
}
