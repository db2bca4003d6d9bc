/* What a stream that speaks TLS has besides, and what stream.c leaves to it.
 *
 * Between the system and OpenSSL the bytes pass through memory: what came is read by it from
 * `input`, what it has to say gathers in `owed`. So sockets stay libuv's. Invariant: the owner of a
 * stream hears and says nothing before the handshake is over, and OpenSSL may say something of its
 * own at any time without the owner knowing. */
#ifndef SYNOD_NET_SECURE_H
#define SYNOD_NET_SECURE_H

#include "net/net.h"
#include "net/verify.h"

struct secure {
    SSL *ssl;
    struct bytes input; /* what came, and was not read yet */
    struct buffer owed; /* what is to be sent, behind what is being sent */
    bool established;
    bool sending;
    bool plain_too; /* who does not begin with a handshake may speak plainly */
};

/* A connection that begins now, as the files are now; `to` is NULL if it was accepted. */
SSL *secure_begin(struct net_tls *tls, const struct net_address *to);
void secure_attach(struct net_stream *stream, SSL *ssl);
void secure_release(struct net_stream *stream);
/* Nothing is on its way in it, so that it can leave the stream. */
bool secure_at_rest(const struct secure *secure);
SSL *secure_detach(struct secure *secure);
/* Where encrypted bytes go that come next; no room if it is the turn of others. */
uv_buf_t secure_room(struct net_stream *stream);
void secure_take(struct net_stream *stream, struct bytes bytes);
/* The connection is there, and we have the first word. */
void secure_greet(struct net_stream *stream);
int secure_write(struct net_stream *stream, const uv_buf_t *vectors, unsigned count);
/* Says that nothing more will come, if the system takes it at once. */
void secure_farewell(struct net_stream *stream);

#endif
