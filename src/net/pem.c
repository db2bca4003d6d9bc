/* Reads certificates and keys from files (pem.h). Each file is first converted to the strict PEM
 * that OpenSSL accepts, in memory that is wiped afterwards. */
#include "net/pem.h"

#include "net/address.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <unistd.h>

#define FILE_MAX (16 << 20)

static void *fail(struct text *error, const char *path, const char *cause)
{
    text_print(error, "%s: %s", path, cause);
    ERR_clear_error();
    return NULL;
}

/* Returns 0 or an errno value. */
static int read_file(const char *path, BIO *content)
{
    char chunk[4096];
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return errno;
    int problem = 0;
    for (ssize_t size; problem == 0 && (size = read(file, chunk, sizeof chunk)) != 0;) {
        if (size < 0)
            problem = errno == EINTR ? 0 : errno;
        else if (BIO_pending(content) + size > FILE_MAX)
            problem = EFBIG;
        else if (BIO_write(content, chunk, (int)size) != size)
            problem = ENOMEM;
    }
    OPENSSL_cleanse(chunk, sizeof chunk);
    close(file);
    return problem;
}

/* Copies the lines that can be part of a block, trimmed. A line with a colon is a header. */
static bool normalize(const char *at, const char *end, BIO *clean)
{
    while (at < end) {
        const char *newline = memchr(at, '\n', (size_t)(end - at));
        const char *stop = newline != NULL ? newline : end;
        if (stop - at >= 3 && memcmp(at, "\xef\xbb\xbf", 3) == 0)
            at += 3;
        while (at < stop && (*at == ' ' || *at == '\t'))
            at++;
        while (at < stop && (stop[-1] == ' ' || stop[-1] == '\t' || stop[-1] == '\r'))
            stop--;
        int size = (int)(stop - at);
        if (size > 0 && memchr(at, ':', (size_t)size) == NULL &&
            (BIO_write(clean, at, size) != size || BIO_write(clean, "\n", 1) != 1))
            return false;
        at = newline != NULL ? newline + 1 : end;
    }
    return true;
}

/* The file in the strict form that OpenSSL reads, in memory that is wiped when it is freed. */
static BIO *open_file(const char *path, const char *password, enum key_store_part part,
                      struct text *error)
{
    BIO *content = BIO_new(BIO_s_secmem());
    BIO *clean = BIO_new(BIO_s_secmem());
    int problem = content == NULL || clean == NULL ? ENOMEM : read_file(path, content);
    char *data = NULL;
    long size = problem == 0 ? BIO_get_mem_data(content, &data) : 0;
    struct bytes file = bytes_of((const uint8_t *)data, (size_t)size);
    const char *cause = NULL;
    if (key_store_is_binary(file))
        cause = key_store_extract(file, password, part, clean);
    else if (size > 0 && !normalize(data, data + size, clean))
        problem = ENOMEM;
    else if (size > 0 && part == KEY_STORE_KEY && password != NULL)
        cause = key_store_decrypt(clean, password);
    BIO_free(content);
    ERR_clear_error();
    if (problem == 0 && cause == NULL) {
        (void)BIO_set_mem_eof_return(clean, 0);
        return clean;
    }
    BIO_free(clean);
    if (cause != NULL)
        return fail(error, path, cause);
    text_print(error, "%s: ", path);
    net_errno_text(problem, error);
    return NULL;
}

STACK_OF(X509) * pem_certificates(const char *path, const char *password, enum key_store_part part,
                                  struct text *error)
{
    BIO *file = open_file(path, password, part, error);
    if (file == NULL)
        return NULL;
    STACK_OF(X509) *all = sk_X509_new_null();
    for (X509 *one; (one = PEM_read_bio_X509_AUX(file, NULL, NULL, NULL)) != NULL;) {
        if (sk_X509_push(all, one) <= 0)
            panic("out of memory");
    }
    BIO_free(file);
    bool complete = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    ERR_clear_error();
    if (complete && sk_X509_num(all) > 0)
        return all;
    sk_X509_pop_free(all, X509_free);
    return fail(error, path,
                complete ? "no PEM certificate found"
                         : "the file contains a damaged or truncated certificate");
}

static EVP_PKEY *decode_private(const char *label, const uint8_t *der, long size)
{
    return strstr(label, "PRIVATE KEY") != NULL ? d2i_AutoPrivateKey(NULL, &der, size) : NULL;
}

static EVP_PKEY *decode_public(const char *label, const uint8_t *der, long size)
{
    if (strstr(label, "PUBLIC KEY") == NULL && strstr(label, "CERTIFICATE") == NULL)
        return NULL;
    const uint8_t *at = der;
    X509 *certificate = d2i_X509(NULL, &at, size);
    EVP_PKEY *key = certificate != NULL ? X509_get_pubkey(certificate) : NULL;
    X509_free(certificate);
    at = der;
    if (key == NULL)
        key = d2i_PUBKEY(NULL, &at, size);
    return key != NULL ? key : d2i_PublicKey(EVP_PKEY_RSA, NULL, &der, size);
}

static EVP_PKEY *first_key(const char *path, const char *password,
                           EVP_PKEY *(*decode)(const char *label, const uint8_t *der, long size),
                           const char *missing, struct text *error)
{
    BIO *file = open_file(path, password, KEY_STORE_KEY, error);
    if (file == NULL)
        return NULL;
    EVP_PKEY *key = NULL;
    char *label;
    char *header;
    uint8_t *der;
    long size;
    while (key == NULL && PEM_read_bio_ex(file, &label, &header, &der, &size,
                                          PEM_FLAG_SECURE | PEM_FLAG_EAY_COMPATIBLE) == 1) {
        key = decode(label, der, size);
        OPENSSL_secure_free(label);
        OPENSSL_secure_free(header);
        OPENSSL_secure_clear_free(der, (size_t)size);
    }
    BIO_free(file);
    ERR_clear_error();
    return key != NULL ? key : fail(error, path, missing);
}

EVP_PKEY *pem_private_key(const char *path, const char *password, struct text *error)
{
    return first_key(path, password, decode_private,
                     "no readable private key found (it must be PEM, without a passphrase)", error);
}

EVP_PKEY *pem_public_key(const char *path, struct text *error)
{
    return first_key(path, NULL, decode_public, "no public key or certificate found (PEM)", error);
}
