/* Sessions: HTTP/2 on a socket. nghttp2 does the protocol; this is the glue between its callbacks
 * and the calls, with the limits that a hostile client meets.
 *
 * Flow control is by hand: the connection's window opens for everything that arrives, a stream's
 * window only for what its call has taken, so a call that does not get on stops itself alone. */
#ifndef SYNOD_FRONT_ETCD_SESSION_H
#define SYNOD_FRONT_ETCD_SESSION_H

#include "front/etcd/session_memory.h"
#include "front/etcd/socket.h"

struct front_session {
    struct front_socket *socket;
    struct io_thread *io;
    nghttp2_session *http2;  /* NULL: there is none, and */
    struct gateway *gateway; /* this takes what its one stream says */
    struct session_memory memory;
    /* The common name in the client's certificate, if the connection has one that was verified: the
     * client is that user, unless it shows a token. Set before the first stream, and kept as long
     * as the session. */
    struct bytes certified;
    struct bytes subject; /* all of that certificate's; only on a raw connection */
    char remote[64];      /* its address */
    uint16_t remote_port;
    bool secure; /* it speaks TLS */
    struct list streams;
    struct list pinged;  /* of them, those that wait for the answer to our ping */
    struct list crowded; /* the core's: calls that wait until more of the output was taken */
    uint32_t holds;      /* the socket's, and one for each call that the core has not released */
    /* Of all calls, not yet handed to nghttp2: what the core makes and the I/O thread gets rid of.
     */
    _Atomic size_t output_bytes;
    uint64_t bucket_ms; /* when the allowances were last filled up */
    uint32_t resets;    /* allowances left */
    uint32_t pings;
    bool abused;
};

/* The callbacks and options that all sessions share. */
enum status front_session_setup(struct etcd_front *front) MUST_CHECK;
void front_session_teardown(struct etcd_front *front);

struct front_session *front_session_open(struct front_socket *socket);
/* One without HTTP/2 (gateway.h; without a gateway, raw.h). */
struct front_session *front_session_open_plain(struct front_socket *socket,
                                               struct gateway *gateway);
void front_session_close(struct front_session *session);
/* A stream of it was released. */
void front_session_let_go(struct front_session *session);
/* False: the connection is of no use any more. */
bool front_session_receive(struct front_session *session, struct bytes bytes);
/* Puts up to about FRONT_GATHER_SIZE bytes into io->gather; false: the connection is of no
 * use any more. */
bool front_session_produce(struct front_session *session);
/* NEWS_ALIVE follows if the client is. All streams that ask meanwhile share one ping. */
void front_session_ping(struct front_session *session, struct stream *stream);
/* GOAWAY; streams end, unary calls go on. */
void front_session_stop(struct front_session *session);
/* Nothing will be read or written any more. */
bool front_session_done(const struct front_session *session);

#endif
