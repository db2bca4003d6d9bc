/* synod recover: shows what may be lost, asks, and makes one member a cluster of its own. */
#include "cli/backup/backup.h"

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

static void describe_data(const struct recovery_report *report)
{
    char when[64] = "";
    time_t seconds = (time_t)(report->newest_ms / 1000);
    struct tm parts;
    if (report->newest_ms != 0 && gmtime_r(&seconds, &parts) != NULL)
        strftime(when, sizeof when, ", the newest of %Y-%m-%d %H:%M:%S UTC", &parts);
    printf("has       the log up to entry %" PRIu64 "%s\n", report->slot_proposed, when);
    if (report->slot_proposed > report->slot_applied)
        printf("          It does not know whether entry %" PRIu64
               " and what follows were decided: they will count.\n",
               report->slot_applied + 1);
    if (!report->votes)
        printf("          It had no vote, so it may lack much: rather take a member that had "
               "one.\n");
}

static void describe(const struct recovery_report *report)
{
    print_safely(stdout, "member    %.*s, %016" PRIx64 " of the cluster %016" PRIx64 "\n",
                 (int)report->self.name.size, (const char *)report->self.name.data, report->self.id,
                 report->cluster);
    describe_data(report);
    for (uint32_t i = 0; i < report->others_count; i++) {
        const struct recovery_member *other = &report->others[i];
        print_safely(stdout, "gives up  %.*s, %016" PRIx64 ", %.*s\n", (int)other->name.size,
                     (const char *)other->name.data, other->id, (int)other->peer_url.size,
                     (const char *)other->peer_url.data);
    }
    printf("\nWrites that were acknowledged and never reached this member are lost, and "
           "nobody can tell from\nhere which. The members that are given up cannot come back: "
           "their data directories are of no\nuse any more. If one of them can still be "
           "read, look what it has before you go on.\n");
}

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

static bool recover(struct recovery *recovery, bool force)
{
    struct recovery_report report;
    char name[IDENTITY_NAME_MAX];
    recovery_describe(recovery, &report);
    (void)bytes_to_string(report.self.name, name, sizeof name);
    if (report.alone) {
        print_safely(stdout, "%s is alone in its cluster already: start it\n", name);
        return true;
    }
    describe(&report);
    if (!(force || confirmed()) || !recovery_run(recovery))
        return false;
    print_safely(
        stdout,
        "\n%s is a cluster of its own now. Start it as before; then add new members, one after "
        "the other:\nsynod member add\n",
        name);
    return true;
}

static enum exit_code run_recover(struct options *options)
{
    char line[1024];
    struct text error = text_of(line, sizeof line);
    struct recovery *recovery = recovery_open(options->arguments[0], &error);
    bool good = recovery != NULL && recover(recovery, options_bool(options, "force"));
    recovery_close(recovery);
    if (!good && error.size > 0)
        print_safely(stderr, "synod recover: %s\n", line);
    return good ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}

const struct subcommand cmd_recover = {&spec, .run = run_recover};
