/* What the flags of `synod serve` say about ZooKeeper's clients. */
#include "cli/serve/serve.h"

#include "front/zookeeper/front.h"
#include "net/net.h"

#define TIMEOUT_NS_MIN (100 * MILLISECOND)
#define TIMEOUT_NS_MAX (INT32_MAX * MILLISECOND)
#define DIGEST_HASH_SIZE 28u

static const char *reads_choice(size_t i)
{
    static const char *const modes[] = {"local", "linearizable"};
    return i < sizeof modes / sizeof modes[0] ? modes[i] : NULL;
}

const struct option serve_flags_zookeeper[] = {
    {"listen-zookeeper-urls", OPTION_LIST, .group = "ZooKeeper's clients", .hint = "URL,...",
     .help = "addresses to take them on, as zk://127.0.0.1:2181 (zks:// for TLS)"},
    {"zoo-cfg", OPTION_STRING, .hint = "FILE",
     .help = "ZooKeeper's zoo.cfg: it and myid stand for the flags that are not given"},
    {"listen-zookeeper-admin-urls", OPTION_LIST, .hint = "URL,...",
     .help =
         "addresses for the admin server's /commands, which show sessions and paths to anybody"},
    {"zookeeper-words", OPTION_LIST, .hint = "WORD,...",
     .help = "four-letter words to answer beside srvr, as ruok,mntr; * for all"},
    {"advertise-zookeeper-address", OPTION_STRING, .hint = "HOST:PORT",
     .help = "this member's address in /zookeeper/config, which Curator follows; give it to all "
             "members or to none"},
    {"zookeeper-id", OPTION_NUMBER, .preset = "-1", .minimum = -1, .maximum = INT64_MAX,
     .hint = "N", .help = "its number there, as in ZooKeeper's myid (-1: the cluster chooses)"},
    {"zookeeper-reads", OPTION_STRING, .preset = "local", .choice = reads_choice, .hint = "MODE",
     .help = "whether reads may lag behind other clients' writes, as in ZooKeeper, or never do"},
    {"zookeeper-min-session-timeout", OPTION_DURATION, .preset = "4s", .minimum = TIMEOUT_NS_MIN,
     .maximum = TIMEOUT_NS_MAX, .help = "a session that asks for less gets this"},
    {"zookeeper-max-session-timeout", OPTION_DURATION, .preset = "40s", .minimum = TIMEOUT_NS_MIN,
     .maximum = TIMEOUT_NS_MAX, .help = "a session that asks for more gets this"},
    {"zookeeper-max-packet-bytes", OPTION_NUMBER, .preset = "1048575", .minimum = 1024,
     .maximum = ZOOKEEPER_PACKET_BYTES_MAX, .hint = "BYTES",
     .help = "size of a request, as jute.maxbuffer"},
    {"zookeeper-max-client-connections", OPTION_NUMBER, .preset = "0", .maximum = INT32_MAX,
     .hint = "N", .help = "connections from one address (0: any number)"},
    {"zookeeper-super-digest", OPTION_STRING, .hint = "USER:HASH",
     .help = "a digest identity that no ACL keeps out"},
    {"zookeeper-super-x509", OPTION_STRING, .hint = "SUBJECT",
     .help = "the same for a client certificate, as CN=admin,O=example"},
    {"zookeeper-read-only", OPTION_BOOL,
     .help = "without a quorum, serve reads to clients that allow it"},
    {"zookeeper-reconfig", OPTION_BOOL,
     .help = "let those who may write /zookeeper/config add and remove members"},
    {"zookeeper-enforce-quota", OPTION_BOOL,
     .help =
         "refuse writes beyond a hard limit in /zookeeper/quota, and log those beyond a soft one"},
    {.name = NULL},
};

static const char *problem_of(const struct options *o, const struct zookeeper_config *config)
{
    const char *hash = strchr(options_string(o, "zookeeper-super-digest"), ':');
    struct net_address address;
    char url[2 * NET_HOST_MAX];
    struct text text = text_of(url, sizeof url);
    text_add(&text, "http://");
    text_bytes(&text, config->advertised);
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

bool serve_zookeeper_open(const struct options *o, struct mem *mem,
                          struct front_protocol **ret_protocol, struct text *error)
{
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
    };
    const char *problem = problem_of(o, &config);
    size_t listeners;
    (void)options_list(o, "listen-zookeeper-urls", &listeners);
    config.words = options_list(o, "zookeeper-words", &config.words_count);
    if (listeners == 0 && options_given(o, "listen-zookeeper-admin-urls"))
        problem = "--listen-zookeeper-admin-urls needs --listen-zookeeper-urls";
    if (problem != NULL)
        text_add(error, problem);
    *ret_protocol = problem == NULL && listeners > 0 ? zookeeper_front_new(mem, &config) : NULL;
    return problem == NULL;
}

static bool is_loopback(const struct net_address *address)
{
    struct sockaddr_storage found;
    char host[NET_HOST_MAX];
    return net_address_numeric(address, &found) &&
           uv_ip_name((struct sockaddr *)&found, host, sizeof host) == 0 &&
           (strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0);
}

const char *serve_exposed_url(const struct options *o)
{
    size_t count;
    const char *const *urls = options_list(o, "listen-client-urls", &count);
    bool asks =
        options_bool(o, "client-cert-auth") || *options_string(o, "trusted-ca-file") != '\0';
    for (size_t i = 0; i < count; i++) {
        struct net_address address;
        if (net_address_parse(urls[i], &address) == NULL && !address.local &&
            !is_loopback(&address) && !(address.tls && asks))
            return urls[i];
    }
    return NULL;
}
