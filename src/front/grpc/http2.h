/* HTTP/2 connections and their streams, on the I/O thread. nghttp2 implements the protocol. A
 * stream carries a gRPC call, a JSON call (gateway.h), or a request for a route of the HTTP router.
 *
 * Flow control is manual. The connection's window opens for everything that arrives, but a stream's
 * window only for what its call has consumed. So a call that is stuck blocks only itself. */
#ifndef SYNOD_FRONT_GRPC_HTTP2_H
#define SYNOD_FRONT_GRPC_HTTP2_H

#include "front/grpc/encoding.h"
#include "front/grpc/grpc.h"
#include "front/http/exchange.h"

#include <nghttp2/nghttp2.h>

#define PINGS_BURST 1000U /* the size of the ping token bucket, which response data refills */

/* --- nghttp2's memory (session_memory.c) -------------------------------------------------------*/

/* nghttp2 allocates 26 KiB for a new session, of which an idle connection uses less than 5 KiB. To
 * keep only those resident, the first blocks share a few pages of their own: the used parts at the
 * front, and the reserved parts (the stream table, most of the frame buffer) in untouched pages.
 * Later blocks come from the I/O thread's allocator.
 *
 * A block inside the pages is freed only together with all of them. */
struct session_memory {
    struct mem *mem;
    uint8_t *pages; /* NULL: the system had none, so everything comes from `mem` */
    size_t front;   /* the pages are used from their start to here, */
    size_t back;    /* and from here to their end */
    bool opening;   /* new blocks go into the pages */
};

/* `memory` must not move while the session lives. */
nghttp2_mem session_memory_open(struct session_memory *memory, struct mem *mem);
/* After the session is deleted. */
void session_memory_close(struct session_memory *memory);

/* --- Input before nghttp2 sees it (frame_filter.c) ---------------------------------------------*/

#define HTTP2_FRAME_HEADER_SIZE 9

struct frame_filter {
    uint32_t left;    /* bytes until the next frame; initially the size of the client's preface */
    uint32_t last_id; /* the highest stream that the client has opened */
    uint32_t useless; /* frames that the connection has yet to be charged for */
    uint8_t header[HTTP2_FRAME_HEADER_SIZE];
    uint8_t header_size; /* of a frame header that arrives in parts */
    bool dropping;       /* the current frame */
    bool in_headers;     /* only CONTINUATION may follow */
};

/* Takes bytes from the front of `input`, and returns those that nghttp2 must see. The result may be
 * empty, and is valid until the next call. */
struct bytes frame_filter_next(struct frame_filter *filter, struct bytes *input);

/* --- Connections (http2.c) ---------------------------------------------------------------------*/

enum silence {
    SILENCE_NONE,
    SILENCE_PINGED,  /* a keepalive ping is unanswered */
    SILENCE_OVERDUE, /* and its timeout has passed */
};

struct http2 {
    struct front_socket *socket;
    nghttp2_session *nghttp2;
    struct session_memory memory;
    struct frame_filter filter;
    struct buffer fields; /* the headers of the arriving request, until it is known to be gRPC */
    struct rpc *newest;   /* the stream that was opened last; NULL once it is closed */
    int32_t newest_id;
    struct list pinged; /* streams that wait for the answer to a ping */
    uint64_t bucket_ms; /* when the token buckets were last refilled */
    uint32_t resets;    /* tokens left for resets and for pings */
    uint32_t pings;
    struct timer keepalive;
    uint64_t heard_ms; /* the client's last sign of life */
    enum silence silence;
    bool abused;    /* a token bucket ran empty */
    bool truncated; /* a stream waits for truncated_end_all */
};

/* --- Streams -----------------------------------------------------------------------------------*/

/* How a client can learn the status of a call that fails inside a message. */
enum status_carrier {
    CARRIER_TRAILERS,
    CARRIER_RESET, /* grpc-go 1.73 and later */
    CARRIER_CLOSE, /* older versions of grpc-go */
};

