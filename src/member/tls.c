/* TLS as etcd's flags have it: the same ones for clients and, under other names, for members.
 *
 * Invariant: a flag that restricts who is let in is never without effect in silence. */
#include "cli/serve/serve.h"
#include "cli/serve/stand_in.h"

#include <time.h>

#define LOOK_MS 2000 /* so often the files are looked at, whether anybody connects or not */
#define DAY_S ((int64_t)24 * 60 * 60)
#define HOSTS_MAX 16
#define SOON_DAYS 30 /* a certificate that ends within these is worth a word each day */

/* What the flags of one kind are called. */
struct flags {
    const char *whom;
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

static const struct flags client_flags = {.whom = "client",
                                          .listen = "listen-client-urls",
                                          .names = "client-cert-allowed-cn",
                                          .certificate = "cert-file",
                                          .key = "key-file",
                                          .trusted = "trusted-ca-file",
                                          .asks = "client-cert-auth",
                                          .revoked = "client-crl-file",
                                          .hosts = "client-cert-allowed-hostname",
                                          .automatic = "auto-tls"};
static const struct flags peer_flags = {.whom = "peer",
                                        .listen = "listen-peer-urls",
                                        .certificate = "peer-cert-file",
                                        .key = "peer-key-file",
                                        .trusted = "peer-trusted-ca-file",
                                        .asks = "peer-client-cert-auth",
                                        .revoked = "peer-crl-file",
                                        .names = "peer-cert-allowed-cn",
                                        .hosts = "peer-cert-allowed-hostname",
                                        .automatic = "peer-auto-tls"};

/* --- The log ----------------------------------------------------------------------------------*/

static void on_renewed(void *owner, const char *certificate, const char *problem)
{
    char line[1024];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "certificate", certificate);
    if (problem != NULL)
        log_field_text(&fields, "reason", problem);
    serve_log(owner, problem == NULL ? LOG_INFO : LOG_WARN,
              problem == NULL ? "read certificates anew"
                              : "cannot read certificates anew; the old ones stay in use",
              line);
}

static void warn_of_end(const struct server *s, struct tls_side *side, const char *whom)
{
    if (side->accept == NULL)
        return;
    net_tls_refresh(side->accept);
    int64_t left = net_tls_expires(side->accept) - (int64_t)time(NULL);
    char line[256];
    struct text fields = text_of(line, sizeof line);
    int64_t days = left / DAY_S + (left > 0 ? 1 : -1);
    if (days > SOON_DAYS || days == side->days_told)
        return;
    side->days_told = days;
    log_field_text(&fields, "for", whom);
    text_print(&fields, ",\"days-left\":%" PRId64, left / DAY_S);
    serve_log(s, left > 0 ? LOG_WARN : LOG_ERROR,
              left > 0
                  ? "a certificate ends soon, or its authority: put a new one in its place; it is "
                    "noticed without a restart"
                  : "a certificate has ended, and is refused by others: put a new one in its place",
              line);
}

static void on_look(uv_timer_t *timer)
{
    struct server *s = container_of(timer, struct server, tls_timer);
    warn_of_end(s, &s->clients_tls, "clients");
    warn_of_end(s, &s->members_tls, "members");
}

/* --- Certificates of our own making -----------------------------------------------------------*/

static bool is_lasting(const struct tls_side *own)
{
    const struct net_tls_config config = {
        .accepts = true, .certificate = own->certificate, .key = own->key};
    char room[512];
    struct text ignored = text_of(room, sizeof room);
    struct net_tls *found;
    if (net_tls_open(&config, &ignored, &found) != STATUS_OK)
        return false;
    bool lasting = net_tls_expires(found) - (int64_t)time(NULL) > SOON_DAYS * DAY_S;
    net_tls_close(found);
    return lasting;
}

/* In the data directory where etcd has them. One that is there stays while it lasts: people may
 * have copied it. */
