/* Opens and closes the member's front ends, one for each client protocol: checks the listener URLs,
 * creates the protocols and the JWT signer, and starts the client server. */
#include "member/internal.h"

#include "front/consul/front.h"
#include "front/etcd/etcd.h"
#include "front/redis/front.h"
#include "front/synod/applied.h"
#include "front/synod/limit_store.h"
#include "front/synod/synod.h"
#include "front/zookeeper/front.h"

#include <errno.h>

const char member_etcd_version[] = ETCD_API_VERSION;

/* In the order of front_config.listen_urls, which ends with those that only serve pages. */
const struct listener_type listener_types[LISTEN_KINDS] = {
    [LISTEN_CLIENT] = {"listen-client-urls", "http", true, 0},
    [LISTEN_REDIS] = {"listen-redis-urls", "redis", true, 6379},
    [LISTEN_ZOOKEEPER] = {"listen-zookeeper-urls", ZOOKEEPER_SCHEME, true, 2181},
    [LISTEN_ZOOKEEPER_ADMIN] = {"listen-zookeeper-admin-urls", "http", false, 8080},
    [LISTEN_CONSUL] = {"listen-consul-urls", "http", true, 8500},
    [LISTEN_CONSUL_DNS] = {"listen-consul-dns", "dns", true, 8600},
    [LISTEN_CLIENT_HTTP] = {"listen-client-http-urls", "http", true, 0},
    [LISTEN_METRICS] = {"listen-metrics-urls", "http", false, 0},
    [LISTEN_PEER] = {"listen-peer-urls", "http", true, 0},
};

/* A listener's host may be empty. */
static bool parse_listener(struct local_member *m, enum listener_kind kind, const char *url,
                           struct net_address *ret_address)
{
    const struct listener_type *type = &listener_types[kind];
    if (net_address_parse_as(url, type->scheme, ret_address) == NULL)
        return true;
    if (type->usual_port == 0)
        return address_parse(url, ret_address, &m->error) ||
               text_fail(&m->error, " (%s)", type->flag);
    return text_fail(
        &m->error, "--%s takes URLs such as %s://127.0.0.1:%u, %ss://... for TLS, or unix:///path",
        type->flag, type->scheme, type->usual_port, type->scheme);
}

static bool add_listeners(struct local_member *m, enum listener_kind kind,
                          struct front_protocol *protocol)
{
    struct string_list urls = m->config.listen[kind];
    for (size_t i = 0; i < urls.count; i++) {
        struct net_address address;
        if (!parse_listener(m, kind, urls.of[i], &address))
            return false;
        if (m->listeners_count == LISTEN_MAX)
            return text_fail(
                &m->error,
                "too many URLs in --%s: the limit for all client listeners together is %d",
                listener_types[kind].flag, LISTEN_MAX);
        m->listener_protocols[m->listeners_count] = protocol;
        m->listener_urls[m->listeners_count++] = urls.of[i];
    }
    return true;
}

static bool check_advertised(struct local_member *m)
{
    struct string_list urls = m->config.client_urls;
    struct net_address address;
    for (size_t i = 0; i < urls.count; i++) {
        if (!address_parse(urls.of[i], &address, &m->error))
            return text_fail(&m->error, " (advertise-client-urls)");
    }
    return urls.count <= LISTEN_MAX ||
           text_fail(&m->error, "too many URLs in --advertise-client-urls: the limit is %d",
                     LISTEN_MAX);
}

static bool prepare_consul(struct local_member *m)
{
    struct consul_config *config = &m->config.consul;
    config->dns_only = m->config.listen[LISTEN_CONSUL].count == 0;
    if (config->dns_only && config->dns_addresses_count == 0)
        return true;
    m->consul = consul_front_new(mem_system(), config, &m->error);
    if (m->consul == NULL)
        return false;
    m->config.listen[LISTEN_CONSUL_DNS] = (struct string_list){
        consul_dns_urls(consul_front_dns(m->consul)), config->dns_addresses_count};
    return true;
}

