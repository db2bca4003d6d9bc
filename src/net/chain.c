/* A bounded depth-first search for a certificate path, used when the path that OpenSSL builds is
 * not accepted. OpenSSL verifies each candidate. chain.h gives the reason and the invariant. */
#include "net/chain.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

/* Issuers tried for one handshake. This bounds the recursion and the CPU time. Signatures are
 * checked from the trusted end, so a key that no CA has signed is never used. */
#define CANDIDATES_MAX 32

struct search {
    X509_STORE_CTX *store;
    chain_rules *rules;
    void *owner;
    STACK_OF(X509) * path; /* leaf first; borrows its certificates */
    int candidates;
    int error;      /* the most specific reason for a refusal so far */
    bool installed; /* OpenSSL has been given `path` in this attempt */
};

static int defer_host_check(int good, X509_STORE_CTX *store)
{
    return good || X509_STORE_CTX_get_error(store) == X509_V_ERR_HOSTNAME_MISMATCH;
}

static bool is_issuer_unknown(int error)
{
    return error == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
           error == X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT ||
           error == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN;
}

/* An attempt has no issuers, so OpenSSL fails to build a path. The proposed path replaces the
 * result, and OpenSSL continues with all its checks. */
static int install_path(int good, X509_STORE_CTX *attempt)
{
    struct search *search = X509_STORE_CTX_get_app_data(attempt);
    if (search->installed)
        return defer_host_check(good, attempt);
    if (good || !is_issuer_unknown(X509_STORE_CTX_get_error(attempt)))
        return 0;
    STACK_OF(X509) *path = X509_chain_up_ref(search->path);
    if (path == NULL)
        return 0;
    X509_STORE_CTX_set0_verified_chain(attempt, path);
    search->installed = true;
    return 1;
}

/* OpenSSL has checked this. The repetition keeps trust independent of how a later version of
 * OpenSSL treats a replaced path. */
static bool is_signed_throughout(STACK_OF(X509) * path)
{
    for (int i = sk_X509_num(path) - 1; i > 0; i--) {
        X509 *issuer = sk_X509_value(path, i);
        if (X509_check_ca(issuer) == 0 ||
            X509_verify(sk_X509_value(path, i - 1), X509_get0_pubkey(issuer)) != 1)
            return false;
    }
    return true;
}

static int check_path(struct search *search, X509_STORE_CTX *attempt)
{
    if (attempt == NULL ||
        X509_STORE_CTX_init(attempt, NULL, sk_X509_value(search->path, 0), NULL) != 1 ||
        X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(attempt),
                               X509_STORE_CTX_get0_param(search->store)) != 1 ||
        X509_STORE_CTX_set_app_data(attempt, search) != 1)
        return X509_V_ERR_OUT_OF_MEM;
    X509_STORE_CTX_set0_trusted_stack(attempt, NULL);
    X509_STORE_CTX_set_verify_cb(attempt, install_path);
    search->installed = false;
    if (X509_verify_cert(attempt) != 1) {
        int error = X509_STORE_CTX_get_error(attempt);
        return error != X509_V_OK ? error : X509_V_ERR_UNSPECIFIED;
    }
    if (!search->installed || !is_signed_throughout(search->path))
        return X509_V_ERR_CERT_SIGNATURE_FAILURE;
    return search->rules(search->path, search->owner);
}

/* The path ends at a trusted certificate. */
static bool try_path(struct search *search)
{
    X509_STORE_CTX *attempt = X509_STORE_CTX_new();
    int error = check_path(search, attempt);
    X509_STORE_CTX_free(attempt);
    if (error == X509_V_OK) {
        X509_STORE_CTX_set0_verified_chain(search->store, X509_chain_up_ref(search->path));
        return true;
    }
    /* A wrong signature only shows that this was not the issuer. */
    if (error != X509_V_ERR_CERT_SIGNATURE_FAILURE)
        search->error = error;
    if (error == X509_V_ERR_CERT_REVOKED)
        search->candidates = CANDIDATES_MAX;
    return false;
}

static bool contains(STACK_OF(X509) * certificates, const X509 *wanted)
{
    for (int i = 0; i < sk_X509_num(certificates); i++) {
        if (X509_cmp(sk_X509_value(certificates, i), wanted) == 0)
            return true;
    }
    return false;
}

/* This also makes OpenSSL decode the extensions, which its checks rely on. */
static bool is_well_formed(X509 *certificate)
{
    return (X509_get_extension_flags(certificate) & EXFLAG_INVALID) == 0;
}

static bool extend(struct search *search);

/* NOLINTNEXTLINE(misc-no-recursion): bounded by CANDIDATES_MAX */
static bool try_issuers(struct search *search, const X509_NAME *name, STACK_OF(X509) * issuers,
                        bool trusted)
{
    for (int i = 0; i < sk_X509_num(issuers) && search->candidates < CANDIDATES_MAX; i++) {
        X509 *issuer = sk_X509_value(issuers, i);
        if (X509_NAME_cmp(X509_get_subject_name(issuer), name) != 0 || !is_well_formed(issuer) ||
            contains(search->path, issuer))
            continue;
        search->candidates++;
        if (sk_X509_push(search->path, issuer) <= 0)
            return false;
        bool found = trusted ? try_path(search) : extend(search);
        (void)sk_X509_pop(search->path);
        if (found)
            return true;
    }
    return false;
}

/* NOLINTNEXTLINE(misc-no-recursion): bounded by CANDIDATES_MAX */
static bool extend(struct search *search)
{
    const X509_NAME *name =
        X509_get_issuer_name(sk_X509_value(search->path, sk_X509_num(search->path) - 1));
    STACK_OF(X509) *trusted = X509_STORE_CTX_get1_certs(search->store, name);
    bool found = try_issuers(search, name, trusted, true) ||
                 try_issuers(search, name, X509_STORE_CTX_get0_untrusted(search->store), false);
    sk_X509_pop_free(trusted, X509_free);
    return found;
}

static bool search_paths(struct search *search)
{
    X509 *leaf = X509_STORE_CTX_get0_cert(search->store);
    STACK_OF(X509) *pinned = X509_STORE_CTX_get1_certs(search->store, X509_get_subject_name(leaf));
    search->path = sk_X509_new_null();
    bool found = is_well_formed(leaf) && sk_X509_push(search->path, leaf) > 0 &&
                 ((contains(pinned, leaf) && try_path(search)) || extend(search));
    sk_X509_free(search->path);
    sk_X509_pop_free(pinned, X509_free);
    return found;
}

bool chain_verify(X509_STORE_CTX *store, chain_rules *rules, void *owner)
{
    struct search search = {.store = store, .rules = rules, .owner = owner};
    (void)ERR_set_mark();
    X509_STORE_CTX_set_verify_cb(store, defer_host_check);
    bool verified = X509_verify_cert(store) == 1;
    search.error =
        verified ? rules(X509_STORE_CTX_get0_chain(store), owner) : X509_STORE_CTX_get_error(store);
    bool good = verified && search.error == X509_V_OK;
    /* No other path makes up for a revocation, or for a distrusted CA or name. */
    if (!good && search.error != X509_V_ERR_CERT_REVOKED &&
        search.error != X509_V_ERR_CERT_REJECTED)
        good = search_paths(&search);
    (void)ERR_pop_to_mark();
    if (!good && search.error == X509_V_OK)
        search.error = X509_V_ERR_UNSPECIFIED;
    X509_STORE_CTX_set_error(store, good ? X509_V_OK : search.error);
    return good;
}
