/* The part of /status.json about backups, certificates, the quota and the settings: each as fields
 * for programs, and as a line that `synod status` and the dashboard show unchanged. */
#include "monitor/internal.h"

#include "quorum/releases.h"

enum level {
    LEVEL_OK,
    LEVEL_UNKNOWN,
    LEVEL_NOTICE,
    LEVEL_WARNING,
};

struct summary {
    const struct monitor *monitor;
    const struct view *view;
    member_set unreported;
    json_t *document;
    json_t *settings;
    json_t *lines;
    struct text line; /* the one being written */
};

static enum level level_of(const struct summary *s, const char *kind)
{
    return monitor_found(s->monitor, false, kind)  ? LEVEL_WARNING
           : monitor_found(s->monitor, true, kind) ? LEVEL_NOTICE
                                                   : LEVEL_OK;
}

static enum level worse(enum level a, enum level b)
{
    return a > b ? a : b;
}

static void end_line(struct summary *s, const char *topic, const char *label, enum level level)
{
    static const char *const levels[] = {"ok", "unknown", "notice", "warning"};
    json_array_append_new(s->lines,
                          json_pack("{ss ss so ss}", "topic", topic, "label", label, "text",
                                    document_string(s->line.data), "level", levels[level]));
    text_cut(&s->line, 0);
}

/* For a line about all members. */
static enum level say_unreported(struct summary *s)
{
    if (s->unreported == 0)
        return LEVEL_OK;
    text_print(&s->line, "; unknown on %s", view_names(s->view, s->unreported, " and ").text);
    return LEVEL_UNKNOWN;
}

static void add_backup(struct summary *s)
{
    const struct report *own = &s->monitor->own;
    const char *state = archive_is_overdue(own, 0)              ? "overdue"
                        : own->archive_state == ARCHIVE_STOPPED ? "stopped"
                        : own->archive_state == ARCHIVE_BEHIND  ? "behind"
                                                                : "running";
    const char *word = own->archive_state == ARCHIVE_STOPPED ? "retired" : state;
    json_t *archive = NULL;
    json_t *snapshot = NULL;
    if (own->archive_sequence != 0 && (own->archive_due_ms != 0 || s->view->expects_archiver)) {
        archive =
            json_pack("{sI ss}", "covered_ms", (json_int_t)own->archive_covered_ms, "state", state);
        if (own->archiver_tls.expires_s != 0)
            json_object_set_new(archive, "certificate_expires_s",
                                json_integer((json_int_t)own->archiver_tls.expires_s));
        if (own->archive_fault == ARCHIVE_GONE)
            text_print(&s->line, "archiver %s, its archive is gone", word);
        else if (own->archive_covered_ms == 0)
            text_print(&s->line, "archiver %s, nothing covered yet", word);
        else
            text_print(&s->line, "archiver %s, covered until %s ago", word,
                       span_of_age(own->archive_age_ms).text);
        text_add(&s->line, own->retention_stalled ? ", retention stalled" : "");
    }
    if (own->snapshot_covered_ms != 0) {
        snapshot = json_pack("{sI}", "covered_ms", (json_int_t)own->snapshot_covered_ms);
        text_print(&s->line, "%ssnapshot saved %s ago", archive != NULL ? "; " : "",
                   span_of_age(own->snapshot_age_ms).text);
    }
    if (s->line.size == 0)
        text_add(&s->line, "none reported since the members started");
    json_object_set_new(s->document, "backup",
                        json_pack("{so? so?}", "archive", archive, "snapshot", snapshot));
    enum level level = own->archive_covered_ms == 0 && own->snapshot_covered_ms == 0 ? LEVEL_UNKNOWN
                       : own->archive_state == ARCHIVE_STOPPED                       ? LEVEL_NOTICE
                                                                                     : LEVEL_OK;
    level = worse(level, level_of(s, "archive retention"));
    level = worse(level, level_of(s, "backup refused"));
    end_line(s, "backup", "Backup",
             worse(level, worse(level_of(s, "archive behind"), level_of(s, "archive overdue"))));
}

/* Only if it precedes that of the members. */
static void say_archiver_expiry(struct summary *s, uint64_t members_s)
{
    uint64_t expires_s = s->monitor->own.archiver_tls.expires_s;
    uint64_t now_s = s->view->wall_ms / 1000;
    if (expires_s == 0 || expires_s >= members_s)
        return;
    if (expires_s > now_s)
        text_print(&s->line, "; the archiver's expires in %s", span_of(expires_s - now_s).text);
    else
        text_add(&s->line, "; the archiver's has expired");
}

