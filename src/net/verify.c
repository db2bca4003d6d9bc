/* Certificate checks beyond OpenSSL's own, mostly to match Go and therefore etcd: common names,
 * host names, extended key usage, revocation and the lists of allowed names. It also turns
 * OpenSSL's errors into messages for operators. */
#include "net/verify.h"
#include "net/chain.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <strings.h>

#define HOST_SIZE 256

/* --- Names ------------------------------------------------------------------------------------*/

bool verify_common_name(X509 *certificate, struct text *name)
{
    X509_NAME *subject = X509_get_subject_name(certificate);
    /* If there are several, the last one counts, as in etcd and in CAs that are written in Go. */
    int at = -1;
    for (int next; (next = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;)
        at = next;
    unsigned char *utf8 = NULL;
    int size = at < 0 ? -1
                      : ASN1_STRING_to_UTF8(
                            &utf8, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
    /* Reject an embedded NUL byte: code that uses C strings would see a shorter name. */
    bool good = size > 0 && memchr(utf8, '\0', (size_t)size) == NULL;
    if (good)
        text_bytes(name, bytes_of(utf8, (size_t)size));
    OPENSSL_free(utf8);
    return good && !name->truncated;
}

/* Copies a DNS name without its final dot, or an IPv6 address without its brackets. */
static bool bare_host(const char *host, char bare[HOST_SIZE])
{
    struct bytes name = bytes_text(host);
    if (name.size > 2 && host[0] == '[' && host[name.size - 1] == ']')
        name = bytes_of(host + 1, name.size - 2);
    else if (name.size > 1 && host[name.size - 1] == '.')
        name.size--;
    return bytes_to_string(name, bare, HOST_SIZE);
}

/* A wildcard stands for exactly one label. Unlike in OpenSSL, one label may follow it ("*.etcd"),
 * and labels may contain underscores. */
static bool matches_pattern(const ASN1_IA5STRING *entry, const char *host)
{
    const char *pattern = (const char *)ASN1_STRING_get0_data(entry);
    size_t size = (size_t)ASN1_STRING_length(entry);
    if (size > 2 && pattern[0] == '*' && pattern[1] == '.' && host[0] != '.') {
        pattern++;
        size--;
        host += strcspn(host, ".");
    }
    return size > 0 && strlen(host) == size && strncasecmp(pattern, host, size) == 0;
}

static bool lists_dns_name(X509 *certificate, const char *host)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    bool found = false;
    for (int i = 0; !found && i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        found = name->type == GEN_DNS && matches_pattern(name->d.dNSName, host);
    }
    GENERAL_NAMES_free(names);
    return found;
}

static bool is_in_subtree(const char *host, const ASN1_IA5STRING *subtree)
{
    const char *base = (const char *)ASN1_STRING_get0_data(subtree);
    size_t size = (size_t)ASN1_STRING_length(subtree);
    if (size == 0 || size > strlen(host))
        return size == 0;
    const char *tail = host + strlen(host) - size;
    return strncasecmp(tail, base, size) == 0 &&
           (tail == host || base[0] == '.' || tail[-1] == '.');
}

/* OpenSSL compares name constraints with a wildcard's text, not with the hosts that it covers. */
static bool is_excluded(STACK_OF(X509) * path, const char *host)
{
    bool excluded = false;
    for (int i = 1; !excluded && i < sk_X509_num(path); i++) {
        NAME_CONSTRAINTS *constraints =
            X509_get_ext_d2i(sk_X509_value(path, i), NID_name_constraints, NULL, NULL);
        int count = constraints != NULL ? sk_GENERAL_SUBTREE_num(constraints->excludedSubtrees) : 0;
        for (int k = 0; !excluded && k < count; k++) {
            const GENERAL_NAME *base =
                sk_GENERAL_SUBTREE_value(constraints->excludedSubtrees, k)->base;
            excluded = base->type == GEN_DNS && is_in_subtree(host, base->d.dNSName);
        }
        NAME_CONSTRAINTS_free(constraints);
    }
    return excluded;
}

static bool is_for_host(STACK_OF(X509) * path, const char *host, unsigned flags)
{
    X509 *leaf = sk_X509_value(path, 0);
    char bare[HOST_SIZE];
    if (!bare_host(host, bare))
        return false;
    int by_address = X509_check_ip_asc(leaf, bare, 0); /* -2: not an address */
    if (by_address == 1)
        return true;
    flags |= X509_CHECK_FLAG_NEVER_CHECK_SUBJECT;
    return (X509_check_host(leaf, host, 0, flags, NULL) == 1 ||
            (by_address == -2 && lists_dns_name(leaf, bare))) &&
           !is_excluded(path, bare);
}

static bool is_allowed(const struct net_tls_config *config, STACK_OF(X509) * path)
{
    char buffer[256];
    struct text name = text_of(buffer, sizeof buffer);
    bool named = config->names_count > 0 && verify_common_name(sk_X509_value(path, 0), &name);
    for (size_t i = 0; named && i < config->names_count; i++) {
        if (strcmp(buffer, config->names[i]) == 0)
            return true;
    }
    for (size_t i = 0; i < config->hosts_count; i++) {
        if (is_for_host(path, config->hosts[i], 0))
            return true;
    }
    return config->names_count + config->hosts_count == 0;
}

/* --- Chains -----------------------------------------------------------------------------------*/

static int check_rules(STACK_OF(X509) * path, void *owner)
{
    SSL *ssl = owner;
    uint32_t usages = XKU_ANYEKU | (SSL_is_server(ssl) ? XKU_SSL_CLIENT : XKU_SSL_SERVER | XKU_SGC);
    for (int i = 0; i < sk_X509_num(path); i++) {
        if (tls_is_revoked(ssl, sk_X509_value(path, i)))
            return X509_V_ERR_CERT_REVOKED;
        /* Without the extension, all bits are set. */
        if ((X509_get_extended_key_usage(sk_X509_value(path, i)) & usages) == 0)
            return X509_V_ERR_INVALID_PURPOSE;
    }
    /* OpenSSL has checked an IP address itself. */
    const char *host = X509_VERIFY_PARAM_get0_host(SSL_get0_param(ssl), 0);
    if (host != NULL && !is_for_host(path, host, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS))
        return X509_V_ERR_HOSTNAME_MISMATCH;
    return is_allowed(tls_config_of(ssl), path) ? X509_V_OK : X509_V_ERR_CERT_REJECTED;
}

static bool store_has(X509_STORE *cas, X509 *certificate)
{
    X509_STORE_CTX *lookup = X509_STORE_CTX_new();
    STACK_OF(X509) *named = nullptr;
    if (lookup != nullptr && X509_STORE_CTX_init(lookup, cas, nullptr, nullptr) == 1)
        named = X509_STORE_CTX_get1_certs(lookup, X509_get_subject_name(certificate));
    bool found = false;
    for (int i = 0; !found && i < sk_X509_num(named); i++)
        found = X509_cmp(sk_X509_value(named, i), certificate) == 0;
    sk_X509_pop_free(named, X509_free);
    X509_STORE_CTX_free(lookup);
    return found;
}

static bool has_path_to(X509_STORE *cas, const SSL *ssl, X509 *leaf, STACK_OF(X509) * sent)
{
    X509_STORE_CTX *search = X509_STORE_CTX_new();
    bool found = search != nullptr && X509_STORE_CTX_init(search, cas, leaf, sent) == 1;
    if (found) {
        X509_STORE_CTX_set_flags(search, X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_NO_CHECK_TIME);
        found = chain_verify(search, check_rules, (void *)(uintptr_t)ssl);
    }
    X509_STORE_CTX_free(search);
    return found;
}

/* `path` was verified with the CAs that the connection began with. Signatures are checked again
 * only if one of its CAs has left the file, so that a renewal costs little for each connection. A
 * CA that was merely reissued with the same key then keeps its connections. */
static bool has_lost_its_ca(const SSL *ssl, STACK_OF(X509) * path, STACK_OF(X509) * sent)
{
    X509_STORE *newer = tls_newer_cas(ssl);
    if (newer == nullptr)
        return false;
    X509_STORE *older = SSL_CTX_get_cert_store(SSL_get_SSL_CTX(ssl));
    bool removed = false;
    (void)ERR_set_mark();
    for (int i = 0; !removed && i < sk_X509_num(path); i++) {
        X509 *certificate = sk_X509_value(path, i);
        removed = !store_has(newer, certificate) && store_has(older, certificate);
    }
    bool lost = removed && !has_path_to(newer, ssl, sk_X509_value(path, 0), sent);
    (void)ERR_pop_to_mark();
    X509_STORE_free(newer);
    return lost;
}

int verify_certificate(X509_STORE_CTX *store, void *unused)
{
    (void)unused;
    SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
    if (!chain_verify(store, check_rules, ssl))
        return 0;
    /* The connection may have been accepted before the CA was removed. */
    if (!has_lost_its_ca(ssl, X509_STORE_CTX_get0_chain(store),
                         X509_STORE_CTX_get0_untrusted(store)))
        return 1;
    X509_STORE_CTX_set_error(store, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY);
    return 0;
}

bool verify_is_revoked(const SSL *ssl)
{
    STACK_OF(X509) *path = SSL_get0_verified_chain(ssl);
    if ((SSL_get_verify_mode(ssl) & SSL_VERIFY_PEER) == 0 || path == nullptr ||
        SSL_get_verify_result(ssl) != X509_V_OK)
        return false;
    for (int i = 0; i < sk_X509_num(path); i++) {
        if (tls_is_revoked(ssl, sk_X509_value(path, i)))
            return true;
    }
    return has_lost_its_ca(ssl, path, SSL_get_peer_cert_chain(ssl));
}

bool verify_expect(SSL *ssl, const struct net_address *to)
{
    const char *host = to->local ? "localhost" : to->host;
    X509_VERIFY_PARAM *rules = SSL_get0_param(ssl);
    if (X509_VERIFY_PARAM_set1_ip_asc(rules, host) == 1)
        return true;
    X509_VERIFY_PARAM_set_hostflags(rules, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                                               X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    char bare[HOST_SIZE]; /* Go's servers refuse a server name with a final dot */
    return SSL_set1_host(ssl, host) == 1 &&
           (!bare_host(host, bare) || SSL_set_tlsext_host_name(ssl, bare) == 1);
}

/* --- Reasons ----------------------------------------------------------------------------------*/

static void explain_certificate(long result, struct text *reason)
{
    text_add(reason, "certificate verification failed: ");
    if (result == X509_V_ERR_CERT_REJECTED)
        text_add(reason, "the certificate has none of the allowed names");
    else if (result == X509_V_ERR_HOSTNAME_MISMATCH || result == X509_V_ERR_IP_ADDRESS_MISMATCH)
        text_add(reason, "the certificate is not valid for the requested host");
    else if (result == X509_V_ERR_INVALID_PURPOSE)
        text_add(reason, "unsuitable certificate purpose: extendedKeyUsage needs clientAuth to "
                         "connect and serverAuth to accept connections");
    else
        text_add(reason, X509_verify_cert_error_string(result));
}

/* Describes the alert with which the peer rejected the handshake. */
static void explain_alert(unsigned long error, int alert, struct text *reason)
{
    const char *word = SSL_alert_desc_string_long(alert);
    text_add(reason, "the remote side rejected the TLS handshake: ");
    const char *other = ERR_reason_error_string(error); /* NULL for an undefined alert */
    text_add(reason, strcmp(word, "unknown") != 0 || other == NULL ? word : other);
}

static enum net_cause cause_of_certificate(long result)
{
    switch (result) {
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        return NET_CAUSE_CERT_HOST;
    case X509_V_ERR_CERT_HAS_EXPIRED:
        return NET_CAUSE_CERT_EXPIRED;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return NET_CAUSE_CERT_NOT_YET_VALID;
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        return NET_CAUSE_CERT_UNTRUSTED;
    default:
        return NET_CAUSE_CERT_OTHER;
    }
}

enum net_cause verify_explain(const SSL *ssl, struct text *reason)
{
    static const struct {
        int number;
        const char *text;
    } known[] = {
        {SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE,
         "no client certificate was presented, but one is required"},
        {SSL_R_HTTP_REQUEST, "received plain HTTP on a TLS port: the client must use https://"},
        {SSL_R_WRONG_VERSION_NUMBER, "the remote side does not speak TLS"},
        {SSL_R_UNSUPPORTED_PROTOCOL, "no TLS version in common"},
        {SSL_R_NO_SHARED_CIPHER, "no cipher suite in common"},
    };
    unsigned long error = ERR_peek_last_error();
    int number = ERR_GET_REASON(error);
    int alert = ERR_GET_LIB(error) == ERR_LIB_SSL ? number - SSL_AD_REASON_OFFSET : 0;
    const char *text = ERR_reason_error_string(error);
    for (size_t i = 0; i < COUNT_OF(known); i++) {
        if (number == known[i].number)
            text = known[i].text;
    }
    if (number == SSL_R_CERTIFICATE_VERIFY_FAILED)
        explain_certificate(SSL_get_verify_result(ssl), reason);
    else if (alert > 0)
        explain_alert(error, alert, reason);
    else
        text_add(reason, text != NULL ? text : "TLS error");
    ERR_clear_error();
    if (number == SSL_R_CERTIFICATE_VERIFY_FAILED)
        return cause_of_certificate(SSL_get_verify_result(ssl));
    if (alert == SSL_AD_CERTIFICATE_EXPIRED)
        return NET_CAUSE_OWN_CERT_EXPIRED;
    if (alert == SSL_AD_UNKNOWN_CA)
        return NET_CAUSE_OWN_CERT_UNTRUSTED;
    if ((alert >= SSL_AD_BAD_CERTIFICATE && alert <= SSL_AD_CERTIFICATE_UNKNOWN) ||
        alert == SSL_AD_CERTIFICATE_REQUIRED)
        return NET_CAUSE_OWN_CERT_REJECTED;
    return number == SSL_R_WRONG_VERSION_NUMBER ? NET_CAUSE_NOT_TLS : NET_CAUSE_OTHER;
}
