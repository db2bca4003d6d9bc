/* Issues certificates. The self-signed ones of --auto-tls encrypt a connection, but authenticate
 * neither side. */
#include "net/certificate.h"

#include "net/net.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define DAY ((long)24 * 60 * 60)

static bool add_extension(X509 *certificate, X509 *issuer, int kind, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, kind, value);
    bool good = extension != NULL && X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return good;
}

/* Adds the subject alternative names, in OpenSSL's syntax: "IP:10.0.0.1,DNS:m1". */
static bool add_hosts(X509 *certificate, const char *const *hosts, size_t count)
{
    size_t size = 1;
    for (size_t i = 0; i < count; i++)
        size += sizeof ",DNS:" + strlen(hosts[i]);
    char *buffer = malloc(size);
    if (buffer == NULL)
        return false;
    struct text names = text_of(buffer, size);
    for (size_t i = 0; i < count; i++) {
        ASN1_OCTET_STRING *number = a2i_IPADDRESS(hosts[i]);
        text_print(&names, "%s%s%s", i > 0 ? "," : "", number != NULL ? "IP:" : "DNS:", hosts[i]);
        ASN1_OCTET_STRING_free(number);
    }
    bool good = add_extension(certificate, NULL, NID_subject_alt_name, buffer);
    free(buffer);
    return good;
}

static bool add_name(X509_NAME *name, const char *field, const char *value)
{
    return value == NULL ||
           X509_NAME_add_entry_by_txt(name, field, MBSTRING_ASC, (const unsigned char *)value, -1,
                                      -1, 0) == 1;
}

/* Strict verifiers, such as Python's, require the key usage and identifiers in a chain. */
static bool add_purpose(X509 *made, const struct net_certificate *request)
{
    X509 *issuer = request->issuer;
    if (request->usage == NULL)
        return add_extension(made, NULL, NID_basic_constraints, "critical,CA:TRUE") &&
               add_extension(made, NULL, NID_key_usage, "critical,keyCertSign,cRLSign") &&
               add_extension(made, made, NID_subject_key_identifier, "hash");
    return add_extension(made, NULL, NID_ext_key_usage, request->usage) &&
           (issuer == NULL ||
            (add_extension(made, NULL, NID_basic_constraints, "critical,CA:FALSE") &&
             add_extension(made, NULL, NID_key_usage, "critical,digitalSignature") &&
             add_extension(made, issuer, NID_authority_key_identifier, "keyid,issuer")));
}

static bool fill_in(X509 *made, const struct net_certificate *request)
{
    uint64_t serial;
    X509_NAME *name = X509_get_subject_name(made);
    X509 *issuer = request->issuer != NULL ? request->issuer : made;
    return RAND_bytes((unsigned char *)&serial, sizeof serial) == 1 &&
           ASN1_INTEGER_set_uint64(X509_get_serialNumber(made), serial >> 1 | 1) == 1 &&
           X509_set_version(made, X509_VERSION_3) == 1 && add_name(name, "O", "synod") &&
           add_name(name, "CN", request->common_name) &&
           X509_set_issuer_name(made, X509_get_subject_name(issuer)) == 1 &&
           X509_gmtime_adj(X509_getm_notBefore(made), -DAY) != NULL &&
           X509_gmtime_adj(X509_getm_notAfter(made), DAY * (long)request->days) != NULL &&
           X509_set_pubkey(made, request->key) == 1 &&
           (request->hosts == NULL || add_hosts(made, request->hosts, request->hosts_count)) &&
           add_purpose(made, request) &&
           X509_sign(made, issuer != made ? request->issuer_key : request->key, EVP_sha256()) > 0;
}

X509 *net_certificate_issue(const struct net_certificate *request)
{
    X509 *made = X509_new();
    if (made != NULL && request->key != NULL && fill_in(made, request))
        return made;
    X509_free(made);
    return NULL;
}

/* Writes either `certificate` or `key`; the other must be NULL. */
static bool write_file(const char *path, X509 *certificate, EVP_PKEY *key)
{
    int descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    FILE *file = descriptor < 0 ? NULL : fdopen(descriptor, "w");
    if (file == NULL)
        return false;
    bool good = certificate != NULL
                    ? PEM_write_X509(file, certificate) == 1
                    : PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL) == 1;
    return fclose(file) == 0 && good;
}

enum status net_tls_self_sign(const char *certificate, const char *key, const char *const *hosts,
                              size_t hosts_count, unsigned days, struct text *error)
{
    EVP_PKEY *pair = EVP_EC_gen("P-256");
    X509 *made = net_certificate_issue(&(struct net_certificate){.key = pair,
                                                                 .hosts = hosts,
                                                                 .hosts_count = hosts_count,
                                                                 .usage = "serverAuth,clientAuth",
                                                                 .days = days});
    enum status status = STATUS_OK;
    if (made == NULL) {
        text_add(error, "cannot generate a certificate for the listen addresses");
        status = STATUS_INVALID;
    } else if (!write_file(key, NULL, pair) || !write_file(certificate, made, NULL)) {
        text_print(error, "cannot write the certificate %s", certificate);
        status = STATUS_IO;
    }
    X509_free(made);
    EVP_PKEY_free(pair);
    ERR_clear_error();
    return status;
}
