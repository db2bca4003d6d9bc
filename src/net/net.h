/* How bytes travel: addresses, the rules of TLS, and streams. */
#ifndef SYNOD_NET_NET_H
#define SYNOD_NET_NET_H

#include "net/address.h"
#include "net/tls.h"

#include <uv.h>

/* Streams: one connection, over TCP or a Unix socket, plain or in TLS. Whoever owns one says what
 * happens to the bytes; how they travel is nobody's business but this module's.
 *
 * Invariant: at most one write is under way, and no event comes from inside net_stream_write or
 * net_stream_close (unless there is no descriptor behind the stream). */

/* What the streams of one loop share. */
struct net_loop {
    uv_loop_t *loop;
    struct mem *mem;
    uint8_t *cipher;     /* what was read last of a stream in TLS */
    uint64_t turn_ms;    /* in this turn of the loop */
    uint64_t greeted_ns; /* so long was spent on handshakes */
    char reason[256];    /* why TLS failed last */
};

union net_handle {
    uv_handle_t any;
    uv_stream_t stream;
    uv_tcp_t tcp;
    uv_pipe_t pipe;
};

struct net_stream;
struct net_tls;
struct secure;

/* What the owner of a stream hears. */
struct net_events {
    /* Where the bytes go that come next; asked before each `read`. */
    uv_buf_t (*room)(struct net_stream *stream);
    void (*read)(struct net_stream *stream, struct bytes bytes);
    /* A stream that was connected can be written to. NULL for those that are accepted. */
    void (*connected)(struct net_stream *stream);
    /* What net_stream_write left waiting has gone. */
    void (*written)(struct net_stream *stream);
    /* It is of no use any more, and is to be closed: UV_EOF, or why. */
    void (*lost)(struct net_stream *stream, int error);
    /* After net_stream_close, when the memory may go. */
    void (*closed)(struct net_stream *stream);
};

/* A part of its owner (container_of). */
struct net_stream {
    union net_handle handle;
    struct net_loop *net;
    const struct net_events *events;
    union { /* one is over before the other begins */
        uv_connect_t connect;
        uv_write_t write;
    } request;
    struct buffer rest;    /* of the write under way, if it was copied */
    struct secure *secure; /* what TLS needs; NULL: plain */
    bool writing;
    bool answered; /* one that we make: the other side is there, if not in TLS yet */
    bool detached; /* no descriptor behind it: a test feeds its owner, and takes what is written */
    bool closing;
};

void net_loop_init(struct net_loop *net, uv_loop_t *loop, struct mem *mem);
/* When its streams are closed. */
void net_loop_release(struct net_loop *net);
/* What the number of an error means that a stream was lost with just now. */
const char *net_loop_why(const struct net_loop *net, int error);

/* Each of these makes a stream, which has to be closed whether it succeeds or not. They return 0 or
 * libuv's number of an error. */
int net_stream_accept(struct net_stream *stream, struct net_loop *net, uv_stream_t *listener,
                      const struct net_events *events);
/* `to` is one of the places that `address` stands for. If that says so, TLS is spoken before
 * anything else, by `tls`, and the certificate of the other side must be for it. */
int net_stream_connect(struct net_stream *stream, struct net_loop *net,
                       const struct net_address *address, const struct sockaddr_storage *to,
                       struct net_tls *tls, const struct net_events *events);
void net_stream_detached(struct net_stream *stream, struct net_loop *net,
                         const struct net_events *events);

/* Right after it was accepted: TLS is spoken before anything else, and the owner hears nothing of
 * that. Whoever does not begin with TLS is heard all the same if `plain_too`. */
void net_stream_secure(struct net_stream *stream, struct net_tls *tls, bool plain_too);
/* The common name of the certificate by which the other side has proved who it is; false: it did
 * not have to, or has none. From its first `read` on. */
bool net_stream_name(const struct net_stream *stream, struct text *name);
/* The same for its whole subject, as RFC 2253 writes it. */
bool net_stream_subject(const struct net_stream *stream, struct text *subject);

/* Small writes leave at once; a host that died is asked for after so many seconds. */
void net_stream_tune(struct net_stream *stream, unsigned keepalive_s);
/* Reads, or lets the other side wait; of what has come already `read` may still tell. */
int net_stream_read(struct net_stream *stream, bool on);
static inline uv_buf_t net_vector(const void *data, size_t size)
{
    return (uv_buf_t){.base = (char *)(uintptr_t)data, .len = size};
}
/* Sends the bytes of `vectors`, which it may change. Returns 0: they have gone. 1: some wait, and
 * nothing may be written until `written` comes; they were copied if `copy`, otherwise they must
 * stay where they are. Negative: the stream is lost. An empty vector ends a TLS record. */
int net_stream_write(struct net_stream *stream, uv_buf_t *vectors, unsigned count, bool copy);
/* Bytes that wait. */
size_t net_stream_unsent(const struct net_stream *stream);
/* Takes what was written to a detached stream. */
void net_stream_take(struct net_stream *stream, struct buffer *into);
void net_stream_close(struct net_stream *stream);

/* Who is at the other end, for a line of a log. Returns its port, or 0. */
uint16_t net_stream_peer(const struct net_stream *stream, struct text *text);

/* A connection on its way to another thread's loop. */
struct net_passage {
    int descriptor;
    bool local;
    void *secure; /* OpenSSL's part of it; NULL: plain */
};

/* Takes the connection out of a stream, which then can only be closed; false: it has to stay. */
bool net_stream_leave(struct net_stream *stream, struct net_passage *ret_passage);
/* On the other thread, as net_stream_accept. */
int net_stream_enter(struct net_stream *stream, struct net_loop *net,
                     const struct net_passage *passage, const struct net_events *events);
/* Nobody takes it. */
void net_passage_end(const struct net_passage *passage);

/* Listens; `on_connection` gets the handle, whose `data` is the owner's. It has to be closed
 * (uv_close) whether this succeeds or not. */
int net_listen(union net_handle *listener, uv_loop_t *loop, const struct sockaddr_storage *at,
               int backlog, uv_connection_cb on_connection);

#endif
