/* What the flags say about clients: where they are taken, in which protocol, with which tokens. */
#include "cli/serve/serve.h"
#include "cli/serve/stand_in.h"

#include "front/etcd/etcd.h"
#include "front/redis/front.h"
#include "front/zookeeper/front.h"

#define DIGEST_HASH_SIZE 28u
#define TOKEN_TTL_S 300

static const char *problem_of(const struct options *o, const struct zookeeper_config *config)
{
    const char *hash = strchr(options_string(o, "zookeeper-super-digest"), ':');
    struct net_address address;
    char url[2 * NET_HOST_MAX];
    snprintf(url, sizeof url, "http://%s", options_string(o, "advertise-zookeeper-address"));
    if (config->advertised.size > 0 && net_address_parse(url, &address) != NULL)
        return "--advertise-zookeeper-address takes HOST:PORT, as 10.0.0.1:2181";
    if (config->timeout_ms_min > config->timeout_ms_max)
        return "--zookeeper-min-session-timeout must be at most --zookeeper-max-session-timeout";
    if (config->super_digest.size > 0 && (hash == NULL || strlen(hash + 1) != DIGEST_HASH_SIZE))
        return "--zookeeper-super-digest takes USER:HASH; this prints the hash: printf "
               "USER:PASSWORD | openssl sha1 -binary | base64";
    return NULL;
}

static uint32_t milliseconds(const struct options *o, const char *flag)
{
    return (uint32_t)((uint64_t)options_duration_ns(o, flag) / MILLISECOND);
}

static bool make_zookeeper(struct server *s)
{
    const struct options *o = s->options;
    const char *standalone = serve_zoo_property(s, "standaloneEnabled");
    struct zookeeper_config config = {
        .directory = options_string(o, "data-dir"),
        .id = (uint64_t)options_number(o, "zookeeper-id"),
        .advertised = bytes_text(options_string(o, "advertise-zookeeper-address")),
        .timeout_ms_min = milliseconds(o, "zookeeper-min-session-timeout"),
        .timeout_ms_max = milliseconds(o, "zookeeper-max-session-timeout"),
        .packet_bytes_max = (uint32_t)options_number(o, "zookeeper-max-packet-bytes"),
        .host_connections_max = (uint32_t)options_number(o, "zookeeper-max-client-connections"),
        .super_digest = bytes_text(options_string(o, "zookeeper-super-digest")),
        .super_x509 = bytes_text(options_string(o, "zookeeper-super-x509")),
        .linearizable = strcmp(options_string(o, "zookeeper-reads"), "linearizable") == 0,
        .read_only = options_bool(o, "zookeeper-read-only"),
        .reconfig = options_bool(o, "zookeeper-reconfig"),
        .hard_quotas = options_bool(o, "zookeeper-enforce-quota"),
        .skip_acls = serve_zoo_skips_acls(s),
        .never_standalone = standalone != NULL && strcasecmp(standalone, "false") == 0,
        .command_path = serve_zoo_property(s, "admin.commandURL"),
    };
    const char *problem = problem_of(o, &config);
    size_t listeners;
    (void)options_list(o, "listen-zookeeper-urls", &listeners);
    config.words = options_list(o, "zookeeper-words", &config.words_count);
    if (listeners == 0 && options_given(o, "listen-zookeeper-admin-urls"))
        problem = "--listen-zookeeper-admin-urls needs --listen-zookeeper-urls";
    if (problem == NULL && listeners > 0) {
        if (!serve_sasl_read(s))
            return false;
        config.sasl = s->sasl;
        s->zookeeper = zookeeper_front_new(mem_system(), &config);
    }
    return problem == NULL || text_fail(&s->error, "%s", problem);
}

static bool read_urls(struct server *s, const char *flag, struct urls *urls,
                      struct front_protocol *protocol, unsigned usual_port)
{
    size_t count;
    const char *const *list = options_list(s->options, flag, &count);
    for (size_t i = 0; i < count; i++) {
        const char *scheme = protocol != NULL ? protocol->method.name : NULL;
        struct net_address address;
        bool listens = urls != &s->advertised; /* then the host may be empty */
        if (scheme == NULL &&
            !(listens && net_address_parse_as(list[i], "http", &address) == NULL) &&
            !address_parse(list[i], &address, &s->error))
            return text_fail(&s->error, " (%s)", flag);
        if (scheme != NULL && net_address_parse_as(list[i], scheme, &address) != NULL)
            return text_fail(
                &s->error,
                "--%s takes URLs such as %s://127.0.0.1:%u, %ss://... for TLS, or unix:///path",
                flag, scheme, usual_port, scheme);
        if (urls->count == LISTEN_MAX)
            return text_fail(&s->error, "too many URLs in one list");
        urls->protocols[urls->count] = protocol;
        urls->of[urls->count++] = list[i];
    }
    return true;
}

