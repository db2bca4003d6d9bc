/* gRPC's message framing, gzip, percent-encoding and timeout format.
 * All input is untrusted, so every size is bounded. */
#include "front/grpc/encoding.h"

#define ZLIB_CONST
#include <zlib.h>

#define GZIP_WINDOW_BITS (16 + MAX_WBITS)

void framing_init(struct framing *framing, struct mem *mem, size_t size_max)
{
    *framing = (struct framing){.header_size = 0};
    buffer_init(&framing->message, mem, size_max);
}

void framing_release(struct framing *framing)
{
    buffer_release(&framing->message);
}

bool framing_partial(const struct framing *framing)
{
    return framing->header_size > 0 && !framing->delivered;
}

/* Reads the rest of the 5-byte header. Returns false if the input ends first. */
static bool framing_read_header(struct framing *framing, struct bytes *input)
{
    size_t missing = FRAMING_HEADER_SIZE - framing->header_size;
    struct bytes part =
        bytes_copy(framing->header + framing->header_size, bytes_take(input, missing));
    framing->header_size = (uint8_t)(framing->header_size + part.size);
    framing->size = __builtin_bswap32(load_u32(framing->header + 1));
    return framing->header_size == FRAMING_HEADER_SIZE;
}

enum framing_event framing_next(struct framing *framing, struct bytes *input,
                                struct bytes *ret_message)
{
    if (framing->delivered) {
        if (framing->message.size > 0)
            buffer_release(&framing->message);
        framing->header_size = 0;
        framing->delivered = false;
    }
    if (framing->header_size < FRAMING_HEADER_SIZE && !framing_read_header(framing, input))
        return FRAMING_MORE;
    if (framing->header[0] > (framing->gzip ? 1 : 0))
        return FRAMING_COMPRESSED;
    if (framing->size > framing->message.limit)
        return FRAMING_TOO_LARGE;
    size_t missing = framing->size - framing->message.size;
    if (input->size < missing) {
        buffer_append(&framing->message, bytes_take(input, input->size));
        return FRAMING_MORE;
    }
    struct bytes rest = bytes_take(input, missing);
    framing->delivered = true;
    if (framing->message.size == 0) {
        *ret_message = rest; /* whole, in the input: no copy */
        return FRAMING_MESSAGE;
    }
    buffer_append(&framing->message, rest);
    *ret_message = buffer_bytes(&framing->message);
    return FRAMING_MESSAGE;
}

enum status gzip_decompress(struct bytes input, struct buffer *out)
{
    uint8_t piece[16384];
    z_stream stream = {.next_in = input.data, .avail_in = (uInt)input.size};
    int result = inflateInit2(&stream, GZIP_WINDOW_BITS);
    while (result == Z_OK && !out->failed) {
        stream.next_out = piece;
        stream.avail_out = sizeof piece;
        result = inflate(&stream, Z_NO_FLUSH);
        buffer_append(out, bytes_of(piece, sizeof piece - stream.avail_out));
        if (result == Z_STREAM_END && stream.avail_in > 0)
            result = inflateReset(&stream);
    }
    (void)inflateEnd(&stream);
    if (out->failed)
        return STATUS_TOO_LARGE;
    return result == Z_STREAM_END ? STATUS_OK : STATUS_INVALID;
}

void framing_header_store(uint8_t at[FRAMING_HEADER_SIZE], uint32_t size)
{
    at[0] = 0;
    store_u32(at + 1, __builtin_bswap32(size));
}

bool grpc_timeout_parse(struct bytes text, uint64_t *ret_ns)
{
    static const char units[] = "HMSmun";
    static const uint64_t ns[] = {3600 * SECOND, 60 * SECOND, SECOND, MILLISECOND, 1000, 1};
    if (text.size < 2 || text.size > 9) /* at most eight digits */
        return false;
    struct reader r = reader_of(text);
    uint64_t value = read_digits(&r, 10, UINT64_MAX);
    const char *unit = memchr(units, read_u8(&r), sizeof units - 1);
    if (!reader_done(&r) || unit == NULL)
        return false;
    if (__builtin_mul_overflow(value, ns[unit - units], ret_ns))
        *ret_ns = UINT64_MAX;
    return true;
}
