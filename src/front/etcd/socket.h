/* Sockets: a client's connection. The first bytes decide what is spoken on it: the HTTP/2
 * preface, the first byte of another protocol, or else HTTP/1.1.
 *
 * Invariant: at most one write is under way, and while one is, nothing is read: a client
 * that does not take its answers cannot ask for more. (Raw connections are read on: see raw.c.) */
#ifndef SYNOD_FRONT_ETCD_SOCKET_H
#define SYNOD_FRONT_ETCD_SOCKET_H

#include "front/etcd/internal.h"
#include "net/stream.h"

struct front_session;
struct gateway;

struct front_socket {
    struct list link;
    struct list dirty;
    struct io_thread *io;
    struct net_stream stream;
    struct timer timer; /* handshake, idling without a call, a write that goes nowhere */
    uint8_t sniffed_size;
    uint8_t sniffed[4];
    bool moved;      /* another I/O thread has the connection now */
    bool pages_only; /* it may make no calls */
    bool closing;
    bool ending; /* close when everything is written */
    struct front_session *session;
    struct http_session *http;
    struct gateway *gateway;         /* of http, once something was posted */
    struct front_protocol *protocol; /* NULL: HTTP, or not known yet */
    struct stream *raw;              /* the one stream of its session */
};

/* Accepts one connection of a listener. */
/* `tls`: it is spoken there; NULL: it is not. Others are heard there all the same if `plain_too`.
 * `protocol`: the only one that is spoken there, or NULL. */
void front_socket_accept(struct etcd_front *front, uv_stream_t *listener, struct net_tls *tls,
                         bool plain_too, bool pages_only, struct front_protocol *protocol);
/* A socket without a descriptor, and the other end of it: appends what it has written, which is
 * under way until then. */
struct front_socket *front_socket_detached(struct io_thread *io);
void front_socket_take(struct front_socket *socket, struct buffer *into);
/* Takes over a connection whose first bytes another I/O thread has read; `protocol` NULL: HTTP/2.
 */
void front_socket_adopt(struct io_thread *io, const struct net_passage *passage,
                        struct front_protocol *protocol, struct bytes bytes);
/* Reads, or lets the client wait. */
void front_socket_read(struct front_socket *socket, bool on);
/* Bytes came in. */
void front_socket_receive(struct front_socket *socket, struct bytes bytes);
/* There is something to write. */
void front_socket_touch(struct front_socket *socket);
/* Writes what there is; called once a turn for what was touched. */
void front_socket_flush(struct front_socket *socket);
/* Closes at once. */
void front_socket_close(struct front_socket *socket);
/* Ends in order: what is under way is answered. */
void front_socket_stop(struct front_socket *socket);
/* The preface and the first SETTINGS are there: the handshake is over. */
void front_socket_established(struct front_socket *socket);

#endif
