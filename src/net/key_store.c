/* Extracts keys and certificates from PKCS #12 stores and encrypted PKCS #8 keys, as ZooKeeper
 * deployments have them (key_store.h). Nothing decrypted is written to disk. */
#include "net/key_store.h"

#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/provider.h>
#include <openssl/x509v3.h>

/* The attribute with which keytool marks a trusted certificate. */
#define JAVA_TRUSTED_OID "2.16.840.1.113894.746875.1.1"

#define NO_MEMORY "out of memory"
#define UNDECRYPTABLE                                                                              \
    "cannot decrypt it: check the password, or export it again with AES (the default of OpenSSL "  \
    "3 and Java 17)"

/* Java 8 and OpenSSL 1.1 encrypt stores with RC2 or DES. Those ciphers are loaded only after the
 * current ones have failed, and into a private context, so TLS never sees them. */
struct ciphers {
    OSSL_LIB_CTX *context; /* NULL: the default one */
    OSSL_PROVIDER *current;
    OSSL_PROVIDER *legacy;
};

struct store {
    const char *password;
    struct ciphers ciphers;
    bool wants_key;
    EVP_PKEY *key;
    STACK_OF(X509) * all;
    STACK_OF(X509) * marked; /* borrowed from `all`: trusted entries, and those of keys */
};

/* Returns whether another attempt has more ciphers than the last. */
static bool load_legacy(struct ciphers *ciphers)
{
    if (ciphers->context != NULL || (ciphers->context = OSSL_LIB_CTX_new()) == NULL)
        return false;
    ciphers->current = OSSL_PROVIDER_load(ciphers->context, "default");
    ciphers->legacy = OSSL_PROVIDER_load(ciphers->context, "legacy");
    return ciphers->legacy != NULL;
}

static void unload(struct ciphers *ciphers)
{
    if (ciphers->legacy != NULL)
        OSSL_PROVIDER_unload(ciphers->legacy);
    if (ciphers->current != NULL)
        OSSL_PROVIDER_unload(ciphers->current);
    OSSL_LIB_CTX_free(ciphers->context);
}

static int size_of(const char *password)
{
    return password != NULL ? (int)strlen(password) : 0;
}

static EVP_PKEY *decrypt_key(const X509_SIG *sealed, const char *password, struct ciphers *ciphers)
{
    PKCS8_PRIV_KEY_INFO *plain;
    do
        plain = PKCS8_decrypt_ex(sealed, password, size_of(password), ciphers->context, NULL);
    while (plain == NULL && load_legacy(ciphers));
    EVP_PKEY *key = plain != NULL ? EVP_PKCS82PKEY(plain) : NULL;
    PKCS8_PRIV_KEY_INFO_free(plain);
    return key;
}

static const char *write_key(const EVP_PKEY *key, BIO *pem)
{
    return PEM_write_bio_PrivateKey(pem, key, NULL, NULL, 0, NULL, NULL) == 1 ? NULL : NO_MEMORY;
}

static bool is_marked(const PKCS12_SAFEBAG *bag)
{
    ASN1_OBJECT *trusted = OBJ_txt2obj(JAVA_TRUSTED_OID, 1);
    bool marked = PKCS12_SAFEBAG_get0_attr(bag, NID_localKeyID) != NULL ||
                  X509at_get_attr_by_OBJ(PKCS12_SAFEBAG_get0_attrs(bag), trusted, -1) >= 0;
    ASN1_OBJECT_free(trusted);
    return marked;
}

static bool read_bag(struct store *store, const PKCS12_SAFEBAG *bag)
{
    int type = PKCS12_SAFEBAG_get_nid(bag);
    if (type == NID_certBag) {
        X509 *certificate = PKCS12_SAFEBAG_get1_cert(bag);
        if (certificate != NULL &&
            (sk_X509_push(store->all, certificate) <= 0 ||
             (is_marked(bag) && sk_X509_push(store->marked, certificate) <= 0)))
            panic(NO_MEMORY);
        return certificate != NULL;
    }
    if (!store->wants_key || store->key != NULL)
        return true;
    if (type == NID_keyBag)
        store->key = EVP_PKCS82PKEY(PKCS12_SAFEBAG_get0_p8inf(bag));
    else if (type == NID_pkcs8ShroudedKeyBag)
        store->key = decrypt_key(PKCS12_SAFEBAG_get0_pkcs8(bag), store->password, &store->ciphers);
    else
        return true;
    return store->key != NULL;
}

static STACK_OF(PKCS12_SAFEBAG) * open_safe(struct store *store, PKCS7 *safe)
{
    if (safe->d.ptr == NULL)
        return NULL;
    if (!PKCS7_type_is_encrypted(safe))
        return PKCS12_unpack_p7data(safe);
    const PKCS7_ENC_CONTENT *content = safe->d.encrypted->enc_data;
    STACK_OF(PKCS12_SAFEBAG) * bags;
    if (content->enc_data == NULL)
        return NULL;
    do
        bags = PKCS12_item_decrypt_d2i_ex(content->algorithm, ASN1_ITEM_rptr(PKCS12_SAFEBAGS),
                                          store->password, size_of(store->password),
                                          content->enc_data, 1, store->ciphers.context, NULL);
    while (bags == NULL && load_legacy(&store->ciphers));
    return bags;
}

