/* An HTTP/1.1 client on the event loop, plain or over TLS. It has one connection, sends one request
 * at a time, and keeps the connection for the next request if the server allows that.
 *
 * It follows no redirects and uses no proxy. http_client_send connects only to `addresses` and sets
 * no timeout, so its caller controls both. http_client_fetch does both for a blocking command. */
#ifndef SYNOD_NET_HTTP_CLIENT_H
#define SYNOD_NET_HTTP_CLIENT_H

#include "net/http/reply.h"
#include "net/net.h"

/* The caller must have validated `method`, `host` and `fields`, which are sent unchanged. */
struct http_client_request {
    struct bytes method; /* empty: send nothing, and succeed when the connection is established */
    struct bytes target; /* path and query; spaces, control and non-ASCII bytes are escaped */
    struct bytes host;   /* the Host field; empty: that of the client's `address` */
    struct bytes fields; /* header lines, each with its CR LF; without Host and Content-Length */
    struct bytes body;
};

struct http_client {
    /* The owner sets these and zeroes the rest. */
    struct net_loop *net;
    struct net_address address; /* whether to use TLS, and the default for the server's name */
    const char *server_name;    /* that the certificate must have; NULL: the address's host */
    struct net_tls *tls;
    struct sockaddr_storage addresses[NET_ADDRESSES_MAX]; /* tried in order, until one accepts */
    uint32_t addresses_count;
    struct http_reply_options options; /* the client sets `head_request` */
    bool at_most_once;                 /* a request that may have arrived is never sent again */
    uv_buf_t read_buffer; /* for http_client_send; the clients of a loop may share it */
    /* Optional callbacks. Only the first can run inside a call to this module. */
    void (*on_attempt)(struct http_client *client); /* it is about to connect to an address */
    void (*on_done)(struct http_client *client);    /* `reply.outcome` is set */
    void (*on_closed)(struct http_client *client);  /* `open` is false; it may be released */
    /* Set for another protocol, instead of a request. It gets no bytes when the connection is
     * ready, and then all input. The owner writes to `stream`. `on_done` reports only failures. */
    void (*on_input)(struct http_client *client, struct bytes input);

    /* The result, valid until the next request. */
    struct http_reply reply;
    int error;     /* libuv's number, if the connection failed; of several addresses, the first's */
    char why[256]; /* the same as text */
    enum net_cause cause; /* if `error` is UV_EPROTO */
    bool own_fault; /* this process lacked descriptors, ports or memory, so it tried no more */

    /* The owner may read these. */
    struct net_stream stream;
    bool open; /* `stream` is in use or still closing */
    bool busy; /* a request is in progress */
    uint32_t addresses_tried;

    /* Private. */
    struct buffer request;
    bool reused; /* the request went out on the connection of an earlier one */
};

/* Appends a request as it is sent. `host` must be set. */
void http_request_write(const struct http_client_request *request, struct buffer *out);

/* Copies the next request, and discards the last result. */
void http_client_set_request(struct http_client *client, const struct http_client_request *request);
/* Starts that request. Without `at_most_once`, it must be safe to repeat: if a reused connection
 * fails before the first byte of the response, it is sent once more on a new one. */
void http_client_send(struct http_client *client);
/* Treats the connection as failed with this libuv error, such as UV_ETIMEDOUT. If the current
 * address has not accepted yet, the next one is tried. `on_done` may run before this returns. */
void http_client_abort(struct http_client *client, int error);
/* Drops the connection and any request, without `on_done`. If it is `open`, `on_closed` follows. */
void http_client_close(struct http_client *client);
/* If the client is still `open`, this runs the loop, so a callback must wait for `on_closed`. */
void http_client_release(struct http_client *client);

/* Resolves `address`, sends the request, and runs the loop until it has ended. It fails with
 * UV_ETIMEDOUT after `timeout_ms` without progress. The loop needs a periodic timer for that.
 * Only one thread of the program may use this function. */
const struct http_reply *http_client_fetch(struct http_client *client,
                                           const struct http_client_request *request,
                                           uint64_t timeout_ms);

#endif
