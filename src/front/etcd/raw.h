/* Raw connections: those that speak another protocol than HTTP (front.h: front_protocol). Such a
 * connection is one streaming call, whose messages are the bytes as they arrive, and whose output
 * leaves as it is. So TLS, threads, users and all budgets are those of every other client.
 *
 * The call is half closed when the client sends no more, or the member stops. If it ends well, the
 * connection is closed behind its output; if it fails, at once. */
#ifndef SYNOD_FRONT_ETCD_RAW_H
#define SYNOD_FRONT_ETCD_RAW_H

#include "front/etcd/socket.h"

/* Begins the call of socket->protocol. Its session is the socket's, and ends it. */
struct stream *raw_open(struct front_socket *socket);
void raw_receive(struct stream *stream, struct bytes bytes);
/* Hands the call what has waited for it, and moves its output to io->gather. */
void raw_produce(struct stream *stream);
/* Reads the socket if that is `allowed` and the call keeps up; otherwise lets the client wait. */
void raw_read(struct stream *stream, bool allowed);

#endif
