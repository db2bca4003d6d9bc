/* Turns the options into a member_config. By now they include --config-file and --zoo-cfg. Checks
 * the syntax of values and how they combine; the member checks addresses and files. */
#include "cli/free_ports.h"
#include "cli/serve/feature_gates.h"
#include "cli/serve/serve.h"
#include "cli/serve/stand_in.h"

#include <strings.h>

#define STALENESS_NS_MIN 10000000 /* below, a member would do little but poll the leader */
#define DIGEST_HASH_SIZE 28u
#define STAMP_SIZE_MAX 64
#define TOKEN_TTL_S 300
#define HOURS_MAX 1000000

static struct string_list list_of(const struct options *o, const char *flag)
{
    struct string_list list;
    list.of = options_list(o, flag, &list.count);
    return list;
}

bool serve_log_settings_read(struct serve *s)
{
    struct member_config *config = &s->config;
    static const char *const levels[] = {"debug",  "info",  "warn", "error",
                                         "dpanic", "panic", "fatal"};
    size_t level = 0;
    while (level < COUNT_OF(levels) && !flag_is(s, "log-level", levels[level]))
        level++;
    config->log_level = level < LOG_ERROR ? (enum log_level)level : LOG_ERROR;
    if (level == COUNT_OF(levels))
        return text_fail(&s->error, "--log-level must be debug, info, warn or error");
    if (config->log_level > LOG_INFO && !flag_is(s, "audit-log", "none")) {
        bool from_file = options_source(s->options, "audit-log") == OPTION_FROM_CALLER;
        return text_fail(&s->error,
                         "%s needs --log-level info or debug, because its lines are logged at "
                         "level info",
                         from_file && s->zoo_cfg != NULL ? "audit.enable=true (--audit-log all)"
                                                         : "--audit-log");
    }
    if (!flag_is(s, "log-format", "json") && !flag_is(s, "log-format", "console"))
        return text_fail(&s->error, "--log-format must be json or console");
    config->log_format = flag_is(s, "log-format", "json") ? LOG_JSON : LOG_CONSOLE;
    return true;
}

static bool check_timing(struct serve *s)
{
    int64_t heartbeat = options_number(s->options, "heartbeat-interval");
    int64_t election = options_number(s->options, "election-timeout");
    int64_t staleness = options_duration_ns(s->options, "max-staleness");
    if (election > 50000)
        return text_fail(&s->error, "--election-timeout must be at most 50000 ms");
    if (election < 5 * heartbeat)
        return text_fail(&s->error,
                         "--election-timeout must be at least 5 times --heartbeat-interval");
    if (options_given(s->options, "read-lease") &&
        options_duration_ns(s->options, "read-lease") > election * 1000000)
        return text_fail(&s->error, "--read-lease must be at most --election-timeout");
    if (staleness > 0 && staleness < STALENESS_NS_MIN)
        return text_fail(&s->error, "--max-staleness must be at least 10ms, or 0 for no limit");
    return true;
}

static bool check_read_prefixes(struct serve *s)
{
    const struct string_list *prefixes = &s->config.read_prefixes;
    struct bytes registry = bytes_text("/registry/");
    if (prefixes->count > MEMBER_READ_PREFIXES_MAX)
        return text_fail(
            &s->error, "--local-read-prefix takes at most %d prefixes; use fewer and shorter ones",
            MEMBER_READ_PREFIXES_MAX);
    for (size_t i = 0; i < prefixes->count; i++) {
        struct bytes prefix = bytes_text(prefixes->of[i]);
        if (prefix.size == 0 || prefix.size > MEMBER_READ_PREFIX_SIZE_MAX)
            return text_fail(&s->error, "each --local-read-prefix must have from 1 to %d bytes",
                             MEMBER_READ_PREFIX_SIZE_MAX);
        if (bytes_begin(prefix, registry) || bytes_begin(registry, prefix))
            return text_fail(&s->error,
                             "--local-read-prefix must not overlap /registry/, because Kubernetes "
                             "would then miss writes; "
                             "remove that prefix, or use --read-mode local without any prefix");
    }
    return true;
}

