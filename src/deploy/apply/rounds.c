/* The rounds of `synod apply`, and how a run ends (apply.h). */
#include "deploy/apply/checkout.h"
#include "deploy/apply/former.h"
#include "deploy/apply/moves.h"
#include "deploy/apply/verify.h"

#define POLL_MS 100
#define QUIET_MS 2000 /* a shorter wait is not announced */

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
    if (!plan_describe_hosts(&apply->view, &apply->why))
        text_print(&apply->why,
                   "\nStart any members that are down; `synod status` names the cause. If most of "
                   "them have lost their data, see %s.",
                   apply->view.chart ? PLAN_CHART_RECOVERY : "`synod help recover`");
    return ROUND_WAIT;
}

/* A checkout that cannot be written is no obstacle, unless this directory began the bootstrap. */
static enum round remember(struct apply *apply, enum record_state record, uint64_t recorded_id)
{
    bool known = recorded_id == apply->cluster_id;
    if (apply->dry_run)
        return ROUND_OK;
    if (!known && recorded_id != 0 && !apply->shown)
        fprintf(stderr,
                "synod apply: warning: the cluster's ID has changed from %" PRIx64 " to %" PRIx64
                ", as after a restore. Make sure that no member of the old cluster runs.\n",
                recorded_id, apply->cluster_id);
    known = known || record_append(apply, "cluster",
                                   arena_print(&apply->round, "%" PRIx64, apply->cluster_id));
    if (known && moves_record(apply))
        return ROUND_OK;
    if (!known && record == RECORD_REQUESTED)
        return ROUND_FAILED;
    if (!apply->shown)
        report_why(apply, "warning: ");
    text_cut(&apply->why, 0);
    return ROUND_OK;
}

static enum round reconcile(struct apply *apply)
{
    enum round round = checkout_read(apply);
    if (round == ROUND_OK)
        round = access_plan(apply, true);
    if (round != ROUND_OK)
        return round;
    struct plan_step step = plan_members(&apply->view, apply->scope, &apply->why);
    if (step.verb == PLAN_REFUSE) {
        (void)checkout_allows(apply); /* an outdated checkout is the likelier cause */
        return ROUND_FAILED;
    }
    members_note(apply);
    drift_note(apply);
    former_note(apply);
    round = checkout_round(apply, apply->changes_count > 0 || step.verb != PLAN_NOTHING);
    if (round != ROUND_OK)
        return round;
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
static enum record_state begin_round(struct apply *apply, uint64_t *ret_recorded_id)
{
    enum record_state record = record_read(apply, ret_recorded_id);
    arena_reset(&apply->round);
    apply->changes = NULL;
    apply->changes_count = 0;
    apply->granted = (struct facts){0};
    apply->knows_granted = false;
    apply->unlisted = apply->unset = (struct lines){0};
    apply->kept = apply->notes = apply->unchecked = (struct lines){0};
    apply->has_quorum = false;
    text_cut(&apply->why, 0);
    hosts_ask(apply);
    return record;
}

static enum round run_round(struct apply *apply)
{
    uint64_t recorded_id;
    enum record_state record = begin_round(apply, &recorded_id);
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

bool rounds_observe(struct apply *apply)
{
    uint64_t recorded_id;
    enum record_state record = begin_round(apply, &recorded_id);
    if (plan_cluster(&apply->view, record, apply->bootstrap, apply->record_path, &apply->why) ==
        PLAN_NOTHING)
        (void)reach_quorum(apply);
    text_cut(&apply->why, 0);
    if (apply->has_quorum &&
        plan_members(&apply->view, apply->scope, &apply->why).verb == PLAN_REFUSE)
        return false;
    text_cut(&apply->why, 0);
    return true;
}

/* --- The run ---------------------------------------------------------------------------------- */

uint64_t now_ms(void)
{
    return uv_hrtime() / MILLISECOND;
}

/* The hook must not block a first installation, or the rollback that repairs an outage. */
static enum exit_code skip(struct apply *apply, const char *lead)
{
    report_why(apply, lead);
    fputs("Continuing, because this change removes no host that exists. The members were not "
          "checked.\n",
          stderr);
    report_end(apply, "skipped");
    return EXIT_CODE_OK;
}

enum exit_code rounds_fail(struct apply *apply, bool timed_out)
{
    bool may_skip = apply->hook && !apply->has_quorum;
    const char *problem = may_skip ? hook_problem(apply) : NULL;
    if (may_skip && problem == NULL)
        return skip(apply, timed_out ? "warning: gave up waiting for " : "warning: ");
    if (problem != NULL)
        text_print(&apply->why, "\n%s", problem);
    report_why(apply, timed_out ? "timed out waiting for " : "");
    if (timed_out)
        fputs(apply->sent ? "Run the command again to continue.\n" : "Nothing was changed.\n",
              stderr);
    report_end(apply, timed_out ? "timed out" : "failed");
    if (!timed_out)
        return EXIT_CODE_FAILED;
    return apply->sent ? EXIT_CODE_IN_DOUBT : EXIT_CODE_UNREACHABLE;
}

enum exit_code rounds_run(struct apply *apply, bool verifies)
{
    uint64_t since_ms = now_ms();
    uint64_t quorum_ms = since_ms;
    char announced[200] = "";
    apply->clusters_match = false;
    for (;;) {
        size_t made = apply->made.count;
        enum round round = run_round(apply);
        if (round == ROUND_OK && verifies && apply->has_quorum)
            round = verify_cluster(apply);
        if (round == ROUND_OK)
            break;
        if (round == ROUND_FAILED)
            return rounds_fail(apply, false);
        if (round == ROUND_PROGRESS || apply->made.count > made)
            since_ms = now_ms();
        if (round == ROUND_PROGRESS || apply->has_quorum)
            quorum_ms = now_ms();
        if (round == ROUND_PROGRESS)
            continue;
        uint64_t waited_ms = now_ms() - since_ms;
        if (waited_ms >= apply->timeout_ms)
            return rounds_fail(apply, true);
        if (apply->hook && now_ms() - quorum_ms >= HOOK_GRACE_MS) {
            if (hook_problem(apply) == NULL)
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
    if (!apply->is_excused)
        text_cut(&apply->why, 0);
    return EXIT_CODE_OK;
}
