/* TLS for clients and for peers: checks the settings, loads or generates the certificates, and
 * warns before they expire.
 *
 * Invariant: a setting that restricts access either has that effect, or causes a warning or an
 * error. */
#include "member/internal.h"

#include "monitor/monitor.h"
#include "net/verify.h"

#include <time.h>

#define CHECK_MS 1000 /* between checks of the files, even without new connections */
#define DAY_S ((int64_t)24 * 60 * 60)
#define HOSTS_MAX 16
#define SOON_DAYS (CERTIFICATE_NOTICE_S / DAY_S) /* before expiry, a warning is logged daily */

/* The names of the flags for one side, for messages. */
struct flags {
    const char *side_name;
    const char *listen;
    const char *certificate;
    const char *key;
    const char *trusted;
    const char *asks;
    const char *revoked;
    const char *names;
    const char *hosts;
    const char *automatic;
};

static const struct flags client_flags = {.side_name = "client",
                                          .listen = "listen-client-urls",
                                          .names = "client-cert-allowed-cn",
                                          .certificate = "cert-file",
                                          .key = "key-file",
                                          .trusted = "trusted-ca-file",
                                          .asks = "client-cert-auth",
                                          .revoked = "client-crl-file",
                                          .hosts = "client-cert-allowed-hostname",
                                          .automatic = "auto-tls"};
static const struct flags peer_flags = {.side_name = "peer",
                                        .listen = "listen-peer-urls",
                                        .certificate = "peer-cert-file",
                                        .key = "peer-key-file",
                                        .trusted = "peer-trusted-ca-file",
                                        .asks = "peer-client-cert-auth",
                                        .revoked = "peer-crl-file",
                                        .names = "peer-cert-allowed-cn",
                                        .hosts = "peer-cert-allowed-hostname",
                                        .automatic = "peer-auto-tls"};

/* --- Renewal ----------------------------------------------------------------------------------*/

static void on_renewed(void *owner, const char *certificate, const char *problem)
{
    char line[1024];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "certificate", certificate);
    if (problem != NULL)
        log_field_text(&fields, "reason", problem);
    member_log(owner, problem == NULL ? LOG_INFO : LOG_WARN,
               problem == NULL ? "reloaded certificates"
                               : "cannot reload certificates; the previous ones remain in use",
               line);
}

static void warn_of_expiry(const struct local_member *m, struct tls_side *side,
                           const char *side_name)
{
    if (side->accept == NULL)
        return;
    int64_t left = net_tls_expires(side->accept) - (int64_t)time(NULL);
    char line[256];
    struct text fields = text_of(line, sizeof line);
    int64_t days = left / DAY_S + (left > 0 ? 1 : -1);
    if (days > SOON_DAYS || days == side->days_warned)
        return;
    side->days_warned = days;
    log_field_text(&fields, "for", side_name);
    text_print(&fields, ",\"days-left\":%" PRId64, left / DAY_S);
    const char *message =
        side->certificate[0] != '\0'
            ? "a generated certificate expires soon or has expired; restart this member to "
              "generate a new one"
        : left > 0 ? "a certificate or its CA expires soon; replace the file, and the member "
                     "reloads it without a restart"
                   : "a certificate has expired, so TLS connections are rejected; replace the file";
    member_log(m, left > 0 ? LOG_WARN : LOG_ERROR, message, line);
}

/* Adds a certificate to what the member reports about one of its ports. */
static void inspect(struct net_tls *tls, const struct tls_side *side, enum port port,
                    struct report_tls *report)
{
    if (tls == NULL)
        return;
    struct net_tls_state state = net_tls_inspect(tls);
    uint64_t expires = state.expires > 0 ? (uint64_t)state.expires : 1;
    bool generated =
        side->certificate[0] != '\0'; /* a start replaces it, and no peer verifies it */
    if (state.files_invalid && !generated)
        report->files = CERTIFICATE_FILES_INVALID;
    if (!side->secure || (generated && port == PORT_MEMBERS))
        return;
    if (report->expires_s == 0 || expires < report->expires_s) {
        report->expires_s = expires;
        report->life_s = (uint64_t)state.life;
        report->generated = generated;
    }
    /* Clients may well trust another CA than the one that signs their own certificates. */
    if (port == PORT_MEMBERS && state.trust_lost && state.expires > time(NULL) &&
        report->files == CERTIFICATE_FILES_FINE)
        report->files = CERTIFICATE_FILES_UNTRUSTED;
}

