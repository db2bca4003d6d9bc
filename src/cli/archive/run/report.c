/* The archiver's log lines, backoff and metrics. */
#include "cli/archive/run/archiver.h"

#include "front/server/exposition.h"

#define RETRY_MIN_MS 100
#define LOG_AGAIN_MS (10 * MINUTE_MS)

static const struct {
    const char *name;
    uint64_t delay_max_ms; /* 0: --base-every */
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
};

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
    if (backoff->delay_ms == 0 || verifies || now >= backoff->logged_ms + LOG_AGAIN_MS) {
        archiver_log(a, activity == ACTIVITY_MEMBER ? LOG_WARN : LOG_ERROR,
                     activities[activity].failed, "error", why);
        backoff->logged_ms = now;
    }
    backoff->failures++;
    backoff->delay_ms =
        min_u64(max_u64(2 * backoff->delay_ms, verifies ? a->idle_ms : RETRY_MIN_MS),
                verifies ? a->base_every_ms : activities[activity].delay_max_ms);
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

/* A new history cannot be restored at first, so the times of the earlier ones count too. */
void archiver_show(struct archiver *a)
{
    for (uint32_t i = 0; i < archive_histories_count(a->opened.archive); i++) {
        const struct archive_history *history = archive_history(a->opened.archive, i);
        uint64_t from_ms;
        uint64_t to_ms;
        a->shown.history = history->number;
        if (!archive_covers(history, &from_ms, &to_ms))
            continue;
        a->shown.covered_ms = max_u64(a->shown.covered_ms, to_ms);
        a->shown.verified_ms = max_u64(a->shown.verified_ms, history->end.verified_ms);
        a->shown.base_ms = max_u64(a->shown.base_ms, newest_base(history)->time_ms);
    }
}

static void write_metrics(const struct archiver *a, struct buffer *out)
{
    static const char failures[] = "synod_archive_failures_total";
    metric_real(out, METRIC_GAUGE, "synod_archive_covered_timestamp_seconds",
                "The newest time that the archive can restore; 0: none.",
                (double)a->shown.covered_ms / 1000);
    metric_real(out, METRIC_GAUGE, "synod_archive_verified_timestamp_seconds",
                "The newest time up to which a replay has succeeded; 0: none.",
                (double)a->shown.verified_ms / 1000);
    metric_real(out, METRIC_GAUGE, "synod_archive_base_timestamp_seconds",
                "The time of the newest base; 0: none.", (double)a->shown.base_ms / 1000);
    metric_real(out, METRIC_GAUGE, "synod_archive_base_interval_seconds", "--base-every.",
                (double)a->base_every_ms / 1000);
    metric_gauge(out, "synod_archive_history", "The number of the newest history.",
                 a->shown.history);
    metric_counter(out, "synod_archive_conflicts_total",
                   "Chunks that another archiver wrote first.", a->shown.conflicts);
    metric_header(out, METRIC_COUNTER, failures, "Failed attempts, by activity.");
    for (size_t i = 0; i < ACTIVITIES; i++)
        metric_labelled(out, failures, (double)a->backoffs[i].failures, "activity=\"%s\"",
                        activities[i].name);
}

const char *archiver_page(void *owner, struct bytes path, struct bytes *ret_body)
{
    static uint8_t page[4096];
    struct buffer out = buffer_over(page, sizeof page);
    if (bytes_is(path, "/metrics"))
        write_metrics(owner, &out);
    else if (bytes_is(path, "/livez"))
        buffer_text(&out, "ok\n");
    else
        buffer_text(&out, "This is synod archive run. It serves /metrics and /livez.\n");
    *ret_body = buffer_bytes(&out);
    return bytes_is(path, "/metrics") ? "text/plain; version=0.0.4"
           : bytes_is(path, "/livez") ? "text/plain"
                                      : NULL;
}
