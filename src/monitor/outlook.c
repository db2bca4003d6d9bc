/* Warnings and notices about what runs out while all members are up: the quota, certificates,
 * limits and backups. thresholds.h says when each begins. */
#include "monitor/described.h"

#include <stdio.h>

#define MINUTE_S UINT64_C(60)
#define HOUR_S (60 * MINUTE_S)
#define DAY_S (24 * HOUR_S)

struct span span_of(uint64_t seconds)
{
    struct span span;
    uint64_t unit = seconds < 2 * MINUTE_S ? 1
                    : seconds < 2 * HOUR_S ? MINUTE_S
                    : seconds < 2 * DAY_S  ? HOUR_S
                                           : DAY_S;
    (void)snprintf(span.text, sizeof span.text, "%" PRIu64 " %s", seconds / unit,
                   unit == 1          ? "s"
                   : unit == MINUTE_S ? "min"
                   : unit == HOUR_S   ? "h"
                                      : "days");
    return span;
}

struct span span_of_age(uint64_t age_ms)
{
    return span_of(max_u64(age_ms / 1000, 1));
}

/* --- The quota -------------------------------------------------------------------------------- */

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

/* --- Certificates ----------------------------------------------------------------------------- */

static const struct {
    const char *name;
    const char *flags;
    const char *effect;
} ports[PORTS] = {
    [PORT_CLIENTS] = {"client-port", "--cert-file, --key-file and --trusted-ca-file",
                      "clients cannot open new connections"},
    [PORT_MEMBERS] = {"peer", "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file",
                      "a member that restarts cannot reconnect"},
};

static uint64_t warning_s(const struct report_tls *tls)
{
    return max_u64(min_u64(CERTIFICATE_WARNING_S, tls->life_s / CERTIFICATE_WARNING_PART),
                   min_u64(CERTIFICATE_WARNING_MIN_S, tls->life_s / CERTIFICATE_WARNING_MIN_PART));
}

static enum certificate_state state_of(const struct view *view, const struct report_tls *tls)
{
    uint64_t now_s = view->wall_ms / 1000;
    uint64_t notice_s = min_u64(CERTIFICATE_NOTICE_S, tls->life_s / CERTIFICATE_NOTICE_PART);
    if (tls->expires_s == 0 || now_s + max_u64(notice_s, warning_s(tls)) < tls->expires_s)
        return CERTIFICATE_VALID;
    return now_s < tls->expires_s ? CERTIFICATE_EXPIRING : CERTIFICATE_EXPIRED;
}

static member_set members_in_state(const struct view *view, enum port port,
                                   enum certificate_state state)
{
    member_set found = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported &&
            state_of(view, &view->members[i].report.tls[port]) == state)
            found |= MEMBER_BIT(i);
    }
    return found;
}

static member_set members_with_fault(const struct view *view, enum port port,
                                     enum certificate_fault fault)
{
    member_set found = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported && view->members[i].report.tls[port].files == fault)
            found |= MEMBER_BIT(i);
    }
    return found;
}

static member_set members_that_generate(const struct view *view, enum port port)
{
    member_set found = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++)
        found |= view->members[i].report.tls[port].generated ? MEMBER_BIT(i) : 0;
    return found;
}

/* Of two members whose trial handshake fails, the one that fails with more members; in a tie, both.
 * A failure that another warning explains does not count. */
static member_set members_failing_trials(const struct view *view)
{
    member_set explained = members_in_state(view, PORT_MEMBERS, CERTIFICATE_EXPIRED) |
                           members_with_fault(view, PORT_MEMBERS, CERTIFICATE_FILES_UNTRUSTED);
    member_set fails[MEMBERS_MAX] = {0};
    member_set blamed = 0;
    uint32_t count = view->configuration->count;
    for (uint32_t i = 0; i < count; i++) {
        const struct report *report = &view->members[i].report;
        for (uint32_t k = 0; view->members[i].reported && k < report->peers_count; k++) {
            int other = configuration_index(view->configuration, report->peers[k].node);
            if (other < 0 || !(report->failed_trials >> k & 1) ||
                (explained & (MEMBER_BIT(i) | MEMBER_BIT(other))))
                continue;
            fails[i] |= MEMBER_BIT(other);
            fails[other] |= MEMBER_BIT(i);
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t k = 0; k < count; k++) {
            if ((fails[i] & MEMBER_BIT(k)) &&
                __builtin_popcountll(fails[i]) >= __builtin_popcountll(fails[k]))
                blamed |= MEMBER_BIT(i);
        }
    }
    return blamed;
}

