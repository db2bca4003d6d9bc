/* Removes frames for streams that the client never opened, and counts frames that serve no call.
 *
 * gRPC's C core resets a call that is cancelled before its headers were sent. etcd ignores that.
 * nghttp2 closes the connection, as RFC 9113 requires, and has no option to tolerate it. */
#include "front/grpc/http2.h"

static void begin_frame(struct frame_filter *filter, const uint8_t *header)
{
    uint32_t size = __builtin_bswap32(load_u32(header)) >> 8;
    uint8_t type = header[3];
    uint8_t flags = header[4];
    uint32_t id = __builtin_bswap32(load_u32(header + 5)) & INT32_MAX;
    bool unopened = id % 2 == 1 && id > filter->last_id && !filter->in_headers;
    bool useless = false;
    filter->left = size;
    filter->dropping = false;
    switch (type) {
    case NGHTTP2_HEADERS:
    case NGHTTP2_CONTINUATION:
        useless = type == NGHTTP2_HEADERS && !unopened;
        if (unopened)
            filter->last_id = id;
        filter->in_headers = !(flags & NGHTTP2_FLAG_END_HEADERS);
        break;
    case NGHTTP2_RST_STREAM:
    case NGHTTP2_WINDOW_UPDATE:
        filter->dropping = unopened && size == 4;
        break;
    case NGHTTP2_DATA:
        filter->dropping = unopened && size == 0; /* a payload would count for flow control */
        useless = size == 0 && !(flags & NGHTTP2_FLAG_END_STREAM);
        break;
    default:
        useless = type == NGHTTP2_PRIORITY || type > NGHTTP2_CONTINUATION;
        break;
    }
    filter->useless += useless || filter->dropping;
}

/* A frame header is kept back until it is complete. */
static struct bytes gather_header(struct frame_filter *filter, struct bytes *input)
{
    size_t size = min_u64(input->size, sizeof filter->header - filter->header_size);
    (void)bytes_copy(filter->header + filter->header_size, bytes_take(input, size));
    filter->header_size += (uint8_t)size;
    if (filter->header_size < sizeof filter->header)
        return BYTES_EMPTY;
    filter->header_size = 0;
    begin_frame(filter, filter->header);
    return filter->dropping ? BYTES_EMPTY : bytes_of(filter->header, sizeof filter->header);
}

struct bytes frame_filter_next(struct frame_filter *filter, struct bytes *input)
{
    if (filter->left == 0) {
        if (filter->header_size > 0 || input->size < HTTP2_FRAME_HEADER_SIZE)
            return gather_header(filter, input);
        begin_frame(filter, input->data);
        filter->left += HTTP2_FRAME_HEADER_SIZE;
    }
    struct bytes part = bytes_take(input, min_u64(input->size, filter->left));
    filter->left -= (uint32_t)part.size;
    return filter->dropping ? BYTES_EMPTY : part;
}
