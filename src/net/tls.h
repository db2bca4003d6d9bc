/* TLS settings: our certificate, the trusted CAs, and the rules for peers. One struct net_tls
 * serves all connections of a kind: from clients, from members, or to members.
 *
 * Invariant: each new connection uses the files as they are at that time. If they are invalid, the
 * last valid ones stay in use. Nothing here ever prints a key or a passphrase. */
#ifndef SYNOD_NET_TLS_H
#define SYNOD_NET_TLS_H

#include "base/base.h"

struct net_tls_config {
    bool accepts; /* for incoming connections; otherwise for outgoing ones */
    /* Paths of PEM files. All strings and arrays in this struct are borrowed. `certificate` may be
     * NULL only for outgoing connections. */
    const char *certificate;
    const char *key;
    const char *trusted; /* CA certificates; NULL: the system's */
    const char *revoked; /* CRLs, in PEM or DER; NULL: none */
    /* Passwords for files that are PKCS #12 stores or have an encrypted key; NULL: none. */
    const char *key_password; /* of `certificate` and `key` */
    const char *trusted_password;
    bool asks;         /* clients must present a certificate from a trusted CA */
    bool ignores_name; /* a certificate admits a client, but net_stream_name gives no name */
    bool trusts_all;   /* skips verification of the server's certificate */
    /* If either list has entries, the peer's certificate must have one of `names` as its common
     * name, or be valid for one of `hosts`. */
    const char *const *names;
    size_t names_count;
    const char *const *hosts;
    size_t hosts_count;
    const char *const *suites; /* IANA names of cipher suites; none: secure defaults */
    size_t suites_count;
    const char *version_min; /* "TLS1.2" or "TLS1.3"; NULL or "": 1.2 */
    const char *version_max; /* NULL or "": the newest */
    /* Outgoing connections also accept the old TLS 1.2 servers that Go's clients accept. */
    bool lenient;
    bool http2;      /* outgoing connections offer HTTP/2 by ALPN */
    bool http1_only; /* incoming connections are not offered HTTP/2 */
    /* Called after changed files were read; `problem` is NULL on success. Without a certificate of
     * our own, it gets the path of the CAs. May be NULL. */
    void *owner;
    void (*on_renewed)(void *owner, const char *certificate, const char *problem);
};

struct net_tls;

/* Reads the files. On failure, `error` names the invalid file and the cause. */
enum status net_tls_open(const struct net_tls_config *config, struct text *error,
                         struct net_tls **ret_tls) MUST_CHECK;
/* Connections that were made with it may stay open. NULL is allowed. */
void net_tls_close(struct net_tls *tls);
/* Reloads the files if they have changed. Each new connection does this too. */
void net_tls_refresh(struct net_tls *tls);
/* A number that grows whenever a reload may have changed the outcome of a handshake. */
uint64_t net_tls_reloads(const struct net_tls *tls);
/* The Unix time at which our certificate or one of its CAs expires; 0: there is no certificate. */
int64_t net_tls_expires(const struct net_tls *tls);
/* The same for the certificate alone, as the next handshake would present it. `tls` may be NULL. */
uint64_t net_tls_leaf_expires(struct net_tls *tls);

struct net_tls_state {
    int64_t expires;    /* as net_tls_expires */
    int64_t life;       /* of the certificate that expires then, in seconds */
    bool files_invalid; /* the files on disk were rejected, and earlier ones are in use */
    bool trust_lost;    /* our own CAs and CRLs accepted our certificate earlier, but do not now */
};

/* Reloads changed files, and verifies our certificate as of now. Invalid files are tried again at
 * growing intervals. */
struct net_tls_state net_tls_inspect(struct net_tls *tls);

/* Creates a key and a self-signed certificate for these hosts, valid for `days`. Only the files'
 * owner can read them. */
enum status net_tls_self_sign(const char *certificate, const char *key, const char *const *hosts,
                              size_t hosts_count, unsigned days, struct text *error) MUST_CHECK;

#endif