static bool make_own(struct server *s, const struct flags *flags, struct tls_side *own)
{
    snprintf(own->key, sizeof own->key, "%s/fixtures", s->directory);
    (void)mkdir(own->key, 0700); /* if it cannot be made, writing says so */
    snprintf(own->key, sizeof own->key, "%s/fixtures/%s", s->directory, flags->whom);
    (void)mkdir(own->key, 0700);
    snprintf(own->key, sizeof own->key, "%s/fixtures/%s/key.pem", s->directory, flags->whom);
    snprintf(own->certificate, sizeof own->certificate, "%s/fixtures/%s/cert.pem", s->directory,
             flags->whom);
    if (is_lasting(own))
        return true;

    struct net_address addresses[HOSTS_MAX];
    const char *hosts[HOSTS_MAX];
    size_t listed;
    size_t count = 0;
    const char *const *urls = options_list(s->options, flags->listen, &listed);
    for (size_t i = 0; i < listed && count < HOSTS_MAX; i++) {
        if (net_address_parse(urls[i], &addresses[count]) != NULL)
            continue;
        hosts[count] = addresses[count].local ? "localhost" : addresses[count].host;
        count++;
    }
    unsigned years = (unsigned)options_number(s->options, "self-signed-cert-validity");
    return net_tls_make(own->certificate, own->key, hosts, count, years * 365, &s->error) ==
           STATUS_OK;
}

/* --- What the flags say -----------------------------------------------------------------------*/

/* `serves_tls`: a listener of this kind uses TLS. Otherwise the flags only cause a warning. */
static bool check(struct server *s, const struct flags *flags, const struct net_tls_config *config,
                  bool serves_tls)
{
    bool restricted = config->names_count + config->hosts_count > 0 || config->revoked != NULL;
    if ((config->certificate == NULL) != (config->key == NULL))
        return text_fail(&s->error, "--%s and --%s belong together", flags->certificate,
                         flags->key);
    if (config->names_count > 0 && config->hosts_count > 0)
        return text_fail(&s->error, "--%s and --%s exclude each other", flags->names, flags->hosts);
    if (!serves_tls)
        return true;
    if (flags == &peer_flags && config->trusts_all && config->asks)
        return text_fail(
            &s->error,
            "--%s makes certificates that nobody can check: use --peer-cert-file with the "
            "flags that check them",
            flags->automatic);
    if (restricted && !config->asks)
        return text_fail(&s->error,
                         "--%s is needed: else nobody is asked for the certificate "
                         "that other flags make demands on",
                         flags->asks);
    if (config->asks && config->certificate == NULL)
        return text_fail(&s->error, "--%s is needed where others must have certificates",
                         flags->certificate);
    return true;
}

/* Returns whether any listener of this kind uses TLS. A plaintext one is no error even if
 * certificates are required: that is how a running cluster moves to TLS. */
static bool inspect_listeners(struct server *s, const struct flags *flags, bool asks)
{
    static const struct {
        const struct flags *kind;
        const char *flag;
        const char *scheme;
        bool serves_data;
    } listeners[] = {
        {&peer_flags, "listen-peer-urls", "http", true},
        {&client_flags, "listen-client-urls", "http", true},
        {&client_flags, "listen-client-http-urls", "http", true},
        {&client_flags, "listen-redis-urls", "redis", true},
        {&client_flags, "listen-zookeeper-urls", "zk", true},
        {&client_flags, "listen-zookeeper-admin-urls", "http", false},
        {&client_flags, "listen-metrics-urls", "http", false},
    };
    bool serves_tls = false;
    for (size_t k = 0; k < COUNT_OF(listeners); k++) {
        size_t count;
        const char *const *urls = options_list(s->options, listeners[k].flag, &count);
        for (size_t i = 0; listeners[k].kind == flags && i < count; i++) {
            struct net_address address;
            if (net_address_parse_as(urls[i], listeners[k].scheme, &address) != NULL)
                continue;
            serves_tls = serves_tls || address.tls;
            if (asks && listeners[k].serves_data && !address.tls)
                serve_warn(s, listeners[k].flag, urls[i],
                           "nobody is asked for a certificate at an address without TLS");
        }
    }
    return serves_tls;
}

static void warn_of_idle_flags(struct server *s, const struct flags *flags,
                               const struct net_tls_config *config)
{
    const struct {
        const char *name;
        bool set;
    } all[] = {
        {flags->certificate, options_file(s->options, flags->certificate) != NULL},
        {flags->automatic, options_bool(s->options, flags->automatic)},
        {flags->trusted, config->trusted != NULL},
        {flags->asks, options_bool(s->options, flags->asks)},
        {flags->revoked, config->revoked != NULL},
        {flags->names, config->names_count > 0},
        {flags->hosts, config->hosts_count > 0},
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
             flags->whom, flags->listen);
    if (list.size > 0)
        serve_warn(s, "flags", names, message);
}

/* In etcd only --client-cert-auth makes a certificate's common name a user. In Synod
 * --trusted-ca-file does too, unless that flag is explicitly false or Synod runs as etcd. */
