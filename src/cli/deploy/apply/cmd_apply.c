/* synod apply: its flags, its rounds, and how a run ends (apply.h). */
#include "cli/deploy/apply/apply.h"

#include <stdlib.h>

#define POLL_MS 100
#define QUIET_MS 2000      /* a shorter wait is not announced */
#define HOOK_GRACE_MS 5000 /* longer than an election */

static const struct option flags[] = {
    {"bootstrap", OPTION_BOOL, .group = "Changes",
     .help = "create the cluster if all listed hosts are empty, and DIR records no earlier one"},
    {"prune", OPTION_BOOL,
     .help = "also remove members and permissions that are not listed, and add a listed member "
             "again that was removed"},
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

/* --- One round -------------------------------------------------------------------------------- */

static const char *bootstrap_text(struct apply *apply)
{
    const char *text = "bootstrap the cluster with";
    for (size_t i = 0; i < apply->view.hosts_count; i++)
        text = arena_print(&apply->round, "%s%s %s", text, i > 0 ? "," : "",
                           apply->view.hosts[i].name);
    return text;
}

static void show_difference(struct apply *apply, bool exists)
{
    struct plan_step steps[2 * MEMBERS_MAX];
    size_t count = exists ? plan_forecast(&apply->view, apply->scope, steps) : 0;
    if (!exists)
        lines_add(&apply->arena, &apply->difference, bootstrap_text(apply));
    for (size_t i = 0; i < apply->changes_count; i++)
        lines_add(&apply->arena, &apply->difference, apply->changes[i].text);
    for (size_t i = 0; i < count; i++)
        lines_add(&apply->arena, &apply->difference, members_step_text(apply, steps[i]));
    report_difference(apply);
}

static enum round bootstrap(struct apply *apply, enum record_state record)
{
    if (!apply->shown) {
        text_cut(&apply->why, 0);
        if (access_plan(apply, false) != ROUND_OK)
            return ROUND_FAILED;
        show_difference(apply, false);
        return apply->dry_run ? ROUND_OK : ROUND_PROGRESS;
    }
    if (record == RECORD_REQUESTED)
        return hosts_bootstrap(apply);
    text_cut(&apply->why, 0); /* the next round reads whether another run came first */
    return record_request(apply) ? ROUND_PROGRESS : ROUND_FAILED;
}

/* Tries the members in turn, beginning with the listed one that answered last. */
static enum round reach_quorum(struct apply *apply)
{
    size_t first = apply->link_index < apply->view.hosts_count ? apply->link_index : 0;
    enum round round = ROUND_WAIT;
    for (size_t n = 0; n < apply->endpoints_count && round == ROUND_WAIT; n++) {
        size_t index = n < apply->view.hosts_count ? (first + n) % apply->view.hosts_count : n;
        if (!apply->usable[index])
            continue;
        text_cut(&apply->why, 0);
        round = link_open(apply, index);
        if (round == ROUND_OK)
            round = members_read(apply);
    }
    apply->has_quorum = round == ROUND_OK;
    if (round != ROUND_WAIT)
        return round;
    const char *failure = strchr(apply->why.data, '\n');
    failure = arena_print(&apply->round, "%s", failure != NULL ? failure : "");
    text_cut(&apply->why, 0);
    text_print(&apply->why, "a quorum%s", failure);
    plan_describe_hosts(&apply->view,
                        "Start any members that are down; `synod status` names the cause. If most "
                        "of them have lost their data, see `synod help recover`.",
                        &apply->why);
    return ROUND_WAIT;
}

/* A checkout that cannot be written is no obstacle, unless this directory began the bootstrap. */
static enum round remember(struct apply *apply, enum record_state record, uint64_t recorded_id)
{
    if (apply->dry_run || recorded_id == apply->cluster_id)
        return ROUND_OK;
    if (recorded_id != 0 && !apply->shown)
        fprintf(stderr,
                "synod apply: warning: the cluster's ID has changed from %" PRIx64 " to %" PRIx64
                ", as after a restore. Make sure that no member of the old cluster runs.\n",
                recorded_id, apply->cluster_id);
    if (record_cluster(apply))
        return ROUND_OK;
    if (record == RECORD_REQUESTED)
        return ROUND_FAILED;
    if (!apply->shown)
        report_why(apply, "warning: ");
    text_cut(&apply->why, 0);
    return ROUND_OK;
}

static enum round reconcile(struct apply *apply)
{
    enum round round = access_plan(apply, true);
    if (round != ROUND_OK)
        return round;
    struct plan_step step = plan_members(&apply->view, apply->scope, &apply->why);
    if (step.verb == PLAN_REFUSE)
        return ROUND_FAILED;
    members_note(apply);
    if (!apply->shown)
        show_difference(apply, true);
    else if (apply->made.count == 0 && lines_have(&apply->difference, bootstrap_text(apply)))
        report_made(apply, bootstrap_text(apply));
    if (apply->dry_run || apply->changes_count > 0) {
        text_cut(&apply->why, 0);
        return apply->dry_run ? ROUND_OK : access_change(apply);
    }
    if (step.verb == PLAN_NOTHING)
        return ROUND_OK;
    return step.verb == PLAN_WAIT ? ROUND_WAIT : members_change(apply, step);
}

/* The record is read before the hosts are asked. In the other order, a concurrent bootstrap could
 * look like a cluster that has lost its data. */
static enum round run_round(struct apply *apply)
{
    uint64_t recorded_id;
    enum record_state record = record_read(apply, &recorded_id);
    arena_reset(&apply->round);
    apply->changes = NULL;
    apply->changes_count = 0;
    apply->kept = apply->notes = (struct lines){0};
    apply->has_quorum = false;
    text_cut(&apply->why, 0);
    hosts_ask(apply);
    enum plan_verb verb =
        plan_cluster(&apply->view, record, apply->bootstrap, apply->record_path, &apply->why);
    if (verb == PLAN_BOOTSTRAP)
        return bootstrap(apply, record);
    if (verb != PLAN_NOTHING)
        return verb == PLAN_WAIT ? ROUND_WAIT : ROUND_FAILED;
    enum round round = reach_quorum(apply);
    /* Hosts that were silent may have started while that waited for a quorum. */
    if (round == ROUND_OK && !apply->had_quorum) {
        apply->had_quorum = true;
        for (size_t i = 0; i < apply->view.hosts_count; i++) {
            if (apply->view.hosts[i].state != HOST_MEMBER)
                return ROUND_PROGRESS;
        }
    }
    if (round == ROUND_OK && !apply->clusters_match)
        round = hosts_compare(apply);
    apply->clusters_match |= round == ROUND_OK;
    if (round == ROUND_OK)
        round = remember(apply, record, recorded_id);
    return round == ROUND_OK ? reconcile(apply) : round;
}

/* --- The run ---------------------------------------------------------------------------------- */

static uint64_t now_ms(void)
{
    return uv_hrtime() / MILLISECOND;
}

/* The hook must not block a first installation, or the rollback that repairs an outage. */
static enum exit_code skip(struct apply *apply, const char *lead)
{
    report_why(apply, lead);
    fputs(
        "Continuing, because no leaving host answers or resolves. The members were not checked.\n",
        stderr);
    report_end(apply, "skipped");
    return EXIT_CODE_OK;
}

static enum exit_code fail(struct apply *apply, bool timed_out)
{
    bool may_skip = apply->hook && !apply->has_quorum;
    const char *present = may_skip ? hosts_leaving_present(apply) : NULL;
    if (may_skip && present == NULL)
        return skip(apply, timed_out ? "warning: gave up waiting for " : "warning: ");
    if (present != NULL)
        text_print(&apply->why,
                   "\n%s is about to stop and may still be a member, so stopping it is not safe.",
                   present);
    report_why(apply, timed_out ? "timed out waiting for " : "");
    if (timed_out)
        fputs(apply->sent ? "Run the command again to continue.\n" : "Nothing was changed.\n",
              stderr);
    report_end(apply, timed_out ? "timed out" : "failed");
    if (!timed_out)
        return EXIT_CODE_FAILED;
    return apply->sent ? EXIT_CODE_IN_DOUBT : EXIT_CODE_UNREACHABLE;
}

static enum exit_code run_rounds(struct apply *apply)
{
    uint64_t since_ms = now_ms();
    uint64_t quorum_ms = since_ms;
    char announced[200] = "";
    for (;;) {
        size_t made = apply->made.count;
        enum round round = run_round(apply);
        if (round == ROUND_OK)
            break;
        if (round == ROUND_FAILED)
            return fail(apply, false);
        if (round == ROUND_PROGRESS || apply->made.count > made)
            since_ms = now_ms();
        if (round == ROUND_PROGRESS || apply->has_quorum)
            quorum_ms = now_ms();
        if (round == ROUND_PROGRESS)
            continue;
        uint64_t waited_ms = now_ms() - since_ms;
        if (waited_ms >= apply->timeout_ms)
            return fail(apply, true);
        if (apply->hook && now_ms() - quorum_ms >= HOOK_GRACE_MS) {
            if (hosts_leaving_present(apply) == NULL)
                return skip(apply, "warning: gave up waiting for ");
            quorum_ms = now_ms();
        }
        size_t size = min_u64(strcspn(apply->why.data, "\n"), sizeof announced - 1);
        if (waited_ms >= QUIET_MS && !bytes_is(bytes_of(apply->why.data, size), announced)) {
            (void)bytes_to_string(bytes_of(apply->why.data, size), announced, sizeof announced);
            report_why(apply, "waiting for ");
        }
        uv_sleep((unsigned)min_u64(POLL_MS + waited_ms / 20, 10 * POLL_MS));
    }
    report_end(apply, apply->dry_run ? "dry run" : "done");
    return EXIT_CODE_OK;
}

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
        code = link_init(apply) ? run_rounds(apply) : fail(apply, false);
    if (apply->session.synod != NULL)
        session_release(&apply->session);
    description_release(&apply->description);
    arena_release(&apply->round);
    arena_release(&apply->arena);
    free(apply);
    return code;
}

const struct subcommand cmd_apply = {&spec, .run = run};