static bool is_loopback(const struct net_address *address)
{
    struct sockaddr_storage found;
    char host[NET_HOST_MAX];
    return net_address_numeric(address, &found) &&
           uv_ip_name((struct sockaddr *)&found, host, sizeof host) == 0 &&
           (strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0);
}

/* The first port of --listen-redis-urls that clients of the advertised host may reach, or 0. */
static uint16_t redis_port(const struct member_config *config, bool tls)
{
    struct net_address address;
    bool remote = config->client_urls.count > 0 &&
                  net_address_parse(config->client_urls.of[0], &address) == NULL &&
                  !is_loopback(&address);
    for (size_t i = 0; i < config->listen[LISTEN_REDIS].count; i++) {
        if (net_address_parse_as(config->listen[LISTEN_REDIS].of[i], "redis", &address) == NULL &&
            !address.local && address.tls == tls && !(remote && is_loopback(&address)))
            return address.port;
    }
    return 0;
}

static void prepare_redis(struct local_member *m)
{
    struct net_address loopback = {0};
    for (size_t i = m->config.listen[LISTEN_REDIS].count; i-- > 0;) {
        struct net_address address;
        if (net_address_parse_as(m->config.listen[LISTEN_REDIS].of[i], "redis", &address) == NULL &&
            !address.local && !address.tls && is_loopback(&address))
            loopback = address;
    }
    m->redis = redis_front_new(mem_system());
    redis_front_set_ports(m->redis, redis_port(&m->config, false), redis_port(&m->config, true),
                          &loopback);
}

bool fronts_prepare(struct local_member *m, struct real_world_config *world)
{
    const struct string_list *listen = m->config.listen;
    prepare_redis(m);
    if (listen[LISTEN_ZOOKEEPER].count > 0)
        m->zookeeper = zookeeper_front_new(mem_system(), &m->config.zookeeper);
    ensure(m->zookeeper != NULL || listen[LISTEN_ZOOKEEPER_ADMIN].count == 0);
    if (!prepare_consul(m) || !add_listeners(m, LISTEN_CLIENT, NULL) ||
        !add_listeners(m, LISTEN_REDIS, m->redis) ||
        !add_listeners(m, LISTEN_ZOOKEEPER, m->zookeeper) ||
        !add_listeners(m, LISTEN_ZOOKEEPER_ADMIN, zookeeper_front_admin(m->zookeeper)) ||
        !add_listeners(m, LISTEN_CONSUL, consul_front_http(m->consul)) ||
        !add_listeners(m, LISTEN_CONSUL_DNS, consul_dns_protocol(consul_front_dns(m->consul))) ||
        !add_listeners(m, LISTEN_CLIENT_HTTP, NULL) || !add_listeners(m, LISTEN_METRICS, NULL) ||
        !check_advertised(m))
        return false;
    if (listen[LISTEN_PEER].count > REAL_WORLD_LISTEN_MAX)
        return text_fail(&m->error, "too many --listen-peer-urls: the limit is %d",
                         REAL_WORLD_LISTEN_MAX);
    for (size_t i = 0; i < listen[LISTEN_PEER].count; i++) {
        if (!parse_listener(m, LISTEN_PEER, listen[LISTEN_PEER].of[i],
                            &world->listen[world->listen_count++]))
            return false;
    }
    world->version_json =
        "{\"etcdserver\":\"" ETCD_API_VERSION "\",\"etcdcluster\":\"" ETCD_API_VERSION
        "\",\"storage\":\"" ETCD_API_VERSION "\",\"synod\":\"" SYNOD_VERSION "\"}";
    return true;
}

static bool open_jwt(struct local_member *m)
{
    const struct member_jwt *jwt = &m->config.jwt;
    struct jwt_config config = {jwt->method, jwt->private_file, jwt->public_file, jwt->ttl_s};
    text_add(&m->error, "--auth-token: ");
    m->jwt = jwt_open(&config, &m->error);
    if (m->jwt != NULL)
        text_cut(&m->error, 0);
    return m->jwt != NULL;
}

static void on_front_log(void *owner, enum log_level level, const char *message, const char *fields)
{
    struct world *world = owner;
    world->ops->log(world, level, message, fields);
}

