/* Builds an OpenSSL context from the TLS settings and files (tls.h), and rebuilds it when a file
 * changes. So certificates rotate without a restart. A failed reload keeps the previous context. */
#include "net/chain.h"
#include "net/pem.h"
#include "net/verify.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define FILES 4
#define RETRY_MAX                                                                                  \
    64 /* inspections between attempts to read invalid files that have not changed                 \
        */
#define SUITES "ECDHE+AESGCM:ECDHE+CHACHA20"
#define LENIENT_SUITES SUITES ":ECDHE+AES:kRSA+AESGCM:kRSA+AES:!AESCCM"

/* Identifies a version of a file: it changes when the file is replaced or written, or gets
 * other permissions. */
struct stamp {
    dev_t device;
    ino_t file;
    off_t size;
    struct timespec written;
    struct timespec changed;
};

struct net_tls {
    struct net_tls_config config;
    SSL_CTX *context;
    int64_t expires;
    bool files_invalid;
    uint32_t retry_after; /* inspections between the last attempt and the next */
    uint32_t inspections; /* since the last attempt */
    uint64_t reloads;
    bool was_trusted;             /* our own CAs have accepted our certificate at some time */
    STACK_OF(X509_CRL) * revoked; /* separate, so another bad file cannot delay them */
    pthread_mutex_t lock;         /* held to replace `revoked` or `context`, and by other threads */
    struct stamp stamps[FILES];   /* of the files last read, valid or not */
};

/* --- Reading the files ------------------------------------------------------------------------ */

/* Reports a system error, or else `what`. It never quotes the file, which may hold a key. Returns
 * false. */
static bool file_error(struct text *error, const char *file, const char *what)
{
    unsigned long number = ERR_peek_error();
    text_print(error, "%s: ", file);
    if (ERR_SYSTEM_ERROR(number))
        net_errno_text(ERR_GET_REASON(number), error);
    else
        text_add(error, what);
    ERR_clear_error();
    return false;
}

/* Keeps OpenSSL from prompting for a passphrase. */
static int no_passphrase(char *into, int size, int writing, void *owner)
{
    (void)into;
    (void)size;
    (void)writing;
    (void)owner;
    return -1;
}

static bool use_own(const struct net_tls_config *config, SSL_CTX *context, STACK_OF(X509) * chain,
                    EVP_PKEY *key, struct text *error)
{
    /* OpenSSL keeps a slot for each key type, and would take an EC certificate with an RSA key. */
    if (X509_check_private_key(sk_X509_value(chain, 0), key) != 1)
        return file_error(error, config->key, "the private key does not match the certificate");
    bool good = SSL_CTX_use_certificate(context, sk_X509_value(chain, 0)) == 1 &&
                SSL_CTX_use_PrivateKey(context, key) == 1;
    for (int i = 1; good && i < sk_X509_num(chain); i++)
        good = SSL_CTX_add1_chain_cert(context, sk_X509_value(chain, i)) == 1;
    if (good)
        return true;
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());
    ERR_clear_error();
    return text_fail(error,
                     "%s: OpenSSL rejects the certificate (%s): reissue it with SHA-256 and a "
                     "P-256 key, or an RSA key of at least 2048 bits",
                     config->certificate, reason != NULL ? reason : "unsupported");
}

static bool read_own(const struct net_tls_config *config, SSL_CTX *context, struct text *error)
{
    if (config->certificate == NULL)
        return true;
    STACK_OF(X509) *chain =
        pem_certificates(config->certificate, config->key_password, KEY_STORE_CHAIN, error);
    EVP_PKEY *key =
        chain != NULL ? pem_private_key(config->key, config->key_password, error) : NULL;
    bool good = key != NULL && use_own(config, context, chain, key, error);
    EVP_PKEY_free(key);
    sk_X509_pop_free(chain, X509_free);
    return good;
}

