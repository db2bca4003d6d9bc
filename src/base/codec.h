/* Bidirectional serialization: one function describes a format and both writes and reads it, so the
 * two directions cannot differ.
 *
 *     static void code_lease(struct codec *c, struct lease *lease)
 *     {
 *         code_u64(c, &lease->id);
 *         code_sized(c, &lease->owner);
 *     }
 *
 * Writing never modifies the structure. Reading treats its input as untrusted: the first failure
 * sets `in.failed`, and later fields read as zeros, so the caller checks once at the end. */
#ifndef SYNOD_BASE_CODEC_H
#define SYNOD_BASE_CODEC_H

#include "base/buffer.h"
#include "base/mem.h"

/* {.out = buffer} writes; {.in = reader_of(bytes)} reads. */
struct codec {
    struct buffer *out;
    struct reader in;
    struct arena *arena; /* for the lists that are read */
    void *context;       /* for the format's own functions; may be NULL */
};

static inline bool codec_reads(const struct codec *c)
{
    return c->out == NULL;
}

/* Reading fails unless this holds. */
static inline void code_check(struct codec *c, bool holds)
{
    c->in.failed |= codec_reads(c) && !holds;
}

/* Whether an optional last field is present. When writing, that is `wanted`. When reading, it is
 * whether any input is left. */
bool code_more(const struct codec *c, bool wanted);

/* Fixed-size little-endian integers. */
void code_u8(struct codec *c, uint8_t *value);
void code_u16(struct codec *c, uint16_t *value);
void code_u32(struct codec *c, uint32_t *value);
void code_u64(struct codec *c, uint64_t *value);
/* One byte each: an enum or a small count up to `max`; 0 or 1; and one bit per flag, starting with
 * the lowest. Reading fails for any other value. */
void code_byte(struct codec *c, unsigned *value, unsigned max);
void code_bool(struct codec *c, bool *value);
void code_flags(struct codec *c, bool *const flags[], size_t count);

/* Varints. A negative number takes ten bytes. */
void code_varint(struct codec *c, uint64_t *value);
void code_varint32(struct codec *c, uint32_t *value, uint32_t max);
void code_signed(struct codec *c, int64_t *value);

/* Length-prefixed bytes, and bytes up to the end. What is read is borrowed from the input. */
void code_sized(struct codec *c, struct bytes *value);
void code_rest(struct codec *c, struct bytes *value);
/* A C string in an array, encoded like code_sized. Reading fails if it does not fit or contains a
 * zero byte. */
void code_string(struct codec *c, char *string, size_t capacity);
/* A constant string. Reading fails unless it matches. */
void code_magic(struct codec *c, const char *magic);

/* Codes the count of a list, and returns its items for the caller to code next. `list` is the
 * address of the pointer to them. Reading allocates zeroed items of `size` bytes in the arena, but
 * fails unless the remaining input has `least` bytes for each. */
void *code_list(struct codec *c, void *list, uint32_t *count, size_t size, size_t least);

#endif