member_set view_bad_certificates(const struct view *view)
{
    member_set bad = members_with_fault(view, PORT_MEMBERS, CERTIFICATE_FILES_UNTRUSTED) |
                     members_failing_trials(view);
    for (enum port port = 0; port < PORTS; port++)
        bad |= (members_in_state(view, port, CERTIFICATE_EXPIRED) &
                ~members_that_generate(view, port)) |
               members_with_fault(view, port, CERTIFICATE_FILES_INVALID);
    return bad;
}

struct certificate_outlook view_certificate(const struct view *view)
{
    struct certificate_outlook first = {0};
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        for (enum port port = 0; port < PORTS && view->members[i].reported; port++) {
            const struct report_tls *tls = &view->members[i].report.tls[port];
            enum certificate_state state = state_of(view, tls);
            if (tls->expires_s != 0 && (first.expires_s == 0 || state > first.state ||
                                        (state == first.state && tls->expires_s < first.expires_s)))
                first = (struct certificate_outlook){tls->expires_s, i, port, state};
        }
    }
    return first;
}

#define RELOADED "Changed files are reloaded without a restart."
#define REGENERATE                                                                                 \
    "Restart %s, one member at a time: with --auto-tls, a start generates a new certificate. "     \
    "Clients that have a copy of the old one then need the new one."

static void find_port(const struct view *view, enum port port, struct cluster_health *health)
{
    member_set expired = members_in_state(view, port, CERTIFICATE_EXPIRED);
    member_set invalid = members_with_fault(view, port, CERTIFICATE_FILES_INVALID);
    member_set untrusted = members_with_fault(view, port, CERTIFICATE_FILES_UNTRUSTED);
    member_set generated = expired & members_that_generate(view, port);
    expired &= ~generated;
    if (generated != 0)
        health_warn(health, "certificate expired", generated,
                    "the generated %s certificate of %s has expired: clients that verify it cannot "
                    "open new connections\n" REGENERATE,
                    ports[port].name, view_names(view, generated, " and ").text,
                    view_names(view, generated, " and ").text);
    if (expired != 0) {
        health_warn(
            health, "certificate expired", expired,
            "the %s certificate of %s has expired: until it or its CA is renewed, %s\n"
            "Restart no member now. Put a valid certificate and CA into the files of %s. " RELOADED,
            ports[port].name, view_names(view, expired, " and ").text, ports[port].effect,
            ports[port].flags);
        described_advise(view, health, REMEDY_EXPIRED);
    }
    if (invalid != 0) {
        health_warn(health, "certificate files", invalid,
                    "the %s certificate files of %s are unusable: the previous ones work only "
                    "until a restart\n"
                    "Restart no member now. The log gives the reason, at \"cannot reload "
                    "certificates\". Repair "
                    "the files of %s. " RELOADED,
                    ports[port].name, view_names(view, invalid, " and ").text, ports[port].flags);
        described_advise(view, health, REMEDY_CERTIFICATES);
    }
    if (untrusted != 0) {
        health_warn(
            health, "certificate files", untrusted,
            "the %s certificate of %s is no longer trusted: its own CA file or CRL rejects it, or "
            "it is not valid yet\n"
            "Restart no member now. Make the files of %s match; while you change the CA, every "
            "member must trust both the old and the new one. " RELOADED,
            ports[port].name, view_names(view, untrusted, " and ").text, ports[port].flags);
        described_advise(view, health, REMEDY_CERTIFICATES);
    }
}

void health_find_certificates(const struct view *view, struct cluster_health *health)
{
    struct certificate_outlook first = view_certificate(view);
    find_port(view, PORT_MEMBERS, health);
    member_set failing = members_failing_trials(view);
    if (failing != 0) {
        health_warn(health, "certificate files", failing,
                    "new peer connections fail with the certificate files of %s: open ones still "
                    "work, but a member that restarts cannot reconnect\n"
                    "Restart no member now. The members' logs give the reason, at \"a new TLS "
                    "connection to a peer would fail\". Correct the files of %s; while you change "
                    "the CA, every member must trust both the old and the new one. " RELOADED,
                    view_names(view, failing, " and ").text, ports[PORT_MEMBERS].flags);
        described_advise(view, health, REMEDY_CERTIFICATES);
    }
    find_port(view, PORT_CLIENTS, health);
    if (first.state != CERTIFICATE_EXPIRING)
        return;
    if (members_that_generate(view, first.port) & MEMBER_BIT(first.member)) {
        health_notice(health, "certificate expiring", MEMBER_BIT(first.member),
                      "the generated %s certificate of %s expires in %s\n" REGENERATE,
                      ports[first.port].name, view->members[first.member].name,
                      span_of(first.expires_s - view->wall_ms / 1000).text,
                      view->members[first.member].name);
    } else {
        health_notice(health, "certificate expiring", MEMBER_BIT(first.member),
                      "the %s certificate of %s, or its CA, expires in %s\n"
                      "Renew the files of %s, and check the other certificates too. " RELOADED,
                      ports[first.port].name, view->members[first.member].name,
                      span_of(first.expires_s - view->wall_ms / 1000).text,
                      ports[first.port].flags);
        described_advise(view, health, REMEDY_RENEWAL);
    }
}

