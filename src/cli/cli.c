/* Runs a subcommand: parses its flags and opens its session. */
#include "cli/cli.h"

#include "world/log.h"

#include <errno.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

char **cli_arguments;

static bool flag_says(const struct options *options, const char *name, const char *word)
{
    return options_flag(options, name) != NULL &&
           strcasecmp(options_text(options, name), word) == 0;
}

/* This precedes a service's own log, because the comment may be why the service cannot start. The
 * value is never shown, since it may be a secret. */
static void warn_of_comments(const struct options *options)
{
    static const char advice[] = "has a '#' that is used as part of its value; if that is a "
                                 "comment, move it to a line of its own";
    struct log log = {
        STDERR_FILENO, flag_says(options, "log-level", "error") ? LOG_ERROR : LOG_WARN,
        .format = flag_says(options, "log-format", "console") ? LOG_CONSOLE : LOG_JSON};
    char name[160];
    for (size_t cursor = 0; options_env_commented(options, &cursor, name, sizeof name);) {
        char message[sizeof name + sizeof advice];
        snprintf(message, sizeof message, "%s %s", name, advice);
        if (options_flag(options, "log-format") != NULL)
            log_write(&log, LOG_WARN, options->spec->command, message, "");
        else
            print_safely(stderr, "synod %s: warning: %s\n", options->spec->command, message);
    }
}

static void on_moved_write(void *owner, struct bytes prefix, uint64_t cluster,
                           const char *endpoints)
{
    const struct session *session = owner;
    fprintf(stderr, "synod %s: the prefix \"", session->command);
    print_escaped(stderr, prefix);
    print_safely(stderr, "\" has moved, so writes go to cluster %" PRIx64 " at %s\n", cluster,
                 endpoints);
}

int command_run(const struct subcommand *command, int argc, char **argv)
{
    struct options options;
    struct session session;
    if (command->main != NULL)
        return command->main(argc, argv);
    enum options_result result = options_parse(&options, command->spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    warn_of_comments(&options);
    enum exit_code code =
        command->run != NULL ? command->run(&options) : session_open(&session, &options);
    if (command->run == NULL && code == EXIT_CODE_OK) {
        session.synod->follows = command->follows;
        session.synod->on_moved_write = on_moved_write;
        session.synod->owner = &session;
        code = command->in_session(&session, &options);
        session_release(&session);
    }
    options_release(&options);
    return (int)code;
}

void warn_unless_verb(const struct options *options, const char *flags, const char *verbs)
{
    const char *verb = options->arguments[0];
    for (struct bytes rest = bytes_text(verbs); rest.size > 0;) {
        if (bytes_is(bytes_cut(&rest, ' '), verb))
            return;
    }
    for (struct bytes rest = bytes_text(flags); rest.size > 0;) {
        char name[64];
        (void)bytes_to_string(bytes_cut(&rest, ' '), name, sizeof name);
        if (options_source(options, name) == OPTION_FROM_FLAG)
            print_safely(stderr, "synod %s: warning: --%s has no effect on %s\n",
                         options->spec->command, name, verb);
    }
}

bool lease_parse(const char *text, int64_t *ret_id)
{
    char *end = NULL;
    if (text[0] == '-' || text[0] == '+' || text[0] == ' ')
        return false;
    errno = 0;
    unsigned long long id = strtoull(text, &end, 16);
    *ret_id = (int64_t)id;
    return end != text && *end == '\0' && errno == 0;
}