static void choose_user_names(struct server *s, struct net_tls_config *config, bool serves_tls)
{
    if (config->trusted == NULL || options_bool(s->options, client_flags.asks))
        return;
    config->ignores_name = options_given(s->options, client_flags.asks) || serve_runs_as_etcd();
    if (serves_tls && !config->ignores_name)
        serve_warn(s, client_flags.trusted, config->trusted,
                   "--trusted-ca-file implies --client-cert-auth, unlike in etcd: a certificate "
                   "with CN=root acts as the user root without a password; set --client-cert-auth "
                   "to confirm this, or --client-cert-auth=false to require passwords");
}

/* Tries the versions and cipher suites without any file, to tell their errors from a file's. */
static bool check_protocol(struct server *s, const struct net_tls_config *config)
{
    struct net_tls_config bare = {.version_min = config->version_min,
                                  .version_max = config->version_max,
                                  .suites = config->suites,
                                  .suites_count = config->suites_count,
                                  .trusts_all = true};
    struct net_tls *tls = NULL;
    bool valid = config->certificate == NULL || net_tls_open(&bare, &s->error, &tls) == STATUS_OK;
    net_tls_close(tls);
    return valid;
}

/* False: they are wrong. Where they ask for no TLS there is no certificate in `ret_config`. */
static bool read_flags(struct server *s, const struct flags *flags, struct tls_side *own,
                       struct net_tls_config *ret_config)
{
    const struct options *options = s->options;
    *ret_config = (struct net_tls_config){
        .accepts = true,
        .http1_only = flags == &peer_flags,
        .certificate = options_file(options, flags->certificate),
        .key = options_file(options, flags->key),
        .trusted = options_file(options, flags->trusted),
        .revoked = options_file(options, flags->revoked),
        .key_password = own->key_password,
        .trusted_password = own->trusted_password,
        .version_min = options_string(options, "tls-min-version"),
        .version_max = options_string(options, "tls-max-version"),
        .owner = s,
        .on_renewed = on_renewed,
    };
    ret_config->asks = options_bool(options, flags->asks) || ret_config->trusted != NULL;
    ret_config->suites = options_list(options, "cipher-suites", &ret_config->suites_count);
    ret_config->hosts = options_list(options, flags->hosts, &ret_config->hosts_count);
    ret_config->names = options_list(options, flags->names, &ret_config->names_count);
    if (ret_config->certificate == NULL && options_bool(options, flags->automatic)) {
        if (!make_own(s, flags, own))
            return false;
        ret_config->certificate = own->certificate;
        ret_config->key = own->key;
        ret_config->trusts_all = true;
    }
    bool serves_tls = inspect_listeners(s, flags, ret_config->asks);
    if (!serves_tls)
        warn_of_idle_flags(s, flags, ret_config);
    if (flags == &client_flags)
        choose_user_names(s, ret_config, serves_tls);
    return serve_setting(check(s, flags, ret_config, serves_tls) && check_protocol(s, ret_config));
}

/* Members come to each other, so each has to show who it is in both directions. */
static bool open_members(struct server *s, const struct net_tls_config *accept)
{
    struct net_tls_config connect = *accept;
    const char *certificate = options_file(s->options, "peer-client-cert-file");
    connect.accepts = false;
    connect.on_renewed = NULL; /* of the same files the other one tells */
    if (certificate != NULL) {
        connect.certificate = certificate;
        connect.key = options_file(s->options, "peer-client-key-file");
        connect.on_renewed = on_renewed;
    }
    if (connect.key == NULL)
        return serve_setting(text_fail(&s->error, "--peer-client-key-file is missing"));
    return net_tls_open(accept, &s->error, &s->members_tls.accept) == STATUS_OK &&
           net_tls_open(&connect, &s->error, &s->connect_tls) == STATUS_OK;
}

bool serve_tls_open(struct server *s)
{
    struct net_tls_config clients;
    struct net_tls_config members;
    if (!read_flags(s, &client_flags, &s->clients_tls, &clients) ||
        !read_flags(s, &peer_flags, &s->members_tls, &members))
        return false;
    if (clients.certificate != NULL &&
        net_tls_open(&clients, &s->error, &s->clients_tls.accept) != STATUS_OK)
        return false;
    if (members.certificate != NULL && !open_members(s, &members))
        return false;
    real_world_set_tls(s->real, s->members_tls.accept, s->connect_tls);
    uv_timer_init(&s->loop, &s->tls_timer);
    uv_timer_start(&s->tls_timer, on_look, 0, LOOK_MS);
    uv_unref((uv_handle_t *)&s->tls_timer);
    return true;
}
