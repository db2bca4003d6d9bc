/* Only in the static binary: keeps the host's shared libraries out of the process. They need the
 * host's C library, and a static program that loads another version than its own crashes. */
#include <openssl/err.h>
#include <openssl/provider.h>
#include <stddef.h>

#ifdef __GLIBC__
#include <nss.h>
#endif

/* The linker puts this in place of dlopen (OpenSSL's providers, GSS mechanisms), and of glibc's
 * internal variant (NSS, gconv, IDN). */
void *refuse_library(const char *name, int mode);

__attribute__((used)) void *refuse_library(const char *name, int mode)
{
    (void)name;
    (void)mode;
    return NULL;
}

__attribute__((constructor)) static void use_built_in_modules(void)
{
#ifdef __GLIBC__
    /* The host's nsswitch.conf may leave DNS to a module, such as systemd's. */
    (void)__nss_configure_lookup("hosts", "files dns");
#endif
    /* If openssl.cnf names a provider that cannot be loaded, OpenSSL does not fall back on this. */
    (void)OSSL_PROVIDER_load(NULL, "default");
    ERR_clear_error();
}
