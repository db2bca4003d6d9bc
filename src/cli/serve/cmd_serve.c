/* synod serve: runs one member (src/member) as a process: signals, exit codes, restarts and
 * systemd. */
#include "cli/cli.h"
#include "cli/exec.h"
#include "cli/serve/default_host.h"
#include "cli/serve/feature_gates.h"
#include "cli/serve/serve.h"
#include "cli/serve/stand_in.h"
#include "session/signals.h"
#include "world/log_outputs.h"

static const struct options_spec serve_spec = {
    .command = "serve",
    .summary = "run one member of a cluster",
    .description =
        "Accepts etcd's flags and ETCD_* variables. To start a cluster, give every member the "
        "same\n--initial-cluster, and its own --name and URLs. On SIGTERM or SIGINT the member "
        "transfers\nleadership, shuts down, and terminates with the same signal.",
    .examples = "  synod serve --data-dir /var/lib/synod\n"
                "  synod serve --zoo-cfg /etc/zookeeper/conf/zoo.cfg\n"
                "  synod serve --name m1 --data-dir m1 \\\n"
                "      --listen-client-urls http://10.0.0.1:2379 --advertise-client-urls "
                "http://10.0.0.1:2379 \\\n"
                "      --listen-peer-urls http://10.0.0.1:2380 --initial-advertise-peer-urls "
                "http://10.0.0.1:2380 \\\n"
                "      --initial-cluster "
                "m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380\n",
    .arguments_max = -1, /* rejected later, with etcd's message */
    .env_prefix = "ETCD_",
    .env_is_exclusive = true,
    .tables = {serve_flags, serve_flags_unused},
};

void serve_log(struct serve *s, enum log_level level, const char *message, const char *fields)
{
    log_write(&s->log, level, "cli/serve", message, fields);
}

void serve_warn(struct serve *s, const char *key, const char *value, const char *message)
{
    char line[2 * LOG_LINE_MAX]; /* the log leaves out what is too long for it */
    struct text fields = text_of(line, sizeof line);
    log_field_text(&fields, key, value);
    serve_log(s, LOG_WARN, message, line);
}

/* --- The member's callbacks ------------------------------------------------------------------- */

static void on_locked(void *owner)
{
    struct serve *s = owner;
    s->logging = true;
    serve_zoo_cfg_report(s);
    serve_warn_unused(s);
    serve_feature_gates_warn(s);
}

static bool on_bootstrap(void *owner, struct member_bootstrap *bootstrap, struct text *error)
{
    struct serve *s = owner;
    if (!serve_discover(s->options, error))
        return false;
    default_host_for_peers(s->options);
    *bootstrap = serve_bootstrap_settings(s->options);
    return true;
}

static void on_ready(void *owner)
{
    (void)owner;
    serve_notify("READY=1\nSTATUS=has joined its cluster");
}

/* From here on, a signal has its default effect. */
static void on_stopping(void *owner)
{
    struct serve *s = owner;
    serve_notify("STOPPING=1");
    uv_close((uv_handle_t *)&s->watchdog, NULL);
    uv_close((uv_handle_t *)&s->terminate, NULL);
    uv_close((uv_handle_t *)&s->interrupt, NULL);
    signals_keep_fatal();
}

static void on_stopped(void *owner, enum member_outcome outcome, const char *error)
{
    struct serve *s = owner;
    s->member = NULL;
    s->outcome = outcome;
    text_add(&s->error, error);
}

static void on_fatal(void *owner, const char *what)
{
    char line[2 * LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    (void)owner;
    log_field_text(&fields, "reason", what);
    log_fatal("cli/serve", "fatal error; stopping immediately", line);
    _exit(1);
}

/* --- The process ------------------------------------------------------------------------------ */

static void on_signal(uv_signal_t *handle, int signal_number)
{
    struct serve *s = handle->data;
    char line[64];
    struct text fields = text_of(line, sizeof line);
    log_field_u64(&fields, "signal", (uint64_t)signal_number);
    serve_log(s, LOG_INFO, "received signal; shutting down", line);
    s->signal = signal_number;
    member_stop(s->member);
}

static void listen_signals(struct serve *s)
{
    uv_signal_init(&s->loop, &s->terminate);
    uv_signal_init(&s->loop, &s->interrupt);
    s->terminate.data = s;
    s->interrupt.data = s;
    uv_signal_start(&s->terminate, on_signal, SIGTERM);
    uv_signal_start(&s->interrupt, on_signal, SIGINT);
}

static bool read_settings(struct serve *s)
{
    if (s->options->arguments_count > 0)
        return text_fail(&s->error, "\"%s\" is not a valid flag", s->options->arguments[0]);
    if (!serve_config_read(s) || !serve_zoo_cfg_read(s) || !serve_log_settings_read(s))
        return false;
    s->log = (struct log){
        .fd = STDERR_FILENO, .level = s->config.log_level, .format = s->config.log_format};
    panic_hook_install(s->log.format);
    serve_open_log_outputs(s);
    umask(077); /* after the log files, which others may have to read */
    return serve_settings_read(s);
}

static enum exit_code restart(struct serve *s)
{
    if (s->outcome == MEMBER_RESTART) {
        if (strchr(cli_arguments[0], '/') != NULL)
            exec_program(cli_arguments[0], cli_arguments);
        else
            execvp(cli_arguments[0], cli_arguments);
        text_print(&s->error, "cannot execute %s: %s", cli_arguments[0], strerror(errno));
    }
    print_safely(stderr, "synod serve: %s; start the member again\n", s->error.data);
    return EXIT_CODE_FAILED;
}

static enum exit_code run_member(struct serve *s)
{
    uv_loop_init(&s->loop);
    s->outcome = member_open(&s->config, &s->error, &s->member);
    /* A disk thread may still signal the loop, so `s` must outlive the process. */
    if (s->outcome != MEMBER_OK)
        exit((int)(s->outcome == MEMBER_RESTART ? restart(s) : serve_start_failed(s)));
    serve_notify(s->config.bootstrap.on_request
                     ? "STATUS=waiting for the other members, or for synod apply; see the log"
                     : "STATUS=waiting for the other members");
    listen_signals(s);
    serve_watchdog(&s->loop, &s->watchdog);
    uv_run(&s->loop, UV_RUN_DEFAULT);
    if (s->signal != 0 && getpid() != 1)
        signal_die(s->signal);
    return s->outcome != MEMBER_OK && s->signal == 0 ? restart(s) : EXIT_CODE_OK;
}

static enum exit_code run(struct options *options)
{
    char error[1024];
    char ignored[1024];
    if (options->arguments_count == 0 && options_bool(options, "version")) {
        serve_print_version();
        return EXIT_CODE_OK;
    }
    struct serve s = {
        .options = options,
        .error = text_of(error, sizeof error),
        .ignored = text_of(ignored, sizeof ignored),
        .config = {.loop = &s.loop,
                   .owner = &s,
                   .on_locked = on_locked,
                   .on_bootstrap = on_bootstrap,
                   .on_ready = on_ready,
                   .on_stopping = on_stopping,
                   .on_stopped = on_stopped,
                   .on_fatal = on_fatal},
    };
    if (read_settings(&s))
        return run_member(&s);
    s.outcome = s.missing_resource ? MEMBER_FAILED : MEMBER_BAD_SETTING;
    return serve_start_failed(&s);
}

const struct subcommand cmd_serve = {&serve_spec, .run = run};
