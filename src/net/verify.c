/* What OpenSSL does not know about certificates: who is meant by one, which names are let in, and
 * how to tell people why somebody was not. */
#include "net/secure.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

/* --- Names ------------------------------------------------------------------------------------*/

bool verify_common_name(X509 *certificate, struct text *name)
{
    X509_NAME *subject = X509_get_subject_name(certificate);
    /* Of several the last counts, as for etcd and for the authorities that are written in Go. */
    int at = -1;
    for (int next; (next = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;)
        at = next;
    unsigned char *utf8 = NULL;
    int size = at < 0 ? -1
                      : ASN1_STRING_to_UTF8(
                            &utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    /* A name that ends early for some is none. */
    bool good = size > 0 && memchr(utf8, '\0', (size_t)size) == NULL;
    if (good)
        text_bytes(name, bytes_of(utf8, (size_t)size));
    OPENSSL_free(utf8);
    return good && !name->truncated;
}

static bool is_for_host(X509 *certificate, const char *host)
{
    return X509_check_ip_asc(certificate, host, 0) == 1 ||
           X509_check_host(certificate, host, 0, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) == 1;
}

static bool is_allowed(const struct net_tls_config *config, X509 *certificate)
{
    char room[256];
    struct text name = text_of(room, sizeof room);
    bool named = config->names_count > 0 && verify_common_name(certificate, &name);
    for (size_t i = 0; named && i < config->names_count; i++) {
        if (strcmp(room, config->names[i]) == 0)
            return true;
    }
    for (size_t i = 0; i < config->hosts_count; i++) {
        if (is_for_host(certificate, config->hosts[i]))
            return true;
    }
    return config->names_count + config->hosts_count == 0;
}

/* OpenSSL asks for every certificate of the chain, the one of the other side last. */
int verify_certificate(int good, X509_STORE_CTX *store)
{
    const SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    X509 *certificate = X509_STORE_CTX_get_current_cert(store);
    if (!good)
        return 0;
    int error = X509_V_OK;
    if (tls_is_revoked(ssl, certificate))
        error = X509_V_ERR_CERT_REVOKED;
    else if (X509_STORE_CTX_get_error_depth(store) == 0 &&
             !is_allowed(tls_config_of(ssl), certificate))
        error = X509_V_ERR_CERT_REJECTED;
    if (error != X509_V_OK)
        X509_STORE_CTX_set_error(store, error);
    return error == X509_V_OK;
}

/* The other side's certificate, if it was asked for and is good. */
static X509 *verified(const struct net_stream *stream)
{
    const SSL *ssl = stream->secure != NULL ? stream->secure->ssl : NULL;
    bool good = ssl != NULL && (SSL_get_verify_mode(ssl) & SSL_VERIFY_PEER) != 0 &&
                SSL_get_verify_result(ssl) == X509_V_OK;
    return good ? SSL_get0_peer_certificate(ssl) : NULL;
}

bool verify_expect(SSL *ssl, const struct net_address *to)
{
    const char *host = to->local ? "localhost" : to->host;
    X509_VERIFY_PARAM *rules = SSL_get0_param(ssl);
    if (X509_VERIFY_PARAM_set1_ip_asc(rules, host) == 1)
        return true;
    X509_VERIFY_PARAM_set_hostflags(rules, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                                               X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return SSL_set1_host(ssl, host) == 1 && SSL_set_tlsext_host_name(ssl, host) == 1;
}

bool net_stream_name(const struct net_stream *stream, struct text *name)
{
    return verified(stream) != NULL && verify_common_name(verified(stream), name);
}

bool net_stream_subject(const struct net_stream *stream, struct text *subject)
{
    const unsigned long in_utf8 = XN_FLAG_RFC2253 & ~(unsigned long)ASN1_STRFLGS_ESC_MSB;
    BIO *printed = verified(stream) != NULL ? BIO_new(BIO_s_mem()) : NULL;
    char *data = NULL;
    bool good =
        printed != NULL &&
        X509_NAME_print_ex(printed, X509_get_subject_name(verified(stream)), 0, in_utf8) > 0;
    long size = good ? BIO_get_mem_data(printed, &data) : 0;
    if (good)
        text_bytes(subject, bytes_of(data, (size_t)size));
    BIO_free(printed);
    return good && !subject->truncated;
}

/* --- Reasons ----------------------------------------------------------------------------------*/

static void explain_certificate(long verdict, struct text *reason)
{
    text_add(reason, "its certificate is refused: ");
    if (verdict == X509_V_ERR_CERT_REJECTED)
        text_add(reason, "it has none of the names that are allowed here");
    else if (verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH)
        text_add(reason, "it is not for the host that was dialled");
    else
        text_add(reason, X509_verify_cert_error_string(verdict));
}

/* What the other side found wrong, in its own word. */
static void explain_alert(unsigned long error, int alert, struct text *reason)
{
    const char *word = SSL_alert_desc_string_long(alert);
    text_add(reason, "it refused us: ");
    const char *other = ERR_reason_error_string(error); /* NULL for an alert that is made up */
    text_add(reason, strcmp(word, "unknown") != 0 || other == NULL ? word : other);
}

void verify_explain(const SSL *ssl, struct text *reason)
{
    static const struct {
        int number;
        const char *text;
    } known[] = {
        {SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE, "it has no certificate, and needs one here"},
        {SSL_R_HTTP_REQUEST, "it speaks HTTP without TLS: its address must begin with https://"},
        {SSL_R_WRONG_VERSION_NUMBER, "it does not speak TLS"},
        {SSL_R_UNSUPPORTED_PROTOCOL, "it speaks no version of TLS that is allowed here"},
        {SSL_R_NO_SHARED_CIPHER, "it knows no cipher suite that is allowed here"},
    };
    unsigned long error = ERR_peek_last_error();
    int number = ERR_GET_REASON(error);
    const char *text = ERR_reason_error_string(error);
    for (size_t i = 0; i < COUNT_OF(known); i++) {
        if (number == known[i].number)
            text = known[i].text;
    }
    if (number == SSL_R_CERTIFICATE_VERIFY_FAILED)
        explain_certificate(SSL_get_verify_result(ssl), reason);
    else if (ERR_GET_LIB(error) == ERR_LIB_SSL && number > SSL_AD_REASON_OFFSET)
        explain_alert(error, number - SSL_AD_REASON_OFFSET, reason);
    else
        text_add(reason, text != NULL ? text : "TLS failed");
    ERR_clear_error();
}
