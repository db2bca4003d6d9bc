/* Buffer: a growable run of bytes. No buffer without a stated maximum: a write past it latches
 * `failed` and changes nothing. */
#ifndef SYNOD_BASE_BUFFER_H
#define SYNOD_BASE_BUFFER_H

#include "base/bytes.h"
#include "base/mem.h"

struct buffer {
    struct mem *mem;
    uint8_t *data;
    size_t size;
    size_t capacity;
    size_t limit;
    bool failed;
};

void buffer_init(struct buffer *buffer, struct mem *mem, size_t limit);
/* A buffer in the caller's array: it never grows, and is not released. */
struct buffer buffer_over(void *array, size_t size);
void buffer_release(struct buffer *buffer);
/* Empties it; keeps the memory; forgets a failure. */
void buffer_clear(struct buffer *buffer);
struct bytes buffer_bytes(const struct buffer *buffer);
/* Room for `size` bytes at the end, counted as written; NULL past the limit. */
uint8_t *buffer_extend(struct buffer *buffer, size_t size);
/* Drops the first `size` bytes. */
void buffer_consume(struct buffer *buffer, size_t size);
void buffer_u8(struct buffer *buffer, uint8_t value);
void buffer_u16(struct buffer *buffer, uint16_t value);
void buffer_u32(struct buffer *buffer, uint32_t value);
void buffer_u64(struct buffer *buffer, uint64_t value);
void buffer_varint(struct buffer *buffer, uint64_t value);
void buffer_append(struct buffer *buffer, struct bytes bytes);
void buffer_text(struct buffer *buffer, const char *text);
void buffer_zeros(struct buffer *buffer, size_t size);
/* A varint length, then the bytes. */
void buffer_sized(struct buffer *buffer, struct bytes bytes);

/* Blob: immutable bytes with a reference count; what travels in one slot of the log.
 *
 * The one thing in the house that is shared by reference: network, engine, journal and apply hold
 * the same blob. Counts are not atomic: a blob belongs to the core thread, and a thread that writes
 * its bytes is lent them for the duration of a job. A NULL blob is an empty entry (a no-op). */

struct blob {
    struct mem *mem;
    uint32_t references;
    uint32_t size;
    uint64_t seal; /* see blob_seal; 0: none */
    uint8_t data[];
};

/* A blob of `size` bytes to fill in, with one reference. */
struct blob *blob_new(struct mem *mem, size_t size);
/* A blob that holds a copy. */
struct blob *blob_copy(struct mem *mem, struct bytes bytes);
/* A blob whose size is not known yet is written into a buffer, without a copy at the end. The
 * buffer is empty before, and then behind place for the blob's head; it has memory for `expected`
 * bytes. */
void blob_begin(struct buffer *buffer, size_t expected);
/* How much has been written since. */
static inline size_t blob_begun(const struct buffer *buffer)
{
    return buffer->size - sizeof(struct blob);
}
/* What was written; the buffer is empty again, and has no memory. */
struct blob *blob_end(struct buffer *buffer);
/* One more reference; NULL stays NULL. Returns its argument. */
struct blob *blob_keep(struct blob *blob);
/* One reference less; the last one frees. NULL is allowed. */
void blob_drop(struct blob *blob);
/* The bytes; empty for NULL. */
struct bytes blob_bytes(const struct blob *blob);
/* Records the checksum of the final bytes, unless the blob has one. NULL is allowed. */
void blob_seal(struct blob *blob);
/* The same, if the caller has just computed their CRC-32C. */
void blob_seal_with(struct blob *blob, uint32_t checksum);
/* False if the bytes have changed since they were sealed, which only a memory fault can cause. */
bool blob_intact(const struct blob *blob);

#endif
