/* ETCDCTL_* variables are often set for another program, so a value that synod cannot use is
 * ignored with a warning. The command still fails if ignoring the value would turn TLS off, or
 * leave no endpoint: the default one may be another cluster. The option parser handles values of
 * the wrong type. */
#include "session/session.h"

#include <stdlib.h>

bool etcdctl_sets(const struct options *options, const char *name)
{
    return options_source(options, name) == OPTION_FROM_ENV &&
           getenv(options_flag(options, name)->env) == NULL;
}

void etcdctl_ignore(const struct options *options, const char *name, const char *reason)
{
    print_safely(stderr, "synod %s: warning: ignoring %s: %s\n", options->spec->command,
                 options_flag(options, name)->env_other, reason);
}

/* Appends the endpoints, except invalid ones from etcdctl. Returns whether any may use TLS. */
static bool add_endpoints(const struct options *options, bool tls_by_default, struct buffer *list)
{
    size_t count;
    const char *const *texts = options_list(options, "endpoints", &count);
    bool lenient = etcdctl_sets(options, "endpoints");
    bool tls = false;
    for (size_t i = 0; i < count; i++) {
        const char *text = texts[i] + strspn(texts[i], " ");
        struct grpc_endpoint endpoint;
        char error[400];
        if (text[0] == '\0')
            continue;
        if (grpc_endpoint_parse(text, tls_by_default, &endpoint, error, sizeof error)) {
            tls |= endpoint.url.tls;
        } else if (lenient) {
            tls |= tls_by_default || strcasestr(text, "https") || strcasestr(text, "unixs");
            print_safely(stderr, "synod %s: warning: ignoring an entry of ETCDCTL_ENDPOINTS: %s\n",
                         options->spec->command, error);
            continue;
        }
        buffer_text(list, text);
        buffer_u8(list, ',');
    }
    return tls;
}

void etcdctl_connection(const struct options *options, struct buffer *list,
                        struct synod_config *config)
{
    bool tls = add_endpoints(options, config->cacert != NULL || config->cert != NULL, list);
    buffer_u8(list, '\0');
    config->endpoints = (const char *)list->data;
    const char *unpaired = config->cert != NULL ? "cert" : "key";
    if (!tls && (config->cert == NULL) != (config->key == NULL) &&
        etcdctl_sets(options, unpaired)) {
        etcdctl_ignore(options, unpaired,
                       "a certificate and a key are both needed, and no endpoint uses TLS");
        config->cert = NULL;
        config->key = NULL;
    }
}
