/* synod apply: its flags, and the checks of their combination. */
#include "cli/cli.h"
#include "cli/serve/rules.h"
#include "deploy/deploy.h"

static const struct option flags[] = {
    {"bootstrap", OPTION_BOOL, .group = "Changes",
     .help = "create the cluster if all listed hosts are empty, and DIR records no earlier one"},
    {"prune", OPTION_BOOL,
     .help = "also remove members, permissions, and the users and role grants that apply has made, "
             "if they are not listed; add a listed member again that was removed; and with --ssh, "
             "stop the services on former hosts, and erase their secrets"},
    {"set-passwords", OPTION_BOOL,
     .help = "give users the passwords in DIR/secrets, if those fail; never root's"},
    {"overwrite", OPTION_BOOL,
     .help = "go on although DIR does not start from the newest description, or a restore was "
             "interrupted; keep unlisted users that may have been made by hand; and give up a "
             "former host whose script fails"},
    {"previous", OPTION_LIST, .hint = "FILE,...",
     .help = "for a pipeline that does not commit DIR/bootstrapped: the earlier versions of "
             "cluster.yaml, the newest first"},
    {"dry-run", OPTION_BOOL, .help = "print the changes, and make none"},
    {"timeout", OPTION_DURATION, .preset = "2m", .minimum = 1000000,
     .maximum = INT64_C(604800000000000), .help = "time limit for each wait"},
    {"json", OPTION_BOOL, .help = "print JSON"},
    {"ssh", OPTION_BOOL, .group = "Hosts",
     .help = "also install the hosts' folders, with your ssh, scp and the hosts' sudo"},
    {"force", OPTION_BOOL,
     .help = "with --ssh: restart members that the quorum needs, or restore a snapshot from before "
             "a shard split"},
    {"restore", OPTION_STRING, .group = "Restore", .hint = "FILE",
     .help = "with --ssh: stop all members, and replace their data with this snapshot"},
    {"bump-revision", OPTION_NUMBER, .preset = "0", .maximum = INT64_MAX / 2,
     .help = "ignored, because every restore raises the revision"},
    {"gone", OPTION_LIST, .hint = "NAME,...",
     .help = "restore without these members, which must never start with their old data"},
    {"old-users", OPTION_BOOL,
     .help = "restore the snapshot's users, roles and Consul tokens, instead of keeping the "
             "cluster's. What apply has taken away stays away"},
    {"yes", OPTION_BOOL, .help = "restore without asking for confirmation"},
    {"leaving", OPTION_LIST, .group = "Helm chart", .hint = "HOST,...",
     .help = "for the Helm chart's hook: the hosts that are about to stop. Without a quorum or "
             "usable secrets, succeed with a warning if none of them exists"},
    {"keep-members", OPTION_BOOL,
     .help = "for the Helm chart's Job: add no members, because its list may be outdated"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "apply",
    .summary = "make a cluster's members and users match its description",
    .arguments = "DIR",
    .description =
        "Compares DIR/cluster.yaml (see synod help init) with the cluster, prints the\n"
        "difference, and makes the changes. It logs in as root with the files in DIR/secrets.\n"
        "You can interrupt it, and run it again.\n"
        "\n"
        "It adds members, users and permissions, and enables authentication. With --prune it\n"
        "removes a dead member at once, and a live one when all listed members vote. It changes\n"
        "passwords only with --set-passwords. It names hosts with other settings or older\n"
        "certificates, and still exits with 0. It fails if the cluster is split or refuses\n"
        "writes, if access that is not listed needs --prune, or if a password is left unset.\n"
        "\n"
        "With --ssh it also runs synod init, and installs the folders, one host at a time and the\n"
        "leader last. A member restarts if its settings or the installed program have changed.\n"
        "The first failed install ends the run. A host that ssh cannot reach, or a restart that\n"
        "the quorum cannot spare, is skipped, and the run fails at its end. Set users, keys and\n"
        "ports in ~/.ssh/config.\n"
        "\n"
        "A run that changes anything must start from the newest applied description. The file\n"
        "DIR/bootstrapped shows where this checkout starts, and prevents a second bootstrap.\n"
        "Commit it together with cluster.yaml.\n"
        "Exit codes: 0 success, 1 refused or failed, 2 usage error or invalid description,\n"
        "4 timed out with nothing changed, 5 timed out after a change (run it again).\n",
    .examples = "  synod apply prod --ssh --bootstrap\n"
                "  synod apply prod --ssh\n"
                "  synod apply prod --prune --dry-run\n"
                "  synod apply prod --ssh --restore backup.db\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags},
};

static bool is_set(const struct options *options, const char *name)
{
    return options_flag(options, name)->kind == OPTION_BOOL ? options_bool(options, name)
                                                            : options_given(options, name);
}

static enum exit_code check_flags(const struct options *options)
{
    static const char *const needs[][2] = {
        {"force", "ssh"},    {"restore", "ssh"},       {"bump-revision", "restore"},
        {"gone", "restore"}, {"old-users", "restore"}, {"yes", "restore"}};
    static const char *const excludes[][2] = {
        {"prune", "keep-members"}, {"ssh", "leaving"}, {"restore", "bootstrap"}};
    for (size_t i = 0; i < COUNT_OF(needs); i++) {
        if (is_set(options, needs[i][0]) && !is_set(options, needs[i][1]))
            return usage_error(options, "--%s needs --%s", needs[i][0], needs[i][1]);
    }
    for (size_t i = 0; i < COUNT_OF(excludes); i++) {
        if (is_set(options, excludes[i][0]) && is_set(options, excludes[i][1]))
            return usage_error(options, "use only one of --%s and --%s", excludes[i][0],
                               excludes[i][1]);
    }
    return EXIT_CODE_OK;
}

static enum exit_code run(struct options *options)
{
    enum exit_code code = check_flags(options);
    if (code != EXIT_CODE_OK)
        return code;
    return deploy_apply(options, &serve_rules);
}

const struct subcommand cmd_apply = {&spec, .run = run};
