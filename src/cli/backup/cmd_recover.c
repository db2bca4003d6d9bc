/* synod recover: makes a cluster out of what one member has, when the others are lost for good. */
#include "cli/backup/recover.h"
#include "cli/cli.h"

#include <unistd.h>

static const struct option flags[] = {
    {"force", OPTION_BOOL, .group = "Flags", .help = "do it without asking; for scripts"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "recover",
    .summary = "go on with one member when the others are lost for good",
    .arguments = "DIR",
    .description =
        "For a cluster of which so many members are lost that the rest decides nothing any more.\n"
        "DIR is the data directory of one that is left, and does not run. It becomes a cluster of\n"
        "its own, to which you then add new members. It says first what may be lost, and asks.\n"
        "Copy the directory before; doc/operations/quorum-lost.md has the whole way.\n"
        "\n"
        "While more than half of the members can be started again, start them instead: then\n"
        "nothing is lost.\n"
        "\n"
        "Exit code: 0 done; 1 it went wrong, or you said no; 2 wrong command line.\n",
    .examples = "  synod recover /var/lib/synod\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags},
};

static bool confirmed(void)
{
    char answer[16] = "";
    if (isatty(STDIN_FILENO) != 1) {
        fprintf(stderr, "synod recover: there is nobody to ask: --force does it without\n");
        return false;
    }
    printf("\nType yes to go on: ");
    fflush(stdout);
    return fgets(answer, sizeof answer, stdin) != NULL && strcmp(answer, "yes\n") == 0;
}

static int recover(struct recovery *recovery, bool force, struct text *error)
{
    if (!recovery_needed(recovery)) {
        printf("%s is alone in its cluster already: start it\n", recovery_name(recovery));
        return EXIT_CODE_OK;
    }
    recovery_describe(recovery, stdout);
    if (!force && !confirmed())
        return EXIT_CODE_FAILED;
    if (!recovery_run(recovery, error))
        return EXIT_CODE_FAILED;
    printf("\n%s is a cluster of its own now. Start it as before; then add new members, one after "
           "the other:\nsynod member add\n",
           recovery_name(recovery));
    return EXIT_CODE_OK;
}

static enum exit_code run_recover(struct options *options)
{
    char line[1024];
    struct text error = text_of(line, sizeof line);
    struct recovery *recovery = recovery_open(options->arguments[0], &error);
    int code = EXIT_CODE_FAILED;
    if (recovery != NULL)
        code = recover(recovery, options_bool(options, "force"), &error);
    if (error.size > 0)
        fprintf(stderr, "synod recover: %s\n", line);
    recovery_close(recovery);
    return code;
}

const struct subcommand cmd_recover = {&spec, .run = run_recover};
