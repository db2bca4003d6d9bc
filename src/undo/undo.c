/* The steps of an undo: find the earlier state, then compare or follow a saved plan. */
#include "undo/undo.h"

#include "undo/internal.h"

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
    code = opened_archive_open(undo->options, options_string(undo->options, "from"), &opened);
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
    opened_archive_close(&opened);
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

enum exit_code undo_prefix(struct session *session, const struct options *options)
{
    struct undo undo = {
        .session = session,
        .options = options,
        .model = options_bool(options, "consul") ? &undo_consul : &undo_etcd,
        .prefix = options->arguments[0],
        .apply = options_bool(options, "apply"),
        .delete_new = options_bool(options, "delete-new"),
        .unchanged_since = (uint64_t)options_number(options, "unchanged-since"),
        .resumed = options_given(options, "resume"),
        .from_archive = options_given(options, "from"),
        .report.progress_ns = uv_hrtime(),
    };
    undo_plan_init(&undo.plan);
    arena_init(&undo.shards.arena, session_mem());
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
