#include "service/decoder.h"

void encode_i64(struct buffer *buffer, int64_t value)
{
    buffer_varint(buffer, (uint64_t)value);
}

int64_t decode_i64(struct decoder *d)
{
    return (int64_t)read_varint(&d->r);
}

uint32_t decode_u32(struct decoder *d)
{
    uint64_t value = read_varint(&d->r);
    if (value > UINT32_MAX)
        d->r.failed = true;
    return (uint32_t)value;
}

uint8_t decode_flags(struct decoder *d, unsigned known)
{
    uint8_t flags = read_u8(&d->r);
    if ((flags & ~known) != 0)
        d->r.failed = true;
    return flags;
}

uint32_t decode_count(struct decoder *d, size_t least)
{
    uint64_t count = read_varint(&d->r);
    if (count > reader_left(&d->r) / least) {
        d->r.failed = true;
        return 0;
    }
    return (uint32_t)count;
}

uint32_t decode_era_number(struct decoder *d)
{
    return reader_left(&d->r) > 0 ? read_u32(&d->r) : 0;
}
