/* TLS as etcd's flags have it: the same ones for clients and, under other names, for members.
 *
 * Invariant: a flag that restricts who is let in is never without effect in silence. */
#include "cli/serve/serve.h"

#include "world/real.h"

#include <sys/stat.h>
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

static bool complain(struct text *error, const char *flag, const char *what)
{
    text_add(error, "--");
    text_add(error, flag);
    text_add(error, what);
    return false;
}

static const char *file_of(const struct options *options, const char *flag)
{
    const char *file = options_string(options, flag);
    return file[0] != '\0' ? file : NULL;
}

/* --- The log ----------------------------------------------------------------------------------*/

static void on_renewed(void *owner, const char *certificate, const char *problem)
{
    struct real_world *real = owner;
    char line[1024];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "certificate", certificate);
    if (problem != NULL)
        log_field_text(&fields, "reason", problem);
    real_world_log(real, problem == NULL ? LOG_INFO : LOG_WARN, "cli/serve",
                   problem == NULL ? "read certificates anew"
                                   : "cannot read certificates anew; the old ones stay in use",
                   line);
}

/* `told`: the days left at the last warning, rounded away from zero. */
static void warn_of_end(struct real_world *real, struct net_tls *tls, const char *whom,
                        int64_t *told)
{
    if (tls == NULL)
        return;
    net_tls_refresh(tls);
    int64_t left = net_tls_expires(tls) - (int64_t)time(NULL);
    char line[256];
    struct text fields = text_of(line, sizeof line);
    int64_t days = left / DAY_S + (left > 0 ? 1 : -1);
    if (days > SOON_DAYS || days == *told)
        return;
    *told = days;
    log_field_text(&fields, "for", whom);
    text_add(&fields, ",\"days-left\":");
    text_i64(&fields, left / DAY_S);
    real_world_log(real, left > 0 ? LOG_WARN : LOG_ERROR, "cli/serve",
                   left > 0 ? "a certificate ends soon, or its authority: put a new one in its "
                              "place; it is noticed "
                              "without a restart"
                            : "a certificate has ended, and is refused by others: put a new one in "
                              "its place",
                   line);
}

static void on_look(uv_timer_t *timer)
{
    struct serve_tls *tls = timer->data;
    warn_of_end(tls->real, tls->clients, "clients", &tls->told[0]);
    warn_of_end(tls->real, tls->members_in, "members", &tls->told[1]);
}

/* --- Certificates of our own making -----------------------------------------------------------*/

static bool is_lasting(const struct own_files *own)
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
static bool make_own(const struct serve_tls *tls, const struct flags *flags, struct own_files *own,
                     struct text *error)
{
    struct text certificate = text_of(own->certificate, sizeof own->certificate);
    struct text key = text_of(own->key, sizeof own->key);
    text_add(&certificate, tls->root);
    text_add(&certificate, "/fixtures");
    (void)mkdir(own->certificate, 0700); /* if it cannot be made, writing says so */
    text_add(&certificate, "/");
    text_add(&certificate, flags->whom);
    (void)mkdir(own->certificate, 0700);
    text_add(&key, own->certificate);
    text_add(&key, "/key.pem");
    text_add(&certificate, "/cert.pem");
    if (is_lasting(own))
        return true;

    struct net_address addresses[HOSTS_MAX];
    const char *hosts[HOSTS_MAX];
    size_t listed;
    size_t count = 0;
    const char *const *urls = options_list(tls->options, flags->listen, &listed);
    for (size_t i = 0; i < listed && count < HOSTS_MAX; i++) {
        if (net_address_parse(urls[i], &addresses[count]) != NULL)
            continue;
        hosts[count] = addresses[count].local ? "localhost" : addresses[count].host;
        count++;
    }
    unsigned years = (unsigned)options_number(tls->options, "self-signed-cert-validity");
    return net_tls_make(own->certificate, own->key, hosts, count, years * 365, error) == STATUS_OK;
}

/* --- What the flags say -----------------------------------------------------------------------*/

static bool check(const struct flags *flags, const struct net_tls_config *config,
                  struct text *error)
{
    bool restricted = config->names_count + config->hosts_count > 0 || config->revoked != NULL;
    if ((config->certificate == NULL) != (config->key == NULL)) {
        complain(error, flags->certificate, " and ");
        return complain(error, flags->key, " belong together");
    }
    if (config->names_count > 0 && config->hosts_count > 0) {
        complain(error, flags->names, " and ");
        return complain(error, flags->hosts, " exclude each other");
    }
    if (flags == &peer_flags && config->trusts_all && config->asks)
        return complain(error, flags->automatic,
                        " makes certificates that nobody can check: use --peer-cert-file with the "
                        "flags that check them");
    if (restricted && !config->asks)
        return complain(error, flags->asks,
                        " is needed: else nobody is asked for the certificate "
                        "that other flags make demands on");
    if (config->asks && config->certificate == NULL)
        return complain(error, flags->certificate,
                        " is needed where others must have certificates");
    return true;
}

