/* The flags of `synod serve`: etcd's names, so that scripts and units that start etcd start a
 * member. Those that tune something that a member of another make does not have are taken, and
 * reported as without effect. */
#include "cli/serve/values.h"
#include "consensus/engine.h"
#include "plan/plan.h"

#define TIMEOUT_NS_MIN (100 * MILLISECOND)
#define TIMEOUT_NS_MAX (INT32_MAX * MILLISECOND)

static const char *reads_choice(size_t i)
{
    static const char *const modes[] = {"local", "linearizable"};
    return i < COUNT_OF(modes) ? modes[i] : NULL;
}

static const char *audit_choice(size_t i)
{
    static const char *const modes[] = {"none", "admin", "all"};
    return i < COUNT_OF(modes) ? modes[i] : NULL;
}

static const char *cluster_state_choice(size_t i)
{
    static const char *const states[] = {"new", "existing"};
    return i < COUNT_OF(states) ? states[i] : NULL;
}

const struct option serve_flags[] = {
    {"name", OPTION_STRING, .group = "Member", .preset = "default", .hint = "NAME",
     .help = "this member's name, as in --initial-cluster"},
    {"config-file", OPTION_STRING, .hint = "FILE", .rules = OPTION_OVERRIDE,
     .help = "etcd's file of settings, in YAML; then no other flag or variable counts"},
    {"version", OPTION_BOOL, .env = "",
     .help = "print the version of etcd that is spoken, and synod's own"},
    {"data-dir", OPTION_STRING, .hint = "DIR",
     .help = "where it keeps its log and snapshots (default NAME.etcd); mode 0700"},
    {"data-dir-moved", OPTION_BOOL,
     .help = "vote from a copied data directory without confirmation by the other voters. For one "
             "start, and only if the copy is this member's latest state"},
    {"listen-client-urls", OPTION_LIST, .preset = "http://localhost:2379", .hint = "URL,...",
     .help = "addresses to take clients on"},
    {"listen-client-http-urls", OPTION_LIST, .hint = "URL,...",
     .help = "further addresses, for clients that speak JSON, health checks and metrics"},
    {"advertise-client-urls", OPTION_LIST, .preset = "http://localhost:2379", .hint = "URL,...",
     .help = "client addresses to tell others; required with --listen-client-urls"},
    {"listen-peer-urls", OPTION_LIST, .preset = "http://localhost:2380", .hint = "URL,...",
     .help = "addresses to take other members on"},
    {"listen-redis-urls", OPTION_LIST, .hint = "URL,...",
     .help = "further addresses for Redis's clients, as redis://127.0.0.1:6379 (rediss:// for "
             "TLS); they are served at the client addresses too"},
    {"listen-metrics-urls", OPTION_LIST, .hint = "URL,...",
     .help = "further addresses for health checks, metrics, and the dashboard without keys and "
             "actions"},
    {"host-whitelist", OPTION_LIST, .hint = "HOST,...",
     .help = "further host names under which the dashboard may show keys and act; other clients "
             "are not restricted"},
    {"snapshot-count", OPTION_NUMBER, .preset = "0", .maximum = INT64_MAX, .hint = "N",
     .rules = OPTION_CLAMP,
     .help = "take a snapshot after N slots, once the log has also grown by half of the last "
             "snapshot's size (0: 100000 slots)"},
    {"quota-backend-bytes", OPTION_NUMBER, .preset = "0", .hint = "BYTES", .rules = OPTION_UNITS,
     .help = "refuse writes when the store takes more (0: a quarter of the memory, 2 GiB at most; "
             "negative: 64 GiB)"},

    {"initial-cluster", OPTION_STRING,
     .group = "Bootstrap (ignored once the data directory exists)", .hint = "NAME=URL,...",
     .help = "the peer addresses of all members (default NAME=<initial-advertise-peer-urls>); an "
             "existing member still tries them when it cannot reach its cluster"},
    {"discovery-srv", OPTION_STRING, .hint = "DOMAIN",
     .help = "instead, read them from the SRV records _etcd-server._tcp.DOMAIN and "
             "_etcd-server-ssl._tcp.DOMAIN"},
    {"discovery-srv-name", OPTION_STRING, .hint = "NAME",
     .help = "for several clusters in a domain: _etcd-server-NAME._tcp.DOMAIN"},
    {"initial-advertise-peer-urls", OPTION_LIST, .preset = "http://localhost:2380",
     .hint = "URL,...", .help = "this member's peer addresses, as the others reach it"},
    {"initial-cluster-token", OPTION_STRING, .preset = "etcd-cluster", .hint = "TEXT",
     .help = "makes the ids of this cluster its own"},
    {"initial-cluster-state", OPTION_STRING, .preset = "new", .hint = "STATE",
     .choice = cluster_state_choice,
     .help = "whether --initial-cluster is to be made, or is there and has added this member "
             "(synod member add)"},
    {"initial-cluster-without", OPTION_LIST, .hint = "NAME,...",
     .help = "a cluster is made when all its members are there, and empty; these are not waited "
             "for. Only for members that never had data: what they had is lost"},
    {"force-new-cluster", OPTION_BOOL,
     .help = "the other members are lost for good: go on without them, as after synod recover. For "
             "one start"},
    {"initial-rank", OPTION_NUMBER, .preset = "1", .maximum = UINT8_MAX, .hint = "N",
     .help = "of the members that can lead one of the highest rank does; with 0 this one is a "
             "witness, which leads only if nobody else can. Later: synod member rank"},
    {"engine", OPTION_STRING, .preset = ENGINE_DEFAULT, .env = "SYNOD_ENGINE", .hint = "NAME",
     .choice = engine_choice, .help = "the consensus algorithm of a new cluster"},

    {"cert-file", OPTION_STRING, .group = "TLS towards clients", .hint = "FILE",
     .help = "the certificate that clients see at https:// addresses; read anew when it changes, "
             "as the other files are"},
    {"key-file", OPTION_STRING, .hint = "FILE", .help = "its key, without a passphrase"},
    {"client-cert-auth", OPTION_BOOL,
     .help = "require a client certificate from a trusted CA; its common name is the user"},
    {"trusted-ca-file", OPTION_STRING, .hint = "FILE",
     .help = "trusted CAs (default: the system's); requires client certificates, and implies "
             "--client-cert-auth unless that is false"},
    {"client-crl-file", OPTION_STRING, .hint = "FILE", .help = "certificates that were revoked"},
    {"client-cert-allowed-hostname", OPTION_LIST, .hint = "HOST,...",
     .help = "only certificates for one of these hosts"},
    {"client-cert-allowed-cn", OPTION_LIST, .hint = "NAME,...",
     .help = "only certificates with one of these common names"},
    {"auto-tls", OPTION_BOOL,
     .help = "without --cert-file: make a certificate that nobody can check"},

    {"peer-cert-file", OPTION_STRING, .group = "TLS towards members", .hint = "FILE",
     .help = "this member's certificate towards the others"},
    {"peer-key-file", OPTION_STRING, .hint = "FILE", .help = "its key, without a passphrase"},
    {"peer-client-cert-auth", OPTION_BOOL,
     .help = "who connects as a member must have a certificate of a trusted authority"},
    {"peer-trusted-ca-file", OPTION_STRING, .hint = "FILE",
     .help = "the authorities that are trusted (default: the system's); implies "
             "--peer-client-cert-auth"},
    {"peer-crl-file", OPTION_STRING, .hint = "FILE", .help = "certificates that were revoked"},
    {"peer-cert-allowed-cn", OPTION_LIST, .hint = "NAME,...",
     .help = "only certificates with one of these common names"},
    {"peer-cert-allowed-hostname", OPTION_LIST, .hint = "HOST,...",
     .help = "only certificates for one of these hosts"},
    {"peer-client-cert-file", OPTION_STRING, .hint = "FILE",
     .help = "another certificate for the connections that this member makes"},
    {"peer-client-key-file", OPTION_STRING, .hint = "FILE", .help = "its key"},
    {"peer-auto-tls", OPTION_BOOL,
     .help = "without --peer-cert-file: make a certificate that nobody can check"},

    {"tls-min-version", OPTION_STRING, .group = "TLS in general", .preset = "TLS1.2",
     .hint = "VERSION", .help = "TLS1.2 or TLS1.3"},
    {"tls-max-version", OPTION_STRING, .hint = "VERSION", .help = "the same (default: the newest)"},
    {"cipher-suites", OPTION_LIST, .hint = "NAME,...",
     .help = "only these, as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 (default: good ones)"},
    {"self-signed-cert-validity", OPTION_NUMBER, .preset = "1", .minimum = 1, .maximum = 100,
     .hint = "YEARS", .rules = OPTION_CLAMP,
     .help = "how long certificates last that a member makes"},

    {"heartbeat-interval", OPTION_NUMBER, .group = "Timing", .preset = "100", .minimum = 1,
     .maximum = 10000, .hint = "MS", .help = "milliseconds between heartbeats"},
    {"election-timeout", OPTION_NUMBER, .preset = "1000", .minimum = 5, .maximum = INT32_MAX,
     .hint = "MS",
     .help = "milliseconds of silence after which a leader is replaced; at least 5 heartbeats"},
    {"read-mode", OPTION_STRING, .preset = "quorum", .hint = "MODE", .choice = plan_read_mode,
     .help = "how this member makes sure that reads are not stale: quorum, the leader asks one for "
             "all reads of a moment; lease, it asks for --read-lease in advance, during which "
             "nobody else can lead; or local, the same, and as a follower this member reads by a "
             "share of that lease, while writes wait until it has heard of them"},
    {"read-lease", OPTION_DURATION, .preset = "100ms", .minimum = INT64_C(10000000),
     .maximum = INT64_C(50000000000), .hint = "DURATION",
     .help =
         "how long such a lease lasts, the same for all members: four round trips between them or "
         "more, and the election timeout at most; replacing a dead leader may take so much longer"},
    {"feature-gates", OPTION_LIST, .hint = "NAME=BOOL",
     .help = "etcd's feature gates. LeaseCheckpoint=true keeps the remaining time of leases across "
             "leader changes and restarts, and rules out a rollback to 0.2.0"},
    {"lease-checkpoint-interval", OPTION_DURATION, .preset = "1m", .minimum = INT64_C(100000000),
     .maximum = INT64_C(86400000000000), .hint = "DURATION",
     .help = "with LeaseCheckpoint, how often the remaining time of an idle lease is logged; "
             "required to turn checkpoints on in an existing cluster"},
    {"experimental-enable-lease-checkpoint", OPTION_BOOL, .help = NULL},
    {"experimental-enable-lease-checkpoint-persist", OPTION_BOOL, .help = NULL},
    {"max-staleness", OPTION_DURATION, .preset = "0s", .maximum = INT64_C(86400000000000),
     .hint = "DURATION",
     .help = "answer serializable reads only with what this member knows to be no older than that "
             "(0: however old it is); at least two round trips to the leader"},
    {"clock-uncertainty", OPTION_DURATION, .preset = "0s", .maximum = INT64_C(60000000000),
     .hint = "DURATION",
     .help = "how far this machine's clock may be from the true time, for the moments of revisions "
             "and --commit-wait (0: as the kernel estimates it; 250ms if nobody synchronises it)"},

    {"max-learners", OPTION_NUMBER, .group = "Limits", .alias = "experimental-max-learners",
     .preset = "1", .minimum = 1, .maximum = 16, .hint = "N", .rules = OPTION_CLAMP,
     .help =
         "members that only learn, at once (synod member add --learner); the same for all members"},
    {"max-txn-ops", OPTION_NUMBER, .preset = "128", .minimum = 1, .maximum = 100000, .hint = "N",
     .rules = OPTION_CLAMP, .help = "operations in a transaction"},
    {"enable-grpc-gateway", OPTION_BOOL, .preset = "true",
     .help = "serve the JSON gateway at /v3/"},
    {"max-request-bytes", OPTION_NUMBER, .preset = "1572864", .minimum = 1, .maximum = INT64_MAX,
     .hint = "BYTES", .rules = OPTION_CLAMP | OPTION_UNITS,
     .help = "size of a write; more than 32 MiB count as that"},
    {"max-concurrent-streams", OPTION_NUMBER, .preset = "65536", .minimum = 1,
     .maximum = UINT32_MAX, .hint = "N", .rules = OPTION_CLAMP,
     .help = "calls at once on a connection"},
    {"front-threads", OPTION_NUMBER, .preset = "0", .maximum = 64, .hint = "N",
     .help = "threads that carry clients' connections, besides the one that does all the rest; for "
             "machines with processors to spare"},
    {"watch-progress-notify-interval", OPTION_DURATION,
     .alias = "experimental-watch-progress-notify-interval", .preset = "10m",
     .minimum = INT64_C(100000000), .maximum = INT64_MAX, .hint = "DURATION", .rules = OPTION_CLAMP,
     .help = "between progress notices to idle watches"},

    {"auth-token", OPTION_STRING, .group = "Users", .preset = "simple", .hint = "TOKEN",
     .help = "what a client gets for its password: simple, a token that this cluster alone "
             "understands; or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m"},
    {"auth-token-ttl", OPTION_NUMBER, .preset = "300", .minimum = 1, .maximum = INT32_MAX,
     .hint = "SECONDS", .rules = OPTION_CLAMP,
     .help = "a simple token that is not used for so long has to be asked for again"},
    {"audit-log", OPTION_STRING, .preset = "none", .hint = "CHANGES", .choice = audit_choice,
     .help = "note in the log who has changed what: none; admin, all but keys and leases; or all"},
    {"bcrypt-cost", OPTION_NUMBER, .preset = "10", .minimum = 4, .maximum = 31, .hint = "N",
     .rules = OPTION_RESET, .help = "work that a new password's hash takes: one more doubles it"},

    {"auto-compaction-retention", OPTION_STRING, .group = "Compaction", .preset = "0",
     .hint = "N|DURATION",
     .help = "keep so much history (0: all): hours or a duration, or revisions, by mode"},
    {"auto-compaction-mode", OPTION_STRING, .preset = "periodic", .hint = "MODE",
     .help = "periodic or revision"},

    {"log-level", OPTION_STRING, .group = "Log", .preset = "info", .hint = "LEVEL",
     .help = "debug, info, warn or error"},
    {"log-format", OPTION_STRING, .preset = "json", .hint = "FORMAT", .help = "json or console"},
    {"log-outputs", OPTION_LIST, .hint = "OUTPUT,...",
     .help = "stderr (the default), stdout, systemd/journal, or files to append to; at most 8"},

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

const struct option serve_flags_unused[] = {
    {"wal-dir", OPTION_STRING, .help = NULL},
    {"snapshot-catchup-entries", OPTION_NUMBER, .rules = OPTION_CLAMP,
     .alias = "experimental-snapshot-catchup-entries"},
    {"max-snapshots", OPTION_NUMBER, .rules = OPTION_CLAMP},
    {"max-wals", OPTION_NUMBER, .rules = OPTION_CLAMP},
    {"backend-batch-interval", OPTION_DURATION, .help = NULL},
    {"backend-batch-limit", OPTION_NUMBER, .help = NULL},
    {"backend-bbolt-freelist-type", OPTION_STRING, .help = NULL},
    {"memory-mlock", OPTION_BOOL, .alias = "experimental-memory-mlock"},
    {"bootstrap-defrag-threshold-megabytes", OPTION_NUMBER, .rules = OPTION_CLAMP,
     .alias = "experimental-bootstrap-defrag-threshold-megabytes"},
    {"unsafe-no-fsync", OPTION_BOOL, .help = NULL},
    {"initial-election-tick-advance", OPTION_BOOL, .preset = "true"},
    {"pre-vote", OPTION_BOOL, .preset = "true"},
    {"strict-reconfig-check", OPTION_BOOL, .preset = "true"},
    {"grpc-keepalive-min-time", OPTION_DURATION, .preset = "5s"},
    {"grpc-keepalive-interval", OPTION_DURATION, .preset = "2h"},
    {"grpc-keepalive-timeout", OPTION_DURATION, .preset = "20s"},
    {"socket-reuse-port", OPTION_BOOL, .help = NULL},
    {"socket-reuse-address", OPTION_BOOL, .help = NULL},
    {"raft-read-timeout", OPTION_DURATION, .help = NULL},
    {"raft-write-timeout", OPTION_DURATION, .help = NULL},
    {"compaction-batch-limit", OPTION_NUMBER, .alias = "experimental-compaction-batch-limit"},
    {"compaction-sleep-interval", OPTION_DURATION,
     .alias = "experimental-compaction-sleep-interval"},
    {"cors", OPTION_STRING, .help = NULL},
    {"client-cert-file", OPTION_STRING, .help = NULL}, /* of etcd's gateway, towards itself */
    {"client-key-file", OPTION_STRING, .help = NULL},
    {"peer-skip-client-san-verification", OPTION_BOOL,
     .alias = "experimental-peer-skip-client-san-verification"},
    {"logger", OPTION_STRING, .help = NULL},
    {"log-package-levels", OPTION_STRING, .help = NULL},
    {"enable-log-rotation", OPTION_BOOL, .help = NULL},
    {"log-rotation-config-json", OPTION_STRING, .help = NULL},
    {"enable-pprof", OPTION_BOOL, .help = NULL},
    {"metrics", OPTION_STRING, .help = NULL},
    {"warning-apply-duration", OPTION_DURATION, .alias = "experimental-warning-apply-duration"},
    {"warning-unary-request-duration", OPTION_DURATION,
     .alias = "experimental-warning-unary-request-duration"},
    {"enable-v2", OPTION_BOOL, .rules = OPTION_ANY},
    {"v2-deprecation", OPTION_STRING, .help = NULL},
    {"experimental-initial-corrupt-check", OPTION_BOOL, .rules = OPTION_ANY},
    {"corrupt-check-time", OPTION_DURATION, .alias = "experimental-corrupt-check-time"},
    {"compact-hash-check-time", OPTION_DURATION, .alias = "experimental-compact-hash-check-time"},
    {"downgrade-check-time", OPTION_DURATION, .alias = "experimental-downgrade-check-time"},
    {"debug", OPTION_BOOL, .rules = OPTION_ANY},
    {"experimental-compact-hash-check-enabled", OPTION_BOOL, .rules = OPTION_ANY},
    {"experimental-txn-mode-write-with-shared-buffer", OPTION_BOOL, .rules = OPTION_ANY},
    {"experimental-stop-grpc-service-on-defrag", OPTION_BOOL, .rules = OPTION_ANY},
    {"enable-distributed-tracing", OPTION_BOOL, .alias = "experimental-enable-distributed-tracing"},
    {"distributed-tracing-address", OPTION_STRING,
     .alias = "experimental-distributed-tracing-address"},
    {"distributed-tracing-service-name", OPTION_STRING,
     .alias = "experimental-distributed-tracing-service-name"},
    {"distributed-tracing-instance-id", OPTION_STRING,
     .alias = "experimental-distributed-tracing-instance-id"},
    {"distributed-tracing-sampling-rate", OPTION_NUMBER,
     .alias = "experimental-distributed-tracing-sampling-rate"},
    /* Removed in etcd 3.6. --proxy is refused unless it is off (config.c). */
    {"proxy", OPTION_STRING, .preset = "off"},
    {"proxy-failure-wait", OPTION_STRING, .help = NULL},
    {"proxy-refresh-interval", OPTION_STRING, .help = NULL},
    {"proxy-dial-timeout", OPTION_STRING, .help = NULL},
    {"proxy-write-timeout", OPTION_STRING, .help = NULL},
    {"proxy-read-timeout", OPTION_STRING, .help = NULL},
    {"experimental-enable-v2v3", OPTION_STRING, .help = NULL},
    {"experimental-backend-bbolt-freelist-type", OPTION_STRING, .help = NULL},
    {"log-output", OPTION_STRING, .help = NULL},
    /* etcd accepts and ignores these too. */
    {"cluster-active-size", OPTION_BOOL, .rules = OPTION_ANY},
    {"cluster-remove-delay", OPTION_BOOL, .rules = OPTION_ANY},
    {"cluster-sync-interval", OPTION_BOOL, .rules = OPTION_ANY},
    {"config", OPTION_BOOL, .rules = OPTION_ANY},
    {"force", OPTION_BOOL, .rules = OPTION_ANY},
    {"max-result-buffer", OPTION_BOOL, .rules = OPTION_ANY},
    {"max-retry-attempts", OPTION_BOOL, .rules = OPTION_ANY},
    {"peer-heartbeat-interval", OPTION_BOOL, .rules = OPTION_ANY},
    {"peer-election-timeout", OPTION_BOOL, .rules = OPTION_ANY},
    {"retry-interval", OPTION_BOOL, .rules = OPTION_ANY},
    {"snapshot", OPTION_BOOL, .rules = OPTION_ANY},
    {"v", OPTION_BOOL, .rules = OPTION_ANY},
    {"vv", OPTION_BOOL, .rules = OPTION_ANY},
    {"test.coverprofile", OPTION_BOOL, .rules = OPTION_ANY},
    {"test.outputdir", OPTION_BOOL, .rules = OPTION_ANY},
    /* A new member refuses the first three (discovery.c). */
    {"discovery", OPTION_STRING, .help = NULL},
    {"discovery-endpoints", OPTION_LIST, .help = NULL},
    {"discovery-token", OPTION_STRING, .help = NULL},
    {"discovery-fallback", OPTION_STRING, .help = NULL},
    {"discovery-proxy", OPTION_STRING, .help = NULL},
    {"discovery-cert", OPTION_STRING, .help = NULL},
    {"discovery-key", OPTION_STRING, .help = NULL},
    {"discovery-cacert", OPTION_STRING, .help = NULL},
    {"discovery-user", OPTION_STRING, .help = NULL},
    {"discovery-password", OPTION_STRING, .help = NULL},
    {"discovery-dial-timeout", OPTION_DURATION, .help = NULL},
    {"discovery-request-timeout", OPTION_DURATION, .help = NULL},
    {"discovery-keepalive-time", OPTION_DURATION, .help = NULL},
    {"discovery-keepalive-timeout", OPTION_DURATION, .help = NULL},
    {"discovery-insecure-transport", OPTION_BOOL, .help = NULL},
    {"discovery-insecure-skip-tls-verify", OPTION_BOOL, .help = NULL},
    {.name = NULL},
};

bool flag_is(const struct serve *s, const char *flag, const char *value)
{
    return strcmp(options_text(s->options, flag), value) == 0;
}

void serve_warn_unused(struct serve *s)
{
    char name[256];
    serve_values_warn(s);
    if (s->ignored.size > 0)
        serve_warn(s, "settings", s->ignored.data,
                   strstr(s->ignored.data, "--") != NULL
                       ? "these settings have no effect on synod (beside --config-file no flag has)"
                       : "these settings have no effect on synod");
    for (const struct option *flag = serve_flags_unused; flag->name != NULL; flag++) {
        const char *usual =
            flag->preset != NULL ? flag->preset : ""; /* what a member does anyway */
        bool same = flag->kind == OPTION_BOOL
                        ? options_bool(s->options, flag->name) == (strcmp(usual, "true") == 0)
                        : flag_is(s, flag->name, usual);
        if (options_given(s->options, flag->name) && !same)
            serve_warn(s, "flag", flag->name, "this flag has no effect on synod");
    }
    for (size_t cursor = 0; options_env_unknown(s->options->spec, &cursor, name, sizeof name);)
        serve_warn(s, "environment-variable", name, "unrecognized environment variable");
}
