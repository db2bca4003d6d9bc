#include "net/support_certificate.h"
#include "test.h"

#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdio.h>

#define DAY ((long)24 * 60 * 60)

/* What stands in one file. */
static void read_both(const char *path, X509 **ret_certificate, EVP_PKEY **ret_key)
{
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    *ret_certificate = PEM_read_X509(file, NULL, NULL, NULL);
    rewind(file);
    *ret_key = PEM_read_PrivateKey(file, NULL, NULL, NULL);
    assert_true(*ret_certificate != NULL && *ret_key != NULL);
    (void)fclose(file);
}

static void extend(X509 *certificate, int kind, const char *value)
{
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, NULL, kind, value);
    assert_int_equal(X509_add_ext(certificate, extension, -1), 1);
    X509_EXTENSION_free(extension);
}

void certificate_make(const struct certificate *wanted)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *made = X509_new();
    X509 *issuer = made;
    EVP_PKEY *issuer_key = key;
    uint32_t serial;
    if (wanted->issuer != NULL)
        read_both(wanted->issuer, &issuer, &issuer_key);
    assert_int_equal(RAND_bytes((unsigned char *)&serial, sizeof serial), 1);
    assert_int_equal(ASN1_INTEGER_set_uint64(X509_get_serialNumber(made), serial), 1);
    assert_int_equal(X509_set_version(made, X509_VERSION_3), 1);
    assert_int_equal(X509_NAME_add_entry_by_txt(X509_get_subject_name(made), "CN", MBSTRING_ASC,
                                                (const unsigned char *)wanted->name, -1, -1, 0),
                     1);
    assert_int_equal(X509_set_issuer_name(made, X509_get_subject_name(issuer)), 1);
    assert_non_null(X509_gmtime_adj(X509_getm_notBefore(made), -10 * DAY));
    assert_non_null(
        X509_gmtime_adj(X509_getm_notAfter(made), (wanted->days == 0 ? 10 : wanted->days) * DAY));
    assert_int_equal(X509_set_pubkey(made, key), 1);
    extend(made, NID_subject_alt_name, wanted->hosts != NULL ? wanted->hosts : "IP:127.0.0.1");
    if (wanted->issuer == NULL)
        extend(made, NID_basic_constraints, "CA:TRUE");
    assert_true(X509_sign(made, issuer_key, EVP_sha256()) > 0);

    FILE *file = fopen(wanted->path, "w");
    assert_non_null(file);
    assert_int_equal(PEM_write_X509(file, made), 1);
    assert_int_equal(PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL), 1);
    assert_int_equal(fclose(file), 0);
    if (wanted->issuer != NULL) {
        X509_free(issuer);
        EVP_PKEY_free(issuer_key);
    }
    X509_free(made);
    EVP_PKEY_free(key);
}

void certificate_revoke(const char *path, const char *issuer, const char *revoked)
{
    X509 *certificates[2];
    EVP_PKEY *keys[2];
    X509_CRL *list = X509_CRL_new();
    X509_REVOKED *entry = X509_REVOKED_new();
    ASN1_TIME *now = X509_gmtime_adj(NULL, 0);
    read_both(issuer, &certificates[0], &keys[0]);
    read_both(revoked, &certificates[1], &keys[1]);
    assert_int_equal(X509_CRL_set_issuer_name(list, X509_get_subject_name(certificates[0])), 1);
    assert_int_equal(X509_CRL_set1_lastUpdate(list, now), 1);
    assert_int_equal(X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(certificates[1])),
                     1);
    assert_int_equal(X509_REVOKED_set_revocationDate(entry, now), 1);
    assert_int_equal(X509_CRL_add0_revoked(list, entry), 1);
    assert_true(X509_CRL_sign(list, keys[0], EVP_sha256()) > 0);
    FILE *file = fopen(path, "w");
    assert_non_null(file);
    assert_int_equal(PEM_write_X509_CRL(file, list), 1);
    assert_int_equal(fclose(file), 0);
    for (int i = 0; i < 2; i++) {
        X509_free(certificates[i]);
        EVP_PKEY_free(keys[i]);
    }
    ASN1_TIME_free(now);
    X509_CRL_free(list);
}
