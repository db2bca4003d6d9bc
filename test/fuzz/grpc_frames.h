/* Writes the HTTP/2 frames of a gRPC call. */
#ifndef SYNOD_TEST_FUZZ_GRPC_FRAMES_H
#define SYNOD_TEST_FUZZ_GRPC_FRAMES_H

#include "front/grpc/http2.h"

#include <stdio.h>

/* A literal header field that is not indexed, without Huffman coding. */
static inline void hpack_field(struct buffer *out, const char *name, const char *value)
{
    buffer_u8(out, 0);
    buffer_u8(out, (uint8_t)strlen(name));
    buffer_append(out, bytes_text(name));
    buffer_u8(out, (uint8_t)strlen(value));
    buffer_append(out, bytes_text(value));
}

static inline void frame_header(struct buffer *out, size_t size, uint8_t type, uint8_t flags,
                                uint8_t stream)
{
    const uint8_t header[9] = {
        (uint8_t)(size >> 16), (uint8_t)(size >> 8), (uint8_t)size, type, flags, 0, 0, 0, stream};
    buffer_append(out, bytes_of(header, sizeof header));
}

static inline void call_headers(const struct front *front, struct buffer *out, uint8_t choice,
                                uint8_t stream)
{
    char path[96];
    struct buffer block;
    ensure(front->methods_count <= UINT8_MAX + 1); /* every method can be chosen */
    const struct method *method = &front->methods[choice % front->methods_count];
    buffer_init(&block, front->mem, 4096);
    (void)snprintf(path, sizeof path, "/%s/%s", method->service, method->name);
    hpack_field(&block, ":method", "POST");
    hpack_field(&block, ":scheme", "http");
    hpack_field(&block, ":path", path);
    hpack_field(&block, ":authority", "a");
    hpack_field(&block, "content-type", "application/grpc");
    hpack_field(&block, "te", "trailers");
    hpack_field(&block, "grpc-encoding", "gzip");
    frame_header(out, block.size, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, stream);
    buffer_append(out, buffer_bytes(&block));
    buffer_release(&block);
}

#endif
