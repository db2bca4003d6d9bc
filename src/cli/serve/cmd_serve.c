/* synod serve: one member. It puts the modules together: the real world, the replica over it, the
 * front before it, all on one loop; and takes them apart in the opposite order.
 *
 * Invariant: nothing listens before recovery has succeeded, and on the way out nothing is
 * freed that something still running could call. */
#include "cli/backup/recover.h"
#include "cli/cli.h"
#include "cli/serve/serve.h"
#include "front/etcd/etcd.h"
#include "front/redis/front.h"
#include "front/zookeeper/front.h"
#include "journal/journal.h"
#include "monitor/monitor.h"
#include "service/service.h"
#include "world/real.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define LISTEN_MAX 16
#define STALENESS_NS_MIN 10000000 /* below, a member would do little else than ask */

static const struct options_spec serve_spec = {
    .command = "serve",
    .summary = "run one member of a cluster",
    .description =
        "Takes etcd's flags and ETCD_* variables. A cluster of three, each on its own machine:\n"
        "every member gets the same --initial-cluster and its own --name and addresses. On "
        "SIGTERM\n"
        "or SIGINT it hands over the leadership, stops, and dies by the same signal.",
    .examples = "  synod serve --data-dir /var/lib/synod\n"
                "  synod serve --zoo-cfg /etc/zookeeper/conf/zoo.cfg\n"
                "  synod serve --name m1 --data-dir m1 \\\n"
                "      --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls "
                "http://10.0.0.1:2379 \\\n"
                "      --listen-peer-urls http://10.0.0.1:2380 --initial-advertise-peer-urls "
                "http://10.0.0.1:2380 \\\n"
                "      --initial-cluster "
                "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380\n",
    .arguments_max = -1, /* complained about as etcd does */
    .env_prefix = "ETCD_",
    .env_is_exclusive = true,
    .tables = {serve_flags, serve_flags_zookeeper, serve_flags_unused},
};

struct server {
    uv_loop_t loop;
    struct options options;
    struct mem *mem;
    struct real_world *real;
    struct world_events events;
    struct identity identity;
    struct serve_limits limits;
    struct serve_tls tls;
    member_set absent;
    struct replica *replica;
    struct front *front;
    struct monitor *monitor;
    struct front_protocol *redis;
    struct front_protocol *zookeeper; /* NULL: it listens nowhere */
    struct compactor *compactor;
    struct jwt *jwt; /* signs tokens; NULL: they are simple */
    uv_signal_t terminate;
    uv_signal_t interrupt;
    uv_timer_t watchdog;
    uv_async_t removed; /* from the cluster */
    const char *client_urls[LISTEN_MAX];
    uint32_t client_urls_count;
    const char *listen_urls[LISTEN_MAX];
    struct front_protocol *listen_protocols[LISTEN_MAX];
    uint32_t listen_urls_count;
    int stopping;       /* the signal; 0: running */
    char ignored[1024]; /* keys of --config-file and --zoo-cfg, and flags beside the former */
    char text[1024];
    struct text error;
};

static void server_log(struct server *s, enum log_level level, const char *message,
                       const char *fields)
{
    real_world_log(s->real, level, "cli/serve", message, fields);
}

/* --- What the flags say ---------------------------------------------------------------------- */

static bool complain(struct server *s, const char *message)
{
    text_add(&s->error, message);
    return false;
}

static bool read_log_flags(struct server *s, struct real_world_config *config)
{
    static const char *const levels[] = {"debug",  "info",  "warn", "error",
                                         "dpanic", "panic", "fatal"};
    const char *level = options_string(&s->options, "log-level");
    const char *format = options_string(&s->options, "log-format");
    bool found = false;
    for (size_t i = 0; i < sizeof levels / sizeof levels[0]; i++) {
        if (strcmp(level, levels[i]) == 0) {
            config->log_level = i < LOG_ERROR ? (enum log_level)i : LOG_ERROR;
            found = true;
        }
    }
    if (!found)
        return complain(s, "--log-level must be debug, info, warn or error");
    if (config->log_level > LOG_INFO &&
        strcmp(options_string(&s->options, "audit-log"), "none") != 0)
        return complain(s,
                        "--audit-log needs --log-level info or debug, or its lines are left out");
    if (strcmp(format, "json") != 0 && strcmp(format, "console") != 0)
        return complain(s, "--log-format must be json or console");
    config->log_format = strcmp(format, "json") == 0 ? LOG_JSON : LOG_CONSOLE;
    return true;
}

