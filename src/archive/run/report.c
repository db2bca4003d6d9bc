/* The archiver's log lines and backoff, and the times that it claims. */
#include "archive/run/archiver.h"

#define RETRY_MIN_MS 100
#define STALLED_DELAY_MS (RETRY_MIN_MS << 5) /* the backoff after 6 failures in a row */
#define REPORT_MS 2000
#define REPORT_GRACE_MS 20000 /* for a restart, a failover or a slow step */
#define LOG_AGAIN_MS (10 * MINUTE_MS)
#define LOG_SECOND_MS MINUTE_MS /* the first error of an outage may not be its lasting cause */

static const struct {
    const char *name;
    uint64_t delay_max_ms; /* a verification has --base-every */
    const char *failed;
    const char *recovered;
} activities[ACTIVITIES] = {
    [ACTIVITY_MEMBER] = {"member", 1000, "cannot follow the cluster; trying the next member", NULL},
    [ACTIVITY_BUCKET] = {"bucket", 10000, "cannot access the archive; retrying",
                         "the archive is accessible again"},
    [ACTIVITY_BASE] = {"base", 10 * MINUTE_MS, "cannot take a base; retrying", NULL},
    [ACTIVITY_VERIFY] = {"verify", 0,
                         "verification failed; nothing expires until a newer base is verified",
                         NULL},
    [ACTIVITY_RETENTION] = {"retention", 10 * MINUTE_MS, "cannot remove expired objects; retrying",
                            "removing expired objects works again"},
    [ACTIVITY_CHAIN] = {"chain", 0,
                        "the archive has lost objects; `synod archive list` shows what is left",
                        NULL},
};

const char *activity_name(enum activity activity)
{
    return activities[activity].name;
}

void archiver_log(struct archiver *a, enum log_level level, const char *message, const char *key,
                  const char *value)
{
    char line[LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    if (a->number != 0)
        log_field_u64(&fields, "history", a->number);
    if (key != NULL)
        log_field_text(&fields, key, value);
    log_write(&a->log, level, "archive", message, line);
}

void archiver_log_base(struct archiver *a, const char *message, const struct archive_base *base)
{
    char line[LOG_LINE_MAX];
    struct text fields = text_of(line, sizeof line);
    log_field_u64(&fields, "history", a->number);
    log_field_u64(&fields, "slot", base->slot);
    log_field_text(&fields, "size", format_size(base->size).text);
    if (base == &a->upload.base && a->upload.state == UPLOAD_RUNNING)
        log_field_text(&fields, "received", format_size(a->upload.received).text);
    log_write(&a->log, LOG_INFO, "archive", message, line);
}

bool archiver_failed(struct archiver *a, enum activity activity, const char *why)
{
    struct backoff *backoff = &a->backoffs[activity];
    uint64_t now = archiver_now();
    bool verifies = activity == ACTIVITY_VERIFY; /* each further attempt costs a base */
    if (backoff->delay_ms == 0 || verifies || now >= backoff->log_ms) {
        archiver_log(a, activity == ACTIVITY_MEMBER ? LOG_WARN : LOG_ERROR,
                     activities[activity].failed, "error", why);
        backoff->log_ms = now + (backoff->delay_ms == 0 ? LOG_SECOND_MS : LOG_AGAIN_MS);
    }
    if (activity == ACTIVITY_BUCKET)
        a->missing = a->archive != NULL ? archive_is_missing(a->archive) : a->missing;
    backoff->failures++;
    backoff->delay_ms =
        min_u64(max_u64(2 * backoff->delay_ms, verifies ? a->idle_ms : RETRY_MIN_MS),
                verifies ? a->config.base_every_ms : activities[activity].delay_max_ms);
    backoff->retry_ms = now + backoff->delay_ms;
    return false;
}

void archiver_succeeded(struct archiver *a, enum activity activity)
{
    struct backoff *backoff = &a->backoffs[activity];
    if (backoff->delay_ms != 0 && activities[activity].recovered != NULL)
        archiver_log(a, LOG_INFO, activities[activity].recovered, NULL, NULL);
    backoff->delay_ms = backoff->retry_ms = 0;
}

bool archiver_may_try(const struct archiver *a, enum activity activity)
{
    return archiver_now() >= a->backoffs[activity].retry_ms;
}

void archiver_report_holes(struct archiver *a)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text text = text_of(why, sizeof why);
    for (uint32_t i = archive_histories_count(a->archive); i-- > 0;) {
        const struct archive_history *history = archive_history(a->archive, i);
        const char *separator = text.size > 0 ? "; " : "";
        if (history->damage[0] != '\0')
            text_print(&text, "%s%s", separator, history->damage);
        else if (history->hole[0] != '\0')
            text_print(&text, "%sthe object %s is missing (%" PRIu64 " in its history)", separator,
                       history->hole, history->missing);
    }
    uint64_t holes = text.size > 0 ? hash_bytes(0, bytes_text(why)) : 0;
    if (holes != 0 && holes != a->holes)
        (void)archiver_failed(a, ACTIVITY_CHAIN, why);
    a->holes = holes;
}

