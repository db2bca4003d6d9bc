/* Runs all checks. */
#include "monitor/warnings/warnings.h"

/* Adds the most severe warnings first, and causes before effects: a cut link before the lag. */
void health_find_warnings(const struct view *view, struct cluster_health *health)
{
    static void (*const checks[])(const struct view *, uint32_t, struct cluster_health *) = {
        health_find_release, health_find_caller, health_find_disk,  health_find_vote,
        health_find_speed,   health_find_doubt,  health_find_clock, health_find_log};
    health_find_divergence(view, health);
    health_find_lost_quorum(view, health);
    if (view->no_space)
        health_find_quota(view, health);
    health_find_certificates(view, health);
    health_find_authentication(view, health);
    health_find_absent(view, health);
    health_find_cuts(view, true, health);
    health_find_cuts(view, false, health);
    health_find_connecting(view, health);
    for (size_t check = 0; check < COUNT_OF(checks); check++) {
        for (uint32_t i = 0; i < view->configuration->count; i++) {
            if (view->members[i].reported)
                checks[check](view, i, health);
        }
    }
    if (!view->no_space)
        health_find_quota(view, health);
    health_find_imports(view, health);
    health_find_expiry(view, health);
    health_find_limits(view, health);
    health_find_archive(view, health);
}