static void add_certificate(struct summary *s)
{
    static const char *const states[] = {"valid", "expiring", "expired"};
    struct certificate_outlook first = view_certificate(s->view);
    const char *port = first.port == PORT_CLIENTS ? "clients" : "members";
    if (first.expires_s == 0) {
        json_object_set_new(s->document, "certificate", json_null());
        return;
    }
    json_object_set_new(s->document, "certificate",
                        json_pack("{so ss sI ss}", "member",
                                  document_id(s->view->configuration->members[first.member].id),
                                  "for", port, "expires_s", (json_int_t)first.expires_s, "state",
                                  states[first.state]));
    const struct cluster_health *health = &s->monitor->health;
    for (uint32_t i = 0; i < health->warnings_count && s->line.size == 0; i++) {
        const char *text = health->warnings[i].text;
        if (strcmp(health->warnings[i].kind, "certificate files") == 0)
            text_bytes(&s->line, bytes_of(text, strcspn(text, ":")));
    }
    const char *name = s->view->members[first.member].name;
    if (first.state == CERTIFICATE_EXPIRED)
        text_print(&s->line, "%sexpired %s ago (%s, for %s)", s->line.size > 0 ? "; " : "",
                   span_of_age(s->view->wall_ms - first.expires_s * 1000).text, name, port);
    else if (s->line.size == 0)
        text_print(&s->line, "next expiry in %s (%s, for %s)",
                   span_of(first.expires_s - s->view->wall_ms / 1000).text, name, port);
    say_archiver_expiry(s, first.expires_s);
    enum level level = worse(say_unreported(s), level_of(s, "certificate expired"));
    end_line(s, "certificate", "Certificate",
             first.state == CERTIFICATE_EXPIRED || view_bad_certificates(s->view) != 0
                 ? LEVEL_WARNING
                 : worse(level, level_of(s, "certificate expiring")));
}

static void say_bytes(struct text *text, uint64_t bytes)
{
    unsigned shift = bytes >> 30 != 0 ? 30 : bytes >> 20 != 0 ? 20 : 10;
    text_print(text, "%.1f %ciB", (double)bytes / (double)(UINT64_C(1) << shift),
               "KMG"[shift / 10 - 1]);
}

static void add_quota(struct summary *s)
{
    struct quota_outlook quota = view_quota(s->view);
    const struct report *fullest = quota.fullest != NULL ? quota.fullest : &s->monitor->own;
    json_object_set_new(
        s->document, "quota",
        json_pack("{sI sI sI si so?}", "used_bytes", (json_int_t)fullest->store_bytes,
                  "quota_bytes", (json_int_t)fullest->quota_bytes, "percent",
                  (json_int_t)quota.percent, "warning_percent", QUOTA_WARNING_PERCENT, "full_in_s",
                  quota.full_in_s != 0 ? json_integer((json_int_t)quota.full_in_s) : NULL));
    text_print(&s->line, "%" PRIu64 "%% of ", quota.percent);
    say_bytes(&s->line, fullest->quota_bytes);
    text_add(&s->line, " used");
    if (level_of(s, "quota forecast") != LEVEL_OK)
        text_print(&s->line, "; full in about %s at the recent growth",
                   span_of(quota.full_in_s).text);
    end_line(s, "quota", "Quota",
             worse(level_of(s, "quota forecast"),
                   worse(level_of(s, "low quota"), level_of(s, "full quota"))));
}

/* What the members that report it have in common. */
static enum tls_use tls_use_of(const struct summary *s, enum port port)
{
    enum tls_use all = TLS_USE_UNKNOWN;
    for (uint32_t i = 0; i < s->view->configuration->count; i++) {
        enum tls_use use =
            (enum tls_use)min_u64(s->view->members[i].report.tls[port].use, TLS_USE_MIXED);
        if (!(s->unreported & MEMBER_BIT(i)))
            all = all == TLS_USE_UNKNOWN || all == use ? use : TLS_USE_MIXED;
    }
    return all;
}

static void add_security(struct summary *s)
{
    static const char *const uses[] = {"unknown", "off", "on", "mixed"};
    static const char *const fields[PORTS] = {"client_tls", "peer_tls"};
    const struct machine *machine = replica_machine(s->monitor->config.replica);
    bool authentication = machine_stored_users(machine)->enabled;
    const char *otherwise = s->view->set_aside       ? "unknown"
                            : setup_pending(machine) ? "not enabled yet (only root is served)"
                                                     : "off";
    json_object_set_new(s->settings, "authentication", json_boolean(authentication));
    text_print(&s->line, "authentication %s", authentication ? "on" : otherwise);
    for (enum port port = 0; port < PORTS; port++) {
        enum tls_use use = tls_use_of(s, port);
        bool certain = s->unreported == 0 || use == TLS_USE_MIXED;
        json_object_set_new(s->settings, fields[port],
                            json_string(uses[certain ? use : TLS_USE_UNKNOWN]));
        text_print(&s->line, ", %s TLS %s", port == PORT_CLIENTS ? "client" : "peer", uses[use]);
    }
    end_line(s, "security", "Security", say_unreported(s));
}