/* A client with several certificates chooses one by these names. */
static bool announce_ca(SSL_CTX *context, X509 *ca)
{
    const STACK_OF(X509_NAME) *names = SSL_CTX_get_client_CA_list(context);
    for (int i = 0; i < sk_X509_NAME_num(names); i++) {
        if (X509_NAME_cmp(sk_X509_NAME_value(names, i), X509_get_subject_name(ca)) == 0)
            return true;
    }
    return SSL_CTX_add_client_CA(context, ca) == 1;
}

/* OpenSSL knows only the paths of the distribution that it was built for. */
static void find_system_cas(SSL_CTX *context)
{
    static const char *const bundles[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Alpine, Arch, Gentoo */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* Red Hat, Amazon Linux */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* LibreSSL */
    };
    if (getenv(X509_get_default_cert_file_env()) != NULL ||
        getenv(X509_get_default_cert_dir_env()) != NULL ||
        access(X509_get_default_cert_file(), R_OK) == 0)
        return;
    bool found = false;
    for (size_t i = 0; i < COUNT_OF(bundles) && !found; i++)
        found = SSL_CTX_load_verify_locations(context, bundles[i], NULL) == 1;
    if (!found)
        (void)SSL_CTX_load_verify_locations(context, NULL, "/etc/ssl/certs");
    ERR_clear_error();
}

static bool read_trusted(const struct net_tls_config *config, SSL_CTX *context, struct text *error)
{
    if (config->trusted == NULL && !config->accepts)
        find_system_cas(context);
    if (config->trusted == NULL)
        return SSL_CTX_set_default_verify_paths(context) == 1 ||
               file_error(error, "the system's CA certificates", "cannot be read");
    STACK_OF(X509) *all =
        pem_certificates(config->trusted, config->trusted_password, KEY_STORE_TRUSTED, error);
    if (all == NULL)
        return false;
    bool good = true;
    for (int i = 0; good && i < sk_X509_num(all); i++) {
        X509 *ca = sk_X509_value(all, i);
        good = X509_STORE_add_cert(SSL_CTX_get_cert_store(context), ca) == 1 &&
               (!config->accepts || announce_ca(context, ca));
    }
    sk_X509_pop_free(all, X509_free);
    return good || file_error(error, config->trusted, "cannot load its certificates");
}

/* Reads all CRLs of a file, since each CA has its own. False: there is none, or one is damaged. */
static bool read_crls(BIO *file, STACK_OF(X509_CRL) * lists)
{
    X509_CRL *list;
    ERR_clear_error();
    while ((list = PEM_read_bio_X509_CRL(file, NULL, no_passphrase, NULL)) != NULL)
        if (sk_X509_CRL_push(lists, list) <= 0)
            panic("out of memory");
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)
        return false;
    if (sk_X509_CRL_num(lists) > 0)
        return true;
    (void)BIO_reset(file);
    while ((list = d2i_X509_CRL_bio(file, NULL)) != NULL) {
        if (sk_X509_CRL_push(lists, list) <= 0)
            panic("out of memory");
        int offset = BIO_tell(file);
        char next;
        if (BIO_read(file, &next, 1) != 1)
            return true;
        (void)BIO_seek(file, offset);
    }
    return false;
}

/* Replaces the CRLs in use, if the file is valid. */
static bool read_revoked(struct net_tls *tls, struct text *error)
{
    const char *path = tls->config.revoked;
    if (path == NULL)
        return true;
    BIO *file = BIO_new_file(path, "rb");
    if (file == NULL)
        return file_error(error, path, "cannot be read");
    STACK_OF(X509_CRL) *lists = sk_X509_CRL_new_null();
    bool good = read_crls(file, lists);
    (void)BIO_free(file);
    ERR_clear_error();
    (void)pthread_mutex_lock(&tls->lock);
    sk_X509_CRL_pop_free(good ? tls->revoked : lists, X509_CRL_free);
    if (good)
        tls->revoked = lists;
    (void)pthread_mutex_unlock(&tls->lock);
    return good || file_error(error, path, "no CRL found, or the CRL is damaged");
}

