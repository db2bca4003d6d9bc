/* synod status: queries every member, shows them side by side, and ends with the cluster's
 * health. */
#include "cli/cli.h"
#include "cli/status/may_stop.h"
#include "cli/status/survey.h"

#include <unistd.h>

static const struct option flags[] = {
    {"watch", OPTION_BOOL, .group = "Flags",
     .help =
         "refresh every second until Ctrl-C; in a pipe, print only when the health status changes"},
    {"cluster", OPTION_BOOL,
     .help = "with --per-endpoint or etcd: show all members, not only the given endpoints"},
    {"per-endpoint", OPTION_BOOL,
     .help = "show etcd's Status response of each endpoint instead of the cluster's health"},
    {"may-stop", OPTION_BOOL,
     .help = "ask whether the cluster can spare one member now; the only endpoint is that "
             "member's metrics URL"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "status",
    .summary = "show cluster health, problems and remaining fault tolerance",
    .description =
        "One endpoint is enough; the other members are discovered from it. After a split,\n"
        "list an endpoint of each shard. The command then shows every cluster, checks that each\n"
        "moved prefix has exactly one owner, and exits with the worst health status.\n\n"
        "  SLOTS      consensus log entries that the member has applied\n"
        "  LAG        how many slots it is behind; <= marks an estimate from the last report of\n"
        "             a member that did not respond\n"
        "  CONTACT    time since another member last heard from it\n"
        "  SYNC P99   disk sync latency over the last minute\n"
        "  QUOTA      how much of its quota the data of all protocols uses\n"
        "  AGE        how stale its state may be (with --max-staleness)\n"
        "  VERSION    its Synod version\n\n"
        "The cluster version limits a rollback: releases before the one shown cannot run.\n"
        "Lines below the table give backups, certificates, the quota and settings.\n"
        "Notices, such as a certificate that expires soon, leave the exit code at 0.\n"
        "Columns that do not fit are omitted; --json includes everything. Every member also\n"
        "serves this information as a web dashboard at its client URL.\n"
        "Exit codes: 0 healthy, 1 degraded, 2 usage error, 3 no quorum or no leader, 4 no\n"
        "member reported a status.\n"
        "Against etcd, --per-endpoint is implied. It exits with 0 if all\n"
        "endpoints respond without errors, 4 if none responds, and 1 otherwise.\n"
        "--may-stop exits with 0 if the member may stop, 1 if not, and 4 without an answer.\n",
    .examples = "  synod status\n"
                "  synod status --watch\n"
                "  synod status --may-stop --endpoints http://10.0.0.1:2381\n"
                "  synod status --endpoints 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379 --json\n",
    .tables = {flags, session_flags},
};

static void print_json(struct survey *survey)
{
    json_t *document = survey->best != NULL ? json_incref(shards_document_of(survey))
                                            : json_pack("{sO}", "unanswered", survey->unanswered);
    json_dumpf(document, stdout, JSON_COMPACT | JSON_ENSURE_ASCII);
    json_decref(document);
    putchar('\n');
    fflush(stdout);
}

static enum exit_code print_health(struct survey *survey, bool json, struct live *live)
{
    if (json)
        print_json(survey);
    else if (live != NULL)
        survey_print_live(survey, live, "");
    else
        survey_print(survey, stdout);
    const char *health = survey->overall != NULL ? field_text(survey->overall, "health")
                                                 : survey_health(survey, "health");
    return survey->best == NULL              ? EXIT_CODE_UNREACHABLE
           : strcmp(health, "healthy") == 0  ? EXIT_CODE_OK
           : strcmp(health, "degraded") == 0 ? EXIT_CODE_FAILED
                                             : EXIT_CODE_NOTHING;
}

static enum exit_code status(struct session *session, const struct options *options)
{
    struct survey survey = {0};
    struct live *live = options_bool(options, "watch") ? &(struct live){0} : NULL;
    bool per_endpoint = options_bool(options, "per-endpoint");
    enum exit_code code;
    if (options_bool(options, "may-stop"))
        return may_stop_ask(session, options);
    do {
        if (!per_endpoint)
            survey_take(&survey, session);
        shards_survey(&survey, session);
        if (per_endpoint || (survey.best == NULL && survey.is_etcd))
            code = endpoints_status(session, options_bool(options, "cluster"), live);
        else
            code = print_health(&survey, session->json, live);
    } while (live != NULL && !ferror(stdout) && sleep(1) == 0);
    survey_release(&survey);
    return code;
}

const struct subcommand cmd_status = {&spec, .in_session = status};
