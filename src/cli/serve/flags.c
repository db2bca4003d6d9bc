/* The flags of `synod serve`. They have etcd's names, so scripts and units written for etcd start a
 * member. Flags that tune something that only etcd has are accepted, and logged as having no
 * effect. */
#include "cli/serve/values.h"
#include "cli/variables.h"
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
    static const char *const states[] = {"new", "existing", "join"};
    return i < COUNT_OF(states) ? states[i] : NULL;
}

const struct option serve_flags[] = {
    {"name", OPTION_STRING, .group = "Member", .preset = "default", .hint = "NAME",
     .help = "this member's name, as in --initial-cluster"},
    {"config-file", OPTION_STRING, .hint = "FILE", .rules = OPTION_OVERRIDE,
     .help = "etcd's YAML configuration file; all other flags and variables are then ignored"},
    {"version", OPTION_BOOL, .env = "", .help = "print the etcd API version and Synod's version"},
    {"data-dir", OPTION_STRING, .hint = "DIR",
     .help = "directory for the log and snapshots (default NAME.etcd); created with mode 0700 if "
             "it is missing"},
    {"data-dir-moved", OPTION_BOOL,
     .help = "the data directory was moved: vote without confirmation by the other voters, and "
             "keep a single member's revisions. Use it for one start, and only if the directory is "
             "this member's latest state"},
    {"listen-client-urls", OPTION_LIST, .preset = "http://localhost:2379", .hint = "URL,...",
     .help = "URLs to listen on for clients; the host 0.0.0.0 means all IPv4 and IPv6 addresses, "
             "and port 0 a free port, which is logged"},
    {"listen-client-http-urls", OPTION_LIST, .hint = "URL,...",
     .help = "additional URLs for the JSON gateway, health checks and metrics"},
    {"advertise-client-urls", OPTION_LIST, .preset = "http://localhost:2379", .hint = "URL,...",
     .help = "client URLs to advertise to the cluster and to clients; required with "
             "--listen-client-urls"},
    {"listen-peer-urls", OPTION_LIST, .preset = "http://localhost:2380", .hint = "URL,...",
     .help = "URLs to listen on for peers"},
    {"listen-redis-urls", OPTION_LIST, .hint = "URL,...",
     .help = "additional URLs for Redis clients, such as redis://127.0.0.1:6379 (rediss:// for "
             "TLS); --listen-client-urls accepts Redis clients too"},
    {"listen-metrics-urls", OPTION_LIST, .hint = "URL,...",
     .help = "additional URLs for health checks, metrics, and a dashboard that shows no keys and "
             "has no actions"},
    {"host-whitelist", OPTION_LIST, .hint = "HOST,...",
     .help =
         "additional host names under which a browser may use the dashboard, /metrics, Consul's "
         "API and ZooKeeper's admin server; other clients are not restricted"},
    {"snapshot-count", OPTION_NUMBER, .preset = "0", .maximum = INT64_MAX, .hint = "N",
     .rules = OPTION_CLAMP,
     .help = "take a snapshot after N log entries, once the log has also grown by half of the last "
             "snapshot's size (0: 100000 entries)"},
    {"quota-backend-bytes", OPTION_NUMBER, .preset = "0", .hint = "BYTES", .rules = OPTION_UNITS,
     .help = "reject writes when the store, after compression, exceeds this size (0: a quarter of "
             "the memory, at most "
             "2 GiB; negative: 64 GiB)"},
    {"value-compression", OPTION_STRING, .preset = "auto", .hint = "MODE",
     .choice = compression_mode_name,
     .help = "how this member compresses values of 1 KiB to 4 MiB and their history. "
             "auto and lz4: with LZ4. on: with Zstandard, which is slower and needs less memory. "
             "off: not at all"},
    {"settings-stamp", OPTION_STRING, .hint = "TEXT",
     .help = "set by synod init and the Helm chart: identifies the settings, so that synod apply "
             "notices an outdated member. Unless it begins with helm-, the status advises "
             "synod init and synod apply"},
    {"expect-archiver", OPTION_BOOL,
     .help = "warn if no archiver has reported 80 s after the cluster began to serve"},

    {"initial-cluster", OPTION_STRING, .group = "Bootstrap", .hint = "NAME=URL,...",
     .help = "peer URLs of all initial members (default NAME=<initial-advertise-peer-urls>). An "
             "existing member uses them only to find its cluster when it cannot reach it"},
    {"discovery-srv", OPTION_STRING, .hint = "DOMAIN",
     .help = "for a new member, read the initial cluster from the SRV records "
             "_etcd-server._tcp.DOMAIN and _etcd-server-ssl._tcp.DOMAIN"},
    {"discovery-srv-name", OPTION_STRING, .hint = "NAME",
     .help = "use _etcd-server-NAME._tcp.DOMAIN, for several clusters in one domain"},
    {"initial-advertise-peer-urls", OPTION_LIST, .preset = "http://localhost:2380",
     .hint = "URL,...", .help = "peer URLs at which the other members reach this one"},
    {"initial-cluster-token", OPTION_STRING, .preset = "etcd-cluster", .hint = "TEXT",
     .help = "distinguishes a new cluster from others with the same peer URLs; the member and "
             "cluster IDs are derived from it"},
    {"initial-cluster-state", OPTION_STRING, .preset = "new", .hint = "STATE",
     .choice = cluster_state_choice,
     .help = "what an empty member does. new: it bootstraps a cluster. existing: it joins one "
             "after synod member add. join: it waits until it is added, or until synod apply "
             "--bootstrap asks for a new cluster; it also keeps running after a removal"},
    {"initial-cluster-without", OPTION_LIST, .hint = "NAME,...",
     .help = "initial members that bootstrap does not wait for (by default it waits for all). Name "
             "only members that never had data: any data that they had is lost"},
    {"force-new-cluster", OPTION_BOOL,
     .help = "disaster recovery: permanently remove all other members, as synod recover does. Use "
             "it for one start"},
    {"initial-rank", OPTION_NUMBER, .preset = "1", .maximum = UINT8_MAX, .hint = "N",
     .help = "a new member's leadership priority: the available member with the highest rank "
             "leads. 0 makes it a witness, which leads only if no other member can. Change it "
             "later with synod member rank"},
    {"engine", OPTION_STRING, .preset = ENGINE_DEFAULT, .env = "SYNOD_ENGINE", .hint = "NAME",
     .choice = engine_choice, .help = "consensus algorithm of a new cluster"},

    {"cert-file", OPTION_STRING, .group = "Client TLS", .hint = "FILE",
     .help = "server certificate for https:// client URLs; all TLS files are reloaded when they "
             "change"},
    {"key-file", OPTION_STRING, .hint = "FILE",
     .help = "private key of that certificate, without a passphrase"},
    {"client-cert-auth", OPTION_BOOL,
     .help = "require a client certificate from a trusted CA; its common name is the user"},
    {"trusted-ca-file", OPTION_STRING, .hint = "FILE",
     .help = "CAs that sign client certificates (default: the system's). With this flag, every "
             "client needs a certificate. Its common name is the user, unless you set "
             "--client-cert-auth=false"},
    {"client-crl-file", OPTION_STRING, .hint = "FILE", .help = "certificate revocation list (CRL)"},
    {"client-cert-allowed-hostname", OPTION_LIST, .hint = "HOST,...",
     .help = "accept only certificates that are valid for one of these host names"},
    {"client-cert-allowed-cn", OPTION_LIST, .hint = "NAME,...",
     .help = "accept only certificates with one of these common names"},
    {"auto-tls", OPTION_BOOL,
     .help =
         "generate a self-signed certificate if --cert-file is not set; clients cannot verify it"},

    {"peer-cert-file", OPTION_STRING, .group = "Peer TLS", .hint = "FILE",
     .help = "certificate for peer connections"},
    {"peer-key-file", OPTION_STRING, .hint = "FILE",
     .help = "private key of that certificate, without a passphrase"},
    {"peer-client-cert-auth", OPTION_BOOL,
     .help = "require peers to present a certificate from a trusted CA"},
    {"peer-trusted-ca-file", OPTION_STRING, .hint = "FILE",
     .help = "trusted CAs for peers (default: the system's); implies --peer-client-cert-auth"},
    {"peer-crl-file", OPTION_STRING, .hint = "FILE", .help = "certificate revocation list (CRL)"},
    {"peer-cert-allowed-cn", OPTION_LIST, .hint = "NAME,...",
     .help = "accept only certificates with one of these common names"},
    {"peer-cert-allowed-hostname", OPTION_LIST, .hint = "HOST,...",
     .help = "accept only certificates that are valid for one of these host names"},
    {"peer-client-cert-file", OPTION_STRING, .hint = "FILE",
     .help = "separate certificate for outgoing peer connections"},
    {"peer-client-key-file", OPTION_STRING, .hint = "FILE",
     .help = "private key of that certificate"},
    {"peer-auto-tls", OPTION_BOOL,
     .help = "generate a self-signed certificate if --peer-cert-file is not set; peers are then "
             "not authenticated"},

    {"tls-min-version", OPTION_STRING, .group = "TLS versions and ciphers", .preset = "TLS1.2",
     .hint = "VERSION", .help = "minimum TLS version: TLS1.2 or TLS1.3"},
    {"tls-max-version", OPTION_STRING, .hint = "VERSION",
     .help = "maximum TLS version: TLS1.2 or TLS1.3 (default: the newest)"},
    {"cipher-suites", OPTION_LIST, .hint = "NAME,...",
     .help = "allowed cipher suites, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 (default: a "
             "secure set)"},
    {"self-signed-cert-validity", OPTION_NUMBER, .preset = "1", .minimum = 1, .maximum = 100,
     .hint = "YEARS", .rules = OPTION_CLAMP,
     .help = "validity of the certificates that --auto-tls and --peer-auto-tls generate"},

    {"heartbeat-interval", OPTION_NUMBER, .group = "Timing", .preset = "100", .minimum = 1,
     .maximum = 10000, .hint = "MS", .help = "milliseconds between heartbeats"},
    {"election-timeout", OPTION_NUMBER, .preset = "1000", .minimum = 5, .maximum = INT32_MAX,
     .hint = "MS",
     .help = "milliseconds without a heartbeat before a new leader is elected; at least 5 times "
             "--heartbeat-interval. If not set, it adapts to measured delays, from 220 to 1000, or "
             "to five round trips if that is longer"},
    {"read-mode", OPTION_STRING, .preset = "quorum", .hint = "MODE", .choice = plan_read_mode,
     .help = "how this member keeps reads linearizable. quorum: the leader confirms each batch of "
             "reads with a quorum. lease: the leader holds a lease (--read-lease), during which no "
             "other member can lead. local: as lease, and this member also reads locally as a "
             "follower, so every write waits for it"},
    {"local-read-prefix", OPTION_LIST, .hint = "PREFIX,...",
     .help =
         "read the keys under these prefixes locally. Puts and deletions of other keys do not wait "
         "for this member. "
         "Can be repeated: at most 16 prefixes of up to 128 bytes. Needs clock drift below 1%. The "
         "revision in the header of such a read can be below that of a completed write to other "
         "keys. So these keys must not be used by Kubernetes, or by a client that reads other keys "
         "at that revision, as etcd's STM does"},
    {"read-lease", OPTION_DURATION, .preset = "100ms", .minimum = INT64_C(10000000),
     .maximum = INT64_C(50000000000), .hint = "DURATION",
     .help = "duration of a read lease; failover can take this much longer. If not set, it is four "
             "round trips between members, from 100 ms to 3 s. Otherwise use the same on all "
             "members, and at most --election-timeout"},
    {"feature-gates", OPTION_LIST, .hint = "NAME=BOOL",
     .help = "etcd's feature gates. LeaseCheckpoint=true keeps the remaining time of leases across "
             "leader changes and restarts"},
    {"lease-checkpoint-interval", OPTION_DURATION, .preset = "1m", .minimum = INT64_C(100000000),
     .maximum = INT64_C(86400000000000), .hint = "DURATION",
     .help = "with LeaseCheckpoint, how often the remaining time of an idle lease is logged, from "
             "100ms to 24h"},
    {"experimental-enable-lease-checkpoint", OPTION_BOOL, .help = NULL},
    {"experimental-enable-lease-checkpoint-persist", OPTION_BOOL, .help = NULL},
    {"max-staleness", OPTION_DURATION, .preset = "0s", .maximum = INT64_C(86400000000000),
     .hint = "DURATION",
     .help = "serve serializable reads only from state known to be at most this old (0: no limit); "
             "choose more than twice the time of a linearizable read"},
    {"clock-uncertainty", OPTION_DURATION, .preset = "0s", .maximum = INT64_C(60000000000),
     .hint = "DURATION",
     .help = "maximum error of this machine's clock, for commit timestamps and --commit-wait (0: "
             "the kernel's estimate, or 250ms if the clock is not synchronized)"},

    {"max-learners", OPTION_NUMBER, .group = "Limits", .alias = "experimental-max-learners",
     .preset = "1", .minimum = 1, .maximum = 16, .hint = "N", .rules = OPTION_CLAMP,
     .help =
         "maximum number of learners (synod member add --learner); use the same on all members"},
    {"max-txn-ops", OPTION_NUMBER, .preset = "128", .minimum = 1, .maximum = 100000, .hint = "N",
     .rules = OPTION_CLAMP, .help = "maximum number of operations in a transaction"},
    {"enable-grpc-gateway", OPTION_BOOL, .preset = "true",
     .help = "serve the JSON gateway at /v3/"},
    {"fair-admission", OPTION_BOOL, .preset = "true",
     .help = "under overload, share the write capacity equally among users or hosts"},
    {"max-request-bytes", OPTION_NUMBER, .preset = "1572864", .minimum = 1, .maximum = INT64_MAX,
     .hint = "BYTES", .rules = OPTION_CLAMP | OPTION_UNITS,
     .help = "maximum size of a write request; larger values than 32 MiB are reduced to 32 MiB"},
    {"max-concurrent-streams", OPTION_NUMBER, .preset = "65536", .minimum = 1,
     .maximum = UINT32_MAX, .hint = "N", .rules = OPTION_CLAMP,
     .help = "maximum number of concurrent requests on one client connection"},
    {"grpc-keepalive-interval", OPTION_DURATION, .preset = "2h",
     .help = "ping a gRPC client that has been silent for this long (at least 1s)"},
    {"grpc-keepalive-timeout", OPTION_DURATION, .preset = "20s",
     .help = "close the connection of a gRPC client that does not answer a ping within this time; "
             "if either keepalive flag is 0, both take their defaults"},
    {"front-threads", OPTION_NUMBER, .maximum = 64, .hint = "N",
     .help = "additional threads for client connections (0: the main thread handles them); by "
             "default none below 4 CPUs, and otherwise half of the CPUs, at most 4"},
    {"watch-progress-notify-interval", OPTION_DURATION,
     .alias = "experimental-watch-progress-notify-interval", .preset = "10m",
     .minimum = INT64_C(100000000), .maximum = INT64_MAX, .hint = "DURATION", .rules = OPTION_CLAMP,
     .help = "interval of progress notifications to idle watches"},

    {"auth-token", OPTION_STRING, .group = "Authentication", .preset = "simple", .hint = "TOKEN",
     .help = "token type: simple (valid only in this cluster), or "
             "jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m"},
    {"auth-token-ttl", OPTION_NUMBER, .preset = "300", .minimum = 1, .maximum = INT32_MAX,
     .hint = "SECONDS", .rules = OPTION_CLAMP,
     .help = "a simple token expires after this many seconds without use"},
    {"root-password-hash-file", OPTION_STRING, .hint = "FILE",
     .help = "bcrypt hash of root's first password. Until authentication is first enabled, serve "
             "only etcd's gRPC API, and only to root with that password"},
    {"audit-log", OPTION_STRING, .preset = "none", .hint = "CHANGES", .choice = audit_choice,
     .help = "log changes and the users who made them. admin covers logins and administrative "
             "requests, but not data writes"},
    {"bcrypt-cost", OPTION_NUMBER, .preset = "10", .minimum = 4, .maximum = 31, .hint = "N",
     .rules = OPTION_RESET,
     .help = "bcrypt cost of new password hashes; each increment doubles the work"},
    {"password-cache-ttl", OPTION_DURATION, .preset = "5m", .maximum = INT64_C(3600000000000),
     .hint = "DURATION",
     .help = "accept a repeated login without bcrypt for this long, up to 1h (0: check every "
             "login with bcrypt)"},

    {"auto-compaction-retention", OPTION_STRING, .group = "Compaction", .preset = "0",
     .hint = "N|DURATION",
     .help = "history that automatic compaction keeps (0: all): hours or a duration in periodic "
             "mode, a number of revisions in revision mode"},
    {"auto-compaction-mode", OPTION_STRING, .preset = "periodic", .hint = "MODE",
     .help = "periodic or revision"},

    {"log-level", OPTION_STRING, .group = "Logging", .preset = "info", .hint = "LEVEL",
     .help = "debug, info, warn or error"},
    {"log-format", OPTION_STRING, .preset = "json", .hint = "FORMAT", .help = "json or console"},
    {"log-outputs", OPTION_LIST, .hint = "OUTPUT,...",
     .help = "stderr (the default), stdout, systemd/journal, or files to append to; at most 8"},

    {"listen-consul-urls", OPTION_LIST, .group = "Consul clients", .hint = "URL,...",
     .help = "URLs for Consul's HTTP API, such as http://127.0.0.1:8500 (https:// for TLS)"},
    {"listen-consul-dns", OPTION_LIST, .hint = "HOST:PORT,...",
     .help = "addresses for DNS queries about services and nodes, over UDP and TCP, such as "
             "127.0.0.1:8600"},
    {"advertise-consul-address", OPTION_STRING, .hint = "HOST",
     .help = "this machine's address in the catalog, also for clients that connect through the "
             "loopback interface (default: the host of --listen-consul-urls, or of the peer URL)"},
    {"consul-datacenter", OPTION_STRING, .preset = "dc1", .hint = "NAME",
     .help = "name of the datacenter; use the same on all members"},
    {"consul-domain", OPTION_STRING, .preset = "consul", .hint = "DOMAIN",
     .help = "domain of DNS names for services and nodes"},
    {"consul-check-networks", OPTION_LIST, .hint = "CIDR,...",
     .help = "networks that health checks may connect to, besides the address that "
             "registered them; use the same on all members"},
    {"consul-default-user", OPTION_STRING, .hint = "USER",
     .help = "while authentication is enabled, the user for DNS and for requests without a token "
             "(default: they are denied)"},
    {"consul-session-ttl-min", OPTION_DURATION, .preset = "10s", .minimum = INT64_C(1000000),
     .maximum = INT64_C(86400000000000), .hint = "DURATION",
     .help = "shortest TTL that a session may request"},
    {"consul-remove-failed-agents-after", OPTION_DURATION, .preset = "0s",
     .maximum = INT64_C(31536000000000000), .hint = "DURATION",
     .help = "remove the node of a synod agent that has been failed for this long, such as 72h; "
             "0s never does"},
    {"consul-max-value-bytes", OPTION_NUMBER, .preset = "524288", .minimum = 1, .maximum = 3145728,
     .hint = "BYTES", .rules = OPTION_UNITS,
     .help =
         "maximum size of a value or a transaction, up to 3 MiB; --max-request-bytes applies too"},

    {"listen-zookeeper-urls", OPTION_LIST, .group = "ZooKeeper clients", .hint = "URL,...",
     .help =
         "URLs to listen on for ZooKeeper clients, such as zk://127.0.0.1:2181 (zks:// for TLS)"},
    {"zoo-cfg", OPTION_STRING, .hint = "FILE",
     .help = "read ZooKeeper's zoo.cfg and myid; flags take precedence over them"},
    {"listen-zookeeper-admin-urls", OPTION_LIST, .hint = "URL,...",
     .help = "URLs for the admin server's /commands, which show sessions and paths without "
             "authentication"},
    {"zookeeper-words", OPTION_LIST, .hint = "WORD,...",
     .help = "four-letter words to allow in addition to srvr, such as ruok,mntr; * allows all"},
    {"advertise-zookeeper-address", OPTION_STRING, .hint = "HOST:PORT",
     .help = "this member's address in /zookeeper/config, which Curator follows; set it on all "
             "members or on none"},
    {"zookeeper-id", OPTION_NUMBER, .preset = "-1", .minimum = -1, .maximum = INT64_MAX,
     .hint = "N",
     .help =
         "this member's server ID in /zookeeper/config, as in myid (-1: the cluster chooses one)"},
    {"zookeeper-reads", OPTION_STRING, .preset = "local", .choice = reads_choice, .hint = "MODE",
     .help = "local reads may lag behind other clients' writes, as in ZooKeeper; linearizable "
             "reads never do"},
    {"zookeeper-min-session-timeout", OPTION_DURATION, .preset = "4s", .minimum = TIMEOUT_NS_MIN,
     .maximum = TIMEOUT_NS_MAX,
     .help = "minimum session timeout; a client that requests less gets this value"},
    {"zookeeper-max-session-timeout", OPTION_DURATION, .preset = "40s", .minimum = TIMEOUT_NS_MIN,
     .maximum = TIMEOUT_NS_MAX,
     .help = "maximum session timeout; a client that requests more gets this value"},
    {"zookeeper-max-packet-bytes", OPTION_NUMBER, .preset = "1048575", .minimum = 1024,
     .maximum = ZOOKEEPER_PACKET_BYTES_MAX, .hint = "BYTES", .rules = OPTION_UNITS,
     .help = "maximum size of a request, like jute.maxbuffer"},
    {"zookeeper-max-client-connections", OPTION_NUMBER, .preset = "0", .maximum = INT32_MAX,
     .hint = "N", .help = "maximum number of connections from one IP address (0: no limit)"},
    {"zookeeper-super-digest", OPTION_STRING, .hint = "USER:HASH",
     .help = "digest identity of a super user, which bypasses all ACLs"},
    {"zookeeper-super-x509", OPTION_STRING, .hint = "SUBJECT",
     .help = "certificate subject of a super user, such as CN=admin,O=example"},
    {"expose-protected-znodes", OPTION_BOOL,
     .help = "without authentication, give snapshots and archives that contain protected znodes "
             "to every client of the client URLs; set it only if you have secured those ports"},
    {"zookeeper-read-only", OPTION_BOOL,
     .help = "without a quorum, serve reads to clients that allow it"},
    {"zookeeper-reconfig", OPTION_BOOL,
     .help = "allow clients with write permission on /zookeeper/config to add and remove members"},
    {"zookeeper-enforce-quota", OPTION_BOOL,
     .help = "reject writes that exceed a hard limit in /zookeeper/quota, and log those that "
             "exceed a soft limit"},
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
    {"socket-reuse-port", OPTION_BOOL, .help = NULL},
    {"socket-reuse-address", OPTION_BOOL, .help = NULL},
    {"raft-read-timeout", OPTION_DURATION, .help = NULL},
    {"raft-write-timeout", OPTION_DURATION, .help = NULL},
    {"compaction-batch-limit", OPTION_NUMBER, .alias = "experimental-compaction-batch-limit"},
    {"compaction-sleep-interval", OPTION_DURATION,
     .alias = "experimental-compaction-sleep-interval"},
    {"cors", OPTION_STRING, .help = NULL},
    {"client-cert-file", OPTION_STRING, .help = NULL}, /* for etcd's gateway to reach etcd */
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
    serve_values_warn(s);
    if (s->ignored.size > 0)
        serve_warn(s, "settings", s->ignored.data,
                   strstr(s->ignored.data, "--") != NULL
                       ? "these settings have no effect on synod (with --config-file, all flags "
                         "are ignored)"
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
    warn_unknown_variables(s->options, &s->log, "cli/serve", !s->has_config_file);
}