/* No error: that is how a running cluster moves to TLS. */
static void warn_of_plain(const struct serve_tls *tls, const char *listen, const char *scheme)
{
    size_t count;
    const char *const *urls = options_list(tls->options, listen, &count);
    for (size_t i = 0; i < count; i++) {
        struct net_address address;
        char line[512];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, listen, urls[i]);
        if (net_address_parse_as(urls[i], scheme, &address) == NULL && !address.tls)
            real_world_log(tls->real, LOG_WARN, "cli/serve",
                           "nobody is asked for a certificate at an address without TLS", line);
    }
}

/* False: they are wrong. Where they ask for no TLS there is no certificate in `ret_config`. */
static bool read_flags(const struct serve_tls *tls, const struct flags *flags,
                       struct own_files *own, struct net_tls_config *ret_config, struct text *error)
{
    const struct options *options = tls->options;
    *ret_config = (struct net_tls_config){
        .accepts = true,
        .certificate = file_of(options, flags->certificate),
        .key = file_of(options, flags->key),
        .trusted = file_of(options, flags->trusted),
        .revoked = file_of(options, flags->revoked),
        .version_min = options_string(options, "tls-min-version"),
        .version_max = options_string(options, "tls-max-version"),
        .owner = tls->real,
        .on_renewed = on_renewed,
    };
    ret_config->asks = options_bool(options, flags->asks) || ret_config->trusted != NULL;
    ret_config->suites = options_list(options, "cipher-suites", &ret_config->suites_count);
    ret_config->hosts = options_list(options, flags->hosts, &ret_config->hosts_count);
    ret_config->names = options_list(options, flags->names, &ret_config->names_count);
    if (ret_config->certificate == NULL && options_bool(options, flags->automatic)) {
        if (!make_own(tls, flags, own, error))
            return false;
        ret_config->certificate = own->certificate;
        ret_config->key = own->key;
        ret_config->trusts_all = true;
    }
    if (ret_config->asks)
        warn_of_plain(tls, flags->listen, "http");
    if (ret_config->asks && flags == &client_flags) {
        warn_of_plain(tls, "listen-client-http-urls", "http");
        warn_of_plain(tls, "listen-redis-urls", "redis");
        warn_of_plain(tls, "listen-zookeeper-urls", "zk");
    }
    return check(flags, ret_config, error);
}

/* Members come to each other, so each has to show who it is in both directions. */
static bool open_members(struct serve_tls *tls, const struct net_tls_config *accept,
                         struct text *error)
{
    struct net_tls_config connect = *accept;
    const char *certificate = file_of(tls->options, "peer-client-cert-file");
    connect.accepts = false;
    connect.on_renewed = NULL; /* of the same files the other one tells */
    if (certificate != NULL) {
        connect.certificate = certificate;
        connect.key = file_of(tls->options, "peer-client-key-file");
        connect.on_renewed = on_renewed;
    }
    if (connect.key == NULL)
        return complain(error, "peer-client-key-file", " is missing");
    return net_tls_open(accept, error, &tls->members_in) == STATUS_OK &&
           net_tls_open(&connect, error, &tls->members_out) == STATUS_OK;
}

bool serve_tls_open(struct serve_tls *tls, uv_loop_t *loop, struct text *error)
{
    struct net_tls_config clients;
    struct net_tls_config members;
    if (!read_flags(tls, &client_flags, &tls->own[0], &clients, error) ||
        !read_flags(tls, &peer_flags, &tls->own[1], &members, error))
        return false;
    if (clients.certificate != NULL && net_tls_open(&clients, error, &tls->clients) != STATUS_OK)
        return false;
    if (members.certificate != NULL && !open_members(tls, &members, error))
        return false;
    real_world_set_tls(tls->real, tls->members_in, tls->members_out);
    uv_timer_init(loop, &tls->timer);
    tls->timer.data = tls;
    uv_timer_start(&tls->timer, on_look, 0, LOOK_MS);
    uv_unref((uv_handle_t *)&tls->timer);
    return true;
}

void serve_tls_close(struct serve_tls *tls)
{
    uv_close((uv_handle_t *)&tls->timer, NULL);
    net_tls_close(tls->clients);
    net_tls_close(tls->members_in);
    net_tls_close(tls->members_out);
}
