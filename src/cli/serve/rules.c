#include "cli/serve/rules.h"

#include "cli/serve/values.h"
#include "net/tls.h"

static const struct options_spec serve_spec = {
    .command = "serve", .env_prefix = "ETCD_", .tables = {serve_flags, serve_flags_unused}};

static bool check_protocol(const struct member_config *config, struct text *error)
{
    struct net_tls_config bare = {.version_min = config->tls_version_min,
                                  .version_max = config->tls_version_max,
                                  .suites = config->cipher_suites.of,
                                  .suites_count = config->cipher_suites.count,
                                  .trusts_all = true};
    struct net_tls *tls = NULL;
    bool valid = net_tls_open(&bare, error, &tls) == STATUS_OK;
    net_tls_close(tls);
    return valid;
}

static bool check(struct options *options, struct text *error)
{
    struct serve *s = allocated(calloc(1, sizeof *s));
    s->options = options;
    s->error = *error;
    s->log = (struct log){.fd = STDERR_FILENO, .level = LOG_ERROR};
    bool good = serve_log_settings_read(s) && serve_settings_read(s) &&
                check_protocol(&s->config, &s->error);
    *error = s->error;
    if (s->sasl != NULL)
        zookeeper_sasl_free(s->sasl);
    free(s);
    return good;
}

const struct serve_rules serve_rules = {
    .spec = &serve_spec,
    .flags = serve_flags,
    .unused_flags = serve_flags_unused,
    .normalize = serve_values_normalize,
    .check = check,
};
