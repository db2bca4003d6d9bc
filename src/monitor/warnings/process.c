/* Warnings about a member's process and machine: its speed, log output, release and clock. */
#include "monitor/warnings/warnings.h"

#include "quorum/releases.h"

#include <stdlib.h>

#define CLOCK_OFF_MS 1000

/* A member that gets little CPU also answers late, so that cause is checked first. */
void health_find_speed(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *name = member->name;
    if (member->report.starved) {
        health_warn(health, "little CPU", MEMBER_BIT(index),
                    "%s gets little CPU: it often has to wait 20 ms or more before it runs", name);
        health_advise(health,
                      "Raise or remove the CPU limit of %s, and check its machine for other "
                      "workloads, swapping and steal time.",
                      name);
    } else if (member->slow_ms > 0 && member->report.votes) {
        health_warn(health, "slow link", MEMBER_BIT(index),
                    "%s answers its peers late: its round trips take %" PRIu64
                    " ms longer than usual",
                    name, member->slow_ms);
        health_advise(health,
                      "Check the network of %s for bandwidth limits, congestion and packet loss, "
                      "and its machine for CPU limits.",
                      name);
    }
}

void health_find_log(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const char *name = view->members[index].name;
    if (view->members[index].report.log_blocked) {
        health_warn(health, "blocked log", MEMBER_BIT(index),
                    "%s is dropping log lines: its log output is blocked or full", name);
        health_advise(health, "Check the log collector or the file that receives the log of %s.",
                      name);
    }
}

void health_find_release(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    const char *release = member->report.version;
    if (release[0] != '\0' && strverscmp(release, PREVIOUS_RELEASE) < 0) {
        health_warn(health, "old release", MEMBER_BIT(index),
                    "%s runs release %s, which is too old to share a cluster with " SYNOD_VERSION,
                    member->name, release);
        health_advise(health,
                      "Install each release up to " PREVIOUS_RELEASE " on it first, in order.");
    }
}

/* A clock is off unless most clocks agree with it. The observer's own clock gets no preference. */
void health_find_clock(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    int agreeing = 0;
    int64_t ahead = INT64_MAX;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        int64_t difference = member->clock_ahead_ms - view->members[i].clock_ahead_ms;
        if (!view->members[i].reported)
            continue;
        agreeing += llabs(difference) < CLOCK_OFF_MS ? 1 : -1;
        if (llabs(difference) >= CLOCK_OFF_MS && llabs(difference) < llabs(ahead))
            ahead = difference;
    }
    if (agreeing > 0)
        return;
    long long seconds = (llabs(ahead) + 500) / 1000;
    if (ahead > 0)
        health_warn(health, "clock off", MEMBER_BIT(index),
                    "the clock of %s is off: it is %lld s ahead of the others", member->name,
                    seconds);
    else
        health_warn(health, "clock off", MEMBER_BIT(index),
                    "the clock of %s is off: it is %lld s behind the others", member->name,
                    seconds);
    health_advise(health,
                  "Correct the clock of %s and run NTP. Consensus does not depend on it; "
                  "certificates, tokens and timestamps do.",
                  member->name);
}
