/* Implements the store's compressor with LZ4 and Zstandard. A compressed value is one Zstandard
 * frame, or TAG_LZ4 followed by one LZ4 block. A delta is a value compressed against a similar one,
 * its base, which serves as the frame's prefix or the block's dictionary. */
#include "compress/compress.h"

#include <lz4.h>
#include <zstd.h>

/* Level 1 would store a seventh less, but its Huffman coding doubles the time of every read. */
#define LEVEL (-1)
#define TAG_LZ4 4U /* a Zstandard frame begins with 0x28 */
/* LZ4 looks back 64 KiB, and a delta must reach from each byte to its counterpart in the base. */
#define FAST_BASE_MAX ((size_t)48 * 1024)
/* In repetitive text, LZ4 can miss that counterpart. Zstandard takes a delta that shrinks less. */
#define FAST_DELTA_RATIO 16U
/* For a larger base. By default, the level looks back only 512 KiB, and forgets most of that. */
#define FAR_WINDOW_LOG 23
#define FAR_HASH_LOG 17
/* Newer Zstandard indexes at most this much of a base for each hash table entry. */
#define BYTES_PER_HASH ((size_t)8)
#define CACHE_LINE 64U
#define PREFETCH_MAX 16384U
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
    uint8_t seen[256] = {0};
    unsigned distinct = 0;
    for (size_t i = 0; i < SAMPLE_WINDOWS; i++)
        __builtin_prefetch(value.data + window_at(value, i));
    for (size_t i = 0; i < SAMPLE_WINDOWS; i++) {
        const uint8_t *window = value.data + window_at(value, i);
        for (size_t j = 0; j < SAMPLE_BYTES; j++)
            seen[window[j]] = 1;
    }
    for (size_t i = 0; i < sizeof seen; i++)
        distinct += seen[i];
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

static bool is_incompressible(struct bytes value, struct bytes base)
{
    return value.size >= SAMPLE_BYTES && looks_random(value) && !resembles(value, base);
}

static bool open_encoder(void)
{
    if (encoder == NULL && (encoder = ZSTD_createCCtx()) != NULL) {
        (void)ZSTD_CCtx_setParameter(encoder, ZSTD_c_compressionLevel, LEVEL);
        (void)ZSTD_CCtx_setParameter(encoder, ZSTD_c_contentSizeFlag, 0);
    }
    return encoder != NULL;
}

static size_t zstd_compress(struct bytes value, struct bytes base, uint8_t *out, size_t capacity)
{
    if (!open_encoder())
        return 0;
    (void)ZSTD_CCtx_reset(encoder, ZSTD_reset_session_only); /* the last frame may have failed */
    bool far = base.size > FAST_BASE_MAX;
    int hash_log = FAR_HASH_LOG;
    while (BYTES_PER_HASH << hash_log < base.size)
        hash_log++;
    (void)ZSTD_CCtx_setParameter(encoder, ZSTD_c_windowLog, far ? FAR_WINDOW_LOG : 0);
    (void)ZSTD_CCtx_setParameter(encoder, ZSTD_c_hashLog, far ? hash_log : 0);
    if (ZSTD_isError(ZSTD_CCtx_refPrefix(encoder, base.data, base.size)))
        return 0;
    size_t size = ZSTD_compress2(encoder, out, capacity, value.data, value.size);
    return ZSTD_isError(size) ? 0 : size;
}

static bool zstd_decompress(struct bytes input, struct bytes base, uint8_t *out, size_t size)
{
    if (decoder == NULL)
        decoder = ZSTD_createDCtx();
    if (decoder == NULL || ZSTD_isError(ZSTD_DCtx_refPrefix(decoder, base.data, base.size)))
        panic("out of memory while decompressing a value: restart with more memory");
    return ZSTD_decompressDCtx(decoder, out, size, input.data, input.size) == size;
}

static size_t lz4_compress(struct bytes value, struct bytes base, uint8_t *out, size_t capacity)
{
    if (capacity == 0)
        return 0;
    const char *from = (const char *)value.data;
    char *block = (char *)out + 1;
    int size;
    out[0] = TAG_LZ4;
    if (base.size == 0) {
        size = LZ4_compress_default(from, block, (int)value.size, (int)capacity - 1);
    } else {
        static LZ4_stream_t stream; /* loading a dictionary resets it */
        (void)LZ4_loadDict(&stream, (const char *)base.data, (int)base.size);
        size =
            LZ4_compress_fast_continue(&stream, from, block, (int)value.size, (int)capacity - 1, 1);
    }
    return size > 0 ? (size_t)size + 1 : 0;
}

static bool lz4_decompress(struct bytes block, struct bytes base, uint8_t *out, size_t size)
{
    return LZ4_decompress_safe_usingDict((const char *)block.data, (char *)out, (int)block.size,
                                         (int)size, (const char *)base.data,
                                         (int)base.size) == (int)size;
}

static size_t compress(struct compressor *self, struct bytes value, struct bytes base, uint8_t *out,
                       size_t capacity)
{
    (void)self;
    return is_incompressible(value, base) ? 0 : zstd_compress(value, base, out, capacity);
}

static size_t compress_fast(struct compressor *self, struct bytes value, struct bytes base,
                            uint8_t *out, size_t capacity)
{
    (void)self;
    if (is_incompressible(value, base))
        return 0;
    if (base.size == 0)
        return lz4_compress(value, base, out, capacity);
    size_t size = 0;
    if (base.size <= FAST_BASE_MAX)
        size = lz4_compress(value, base, out, min_u64(capacity, value.size / FAST_DELTA_RATIO));
    return size > 0 ? size : zstd_compress(value, base, out, capacity);
}

static bool is_lz4(struct bytes input)
{
    return input.size > 0 && input.data[0] == TAG_LZ4;
}

static bool decompress(struct compressor *self, struct bytes input, struct bytes base, uint8_t *out,
                       size_t size)
{
    (void)self;
    /* A stored value is rarely in the cache, and a decoder would wait for one line at a time. */
    for (size_t at = 0; at < min_u64(input.size, PREFETCH_MAX); at += CACHE_LINE)
        __builtin_prefetch(input.data + at);
    if (is_lz4(input))
        return lz4_decompress(bytes_from(input, 1), base, out, size);
    return zstd_decompress(input, base, out, size);
}

struct compressor *compressor_system(void)
{
    static struct compressor compressor = {.size_min = COMPRESS_SIZE_MIN,
                                           .compress = compress,
                                           .compress_fast = compress_fast,
                                           .decompress = decompress,
                                           .thread_safe = is_lz4};
    return &compressor;
}
