/* --zoo-cfg: ZooKeeper's zoo.cfg and myid become flags, unless those are given
 * (doc/compatibility/zookeeper.md). A security setting that Synod cannot follow is an error. A
 * value beyond Synod's limits is clamped, and the log names it and the settings without effect. */
#include "cli/serve/jvm_options.h"
#include "cli/serve/serve.h"
#include "cli/serve/stand_in.h"

#include "base/unicode.h"
#include "replica/identity.h"

#include <errno.h>
#include <sys/stat.h>

#define PEER_URL_FILE "peer-url"
#define TICK_MS "3000" /* ZooKeeper's default */
#define RESOLVE_TRIES                                                                              \
    30 /* a second apart: a pod's name appears in DNS after the pod has started                    \
        */
#define STANDALONE_RESOLVE_TRIES 3 /* it can serve without its name */

struct zoo_cfg {
    struct serve *serve;
    struct options *options;
    struct text *error; /* the first; nothing is set after it */
    struct properties settings;
    const char *adjusted;     /* the settings that Synod does not follow exactly */
    const char *foreign_host; /* of a standalone server's line, if it is not this machine */
    const char *client_host;  /* where it listens; empty: everywhere */
    const char *client_port;
    struct zookeeper_line lines[MEMBERS_MAX + 1]; /* the last shows that there are too many */
};

/* A line server.N=HOST:PORT:PORT[:ROLE][;[HOST:]PORT]. What is not there is empty. */
struct server_line {
    const char *host;
    const char *peer_port;
    const char *election_port;
    const char *client_host;
    const char *client_port;
    bool observer;
};

PRINTF_LIKE(2) static char *made(struct zoo_cfg *z, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    size_t size = (size_t)vsnprintf(NULL, 0, format, values) + 1;
    va_end(values);
    char *text = arena_alloc(&z->settings.arena, size);
    va_start(values, format);
    (void)vsnprintf(text, size, format, values);
    va_end(values);
    return text;
}

static void fail(struct zoo_cfg *z, const char *subject, const char *problem)
{
    if (z->error->size == 0)
        text_add(z->error, made(z, "--zoo-cfg: %s: %s", subject, problem));
}

/* --- Files ----------------------------------------------------------------------------------- */

static const char *joined(struct zoo_cfg *z, const char *list, const char *more)
{
    return made(z, "%s%s%s", list, *list != '\0' && *more != '\0' ? "," : "", more);
}

static bool read_file(struct zoo_cfg *z, const char *path, struct bytes *ret_contents)
{
    return properties_read_file(&z->settings, path, ret_contents);
}

static void read_settings(struct zoo_cfg *z, const char *path)
{
    struct bytes file = BYTES_EMPTY;
    const char *problem = serve_resource(z->serve, read_file(z, path, &file))
                              ? properties_parse(&z->settings, file)
                              : strerror(errno);
    if (problem != NULL)
        fail(z, path, problem);
}

static const char *get(struct zoo_cfg *z, const char *key, const char *otherwise)
{
    const struct property *found = properties_find(&z->settings, key);
    return found != NULL ? found->value : otherwise;
}

const char *serve_zoo_property(const struct serve *s, const char *name)
{
    if (strncmp(name, "zookeeper.", 10) == 0)
        name += 10;
    return s->zoo_cfg != NULL ? get(s->zoo_cfg, name, NULL) : NULL;
}

const struct property *serve_zoo_setting(const struct serve *s, size_t index)
{
    const struct zoo_cfg *z = s->zoo_cfg;
    return z != NULL && index < z->settings.count ? &z->settings.of[index] : NULL;
}

/* As in Java, anything but "true" is false. That is logged, because a typo may turn security off.
 */
static bool is_on(struct zoo_cfg *z, const char *key)
{
    const char *value = get(z, key, "false");
    bool on = strcasecmp(value, "true") == 0;
    const char *taken = made(z, "%s=false", key);
    if (!on && strcasecmp(value, "false") != 0 && strstr(z->adjusted, taken) == NULL)
        z->adjusted = joined(z, z->adjusted, taken);
    return on;
}