struct member_bootstrap serve_bootstrap_settings(const struct options *options)
{
    const char *name = options_string(options, "name");
    return (struct member_bootstrap){
        .name = name,
        .rename = options_given(options, "name") && name[0] != '\0',
        .cluster = options_file(options, "initial-cluster"),
        .token = options_string(options, "initial-cluster-token"),
        .has_token = strcmp(options_string(options, "initial-cluster-token"), "etcd-cluster") != 0,
        .engine = options_given(options, "engine") ? options_string(options, "engine") : NULL,
        .peer_urls = list_of(options, "initial-advertise-peer-urls"),
        .absent = list_of(options, "initial-cluster-without"),
        .existing = strcmp(options_text(options, "initial-cluster-state"), "existing") == 0,
        .on_request = strcmp(options_text(options, "initial-cluster-state"), "join") == 0,
        .ranked = options_number(options, "initial-rank") != RANK_DEFAULT,
        .rank = (uint8_t)options_number(options, "initial-rank"),
    };
}

static void read_replica(struct serve *s)
{
    const struct options *o = s->options;
    struct member_config *c = &s->config;
    snprintf(s->default_directory, sizeof s->default_directory, "%s.etcd",
             options_string(o, "name"));
    c->directory =
        flag_is(s, "data-dir", "") ? s->default_directory : options_string(o, "data-dir");
    c->etcd_wal_directory = options_file(o, "wal-dir");
    c->runs_as_etcd = serve_runs_as_etcd();
    c->directory_moved = options_bool(o, "data-dir-moved");
    c->force_new_cluster = options_bool(o, "force-new-cluster");
    c->bootstrap = serve_bootstrap_settings(o);
    c->heartbeat_ns = (uint64_t)options_number(o, "heartbeat-interval") * MILLISECOND;
    c->election_ns = (uint64_t)options_number(o, "election-timeout") * MILLISECOND;
    c->adaptive = !options_given(o, "election-timeout");
    c->lease_ns = (uint64_t)options_duration_ns(o, "read-lease");
    /* Members that lose their data wait for this long, so no release may raise it. */
    c->lease_max_ns = options_given(o, "read-lease") ? 0 : 3 * SECOND;
    c->lease_reads = !flag_is(s, "read-mode", "quorum");
    c->read_prefixes = list_of(o, "local-read-prefix");
    c->local_reads = flag_is(s, "read-mode", "local") || c->read_prefixes.count > 0;
    if (serve_lease_checkpoints(s))
        c->checkpoint_ns = (uint64_t)options_duration_ns(o, "lease-checkpoint-interval");
    c->compression = options_string(o, "value-compression");
    c->staleness_ns = (uint64_t)options_duration_ns(o, "max-staleness");
    c->uncertainty_ms =
        (uint16_t)((options_duration_ns(o, "clock-uncertainty") + 999999) / 1000000);
    c->learners_max = (uint32_t)options_number(o, "max-learners");
    c->snapshot_slots = (uint64_t)options_number(o, "snapshot-count");
    c->quota_bytes = options_number(o, "quota-backend-bytes");
}

static bool read_fronts(struct serve *s)
{
    const struct options *o = s->options;
    struct member_config *c = &s->config;
    c->listen[LISTEN_CLIENT] = list_of(o, "listen-client-urls");
    c->listen[LISTEN_REDIS] = list_of(o, "listen-redis-urls");
    c->listen[LISTEN_ZOOKEEPER] = list_of(o, "listen-zookeeper-urls");
    c->listen[LISTEN_ZOOKEEPER_ADMIN] = list_of(o, "listen-zookeeper-admin-urls");
    c->listen[LISTEN_CLIENT_HTTP] = list_of(o, "listen-client-http-urls");
    c->listen[LISTEN_METRICS] = list_of(o, "listen-metrics-urls");
    c->listen[LISTEN_PEER] = list_of(o, "listen-peer-urls");
    c->client_urls = list_of(o, "advertise-client-urls");
    c->dashboard_hosts = list_of(o, "host-whitelist");
    c->request_bytes_max = (uint64_t)options_number(o, "max-request-bytes");
    c->txn_ops_max = (uint32_t)options_number(o, "max-txn-ops");
    c->streams_max = (uint32_t)options_number(o, "max-concurrent-streams");
    int64_t interval_ns = options_duration_ns(o, "grpc-keepalive-interval");
    int64_t timeout_ns = options_duration_ns(o, "grpc-keepalive-timeout");
    if (interval_ns > 0 && timeout_ns > 0) { /* otherwise etcd keeps both of gRPC's defaults */
        c->keepalive_interval_ms = max_u64((uint64_t)interval_ns / MILLISECOND, 1000);
        c->keepalive_timeout_ms = max_u64((uint64_t)timeout_ns / MILLISECOND, 1);
    }
    c->progress_interval_ns = (uint64_t)options_duration_ns(o, "watch-progress-notify-interval");
    c->choose_front_threads = !options_given(o, "front-threads");
    c->front_threads = (uint32_t)options_number(o, "front-threads");
    c->no_fair_admission = !options_bool(o, "fair-admission");
    c->exposes_protected_znodes = options_bool(o, "expose-protected-znodes");
    c->no_gateway = !options_bool(o, "enable-grpc-gateway");
    c->audit = flag_is(s, "audit-log", "none")  ? MEMBER_AUDIT_NONE
               : flag_is(s, "audit-log", "all") ? MEMBER_AUDIT_ALL
                                                : MEMBER_AUDIT_ADMIN;
    c->bcrypt_cost = (uint32_t)options_number(o, "bcrypt-cost");
    c->password_cache_ns = (uint64_t)options_duration_ns(o, "password-cache-ttl");
    c->token_ttl_s = (uint64_t)options_number(o, "auth-token-ttl");
    if (options_given(o, "listen-client-urls") &&
        options_source(o, "listen-client-urls") != OPTION_FROM_CALLER &&
        !options_given(o, "advertise-client-urls"))
        return text_fail(&s->error,
                         "--advertise-client-urls is required when --listen-client-urls is set "
                         "explicitly");
    return true;
}