struct truncation {
    enum status_carrier carrier;
    uint32_t left;       /* unsent bytes of the current message, once its header has been sent */
    uint8_t header_sent; /* bytes of an incomplete message header */
    bool waiting;        /* for truncated_end_all */
};

/* An HTTP/2 stream, or a JSON call over HTTP/1.1. */
struct rpc {
    struct call call;
    struct http2 *http2; /* NULL over HTTP/1.1 */
    struct list pinged;
    int32_t id;

    /* The request's headers. */
    uint32_t header_bytes;
    char path[96 + 1];
    char encoding[24];
    bool get;
    bool post;
    bool grpc; /* the content type */
    bool requires_leader;
    bool timed;
    uint64_t timeout_ns;

    bool cross_origin;  /* a JSON call whose Origin the core thread must check (gateway.h) */
    uint8_t origin[32]; /* the SHA-256 digest of that Origin */

    struct json_call *json; /* of a JSON call; or NULL */
    bool routed;            /* it is a request for a route */
    bool head_only;         /* the method is HEAD, so the response has no body */
    bool failed;            /* its response is that of http_render_failure */
    size_t body_left;       /* bytes that the route's body limit still allows */

    /* Input. For a JSON call or a route, framing.message holds the unfinished request. */
    struct framing framing;
    struct buffer backlog; /* not yet consumed, so the flow-control window stays closed */
    size_t backlog_read;   /* except for this much at its start, which is less than half */
    uint8_t silent_checks; /* by the socket's stall_timer, since the last byte arrived */
    bool half_closed;      /* the client sends no more */
    bool half_close_seen;

    /* Output. */
    bool responding; /* the response headers are submitted */
    bool answered;   /* and were given to the socket */
    bool paused;     /* nghttp2 waits for more output */
    char age[24];    /* of the state that was read, in milliseconds; empty: no trailer */
    struct truncation truncation;
};

static inline struct rpc *rpc_of(struct stream *stream)
{
    return container_of(stream, struct rpc, call.stream);
}

/* stream.c */
struct rpc *rpc_new(struct front_session *session, struct http2 *http2, int32_t id);
void rpc_header(struct rpc *rpc, struct bytes name, struct bytes value);
/* The headers are complete. */
void rpc_begin(struct rpc *rpc);
void rpc_begin_call(struct rpc *rpc, const struct method *method);
/* Begins a request for a route. `headers` are as for http_route_begin. */
void rpc_begin_route(struct rpc *rpc, struct route_match match, const struct http_request *request,
                     struct bytes headers);
void rpc_data(struct rpc *rpc, struct bytes bytes);
void rpc_half_close(struct rpc *rpc);
/* Fails the stream if its request has stalled. Returns whether a request is unfinished. */
bool rpc_check_upload(struct stream *stream);

/* stream_output.c: operations of struct stream_ops. */
void rpc_push(struct stream *stream);
void rpc_metadata(struct stream *stream, struct bytes bytes);
/* Submits the output of http_encode_header. */
void rpc_submit_header(struct rpc *rpc, struct bytes header, bool with_length,
                       const nghttp2_data_provider *provider);
/* Ends the stream with an HTTP status and no body. */
void rpc_reject(struct rpc *rpc, const char *status);

/* truncated.c */
enum status_carrier status_carrier_of(struct bytes user_agent);
/* Follows the message boundaries in the data that a stream sends. */
void truncation_track(struct truncation *truncation, struct bytes sent);
/* For a failed call that has sent all its data. True: truncated_end_all will end it. */
bool truncated_defer(struct rpc *rpc);
/* Call it when nghttp2 has nothing more to send. It submits more frames. */
void truncated_end_all(struct http2 *http2);

/* http2.c. All streams that ask while a ping is outstanding share it. */
void http2_ping(struct stream *stream);
/* Keeps a header in http2->fields. */
void http2_keep_field(struct http2 *http2, struct bytes name, struct bytes value);
/* Gives a request that is not gRPC to the router. */
void http2_route(struct rpc *rpc);

/* message.c: operation of struct stream_ops. */
bool rpc_decompress(struct call *call, struct bytes compressed, struct buffer *message);

#endif