bool serve_zoo_is_on(const struct serve *s, const char *name)
{
    return s->zoo_cfg != NULL && is_on(s->zoo_cfg, name);
}

/* Only a line of zoo.cfg turns ACLs off, never a JVM option. */
bool serve_zoo_skips_acls(const struct serve *s)
{
    const struct property *at;
    for (size_t i = 0; (at = serve_zoo_setting(s, i)) != NULL; i++) {
        if (strcmp(at->key, "skipACL") == 0 && !at->from_jvm)
            return strcmp(get(s->zoo_cfg, at->key, ""), "yes") == 0;
    }
    return false;
}

static bool parse_number(const char *text, int base, int64_t *ret_number)
{
    char *end;
    errno = 0;
    *ret_number = strtoll(text, &end, strncmp(text, "0x", 2) == 0 ? 16 : base);
    return end > text && *end == '\0' && errno == 0;
}

static int64_t get_number(struct zoo_cfg *z, const char *key, const char *otherwise)
{
    const char *text = get(z, key, otherwise);
    int64_t number;
    if (parse_number(text, 10, &number) && number >= INT32_MIN && number <= INT32_MAX)
        return number;
    fail(z, key, made(z, "expected a number, not \"%s\"", text));
    return 0;
}

/* --- Flags ----------------------------------------------------------------------------------- */

/* Does nothing for an empty text. */
static void set(struct zoo_cfg *z, const char *flag, const char *text)
{
    char problem[512];
    if (z->error->size == 0 && *text != '\0' && !options_given(z->options, flag) &&
        !options_set(z->options, flag, text, problem, sizeof problem))
        fail(z, made(z, "\"%s\" as --%s", text, flag), problem);
}

/* Sets a number, or a duration in ms, to the nearest value that the flag takes. */
static void set_clamped(struct zoo_cfg *z, const char *key, const char *flag, int64_t wanted)
{
    const struct option *option = options_flag(z->options, flag);
    int64_t unit = option->kind == OPTION_DURATION ? 1000000 : 1;
    int64_t least = option->minimum / unit;
    int64_t most = option->maximum / unit;
    int64_t value = wanted < least ? least : wanted > most ? most : wanted;
    if (value != wanted && !options_given(z->options, flag))
        z->adjusted = joined(z, z->adjusted, made(z, "%s=%" PRId64, key, value));
    set(z, flag, made(z, "%" PRId64 "%s", value, unit > 1 ? "ms" : ""));
}

static bool resolve(struct zoo_cfg *z, const struct net_address *address, int tries_max,
                    struct sockaddr_storage found[NET_ADDRESSES_MAX])
{
    uint32_t count;
    for (int tries = 0; tries < tries_max && z->error->size == 0; tries++) {
        if (net_address_resolve(address, found, &count) == 0)
            return true;
        if (tries == 0)
            print_safely(stderr, "synod serve: waiting for %s to resolve\n", address->host);
        uv_sleep(1000);
    }
    return false;
}

/* For an error message: "KEY: " of the first setting whose value contains the text. */
static const char *key_with(struct zoo_cfg *z, const char *text)
{
    for (size_t i = 0; i < z->settings.count; i++) {
        if (z->settings.of[i].used && strstr(z->settings.of[i].value, text) != NULL)
            return made(z, "%s: ", z->settings.of[i].key);
    }
    return "";
}

/* The URL to listen at; empty without a port. Names are looked up once, as ZooKeeper does. Port 0
 * means a random one there, which deployments use to get a listener out of the way. */