void tls_report(struct local_member *m)
{
    for (enum port port = 0; port < PORTS; port++) {
        const struct tls_side *side = port == PORT_CLIENTS ? &m->client_tls : &m->peer_tls;
        struct report_tls report = {.use = !side->secure ? TLS_USE_OFF
                                           : side->plain ? TLS_USE_MIXED
                                                         : TLS_USE_ON};
        inspect(side->accept, side, port, &report);
        if (port == PORT_MEMBERS)
            inspect(m->dial_tls, side, port, &report);
        if (m->monitor != NULL)
            monitor_set_tls(m->monitor, port, &report);
    }
    uint16_t nodes[MEMBERS_MAX];
    if (m->monitor != NULL)
        monitor_set_failed_trials(m->monitor, nodes,
                                  real_world_try_tls(m->real, nodes, MEMBERS_MAX));
}

static void on_check(uv_timer_t *timer)
{
    struct local_member *m = timer->data;
    tls_report(m); /* also reloads the files that have changed */
    if (m->dial_tls != nullptr)
        real_world_close_revoked(m->real);
    warn_of_expiry(m, &m->client_tls, "clients");
    warn_of_expiry(m, &m->peer_tls, "members");
}

/* --- Self-signed certificates -----------------------------------------------------------------*/

static bool is_valid_for_long(const struct tls_side *own)
{
    const struct net_tls_config config = {
        .accepts = true, .certificate = own->certificate, .key = own->key};
    char buffer[512];
    struct text ignored = text_of(buffer, sizeof buffer);
    struct net_tls *found;
    if (net_tls_open(&config, &ignored, &found) != STATUS_OK)
        return false;
    bool lasting = net_tls_expires(found) - (int64_t)time(NULL) > SOON_DAYS * DAY_S;
    net_tls_close(found);
    return lasting;
}

/* Stored where etcd stores them. An existing certificate is kept until it nears expiry, because
 * clients may have a copy. */
static bool self_sign(struct local_member *m, const struct flags *flags, struct tls_side *own)
{
    snprintf(own->key, sizeof own->key, "%s/fixtures", m->config.directory);
    (void)mkdir(own->key, 0700); /* a failure shows when the file is written */
    snprintf(own->key, sizeof own->key, "%s/fixtures/%s", m->config.directory, flags->side_name);
    (void)mkdir(own->key, 0700);
    snprintf(own->key, sizeof own->key, "%s/fixtures/%s/key.pem", m->config.directory,
             flags->side_name);
    snprintf(own->certificate, sizeof own->certificate, "%s/fixtures/%s/cert.pem",
             m->config.directory, flags->side_name);
    if (is_valid_for_long(own))
        return true;

    struct net_address addresses[HOSTS_MAX];
    const char *hosts[HOSTS_MAX];

    size_t count = 0;
    struct string_list urls = m->config.listen[flags == &peer_flags ? LISTEN_PEER : LISTEN_CLIENT];
    for (size_t i = 0; i < urls.count && count < HOSTS_MAX; i++) {
        if (net_address_parse(urls.of[i], &addresses[count]) != NULL)
            continue;
        hosts[count] = addresses[count].local ? "localhost" : addresses[count].host;
        count++;
    }
    unsigned years = m->config.self_signed_years;
    return net_tls_self_sign(own->certificate, own->key, hosts, count, years * 365, &m->error) ==
           STATUS_OK;
}

/* --- Settings ---------------------------------------------------------------------------------*/

