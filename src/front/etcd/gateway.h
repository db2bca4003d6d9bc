/* The gateway: etcd's API as JSON over HTTP/1.1, for clients that speak nothing else (Patroni,
 * APISIX, OpenStack). A request becomes a call like any other, so who may do what, limits and
 * errors are the same; only what goes over the wire differs.
 *
 * Invariant: a connection has one call at a time. */
#ifndef SYNOD_FRONT_ETCD_GATEWAY_H
#define SYNOD_FRONT_ETCD_GATEWAY_H

#include "front/etcd/socket.h"

struct gateway;

/* http.h's hook: a request was posted on this socket. */
bool gateway_post(void *socket, const struct http_request *request, struct bytes body);
/* Its call ended without output; `text` is copied. */
void gateway_fail(struct gateway *gateway, const char *text);
/* Turns what its call has to say into HTTP, as long as not too much waits. */
void gateway_produce(struct gateway *gateway);
/* Is there a call? */
bool gateway_busy(const struct gateway *gateway);
/* Ends it as when the service stops: streams are over. NULL is allowed, here and below. */
void gateway_stop(struct gateway *gateway);
void gateway_close(struct gateway *gateway);
/* Does the request come from no page in a browser, or from this member's own? (origin.c) */
bool gateway_origin_allowed(const struct front_socket *socket, const struct http_request *request);

#endif