/* The notice remains, for the alerts that wait for it. */
void health_find_expiry(const struct view *view, struct cluster_health *health)
{
    uint64_t now_s = view->wall_ms / 1000;
    for (enum port port = 0; port < PORTS; port++) {
        member_set expiring = members_in_state(view, port, CERTIFICATE_EXPIRING);
        member_set urgent = 0;
        uint64_t left_s = UINT64_MAX;
        for (uint32_t i = 0; i < view->configuration->count; i++) {
            const struct report_tls *tls = &view->members[i].report.tls[port];
            if (!(expiring & MEMBER_BIT(i)) || tls->expires_s - now_s > warning_s(tls))
                continue;
            urgent |= MEMBER_BIT(i);
            left_s = min_u64(left_s, tls->expires_s - now_s);
        }
        if (urgent == 0)
            continue;
        struct names names = view_names(view, urgent, " and ");
        if ((urgent & ~members_that_generate(view, port)) == 0) {
            health_warn(health, "certificate expiring", urgent,
                        "the generated %s certificate of %s expires in %s\n" REGENERATE,
                        ports[port].name, names.text, span_of(left_s).text, names.text);
            continue;
        }
        health_warn(health, "certificate expiring", urgent,
                    "the %s certificate of %s expires in %s: unless it or its CA is renewed, %s\n"
                    "Renew the files of %s now. " RELOADED,
                    ports[port].name, names.text, span_of(left_s).text, ports[port].effect,
                    ports[port].flags);
        described_advise(view, health, REMEDY_RENEWAL);
    }
}

/* --- Limits ----------------------------------------------------------------------------------- */

#define LEAK                                                                                       \
    "The log names the host that holds the most (largest-holder). If that client leaks them, "     \
    "restart it."

/* The status needs no login, so it names no user, host or prefix. */
void health_find_limits(const struct view *view, struct cluster_health *health)
{
    static const struct {
        const char *text;
        const char *advice;
    } kinds[HIT_KINDS] = {
        [HIT_RATE] =
            {"a rate limit is refusing or delaying requests",
             "See which one with `synod limit list`. Slow that client down, or raise its limit."},
        [HIT_SPACE] = {"a space limit is refusing writes",
                       "See which one with `synod limit list`. Delete keys under that prefix, or "
                       "raise its limit."},
        [HIT_CONNECTIONS] = {"the connection limit is refusing clients",
                             LEAK " Otherwise raise the member's limit on open files."},
        [HIT_CALLS] = {"the limit of open calls is refusing requests", LEAK},
        [HIT_WATCHES] =
            {"the limit of watches, subscriptions or blocking queries is refusing new ones", LEAK},
    };
    for (unsigned kind = 0; kind < HIT_KINDS; kind++) {
        member_set hit = 0;
        for (uint32_t i = 0; i < view->configuration->count; i++) {
            if (view->members[i].reported && (view->members[i].report.limits_hit >> kind & 1))
                hit |= MEMBER_BIT(i);
        }
        if (hit != 0)
            health_warn(health, "limit", 0, "%s: on %s, within the last %d s\n%s", kinds[kind].text,
                        view_names(view, hit, " and ").text, LIMIT_RECENT_S, kinds[kind].advice);
    }
}

/* --- The archive ------------------------------------------------------------------------------ */

bool archive_is_overdue(const struct report *report, uint64_t in_ms)
{
    uint64_t then_ms = report->archive_clock_ms + in_ms;
    return report->archive_sequence != 0 && report->archive_state != ARCHIVE_STOPPED &&
           (then_ms > report->archive_due_ms ||
            report->archive_due_ms - then_ms > ARCHIVE_DUE_MAX_S * UINT64_C(1000));
}

#define BEHIND "Read the archiver's log, and check that its directory or bucket can be written."
#define ARCHIVER_CERTIFICATE "the archiver's certificate, or its CA, "
#define RENEW_ARCHIVER "Renew the files of its --cert and --key. " RELOADED
#define OVERDUE                                                                                    \
    "the archiver has stopped reporting: its report is overdue by %s, so new writes may have no "  \
    "backup\n"                                                                                     \
    "Read its log, and start it again. If it was stopped for good, run `synod archive retire`."