/* Only the leader compacts. */
static void add_retention(struct summary *s)
{
    int leader = s->monitor->health.leader;
    bool known = leader >= 0 && !(s->unreported & MEMBER_BIT(leader));
    const struct report *report = known ? &s->view->members[leader].report : &s->monitor->own;
    uint64_t seconds = report->retention_s;
    json_object_set_new(s->settings, "retention_s",
                        known ? json_integer((json_int_t)seconds) : json_null());
    json_object_set_new(s->settings, "retention_revisions",
                        known ? json_integer((json_int_t)report->retention_revisions)
                              : json_null());
    if (!known)
        text_add(&s->line, "unknown");
    else if (report->retention_revisions != 0)
        text_print(&s->line, "%" PRIu64 " revisions", report->retention_revisions);
    else if (seconds == 0)
        text_add(&s->line, "no automatic compaction");
    else
        text_print(&s->line, "%" PRIu64 " %s",
                   seconds / (seconds % 3600 == 0 ? 3600
                              : seconds % 60 == 0 ? 60
                                                  : 1),
                   seconds % 3600 == 0 ? "h"
                   : seconds % 60 == 0 ? "min"
                                       : "s");
    member_set differing = 0;
    for (uint32_t i = 0; known && i < s->view->configuration->count; i++) {
        const struct report *other = &s->view->members[i].report;
        if (other->retention_s != seconds ||
            other->retention_revisions != report->retention_revisions)
            differing |= MEMBER_BIT(i) & ~s->unreported;
    }
    if (differing != 0)
        text_print(&s->line, "; differs on %s", view_names(s->view, differing, " and ").text);
    end_line(s, "retention", "Retention",
             !known           ? LEVEL_UNKNOWN
             : differing != 0 ? LEVEL_NOTICE
                              : LEVEL_OK);
}

static void add_limits(struct summary *s)
{
    uint64_t most = s->monitor->own.limits;
    for (uint32_t i = 0; i < s->view->configuration->count; i++)
        most = max_u64(most, s->view->members[i].reported ? s->view->members[i].report.limits : 0);
    json_object_set_new(s->settings, "limits",
                        most == 0 && s->unreported != 0 ? json_null()
                                                        : json_integer((json_int_t)most));
    if (most == 0)
        text_add(&s->line, "none set");
    else
        text_print(&s->line, "%" PRIu64 " set (`synod limit list`)", most);
    if (level_of(s, "limit") != LEVEL_OK)
        text_add(&s->line, most == 0 ? "; a built-in limit is reached" : "; a limit is reached");
    enum level level = say_unreported(s);
    end_line(s, "limits", "Limits", worse(level, level_of(s, "limit")));
}

static void add_distances(struct summary *s)
{
    json_t *round_trips = regions_round_trips(s->monitor, &s->line);
    if (round_trips != NULL) {
        json_object_set_new(s->document, "round_trips", round_trips);
        end_line(s, "round_trips", "Round trips", LEVEL_OK);
    } else if (!regions_have_prefixes(s->monitor)) {
        return;
    }
    regions_describe_reads(s->monitor, &s->line);
    end_line(s, "reads", "Local reads", say_unreported(s));
}

static void add_upgrade(struct summary *s)
{
    const struct era *era = machine_era(replica_machine(s->monitor->config.replica));
    if (era->cluster_version != CLUSTER_VERSION_FLOOR)
        return;
    text_add(&s->line, "not finished, so a rollback is still possible. Once all members "
                       "run " LATEST_VERSION_RELEASE
                       " and you want to keep it, run `" FINISH_UPGRADE_COMMAND "`");
    end_line(s, "upgrade", "Upgrade", LEVEL_NOTICE);
}

void summary_add(const struct monitor *m, json_t *document)
{
    char line[768];
    struct summary s = {.monitor = m,
                        .view = &m->view,
                        .document = document,
                        .settings = json_object(),
                        .lines = json_array(),
                        .line = text_of(line, sizeof line)};
    for (uint32_t i = 0; i < m->view.configuration->count; i++) {
        if (!m->view.members[i].reported || !report_is_complete(&m->view.members[i].report))
            s.unreported |= MEMBER_BIT(i);
    }
    add_backup(&s);
    add_certificate(&s);
    add_quota(&s);
    add_security(&s);
    add_retention(&s);
    add_limits(&s);
    add_distances(&s);
    add_upgrade(&s);
    json_object_set_new(s.settings, "unreported", document_ids(&m->view, s.unreported));
    json_object_set_new(document, "settings", s.settings);
    json_object_set_new(document, "summary", s.lines);
}
