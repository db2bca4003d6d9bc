/* synod archive run: its flags and signals. */
#include "cli/archive/run.h"

#include "cli/free_ports.h"
#include "cli/log_flags.h"
#include "cli/serve/serve.h"
#include "cli/variables.h"
#include "front/http/page_server.h"

#include <ctype.h>
#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#define NS_PER_MS INT64_C(1000000)
#define TEN_YEARS_NS (NS_PER_MS * 1000 * 86400 * 3650)
#define SPARE_BASES 24 /* for the one before the window, and those after failed verifications */
/* After a signal, the cluster has this long to answer, and then the bucket as long again. */
#define STOP_MS 4000

static const struct option flags[] = {
    {"retain", OPTION_DURATION, .group = "Archiving", .preset = "7d", .minimum = NS_PER_MS,
     .maximum = TEN_YEARS_NS, .help = "keep every point in time of this period restorable"},
    {"flush-interval", OPTION_DURATION, .preset = "10s", .minimum = 10 * NS_PER_MS,
     .maximum = 60000 * NS_PER_MS,
     .help = "write new entries this often; a disaster loses about this much"},
    {"base-every", OPTION_DURATION, .preset = "24h", .minimum = 100 * NS_PER_MS,
     .maximum = TEN_YEARS_NS,
     .help = "store and verify a snapshot this often; an export replays up to this much log"},
    {"reread-rate", OPTION_NUMBER, .preset = "256KiB", .hint = "BYTES", .rules = OPTION_UNITS,
     .minimum = 1024, .maximum = INT64_MAX,
     .help = "reread the newest base and the log after it at most this fast, per second, to find "
             "damage"},
    {"no-encryption", OPTION_BOOL,
     .help = "write without --key-file; the archive then exposes all data and credentials"},
    {"listen-metrics-url", OPTION_STRING, .group = "Monitoring", .hint = "URL",
     .help = "serve /metrics and /livez at this http:// URL"},
    {"host-whitelist", OPTION_LIST, .hint = "HOST,...",
     .help = "names that browsers may use for /metrics, besides localhost and IP addresses"},
    {"log-format", OPTION_STRING, .preset = "json", .hint = "FORMAT", .choice = log_format_choice,
     .help = "format of log lines"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "archive run",
    .summary = "follow a cluster's log into an archive",
    .arguments = "ARCHIVE",
    .description =
        "Stores snapshots and every committed write in a directory or in s3://BUCKET/PREFIX, and\n"
        "removes what is older than --retain. It verifies each snapshot by a replay, which needs "
        "as\n"
        "much memory as a member. With authentication it needs the root role. It retries while "
        "the\n"
        "cluster or the bucket is down. Several archivers may write one archive of one cluster.\n"
        "\n"
        "Exit codes: 0 after SIGTERM or SIGINT, 1 cannot start, 2 usage error.\n",
    .examples = "  synod archive run /backup/synod --key-file backup.key\n"
                "  synod archive run s3://bucket/prod --key-file backup.key --retain 30d \\\n"
                "      --listen-metrics-url http://127.0.0.1:23792\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .env_prefix = "SYNOD_ARCHIVE_",
    .tables = {flags, archive_flags, session_flags},
};

struct process {
    struct archiver archiver;
    struct opened_archive opened;
    struct verify_child verify;
    struct page_server pages;
    uv_signal_t signals[2];
    uv_timer_t stop;
    bool cancelled; /* for the bucket */
};

static void on_stop_overdue(uv_timer_t *timer)
{
    struct process *process = timer->data;
    process->cancelled = process->archiver.feed.cancelled;
    process->archiver.feed.cancelled = true;
}

static void on_signal(uv_signal_t *handle, int number)
{
    struct process *process = handle->data;
    if (process->archiver.stop_wall_ms != 0)
        return;
    archiver_stop(&process->archiver);
    archiver_log(&process->archiver, LOG_INFO, "received signal; writing the last entries",
                 "signal", number == SIGINT ? "SIGINT" : "SIGTERM");
    serve_notify("STOPPING=1");
    (void)uv_timer_start(&process->stop, on_stop_overdue, STOP_MS, STOP_MS);
}

static uint64_t duration_ms(const struct options *options, const char *name)
{
    return (uint64_t)(options_duration_ns(options, name) / NS_PER_MS);
}

static enum exit_code configure(struct archiver *a, const struct options *options)
{
    bool plain = options_bool(options, "no-encryption");
    a->log = (struct log){STDERR_FILENO, LOG_INFO, .format = log_format_of(options)};
    warn_unknown_variables(options, &a->log, "archive", true);
    a->config.flush_ms = duration_ms(options, "flush-interval");
    a->config.retain_ms = duration_ms(options, "retain");
    a->config.base_every_ms = duration_ms(options, "base-every");
    a->config.reread_rate = (uint64_t)options_number(options, "reread-rate");
    if (plain == (options_file(options, "key-file") != NULL))
        return usage_error(options, plain ? "--key-file and --no-encryption are mutually exclusive"
                                          : "an archive needs --key-file (create one with `synod "
                                            "archive keygen FILE`), or else --no-encryption");
    /* Expiry cannot be undone, and "6m" is easily typed for six months. */
    if (a->config.retain_ms < a->config.base_every_ms)
        return usage_error(options,
                           "--retain (%s) is shorter than --base-every (%s); check its unit (m is "
                           "minutes, d is days), or lower --base-every",
                           options_text(options, "retain"), options_text(options, "base-every"));
    if (a->config.retain_ms / a->config.base_every_ms > ARCHIVE_BASES_MAX - SPARE_BASES)
        return usage_error(options,
                           "--retain may be at most %u times --base-every; raise --base-every",
                           ARCHIVE_BASES_MAX - SPARE_BASES);
    return EXIT_CODE_OK;
}

static enum exit_code serve_metrics(struct process *process, const struct options *options,
                                    struct net_loop *net)
{
    const char *url = options_file(options, "listen-metrics-url");
    struct net_address address;
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    uint32_t count;
    char buffer[512];
    struct text failure = text_of(buffer, sizeof buffer);
    const char *const *urls = &url;
    if (url == NULL)
        return EXIT_CODE_OK;
    if (!free_ports_choose("listen-metrics-url", &urls, 1, &process->archiver.log, &failure)) {
        print_safely(stderr, "synod archive run: %s\n", buffer);
        return EXIT_CODE_FAILED;
    }
    url = urls[0];
    const char *problem = net_address_parse_as(url, "http", &address);
    if (problem != NULL || address.tls || address.local)
        return usage_error(
            options, "--listen-metrics-url: \"%s\" is not a URL such as http://127.0.0.1:23792",
            url);
    int error =
        net_address_resolve(&address, found, &count) != 0
            ? UV_EAI_NONAME
            : page_server_open(&process->pages, net, &found[0], archiver_page, &process->archiver);
    process->pages.hosts = options_list(options, "host-whitelist", &process->pages.hosts_count);
    if (error != 0)
        print_safely(stderr, "synod archive run: cannot listen on %s: %s\n", url,
                     uv_strerror(error));
    return error == 0 ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}

/* Writes a directory's path, which is the same whether or not its volume is mounted. */
static void absolute_path(const char *location, char ret_path[PATH_MAX])
{
    char cwd[PATH_MAX] = "";
    struct text path = text_of(ret_path, PATH_MAX);
    if (location[0] != '/' && getcwd(cwd, sizeof cwd) != NULL && strcmp(cwd, "/") != 0)
        text_add(&path, cwd);
    for (struct bytes rest = bytes_text(location); rest.size > 0;) {
        struct bytes name = bytes_cut(&rest, '/');
        if (name.size > 0 && !bytes_is(name, ".")) {
            text_add(&path, "/");
            text_bytes(&path, name);
        }
    }
}

/* Several hosts may each have an archive at one path. */
static uint64_t archive_id(const struct opened_archive *opened)
{
    char path[PATH_MAX];
    char host[256] = "";
    if (bucket_server(opened->bucket) != NULL)
        return 0;
    absolute_path(opened->location, path);
    (void)gethostname(host, sizeof host - 1);
    return hash_bytes(hash_bytes(0, bytes_text(host)), bytes_text(path)) >> 16 | 1;
}

/* systemd keeps a comment in the value of an environment file. */
static void announce(struct archiver *a, const struct opened_archive *opened)
{
    char line[LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    const char *location = opened->location;
    const char *server = bucket_server(opened->bucket);
    char absolute[PATH_MAX];
    if (server == NULL && realpath(location, absolute) == NULL)
        absolute_path(location, absolute);
    bool doubtful = isspace((unsigned char)location[0]);
    for (const char *at = location; *at != '\0'; at++)
        doubtful |= isspace((unsigned char)*at) && strchr("#;", at[1]) != NULL;
    log_field_text(&fields, "archive", server == NULL ? absolute : location);
    if (server != NULL)
        log_field_text(&fields, "server", server);
    log_write(&a->log, LOG_INFO, "archive", "archiving", line);
    if (doubtful)
        log_write(&a->log, LOG_WARN, "archive",
                  "the archive's name includes a comment or a stray space; if that is a mistake, "
                  "put the comment on a line of its own, and restart the archiver",
                  line);
}

static enum exit_code archive(struct process *process, struct session *session)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct archiver *a = &process->archiver;
    a->config.bucket = process->opened.bucket;
    a->config.archive_id = archive_id(&process->opened);
    a->config.key = process->opened.encrypted ? process->opened.key : NULL;
    a->config.verify = &process->verify.process;
    a->config.feed = (struct feed_config){&session->client.loop, session->synod};
    panic_hook_install(a->log.format);
    mem_system_disable_huge_pages();
    (void)uv_signal_start(&process->signals[0], on_signal, SIGTERM);
    (void)uv_signal_start(&process->signals[1], on_signal, SIGINT);
    announce(a, &process->opened);
    serve_notify("READY=1");
    if (archiver_run(a, &error))
        return EXIT_CODE_OK;
    if (!a->feed.refused)
        return opened_archive_fail(&process->opened, why);
    print_safely(stderr, "synod archive run: %s\n", why);
    return EXIT_CODE_FAILED;
}

/* The client reads its TLS files only when it connects, and would retry forever. */
static enum exit_code check_tls(struct session *session)
{
    for (size_t i = 0; i < session->endpoints_count; i++) {
        if (session->endpoints[i].url.tls && grpc_client_tls(session->client.grpc) == NULL) {
            print_safely(stderr, "synod archive run: %s\n", session->client.grpc->tls_problem);
            return EXIT_CODE_FAILED;
        }
    }
    return EXIT_CODE_OK;
}

static enum exit_code run_in(struct session *session, struct options *options)
{
    struct process *process = allocated(calloc(1, sizeof *process));
    struct session_host *host = &session->client;
    const struct bucket_config config = {options->arguments[0], .create = true, .uncached = true,
                                         .net = &host->net, .cancelled = &process->cancelled};
    (void)uv_timer_init(&host->loop, &process->stop);
    process->stop.data = process;
    for (size_t i = 0; i < COUNT_OF(process->signals); i++) {
        (void)uv_signal_init(&host->loop, &process->signals[i]);
        process->signals[i].data = process;
    }
    enum exit_code code = configure(&process->archiver, options);
    if (code == EXIT_CODE_OK)
        code = check_tls(session);
    if (code == EXIT_CODE_OK)
        code = serve_metrics(process, options, &host->net);
    if (code == EXIT_CODE_OK && !verify_child_init(&process->verify, options))
        code = EXIT_CODE_FAILED;
    if (code == EXIT_CODE_OK)
        code = opened_archive_prepare(options, config, &process->opened);
    if (code == EXIT_CODE_OK)
        code = archive(process, session);
    opened_archive_close(&process->opened);
    page_server_close(&process->pages);
    session_host_close_handles(host);
    free(process);
    return code;
}

static enum exit_code run(struct options *options)
{
    struct session session;
    enum exit_code code = session_open(&session, options);
    if (code == EXIT_CODE_OK) {
        code = run_in(&session, options);
        session_release(&session);
    }
    return code;
}

const struct subcommand cmd_archive_run = {&spec, .run = run};
