/* synod undo: the flags, and the choice of the earlier state. */
#include "undo/internal.h"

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
        "So are Kubernetes' Lease objects, unless PREFIX is within /registry/leases/, and a\n"
        "prefix that has moved to another shard.\n"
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

static enum exit_code ask_cluster_id(struct undo *undo)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    enum exit_code code = session_call(undo->session, &rpc_member_list, &request.base);
    const Etcdserverpb__MemberListResponse *members = session_response(undo->session);
    if (code == EXIT_CODE_OK)
        undo->cluster = members->header != NULL ? members->header->cluster_id : 0;
    return code;
}

static enum exit_code load_plan(struct undo *undo)
{
    undo_plan_load(undo);
    uint64_t planned = undo->cluster;
    enum exit_code code = undo->code == EXIT_CODE_OK ? ask_cluster_id(undo) : undo->code;
    if (code != EXIT_CODE_OK || undo->cluster == planned)
        return code;
    fprintf(stderr,
            "synod undo: the plan is for cluster %" PRIx64 ", but this is cluster %" PRIx64
            ": check --endpoints\n",
            planned, undo->cluster);
    return EXIT_CODE_FAILED;
}

static enum exit_code replay_archive(struct undo *undo)
{
    struct opened_archive opened;
    enum exit_code code = ask_cluster_id(undo);
    if (code != EXIT_CODE_OK)
        return code;
    uint64_t cluster = undo->cluster;
    code = cli_archive_open(undo->options, options_string(undo->options, "from"), &opened);
    if (code == EXIT_CODE_OK)
        code = replay_to_target(&opened, undo->options, &undo->source);
    if (code != EXIT_CODE_OK) {
        undo->source.machine = NULL;
    } else if (undo->source.cluster != cluster && !options_bool(undo->options, "other-cluster")) {
        fprintf(stderr,
                "synod undo: the archive is of cluster %" PRIx64 ", but this is cluster %" PRIx64
                ": check --from and --endpoints, or add --other-cluster\n",
                undo->source.cluster, cluster);
        code = EXIT_CODE_FAILED;
    } else if (undo->model == &undo_etcd && !undo_check_arrival(undo, &opened)) {
        code = EXIT_CODE_FAILED;
    }
    cli_archive_close(&opened);
    return code;
}

static void run(struct undo *undo)
{
    undo->model->open(undo);
    if (!undo->resumed && !options_given(undo->options, "unchanged-since"))
        undo->unchanged_since = undo->revision;
    if (undo->code == EXIT_CODE_OK && undo->unchanged_since > undo->revision) {
        fprintf(stderr,
                "synod undo: %s %" PRIu64 " is ahead of this cluster, which is at "
                "%" PRIu64 ": check --endpoints, and run the preview again\n",
                undo->resumed ? "the plan's revision" : "--unchanged-since", undo->unchanged_since,
                undo->revision);
        undo->code = EXIT_CODE_FAILED;
    }
    if (undo->code == EXIT_CODE_OK && undo->resumed)
        undo_follow_plan(undo);
    else if (undo->code == EXIT_CODE_OK)
        undo_compare(undo);
    if (undo->code == EXIT_CODE_OK && undo->report.counts[UNDO_CONFLICT] > 0)
        undo->code = EXIT_CODE_FAILED;
    undo->model->close(undo);
}

static enum exit_code undo_prefix(struct session *session, const struct options *options)
{
    struct undo undo = {
        .session = session,
        .options = options,
        .model = options_bool(options, "consul") ? &undo_consul : &undo_etcd,
        .code = check_flags(options),
        .prefix = options->arguments[0],
        .apply = options_bool(options, "apply"),
        .delete_new = options_bool(options, "delete-new"),
        .unchanged_since = (uint64_t)options_number(options, "unchanged-since"),
        .resumed = options_given(options, "resume"),
        .from_archive = options_given(options, "from"),
        .report.progress_ns = uv_hrtime(),
    };
    undo_plan_init(&undo.plan);
    arena_init(&undo.shards.arena, cli_mem());
    if (undo.code == EXIT_CODE_OK)
        undo.code = range_of_prefix(options, undo.prefix, &undo.range);
    if (undo.code == EXIT_CODE_OK && undo.resumed)
        undo.code = load_plan(&undo);
    else if (undo.code == EXIT_CODE_OK)
        undo.code = undo.from_archive ? replay_archive(&undo) : undo_find_revision(&undo);
    if (undo.code == EXIT_CODE_OK)
        run(&undo);
    if (undo.source.machine != NULL)
        machine_free(undo.source.machine);
    undo_plan_release(&undo.plan);
    arena_release(&undo.shards.arena);
    return undo.code;
}

const struct subcommand cmd_undo = {&spec, .in_session = undo_prefix};