static const char *read_store(struct store *store, PKCS12 *file)
{
    /* PKCS #12 has two encodings of the empty password, which OpenSSL calls "" and NULL. */
    if (PKCS12_mac_present(file) && PKCS12_verify_mac(file, store->password, -1) != 1) {
        if (*store->password != '\0')
            return "wrong password for this PKCS #12 store";
        store->password = NULL;
        if (PKCS12_verify_mac(file, NULL, 0) != 1)
            return "this PKCS #12 store needs a password: set it in zoo.cfg, or convert the store "
                   "to PEM (openssl pkcs12 -nodes)";
    }
    STACK_OF(PKCS7) *safes = PKCS12_unpack_authsafes(file);
    bool good = safes != NULL;
    for (int i = 0; good && i < sk_PKCS7_num(safes); i++) {
        STACK_OF(PKCS12_SAFEBAG) *bags = open_safe(store, sk_PKCS7_value(safes, i));
        good = bags != NULL;
        for (int k = 0; good && k < sk_PKCS12_SAFEBAG_num(bags); k++)
            good = read_bag(store, sk_PKCS12_SAFEBAG_value(bags, k));
        sk_PKCS12_SAFEBAG_pop_free(bags, PKCS12_SAFEBAG_free);
    }
    sk_PKCS7_pop_free(safes, PKCS7_free);
    return good ? NULL : UNDECRYPTABLE;
}

/* Removes and returns the issuer of `subject`, or without one the certificate of the key. */
static X509 *take_next(struct store *store, X509 *subject)
{
    for (int i = 0; i < sk_X509_num(store->all); i++) {
        X509 *candidate = sk_X509_value(store->all, i);
        if (subject != NULL ? X509_check_issued(candidate, subject) == X509_V_OK
                            : X509_check_private_key(candidate, store->key) == 1)
            return sk_X509_delete(store->all, i);
    }
    return NULL;
}

static const char *write_chain(struct store *store, BIO *pem)
{
    X509 *certificate = take_next(store, NULL);
    const char *problem = certificate == NULL ? "the store has no certificate for its key" : NULL;
    while (certificate != NULL) {
        if (PEM_write_bio_X509(pem, certificate) != 1)
            problem = NO_MEMORY;
        X509 *issuer = X509_self_signed(certificate, 0) == 1 ? NULL : take_next(store, certificate);
        X509_free(certificate);
        certificate = issuer;
    }
    return problem;
}

static const char *write_part(struct store *store, enum key_store_part part, BIO *pem)
{
    if (store->wants_key && store->key == NULL)
        return "the store has no private key: use the key store here, not the trust store";
    if (store->wants_key)
        return part == KEY_STORE_KEY ? write_key(store->key, pem) : write_chain(store, pem);
    const STACK_OF(X509) *trusted = sk_X509_num(store->marked) > 0 ? store->marked : store->all;
    for (int i = 0; i < sk_X509_num(trusted); i++) {
        if (PEM_write_bio_X509(pem, sk_X509_value(trusted, i)) != 1)
            return NO_MEMORY;
    }
    return sk_X509_num(trusted) > 0 ? NULL : "the store has no certificate";
}

static bool is_java_format(struct bytes file)
{
    return bytes_begin(file, bytes_text("\xfe\xed\xfe\xed")) ||
           bytes_begin(file, bytes_text("\xce\xce\xce\xce"));
}

bool key_store_is_binary(struct bytes file)
{
    /* PKCS #12 is an ASN.1 sequence whose first element is the integer 3. */
    if (file.size < 2 || file.data[0] != 0x30)
        return is_java_format(file);
    size_t header = 2 + (file.data[1] > 0x80 ? file.data[1] - 0x80U : 0);
    return header < file.size && bytes_begin(bytes_from(file, header), bytes_text("\x02\x01\x03"));
}

const char *key_store_extract(struct bytes file, const char *password, enum key_store_part part,
                              BIO *pem)
{
    if (is_java_format(file))
        return "JKS and JCEKS stores are not supported: convert it with keytool -importkeystore "
               "-srckeystore FILE -destkeystore FILE.p12 -deststoretype pkcs12";
    const uint8_t *at = file.data;
    PKCS12 *parsed = d2i_PKCS12(NULL, &at, (long)file.size);
    if (parsed == NULL)
        return "this PKCS #12 store is damaged or truncated";
    struct store store = {.password = password != NULL ? password : "",
                          .wants_key = part != KEY_STORE_TRUSTED,
                          .all = sk_X509_new_null(),
                          .marked = sk_X509_new_null()};
    const char *problem = read_store(&store, parsed);
    if (problem == NULL)
        problem = write_part(&store, part, pem);
    EVP_PKEY_free(store.key);
    sk_X509_free(store.marked);
    sk_X509_pop_free(store.all, X509_free);
    PKCS12_free(parsed);
    unload(&store.ciphers);
    return problem;
}

const char *key_store_decrypt(BIO *pem, const char *password)
{
    char *data = NULL;
    long size = BIO_get_mem_data(pem, &data);
    BIO *view = size > 0 ? BIO_new_mem_buf(data, (int)size) : NULL;
    X509_SIG *sealed = view != NULL ? PEM_read_bio_PKCS8(view, NULL, NULL, NULL) : NULL;
    BIO_free(view);
    if (sealed == NULL)
        return NULL;
    struct ciphers ciphers = {0};
    EVP_PKEY *key = decrypt_key(sealed, password, &ciphers);
    const char *problem = key != NULL ? write_key(key, pem) : UNDECRYPTABLE;
    EVP_PKEY_free(key);
    X509_SIG_free(sealed);
    unload(&ciphers);
    return problem;
}
