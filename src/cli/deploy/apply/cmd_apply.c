/* synod apply: its flags, and the hosts that they name (apply.h). */
#include "cli/deploy/apply/apply.h"

#include <stdlib.h>

static const struct option flags[] = {
    {"bootstrap", OPTION_BOOL, .group = "Changes",
     .help = "create the cluster if all listed hosts are empty, and DIR records no earlier one"},
    {"prune", OPTION_BOOL,
     .help = "also remove members and permissions that are not listed, and add a listed member "
             "again that was removed"},
    {"set-passwords", OPTION_BOOL,
     .help = "give users the passwords in DIR/secrets, if those fail; never root's"},
    {"dry-run", OPTION_BOOL, .help = "print the changes, and make none"},
    {"timeout", OPTION_DURATION, .preset = "2m", .minimum = 1000000,
     .maximum = INT64_C(604800000000000), .help = "time limit for each wait"},
    {"leaving", OPTION_LIST, .hint = "HOST,...",
     .help = "for the Helm chart's hook: the hosts that are about to stop. Without a quorum or "
             "usable secrets, succeed with a warning unless one of them answers or resolves"},
    {"keep-members", OPTION_BOOL,
     .help = "for the Helm chart's Job: add no members, because its list may be outdated"},
    {"json", OPTION_BOOL, .help = "print JSON"},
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
        "removes a dead member at once, and a live one when all listed members vote. It never\n"
        "removes a user or resets a password. Settings and certificates are not its job:\n"
        "install the hosts' folders to change them.\n"
        "\n"
        "DIR/bootstrapped records that the cluster exists, and prevents a second bootstrap.\n"
        "Keep it together with cluster.yaml.\n"
        "Exit codes: 0 success, 1 refused, 2 usage error or invalid description, 4 timed out\n"
        "with nothing changed, 5 timed out after a change (run it again).\n",
    .examples = "  synod apply prod --bootstrap\n"
                "  synod apply prod --prune --dry-run\n"
                "  synod apply prod --prune\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags},
};

static bool add_endpoint(struct apply *apply, const char *url)
{
    char error[400];
    return grpc_endpoint_parse(url, false, &apply->endpoints[apply->endpoints_count++], error,
                               sizeof error) ||
           text_fail(&apply->why, "%s", error);
}

static bool list_hosts(struct apply *apply, const struct options *options)
{
    const struct description *description = &apply->description;
    size_t count;
    const char *const *leaving = options_list(options, "leaving", &count);
    if (count > MEMBERS_MAX)
        return text_fail(&apply->why, "--leaving takes at most %d hosts", MEMBERS_MAX);
    for (size_t i = 0; i < description->members_count; i++) {
        struct plan_host *host = &apply->view.hosts[apply->view.hosts_count++];
        host->name = description->members[i].name;
        snprintf(host->peer_url, sizeof host->peer_url, "%s", description->members[i].peer_url);
        if (!add_endpoint(apply, description->members[i].client_url))
            return false;
    }
    for (size_t i = 0; i < count; i++) {
        char host[NET_HOST_MAX];
        char buffer[PLAN_URL_SIZE];
        struct text url = text_of(buffer, sizeof buffer);
        if (leaving[i][0] == '\0')
            continue;
        const char *problem = host_problem(leaving[i], host);
        if (problem != NULL)
            return text_fail(&apply->why, "--leaving: \"%s\" %s", leaving[i], problem);
        text_url(&url, description->tls ? "https" : "http", host, description->client_port);
        if (!add_endpoint(apply, buffer))
            return false;
    }
    return true;
}

static enum exit_code run(struct options *options)
{
    char why[PLAN_WHY_SIZE];
    bool keep = options_bool(options, "keep-members");
    if (keep && options_bool(options, "prune"))
        return usage_error(options, "use only one of --prune and --keep-members");
    struct apply *apply = allocated(calloc(1, sizeof *apply));
    enum exit_code code = EXIT_CODE_USAGE;
    apply->directory = options->arguments[0];
    apply->bootstrap = options_bool(options, "bootstrap");
    apply->prune = options_bool(options, "prune");
    apply->scope = apply->prune ? SCOPE_PRUNE : keep ? SCOPE_KEEP : SCOPE_ADD;
    apply->dry_run = options_bool(options, "dry-run");
    apply->set_passwords = options_bool(options, "set-passwords");
    apply->json = options_bool(options, "json");
    apply->hook = options_given(options, "leaving");
    apply->timeout_ms = (uint64_t)options_duration_ns(options, "timeout") / MILLISECOND;
    apply->why = text_of(why, sizeof why);
    snprintf(apply->record_path, sizeof apply->record_path, "%s/bootstrapped", apply->directory);
    arena_init(&apply->arena, cli_mem());
    arena_init(&apply->round, cli_mem());
    if (!description_read(apply->directory, &apply->description, &apply->why) ||
        !list_hosts(apply, options))
        report_why(apply, "");
    else
        code = link_init(apply) ? rounds_run(apply) : rounds_fail(apply, false);
    if (code == EXIT_CODE_OK && apply->why.size == 0)
        report_end(apply, apply->dry_run ? "dry run" : "done");
    if (apply->session.synod != NULL)
        session_release(&apply->session);
    description_release(&apply->description);
    arena_release(&apply->round);
    arena_release(&apply->arena);
    free(apply);
    return code;
}

const struct subcommand cmd_apply = {&spec, .run = run};
