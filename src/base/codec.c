/* The field codecs of codec.h. Each writes or reads one field, depending on the codec's
 * direction. */
#include "base/codec.h"

bool code_more(const struct codec *c, bool wanted)
{
    return codec_reads(c) ? !c->in.failed && reader_left(&c->in) > 0 : wanted;
}

void code_u8(struct codec *c, uint8_t *value)
{
    if (codec_reads(c))
        *value = read_u8(&c->in);
    else
        buffer_u8(c->out, *value);
}

void code_u16(struct codec *c, uint16_t *value)
{
    if (codec_reads(c))
        *value = read_u16(&c->in);
    else
        buffer_u16(c->out, *value);
}

void code_u32(struct codec *c, uint32_t *value)
{
    if (codec_reads(c))
        *value = read_u32(&c->in);
    else
        buffer_u32(c->out, *value);
}

void code_u64(struct codec *c, uint64_t *value)
{
    if (codec_reads(c))
        *value = read_u64(&c->in);
    else
        buffer_u64(c->out, *value);
}

static uint64_t at_most(struct codec *c, uint64_t value, uint64_t max)
{
    code_check(c, value <= max);
    return value <= max ? value : 0;
}

void code_byte(struct codec *c, unsigned *value, unsigned max)
{
    if (codec_reads(c))
        *value = (unsigned)at_most(c, read_u8(&c->in), max);
    else
        buffer_u8(c->out, (uint8_t)*value);
}

void code_bool(struct codec *c, bool *value)
{
    code_flags(c, &value, 1);
}

void code_flags(struct codec *c, bool *const flags[], size_t count)
{
    unsigned bits = 0;
    for (size_t i = 0; !codec_reads(c) && i < count; i++)
        bits |= (unsigned)*flags[i] << i;
    code_byte(c, &bits, (1u << count) - 1);
    for (size_t i = 0; codec_reads(c) && i < count; i++)
        *flags[i] = bits >> i & 1;
}

void code_varint(struct codec *c, uint64_t *value)
{
    if (codec_reads(c))
        *value = read_varint(&c->in);
    else
        buffer_varint(c->out, *value);
}

void code_varint32(struct codec *c, uint32_t *value, uint32_t max)
{
    if (codec_reads(c))
        *value = (uint32_t)at_most(c, read_varint(&c->in), max);
    else
        buffer_varint(c->out, *value);
}

void code_signed(struct codec *c, int64_t *value)
{
    code_varint(c, (uint64_t *)value);
}

void code_sized(struct codec *c, struct bytes *value)
{
    if (codec_reads(c))
        *value = read_sized(&c->in);
    else
        buffer_sized(c->out, *value);
}

void code_rest(struct codec *c, struct bytes *value)
{
    if (codec_reads(c))
        *value = read_rest(&c->in);
    else
        buffer_append(c->out, *value);
}

void code_string(struct codec *c, char *string, size_t capacity)
{
    if (codec_reads(c))
        code_check(c, bytes_to_string(read_sized(&c->in), string, capacity));
    else
        buffer_sized(c->out, bytes_text(string));
}

void code_magic(struct codec *c, const char *magic)
{
    if (codec_reads(c))
        code_check(c, read_if(&c->in, magic));
    else
        buffer_text(c->out, magic);
}

void *code_list(struct codec *c, void *list, uint32_t *count, size_t size, size_t least)
{
    void **items = list;
    code_varint32(c, count, UINT32_MAX);
    if (codec_reads(c)) {
        *count = (uint32_t)at_most(c, *count, reader_left(&c->in) / least);
        *items = arena_zero(c->arena, *count * size);
    }
    return *items;
}
