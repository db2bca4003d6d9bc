/* The TLS layer of a stream, which stream.c calls.
 *
 * OpenSSL works on memory only: it reads encrypted bytes from `input`, and writes to an output
 * buffer. So libuv keeps control of the sockets.
 *
 * Invariant: the stream's owner neither reads nor writes before the handshake is complete. OpenSSL
 * may send messages of its own at any time, which the owner does not see. */
#ifndef SYNOD_NET_SECURE_H
#define SYNOD_NET_SECURE_H

#include "net/net.h"
#include "net/verify.h"

struct secure {
    SSL *ssl;
    struct bytes input;   /* received, and not yet read by OpenSSL */
    struct buffer unsent; /* encrypted output, to follow the write in progress */
    bool established;
    bool sending;
    bool plain_too; /* a client that sends no handshake may continue without TLS */
};

/* Creates a TLS connection from the current certificate files. `to` is NULL if it was accepted. */
SSL *secure_begin(struct net_tls *tls, const struct net_address *to);
void secure_attach(struct net_stream *stream, SSL *ssl);
void secure_release(struct net_stream *stream);
/* True if no input or output is buffered, so that the connection can move to another thread. */
bool secure_is_idle(const struct secure *secure);
SSL *secure_detach(struct secure *secure);
/* The buffer for the next encrypted input. It is empty if an incoming handshake must wait for the
 * next loop iteration. */
uv_buf_t secure_buffer(struct net_stream *stream);
void secure_input(struct net_stream *stream, struct bytes bytes);
/* Starts the client's side of the handshake, once the socket has connected. */
void secure_connect(struct net_stream *stream);
int secure_write(struct net_stream *stream, const uv_buf_t *vectors, unsigned count);
/* Sends close_notify, if the kernel takes it at once. */
void secure_shutdown(struct net_stream *stream);

#endif