static const char *listener(struct zoo_cfg *z, const char *scheme, const char *host,
                            const char *port)
{
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    struct net_address address;
    port += strspn(port, "+0");
    if (*port == '\0')
        return "";
    host = *host == '\0' ? "0.0.0.0" : host;
    const char *place =
        made(z, strchr(host, ':') != NULL && *host != '[' ? "[%s]:%s" : "%s:%s", host, port);
    const char *problem = net_address_parse(made(z, "http://%s", place), &address);
    if (problem != NULL || !resolve(z, &address, RESOLVE_TRIES, found)) {
        (void)serve_resource(z->serve, problem != NULL || z->error->size > 0); /* DNS may recover */
        fail(z, made(z, "%s%s", key_with(z, problem != NULL ? port : host), place),
             problem != NULL ? problem : "cannot resolve this host name");
        return "";
    }
    (void)uv_ip_name((struct sockaddr *)found, address.host, sizeof address.host);
    return made(z, found->ss_family == AF_INET6 ? "%s://[%s]:%s" : "%s://%s:%s", scheme,
                address.host, port);
}

/* --- Members --------------------------------------------------------------------------------- */

/* Consumes the text up to the next colon outside brackets. */
static const char *next_part(char **rest)
{
    char *part = *rest;
    char *end = part + (*part == '[' ? strcspn(part, "]") : 0);
    end += strcspn(end, ":");
    *rest = end + (*end != '\0');
    *end = '\0';
    return part;
}

static bool is_wildcard(const char *host)
{
    return host[strspn(host, "[0.:]")] == '\0';
}

static struct server_line read_server(struct zoo_cfg *z, const char *key)
{
    char *clients = made(z, "%s;", get(z, key, ""));
    char *peers = strsep(&clients, ";");
    if (strchr(peers, '|') != NULL) { /* multiAddress: the first address is used */
        *strchr(peers, '|') = '\0';
        z->adjusted = joined(z, z->adjusted, made(z, "%s=%s", key, peers));
    }
    struct server_line line = {.host = next_part(&peers)};
    line.peer_port = next_part(&peers);
    line.election_port = next_part(&peers);
    line.observer = strcasecmp(peers, "observer") == 0;
    clients[strcspn(clients, ";")] = '\0';
    line.client_host = strchr(clients, ':') != NULL ? next_part(&clients) : "";
    line.client_port = clients;
    if (*line.host == '\0' || *line.election_port == '\0' ||
        (*peers != '\0' && !line.observer && strcasecmp(peers, "participant") != 0))
        fail(z, key, "expected one HOST:PORT:PORT[:observer][;[HOST:]PORT]");
    return line;
}

/* A server can grow by command while its file keeps one line. */
static bool has_peers(struct zoo_cfg *z)
{
    struct identity *identity = arena_zero(&z->settings.arena, sizeof *identity);
    struct bytes file;
    return read_file(z, made(z, "%s/identity", options_string(z->options, "data-dir")), &file) &&
           (identity_decode(file, identity) != STATUS_OK || identity->members_count > 1);
}

