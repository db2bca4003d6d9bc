/* A growable byte buffer. Every buffer has a size limit: a write beyond it changes nothing and sets
 * `failed`, which stays set, so the caller can check once at the end. */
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
/* Empties the buffer and clears `failed`. Keeps the memory. */
void buffer_clear(struct buffer *buffer);
struct bytes buffer_bytes(const struct buffer *buffer);
/* Appends `size` uninitialized bytes and returns their address; NULL beyond the limit. */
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
/* Writes each byte as %XX, except letters, digits and the characters in `plain`. If `plain` begins
 * with '^', it stands for all printable ASCII except the characters that follow. */
void buffer_percent_encode(struct buffer *buffer, struct bytes bytes, const char *plain);
/* Decodes each %XX, and in a query also '+'. False: an escape is malformed, and was copied. */
bool buffer_percent_decode(struct buffer *buffer, struct bytes text, bool query);

/* A blob is immutable bytes with a reference count. It holds one log entry, which the network, the
 * engine, the journal and the state machine share without copying. Nothing else in Synod is shared
 * by reference.
 *
 * The count is not atomic: a blob belongs to the core thread, and an I/O thread only borrows its
 * bytes for one job. A NULL blob is an empty entry (a no-op). */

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
/* Builds a blob of unknown size in a buffer, without a copy at the end. The buffer must have no
 * memory yet. This reserves the blob's header in it, and allocates `expected` more bytes. */
void blob_begin(struct buffer *buffer, size_t expected);
/* The bytes written since blob_begin. */
static inline size_t blob_begun(const struct buffer *buffer)
{
    return buffer->size - sizeof(struct blob);
}
/* Turns the buffer's content into a blob. The buffer is left empty and without memory. */
struct blob *blob_end(struct buffer *buffer);
/* Adds a reference, and returns its argument. NULL is allowed. */
struct blob *blob_keep(struct blob *blob);
/* Drops a reference, and frees the blob with the last one. NULL is allowed. */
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
