/* Network streams on libuv: one connection over TCP or a Unix socket, plain or TLS, as its address
 * says. The stream's owner gets the same callbacks in every case, so no protocol needs code for a
 * transport. This header also brings in addresses (address.h) and the TLS settings (tls.h). */
#ifndef SYNOD_NET_NET_H
#define SYNOD_NET_NET_H

#include "net/address.h"
#include "net/tls.h"

#include <uv.h>

/* Invariant: a stream has at most one write in progress, and no callback runs inside
 * net_stream_write or net_stream_close (except for a detached stream, which has no descriptor). */

/* What the streams of one loop share. */
struct net_loop {
    uv_loop_t *loop;
    struct mem *mem;
    uint8_t *cipher;       /* the read buffer for encrypted input */
    uint64_t iteration_ms; /* the loop's time, which identifies the current iteration */
    uint64_t handshake_ns; /* time spent on TLS handshakes in that iteration */
    char reason[256];      /* the cause of the last TLS failure */
    enum net_cause cause;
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

/* The callbacks of a stream's owner. */
struct net_events {
    /* Returns the buffer for the next input. Called before each `read`. */
    uv_buf_t (*buffer)(struct net_stream *stream);
    void (*read)(struct net_stream *stream, struct bytes bytes);
    /* An outgoing connection is ready for writing. NULL for accepted streams. */
    void (*connected)(struct net_stream *stream);
    /* A write that had to wait has completed. May be NULL, unless the stream is detached. */
    void (*written)(struct net_stream *stream);
    /* The stream has failed, and the owner must close it. `error` is UV_EOF or another libuv
     * error. */
    void (*lost)(struct net_stream *stream, int error);
    /* An incoming handshake has input, but this loop iteration has no time left for it. It is
     * polled again, unless the owner pauses reading. `begun`: it was answered once. May be NULL. */
    void (*postponed)(struct net_stream *stream, bool begun);
    /* Follows net_stream_close. The stream's memory may now be freed. */
    void (*closed)(struct net_stream *stream);
    /* After this many bytes in one loop iteration, the rest waits for the next. 0: up to 32 reads.
     */
    uint32_t burst_max;
};

/* Embedded in its owner, which the callbacks find with container_of. */
struct net_stream {
    union net_handle handle;
    struct net_loop *net;
    const struct net_events *events;
    union { /* connecting ends before the first write */
        uv_connect_t connect;
        uv_write_t write;
    } request;
    struct buffer rest;    /* the unsent part of a write, if it was copied */
    struct secure *secure; /* the TLS state; NULL: plain */
    int64_t written;       /* bytes that were passed to net_stream_write */
    int64_t delivered;     /* of those, when net_stream_delivering was last true */
    uint32_t burst;        /* bytes that were read without a pause */
    bool writing;
    bool answered; /* outgoing: the server has accepted, but TLS may not be ready */
    bool detached; /* no descriptor: a test feeds the owner and takes the output */
    bool closing;
};

/* From here on, the process ignores SIGPIPE: a broken connection is an error of its write. */
void net_loop_init(struct net_loop *net, uv_loop_t *loop, struct mem *mem);
/* Call this after all its streams are closed. */
void net_loop_release(struct net_loop *net);
/* Describes the error that was just passed to `lost`. */
const char *net_loop_why(const struct net_loop *net, int error);

/* The next three functions initialize a stream, which must be closed even if they fail. The first
 * two return 0 or a libuv error. */
int net_stream_accept(struct net_stream *stream, struct net_loop *net, uv_stream_t *listener,
                      const struct net_events *events);
/* `to` is one of the socket addresses that `address` resolves to. If `address` asks for TLS, the
 * handshake uses `tls`, and the server's certificate must be valid for the address's host. */
int net_stream_connect(struct net_stream *stream, struct net_loop *net,
                       const struct net_address *address, const struct sockaddr_storage *to,
                       struct net_tls *tls, const struct net_events *events);
void net_stream_detached(struct net_stream *stream, struct net_loop *net,
                         const struct net_events *events);

/* Enables TLS on a stream that was just accepted. The owner sees nothing of the handshake. With
 * `plain_too`, a client that does not begin with a handshake is served without TLS. */
void net_stream_secure(struct net_stream *stream, struct net_tls *tls, bool plain_too);
/* Call it right after net_stream_secure. The client may then present no certificate, but one that
 * it presents must still be valid. */
void net_stream_allow_anonymous(struct net_stream *stream);
/* Appends the common name of the peer's verified certificate. False: none was required, or it has
 * no name. Valid from the first `read` on. */
bool net_stream_name(const struct net_stream *stream, struct text *name);
/* The same for its whole subject, as Java's X500Principal.getName() and as OpenSSL spell it. */
bool net_stream_subject(const struct net_stream *stream, struct text *java, struct text *openssl);
/* By the files as last read: does a CRL list the peer's certificate, or was its CA removed? */
bool net_stream_is_revoked(const struct net_stream *stream);

/* Sets TCP_NODELAY, and enables TCP keepalive after this many idle seconds. */
void net_stream_tune(struct net_stream *stream, unsigned keepalive_s);
/* Starts or pauses reading. After a pause, `read` may still deliver input that had arrived. */
int net_stream_read(struct net_stream *stream, bool on);
static inline uv_buf_t net_vector(const void *data, size_t size)
{
    return (uv_buf_t){.base = (char *)(uintptr_t)data, .len = size};
}
/* Sends the bytes of `vectors`, and may modify that array. An empty vector ends a TLS record.
 * Returns 0 if everything was sent, or a negative libuv error if the stream has failed. Returns 1
 * if some bytes must wait: the owner must then not write until `written`, and must keep the bytes
 * valid until then unless it passed `copy`. */
int net_stream_write(struct net_stream *stream, uv_buf_t *vectors, unsigned count, bool copy);
/* How many bytes of the current write are still unsent. */
size_t net_stream_unsent(const struct net_stream *stream);
/* Is output waiting to be sent, here or in the kernel's TCP queue? */
bool net_stream_backlogged(const struct net_stream *stream);
/* Is it backlogged, and has the other side received anything since this was last true? */
bool net_stream_delivering(struct net_stream *stream);
/* Writes to a TCP socket wait while the kernel has about this many bytes that it has not sent. */
void net_stream_limit_unsent(struct net_stream *stream, int size);
/* How many bytes of input wait in the kernel. */
size_t net_stream_unread(const struct net_stream *stream);
/* Has the other side closed or reset the connection, even if input is still unread? */
bool net_stream_hung_up(const struct net_stream *stream);
/* The time since the kernel last received input. False: it is unknown, as for a Unix socket. */
bool net_stream_silence(const struct net_stream *stream, uint64_t *ret_ms);
/* Closing will reset the connection, so that the kernel frees its unsent output at once. */
void net_stream_discard_on_close(struct net_stream *stream);
/* Takes what was written to a detached stream. */
void net_stream_take(struct net_stream *stream, struct buffer *into);
void net_stream_close(struct net_stream *stream);

/* Appends the peer's address, for a log line. Returns its port, or 0. */
uint16_t net_stream_peer(const struct net_stream *stream, struct text *text);

/* A connection on its way to another thread's loop. */
struct net_handoff {
    int descriptor;
    bool local;
    void *secure; /* OpenSSL's part of it; NULL: plain */
};

/* Takes the connection out of a stream, which can then only be closed. False: it cannot move
 * now. */
bool net_stream_export(struct net_stream *stream, struct net_handoff *ret_handoff);
/* On the other thread, as net_stream_accept. */
int net_stream_adopt(struct net_stream *stream, struct net_loop *net,
                     const struct net_handoff *handoff, const struct net_events *events);
/* Closes a connection that no thread will adopt. */
void net_handoff_close(const struct net_handoff *handoff);

/* Starts to listen. `on_connection` gets the handle, whose `data` is free for the owner. The handle
 * must be closed with uv_close even if this fails. */
int net_listen(union net_handle *listener, uv_loop_t *loop, const struct sockaddr_storage *at,
               int backlog, uv_connection_cb on_connection);
/* Do connections wait in the kernel to be accepted? */
bool net_listener_has_queue(const union net_handle *listener);

#endif
