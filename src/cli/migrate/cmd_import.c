/* synod import: its flags, and the member that runs in a ZooKeeper's directory. */
#include "cli/cli.h"
#include "member/api_socket.h"
#include "migrate/migrate.h"

#include <limits.h>
#include <stdlib.h>

static const struct option flags[] = {
    {"check", OPTION_BOOL, .group = "Checks",
     .help = "write nothing: report what would go wrong, or compare a filled cluster with the "
             "source"},
    {"accept", OPTION_LIST, .hint = "KIND",
     .help = "import despite this kind of risk, which the refusal names; repeatable"},
    {"once", OPTION_BOOL, .group = "From a running etcd, ZooKeeper or Consul",
     .help = "copy once, without following later changes"},
    {"lock-timeout", OPTION_DURATION, .preset = "90s", .maximum = SECOND * 24 * 3600,
     .help = "etcd and ZooKeeper: how long the last step waits for locks that are still held at "
             "the source"},
    {"source-cacert", OPTION_STRING, .hint = "FILE", .help = "like --cacert, for the source"},
    {"source-cert", OPTION_STRING, .hint = "FILE", .help = "like --cert, for the source"},
    {"source-key", OPTION_STRING, .hint = "FILE", .help = "like --key, for the source"},
    {"source-user", OPTION_STRING, .group = "From etcd", .env = "SYNOD_SOURCE_USER",
     .hint = "NAME[:PASSWORD]",
     .help = "like --user, for the source; the user must be able to read all keys"},
    {"source-password", OPTION_STRING, .env = "SYNOD_SOURCE_PASSWORD", .hint = "TEXT",
     .help = "like --password, for the source"},
    {"resume", OPTION_BOOL,
     .help = "continue a finished import, if no client uses this cluster yet"},
    {"live", OPTION_BOOL,
     .help = "switch over while clients keep running behind `synod proxy --from-etcd`"},
    {"abort", OPTION_BOOL,
     .help = "with --live: cancel an unfinished switch, and make the source writable again"},
    {"replace", OPTION_BOOL, .group = "From ZooKeeper or Consul",
     .help = "delete this cluster's znodes at PATH first, or make its Consul keys under --prefix "
             "equal to the source's"},
    {"overwrite", OPTION_BOOL, .help = "like --replace, even if clients use newer data"},
    {"prefix", OPTION_STRING, .group = "From Consul", .hint = "PREFIX",
     .help = "copy only the keys that begin with PREFIX"},
    {"datacenter", OPTION_STRING, .hint = "NAME",
     .help = "the datacenter to read (default: that of the agent at URL)"},
    {"source-token-file", OPTION_STRING, .hint = "FILE",
     .help = "file with an ACL token that can list and read the keys; - is standard input"},
    {"source-server-name", OPTION_STRING, .hint = "NAME",
     .help = "TLS: the name in the source's certificate, such as server.dc1.consul"},
    {"digest", OPTION_LIST, .group = "From ZooKeeper", .env = "SYNOD_DIGEST",
     .hint = "USER:PASSWORD",
     .help = "digest credentials for a running ZooKeeper; copying a znode needs READ and ADMIN "
             "permission"},
    {"log-dir", OPTION_STRING, .group = "From ZooKeeper's files", .hint = "DIR",
     .help = "ZooKeeper's dataLogDir, if it is set; \"none\" imports only a snapshot"},
    {"compare-with", OPTION_LIST, .hint = "DIR",
     .help = "a copy of another server's snapshots and logs, to verify that SOURCE lacks no write; "
             "repeatable"},
    {"grace", OPTION_DURATION, .preset = "2m", .maximum = SECOND * 24 * 3600,
     .help = "how long imported sessions wait for their clients; 0 imports no sessions"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "import",
    .summary = "migrate data from etcd, ZooKeeper or Consul into this cluster",
    .arguments = "ENDPOINTS | zookeeper SOURCE [PATH] | consul [URL]",
    .description =
        "From etcd: copies all keys with their revisions, versions and leases, then follows "
        "changes.\n"
        "To switch over, stop etcd's clients and press Ctrl-C (or send SIGTERM). The command then\n"
        "compares both clusters and starts the lease timers. This cluster must be new, or hold an\n"
        "earlier state of the source, from an import or a backup. Only a backup includes users.\n"
        "\n"
        "With --live, clients keep running. First point them at `synod proxy --from-etcd`. The\n"
        "command copies keys, history and leases into this cluster, which must be empty. It then\n"
        "makes etcd read-only with a CORRUPT alarm, copies the rest, and activates this cluster.\n"
        "Stop etcd as soon as it is done. If the command is killed, etcd may stay read-only until\n"
        "you run it again, with or without --abort.\n"
        "\n"
        "From ZooKeeper: copies PATH (default /) and its descendants, with data, ACLs, all Stat\n"
        "fields and sequence counters. If SOURCE is HOST:PORT,...[/CHROOT] of a running "
        "ZooKeeper,\n"
        "the command follows changes until Ctrl-C or SIGTERM, compares everything again, and "
        "exits.\n"
        "CHROOT is the default of PATH, and the nodes keep their full paths. If SOURCE is the\n"
        "dataDir of a stopped ZooKeeper, it also copies what the protocol does not expose: "
        "containers,\n"
        "TTLs, and sessions with their ephemeral nodes. Without --endpoints, it then imports into "
        "the\n"
        "member that runs there with --zoo-cfg, if there is one.\n"
        "\n"
        "From Consul: copies keys with their values and flags, compares them, and exits. It does "
        "not\n"
        "copy sessions, locks, services or ACLs. If the source changes meanwhile, the command "
        "reads it\n"
        "again, up to 5 times in all.\nWhere a flag or URL is omitted, it uses CONSUL_HTTP_ADDR, "
        "CONSUL_HTTP_TOKEN_FILE,\n"
        "CONSUL_HTTP_TOKEN, CONSUL_HTTP_SSL, CONSUL_HTTP_SSL_VERIFY, CONSUL_CACERT, "
        "CONSUL_CLIENT_CERT,\n"
        "CONSUL_CLIENT_KEY and CONSUL_TLS_SERVER_NAME.\n"
        "\n"
        "No import finishes while a client holds a lock at the source that could get a second "
        "holder\n"
        "in this cluster. Whatever --check calls a problem also stops the import.\n"
        "\n"
        "Every import stops if its source is this cluster, or was restored or replaced. To resume "
        "an\n"
        "interrupted import, run it again. After a finished one, --replace is refused if clients\n"
        "have changed the data and are still connected.\n"
        "\n"
        "Exit codes: 0 done, 1 failed, 2 usage, 3 no such PATH or no Consul keys, 4 cannot "
        "connect,\n"
        "5 timed out.\n",
    .examples = "  synod import 10.0.0.7:2379,10.0.0.8:2379 --endpoints 10.0.0.1:2379\n"
                "  synod import 10.0.0.7:2379 --endpoints 10.0.0.1:2379 --live\n"
                "  synod import zookeeper 10.0.0.7:2181,10.0.0.8:2181/kafka --check\n"
                "  synod import zookeeper /var/lib/zookeeper --log-dir /var/lib/zookeeper-log\n"
                "  synod import consul http://10.0.0.7:8500 --prefix vault/\n",
    .arguments_min = 1,
    .arguments_max = 3,
    .tables = {flags, session_flags},
};

/* A member with --zoo-cfg keeps its data in ZooKeeper's dataLogDir, or else in its dataDir. Either
 * may be given as its subdirectory version-2. */
static bool find_member_in(const char *given, struct api_socket *ret_socket)
{
    char real[PATH_MAX];
    char path[PATH_MAX + 16];
    if (realpath(given, real) == NULL)
        return false;
    char *last = strrchr(real, '/');
    if (bytes_begin(bytes_text(last), bytes_text("/version-2")))
        *last = '\0';
    snprintf(path, sizeof path, "%s/synod", real);
    return api_socket_locate(ret_socket, path);
}

static bool find_member(const struct options *options, struct api_socket *ret_socket)
{
    return find_member_in(options_string(options, "log-dir"), ret_socket) ||
           find_member_in(options->arguments[1], ret_socket);
}

static enum exit_code run(struct options *options)
{
    struct api_socket socket = {0};
    struct session session;
    char problem[256];
    bool from_files = options->arguments_count > 1 &&
                      strcmp(options->arguments[0], "zookeeper") == 0 &&
                      migrate_source_is_files(options->arguments[1]);
    if (from_files && !options_given(options, "endpoints") && find_member(options, &socket)) {
        bool accepted = options_set(options, "endpoints", socket.url, problem, sizeof problem);
        ensure(accepted);
    }
    enum exit_code code = session_open(&session, options);
    if (code == EXIT_CODE_OK) {
        code = migrate_import(&session, options);
        session_release(&session);
    }
    api_socket_release(&socket);
    return code;
}

const struct subcommand cmd_import = {&spec, .run = run};
