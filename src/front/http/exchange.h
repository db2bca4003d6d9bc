/* What the HTTP/1.1 and HTTP/2 transports share with the router, on the I/O thread; and what the
 * HTTP/1.1 transport offers to a streaming route. */
#ifndef SYNOD_FRONT_HTTP_EXCHANGE_H
#define SYNOD_FRONT_HTTP_EXCHANGE_H

#include "front/http/router.h"

extern const struct transport http1_transport;

/* --- Routing -----------------------------------------------------------------------------------*/

struct route_match {
    const struct http_route *route; /* never NULL */
    void *owner;
};

/* The socket's protocol must be that of a struct http_router. */
struct route_match http_route_find(const struct front_socket *socket,
                                   const struct http_request *request);
/* Binds a new stream to a route, and begins the message for its call. `headers` alternates names
 * and values, each written by buffer_sized. The transport appends the body, and sends the message
 * as EVENT_MESSAGE. False: the stream has failed. */
bool http_route_begin(struct stream *stream, struct route_match match,
                      const struct http_request *request, struct bytes headers,
                      struct buffer *message);
/* Sets the stream's token from the value of an Authorization header. */
void http_set_token(struct stream *stream, struct bytes value);

/* --- Responses ---------------------------------------------------------------------------------*/

/* The header of a response reaches the transport as the stream's metadata: the status and the body
 * size as varints, then names and values as in a request. The body is the stream's output. */
void http_encode_header(struct buffer *out, const struct http_response *response);
/* The value of the Date header. It is valid until this thread calls the function again. */
const char *http_date(void);
/* Gives a stream the response for its failure, if the handler has not begun one. */
void http_render_failure(struct stream *stream);

/* --- Streaming routes --------------------------------------------------------------------------*/

/* A route whose request and response are streams, translated on the I/O thread. These functions
 * serve it over HTTP/1.1, where a connection has one call at a time. */
struct http_streaming {
    /* Begins the call. The "body" of a WebSocket handshake is the input that follows it. */
    void (*begin)(struct front_socket *socket, const struct http_request *request,
                  struct bytes body);
    /* Writes the next part of the response with the functions below. False: there is none yet. */
    bool (*produce)(struct stream *stream);
    /* The next three are used after http1_upgrade. */
    void (*input)(struct stream *stream, struct bytes bytes);
    bool (*congested)(struct stream *stream);    /* should reading pause? */
    bool (*check_upload)(struct stream *stream); /* as transport.check_uploads */
};

/* The connection's output buffer. */
struct buffer *http1_output(struct front_socket *socket);
/* From now on the connection's input goes to the route. */
void http1_upgrade(struct front_socket *socket);
/* Sends a part of a JSON response with status 200. */
void http1_send_chunk(struct front_socket *socket, struct bytes json);
/* Ends the call, and its stream is gone. `last` is the whole response, unless http1_send_chunk has
 * sent it (`chunked`). With NULL the connection closes: after an upgrade, or to leave a chunked
 * response incomplete. */
void http1_finish(struct front_socket *socket, const struct http_response *last, bool chunked);

#endif
