/* The JSON gateway: etcd's API for clients without gRPC (Patroni, APISIX, OpenStack). A request is
 * a stream like any other, so permissions, limits and errors are those of gRPC. Only the encoding
 * differs, and gateway.c translates it on the stream's I/O thread for every transport:
 * gateway_http1.c (HTTP/1.1 and WebSocket) and gateway_http2.c. */
#ifndef SYNOD_FRONT_GRPC_GATEWAY_H
#define SYNOD_FRONT_GRPC_GATEWAY_H

#include "front/grpc/json_text.h"
#include "front/server/connection.h"

#define PINGS_BURST 1000U /* the allowance of a connection, which response data renews */

struct json_call {
    struct stream *stream;
    struct json_scanner scanner; /* of the request text in stream->framing.message */
    struct buffer request;       /* the message that is being handed to the core */
    uint64_t iteration;          /* the loop iteration that parsed its last message */
    bool rejected;               /* the request text was invalid */
    struct framing framing;      /* of the stream's output */
    bool too_large;              /* the response cannot be held as JSON */
    size_t held;                 /* of the input budget, for the response */

    /* For the transport. */
    unsigned status;    /* of the HTTP response; 0: not known yet */
    bool headless;      /* the request is HEAD, so the response has no body */
    bool streaming;     /* the response is a sequence of lines */
    struct buffer text; /* the next part of the response; the transport releases it */
    bool complete;      /* nothing follows `text` */
    size_t sent;        /* HTTP/2: of `text` */
    struct timer stall; /* HTTP/2: runs while `text` waits for the client */
};

/* --- stream.c ----------------------------------------------------------------------------------*/

/* Before stream_begin_call. */
void stream_set_token(struct stream *stream, struct bytes value);
/* Has stream_run_woken called, outside of any handler. */
void stream_wake(struct stream *stream);

/* --- gateway.c ---------------------------------------------------------------------------------*/

/* Starts the call that the request names, or fails the stream. The body follows by stream_data. */
void json_call_begin(struct stream *stream, const struct http_request *request);
/* Has the connection parsed so much in this loop iteration that the next message must wait? */
bool json_call_must_yield(const struct json_call *json);
/* Takes request text from the front of `input`, like framing_next. True: `ret_message` is the next
 * message, valid until json_call_request_taken. Invalid text fails the stream. */
bool json_call_next(struct json_call *json, struct bytes *input, struct bytes *ret_message);
void json_call_request_taken(struct json_call *json);
/* Fails the stream because of its request text. */
void json_call_reject(struct json_call *json, const char *why);
/* Fills `text`, if it is empty and the call has more to say. */
void json_call_produce(struct json_call *json);
void json_call_free(struct json_call *json);

/* --- gateway_http1.c; the rest is in connection.h ----------------------------------------------*/

void gateway_websocket_receive(struct gateway *gateway, struct bytes bytes);
/* Should the socket pause reading until the call has caught up? NULL is allowed. */
bool gateway_congested(const struct gateway *gateway);

/* --- gateway_http2.c: HTTP/2 requests other than gRPC ------------------------------------------*/

/* Keeps a header field in session->fields. */
void http2_keep_field(struct stream *stream, struct bytes name, struct bytes value);
/* The header is complete: starts a page or a JSON call. */
void http2_begin_request(struct stream *stream);
/* Ends the stream with a status and no body. */
void http2_fail(struct stream *stream, const char *status);
/* Submits or resumes the response of a JSON call, once it has something to send. */
void http2_respond(struct stream *stream);

#endif