static bool read_urls(struct server *s, const char *flag, const char **urls, uint32_t *count)
{
    size_t listed;
    const char *const *list = options_list(&s->options, flag, &listed);
    for (size_t i = 0; i < listed; i++) {
        struct net_address address;
        if (!address_parse(list[i], &address, &s->error)) {
            text_add(&s->error, " (");
            text_add(&s->error, flag);
            text_add(&s->error, ")");
            return false;
        }
        if (*count == LISTEN_MAX)
            return complain(s, "too many URLs in one list");
        urls[(*count)++] = list[i];
    }
    return true;
}

static bool read_protocol_urls(struct server *s, const char *flag, struct front_protocol *protocol,
                               unsigned usual_port)
{
    size_t listed;
    const char *const *list = options_list(&s->options, flag, &listed);
    for (size_t i = 0; i < listed; i++) {
        const char *scheme = protocol->method.name;
        struct net_address address;
        if (net_address_parse_as(list[i], scheme, &address) != NULL) {
            char line[256];
            snprintf(
                line, sizeof line,
                "--%s takes URLs such as %s://127.0.0.1:%u, %ss://... for TLS, or unix:///path",
                flag, scheme, usual_port, scheme);
            return complain(s, line);
        }
        if (s->listen_urls_count == LISTEN_MAX)
            return complain(s, "too many URLs in one list");
        s->listen_protocols[s->listen_urls_count] = protocol;
        s->listen_urls[s->listen_urls_count++] = list[i];
    }
    return true;
}

static bool read_listen_flags(struct server *s, struct real_world_config *config)
{
    const char *peer_urls[LISTEN_MAX];
    uint32_t peers = 0;
    s->redis = redis_front_new(s->mem);
    if (options_given(&s->options, "listen-client-urls") &&
        options_source(&s->options, "listen-client-urls") != OPTION_FROM_CALLER &&
        !options_given(&s->options, "advertise-client-urls"))
        return complain(s, "--advertise-client-urls is required when --listen-client-urls is set "
                           "explicitly");
    if (!read_urls(s, "listen-client-urls", s->listen_urls, &s->listen_urls_count) ||
        !read_protocol_urls(s, "listen-redis-urls", s->redis, 6379) ||
        !serve_zookeeper_open(&s->options, s->mem, &s->zookeeper, &s->error) ||
        !read_protocol_urls(s, "listen-zookeeper-urls", s->zookeeper, 2181) ||
        !read_protocol_urls(s, "listen-zookeeper-admin-urls", zookeeper_front_admin(s->zookeeper),
                            8080) ||
        !read_urls(s, "listen-client-http-urls", s->listen_urls, &s->listen_urls_count) ||
        !read_urls(s, "listen-metrics-urls", s->listen_urls, &s->listen_urls_count) ||
        !read_urls(s, "advertise-client-urls", s->client_urls, &s->client_urls_count) ||
        !read_urls(s, "listen-peer-urls", peer_urls, &peers))
        return false;
    if (peers > REAL_WORLD_LISTEN_MAX)
        return complain(s, "too many --listen-peer-urls");
    for (uint32_t i = 0; i < peers; i++) {
        if (!address_parse(peer_urls[i], &config->listen[i], &s->error))
            return false;
    }
    config->listen_count = peers;
    return true;
}

static bool check_flags(struct server *s)
{
    int64_t heartbeat = options_number(&s->options, "heartbeat-interval");
    int64_t election = options_number(&s->options, "election-timeout");
    int64_t staleness = options_duration_ns(&s->options, "max-staleness");
    if (election > 50000)
        return complain(s, "--election-timeout must be at most 50000 ms");
    if (election < 5 * heartbeat)
        return complain(s, "--election-timeout must be at least 5 times --heartbeat-interval");
    if (options_given(&s->options, "read-lease") &&
        options_duration_ns(&s->options, "read-lease") > election * 1000000)
        return complain(s, "--read-lease must be at most --election-timeout");
    if (staleness > 0 && staleness < STALENESS_NS_MIN)
        return complain(s, "--max-staleness must be at least 10ms, or 0 for any age");
    return true;
}

