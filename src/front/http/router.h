/* The HTTP router: finds the handler for a method and a path, the same way for HTTP/1.1 and HTTP/2.
 * A request is a call (front/server/call.h), so its handler runs on the core thread, may respond
 * later, and is bound by the server's budgets. README.md has an example. */
#ifndef SYNOD_FRONT_HTTP_ROUTER_H
#define SYNOD_FRONT_HTTP_ROUTER_H

#include "front/http/parser.h"
#include "front/server/call.h"

#define HTTP_TYPE_TEXT "text/plain; charset=utf-8"
#define HTTP_TYPE_JSON "application/json"
#define HTTP_ROUTE_TABLES_MAX 8
/* Marks the refusal of a write after a pause (failure_paused). Its status alone does not tell a
 * program that nothing was changed. */
#define HTTP_PAUSED_HEADER "X-Synod-Paused"

/* A request, as its handler sees it. The bytes are valid until the handler returns. */
struct route_request {
    void *owner; /* as passed to http_router_add */
    struct bytes method;
    struct bytes path;     /* percent-decoded if the route has `decodes_path` */
    struct bytes raw_path; /* as the client sent it */
    struct bytes query;    /* not decoded; see http_query_value, and parser.h */
    struct bytes headers;  /* see http_header_value */
    struct bytes body;
    const char *remote;       /* the client's address; also in call->stream.session */
    struct bytes certificate; /* the common name in its verified certificate; or empty */
};

struct http_header {
    const char *name;
    const char *value;
};

struct http_response {
    unsigned status;
    const char *type;                  /* Content-Type */
    const struct http_header *headers; /* further headers, terminated by a NULL name; or NULL */
    struct bytes body;
};

struct http_route {
    const char *method; /* NULL matches any method. "GET" also matches HEAD. */
    const char *path;   /* matched before decoding. A final '*' matches any suffix. */
    /* Must call http_respond or fail the call, now or later. */
    void (*handle)(struct call *call, const struct route_request *request);
    size_t body_max;   /* a larger body gets status 413. If 0, the body is ignored. */
    bool waits;        /* it may wait for minutes, so a shutdown fails it with status 503 */
    bool decodes_path; /* a malformed escape in the path then gets status 400 */
    /* Optional. Whether a request for this path waits while the member is catching up. */
    bool (*needs_data)(struct bytes raw_path);
    /* These two are optional, and run only for a call that has a state (call_state).
     * The call has ended: it was answered, it failed, or the client has gone. */
    void (*over)(struct call *call);
    /* Follows call_wake, unless the call has ended. */
    void (*woken)(struct call *call);
    /* Replaces `handle`, for a route that streams on the I/O thread (exchange.h). */
    const struct http_streaming *streaming;
    /* The response to a body above `body_max`, for clients that act on its text. The body is then
     * read and dropped, so that a client that is still sending gets the response. May be NULL. */
    const char *too_large;
    bool unimplemented; /* `too_large` has status 501, because a smaller body would not help */
};

/* The routes of a listener. Pass `&router->protocol` in front_config.listen_protocols. */
struct http_router {
    struct front_protocol protocol;
    bool single_request; /* an HTTP/1.1 connection closes after its first response */
    bool exact_errors;   /* no line break follows the text of a failed call */
    unsigned (*status_of)(enum grpc_code code); /* of a failed call; http_status_of at first */
    struct {
        const struct http_route *routes;
        void *owner;
    } tables[HTTP_ROUTE_TABLES_MAX];
    uint32_t tables_count;
};

/* The transports of a listener that speaks only HTTP/1.1. For HTTP/2 as well, use http_transports
 * (front/grpc/grpc.h). */
extern const struct transport *const http1_transports[];

void http_router_init(struct http_router *router, const struct transport *const *transports);
/* Adds a table of routes, terminated by a NULL path, before the front starts to serve. The first
 * route that matches is used. If none does, the status is 404. */
void http_router_add(struct http_router *router, const struct http_route *routes, void *owner);

/* The value of the first header with this name, in any case. False: there is none. */
bool http_header_value(const struct route_request *request, const char *name,
                       struct bytes *ret_value);
/* The decoded value of the next parameter with this name. Takes parameters from the front of
 * `query`, so repeated calls return all values. False: there is none left. */
bool http_query_value(struct arena *arena, struct bytes *query, const char *name,
                      struct bytes *ret_value);

/* Sends the response and ends the call. Copies everything. Does nothing if the call has ended. */
void http_respond(struct call *call, const struct http_response *response);
/* Sends only the header. The handler writes `body.size` bytes, and then finishes the call. */
void http_respond_header(struct call *call, const struct http_response *response);
void http_respond_text(struct call *call, unsigned status, const char *text);
/* The HTTP status for a call that failed with this code. */
unsigned http_status_of(enum grpc_code code);

#endif
