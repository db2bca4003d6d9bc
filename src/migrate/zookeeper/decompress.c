/* Decompresses ZooKeeper's gzip and snappy-java snapshots into a bounded buffer. */
#include "migrate/zookeeper/decompress.h"

#include "service/znode/jute.h"

#define ZLIB_CONST
#include <snappy-c.h>
#include <zlib.h>

#define STEP ((size_t)64 * 1024)
#define GZIP_WINDOW_BITS (16 + MAX_WBITS)
/* Snappy's densest element produces 64 bytes from 3. */
#define SNAPPY_RATIO_MAX 22u

static const uint8_t gzip_magic[] = {0x1f, 0x8b};
static const uint8_t snappy_magic[] = {0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0};

static bool read_gzip(struct bytes file, struct buffer *out)
{
    z_stream stream = {0};
    int result = inflateInit2(&stream, GZIP_WINDOW_BITS);
    while (result == Z_OK && (stream.next_out = buffer_extend(out, STEP)) != NULL) {
        if (stream.avail_in == 0) {
            struct bytes piece = bytes_take(&file, STEP);
            stream.next_in = piece.data;
            stream.avail_in = (uInt)piece.size;
        }
        stream.avail_out = STEP;
        result = inflate(&stream, Z_NO_FLUSH);
        out->size -= stream.avail_out;
    }
    (void)inflateEnd(&stream);
    return result == Z_STREAM_END;
}

/* The magic and two version numbers, then blocks, each preceded by its length. */
static bool read_snappy(struct bytes file, struct buffer *out)
{
    struct reader r = reader_of(file);
    (void)read_bytes(&r, sizeof snappy_magic + 2 * sizeof(int32_t));
    while (reader_left(&r) > 0 && !r.failed) {
        struct bytes block = jute_read_bytes(&r, NULL);
        const char *data = (const char *)block.data;
        size_t size;
        if (block.size == 0 || snappy_uncompressed_length(data, block.size, &size) != SNAPPY_OK ||
            size > SNAPPY_RATIO_MAX * block.size)
            return false;
        if (size == 0)
            continue;
        char *into = (char *)buffer_extend(out, size);
        if (into == NULL || snappy_uncompress(data, block.size, into, &size) != SNAPPY_OK)
            return false;
    }
    return !r.failed;
}

const char *decompress(struct bytes *file, struct buffer *out)
{
    bool gzip = bytes_begin(*file, bytes_of(gzip_magic, sizeof gzip_magic));
    if (!gzip && !bytes_begin(*file, bytes_of(snappy_magic, sizeof snappy_magic)))
        return NULL;
    if (!(gzip ? read_gzip : read_snappy)(*file, out))
        return out->failed ? "is too large when decompressed"
                           : "cannot be decompressed: it is damaged or truncated";
    *file = buffer_bytes(out);
    return NULL;
}