/* It follows the client URLs, which may be limited to the status. Some file systems have no
 * sockets, and ZooKeeper's clients need none. */
static void add_socket(struct local_member *m)
{
    size_t at = m->config.listen[LISTEN_CLIENT].count;
    if (!api_socket_locate(&m->socket, m->config.directory) || !api_socket_prepare(&m->socket)) {
        member_warn(
            m, "error", strerror(errno),
            "cannot create the socket " API_SOCKET_NAME " in the data directory; imports, "
            "backups and member changes need --listen-client-urls, which takes a unix:// URL too");
        api_socket_release(&m->socket);
        return;
    }
    for (size_t i = m->listeners_count++; i > at; i--) {
        m->listener_urls[i] = m->listener_urls[i - 1];
        m->listener_protocols[i] = m->listener_protocols[i - 1];
    }
    m->listener_urls[at] = m->socket.url;
    m->listener_protocols[at] = NULL;
}

/* Clients keep 255 bytes of a message. */
static const char *status_refusal(struct local_member *m)
{
    char line[256];
    if (m->socket.url[0] == '\0')
        return "synod: without authentication, this port serves only the status; start the member "
               "with --listen-client-urls, and connect there";
    if (m->socket.indirect)
        return "synod: without authentication, this port serves only the status; set "
               "--listen-client-urls, or on the member's host use "
               "--endpoints " API_SOCKET_RELATIVE_URL
               " in its data directory (dataLogDir/synod or dataDir/synod)";
    struct text text = text_of(line, sizeof line);
    text_print(&text,
               "synod: without authentication, this port serves only the status; set "
               "--listen-client-urls, or on the member's host use --endpoints %s",
               m->socket.url);
    return arena_string(&m->arena, bytes_text(line));
}

static const char *public_socket_url(const struct local_member *m)
{
    if (m->socket.url[0] == '\0')
        return NULL;
    return m->socket.indirect ? "" : m->socket.url;
}

static bool open_server(struct local_member *m)
{
    const struct member_config *c = &m->config;
    size_t pages_urls = c->listen[LISTEN_METRICS].count;
    if (c->no_gateway) /* as in etcd, the HTTP listeners then serve no keys */
        pages_urls += c->listen[LISTEN_CLIENT_HTTP].count;
    struct front_config config = {
        .loop = c->loop,
        .log = on_front_log,
        .log_owner = real_world_world(m->real),
        .replica = m->replica,
        .mem = mem_system(),
        .monitor = m->monitor,
        .api = &synod_api,
        .client_urls = c->client_urls.of,
        .client_urls_count = (uint32_t)c->client_urls.count,
        .hosts = c->dashboard_hosts.of,
        .hosts_count = c->dashboard_hosts.count,
        .editing = {c->zookeeper.packet_bytes_max, c->consul.value_bytes_max,
                    c->zookeeper.hard_quotas, c->zookeeper.skip_acls},
        .exposes_protected_znodes = c->exposes_protected_znodes,
        .socket_url = public_socket_url(m),
        .listen_urls = m->listener_urls,
        .listen_urls_count = m->listeners_count,
        .pages_urls_count = (uint32_t)pages_urls,
        .status_urls_count = c->status_only ? (uint32_t)c->listen[LISTEN_CLIENT].count : 0,
        .status_refusal = status_refusal(m),
        .listen_protocols = m->listener_protocols,
        .shared_protocol = m->redis,
        .consul_protocol = consul_front_http(m->consul),
        .tls = m->client_tls.accept,
        .members_tls = m->peer_tls.accept,
        .request_bytes_max = m->request_bytes,
        .txn_ops_max = c->txn_ops_max,
        .streams_max = c->streams_max,
        .keepalive_interval_ms = c->keepalive_interval_ms,
        .keepalive_timeout_ms = c->keepalive_timeout_ms,
        .progress_interval_ns = c->progress_interval_ns,
        .token_ttl_s = c->token_ttl_s,
        .jwt = m->jwt,
        .audit = c->audit == MEMBER_AUDIT_NONE  ? AUDIT_NONE
                 : c->audit == MEMBER_AUDIT_ALL ? AUDIT_ALL
                                                : AUDIT_ADMIN,
        .root_hash = c->root_hash,
        .bcrypt_cost = c->bcrypt_cost,
        .password_cache_ms = c->password_cache_ns / MILLISECOND,
        .threads = c->front_threads,
        .threads_mem = mem_for_threads(c->front_threads),
        .input_bytes_max = m->input_bytes,
        .no_gateway = c->no_gateway,
        .no_fair_admission = c->no_fair_admission,
        .connections_max = m->connections,
        .leaderless_ns_max = 3 * c->election_ns,
    };
    return front_open(&config, &m->error, &m->front) == STATUS_OK;
}