/* A new history cannot be restored at first, so then the times of an earlier one count. While the
 * archiver cannot tell which of two clocks is right, it claims nothing new. */
void archiver_show(struct archiver *a)
{
    uint64_t limit_ms = archiver_time(a) + ARCHIVE_SKEW_MS;
    uint32_t count = archive_histories_count(a->archive);
    if (a->history == NULL && count > 0)
        return; /* it must be loaded again */
    a->shown.history = a->number;
    if (a->history != NULL)
        a->shown.cluster = a->history->cluster;
    if (a->origin_ms == 0 && a->member_origin_ms != 0)
        limit_ms = min_u64(a->shown.covered_ms, archiver_member_time(a));
    uint64_t claimed_ms = a->shown.covered_ms <= limit_ms ? a->shown.covered_ms : 0;
    a->shown.covered_ms = a->shown.verified_ms = a->shown.base_ms = 0;
    if (a->rereader.unopenable)
        return;
    for (uint32_t i = count; i-- > 0 && a->shown.verified_ms == 0;) {
        const struct archive_history *history = archive_history(a->archive, i);
        uint64_t from_ms;
        uint64_t to_ms;
        if (!archive_covers(history, &from_ms, &to_ms))
            continue;
        if (newest_base(history)->id == a->verifier.useless_id)
            to_ms = history->end.verified_ms;
        if (to_ms > limit_ms)
            to_ms = claimed_ms;
        if (a->shown.covered_ms == 0) {
            a->shown.covered_ms = to_ms;
            a->shown.base_ms = min_u64(newest_base(history)->time_ms, to_ms);
        }
        a->shown.verified_ms = min_u64(history->end.verified_ms, to_ms);
    }
}

/* Objects expire only after a newer base has been stored and verified. A base that has failed is no
 * longer due if another archiver has stored one. */
static bool is_retention_stalled(struct archiver *a)
{
    return a->verifier.failed || a->backoffs[ACTIVITY_RETENTION].delay_ms >= STALLED_DELAY_MS ||
           (a->backoffs[ACTIVITY_BASE].delay_ms >= STALLED_DELAY_MS && upload_is_due(a));
}

/* An earlier base may still reach the end. */
static bool is_end_unreachable(const struct archive_history *history)
{
    const struct archive_base *newest = newest_base(history);
    uint64_t from_ms;
    uint64_t to_ms;
    if (newest == NULL || archive_base_is_whole(history, newest))
        return false;
    return !archive_covers(history, &from_ms, &to_ms) || to_ms < history->end.covered_ms;
}

static void add_certificate(struct archiver *a, Synod__V1__BackupReport *report)
{
    struct net_tls *tls = a->config.feed.client->grpc.tls;
    if (net_tls_leaf_expires(tls) == 0)
        return;
    struct net_tls_state state = net_tls_inspect(tls);
    report->certificate_expires_s = state.expires > 0 ? (uint64_t)state.expires : 0;
    report->certificate_life_s = (uint64_t)state.life;
}

/* A standby leaves the reports to the archiver that writes. The time of an earlier history is not
 * reported, because that may be of another cluster. */
void report_step(struct archiver *a)
{
    Synod__V1__BackupReport report = SYNOD__V1__BACKUP_REPORT__INIT;
    bool failing = a->backoffs[ACTIVITY_BUCKET].delay_ms != 0;
    bool writes = a->leads || failing;
    uint64_t from_ms;
    uint64_t to_ms;
    report.lost = a->reported_covered && (a->shown.covered_ms == 0 || (a->missing && failing));
    if (!(report.lost || (a->attached && writes)) || archiver_now() < a->report_ms)
        return;
    a->report_ms = archiver_now() + REPORT_MS;
    report.kind = SYNOD__V1__BACKUP_REPORT__KIND__ARCHIVE;
    report.cluster_id = a->attached ? a->history->cluster : a->shown.cluster;
    report.overdue_ms = (uint32_t)(a->idle_ms + REPORT_GRACE_MS);
    if (!report.lost && archive_covers(a->history, &from_ms, &to_ms) &&
        a->shown.covered_ms >= from_ms)
        report.covered_ms = min_u64(a->shown.covered_ms, to_ms);
    report.lost |= a->attached && a->leads && is_end_unreachable(a->history);
    report.sent_ms = a->origin_ms != 0 ? archiver_time(a) : 0;
    report.retention_stalled = a->attached && a->leads && is_retention_stalled(a);
    report.archive_id = a->config.archive_id;
    report.gone = a->missing && failing;
    report.shared = archiver_now() < a->others.shared_ms;
    add_certificate(a, &report);
    a->reported_covered |= a->leads && report.covered_ms != 0;
    feed_report(&a->feed, &report);
}