static void warn_unused(struct server *s)
{
    size_t cursor = 0;
    char name[256];
    char line[2048];
    if (s->ignored[0] != '\0') {
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "settings", s->ignored);
        server_log(s, LOG_WARN,
                   "these settings have no effect on synod (beside --config-file no flag has)",
                   line);
    }
    for (const struct option *flag = serve_flags_unused; flag->name != NULL; flag++) {
        if (!serve_flag_departs(&s->options, flag))
            continue;
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "flag", flag->name);
        server_log(s, LOG_WARN, "this flag has no effect on synod", line);
    }
    while (options_env_unknown(&serve_spec, &cursor, name, sizeof name)) {
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "environment-variable", name);
        server_log(s, LOG_WARN, "unrecognized environment variable", line);
    }
}

/* --- Identity -------------------------------------------------------------------------------- */

/* The flag is for clusters that begin. */
static void warn_engine_flag(struct server *s)
{
    const struct engine_ops *engine = engine_by_id(s->identity.engine);
    char line[64];
    struct text fields = text_of(line, sizeof line);
    if (!options_given(&s->options, "engine") || engine == NULL ||
        strcmp(options_string(&s->options, "engine"), engine->name) == 0)
        return;
    log_field_text(&fields, "began-with", engine->name);
    server_log(
        s, LOG_WARN,
        "--engine has no effect: the cluster exists; synod member engine shows and changes it",
        line);
}

static bool foreign_directory(struct server *s, const char *root)
{
    char path[4096];
    struct text text = text_of(path, sizeof path);
    struct stat info;
    text_add(&text, root);
    text_add(&text, "/member");
    if (stat(path, &info) != 0)
        return false;
    text_add(&s->error, root);
    complain(s, " holds etcd's data: choose another --data-dir, and make it with synod snapshot "
                "restore, from this one's member/snap/db");
    return true;
}

/* Members that never had data, and need not be waited for when the cluster is made. */
static bool read_absent(struct server *s)
{
    size_t count;
    const char *const *names = options_list(&s->options, "initial-cluster-without", &count);
    for (size_t i = 0; i < count; i++) {
        uint32_t place = 0;
        while (place < s->identity.members_count &&
               strcmp(s->identity.members[place].name, names[i]) != 0)
            place++;
        if (place == s->identity.members_count ||
            s->identity.members[place].node == s->identity.self) {
            text_add(&s->error, "--initial-cluster-without ");
            text_add(&s->error, names[i]);
            return complain(s, ": there is no other member of that name in the cluster");
        }
        s->absent |= (member_set)1 << place;
    }
    return true;
}

/* Flags say who a new member is; of one that exists they say nothing, and need not be right. */
static bool is_new(struct world *world, struct identity *room)
{
    char line[256];
    struct text ignored = text_of(line, sizeof line);
    return identity_load(world, &ignored, room) == STATUS_NOT_FOUND;
}

static bool find_identity(struct server *s, const char *root)
{
    if (foreign_directory(s, root))
        return false;
    struct world *world = real_world_world(s->real);
    static struct identity wanted;
    char line[1024];
    struct text flags = text_of(line, sizeof line);
    bool fresh = is_new(world, &s->identity);
    if (fresh && !serve_discover(&s->options, &s->error))
        return false;
    if (!bootstrap_identity(&s->options, world->ops->random(world) | 1, &wanted, &flags))
        wanted.members_count = 0;
    if (wanted.members_count > 1 && fresh &&
        !join_cluster(&s->options, &wanted, s->mem, s->tls.members_out, &s->error))
        return false;
    enum status status = identity_open(world, s->mem, &wanted, 0, &s->error, &s->identity);
    if (status == STATUS_OK) {
        warn_engine_flag(s);
        return read_absent(s);
    }
    if (status == STATUS_NOT_FOUND) {
        s->error.size = 0;
        text_add(&s->error, line);
    }
    return false;
}

/* The directories above the data directory, as far as they are missing. */
static void make_parents(const char *directory)
{
    char path[4096];
    struct text text = text_of(path, sizeof path);
    text_add(&text, directory);
    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdir(path, 0700); /* what cannot be made is reported when the last part is */
        *slash = '/';
    }
}

/* As etcd does: mounted volumes are often so, and the files in it are for their owner alone. */
static void warn_open_directory(struct server *s, const char *directory)
{
    struct stat found;
    char line[4200];
    if (stat(directory, &found) != 0 || (found.st_mode & 077) == 0)
        return;
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "data-dir", directory);
    server_log(
        s, LOG_WARN,
        "other users of this machine can look into the data directory: chmod 700 keeps them out",
        line);
}

