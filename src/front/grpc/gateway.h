/* The JSON gateway: the gRPC API for clients without gRPC (Patroni, APISIX, OpenStack). A request
 * is a call like any other, so permissions, limits and errors are those of gRPC. Only the encoding
 * differs. gateway.c translates it on the I/O thread, and gateway_http1.c (with WebSocket) and
 * gateway_http2.c carry the text. */
#ifndef SYNOD_FRONT_GRPC_GATEWAY_H
#define SYNOD_FRONT_GRPC_GATEWAY_H

#include "base/json_text.h"
#include "front/grpc/http2.h"
#include "front/http/websocket.h"

struct json_call {
    struct stream *stream;
    struct json_scanner scanner; /* of the request text in rpc->framing.message */
    struct buffer request;       /* the message that is being handed to the core */
    uint64_t iteration;          /* the loop iteration that parsed its last message */
    bool rejected;               /* the request text was invalid */
    struct framing framing;      /* of the stream's output */
    bool too_large;              /* the response cannot be held as JSON */
    size_t held;                 /* of the input budget, for the response */

    /* For the transport. */
    unsigned status;    /* of the HTTP response; 0: not known yet */
    bool streaming;     /* the response is a sequence of lines */
    struct buffer text; /* the next part of the response; the transport releases it */
    bool complete;      /* nothing follows `text` */
    bool broken;        /* a download has failed, so the transport must not end it normally */
    size_t sent;        /* HTTP/2: of `text` */
    struct timer stall; /* HTTP/2: runs while `text` waits for the client */
    bool websocket;
    struct websocket_reader reader;
};

/* --- gateway.c ---------------------------------------------------------------------------------*/

/* The only route that the dashboards of the cluster's other members may call. */
#define GATEWAY_SHARED_ROUTE "/synod/v1/top/load"

/* These two run on the core thread, which knows the members. Answers OPTIONS on that route. */
void gateway_preflight(struct call *call, const struct route_request *request);
/* For a call with `cross_origin`. False: its Origin is no member's, and the call has failed. */
bool gateway_check_origin(struct call *call);

/* The largest request as JSON. */
size_t json_request_max(const struct front *front);
/* Starts the call that the request names, or fails the stream. The body follows by rpc_data. */
void json_call_begin(struct stream *stream, const struct http_request *request);
/* Has the connection parsed so much in this loop iteration that the next message must wait? */
bool json_call_must_yield(const struct json_call *json);
/* Takes request text from the front of `input`, like framing_next. True: `ret_message` is the next
 * message, valid until json_call_request_taken. Invalid text fails the stream. */
bool json_call_next(struct json_call *json, struct bytes *input, struct bytes *ret_message);
void json_call_request_taken(struct json_call *json);
/* Fails the stream because of its request text. */
void json_call_reject(struct json_call *json, const char *why);
/* Fills `text`, if it is empty and the call has more output. */
void json_call_produce(struct json_call *json);
/* The size of the first line, including its newline if it has one. */
size_t json_line_size(struct bytes text);
/* The response with the current status and text. */
struct http_response json_call_response(const struct json_call *json);
void json_call_free(struct json_call *json);

/* --- gateway_http1.c ---------------------------------------------------------------------------*/

extern const struct http_streaming gateway_streaming;

/* --- gateway_http2.c ---------------------------------------------------------------------------*/

void gateway_http2_begin(struct rpc *rpc, const struct http_request *request);
/* Submits or resumes the response, once the call has something to send. */
void gateway_http2_respond(struct rpc *rpc);

#endif
