/* TLS: who we are towards the other side of a connection, and whom we believe. One of these serves
 * all connections of a kind: those of clients, those from members, those to members.
 *
 * Invariant: a connection begins with what the files say at that moment, unless that is no good;
 * then what was good before stays in use. Nothing here ever writes a key or a passphrase. */
#ifndef SYNOD_NET_TLS_H
#define SYNOD_NET_TLS_H

#include "base/base.h"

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
    bool asks;         /* clients must present a certificate from a trusted CA */
    bool ignores_name; /* a certificate admits a client, but net_stream_name gives no name */
    bool trusts_all;   /* skips verification of the server's certificate */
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

#endif