/* `serves_tls`: a listener of this kind uses TLS. Otherwise the flags only cause a warning. */
static bool check(struct local_member *m, const struct flags *flags,
                  const struct net_tls_config *config, bool serves_tls)
{
    bool restricted = config->names_count + config->hosts_count > 0 || config->revoked != NULL;
    if ((config->certificate == NULL) != (config->key == NULL))
        return text_fail(&m->error, "--%s and --%s must be set together", flags->certificate,
                         flags->key);
    if (config->names_count > 0 && config->hosts_count > 0)
        return text_fail(&m->error, "--%s and --%s are mutually exclusive", flags->names,
                         flags->hosts);
    if (!serves_tls)
        return true;
    if (flags == &peer_flags && config->trusts_all && config->asks)
        return text_fail(&m->error,
                         "--%s generates certificates that cannot be verified: to authenticate "
                         "peers, use --peer-cert-file instead",
                         flags->automatic);
    if (restricted && !config->asks)
        return text_fail(&m->error,
                         "--%s is required: without it no certificate is requested, so the allowed "
                         "names and the CRL have no effect",
                         flags->asks);
    if (config->asks && config->certificate == NULL)
        return text_fail(&m->error, "--%s is required to request client certificates",
                         flags->certificate);
    return true;
}

/* Returns whether any listener of this kind uses TLS. A plaintext one is no error even if
 * certificates are required: that is how a running cluster moves to TLS. */
static bool inspect_listeners(struct local_member *m, const struct flags *flags, bool asks,
                              struct tls_side *own)
{
    for (size_t k = 0; k < LISTEN_KINDS; k++) {
        struct string_list urls = m->config.listen[k];
        for (size_t i = 0; (k == LISTEN_PEER) == (flags == &peer_flags) && i < urls.count; i++) {
            struct net_address address;
            if (net_address_parse_as(urls.of[i], listener_types[k].scheme, &address) != NULL)
                continue;
            own->secure |= address.tls;
            own->plain |= listener_types[k].serves_data && !address.tls;
            if (asks && listener_types[k].serves_data && !address.tls)
                member_warn(m, listener_types[k].flag, urls.of[i],
                            "this listener does not use TLS, so it accepts connections without a "
                            "certificate");
        }
    }
    return own->secure;
}

static void warn_of_idle_flags(struct local_member *m, const struct flags *flags,
                               const struct member_tls *tls)
{
    const struct {
        const char *name;
        bool set;
    } all[] = {
        {flags->certificate, tls->certificate != NULL},
        {flags->automatic, tls->automatic},
        {flags->trusted, tls->trusted != NULL},
        {flags->asks, tls->client_auth},
        {flags->revoked, tls->revoked != NULL},
        {flags->names, tls->allowed_names.count > 0},
        {flags->hosts, tls->allowed_hosts.count > 0},
    };
    char names[256];
    char message[256];
    struct text list = text_of(names, sizeof names);
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        if (all[i].set)
            text_print(&list, "%s--%s", list.size > 0 ? " " : "", all[i].name);
    }
    snprintf(message, sizeof message,
             "these certificate flags protect no listener, because no %s URL uses TLS; use "
             "https:// in --%s",
             flags->side_name, flags->listen);
    if (list.size > 0)
        member_warn(m, "flags", names, message);
}

/* In etcd only --client-cert-auth makes a certificate's common name a user. In Synod
 * --trusted-ca-file does too, unless `ignores_name` is set. */
static void choose_user_names(struct local_member *m, struct net_tls_config *config,
                              bool serves_tls)
{
    if (config->trusted == NULL || m->config.client_tls.client_auth)
        return;
    config->ignores_name = m->config.client_tls.ignores_name;
    if (serves_tls && !config->ignores_name)
        member_warn(m, client_flags.trusted, config->trusted,
                    "--trusted-ca-file implies --client-cert-auth, unlike in etcd: a certificate "
                    "with CN=root acts as the user root without a password; set --client-cert-auth "
                    "to confirm this, or --client-cert-auth=false to require passwords");
}

