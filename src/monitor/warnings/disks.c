/* Warnings about a member's disk and data directory. */
#include "monitor/warnings/warnings.h"

#define SLOW_SYNC_US 100000

static void warn_of_lost_directory(const struct view *view, uint32_t index,
                                   struct cluster_health *health)
{
    const struct view_member *member = &view->members[index];
    health_warn(health, "lost directory", MEMBER_BIT(index),
                "%s has lost its data directory: it is still running, but its writes will not "
                "survive a restart",
                member->name);
    if (!health_has_intact_quorum(view, health))
        health_advise(health,
                      "Keep %s running: too few other voters are up with their data. First take a "
                      "backup from it with `synod snapshot save FILE --endpoints %s`. Then start "
                      "any voter that is down. If half or more of the voters have lost their data, "
                      "restore that backup or see `synod help recover`.",
                      member->name, member->client_url);
    else if (view->described)
        health_advise(health,
                      "Keep the other members running, and restart %s with its installed settings. "
                      "It recovers its data from them.",
                      member->name);
    else
        health_advise(health,
                      "Keep the other members running, and restart %s with " TO_JOIN
                      ". It recovers its data from them.",
                      member->name);
}

static void find_slow_disk(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct report *report = &view->members[index].report;
    const char *name = view->members[index].name;
    if (report->disk_wait_ms >= STUCK_MS)
        health_warn(health, "slow disk", MEMBER_BIT(index),
                    "%s has a slow disk: a sync takes over %" PRIu64
                    " ms, and should take under 10 ms",
                    name, report->disk_wait_ms);
    else if (report->sync_median_us >= SLOW_SYNC_US)
        health_warn(health, "slow disk", MEMBER_BIT(index),
                    "%s has a slow disk: a sync takes about %" PRIu64
                    " ms, and should take under 10 ms",
                    name, report->sync_median_us / 1000);
    else
        return;
    health_advise(
        health,
        "Stop other workloads on the disk of %s, or move its data directory to a faster disk.",
        name);
}

void health_find_disk(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct report *report = &view->members[index].report;
    const char *name = view->members[index].name;
    if (report->directory_lost) {
        warn_of_lost_directory(view, index, health);
    } else if (report->disk_full) {
        health_warn(health, "full disk", MEMBER_BIT(index),
                    "the disk of %s is full: it rejects writes", name);
        health_advise(health, "Free space on that disk, but do not delete anything in the data "
                              "directory. The member resumes automatically.");
    } else {
        find_slow_disk(view, index, health);
    }
    if (report->disk_low && !report->disk_full) {
        health_warn(health, "low disk", MEMBER_BIT(index),
                    "the disk of %s is nearly full: less than %d MiB or no inode is free, and the "
                    "member rejects writes once its log cannot grow",
                    name, DISK_LOW_MIB);
        health_advise(health,
                      "Free space on that disk, but do not delete anything in the data directory.");
    }
}
