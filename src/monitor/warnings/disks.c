/* Warnings about a member's disk and data directory. */
#include "monitor/warnings/warnings.h"

#define SLOW_SYNC_US 100000
#define LOST_DIRECTORY                                                                             \
    "%s has lost its data directory: it is still running, but its writes will not survive a "      \
    "restart\n"

void health_find_disk(const struct view *view, uint32_t index, struct cluster_health *health)
{
    const struct report *report = &view->members[index].report;
    const char *name = view->members[index].name;
    bool stuck = report->disk_wait_ms >= STUCK_MS;
    if (report->directory_lost && health_has_intact_quorum(view, health))
        health_warn(health, "lost directory", MEMBER_BIT(index),
                    LOST_DIRECTORY "Keep the other members running, and restart %s with %s. It "
                                   "recovers its data from them.",
                    name, name, to_join(view));
    else if (report->directory_lost)
        health_warn(health, "lost directory", MEMBER_BIT(index),
                    LOST_DIRECTORY
                    "Keep %s running: too few other voters are up with their data. First "
                    "take a backup from it with "
                    "`synod snapshot save FILE --endpoints %s`. Then start any voter that "
                    "is down. If half or more of the voters "
                    "have lost their data, restore that backup or see `synod help recover`.",
                    name, name, view->members[index].client_url);
    else if (report->disk_full)
        health_warn(
            health, "full disk", MEMBER_BIT(index),
            "the disk of %s is full: it rejects writes\n"
            "Free space on that disk, but do not delete anything in the data directory. The member "
            "resumes automatically.",
            name);
    else if (stuck || report->sync_median_us >= SLOW_SYNC_US)
        health_warn(
            health, "slow disk", MEMBER_BIT(index),
            "%s has a slow disk: a sync takes %s %" PRIu64 " ms, and should take under 10 ms\n"
            "Stop other workloads on the disk of %s, or move its data directory to a faster disk.",
            name, stuck ? "over" : "about",
            stuck ? report->disk_wait_ms : report->sync_median_us / 1000, name);
    if (report->disk_low && !report->disk_full)
        health_warn(health, "low disk", MEMBER_BIT(index),
                    "the disk of %s is nearly full: less than %d MiB or no inode is free, and the "
                    "member rejects writes once its log cannot grow\n"
                    "Free space on that disk, but do not delete anything in the data directory.",
                    name, DISK_LOW_MIB);
}
