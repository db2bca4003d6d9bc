/* A compressed value is one Zstandard frame. The base of a delta is the frame's prefix. */
#include "compress/compress.h"

#include <zstd.h>

/* Level 1 would store a seventh less, but its Huffman coding doubles the time of every read. */
#define LEVEL (-1)
#define SAMPLE_WINDOWS 8U
#define SAMPLE_BYTES 32U
/* 256 random bytes have 162 distinct values on average, and text has at most about 100. */
#define DISTINCT_IF_RANDOM 144U

static ZSTD_CCtx *encoder;
static ZSTD_DCtx *decoder;

static size_t window_at(struct bytes value, size_t i)
{
    return (value.size - SAMPLE_BYTES) * (2 * i + 1) / (2 * (size_t)SAMPLE_WINDOWS);
}

/* Recognises encrypted and already compressed values at a thirtieth of the cost of an attempt. */
static bool looks_random(struct bytes value)
{
    bool seen[256] = {false};
    unsigned distinct = 0;
    for (size_t i = 0; i < SAMPLE_WINDOWS; i++) {
        const uint8_t *window = value.data + window_at(value, i);
        for (size_t j = 0; j < SAMPLE_BYTES; j++) {
            distinct += !seen[window[j]];
            seen[window[j]] = true;
        }
    }
    return distinct >= DISTINCT_IF_RANDOM;
}

/* Does the base have one of the sampled windows at the same distance from its start or its end? */
static bool resembles(struct bytes value, struct bytes base)
{
    for (size_t i = 0; i < SAMPLE_WINDOWS; i++) {
        size_t at = window_at(value, i);
        size_t rest = value.size - at;
        if (at + SAMPLE_BYTES <= base.size &&
            memcmp(value.data + at, base.data + at, SAMPLE_BYTES) == 0)
            return true;
        if (rest <= base.size &&
            memcmp(value.data + at, base.data + base.size - rest, SAMPLE_BYTES) == 0)
            return true;
    }
    return false;
}

static bool open_encoder(void)
{
    if (encoder == NULL && (encoder = ZSTD_createCCtx()) != NULL) {
        (void)ZSTD_CCtx_setParameter(encoder, ZSTD_c_compressionLevel, LEVEL);
        (void)ZSTD_CCtx_setParameter(encoder, ZSTD_c_contentSizeFlag, 0);
    }
    return encoder != NULL;
}

static size_t zstd_compress(struct compressor *self, struct bytes value, struct bytes base,
                            uint8_t *out, size_t capacity)
{
    (void)self;
    if (value.size >= SAMPLE_BYTES && looks_random(value) && !resembles(value, base))
        return 0;
    if (!open_encoder())
        return 0;
    (void)ZSTD_CCtx_reset(encoder, ZSTD_reset_session_only); /* the last frame may have failed */
    if (ZSTD_isError(ZSTD_CCtx_refPrefix(encoder, base.data, base.size)))
        return 0;
    size_t size = ZSTD_compress2(encoder, out, capacity, value.data, value.size);
    return ZSTD_isError(size) ? 0 : size;
}

static bool zstd_decompress(struct compressor *self, struct bytes input, struct bytes base,
                            uint8_t *out, size_t size)
{
    (void)self;
    if (decoder == NULL)
        decoder = ZSTD_createDCtx();
    if (decoder == NULL || ZSTD_isError(ZSTD_DCtx_refPrefix(decoder, base.data, base.size)))
        panic("out of memory while decompressing a value: restart with more memory");
    return ZSTD_decompressDCtx(decoder, out, size, input.data, input.size) == size;
}

struct compressor *compressor_zstd(void)
{
    static struct compressor zstd = {
        .size_min = COMPRESS_SIZE_MIN, .compress = zstd_compress, .decompress = zstd_decompress};
    return &zstd;
}
