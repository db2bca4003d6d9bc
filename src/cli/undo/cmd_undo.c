/* synod undo: its flags, and the checks of their combination. */
#include "archive/options/replay.h"
#include "cli/cli.h"
#include "undo/undo.h"

#include <string.h>

static const struct option flags[] = {
    {"apply", OPTION_BOOL, .group = "Changes",
     .help = "write the changes; the default is a preview"},
    {"delete-new", OPTION_BOOL, .help = "also delete the keys that did not exist at that time"},
    {"unchanged-since", OPTION_NUMBER, .maximum = INT64_MAX, .hint = "REVISION",
     .help = "keep edits after this revision (Consul: index), and report them as conflicts; the "
             "preview prints it"},
    {"resume", OPTION_STRING, .hint = "FILE",
     .help = "continue an interrupted undo from its plan; --apply prints that command before it "
             "writes"},
    {"limit", OPTION_NUMBER, .preset = "20", .maximum = INT64_MAX,
     .help = "keys to list for each kind of change; 0 lists all, as --json does"},
    {"match", OPTION_LIST, .group = "Keys", .hint = "GLOB,...",
     .help = "only the keys under PREFIX that match one of these patterns as a whole; * also "
             "matches /"},
    {"all-keys", OPTION_BOOL, .help = "allow an empty PREFIX"},
    {"consul", OPTION_BOOL, .help = "Consul's keys instead of etcd's; needs --from"},
    {"from", OPTION_STRING, .group = "Source", .hint = "ARCHIVE",
     .help = "read the earlier state from this archive instead of the cluster's history"},
    {"other-cluster", OPTION_BOOL, .help = "accept an archive with another cluster ID"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "undo",
    .summary = "put the keys under a prefix back to an earlier time",
    .arguments = "PREFIX",
    .description =
        "Shows how the keys differ from an earlier time or revision, and prints the command\n"
        "that applies this difference. That command keeps any edit made after the preview, and\n"
        "reports it as a conflict. It is safe to repeat. The changes are new revisions, and\n"
        "are atomic only if they fit into one transaction.\n"
        "Before it writes, it saves the changes, including their values, in $TMPDIR or /var/tmp.\n"
        "It removes that file when it has finished.\n"
        "If a wrong clock makes a time ambiguous, it lists the possible revisions and fails.\n"
        "Keys with a lease or session, and Consul's locks and semaphores, are skipped.\n"
        "So are Kubernetes' Lease objects, unless PREFIX is within /registry/leases/, a\n"
        "ConfigMap or Endpoints that holds an election, unless PREFIX is its whole key, and a\n"
        "prefix that has moved to another shard.\n"
        "A barrier's phase and a state machine's keys are skipped too. A state machine's deleted\n"
        "or overwritten record comes back only if its snapshot and log are still complete.\n"
        "A compacted time needs --from (see synod help archive).\n"
        "Exit codes: 0 success, 1 conflicts or an error, 2 usage error, 4 cannot connect\n"
        "(nothing was written), 5 lost the cluster while writing (run the printed command).\n",
    .examples = "  synod undo config/ --as-of 10m            show what would change\n"
                "  synod undo config/ --revision 42 --apply\n"
                "  synod undo config/ --as-of 2d --from s3://bucket/prod --key-file backup.key\n"
                "  synod undo /registry/ --as-of 3m --match '/registry/*/shop/*' \\\n"
                "      --match /registry/namespaces/shop     one Kubernetes namespace\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {replay_flags, flags, archive_flags, session_flags},
};

static enum exit_code check_resume_flags(const struct options *options)
{
    static const char *const planned[] = {
        "as-of", "revision", "slot",       "history",         "from",
        "match", "consul",   "delete-new", "unchanged-since", "other-cluster"};
    for (size_t i = 0; i < COUNT_OF(planned); i++) {
        if (options_given(options, planned[i]))
            return usage_error(options, "--resume cannot be combined with --%s", planned[i]);
    }
    return EXIT_CODE_OK;
}

static enum exit_code check_flags(const struct options *options)
{
    if (options_given(options, "resume"))
        return check_resume_flags(options);
    static const char *const need_archive[] = {"consul", "slot", "history"};
    bool from = options_given(options, "from");
    size_t patterns;
    (void)options_list(options, "match", &patterns);
    if (options_given(options, "match") && patterns == 0)
        return usage_error(options, "--match needs a pattern; omit it to select all of PREFIX");
    if (options->arguments[0][0] == '\0' && !options_bool(options, "all-keys"))
        return usage_error(options, "an empty PREFIX selects every key: add --all-keys to confirm");
    for (size_t i = 0; !from && i < COUNT_OF(need_archive); i++) {
        if (options_given(options, need_archive[i]))
            return usage_error(options, "--%s needs --from ARCHIVE", need_archive[i]);
    }
    if (!from && options_given(options, "as-of") == options_given(options, "revision"))
        return usage_error(options, "specify either --as-of TIME or --revision REVISION");
    if (!from && options_given(options, "as-of") &&
        strcmp(options_string(options, "as-of"), "latest") == 0)
        return usage_error(options, "--as-of latest needs --from ARCHIVE");
    if (!from && options_given(options, "revision") && options_number(options, "revision") < 1)
        return usage_error(options, "--revision must be 1 or higher");
    return EXIT_CODE_OK;
}

static enum exit_code run(struct session *session, const struct options *options)
{
    enum exit_code code = check_flags(options);
    if (code != EXIT_CODE_OK)
        return code;
    return undo_prefix(session, options);
}

const struct subcommand cmd_undo = {&spec, .in_session = run};