static void find_archiver_certificate(const struct view *view, const struct report_tls *tls,
                                      struct cluster_health *health)
{
    enum certificate_state state = state_of(view, tls);
    uint64_t left_s = tls->expires_s - min_u64(view->wall_ms / 1000, tls->expires_s);
    if (state == CERTIFICATE_VALID)
        return;
    if (state == CERTIFICATE_EXPIRED)
        health_warn(health, "certificate expired", 0,
                    ARCHIVER_CERTIFICATE
                    "has expired: it cannot open new connections\n" RENEW_ARCHIVER);
    else if (left_s <= warning_s(tls))
        health_warn(health, "certificate expiring", 0,
                    ARCHIVER_CERTIFICATE
                    "expires in %s: unless it is renewed, backups stop\n" RENEW_ARCHIVER,
                    span_of(left_s).text);
    else
        health_notice(health, "certificate expiring", 0,
                      ARCHIVER_CERTIFICATE "expires in %s\n" RENEW_ARCHIVER, span_of(left_s).text);
    described_advise(view, health, REMEDY_RENEWAL);
}

static void find_archive_fault(const struct report *own, struct cluster_health *health)
{
    if (own->archive_fault == ARCHIVE_GONE)
        health_warn(health, "archive behind", 0,
                    "the archive is gone: the archiver finds none where it has written one, so new "
                    "writes have no backup\n"
                    "Mount the volume that the archiver's log names; the archiver then continues. "
                    "If the archive "
                    "is lost for good, stop the archiver, mount a new volume, run `synod archive "
                    "retire`, and start it again.");
    else if (own->archive_fault == ARCHIVE_SHARED)
        health_warn(health, "archive retention", 0,
                    "the archive is shared with another cluster: it can grow without limit, and an "
                    "export can have the wrong cluster's data\n"
                    "Give one of the two archivers a new, empty location. To restore from this "
                    "archive, pass a --history from `synod archive list`.");
}

/* The observer's own report has the newest of all (monitor.c). */
void health_find_archive(const struct view *view, struct cluster_health *health)
{
    const struct report *own = &view->members[view->self].report;
    bool overdue = archive_is_overdue(own, 0);
    bool absent = view->expects_archiver && own->archive_sequence == 0 &&
                  view->serving_ms / 1000 >= ARCHIVE_EXPECTED_S;
    uint64_t late_ms = own->archive_clock_ms - min_u64(own->archive_due_ms, own->archive_clock_ms);
    if (overdue && health->leader < 0)
        return; /* an archiver reports only while the cluster serves */
    find_archiver_certificate(view, &own->archiver_tls, health);
    if (!overdue)
        find_archive_fault(own, health);
    if (!overdue && own->archive_fault == ARCHIVE_GONE)
        return;
    if (overdue && late_ms == 0)
        health_warn(health, "archive overdue", 0,
                    "the archiver may have stopped: its last report is dated in the future\n"
                    "Correct the members' clocks, and check that the archiver runs. If it was "
                    "stopped for good, run `synod archive retire`.");
    else if (absent)
        health_warn(
            health, "archive overdue", 0,
            "the archiver has not reported: one is expected, but this member has heard of none "
            "for %s, so writes may have no backup\n"
            "Read its log, and start it. If you need none, run `synod archive retire`, and "
            "remove --expect-archiver from the members' settings.",
            span_of_age(view->serving_ms).text);
    else if (overdue && late_ms / 1000 >= ARCHIVE_WARNING_S && !view->expects_archiver)
        health_notice(health, "archive overdue", 0, OVERDUE, span_of_age(late_ms).text);
    else if (overdue)
        health_warn(health, "archive overdue", 0, OVERDUE, span_of_age(late_ms).text);
    else if (own->archive_state == ARCHIVE_BEHIND && own->archive_covered_ms == 0)
        health_warn(health, "archive behind", 0,
                    "the archive is behind: it has no base backup yet, or has lost it\n" BEHIND);
    else if (own->archive_state == ARCHIVE_BEHIND)
        health_warn(health, "archive behind", 0,
                    "the archive is behind: it lacks the writes of the last %s\n" BEHIND,
                    span_of_age(own->archive_age_ms).text);
    else if (own->retention_stalled)
        health_warn(health, "archive retention", 0,
                    "the archive's retention is stalled: the archiver fails to store a base, to "
                    "verify it or to remove expired objects, so the archive keeps growing\n"
                    "The archiver's log gives the reason. It needs space for a new base, as much "
                    "memory as a member, and permission to delete. Once that is fixed, restart "
                    "the archiver or wait for its next attempt.");
    if (absent || (overdue && late_ms != 0))
        described_advise(view, health, REMEDY_ARCHIVER);
}