/* --- Start ----------------------------------------------------------------------------------- */

static void on_fatal(void *owner, const char *what)
{
    struct server *s = owner;
    char line[512];
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, "reason", what);
    server_log(s, LOG_ERROR, "cannot go on; stopping at once", line);
    _exit(1);
}

/* As by SIGTERM, but for good. */
static void on_removed(void *owner)
{
    struct server *s = owner;
    server_log(s, LOG_WARN,
               "the member has been permanently removed from the cluster, and ends; its data "
               "directory is of no use any more",
               "");
    if (!uv_is_closing((uv_handle_t *)&s->removed))
        uv_async_send(&s->removed);
}

/* Whether there are users is known only once the member has joined. */
static void warn_acls_bypassed(struct server *s)
{
    const char *url = serve_exposed_url(&s->options);
    char line[512];
    struct text fields = text_of(line, sizeof line);
    if (s->zookeeper == NULL || url == NULL || machine_users(replica_machine(s->replica))->enabled)
        return;
    log_field_text(&fields, "address", url);
    server_log(s, LOG_WARN,
               "whoever reaches Synod's own API gets past the ACLs of all znodes: keep clients "
               "from this port, set --listen-client-urls to 127.0.0.1 or to https with "
               "--client-cert-auth, or enable users (synod user --help)",
               line);
}

static void on_ready(void *owner)
{
    struct server *s = owner;
    serve_notify("READY=1\nSTATUS=has joined its cluster");
    warn_acls_bypassed(s);
    if (s->stopping == 0)
        zookeeper_front_start(s->zookeeper, s->front);
    for (uint32_t i = 0; i < s->listen_urls_count; i++) {
        char line[512];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "address", s->listen_urls[i]);
        struct replica_agreement agreement;
        replica_agreement(s->replica, &agreement);
        log_field_text(&fields, "engine", agreement.engine);
        server_log(s, LOG_INFO, "ready to serve client requests", line);
    }
}

static void tell_limits(struct server *s)
{
    const char *warning = serve_limits_warning(&s->limits);
    char line[256];
    struct text fields = text_of(line, sizeof line);
    serve_limits_describe(&s->limits, &fields);
    server_log(s, warning == NULL ? LOG_INFO : LOG_WARN,
               warning == NULL ? "what this member may take of its machine" : warning, line);
    if ((uint64_t)options_number(&s->options, "max-request-bytes") > s->limits.request_bytes)
        server_log(s, LOG_WARN, "--max-request-bytes counts as 32 MiB: no write can be larger", "");
}

static bool open_replica(struct server *s)
{
    const struct options *o = &s->options;
    struct replica_config config = {
        .world = real_world_world(s->real),
        .mem = s->mem,
        .identity = &s->identity,
        .client_urls = s->client_urls,
        .client_urls_count = s->client_urls_count,
        .ranked = options_number(o, "initial-rank") != RANK_USUAL,
        .rank = (uint8_t)options_number(o, "initial-rank"),
        .heartbeat_ns = (uint64_t)options_number(o, "heartbeat-interval") * 1000000,
        .election_ns = (uint64_t)options_number(o, "election-timeout") * 1000000,
        .lease_ns = (uint64_t)options_duration_ns(o, "read-lease"),
        .lease_reads = strcmp(options_string(o, "read-mode"), "quorum") != 0,
        .local_reads = strcmp(options_string(o, "read-mode"), "local") == 0,
        .staleness_ns = (uint64_t)options_duration_ns(o, "max-staleness"),
        .uncertainty_ms =
            (uint16_t)((options_duration_ns(o, "clock-uncertainty") + 999999) / 1000000),
        .learners_max = (uint32_t)options_number(o, "max-learners"),
        .quota_bytes = s->limits.quota_bytes,
        .absent = s->absent,
        .snapshot_slots = (uint64_t)options_number(o, "snapshot-count"),
        .owner = s,
        .on_fatal = on_fatal,
        .on_ready = on_ready,
        .on_removed = on_removed,
    };
    if (replica_open(&config, &s->error, &s->replica) != STATUS_OK)
        return false;
    s->events = replica_events(s->replica);
    return true;
}

static enum audit_mode audit_mode(const struct options *options)
{
    const char *mode = options_string(options, "audit-log");
    return strcmp(mode, "none") == 0  ? AUDIT_NONE
           : strcmp(mode, "all") == 0 ? AUDIT_ALL
                                      : AUDIT_ADMIN;
}

