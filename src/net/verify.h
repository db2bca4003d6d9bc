/* OpenSSL contexts and certificate checks, for streams and for the client library, which has no
 * libuv. */
#ifndef SYNOD_NET_VERIFY_H
#define SYNOD_NET_VERIFY_H

#include "net/address.h"
#include "net/tls.h"

#include <openssl/ssl.h>

/* tls.c */
/* The context for a new connection. Reloads the files first if they have changed. */
SSL_CTX *tls_context(struct net_tls *tls);
const struct net_tls_config *tls_config_of(const SSL *ssl);
/* Any thread may call these two. */
bool tls_is_revoked(const SSL *ssl, X509 *certificate);
/* The CAs as last read, which the caller frees. NULL: the connection began with those, or it trusts
 * the system's. */
X509_STORE *tls_newer_cas(const SSL *ssl);

/* verify.c */
/* For SSL_CTX_set_cert_verify_callback: verifies the chain, then extended key usage, revocation
 * and names. */
int verify_certificate(X509_STORE_CTX *store, void *unused);
/* Has the peer's verified certificate lost our trust since its handshake, by the files as last
 * read? Either a CRL lists it or one of its CAs, or its CA was removed. An expiry does not count.
 */
bool verify_is_revoked(const SSL *ssl);
/* Requires the server's certificate to be valid for this host. False: out of memory. */
bool verify_expect(SSL *ssl, const struct net_address *to);
/* Appends the common name. False: there is none, it contains a NUL byte, or it does not fit. */
bool verify_common_name(X509 *certificate, struct text *name);
/* Appends a readable cause of the last failure on `ssl`, and clears OpenSSL's error queue. */
enum net_cause verify_explain(const SSL *ssl, struct text *reason);

#endif