bool fronts_open(struct local_member *m)
{
    if (m->config.jwt.method != NULL && !open_jwt(m))
        return false;
    if (m->zookeeper != NULL)
        add_socket(m);
    if (!open_server(m))
        return false;
    limit_store_open(m->front, real_world_world(m->real));
    applied_open(m->front, real_world_world(m->real));
    protected_log_open(m->front, real_world_world(m->real));
    return consul_front_open(m->consul, m->front, &m->error);
}

/* A URL of Synod's own API that other machines may reach without a certificate, or NULL. */
static const char *exposed_url(const struct member_config *config)
{
    if (config->status_only)
        return NULL;
    const char *const *urls = config->listen[LISTEN_CLIENT].of;
    bool asks = config->client_tls.client_auth || config->client_tls.trusted != NULL;
    for (size_t i = 0; i < config->listen[LISTEN_CLIENT].count; i++) {
        struct net_address address;
        if (net_address_parse_as(urls[i], "http", &address) == NULL && !address.local &&
            !is_loopback(&address) && !(address.tls && asks))
            return urls[i];
    }
    return NULL;
}

/* Whether authentication is enabled is known only now. */
void fronts_ready(struct local_member *m)
{
    const char *url = exposed_url(&m->config);
    if (m->zookeeper != NULL && url != NULL && !machine_users(replica_machine(m->replica))->enabled)
        member_warn(m, "address", url,
                    "clients of this address can bypass all ZooKeeper ACLs, by an import or by "
                    "making themselves root: block access to the port, "
                    "set --listen-client-urls to 127.0.0.1 or to https with --client-cert-auth, or "
                    "enable authentication (synod auth --help)");
    if (setup_pending(replica_machine(m->replica)))
        member_warn(m, "flag", "root-password-hash-file",
                    "serving only root, through etcd's gRPC API, until authentication is enabled: "
                    "run `synod apply`, or see `synod auth --help`");
    if (!m->stopping) {
        zookeeper_front_start(m->zookeeper, m->front);
        if (zookeeper_front_awaits_import(m->zookeeper))
            member_warn(m, "setting", "dataDir",
                        "refusing ZooKeeper's clients until an import has finished: run `synod "
                        "import zookeeper`, or move version-2 out of dataDir and restart");
        consul_front_start(m->consul);
        redis_front_start(m->redis, m->front);
    }
    for (uint32_t i = 0; i < m->listeners_count; i++) {
        char line[512];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "address", m->listener_urls[i]);
        struct replica_agreement agreement;
        replica_agreement(m->replica, &agreement);
        log_field_text(&fields, "engine", agreement.engine);
        member_log(m, LOG_INFO, "ready to serve client requests", line);
    }
}

void fronts_close(struct local_member *m, void (*closed)(void *member))
{
    zookeeper_front_stop(m->zookeeper);
    consul_front_stop(m->consul);
    redis_front_stop(m->redis);
    if (m->front != NULL)
        protected_log_close(m->front);
    if (m->front != NULL)
        front_close(m->front, closed, m);
    else
        closed(m);
}

void fronts_free(struct local_member *m)
{
    redis_front_free(m->redis);
    zookeeper_front_free(m->zookeeper);
    consul_front_free(m->consul);
    jwt_close(m->jwt);
    api_socket_release(&m->socket);
}
