/* OpenSSL contexts and certificate checks, for streams and for the client library, which has no
 * libuv. */
#ifndef SYNOD_NET_VERIFY_H
#define SYNOD_NET_VERIFY_H

#include "net/address.h"
#include "net/tls.h"

#include <openssl/ssl.h>

/* tls.c */
/* The context for a new connection: the files are looked at. */
SSL_CTX *tls_context(struct net_tls *tls);
const struct net_tls_config *tls_config_of(const SSL *ssl);
bool tls_is_revoked(const SSL *ssl, X509 *certificate);

/* verify.c */
/* For SSL_CTX_set_cert_verify_callback: verifies the chain, then extended key usage, revocation
 * and names. */
int verify_certificate(X509_STORE_CTX *store, void *unused);
/* The certificate of the other side has to be for this host. False: there is no memory. */
bool verify_expect(SSL *ssl, const struct net_address *to);
/* False: it has none, or one that is not whole. */
bool verify_common_name(X509 *certificate, struct text *name);
/* Why the last call on `ssl` failed, for a person; empties OpenSSL's queue of errors. */
void verify_explain(const SSL *ssl, struct text *reason);

#endif
