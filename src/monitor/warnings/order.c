/* Runs all checks, in the order in which the status shows their warnings. */
#include "monitor/warnings/warnings.h"

static void for_each_report(const struct view *view, struct cluster_health *health,
                            void (*check)(const struct view *, uint32_t, struct cluster_health *))
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported)
            check(view, i, health);
    }
}

/* The most severe come first, and causes before effects: a cut link before the lag. The first
 * warning is the headline, and those after WARNINGS_MAX are dropped. */
void health_find_warnings(const struct view *view, struct cluster_health *health)
{
    health_find_divergence(view, health);
    health_find_lost_quorum(view, health);
    health_find_full_quota(view, health);
    health_find_certificates(view, health);
    health_find_authentication(view, health);
    health_find_absent(view, health);
    health_find_links(view, health);
    for_each_report(view, health, health_find_release);
    for_each_report(view, health, health_find_rival);
    for_each_report(view, health, health_find_caller);
    for_each_report(view, health, health_find_disk);
    for_each_report(view, health, health_find_vote);
    for_each_report(view, health, health_find_speed);
    for_each_report(view, health, health_find_doubt);
    for_each_report(view, health, health_find_clock);
    for_each_report(view, health, health_find_log);
    health_find_low_quota(view, health);
    health_find_imports(view, health);
    health_find_expiry(view, health);
    health_find_limits(view, health);
    health_find_refused_backups(view, health);
    health_find_archive(view, health);
}
