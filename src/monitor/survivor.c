/* Recognizes a cluster in which so many voters have lost state that none can recover its vote, and
 * chooses the member for `synod recover`. That command can lose writes, so any doubt means that no
 * member is chosen. */
#include "monitor/health.h"

static bool is_lost_for_good(const struct view *view, const struct cluster_health *health)
{
    const struct configuration *configuration = view->configuration;
    member_set voters = configuration_voters(configuration);
    member_set remembering = 0; /* includes unconfirmed copies, and members that are catching up */
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        bool voter = (voters & MEMBER_BIT(i)) != 0;
        if (voter && !view->members[i].reported)
            return false;
        if (!view->members[i].reported)
            continue;
        /* In a later configuration, there may be voters that the observer does not know. */
        if (report->era > view->members[view->self].report.era || report->bootstrapping ||
            report->installing || report->directory_lost)
            return false;
        remembering |= voter && !report->lost ? MEMBER_BIT(i) : 0;
    }
    /* The last two are the conditions of recovery_possible (replica/recovery/rules.c). */
    return health->leader < 0 && health->differing == 0 &&
           !quorum_suffices(&configuration->quorums, remembering) &&
           !quorum_intersects_in(&configuration->quorums, configuration->count, remembering);
}

/* How many entries a recovery from this member keeps. Unapplied entries may have been acknowledged,
 * unless a later leader has replaced them. */
static uint64_t entries_kept(const struct report *report, uint64_t latest_term)
{
    return report->slot + (report->accepted_term >= latest_term ? report->unapplied : 0);
}

int health_find_survivor(const struct view *view, const struct cluster_health *health)
{
    uint64_t latest_term = 0;
    uint64_t best = 0;
    int survivor = -1;
    if (!is_lost_for_good(view, health))
        return -1;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported)
            latest_term = max_u64(latest_term, view->members[i].report.applied_term);
    }
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        uint64_t kept = view->members[i].reported ? entries_kept(report, latest_term) : 0;
        uint64_t score = 2 * kept + (report->lost == 0); /* in a tie, an intact member wins */
        if (kept > 0 && score > best) {
            best = score;
            survivor = (int)i;
        }
    }
    return survivor;
}

static member_set with_files_aside(const struct view *view)
{
    member_set set = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++)
        set |= view->members[i].reported && view->members[i].report.set_aside ? MEMBER_BIT(i) : 0;
    return set;
}

/* A member without data knows only the first configuration. Later members may be intact. */
bool health_is_set_aside(const struct view *view)
{
    const struct cluster_health leaderless = {.leader = -1};
    return !view->grown && view->self < view->configuration->count && with_files_aside(view) != 0 &&
           is_lost_for_good(view, &leaderless) && health_find_survivor(view, &leaderless) < 0;
}

/* The identity file shows that members were added, but not that any were removed. */
bool health_is_blind(const struct view *view)
{
    return view->set_aside &&
           (view->grown || (view->self < view->configuration->count &&
                            health_alive(view) != configuration_all(view->configuration)));
}

void health_warn_set_aside(const struct view *view, struct cluster_health *health)
{
    member_set set = with_files_aside(view);
    if (set == 0 && !view->set_aside)
        return;
    health_warn(health, "set aside", set,
                "the data of %s was set aside: it is in damaged/ in the data directory",
                set != 0 ? view_names(view, set, " and ").text : "this member");
    health_advise(health, "Do not empty any data directory.");
    if (health->survivor >= 0 || health_is_set_aside(view))
        health_advise(health, "Stop all members, run `synod recover DATA_DIR` on each, and answer "
                              "no: it shows how much is intact.");
    else
        health_advise(
            health,
            "Start all members. Only if half or more have lost their data, stop all members, run "
            "`synod recover DATA_DIR` on each, and answer no: it shows how much is intact.");
    health_advise(health, "Run it again on the member with the longest log, answer yes, and start "
                          "that member. If a backup is newer, restore that instead.");
}
