/* synod upgrade finish: raises the cluster version, once every member runs this release. */
#include "cli/cluster/cluster.h"
#include "quorum/releases.h"

static const struct options_spec spec = {
    .command = "upgrade",
    .arguments = "finish",
    .summary = "finish a rolling upgrade, which rules out a rollback",
    .description =
        "An upgraded cluster keeps the previous release's cluster version, so that you can roll\n"
        "it back. Run this once every member and archiver runs the new release, and you want to\n"
        "keep it. It turns on the features that need the new version. The previous release then\n"
        "refuses to start. Running it again changes nothing. With authentication, log in as "
        "root.\n",
    .examples = "  synod status && synod upgrade finish\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {session_flags},
};

static const struct rpc_method rpc_finish_upgrade = {
    "/synod.Cluster/FinishUpgrade", &synod__agreement_response__descriptor, "synod status"};

static void print_finished(const struct session *session)
{
    const Synod__AgreementResponse *response = session_response(session);
    const char *release = oldest_release((uint16_t)response->cluster_version);
    if (!session->json) {
        printf("The upgrade is finished. Cluster version: %" PRIu32
               " (oldest release that can run: %s)\n",
               response->cluster_version, release);
        return;
    }
    struct json json = json_begin();
    json_u64(&json, "cluster_version", response->cluster_version);
    json_text(&json, "oldest_release", release);
    json_end(&json);
}

static enum exit_code upgrade(struct session *session, const struct options *options)
{
    Synod__AgreementRequest request = SYNOD__AGREEMENT_REQUEST__INIT;
    if (strcmp(options->arguments[0], "finish") != 0)
        return usage_error(options, "unknown action \"%s\": use finish", options->arguments[0]);
    enum exit_code code = session_try(session, &rpc_finish_upgrade, &request.base);
    const Synod__AgreementResponse *response = session_response(session);
    /* The previous release answers that its own upgrade is finished. */
    bool is_older = code == EXIT_CODE_OK && response->cluster_version < CLUSTER_VERSION_LATEST;
    if (is_older || session->rpc.status.code == GRPC_UNIMPLEMENTED) {
        fputs("synod upgrade: this endpoint is a proxy, or does not run Synod " SYNOD_VERSION
              ": start that release on every member first, and give a member as the endpoint\n",
              stderr);
        return EXIT_CODE_FAILED;
    }
    if (code == EXIT_CODE_OK)
        print_finished(session);
    else
        session_explain(session, &rpc_finish_upgrade, code);
    return code;
}

const struct subcommand cmd_upgrade = {&spec, .in_session = upgrade};