static bool is_revoked(const struct net_tls *tls, X509 *certificate)
{
    X509_REVOKED *entry;
    for (int i = 0; i < sk_X509_CRL_num(tls->revoked); i++) {
        if (X509_CRL_get0_by_cert(sk_X509_CRL_value(tls->revoked, i), &entry, certificate) == 1)
            return true;
    }
    return false;
}

static int check_revocation(STACK_OF(X509) * path, void *tls)
{
    for (int i = 0; i < sk_X509_num(path); i++) {
        if (is_revoked(tls, sk_X509_value(path, i)))
            return X509_V_ERR_CERT_REVOKED;
    }
    return X509_V_OK;
}

static int64_t unix_time(const ASN1_TIME *time)
{
    struct tm parts;
    return ASN1_TIME_to_tm(time, &parts) == 1 ? timegm(&parts) : INT64_MAX;
}

/* Our certificate, and those of its issuers that are known here. */
struct own_chain {
    int64_t begins; /* this and the next: of the first to expire */
    int64_t expires;
    bool trusted;
};

static struct own_chain verify_own(struct net_tls *tls, SSL_CTX *context)
{
    struct own_chain own = {.expires = INT64_MAX};
    STACK_OF(X509) *given = NULL;
    X509_STORE_CTX *search = X509_STORE_CTX_new();
    (void)SSL_CTX_get0_chain_certs(context, &given);
    if (search == NULL || X509_STORE_CTX_init(search, SSL_CTX_get_cert_store(context),
                                              SSL_CTX_get0_certificate(context), given) != 1) {
        X509_STORE_CTX_free(search);
        return own;
    }
    X509_STORE_CTX_set_flags(search, X509_V_FLAG_PARTIAL_CHAIN);
    own.trusted =
        chain_verify(search, check_revocation, tls); /* a failure leaves the partial chain */
    const STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(search);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        int64_t ends = unix_time(X509_get0_notAfter(sk_X509_value(chain, i)));
        if (ends < own.expires) {
            own.begins = unix_time(X509_get0_notBefore(sk_X509_value(chain, i)));
            own.expires = ends;
        }
    }
    X509_STORE_CTX_free(search);
    ERR_clear_error();
    return own;
}

/* --- Protocol settings ------------------------------------------------------------------------ */

static bool read_version(const char *text, int usual, int *ret_version, struct text *error)
{
    bool given = text != NULL && text[0] != '\0';
    *ret_version = !given                        ? usual
                   : strcmp(text, "TLS1.2") == 0 ? TLS1_2_VERSION
                   : strcmp(text, "TLS1.3") == 0 ? TLS1_3_VERSION
                                                 : 0;
    return *ret_version != 0 ||
           text_fail(error, "unexpected TLS version \"%s\": it must be TLS1.2 or TLS1.3", text);
}

static bool set_versions(const struct net_tls_config *config, SSL_CTX *context, struct text *error)
{
    int min;
    int max;
    if (!read_version(config->version_min, TLS1_2_VERSION, &min, error) ||
        !read_version(config->version_max, TLS1_3_VERSION, &max, error))
        return false;
    if (min > max)
        return text_fail(error, "the minimum TLS version is higher than the maximum");
    return SSL_CTX_set_min_proto_version(context, min) == 1 &&
           SSL_CTX_set_max_proto_version(context, max) == 1;
}

