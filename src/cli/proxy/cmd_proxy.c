/* synod proxy: runs the proxy (src/proxy) as a process: flags, signals and systemd. */
#include "cli/cli.h"
#include "cli/free_ports.h"
#include "cli/log_flags.h"
#include "cli/proxy/etcd_flags.h"
#include "cli/serve/serve.h"
#include "cli/variables.h"
#include "proxy/proxy.h"
#include "session/signals.h"

#define MIB (UINT64_C(1024) * 1024)
#define CONNECTIONS_MAX 16384
#define OWN_DESCRIPTORS 256 /* for the loop and the connections to members */
#define BUDGET_MAX (256 * MIB)
#define BUDGET_PART 8 /* of the memory, for input and again for output */

static const struct option flags[] = {
    {"endpoints", OPTION_LIST, .group = "The cluster", .preset = "127.0.0.1:2379",
     .hint = "HOST:PORT,...",
     .help = "its members, as host:port or URLs; the proxy prefers them in this order, and uses "
             "every address of a host name"},
    {"prefix", OPTION_STRING, .hint = "PREFIX",
     .help = "follow this prefix when synod shard split moves it to another cluster"},
    {"to", OPTION_LIST, .hint = "HOST:PORT,...",
     .help = "the target of that split; once it has the prefix, the proxy uses it, even if "
             "--endpoints is down or was restored to before the split"},
    {"from-etcd", OPTION_LIST, .hint = "HOST:PORT,...",
     .help = "forward to this etcd until synod import --live has moved its keys to --endpoints"},
    {"cacert", OPTION_STRING, .hint = "FILE",
     .help = "TLS: verify members with this CA bundle (default: the system's CAs)"},
    {"cert", OPTION_STRING, .hint = "FILE", .help = "TLS: certificate to present to members"},
    {"key", OPTION_STRING, .hint = "FILE", .help = "TLS: private key of --cert"},
    {"insecure-skip-tls-verify", OPTION_BOOL,
     .help = "TLS: skip verification of the members' certificates (insecure)"},
    {"listen-client-urls", OPTION_LIST, .group = "Clients", .preset = "http://127.0.0.1:23790",
     .hint = "URL,...", .help = "URLs to listen on for clients"},
    {"advertise-client-urls", OPTION_LIST, .hint = "URL,...",
     .help = "URLs that the member list gives to clients (default: --listen-client-urls)"},
    {"max-request-bytes", OPTION_NUMBER, .alias = "max-send-bytes", .preset = "1572864",
     .minimum = 1, .maximum = (int64_t)(32 * MIB), .hint = "BYTES",
     .rules = OPTION_CLAMP | OPTION_UNITS,
     .help = "maximum size of a write request; use the same value as on the members"},
    {"max-concurrent-streams", OPTION_NUMBER, .preset = "65536", .minimum = 1,
     .maximum = UINT32_MAX, .hint = "N", .rules = OPTION_CLAMP,
     .help = "maximum number of concurrent requests on one client connection"},
    {"grpc-keepalive-interval", OPTION_DURATION, .preset = "2h",
     .help = "ping a gRPC client that has been silent for this long (at least 1s)"},
    {"grpc-keepalive-timeout", OPTION_DURATION, .preset = "20s",
     .help = "close the connection of a gRPC client that does not answer a ping within this time; "
             "if either keepalive flag is 0, both take their defaults"},
    {"cert-file", OPTION_STRING, .group = "Client TLS", .hint = "FILE",
     .help = "server certificate for https:// URLs; all TLS files are reloaded when they change"},
    {"key-file", OPTION_STRING, .hint = "FILE", .help = "private key of --cert-file"},
    {"client-cert-auth", OPTION_BOOL, .help = "require a client certificate from a trusted CA"},
    {"trusted-ca-file", OPTION_STRING, .hint = "FILE",
     .help = "CAs that sign client certificates; implies --client-cert-auth"},
    {"client-crl-file", OPTION_STRING, .hint = "FILE", .help = "certificate revocation list (CRL)"},
    {"tls-min-version", OPTION_STRING, .preset = "TLS1.2", .hint = "VERSION",
     .help = "minimum TLS version: TLS1.2 or TLS1.3"},
    {"tls-max-version", OPTION_STRING, .hint = "VERSION",
     .help = "maximum TLS version: TLS1.2 or TLS1.3 (default: the newest)"},
    {"listen-cipher-suites", OPTION_LIST, .hint = "NAME,...",
     .help = "allowed cipher suites (default: a secure set)"},
    {"listen-metrics-urls", OPTION_LIST, .group = "Monitoring", .hint = "URL,...",
     .help = "additional URLs that serve only health checks and metrics"},
    {"host-whitelist", OPTION_LIST, .hint = "HOST,...",
     .help = "names that browsers may use for the proxy, besides localhost, IP addresses and those "
             "in --advertise-client-urls"},
    {"log-level", OPTION_STRING, .preset = "info", .hint = "LEVEL", .choice = log_level_choice,
     .help = "the least severe messages to log"},
    {"log-format", OPTION_STRING, .preset = "json", .hint = "FORMAT", .choice = log_format_choice,
     .help = "format of log lines"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "proxy",
    .summary = "forward etcd clients to a cluster, with fast failover",
    .description =
        "Serves etcd's API by gRPC and JSON, and forwards it over persistent connections to one\n"
        "member of a Synod or etcd cluster. If that member dies, freezes or is cut off, the proxy\n"
        "changes to another, repeats reads, and ends watches so that clients resume them. It "
        "never\n"
        "sends a write twice. It stores nothing, and replaces etcd gateway and etcd grpc-proxy.\n"
        "\n"
        "Their --listen-addr, --advertise-client-url and --metrics-addr work too. There is no\n"
        "--namespace or --discovery-srv.\n"
        "\n"
        "Exit codes: 0 after SIGTERM or SIGINT, 1 cannot start, 2 usage.\n",
    .examples = "  synod proxy --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n"
                "  synod proxy --endpoints 10.0.0.1:2379 --prefix /registry/events/ \\\n"
                "      --to 10.0.1.1:2379 --listen-client-urls http://127.0.0.1:2479\n"
                "  synod proxy --endpoints 10.0.0.1:2379 --from-etcd 10.0.0.7:2379,10.0.0.8:2379\n",
    .env_prefix = "SYNOD_",
    .tables = {flags, proxy_etcd_flags},
};

struct process {
    uv_loop_t loop;
    struct log log;
    struct proxy *proxy;
    uv_signal_t terminate;
    uv_signal_t interrupt;
    uv_timer_t watchdog;
};

static struct proxy_urls urls_of(const struct options *options, const char *flag)
{
    struct proxy_urls urls;
    urls.of = options_list(options, flag, &urls.count);
    return urls;
}

static struct proxy_config config_of(const struct options *options, struct process *process)
{
    uint64_t descriptors = raise_descriptor_limit();
    uint64_t budget = min_u64(memory_limit("") / BUDGET_PART, BUDGET_MAX);
    struct proxy_urls advertised = urls_of(options, "advertise-client-urls");
    const char *trusted = options_file(options, "trusted-ca-file");
    struct proxy_urls suites = urls_of(options, "listen-cipher-suites");
    int64_t interval_ns = options_duration_ns(options, "grpc-keepalive-interval");
    int64_t timeout_ns = options_duration_ns(options, "grpc-keepalive-timeout");
    bool pings = interval_ns > 0 && timeout_ns > 0;
    return (struct proxy_config){
        .loop = &process->loop,
        .log = &process->log,
        .endpoints = urls_of(options, "endpoints"),
        .etcd = urls_of(options, "from-etcd"),
        .target = urls_of(options, "to"),
        .prefix = bytes_text(options_string(options, "prefix")),
        .endpoints_tls = {.trusted = options_file(options, "cacert"),
                          .certificate = options_file(options, "cert"),
                          .key = options_file(options, "key"),
                          .trusts_all = options_bool(options, "insecure-skip-tls-verify")},
        .listen = urls_of(options, "listen-client-urls"),
        .listen_metrics = urls_of(options, "listen-metrics-urls"),
        .advertised = advertised.count > 0 ? advertised : urls_of(options, "listen-client-urls"),
        .hosts = urls_of(options, "host-whitelist"),
        .clients_tls = {.certificate = options_file(options, "cert-file"),
                        .key = options_file(options, "key-file"),
                        .trusted = trusted,
                        .revoked = options_file(options, "client-crl-file"),
                        .suites = suites.of,
                        .suites_count = suites.count,
                        .version_min = options_string(options, "tls-min-version"),
                        .version_max = options_string(options, "tls-max-version"),
                        .asks = trusted != NULL || options_bool(options, "client-cert-auth")},
        .request_bytes_max = (uint64_t)options_number(options, "max-request-bytes"),
        .streams_max = (uint32_t)options_number(options, "max-concurrent-streams"),
        .keepalive_interval_ms = pings ? max_u64((uint64_t)interval_ns / MILLISECOND, 1000) : 0,
        .keepalive_timeout_ms = pings ? max_u64((uint64_t)timeout_ns / MILLISECOND, 1) : 0,
        .connections_max = (uint32_t)min_u64(
            descriptors - min_u64(OWN_DESCRIPTORS, descriptors / 2), CONNECTIONS_MAX),
        .input_bytes_max = budget,
        .output_bytes_max = budget,
    };
}

static bool choose_ports(struct proxy_config *config, struct log *log, struct text *error)
{
    if (!free_ports_choose("listen-client-urls", &config->listen.of, config->listen.count, log,
                           error))
        return false;
    config->advertised.of = free_ports_advertise_all("listen-client-urls", config->advertised.of,
                                                     config->advertised.count);
    return free_ports_choose("listen-metrics-urls", &config->listen_metrics.of,
                             config->listen_metrics.count, log, error);
}

static const char *tls_problem(const struct proxy_config *config)
{
    const struct net_tls_config *clients = &config->clients_tls;
    if ((config->endpoints_tls.certificate == NULL) != (config->endpoints_tls.key == NULL))
        return "--cert and --key must be set together";
    if ((clients->certificate == NULL) != (clients->key == NULL))
        return "--cert-file and --key-file must be set together";
    if (clients->asks && clients->trusted == NULL)
        return "--client-cert-auth needs --trusted-ca-file";
    if (clients->revoked != NULL && !clients->asks)
        return "--client-crl-file needs --trusted-ca-file";
    return NULL;
}

/* From here on, a signal has its default effect. */
static void on_signal(uv_signal_t *handle, int signal_number)
{
    struct process *process = handle->data;
    char line[64];
    struct text fields = text_of(line, sizeof line);
    log_field_u64(&fields, "signal", (uint64_t)signal_number);
    log_write(&process->log, LOG_INFO, "cli/proxy", "received signal; shutting down", line);
    serve_notify("STOPPING=1");
    uv_close((uv_handle_t *)&process->watchdog, NULL);
    uv_close((uv_handle_t *)&process->terminate, NULL);
    uv_close((uv_handle_t *)&process->interrupt, NULL);
    signals_keep_fatal();
    proxy_stop(process->proxy);
}

static void begin_serving(struct process *process, const struct proxy_config *config)
{
    (void)uv_signal_init(&process->loop, &process->terminate);
    (void)uv_signal_init(&process->loop, &process->interrupt);
    process->terminate.data = process->interrupt.data = process;
    (void)uv_signal_start(&process->terminate, on_signal, SIGTERM);
    (void)uv_signal_start(&process->interrupt, on_signal, SIGINT);
    mem_system_disable_huge_pages();
    serve_watchdog(&process->loop, &process->watchdog);
    for (size_t i = 0; i < config->listen.count; i++) {
        char line[LOG_LINE_MAX];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "address", config->listen.of[i]);
        log_write(&process->log, LOG_INFO, "cli/proxy", "ready to serve client requests", line);
    }
    serve_notify("READY=1");
}