/* The passwords have come from zoo.cfg. */
static void read_tls(struct serve *s)
{
    const struct options *o = s->options;
    struct member_config *c = &s->config;
    c->client_tls.certificate = options_file(o, "cert-file");
    c->client_tls.key = options_file(o, "key-file");
    c->client_tls.trusted = options_file(o, "trusted-ca-file");
    c->client_tls.revoked = options_file(o, "client-crl-file");
    c->client_tls.allowed_names = list_of(o, "client-cert-allowed-cn");
    c->client_tls.allowed_hosts = list_of(o, "client-cert-allowed-hostname");
    c->client_tls.client_auth = options_bool(o, "client-cert-auth");
    c->client_tls.ignores_name = options_given(o, "client-cert-auth") || serve_runs_as_etcd();
    c->client_tls.automatic = options_bool(o, "auto-tls");
    c->peer_tls.certificate = options_file(o, "peer-cert-file");
    c->peer_tls.key = options_file(o, "peer-key-file");
    c->peer_tls.trusted = options_file(o, "peer-trusted-ca-file");
    c->peer_tls.revoked = options_file(o, "peer-crl-file");
    c->peer_tls.allowed_names = list_of(o, "peer-cert-allowed-cn");
    c->peer_tls.allowed_hosts = list_of(o, "peer-cert-allowed-hostname");
    c->peer_tls.client_auth = options_bool(o, "peer-client-cert-auth");
    c->peer_tls.automatic = options_bool(o, "peer-auto-tls");
    c->dial_certificate = options_file(o, "peer-client-cert-file");
    c->dial_key = options_file(o, "peer-client-key-file");
    c->tls_version_min = options_string(o, "tls-min-version");
    c->tls_version_max = options_string(o, "tls-max-version");
    c->cipher_suites = list_of(o, "cipher-suites");
    c->self_signed_years = (unsigned)options_number(o, "self-signed-cert-validity");
}

static void read_consul(struct serve *s)
{
    const struct options *o = s->options;
    struct string_list networks = list_of(o, "consul-check-networks");
    struct string_list dns = list_of(o, "listen-consul-dns");
    s->config.listen[LISTEN_CONSUL] = list_of(o, "listen-consul-urls");
    s->config.consul = (struct consul_config){
        .datacenter = options_string(o, "consul-datacenter"),
        .domain = options_string(o, "consul-domain"),
        .default_user = options_file(o, "consul-default-user"),
        .advertised = options_file(o, "advertise-consul-address"),
        .session_ttl_min_ns = (uint64_t)options_duration_ns(o, "consul-session-ttl-min"),
        .failed_agents_ns = (uint64_t)options_duration_ns(o, "consul-remove-failed-agents-after"),
        .value_bytes_max = (uint64_t)options_number(o, "consul-max-value-bytes"),
        .dns_addresses = dns.of,
        .dns_addresses_count = dns.count,
        .check_networks = networks.of,
        .check_networks_count = networks.count};
}