static bool is_this_machine(struct zoo_cfg *z, const char *host)
{
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    struct net_address address;
    if (net_address_parse(made(z, "http://%s:1", host), &address) != NULL)
        return true; /* its listener reports the error */
    address.port = 0;
    if (!resolve(z, &address, STANDALONE_RESOLVE_TRIES, found))
        return false;
    int probe = socket(found->ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool foreign = probe >= 0 && bind(probe, (struct sockaddr *)found, sizeof *found) != 0 &&
                   errno == EADDRNOTAVAIL;
    if (probe >= 0)
        close(probe);
    return !foreign;
}

/* Synod elects through the first port, so its status takes the second. If ZooKeeper requires
 * certificates there (sslQuorum), that one listens only on loopback. */
static void take_own_line(struct zoo_cfg *z, const struct server_line *line, const char *scheme,
                          bool wildcard)
{
    const char *host = wildcard || is_on(z, "quorumListenOnAllIPs") ? "" : line->host;
    bool guarded = is_on(z, "sslQuorum") || z->foreign_host != NULL;
    host = z->foreign_host != NULL ? "127.0.0.1" : host;
    set(z, "initial-advertise-peer-urls",
        made(z, "%s://%s:%s", scheme, line->host, line->peer_port));
    set(z, "listen-peer-urls", listener(z, scheme, host, line->peer_port));
    if (!options_given(z->options, "listen-client-urls")) {
        set(z, "listen-client-urls",
            listener(z, "http", guarded ? "127.0.0.1" : host, line->election_port));
        set(z, "advertise-client-urls",
            made(z, "http://%s:%s", guarded ? "127.0.0.1" : line->host, line->election_port));
    }
    set(z, "initial-cluster-state", line->observer ? "existing" : "");
    if (*line->client_port == '\0')
        return;
    z->client_host = *line->client_host != '\0' ? line->client_host : z->client_host;
    z->client_port = line->client_port;
    set(z, "advertise-zookeeper-address",
        made(z, "%s:%s", is_wildcard(z->client_host) ? line->host : z->client_host,
             z->client_port));
}

/* The N of a key server.N; false for another key. */
static bool server_number(struct zoo_cfg *z, const char *key, int64_t *ret_number)
{
    if (strncmp(key, "server.", 7) != 0)
        return false;
    if (!parse_number(key + 7, 10, ret_number))
        fail(z, key, "expected server.NUMBER");
    return true;
}

/* Sets --zookeeper-id from the first line of myid. Returns why it cannot, or NULL. */
static const char *read_myid(struct zoo_cfg *z, const char *path)
{
    struct bytes file;
    int64_t id;
    if (!read_file(z, path, &file))
        return strerror(errno);
    if (bom_is_wide(file))
        return BOM_WIDE_ERROR;
    char *line = arena_string(&z->settings.arena, bom_skip(file));
    line += strspn(line, " \t\r\n");
    line[strcspn(line, " \t\r\n")] = '\0';
    if (!parse_number(line, 10, &id) || id < 0)
        return "expected this member's number";
    set(z, "zookeeper-id", made(z, "%" PRId64, id));
    return NULL;
}

/* The host name that the other members know this one by, once the member has stored it. */
static const char *stored_host(struct zoo_cfg *z, const char *otherwise)
{
    const char *path = made(z, "%s/" PEER_URL_FILE, options_string(z->options, "data-dir"));
    struct net_address address;
    struct bytes file;
    if (!read_file(z, path, &file)) {
        if (errno == ENOENT)
            z->serve->config.peer_url_file = PEER_URL_FILE;
        else
            fail(z, path, strerror(errno));
        return otherwise;
    }
    char *url = arena_string(&z->settings.arena, file);
    if (net_address_parse(url, &address) != NULL || address.local) {
        fail(z, path, "the file is damaged: remove it");
        return otherwise;
    }
    url = strstr(url, "://") + 3;
    return next_part(&url);
}

/* With --initial-cluster, the lines do not describe the members. */
static void keep_line(struct zoo_cfg *z, int64_t number, const char *url, bool observer)
{
    struct zookeeper_config *config = &z->serve->config.zookeeper;
    if (options_given(z->options, "initial-cluster") || config->lines_count == COUNT_OF(z->lines))
        return;
    z->lines[config->lines_count++] = (struct zookeeper_line){(uint64_t)number, url, observer};
    config->lines = z->lines;
}

static void take_members(struct zoo_cfg *z)
{
    const char *scheme = is_on(z, "sslQuorum") ? "https" : "http";
    const char *myid = made(z, "%s/myid", get(z, "dataDir", ""));
    const struct property *end = z->settings.of + z->settings.count;
    const char *cluster = "";
    uint32_t count = 0;
    uint32_t wildcards = 0;
    int64_t number;
    bool found = false;
    for (const struct property *at = z->settings.of; at < end; at++) {
        if (server_number(z, at->key, &number)) {
            count++;
            wildcards += is_wildcard(next_part(&(char *){made(z, "%s", at->value)}));
        }
    }
    if (count == 0)
        return;
    const char *problem = options_given(z->options, "zookeeper-id") ? NULL : read_myid(z, myid);
    int64_t own = options_number(z->options, "zookeeper-id");
    for (const struct property *at = z->settings.of; at < end; at++)
        found |= server_number(z, at->key, &number) && number == own;
    /* With one line, ZooKeeper runs standalone and needs no myid. */
    bool standalone = count == 1 && strcasecmp(get(z, "standaloneEnabled", ""), "false") != 0;
    if (!found && standalone)
        return;
    if (!serve_resource(z->serve, problem == NULL)) /* it may still be provisioned */
        fail(z, myid, problem);
    if (!found)
        fail(z, made(z, "server.%" PRId64, own), "this line is missing, but myid refers to it");
    for (const struct property *at = z->settings.of; at < end; at++) {
        if (!server_number(z, at->key, &number))
            continue;
        struct server_line line = read_server(z, at->key);
        bool wildcard = is_wildcard(line.host);
        if (number == own) {
            if (wildcard && wildcards < count)
                line.host = stored_host(z, line.host);
            if (standalone && !wildcard && !is_on(z, "quorumListenOnAllIPs") && !has_peers(z) &&
                !is_this_machine(z, line.host))
                z->foreign_host = line.host;
            set(z, "name", at->key);
            take_own_line(z, &line, scheme, wildcard);
        }
        const char *url = made(z, "%s://%s:%s", scheme, line.host, line.peer_port);
        keep_line(z, number, url, line.observer);
        if (number == own || !line.observer) /* an observer is added once the cluster runs */
            cluster = joined(z, cluster, made(z, "%s=%s", at->key, url));
    }
    set(z, "initial-cluster", cluster);
}

/* --- The rest -------------------------------------------------------------------------------- */

static const char *name_of(struct zoo_cfg *z, const struct property *setting)
{
    return setting->from_jvm ? made(z, "the JVM option -Dzookeeper.%s", setting->key)
                             : setting->key;
}

static void refuse_guards(struct zoo_cfg *z)
{
    static const char *const refused[][2] = {
        {"quorum.auth.enableSasl", "members do not use SASL: use sslQuorum, and remove it"},
        {"ssl.crl", "use --client-crl-file, and remove it"},
        {"ssl.ocsp", "use --client-crl-file, and remove it"},
        {"ssl.quorum.crl", "use --peer-crl-file, and remove it"},
        {"ssl.quorum.ocsp", "use --peer-crl-file, and remove it"},
        {"admin.needClientAuth", "use --client-cert-auth with admin.forceHttps, and remove it"},
        {"group.", "remove groups and weights, and see synod quorum --help"},
    };
    for (size_t k = 0; k < z->settings.count; k++) {
        const struct property *at = &z->settings.of[k];
        bool off = strcasecmp(at->value, "false") == 0 || strcasecmp(at->value, "no") == 0;
        for (size_t i = 0; i < COUNT_OF(refused) && !off; i++) {
            if (bytes_begin(bytes_text(at->key), bytes_text(refused[i][0])))
                fail(z, name_of(z, at), refused[i][1]);
        }
    }
    /* To follow it would cut the member off from those that ignore it, as ZooKeeper does. */
    if (is_on(z, "zookeeper.sslQuorum") && get(z, "sslQuorum", NULL) == NULL)
        fail(z, "the JVM option -Dzookeeper.sslQuorum",
             "it encrypts nothing, in ZooKeeper either: set sslQuorum=true in the file on all "
             "servers, or remove the option");
    const struct property *digest =
        properties_find(&z->settings, "DigestAuthenticationProvider.digestAlg");
    if (digest != NULL && strcasecmp(digest->value, "SHA1") != 0)
        fail(z, name_of(z, digest),
             "only SHA1 is supported: use SHA1 digests in ACLs and superDigest, and remove this "
             "setting");
}

/* `store` is a prefix such as ssl.keyStore. The file in passwordPath takes precedence. */
static const char *store_password(struct zoo_cfg *z, const char *store)
{
    const char *password = get(z, made(z, "%s.password", store), NULL);
    const char *path = get(z, made(z, "%s.passwordPath", store), "");
    struct bytes file;
    (void)get(z, made(z, "%s.type", store), ""); /* the content tells the type */
    if (*path == '\0')
        return password;
    if (!read_file(z, path, &file)) {
        fail(z, path, strerror(errno));
        return NULL;
    }
    char *line = arena_string(&z->settings.arena, bom_skip(file));
    line[strcspn(line, "\r\n")] = '\0';
    return line;
}

static void take_store(struct zoo_cfg *z, const char *store, const char *flag)
{
    const char *key = made(z, "%s.location", store);
    if (*get(z, key, "") == '\0' && !options_given(z->options, flag))
        fail(z, key, made(z, "it is missing: name a PEM or PKCS #12 file, or give --%s", flag));
    set(z, flag, get(z, key, ""));
}

static void take_tls(struct zoo_cfg *z, bool quorum)
{
    struct member_tls *side = quorum ? &z->serve->config.peer_tls : &z->serve->config.client_tls;
    const char *keys = quorum ? "ssl.quorum.keyStore" : "ssl.keyStore";
    const char *trusted = quorum ? "ssl.quorum.trustStore" : "ssl.trustStore";
    const char *mode = get(z, quorum ? "ssl.quorum.clientAuth" : "ssl.clientAuth", "");
    bool asks = strcasecmp(mode, "none") != 0;
    take_store(z, keys, quorum ? "peer-cert-file" : "cert-file");
    take_store(z, keys, quorum ? "peer-key-file" : "key-file");
    side->key_password = store_password(z, keys);
    /* Even with clientAuth=none, a member verifies the peers that it connects to. */
    if (asks || (quorum && *get(z, "ssl.quorum.trustStore.location", "") != '\0')) {
        take_store(z, trusted, quorum ? "peer-trusted-ca-file" : "trusted-ca-file");
        side->trusted_password = store_password(z, trusted);
    }
    /* A flag that restricts clients takes precedence. */
    if (!quorum && strcasecmp(mode, "want") == 0)
        z->serve->config.zookeeper.certificate_optional =
            !options_bool(z->options, "client-cert-auth") &&
            !options_given(z->options, "client-cert-allowed-cn") &&
            !options_given(z->options, "client-cert-allowed-hostname");
    set(z, quorum ? "peer-client-cert-auth" : "client-cert-auth", asks ? "true" : "");
}

/* Would --listen-zookeeper-urls keep ZooKeeper from listening at one of these URLs? */
static bool takes_any(struct zoo_cfg *z, const char *urls)
{
    size_t count;
    const char *const *own = options_list(z->options, "listen-zookeeper-urls", &count);
    struct net_address a;
    struct net_address b;
    for (char *rest = made(z, "%s", urls); rest != NULL;) {
        if (net_address_parse_as(strsep(&rest, ","), "zk", &a) != NULL)
            continue;
        for (size_t i = 0; i < count; i++) {
            if (net_address_parse_as(own[i], "zk", &b) == NULL && a.port == b.port &&
                (is_wildcard(a.host) || is_wildcard(b.host) || net_address_same_socket(&a, &b)))
                return true;
        }
    }
    return false;
}

static void take_listeners(struct zoo_cfg *z)
{
    const char *secure =
        listener(z, "zks", get(z, "secureClientPortAddress", ""), get(z, "secureClientPort", ""));
    if (is_on(z, "client.portUnification"))
        secure = joined(z, secure, listener(z, "zks", z->client_host, z->client_port));
    if (*secure != '\0')
        take_tls(z, false);
    if (is_on(z, "sslQuorum"))
        take_tls(z, true);
    const char *urls = joined(z, listener(z, "zk", z->client_host, z->client_port), secure);
    set(z, "listen-zookeeper-urls", urls);
    z->serve->config.takes_zoo_port = takes_any(z, urls);
    z->serve->config.zookeeper.replaces_data &= z->serve->config.takes_zoo_port;
    if (!options_given(z->options, "listen-zookeeper-urls"))
        fail(z, "clientPort", "it is missing");
    if (strcasecmp(get(z, "admin.enableServer", ""), "false") != 0)
        set(z, "listen-zookeeper-admin-urls",
            listener(z, is_on(z, "admin.forceHttps") ? "https" : "http",
                     get(z, "admin.serverAddress", ""), get(z, "admin.serverPort", "8080")));
    const char *provider = get(z, "metricsProvider.className", "DefaultMetricsProvider");
    if (strstr(provider, "Prometheus") == NULL && strstr(provider, "DefaultMetrics") == NULL)
        z->adjusted = joined(z, z->adjusted, "metricsProvider.className=DefaultMetricsProvider");
    if (strstr(provider, "Prometheus") != NULL)
        set(z, "listen-metrics-urls",
            listener(z, "http", get(z, "metricsProvider.httpHost", ""),
                     get(z, "metricsProvider.httpPort", "7000")));
}

static void take_clients(struct zoo_cfg *z)
{
    static const char *const switches[][2] = {{"reconfigEnabled", "zookeeper-reconfig"},
                                              {"readonlymode.enabled", "zookeeper-read-only"},
                                              {"enforceQuota", "zookeeper-enforce-quota"}};
    int64_t tick = get_number(z, "tickTime", TICK_MS);
    int64_t least = get_number(z, "minSessionTimeout", "-1");
    int64_t most = get_number(z, "maxSessionTimeout", "-1");
    int64_t connections = get_number(z, "maxClientCnxns", "60");
    int64_t packet;
    const char *words = "";
    set_clamped(z, "minSessionTimeout", "zookeeper-min-session-timeout",
                least < 0 ? 2 * tick : least);
    set_clamped(z, "maxSessionTimeout", "zookeeper-max-session-timeout",
                most < 0 ? 20 * tick : most);
    /* Java ignores a system property that is not a number. */
    if (parse_number(get(z, "jute.maxbuffer", "0xfffff"), 0, &packet))
        set_clamped(z, "jute.maxbuffer", "zookeeper-max-packet-bytes", packet);
    else
        z->adjusted = joined(z, z->adjusted, "jute.maxbuffer=1048575");
    set(z, "zookeeper-max-client-connections",
        made(z, "%" PRId64, connections < 0 ? 0 : connections));
    for (size_t i = 0; i < COUNT_OF(switches); i++)
        set(z, switches[i][1], is_on(z, switches[i][0]) ? "true" : "");
    set(z, "audit-log", is_on(z, "audit.enable") ? "all" : "");
    set(z, "zookeeper-super-digest", get(z, "DigestAuthenticationProvider.superDigest", ""));
    set(z, "zookeeper-super-x509", get(z, "X509AuthenticationProvider.superUser", ""));
    for (char *rest = made(z, "%s", get(z, "4lw.commands.whitelist", "")); rest != NULL;)
        words = joined(z, words, strsep(&rest, ", \t"));
    set(z, "zookeeper-words", words);
}

/* Refuses a directory with ZooKeeper's data: clients would find an empty tree and start refilling
 * it. After the first start, only the front end can tell whether an import has finished. */
static void take_directory(struct zoo_cfg *z)
{
    const char *theirs = get(z, "dataDir", "");
    const char *logs = get(z, "dataLogDir", "");
    const char *ours = made(z, "%s/synod", *logs != '\0' ? logs : theirs);
    if (*theirs == '\0')
        fail(z, "dataDir", "it is missing");
    /* 0.2 took an empty dataLogDir for the root directory. */
    if (*get(z, "dataLogDir", "unset") == '\0' && access(ours, F_OK) != 0 &&
        access("/synod/identity", F_OK) == 0)
        ours = "/synod";
    set(z, "data-dir", ours);
    z->serve->config.zoo_directories[0] = theirs;
    z->serve->config.zoo_directories[1] = *logs != '\0' ? logs : NULL;
    /* After the migration it is a plain file, and a member that has lost its data may rejoin. */
    struct stat found;
    bool replaces = stat(made(z, "%s/version-2", theirs), &found) == 0;
    z->serve->config.zookeeper.replaces_data = replaces;
    if (replaces && S_ISDIR(found.st_mode) && !options_given(z->options, "listen-zookeeper-urls") &&
        access(options_string(z->options, "data-dir"), F_OK) != 0)
        fail(z, theirs,
             "this directory holds ZooKeeper's data, so clients would find an empty tree: start "
             "with --listen-zookeeper-urls on another port, run synod import zookeeper, and "
             "restart without that flag");
}

bool serve_zoo_cfg_read(struct serve *s)
{
    if (!options_given(s->options, "zoo-cfg"))
        return true;
    struct zoo_cfg *z = s->zoo_cfg = mem_zero(mem_system(), sizeof *z);
    z->serve = s;
    z->options = s->options;
    z->error = &s->error;
    z->adjusted = "";
    arena_init(&z->settings.arena, mem_system());
    const char *unreadable = jvm_options_read(&z->settings);
    if (!serve_resource(s, unreadable == NULL))
        fail(z, unreadable, made(z, "cannot read this file of JVM options: %s", strerror(errno)));
    read_settings(z, options_string(s->options, "zoo-cfg"));
    if (*get(z, "dynamicConfigFile", "") != '\0')
        read_settings(z, get(z, "dynamicConfigFile", ""));
    z->client_host = get(z, "clientPortAddress", "");
    z->client_port = get(z, "clientPort", "");
    refuse_guards(z);
    take_directory(z);
    bool advertises = options_given(z->options, "advertise-zookeeper-address");
    s->config.status_only = !options_given(z->options, "listen-client-urls");
    take_members(z);
    s->config.zookeeper.hides_single_server =
        !advertises && s->config.zookeeper.lines_count <= 1 &&
        strcasecmp(get(z, "standaloneEnabled", ""), "false") != 0;
    s->config.zoo_cfg = true;
    set(z, "max-learners", "16"); /* ZooKeeper does not limit observers */
    take_listeners(z);
    take_clients(z);
    return s->error.size == 0;
}

void serve_zoo_cfg_report(struct serve *s)
{
    const struct zoo_cfg *z = s->zoo_cfg;
    if (z == NULL)
        return;
    serve_sasl_report(s);
    if (serve_zoo_skips_acls(s))
        serve_warn(s, "setting", "skipACL",
                   "ACLs are not checked: every ZooKeeper client is super");
    if (s->config.zookeeper.certificate_optional)
        serve_warn(s, "setting", "ssl.clientAuth=want",
                   "ZooKeeper's TLS ports admit clients without a certificate; to require one, set "
                   "ssl.clientAuth=need");
    if (z->foreign_host != NULL)
        serve_warn(s, "host", z->foreign_host,
                   "ignoring the host of the only server line, which is not this machine; the "
                   "line's two ports listen on 127.0.0.1. Correct it before you add servers");
    for (size_t i = 0; i < z->settings.count; i++) {
        if (!z->settings.of[i].used)
            text_print(&s->ignored, "%s%s", s->ignored.size > 0 ? ", " : "", z->settings.of[i].key);
    }
    if (*z->adjusted != '\0')
        serve_warn(
            s, "using", z->adjusted,
            "some values in zoo.cfg are invalid or beyond Synod's limits; using these instead");
}
