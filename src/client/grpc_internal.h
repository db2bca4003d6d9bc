/* What the files of the gRPC client share; nobody else includes it.
 *
 * A connection knows its calls, a call its connection; the session between them is touched by both.
 */
#ifndef SYNOD_CLIENT_GRPC_INTERNAL_H
#define SYNOD_CLIENT_GRPC_INTERNAL_H

#include "client/grpc_client.h"

#include <nghttp2/nghttp2.h>

#define GRPC_PREFIX_SIZE 5 /* before each message: compressed flag, length */

#define GRPC_OUT_CAPACITY (64 * 1024)
#define GRPC_NO_MEMORY "out of memory"

/* --- grpc_socket.c: each of these calls connection_fail when it fails ------------------------ */
void connection_socket_open(struct grpc_connection *connection);
void connection_socket_close(struct grpc_connection *connection);
/* epoll has reported these. */
void connection_socket_events(struct grpc_connection *connection, uint32_t events);
/* Writes what the session has, as far as the socket takes it. */
void connection_flush(struct grpc_connection *connection);

/* --- grpc_connection.c ----------------------------------------------------------------------- */
/* The endpoint's time to speak begins now. */
void connection_dialled(struct grpc_connection *connection);
/* Gives the session what has come; false: the connection has failed. */
bool connection_feed(struct grpc_connection *connection, struct bytes bytes);
/* Puts the session's next frames into `out`, which is empty; false: there are none. */
bool connection_fill(struct grpc_connection *connection);
/* Marks a connection as having something to write. */
void connection_touch(struct grpc_connection *connection);
void connection_fail(struct grpc_connection *connection, const char *why);
/* The same with the next flush, for where no callback may come. */
void connection_fail_later(struct grpc_connection *connection, const char *why);

/* --- grpc_call.c ----------------------------------------------------------------------------- */
/* Ends an active call with its status: unlinks it, then tells its owner. */
void call_end(struct grpc_call *call);
/* The same with a status of our own making. */
void call_end_with(struct grpc_call *call, int code, const char *message);
/* Takes a call off its connection and lists; it may be begun again. */
void call_detach(struct grpc_call *call);
/* The server has ended its side of a stream. */
void call_on_last_frame(nghttp2_session *session, int32_t stream);
/* nghttp2's callbacks that concern one stream. */
void call_set_callbacks(nghttp2_session_callbacks *callbacks);

#endif