bool serve_fronts_prepare(struct server *s, struct real_world_config *config)
{
    struct urls peers = {0};
    s->redis = redis_front_new(mem_system());
    if (options_given(s->options, "listen-client-urls") &&
        options_source(s->options, "listen-client-urls") != OPTION_FROM_CALLER &&
        !options_given(s->options, "advertise-client-urls"))
        return text_fail(&s->error,
                         "--advertise-client-urls is required when --listen-client-urls is set "
                         "explicitly");
    if (!make_zookeeper(s) || !read_urls(s, "listen-client-urls", &s->listened, NULL, 0) ||
        !read_urls(s, "listen-redis-urls", &s->listened, s->redis, 6379) ||
        !read_urls(s, "listen-zookeeper-urls", &s->listened, s->zookeeper, 2181) ||
        !read_urls(s, "listen-zookeeper-admin-urls", &s->listened,
                   zookeeper_front_admin(s->zookeeper), 8080) ||
        !read_urls(s, "listen-client-http-urls", &s->listened, NULL, 0) ||
        !read_urls(s, "listen-metrics-urls", &s->listened, NULL, 0) ||
        !read_urls(s, "advertise-client-urls", &s->advertised, NULL, 0) ||
        !read_urls(s, "listen-peer-urls", &peers, NULL, 0))
        return false;
    if (peers.count > REAL_WORLD_LISTEN_MAX)
        return text_fail(&s->error, "too many --listen-peer-urls");
    for (uint32_t i = 0; i < peers.count; i++)
        (void)net_address_parse_as(peers.of[i], "http", &config->listen[config->listen_count++]);
    config->version_json =
        "{\"etcdserver\":\"" ETCD_API_VERSION "\",\"etcdcluster\":\"" ETCD_API_VERSION
        "\",\"storage\":\"" ETCD_API_VERSION "\",\"synod\":\"" SYNOD_VERSION "\"}";
    return true;
}

/* One NAME=VALUE of --auth-token jwt. As in etcd, an empty value is the default, and an unknown
 * name is only reported. */
static bool read_jwt_option(struct server *s, char *option, struct jwt_config *config)
{
    static const char *const names[] = {"sign-method", "priv-key", "pub-key"};
    const char **texts[] = {&config->method, &config->private_file, &config->public_file};
    char *value = option + strspn(option, " ");
    const char *name = strsep(&value, "=");
    int64_t ttl_ns;
    size_t i = 0;
    while (i < COUNT_OF(names) && strcmp(name, names[i]) != 0)
        i++;
    if (value == NULL || (i < COUNT_OF(names) && *texts[i] != NULL))
        return false;
    if (value[0] == '\0')
        return true;
    if (i < COUNT_OF(names))
        *texts[i] = value;
    else if (strcmp(name, "ttl") != 0)
        serve_warn(s, "option", name, "ignoring an unknown option of --auth-token");
    else if (!duration_parse(value, &ttl_ns))
        return false;
    else if (ttl_ns > 0)
        config->ttl_s = max_u64((uint64_t)ttl_ns / SECOND, 1);
    return true;
}

/* --auth-token, as etcd has it: a type, then options behind commas. Simple tokens have none. */
static bool open_tokens(struct server *s)
{
    struct jwt_config config = {.ttl_s = TOKEN_TTL_S};
    char copy[3 * PATH_MAX];
    char *rest = copy;
    bool fits =
        bytes_to_string(bytes_text(options_string(s->options, "auth-token")), copy, sizeof copy);
    const char *type = strsep(&rest, ",");
    if (fits && (type[0] == '\0' || strcmp(type, "simple") == 0)) {
        if (!flag_is(s, "auth-token", "simple"))
            serve_warn(s, "flag", "auth-token", "using simple tokens, which have no options");
        return true;
    }
    if (!fits || strcmp(type, "jwt") != 0 || rest == NULL)
        return text_fail(
            &s->error,
            "--auth-token must be simple, or jwt,sign-method=RS256,priv-key=FILE and so on");
    while (rest != NULL) {
        char *option = strsep(&rest, ",");
        if (!read_jwt_option(s, option, &config))
            return text_fail(&s->error,
                             "--auth-token: \"%s\" has no valid value, or comes twice; the options "
                             "are sign-method=RS256, priv-key=FILE, pub-key=FILE and ttl=5m",
                             option);
    }
    if (config.method == NULL)
        return text_fail(&s->error, "--auth-token jwt needs sign-method=RS256, or another");
    text_add(&s->error, "--auth-token: ");
    s->jwt = jwt_open(&config, &s->error);
    if (s->jwt != NULL)
        text_cut(&s->error, 0);
    return serve_resource(s->jwt != NULL);
}

