/* Ends the calls of Go clients that fail inside a response message.
 *
 * grpc-go ignores trailers there, and reports "Internal: unexpected EOF". It does report a closed
 * connection as UNAVAILABLE, and recent versions report the code of a reset.
 *
 * Invariants: a message is never padded, because a client could take the padding for data. A write
 * never gets REFUSED_STREAM, because the client would repeat it. No running call is ended. */
#include "front/grpc/http2.h"

#define GO_MINOR_WITH_RESET_STATUS 73

enum status_carrier status_carrier_of(struct bytes user_agent)
{
    const struct bytes go = bytes_text("grpc-go/1.");
    /* This runs for every call, and memmem first builds a table. */
    const uint8_t *at;
    while (!bytes_begin(user_agent, go)) {
        if (user_agent.size <= go.size ||
            (at = memchr(user_agent.data + 1, 'g', user_agent.size - 1)) == NULL)
            return CARRIER_TRAILERS;
        user_agent = bytes_from(user_agent, (size_t)(at - user_agent.data));
    }
    struct reader r = reader_of(bytes_from(user_agent, go.size));
    return read_digits(&r, 10, UINT32_MAX) >= GO_MINOR_WITH_RESET_STATUS ? CARRIER_RESET
                                                                         : CARRIER_CLOSE;
}

void truncation_track(struct truncation *truncation, struct bytes sent)
{
    while (truncation->carrier != CARRIER_TRAILERS && sent.size > 0) {
        if (truncation->header_sent == 0 && truncation->left > 0) {
            truncation->left -=
                (uint32_t)bytes_take(&sent, min_u64(sent.size, truncation->left)).size;
        } else {
            /* The 4 bytes of the length shift the compression flag out. */
            truncation->left = truncation->left << 8 | bytes_take(&sent, 1).data[0];
            truncation->header_sent =
                (uint8_t)((truncation->header_sent + 1) % FRAMING_HEADER_SIZE);
        }
    }
}

bool truncated_defer(struct rpc *rpc)
{
    rpc->truncation.waiting = rpc->truncation.left > 0 || rpc->truncation.header_sent > 0;
    rpc->http2->truncated |= rpc->truncation.waiting;
    return rpc->truncation.waiting;
}

static bool only_reads(const struct method *method)
{
    return strcmp(method->name, "Range") == 0 || strcmp(method->name, "Watch") == 0 ||
           strcmp(method->name, "Snapshot") == 0;
}

/* NO_ERROR: no reset is both safe and useful. REFUSED_STREAM means UNAVAILABLE, and every version
 * of grpc-go first repeats the call once, unless the application has received a message. */
static uint32_t reset_code(const struct rpc *rpc)
{
    const struct stream *stream = &rpc->call.stream;
    if (stream->code == GRPC_RESOURCE_EXHAUSTED && rpc->truncation.carrier == CARRIER_RESET)
        return NGHTTP2_ENHANCE_YOUR_CALM;
    return only_reads(stream->method) ? NGHTTP2_REFUSED_STREAM : NGHTTP2_NO_ERROR;
}

/* A stream that only closing can inform; NULL if there is none, or if another call is running. */
static const struct stream *reason_to_close(struct http2 *http2)
{
    const struct stream *reason = NULL;
    list_each (at, &http2->socket->session->streams) {
        const struct rpc *rpc = rpc_of(container_of(at, struct stream, link));
        if (!rpc->truncation.waiting)
            return NULL;
        if (rpc->truncation.carrier == CARRIER_CLOSE || reset_code(rpc) == NGHTTP2_NO_ERROR)
            reason = &rpc->call.stream;
    }
    return reason;
}

void truncated_end_all(struct http2 *http2)
{
    nghttp2_session *nghttp2 = http2->nghttp2;
    const struct stream *reason = reason_to_close(http2);
    http2->truncated = false;
    if (reason != NULL) {
        /* The client resends calls that it has started meanwhile, and shows the text. */
        struct bytes text = bytes_text(stream_text(reason));
        (void)nghttp2_submit_goaway(nghttp2, NGHTTP2_FLAG_NONE,
                                    nghttp2_session_get_last_proc_stream_id(nghttp2),
                                    NGHTTP2_NO_ERROR, text.data, text.size);
        http2->socket->ending = true;
        return;
    }
    list_each (at, &http2->socket->session->streams) {
        struct rpc *rpc = rpc_of(container_of(at, struct stream, link));
        if (!rpc->truncation.waiting)
            continue;
        uint32_t code = reset_code(rpc);
        rpc->truncation = (struct truncation){.carrier = CARRIER_TRAILERS};
        if (code != NGHTTP2_NO_ERROR)
            (void)nghttp2_submit_rst_stream(nghttp2, NGHTTP2_FLAG_NONE, rpc->id, code);
        else
            (void)nghttp2_session_resume_data(nghttp2, rpc->id);
    }
}