static void open_monitor(struct server *s, const char *directory)
{
    size_t count;
    const char *const *urls = options_list(&s->options, "listen-metrics-urls", &count);
    s->monitor = monitor_open(&(struct monitor_config){.loop = &s->loop,
                                                       .world = real_world_world(s->real),
                                                       .replica = s->replica,
                                                       .mem = s->mem,
                                                       .directory = directory,
                                                       .metrics_url = count > 0 ? urls[0] : ""});
}

static bool open_front(struct server *s)
{
    const struct options *o = &s->options;
    uint32_t threads = (uint32_t)options_number(o, "front-threads");
    size_t pages_urls;
    size_t http_urls;
    (void)options_list(o, "listen-metrics-urls", &pages_urls);
    (void)options_list(o, "listen-client-http-urls", &http_urls);
    if (!options_bool(o, "enable-grpc-gateway"))
        pages_urls += http_urls; /* then etcd gives nobody a key there */
    if (!serve_token_open(o, &s->jwt, &s->error))
        return false;
    struct front_config config = {
        .loop = &s->loop,
        .world = real_world_world(s->real),
        .replica = s->replica,
        .mem = s->mem,
        .monitor = s->monitor,
        .api = &etcd_api,
        .client_urls = s->client_urls,
        .client_urls_count = s->client_urls_count,
        .listen_urls = s->listen_urls,
        .listen_urls_count = s->listen_urls_count,
        .pages_urls_count = (uint32_t)pages_urls,
        .listen_protocols = s->listen_protocols,
        .shared_protocol = s->redis,
        .tls = s->tls.clients,
        .members_tls = s->tls.members_in,
        .request_bytes_max = s->limits.request_bytes,
        .txn_ops_max = (uint32_t)options_number(o, "max-txn-ops"),
        .streams_max = (uint32_t)options_number(o, "max-concurrent-streams"),
        .progress_interval_ns = (uint64_t)options_duration_ns(o, "watch-progress-notify-interval"),
        .token_ttl_s = (uint64_t)options_number(o, "auth-token-ttl"),
        .jwt = s->jwt,
        .audit = audit_mode(o),
        .bcrypt_cost = (uint32_t)options_number(o, "bcrypt-cost"),
        .threads = threads,
        .threads_mem = mem_for_threads(threads),
        .input_bytes_max = s->limits.input_bytes,
        .no_gateway = !options_bool(o, "enable-grpc-gateway"),
        .connections_max = s->limits.connections,
        .leaderless_ns_max = 3 * (uint64_t)options_number(o, "election-timeout") * 1000000,
    };
    config.hosts = options_list(o, "host-whitelist", &config.hosts_count);
    return front_open(&config, &s->error, &s->front) == STATUS_OK;
}

static bool start(struct server *s)
{
    struct real_world_config config = {.loop = &s->loop, .mem = s->mem, .events = &s->events};
    char root[IDENTITY_NAME_MAX + 16];
    struct text text = text_of(root, sizeof root);
    const char *directory = options_string(&s->options, "data-dir");
    if (directory[0] == '\0') {
        text_add(&text, options_string(&s->options, "name"));
        text_add(&text, ".etcd");
        directory = root;
    }
    config.root = directory;
    if (!read_log_flags(s, &config) || !read_listen_flags(s, &config) || !check_flags(s))
        return false;
    panic_hook_install(config.log_format);
    make_parents(directory);
    bool forced = false;
    if (options_bool(&s->options, "force-new-cluster") &&
        !recovery_force(directory, &forced, &s->error))
        return false;
    if (real_world_open(&config, &s->error, &s->real) != STATUS_OK)
        return false;
    if (forced)
        server_log(s, LOG_WARN,
                   "the other members were given up, and cannot come back; take "
                   "--force-new-cluster away, and add new ones",
                   "");
    warn_unused(s);
    warn_open_directory(s, directory);
    tell_limits(s);
    s->tls = (struct serve_tls){.options = &s->options, .root = directory, .real = s->real};
    if (!serve_tls_open(&s->tls, &s->loop, &s->error) || !find_identity(s, directory))
        return false;
    real_world_set_self(s->real, identity_link(&s->identity), s->identity.self);
    if (!open_replica(s))
        return false;
    open_monitor(s, directory);
    s->compactor = compactor_open(&s->loop, s->replica, s->mem, &s->options, &s->error);
    if (s->error.size > 0 || !open_front(s) ||
        real_world_start_links(s->real, &s->error) != STATUS_OK)
        return false;
    serve_notify("STATUS=waiting for the other members");
    replica_start(s->replica);
    return true;
}