/* Go's names for some suites lack the final "_SHA256". */
static const SSL_CIPHER *find_suite(SSL_CTX *context, const char *name)
{
    const STACK_OF(SSL_CIPHER) *all = SSL_CTX_get_ciphers(context);
    size_t size = strlen(name);
    for (int i = 0; i < sk_SSL_CIPHER_num(all); i++) {
        const SSL_CIPHER *suite = sk_SSL_CIPHER_value(all, i);
        const char *standard = SSL_CIPHER_standard_name(suite);
        if (strncmp(standard, name, size) == 0 &&
            (standard[size] == '\0' || strcmp(standard + size, "_SHA256") == 0))
            return suite;
    }
    return NULL;
}

/* Go accepts these names. They are broken ciphers and are never negotiated here. */
static bool is_obsolete_suite(const char *name)
{
    static const char *const obsolete[] = {
        "TLS_RSA_WITH_RC4_128_SHA",
        "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    };
    for (size_t i = 0; i < COUNT_OF(obsolete); i++) {
        if (strcmp(name, obsolete[i]) == 0)
            return true;
    }
    return false;
}

/* OpenSSL configures the suites of TLS 1.3 separately. If the list names none, all stay enabled. */
static bool set_suites(const struct net_tls_config *config, SSL_CTX *context, struct text *error)
{
    char lists[2][2048];
    struct text old = text_of(lists[0], sizeof lists[0]);
    struct text new = text_of(lists[1], sizeof lists[1]);
    if (config->suites_count == 0)
        return SSL_CTX_set_cipher_list(context, config->lenient ? LENIENT_SUITES : SUITES) == 1;
    (void)SSL_CTX_set_cipher_list(context, "ALL");
    for (size_t i = 0; i < config->suites_count; i++) {
        const SSL_CIPHER *suite = find_suite(context, config->suites[i]);
        if (suite == NULL && is_obsolete_suite(config->suites[i]))
            continue;
        if (suite == NULL)
            return text_fail(error, "unexpected TLS cipher suite \"%s\"", config->suites[i]);
        struct text *list = strcmp(SSL_CIPHER_get_version(suite), "TLSv1.3") == 0 ? &new : &old;
        text_print(list, "%s%s", list->size > 0 ? ":" : "", SSL_CIPHER_get_name(suite));
    }
    if (old.size == 0 && SSL_CTX_get_max_proto_version(context) == TLS1_2_VERSION)
        return text_fail(error, "no listed cipher suite works with TLS1.2: add one such as "
                                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, or allow TLS1.3");
    bool good = !old.truncated && !new.truncated;
    if (new.size > 0)
        good = good && SSL_CTX_set_ciphersuites(context, lists[1]) == 1;
    return good && (old.size > 0 ? SSL_CTX_set_cipher_list(context, lists[0]) == 1
                                 : SSL_CTX_set_min_proto_version(context, TLS1_3_VERSION) == 1);
}

/* ALPN: gRPC clients require h2, and other clients may know only HTTP/1.1. */
static int choose_protocol(SSL *ssl, const unsigned char **chosen, unsigned char *size,
                           const unsigned char *offered, unsigned offered_size, void *owner)
{
    static const unsigned char known[] = "\x02h2\x08http/1.1";
    (void)ssl;
    (void)owner;
    int found = SSL_select_next_proto((unsigned char **)(uintptr_t)chosen, size, known,
                                      sizeof known - 1, offered, offered_size);
    return found == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

/* Session resumption is off, because it would skip the certificate checks. Renegotiation is off,
 * because it costs us more than the peer that requests it. */
static void set_options(const struct net_tls_config *config, SSL_CTX *context)
{
    bool checks = config->accepts ? config->asks : !config->trusts_all;
    SSL_CTX_set_options(context,
                        SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION);
    if (config->lenient) {
        /* Level 1 admits RSA keys of 1,024 bits. Level 0 also admits SHA-1 and MD5 signatures. */
        SSL_CTX_set_security_level(context, checks ? 1 : 0);
        SSL_CTX_set_options(context, SSL_OP_LEGACY_SERVER_CONNECT);
    }
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    (void)SSL_CTX_set_num_tickets(context, 0);
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_verify(context,
                       checks ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : SSL_VERIFY_NONE,
                       NULL);
    if (checks)
        SSL_CTX_set_cert_verify_callback(context, verify_certificate, NULL);
    /* verify_certificate checks the extended key usage. OpenSSL's TLS purposes also require key
     * usage bits and Netscape certificate types, which Go ignores. */
    (void)SSL_CTX_set_purpose(context, X509_PURPOSE_ANY);
    /* Every certificate in the CA file is a trust anchor, even if it is not self-signed. */
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), X509_V_FLAG_PARTIAL_CHAIN);
    if (config->accepts && !config->http1_only)
        SSL_CTX_set_alpn_select_cb(context, choose_protocol, NULL);
    else if (config->http2)
        (void)SSL_CTX_set_alpn_protos(context, (const unsigned char *)"\x02h2", 3);
}

/* --- Loading and reloading -------------------------------------------------------------------- */

/* Replaces the context in use, if the files are valid. A certificate that has expired, or is not
 * valid yet, never replaces a valid one. */
static bool read_context(struct net_tls *tls, struct text *error)
{
    const struct net_tls_config *config = &tls->config;
    bool checks = config->accepts ? config->asks : !config->trusts_all;
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    ERR_clear_error();
    if (context == NULL)
        return text_fail(error, "cannot set up TLS: out of memory");
    set_options(config, context);
    bool good = SSL_CTX_set_app_data(context, tls) == 1 && set_versions(config, context, error) &&
                set_suites(config, context, error) && read_own(config, context, error) &&
                (!checks || read_trusted(config, context, error));
    int64_t expires = good && config->certificate != NULL ? verify_own(tls, context).expires : 0;
    int64_t now = time(NULL);
    if (good && expires < now && tls->expires >= now)
        good = file_error(error, config->certificate, "the certificate or its CA has expired");
    if (good && tls->expires >= now &&
        unix_time(X509_get0_notBefore(SSL_CTX_get0_certificate(context))) > now)
        good = file_error(error, config->certificate, "the certificate is not valid yet");
    (void)pthread_mutex_lock(&tls->lock);
    SSL_CTX_free(good ? tls->context : context);
    if (good) {
        tls->context = context;
        tls->expires = expires;
    }
    (void)pthread_mutex_unlock(&tls->lock);
    return good;
}

/* A missing file gets a zero stamp. The error is reported when the file is read. So does a pipe,
 * because a second read could block for ever. */
static void stat_files(const struct net_tls_config *config, struct stamp stamps[FILES])
{
    const char *const files[FILES] = {config->certificate, config->key, config->trusted,
                                      config->revoked};
    memset(stamps, 0, FILES * sizeof *stamps);
    for (int i = 0; i < FILES; i++) {
        struct stat found;
        if (files[i] == NULL || stat(files[i], &found) != 0 || S_ISFIFO(found.st_mode))
            continue;
        stamps[i].device = found.st_dev;
        stamps[i].file = found.st_ino;
        stamps[i].size = found.st_size;
        stamps[i].written = found.st_mtim;
        stamps[i].changed = found.st_ctim;
    }
}

/* A failure is reported only once for each version of the files. */
static void reload(struct net_tls *tls, bool changed)
{
    char buffer[512];
    struct text problem = text_of(buffer, sizeof buffer);
    bool good = read_revoked(tls, &problem) && read_context(tls, &problem);
    tls->files_invalid = !good;
    tls->inspections = 0;
    tls->retry_after = changed ? 1 : (uint32_t)min_u64(UINT64_C(2) * tls->retry_after, RETRY_MAX);
    if (!changed && !good)
        return;
    tls->reloads++;
    const struct net_tls_config *config = &tls->config;
    const char *file = config->certificate != NULL ? config->certificate : config->trusted;
    if (config->on_renewed != NULL)
        config->on_renewed(config->owner, file, good ? NULL : buffer);
}

void net_tls_refresh(struct net_tls *tls)
{
    struct stamp stamps[FILES];
    stat_files(&tls->config, stamps);
    if (memcmp(stamps, tls->stamps, sizeof stamps) == 0)
        return;
    memcpy(tls->stamps, stamps, sizeof stamps);
    reload(tls, true);
}

uint64_t net_tls_reloads(const struct net_tls *tls)
{
    return tls->reloads;
}

SSL_CTX *tls_context(struct net_tls *tls)
{
    net_tls_refresh(tls);
    return tls->context;
}

enum status net_tls_open(const struct net_tls_config *config, struct text *error,
                         struct net_tls **ret_tls)
{
    struct net_tls *tls = calloc(1, sizeof *tls);
    if (tls == NULL) {
        text_add(error, "cannot set up TLS: out of memory");
        return STATUS_INVALID;
    }
    tls->config = *config;
    (void)pthread_mutex_init(&tls->lock, NULL);
    stat_files(config, tls->stamps);
    if (read_context(tls, error) && read_revoked(tls, error)) {
        *ret_tls = tls;
        return STATUS_OK;
    }
    net_tls_close(tls);
    return STATUS_INVALID;
}

void net_tls_close(struct net_tls *tls)
{
    if (tls == NULL)
        return;
    SSL_CTX_free(tls->context);
    sk_X509_CRL_pop_free(tls->revoked, X509_CRL_free);
    (void)pthread_mutex_destroy(&tls->lock);
    free(tls);
}

int64_t net_tls_expires(const struct net_tls *tls)
{
    return tls->expires;
}

uint64_t net_tls_leaf_expires(struct net_tls *tls)
{
    struct tm parts;
    const X509 *leaf = tls != NULL ? SSL_CTX_get0_certificate(tls_context(tls)) : NULL;
    if (leaf == NULL || ASN1_TIME_to_tm(X509_get0_notAfter(leaf), &parts) != 1)
        return 0;
    time_t expires = timegm(&parts);
    return expires > 0 ? (uint64_t)expires : 1;
}

/* The chain is built again, because a second CA may take over when the first has expired. */
struct net_tls_state net_tls_inspect(struct net_tls *tls)
{
    ensure(tls->config.certificate != NULL);
    net_tls_refresh(tls);
    if (tls->files_invalid && tls->inspections++ >= tls->retry_after)
        reload(tls, false); /* the cause may pass, like a lack of descriptors */
    struct own_chain own = verify_own(tls, tls->context);
    tls->expires = own.expires;
    tls->was_trusted |= own.trusted;
    return (struct net_tls_state){.expires = own.expires,
                                  .life = own.begins < own.expires ? own.expires - own.begins : 0,
                                  .files_invalid = tls->files_invalid,
                                  .trust_lost = tls->was_trusted && !own.trusted};
}

static struct net_tls *tls_of(const SSL *ssl)
{
    return SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));
}

const struct net_tls_config *tls_config_of(const SSL *ssl)
{
    return &tls_of(ssl)->config;
}

bool tls_is_revoked(const SSL *ssl, X509 *certificate)
{
    struct net_tls *tls = tls_of(ssl);
    (void)pthread_mutex_lock(&tls->lock);
    bool revoked = is_revoked(tls, certificate);
    (void)pthread_mutex_unlock(&tls->lock);
    return revoked;
}

X509_STORE *tls_newer_cas(const SSL *ssl)
{
    struct net_tls *tls = tls_of(ssl);
    X509_STORE *store = nullptr;
    (void)pthread_mutex_lock(&tls->lock);
    if (tls->config.trusted != nullptr && tls->context != SSL_get_SSL_CTX(ssl)) {
        store = SSL_CTX_get_cert_store(tls->context);
        (void)X509_STORE_up_ref(store);
    }
    (void)pthread_mutex_unlock(&tls->lock);
    return store;
}