static enum exit_code run(struct options *options)
{
    char buffer[1024];
    struct text error = text_of(buffer, sizeof buffer);
    if (!proxy_etcd_flags_translate(options, &error))
        return usage_error(options, "%s", buffer);
    struct process process = {.log = {.fd = STDERR_FILENO,
                                      .level = log_level_of(options),
                                      .format = log_format_of(options)}};
    warn_unknown_variables(options, &process.log, "cli/proxy", true);
    struct proxy_config config = config_of(options, &process);
    if (tls_problem(&config) != NULL)
        return usage_error(options, "%s", tls_problem(&config));
    if (!choose_ports(&config, &process.log, &error)) {
        print_safely(stderr, "synod proxy: %s\n", buffer);
        return EXIT_CODE_FAILED;
    }
    proxy_etcd_flags_warn(options, &process.log);
    panic_hook_install(process.log.format);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)uv_loop_init(&process.loop);
    enum status status = proxy_open(&config, &error, &process.proxy);
    if (status == STATUS_OK)
        begin_serving(&process, &config);
    else
        proxy_stop(process.proxy);
    (void)uv_run(&process.loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&process.loop);
    if (status == STATUS_INVALID)
        return usage_error(options, "%s", buffer);
    if (status != STATUS_OK)
        print_safely(stderr, "synod proxy: %s\n", buffer);
    return status == STATUS_OK ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}

const struct subcommand cmd_proxy = {&spec, .run = run};