bool serve_fronts_open(struct server *s)
{
    const struct options *o = s->options;
    uint32_t threads = (uint32_t)options_number(o, "front-threads");
    size_t pages_urls;
    size_t http_urls;
    (void)options_list(o, "listen-metrics-urls", &pages_urls);
    (void)options_list(o, "listen-client-http-urls", &http_urls);
    if (!options_bool(o, "enable-grpc-gateway"))
        pages_urls += http_urls; /* then etcd gives nobody a key there */
    if (!serve_setting(open_tokens(s)))
        return false;
    struct front_config config = {
        .loop = &s->loop,
        .world = real_world_world(s->real),
        .replica = s->replica,
        .mem = mem_system(),
        .monitor = s->monitor,
        .api = &etcd_api,
        .client_urls = s->advertised.of,
        .client_urls_count = s->advertised.count,
        .listen_urls = s->listened.of,
        .listen_urls_count = s->listened.count,
        .pages_urls_count = (uint32_t)pages_urls,
        .listen_protocols = s->listened.protocols,
        .shared_protocol = s->redis,
        .tls = s->clients_tls.accept,
        .members_tls = s->members_tls.accept,
        .request_bytes_max = s->request_bytes,
        .txn_ops_max = (uint32_t)options_number(o, "max-txn-ops"),
        .streams_max = (uint32_t)options_number(o, "max-concurrent-streams"),
        .progress_interval_ns = (uint64_t)options_duration_ns(o, "watch-progress-notify-interval"),
        .token_ttl_s = (uint64_t)options_number(o, "auth-token-ttl"),
        .jwt = s->jwt,
        .audit = flag_is(s, "audit-log", "none")  ? AUDIT_NONE
                 : flag_is(s, "audit-log", "all") ? AUDIT_ALL
                                                  : AUDIT_ADMIN,
        .bcrypt_cost = (uint32_t)options_number(o, "bcrypt-cost"),
        .threads = threads,
        .threads_mem = mem_for_threads(threads),
        .input_bytes_max = s->input_bytes,
        .no_gateway = !options_bool(o, "enable-grpc-gateway"),
        .connections_max = s->connections,
        .leaderless_ns_max = 3 * (uint64_t)options_number(o, "election-timeout") * 1000000,
    };
    config.hosts = options_list(o, "host-whitelist", &config.hosts_count);
    return front_open(&config, &s->error, &s->front) == STATUS_OK;
}

static bool is_loopback(const struct net_address *address)
{
    struct sockaddr_storage found;
    char host[NET_HOST_MAX];
    return net_address_numeric(address, &found) &&
           uv_ip_name((struct sockaddr *)&found, host, sizeof host) == 0 &&
           (strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0);
}

/* A URL of Synod's own API that other machines may reach without a certificate, or NULL. */
static const char *exposed_url(const struct options *o)
{
    size_t count;
    const char *const *urls = options_list(o, "listen-client-urls", &count);
    bool asks =
        options_bool(o, "client-cert-auth") || *options_string(o, "trusted-ca-file") != '\0';
    for (size_t i = 0; i < count; i++) {
        struct net_address address;
        if (net_address_parse_as(urls[i], "http", &address) == NULL && !address.local &&
            !is_loopback(&address) && !(address.tls && asks))
            return urls[i];
    }
    return NULL;
}

/* Whether there are users is known only now. */
void serve_fronts_ready(struct server *s)
{
    const char *url = exposed_url(s->options);
    if (s->zookeeper != NULL && url != NULL && !machine_users(replica_machine(s->replica))->enabled)
        serve_warn(s, "address", url,
                   "whoever reaches Synod's own API gets past the ACLs of all znodes: keep clients "
                   "from this port, set --listen-client-urls to 127.0.0.1 or to https with "
                   "--client-cert-auth, or enable users (synod user --help)");
    if (s->stopping == 0)
        zookeeper_front_start(s->zookeeper, s->front);
    for (uint32_t i = 0; i < s->listened.count; i++) {
        char line[512];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "address", s->listened.of[i]);
        struct replica_agreement agreement;
        replica_agreement(s->replica, &agreement);
        log_field_text(&fields, "engine", agreement.engine);
        serve_log(s, LOG_INFO, "ready to serve client requests", line);
    }
}
