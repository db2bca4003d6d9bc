/* Warnings and notices about the storage quota. */
#include "monitor/warnings/warnings.h"

struct quota_outlook view_quota(const struct view *view)
{
    struct quota_outlook quota = {0};
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        if (!view->members[i].reported || report->quota_bytes == 0)
            continue;
        uint64_t percent = report->store_bytes * 100 / report->quota_bytes;
        if (quota.fullest == NULL || percent > quota.percent ||
            (percent == quota.percent && i == view->self)) {
            quota.fullest = report;
            quota.percent = percent;
        }
        if (report->quota_full_in_s != 0 &&
            (quota.full_in_s == 0 || report->quota_full_in_s < quota.full_in_s))
            quota.full_in_s = report->quota_full_in_s;
    }
    return quota;
}

/* Would a compaction take every member below the warning level? A member whose report was cut short
 * is taken to have the observer's history. */
static bool compaction_suffices(const struct view *view)
{
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        uint64_t history = (report_is_complete(report) ? report : &view->members[view->self].report)
                               ->history_bytes;
        uint64_t live = report->store_bytes - min_u64(history, report->store_bytes);
        if (view->members[i].reported && report->quota_bytes != 0 &&
            live * 100 / report->quota_bytes >= QUOTA_WARNING_PERCENT)
            return false;
    }
    return true;
}

#define LIVE_DATA                                                                                  \
    "Live data fills the store, so a compaction alone is not enough. See what it is with "         \
    "`synod top --space`. Delete data, and compact if you deleted etcd keys; or raise "
#define RECEIVING "While the cluster receives keys, they cannot be deleted or compacted. Raise "
#define RAISE_SETTING "quota-backend-bytes under `settings` in DIR/cluster.yaml, and run " APPLY "."
#define RAISE_FLAG "--quota-backend-bytes on every member."

static const char *quota_remedy(const struct view *view)
{
    if (view->receives)
        return view->described ? RECEIVING RAISE_SETTING : RECEIVING RAISE_FLAG;
    if (compaction_suffices(view))
        return "See what fills the store with `synod top --space`. If you need the history, first "
               "run "
               "`synod snapshot save FILE`. Discard old revisions with `synod compact now`; "
               "watches "
               "that still need them are cancelled.";
    return view->described ? LIVE_DATA RAISE_SETTING : LIVE_DATA RAISE_FLAG;
}

static void warn_of_low_quota(const struct view *view, uint64_t percent,
                              struct cluster_health *health)
{
    member_set full = 0;
    bool all = true;
    bool nearly = percent < 100;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        const struct report *report = &view->members[i].report;
        if (!view->members[i].reported || report->quota_bytes == 0)
            continue;
        if (report->store_bytes * 100 / report->quota_bytes >=
            (nearly ? QUOTA_WARNING_PERCENT : 100))
            full |= MEMBER_BIT(i);
        else
            all = false;
    }
    health_warn(health, "low quota", 0,
                "the quota is %sfull%s%s: %" PRIu64 "%% is used, and writes to znodes, streams "
                "and queues are refused if they would take the store above %d%%\n%s",
                nearly ? "nearly " : "", all ? "" : " on ",
                all ? "" : view_names(view, full, " and ").text, percent, QUOTA_BULK_PERCENT,
                quota_remedy(view));
}

void health_find_quota(const struct view *view, struct cluster_health *health)
{
    struct quota_outlook quota = view_quota(view);
    bool freed = quota.fullest != NULL && quota.percent < QUOTA_WARNING_PERCENT;
    if (view->no_space)
        health_warn(health, "full quota", 0,
                    "writes are refused for a full quota: the NOSPACE alarm is raised, and %" PRIu64
                    "%% of the quota is used\n"
                    "%s %s the alarm with `synod alarm disarm`.",
                    quota.percent, freed ? "The store has space again." : quota_remedy(view),
                    freed ? "Clear" : "Then clear");
    else if (quota.percent >= QUOTA_WARNING_PERCENT)
        warn_of_low_quota(view, quota.percent, health);
    if (!view->no_space && quota.full_in_s != 0) {
        health_notice(
            health, "quota forecast", 0,
            "the quota will be full in about %s at the current growth\n"
            "See what grows with `synod top --space`. If it is history, set or shorten "
            "--auto-compaction-retention. Otherwise delete data, or raise --quota-backend-bytes.",
            span_of(quota.full_in_s).text);
        described_advise(view, health, REMEDY_FORECAST);
    }
}
