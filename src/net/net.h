/* How bytes travel: addresses, the rules of TLS, and streams. */
#ifndef SYNOD_NET_NET_H
#define SYNOD_NET_NET_H

#include "base/base.h"

#include <uv.h>

/* Addresses: what people write, as http://host:port or unix:///path, and what the system connects
 * to and listens on.
 *
 * Invariant: an address comes once, however often the system names it; listening on it twice would
 * fail. */

#define NET_HOST_MAX 256
#define NET_ADDRESSES_MAX 4 /* that a name is taken to mean */

struct net_address {
    char host[NET_HOST_MAX]; /* a name or a number, without brackets; or the path of a socket */
    uint16_t port;
    bool local; /* a Unix socket */
    bool tls;
};

/* Reads "http://host:port" or "unix:///path", or the same as https and unixs, where TLS is spoken;
 * a host with colons stands in brackets, and nothing follows the port. Returns NULL, or what is
 * wrong with it, and then the address is all zero. */
const char *net_address_parse(const char *url, struct net_address *ret_address);
/* The same, where `scheme` ("redis") is understood as http is, and with an "s" as https. It is for
 * listeners, so an empty host means 0.0.0.0. */
const char *net_address_parse_as(const char *url, const char *scheme,
                                 struct net_address *ret_address);
/* Both lead to the same place, spoken to in the same way. */
bool net_address_equal(const struct net_address *a, const struct net_address *b);
/* Would listeners at both need the same socket? TLS is ignored, and all wildcards are one. */
bool net_address_same_socket(const struct net_address *a, const struct net_address *b);
/* Is `other` a specific IPv6 address on the port of `address`? A dual-stack wildcard listener
 * would collide with it. */
bool net_address_takes_ipv6(const struct net_address *address, const struct net_address *other);
/* Turns a wildcard into the one that accepts both IP families: [::], or 0.0.0.0 on a system without
 * IPv6. Other addresses stay. */
void net_address_dual_stack(struct sockaddr_storage *at);
/* As a person would write it, without the scheme. */
void net_address_text(const struct net_address *address, struct text *text);

/* Numbers, paths and "localhost" are understood without asking anybody; false: it is a name. */
bool net_address_numeric(const struct net_address *address, struct sockaddr_storage *ret);
/* Distinct ones of those that a name means, at most NET_ADDRESSES_MAX, with the port filled in. */
uint32_t net_address_collect(const struct addrinfo *found, uint16_t port,
                             struct sockaddr_storage *ret_addresses);
/* Both steps, waiting for the name service. Returns 0, or libuv's number of the error. */
int net_address_resolve(const struct net_address *address, struct sockaddr_storage *ret_addresses,
                        uint32_t *ret_count);

/* What net_stream_peer writes for a Unix socket. */
#define NET_PEER_LOCAL "a local socket"

/* What an errno means, to stand in the middle of a line. */
void net_errno_text(int number, struct text *text);

/* TLS: who we are towards the other side of a connection, and whom we believe. One of these serves
 * all connections of a kind: those of clients, those from members, those to members.
 *
 * Invariant: a connection begins with what the files say at that moment, unless that is no good;
 * then what was good before stays in use. Nothing here ever writes a key or a passphrase. */

struct net_tls_config {
    bool accepts; /* connections that come in; otherwise those that we make */
    /* Files in PEM, borrowed as all that is named here. NULL: we have no certificate, which only
     * those who connect can afford. */
    const char *certificate;
    const char *key;
    const char *trusted; /* authorities; NULL: those of the system */
    const char *revoked; /* lists of certificates that count no more, PEM or DER; NULL: none */
    /* Passwords for files that are PKCS #12 stores or have an encrypted key; NULL: none. */
    const char *key_password; /* of `certificate` and `key` */
    const char *trusted_password;
    bool asks;         /* whoever comes in must have a certificate of a trusted authority */
    bool ignores_name; /* a certificate admits a client, but net_stream_name gives no name */
    bool trusts_all;   /* whoever answers is believed: no protection but against listeners */
    /* If any are given, the certificate of the other side must have one of them: as its common
     * name, or as a host that it is for. */
    const char *const *names;
    size_t names_count;
    const char *const *hosts;
    size_t hosts_count;
    const char *const *suites; /* cipher suites by the names of their standards; none: good ones */
    size_t suites_count;
    const char *version_min; /* "TLS1.2" or "TLS1.3"; NULL or "": 1.2 */
    const char *version_max; /* NULL or "": the newest */
    bool http2;              /* it will be spoken on the connections that we make */
    bool http1_only;         /* connections that come in are not offered HTTP/2 */
    /* Hears of files that changed; may be NULL. */
    void *owner;
    void (*on_renewed)(void *owner, const char *certificate, const char *problem);
};

struct net_tls;

/* Reads the files. On failure `error` says which is no good, and why. */
enum status net_tls_open(const struct net_tls_config *config, struct text *error,
                         struct net_tls **ret_tls) MUST_CHECK;
/* Connections that it began may live on. Harmless with NULL. */
void net_tls_close(struct net_tls *tls);
/* Reads the files anew if they have changed, as each new connection does. */
void net_tls_refresh(struct net_tls *tls);
/* When our certificate ends, or an authority of it if that is sooner; in seconds since 1970; 0: we
 * have none. */
int64_t net_tls_expires(const struct net_tls *tls);

/* Makes a certificate that vouches for itself, for these hosts and so many days, and its key, in
 * files that only the owner can read. */
enum status net_tls_make(const char *certificate, const char *key, const char *const *hosts,
                         size_t hosts_count, unsigned days, struct text *error) MUST_CHECK;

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
 * stay where they are. Negative: the stream is lost, which only this says. */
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
