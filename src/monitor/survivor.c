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
        if (voter && (!view->members[i].reported || report->era == 0))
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