/* Tries the versions and cipher suites without any file, to tell their errors from a file's. */
static bool check_protocol(struct local_member *m, const struct net_tls_config *config)
{
    struct net_tls_config bare = {.version_min = config->version_min,
                                  .version_max = config->version_max,
                                  .suites = config->suites,
                                  .suites_count = config->suites_count,
                                  .trusts_all = true};
    struct net_tls *tls = NULL;
    bool valid = config->certificate == NULL || net_tls_open(&bare, &m->error, &tls) == STATUS_OK;
    net_tls_close(tls);
    return valid;
}

/* Without TLS, `ret_config` has no certificate. */
static bool configure(struct local_member *m, const struct flags *flags,
                      const struct member_tls *tls, struct tls_side *own,
                      struct net_tls_config *ret_config)
{
    *ret_config = (struct net_tls_config){
        .accepts = true,
        .http1_only = flags == &peer_flags,
        .certificate = tls->certificate,
        .key = tls->key,
        .trusted = tls->trusted,
        .revoked = tls->revoked,
        .key_password = tls->key_password,
        .trusted_password = tls->trusted_password,
        .asks = tls->client_auth || tls->trusted != NULL,
        .names = tls->allowed_names.of,
        .names_count = tls->allowed_names.count,
        .hosts = tls->allowed_hosts.of,
        .hosts_count = tls->allowed_hosts.count,
        .suites = m->config.cipher_suites.of,
        .suites_count = m->config.cipher_suites.count,
        .version_min = m->config.tls_version_min,
        .version_max = m->config.tls_version_max,
        .owner = m,
        .on_renewed = on_renewed,
    };
    if (tls->certificate == NULL && tls->automatic) {
        if (!self_sign(m, flags, own))
            return false;
        ret_config->certificate = own->certificate;
        ret_config->key = own->key;
        ret_config->trusts_all = true;
    }
    bool serves_tls = inspect_listeners(m, flags, ret_config->asks, own);
    if (!serves_tls)
        warn_of_idle_flags(m, flags, tls);
    if (flags == &client_flags)
        choose_user_names(m, ret_config, serves_tls);
    return check_setting(m,
                         check(m, flags, ret_config, serves_tls) && check_protocol(m, ret_config));
}

/* A member both accepts and dials peer connections, and presents a certificate in both roles. */
static bool open_peers(struct local_member *m, const struct net_tls_config *accept)
{
    struct net_tls_config connect = *accept;
    const char *certificate = m->config.dial_certificate;
    connect.accepts = false;
    connect.on_renewed = NULL; /* the accepting side reports the same files */
    if (certificate != NULL) {
        connect.certificate = certificate;
        connect.key = m->config.dial_key;
        connect.on_renewed = on_renewed;
    }
    if (connect.key == NULL)
        return check_setting(
            m, text_fail(&m->error, "--peer-client-cert-file needs --peer-client-key-file"));
    return net_tls_open(accept, &m->error, &m->peer_tls.accept) == STATUS_OK &&
           net_tls_open(&connect, &m->error, &m->dial_tls) == STATUS_OK;
}

bool tls_open(struct local_member *m)
{
    struct net_tls_config clients;
    struct net_tls_config peers;
    if (!configure(m, &client_flags, &m->config.client_tls, &m->client_tls, &clients) ||
        !configure(m, &peer_flags, &m->config.peer_tls, &m->peer_tls, &peers))
        return false;
    if (clients.certificate != NULL &&
        net_tls_open(&clients, &m->error, &m->client_tls.accept) != STATUS_OK)
        return false;
    if (peers.certificate != NULL && !open_peers(m, &peers))
        return false;
    real_world_set_tls(m->real, m->peer_tls.accept, m->dial_tls);

    uv_timer_start(&m->tls_timer, on_check, 0, CHECK_MS);
    uv_unref((uv_handle_t *)&m->tls_timer);
    return true;
}