/* --- Stop ------------------------------------------------------------------------------------ */

static void on_world_drained(void *owner)
{
    struct server *s = owner;
    replica_close(s->replica);
    serve_tls_close(&s->tls);
}

static void on_front_closed(void *owner)
{
    struct server *s = owner;
    monitor_close(s->monitor);
    compactor_close(s->compactor);
    redis_front_free(s->redis);
    zookeeper_front_free(s->zookeeper);
    jwt_close(s->jwt);
    replica_halt(s->replica);
    real_world_close(s->real, on_world_drained, NULL, s);
}

static void on_replica_stopped(void *owner)
{
    struct server *s = owner;
    zookeeper_front_stop(s->zookeeper);
    front_close(s->front, on_front_closed, s);
}

static void stop(struct server *s)
{
    serve_notify("STOPPING=1");
    uv_close((uv_handle_t *)&s->watchdog, NULL);
    uv_close((uv_handle_t *)&s->terminate, NULL);
    uv_close((uv_handle_t *)&s->interrupt, NULL);
    uv_close((uv_handle_t *)&s->removed, NULL);
    front_stop(s->front);
    replica_stop(s->replica, s, on_replica_stopped);
}

static void on_signal(uv_signal_t *handle, int signal_number)
{
    struct server *s = handle->data;
    char line[64];
    struct text fields = text_of(line, sizeof line);
    text_add(&fields, ",\"signal\":");
    text_i64(&fields, signal_number);
    server_log(s, LOG_INFO, "received signal; shutting down", line);
    s->stopping = signal_number;
    stop(s);
}

static void on_left(uv_async_t *handle)
{
    stop(handle->data);
}

static void listen_signals(struct server *s)
{
    uv_signal_init(&s->loop, &s->terminate);
    uv_signal_init(&s->loop, &s->interrupt);
    s->terminate.data = s;
    s->interrupt.data = s;
    uv_signal_start(&s->terminate, on_signal, SIGTERM);
    uv_signal_start(&s->interrupt, on_signal, SIGINT);
}

static int die_by(int signal_number)
{
    if (getpid() == 1)
        return 0;
    signal(signal_number, SIG_DFL);
    raise(signal_number);
    return 128 + signal_number;
}

static int serve_main(int argc, char **argv)
{
    static struct server server;
    struct server *s = &server;
    s->error = text_of(s->text, sizeof s->text);
    enum options_result result = options_parse(&s->options, &serve_spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    if (s->options.arguments_count > 0) {
        fprintf(stderr, "synod serve: \"%s\" is not a valid flag\n", s->options.arguments[0]);
        return 1;
    }
    if (options_bool(&s->options, "version")) {
        printf("etcd Version: %s\nsynod %s\n", ETCD_API_VERSION, SYNOD_VERSION);
        return 0;
    }
    struct text ignored = text_of(s->ignored, sizeof s->ignored);
    if (!serve_config_read(&s->options, &ignored, &s->error)) {
        fprintf(stderr, "synod serve: %s\n", s->text);
        return 1;
    }
    umask(077);
    s->mem = mem_system();
    s->limits = serve_limits_find(&s->options);
    uv_loop_init(&s->loop);
    uv_async_init(&s->loop, &s->removed, on_left);
    s->removed.data = s;
    if (!serve_zoo_cfg_read(&s->options, s->mem, &ignored, &s->error) || !start(s)) {
        if (s->real != NULL) {
            char line[1400];
            struct text fields = text_of(line, sizeof line);
            log_field_text(&fields, "error", s->text);
            server_log(s, LOG_ERROR, "cannot start", line);
        } else {
            fprintf(stderr, "synod serve: %s\n", s->text);
        }
        return 1;
    }
    listen_signals(s);
    serve_watchdog(&s->loop, &s->watchdog);
    uv_run(&s->loop, UV_RUN_DEFAULT);
    options_release(&s->options);
    return s->stopping == 0 ? 0 : die_by(s->stopping);
}

const struct subcommand cmd_serve = {&serve_spec, .main = serve_main};
