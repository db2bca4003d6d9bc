/* Generates the self-signed certificates for --auto-tls. They encrypt a connection, but
 * authenticate neither side. */
#include "net/net.h"

#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define DAY ((long)24 * 60 * 60)

static bool add_extension(X509 *certificate, int kind, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, certificate, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, kind, value);
    bool good = extension != NULL && X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return good;
}

/* Adds the subject alternative names, in OpenSSL's syntax: "IP:10.0.0.1,DNS:m1". */
static bool add_hosts(X509 *certificate, const char *const *hosts, size_t count)
{
    char buffer[2048];
    struct text names = text_of(buffer, sizeof buffer);
    for (size_t i = 0; i < count; i++) {
        ASN1_OCTET_STRING *number = a2i_IPADDRESS(hosts[i]);
        text_print(&names, "%s%s%s", i > 0 ? "," : "", number != NULL ? "IP:" : "DNS:", hosts[i]);
        ASN1_OCTET_STRING_free(number);
    }
    return !names.truncated && add_extension(certificate, NID_subject_alt_name, buffer);
}

static bool fill_in(X509 *certificate, EVP_PKEY *key, const char *const *hosts, size_t count,
                    unsigned days)
{
    uint64_t serial;
    X509_NAME *name = X509_get_subject_name(certificate);
    return RAND_bytes((unsigned char *)&serial, sizeof serial) == 1 &&
           ASN1_INTEGER_set_uint64(X509_get_serialNumber(certificate), serial >> 1 | 1) == 1 &&
           X509_set_version(certificate, X509_VERSION_3) == 1 &&
           X509_NAME_add_entry_by_txt(name, "O", MBSTRING_ASC, (const unsigned char *)"synod", -1,
                                      -1, 0) == 1 &&
           X509_set_issuer_name(certificate, name) == 1 &&
           X509_gmtime_adj(X509_getm_notBefore(certificate), -DAY) != NULL &&
           X509_gmtime_adj(X509_getm_notAfter(certificate), DAY * (long)days) != NULL &&
           X509_set_pubkey(certificate, key) == 1 && add_hosts(certificate, hosts, count) &&
           add_extension(certificate, NID_ext_key_usage, "serverAuth,clientAuth") &&
           X509_sign(certificate, key, EVP_sha256()) > 0;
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
    X509 *made = X509_new();
    enum status status = STATUS_OK;
    if (pair == NULL || made == NULL || !fill_in(made, pair, hosts, hosts_count, days)) {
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
