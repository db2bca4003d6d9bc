/* Lets the process stand in for etcd: recognizes the program name "etcd", prints etcd's version
 * format, opens --log-outputs, and reports a failed start as service managers expect. */
#include "cli/serve/stand_in.h"

#include "cli/cli.h"
#include "cli/serve/serve.h"
#include "world/log_outputs.h"

#include <sys/utsname.h>

bool serve_runs_as_etcd(void)
{
    if (cli_arguments == NULL || cli_arguments[0] == NULL)
        return false;
    const char *slash = strrchr(cli_arguments[0], '/');
    return strcmp(slash != NULL ? slash + 1 : cli_arguments[0], "etcd") == 0;
}

void serve_print_version(void)
{
    printf("etcd Version: %s\n", member_etcd_version);
    if (!serve_runs_as_etcd()) {
        printf("synod %s\n", SYNOD_VERSION);
        return;
    }
    struct utsname system = {0};
    (void)uname(&system);
    const char *architecture = strcmp(system.machine, "x86_64") == 0    ? "amd64"
                               : strcmp(system.machine, "aarch64") == 0 ? "arm64"
                                                                        : system.machine;
    printf("Git SHA: synod-%s\nGo Version: none\nGo OS/Arch: linux/%s\n", SYNOD_VERSION,
           architecture);
}

void serve_open_log_outputs(const struct serve *s)
{
    struct log log = {.fd = STDERR_FILENO, .format = s->log.format};
    size_t count;
    const char *const *names = options_list(s->options, "log-outputs", &count);
    for (size_t i = 0; i < count; i++) {
        int error = names[i][0] != '\0' ? log_output_add(names[i]) : 0;
        if (error == 0)
            continue;
        char line[LOG_LINE_MAX];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "output", names[i]);
        log_field_text(&fields, "error", strerror(error));
        (void)log_output_add("stderr");
        log_write(&log, LOG_WARN, "cli/serve",
                  "cannot open one of --log-outputs; logging to standard error instead", line);
    }
}

enum exit_code serve_start_failed(const struct serve *s)
{
    bool logged = s->logging || serve_runs_as_etcd() || options_given(s->options, "log-outputs");
    if (logged) {
        char line[2 * LOG_LINE_MAX];
        struct text fields = text_of(line, sizeof line);
        log_field_text(&fields, "error", s->error.data);
        log_fatal("cli/serve", "cannot start", line);
    }
    if (!logged || !log_reaches_stderr())
        print_safely(stderr, "synod serve: %s\n", s->error.data);
    const char *strict = getenv("SYNOD_STRICT_EXIT_CODE");
    return s->outcome == MEMBER_BAD_SETTING && strict != NULL && strcmp(strict, "1") == 0
               ? EXIT_CODE_USAGE
               : EXIT_CODE_FAILED;
}