/* --- ZooKeeper -------------------------------------------------------------------------------- */

static const char *problem_of(const struct options *o, const struct zookeeper_config *config)
{
    const char *hash = strchr(options_string(o, "zookeeper-super-digest"), ':');
    struct net_address address;
    char url[2 * NET_HOST_MAX];
    snprintf(url, sizeof url, "http://%s", options_string(o, "advertise-zookeeper-address"));
    if (config->advertised.size > 0 && net_address_parse(url, &address) != NULL)
        return "--advertise-zookeeper-address takes HOST:PORT, such as 10.0.0.1:2181";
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

static bool read_zookeeper(struct serve *s)
{
    const struct options *o = s->options;
    const char *standalone = serve_zoo_property(s, "standaloneEnabled");
    struct zookeeper_config config = {
        .directory = options_string(o, "data-dir"),
        .replaces_data = s->config.zookeeper.replaces_data,
        .id = (uint64_t)options_number(o, "zookeeper-id"),
        .advertised = bytes_text(options_string(o, "advertise-zookeeper-address")),
        .lines = s->config.zookeeper.lines,
        .lines_count = s->config.zookeeper.lines_count,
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
        .hides_single_server = s->config.zookeeper.hides_single_server,
        .certificate_optional = s->config.zookeeper.certificate_optional,
        .command_path = serve_zoo_property(s, "admin.commandURL"),
    };
    const char *problem = problem_of(o, &config);
    size_t listeners = s->config.listen[LISTEN_ZOOKEEPER].count;
    config.words = options_list(o, "zookeeper-words", &config.words_count);
    if (listeners == 0 && options_given(o, "listen-zookeeper-admin-urls"))
        problem = "--listen-zookeeper-admin-urls needs --listen-zookeeper-urls";
    if (problem == NULL && listeners > 0) {
        if (!serve_sasl_read(s))
            return false;
        config.sasl = s->sasl;
        s->config.zookeeper = config;
    }
    return problem == NULL || text_fail(&s->error, "%s", problem);
}

/* --- Compaction ------------------------------------------------------------------------------- */

/* Hours as a plain number, or a duration; milliseconds. */
static int64_t retention_ms(const char *text)
{
    int64_t hours;
    int64_t ns;
    if (number_parse(text, &hours))
        return hours < 0 ? -1 : (int64_t)min_u64((uint64_t)hours, HOURS_MAX) * 3600 * 1000;
    if (!duration_parse(text, &ns))
        return -1;
    return ns > 0 ? (ns - 1) / 1000000 + 1 : 0;
}

/* etcd reads a duration as a number of revisions: one for each nanosecond. */
static bool read_revisions(struct serve *s, const char *text, int64_t *ret_keep)
{
    if (number_parse(text, ret_keep))
        return *ret_keep >= 0;
    if (!duration_parse(text, ret_keep))
        return false;
    if (*ret_keep > 0)
        serve_warn(s, "auto-compaction-retention", text,
                   "in revision mode, each nanosecond of this duration counts as a revision, so "
                   "history may never be compacted; give a number of revisions, or use "
                   "--auto-compaction-mode periodic");
    else
        *ret_keep = 0;
    return true;
}

static bool read_compaction(struct serve *s)
{

    const char *retention = options_string(s->options, "auto-compaction-retention");
    bool by_revision = flag_is(s, "auto-compaction-mode", "revision");
    int64_t ms = retention_ms(retention);
    if (!by_revision && !flag_is(s, "auto-compaction-mode", "periodic"))
        return text_fail(&s->error, "--auto-compaction-mode must be periodic or revision");
    if (by_revision && !read_revisions(s, retention, &s->config.history_revisions))
        return text_fail(&s->error,
                         "--auto-compaction-retention must be a number of revisions in this mode");
    if (!by_revision && duration_overflows(retention))
        return text_fail(&s->error, "--auto-compaction-retention " DURATION_LIMIT);
    if (!by_revision && ms < 0)
        return text_fail(
            &s->error, "--auto-compaction-retention must be hours or a duration, such as 8 or 30m");
    if (!by_revision)
        s->config.history_ms = (uint64_t)ms;
    return true;
}

/* --- Tokens ----------------------------------------------------------------------------------- */

/* One NAME=VALUE of --auth-token jwt. As in etcd, an empty value is the default, and an unknown
 * name is only reported. */
static bool read_jwt_option(struct serve *s, char *option, struct member_jwt *config)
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

/* --auth-token, as in etcd: a type, then comma-separated options. Simple tokens have none. */
static bool read_tokens(struct serve *s)
{
    struct member_jwt config = {.ttl_s = TOKEN_TTL_S};
    char *rest = s->auth_token;
    bool fits = bytes_to_string(bytes_text(options_string(s->options, "auth-token")), rest,
                                sizeof s->auth_token);
    const char *type = strsep(&rest, ",");
    if (fits && (type[0] == '\0' || strcmp(type, "simple") == 0)) {
        if (!flag_is(s, "auth-token", "simple"))
            serve_warn(s, "flag", "auth-token", "using simple tokens, which have no options");
        return true;
    }
    if (!fits || strcmp(type, "jwt") != 0 || rest == NULL)
        return text_fail(&s->error, "--auth-token must be simple, or jwt with options, such as "
                                    "jwt,sign-method=RS256,priv-key=FILE");
    while (rest != NULL) {
        char *option = strsep(&rest, ",");
        if (!read_jwt_option(s, option, &config))
            return text_fail(&s->error,
                             "--auth-token: \"%s\" has no valid value, or is repeated; the options "
                             "are sign-method=RS256, priv-key=FILE, pub-key=FILE and ttl=5m",
                             option);
    }
    if (config.method == NULL)
        return text_fail(&s->error,
                         "--auth-token jwt needs sign-method, such as sign-method=RS256");
    s->config.jwt = config;
    return true;
}

static bool read_root_hash(struct serve *s)
{
    const char *path = options_string(s->options, "root-password-hash-file");
    if (path[0] == '\0')
        return true;
    s->config.root_hash = s->root_hash;
    return root_hash_read(path, s->root_hash, &s->error);
}

static bool read_deployment(struct serve *s)
{
    const char *stamp = options_string(s->options, "settings-stamp");
    s->config.stamp = stamp;
    s->config.expects_archiver = options_bool(s->options, "expect-archiver");
    return (strlen(stamp) <= STAMP_SIZE_MAX && bytes_printable(bytes_text(stamp))) ||
           text_fail(&s->error, "--settings-stamp takes up to %d printable characters",
                     STAMP_SIZE_MAX);
}

/* The advertised peer URLs stay as they are, because they identify the member at every start. */
static bool choose_ports(struct serve *s)
{
    static const char *const flags[LISTEN_KINDS] = {
        [LISTEN_CLIENT] = "listen-client-urls",
        [LISTEN_REDIS] = "listen-redis-urls",
        [LISTEN_ZOOKEEPER] = "listen-zookeeper-urls",
        [LISTEN_ZOOKEEPER_ADMIN] = "listen-zookeeper-admin-urls",
        [LISTEN_CONSUL] = "listen-consul-urls",
        [LISTEN_CONSUL_DNS] = "listen-consul-dns",
        [LISTEN_CLIENT_HTTP] = "listen-client-http-urls",
        [LISTEN_METRICS] = "listen-metrics-urls",
        [LISTEN_PEER] = "listen-peer-urls",
    };
    struct member_config *c = &s->config;
    bool chosen = free_ports_choose(flags[LISTEN_CONSUL_DNS], &c->consul.dns_addresses,
                                    c->consul.dns_addresses_count, &s->log, &s->error);
    for (size_t kind = 0; chosen && kind < LISTEN_KINDS; kind++)
        chosen = free_ports_choose(flags[kind], &c->listen[kind].of, c->listen[kind].count, &s->log,
                                   &s->error);
    c->client_urls.of =
        free_ports_advertise_all(flags[LISTEN_CLIENT], c->client_urls.of, c->client_urls.count);
    c->zookeeper.advertised = bytes_text(free_ports_advertise(
        flags[LISTEN_ZOOKEEPER], options_string(s->options, "advertise-zookeeper-address")));
    return serve_resource(s, chosen);
}

bool serve_settings_read(struct serve *s)
{
    read_replica(s);
    read_tls(s);
    read_consul(s);
    return read_fronts(s) && read_zookeeper(s) && check_timing(s) && check_read_prefixes(s) &&
           read_compaction(s) && read_tokens(s) && read_root_hash(s) && read_deployment(s) &&
           choose_ports(s);
}
