/* Writes /status.json. Like the metrics, it needs no authentication, because it contains no client
 * data. The manual describes its fields. */
#include "monitor/internal.h"

#include "monitor/shards.h"
#include "quorum/releases.h"
#include "service/consul/local/consul.h"

#include <stdio.h>

/* Names come from flags and peers, so they may be invalid UTF-8 or contain terminal control
 * characters. */
json_t *document_string(const char *given)
{
    char buffer[1024];
    struct text text = text_of(buffer, sizeof buffer);
    json_t *valid = json_string(given);
    text_add(&text, given);
    for (size_t i = 0; i < text.size; i++) {
        if ((uint8_t)buffer[i] < ' ' || (valid == NULL && (uint8_t)buffer[i] > '~'))
            buffer[i] = '?';
    }
    json_decref(valid);
    return json_string(buffer);
}

static json_t *number(uint64_t value)
{
    return json_integer((json_int_t)value);
}

json_t *document_id(uint64_t value)
{
    return json_sprintf("%" PRIx64, value);
}

json_t *document_ids(const struct view *view, member_set set)
{
    json_t *array = json_array();
    members_each (i, set)
        json_array_append_new(array, document_id(view->configuration->members[i].id));
    return array;
}

static json_t *report_of(const struct view *view, uint32_t index)
{
    const struct report *report = &view->members[index].report;
    const struct member *member = &view->configuration->members[index];
    const char *role = report->diverged                 ? "diverged"
                       : report->installing             ? "installing"
                       : !report->votes                 ? "learner"
                       : report->leader == member->node ? "leader"
                       : member->rank == 0              ? "witness"
                                                        : "follower";
    json_t *object =
        json_pack("{ss so}", "role", role, "version", document_string(report->version));
    const char *name;
    uint64_t value;
    for (size_t i = 0; (name = report_shown(report, i, &value)) != NULL; i++)
        json_object_set_new(object, name, number(value));
    return object;
}

/* A member's state in a word or two: the kind of the first warning about it. */
static const char *state_of(const struct view *view, const struct cluster_health *health,
                            uint32_t index)
{
    for (uint32_t i = 0; i < health->warnings_count; i++) {
        if (health->warnings[i].members & MEMBER_BIT(index))
            return health->warnings[i].kind;
    }
    if (health->alive & MEMBER_BIT(index))
        return "up";
    return health_is_blind(view) ? "unknown" : "silent"; /* it may have been removed */
}

static json_t *member_of(const struct monitor *m, uint32_t index)
{
    const struct view *view = &m->view;
    const struct view_member *member = &view->members[index];
    const struct member *listed = &view->configuration->members[index];
    json_t *object = json_pack("{so si}", "id", document_id(listed->id), "node", listed->node);
    json_object_set_new(object, "name", document_string(member->name));
    json_object_set_new(object, "client_url", document_string(member->client_url));
    json_object_set_new(object, "metrics_url", document_string(member->report.metrics_url));
    json_object_set_new(object, "rank", number(listed->rank));
    json_object_set_new(object, "alive", json_boolean(m->health.alive & MEMBER_BIT(index)));
    json_object_set_new(object, "state", document_string(state_of(view, &m->health, index)));
    json_object_set_new(object, "may_stop",
                        json_boolean(!(m->health.must_run & MEMBER_BIT(index))));
    if (m->health.silent_ms[index] < SILENT_EVER)
        json_object_set_new(object, "silent_ms", number(m->health.silent_ms[index]));
    if (member->reported) {
        json_object_set_new(object, "hears", document_ids(view, m->health.hears[index]));
        json_object_set_new(object, "round_trip_us", number(member->round_trip_us));
        json_object_set_new(object, "lag_slots", number(member->lag_slots));
        json_object_set_new(object, "report", report_of(view, index));
    }
    return object;
}

/* Clients ask several members and show the status with the greatest weight. In order of priority:
 * the member sees the cluster serve, has the latest era, knows of differing states, has the most
 * reports, is the leader or the member to recover from. While the cluster serves, this release
 * adds 2 to its reports and the previous one 1, so that the newer warnings are shown. */
static uint64_t weight(const struct monitor *m, uint32_t era)
{
    uint64_t reports = m->health.leader >= 0 ? 2 : 0;
    for (uint32_t i = 0; i < m->view.configuration->count; i++)
        reports += m->view.members[i].reported;
    return (uint64_t)(m->health.leader >= 0) << 40 | (uint64_t)era << 8 |
           (uint64_t)(m->health.differing != 0) << 7 | reports << 1 |
           (m->health.leader == (int)m->view.self || m->health.survivor == (int)m->view.self);
}

static json_t *health_of(const struct monitor *m, uint32_t era)
{
    static const char *const healths[] = {"healthy", "degraded", "unavailable"};
    const struct cluster_health *health = &m->health;
    json_t *warnings = json_array();
    for (uint32_t i = 0; i < health->warnings_count; i++) {
        const struct warning *warning = &health->warnings[i];
        json_array_append_new(warnings, json_pack("{ss so so so}", "kind", warning->kind, "members",
                                                  document_ids(&m->view, warning->members), "text",
                                                  document_string(warning->text), "advice",
                                                  document_string(warning->advice)));
    }
    return json_pack("{ss so so so so}", "health", healths[health->health], "text",
                     document_string(health->headline), "failures_tolerated",
                     number(health->tolerated), "findings", warnings, "weight",
                     number(weight(m, era)));
}

static json_t *history_of(const struct monitor *m)
{
    json_t *history = json_array();
    uint64_t now = replica_now(m->config.replica);
    const struct sample *sample;
    for (uint64_t back = 0; (sample = monitor_sample(m, back)) != NULL; back++)
        json_array_append_new(history,
                              json_pack("[oooo]", number((now - sample->at_ns) / MILLISECOND),
                                        number(sample->writes), number(sample->write_p99_us),
                                        number(sample->leader)));
    return history;
}

/* These are about what clients do, so they do not change the cluster's health status. */
static json_t *consul_warnings(uint64_t locks)
{
    if (locks == 0)
        return json_array();
    return json_pack(
        "[{ss so ss}]", "kind", "locks without expiry", "text",
        json_sprintf("%" PRIu64 " Consul %s without a TTL or a health check: if the client dies, "
                     "the lock is never released",
                     locks,
                     locks == 1 ? "lock is held by a session" : "locks are held by sessions"),
        "advice",
        "Create sessions with a TTL, and renew them. The dashboard lists these sessions first. To "
        "release the locks of a dead client, send `PUT /v1/session/destroy/ID` to the Consul "
        "port.");
}

static json_t *consul_of(const struct monitor *m)
{
    struct consul_totals totals = consul_totals(replica_machine(m->config.replica));
    const struct consul_counts *counts = &m->consul.counts;
    const struct {
        const char *name;
        uint64_t value;
    } figures[] = {
        {"keys", totals.keys},
        {"sessions", totals.sessions},
        {"locks", totals.locks},
        {"locks_without_expiry", counts->locks_without_expiry},
        {"nodes", totals.nodes},
        {"services", totals.services},
        {"passing", counts->instances[CONSUL_PASSING]},
        {"warning", counts->instances[CONSUL_WARNING]},
        {"critical", counts->instances[CONSUL_CRITICAL]},
        {"blocking_queries", consul_wait_counts(m->config.replica).waiting},
    };
    json_t *object = json_object();
    for (size_t i = 0; i < COUNT_OF(figures); i++)
        json_object_set_new(object, figures[i].name, number(figures[i].value));
    json_object_set_new(object, "findings", consul_warnings(counts->locks_without_expiry));
    return object;
}

static json_t *notice(const struct view *view, const char *kind, member_set members,
                      const char *text, const char *advice)
{
    return json_pack("{ss so so so}", "kind", kind, "members", document_ids(view, members), "text",
                     document_string(text), "advice", document_string(advice));
}

/* A stale file harms nothing by itself, so it does not change the health status either. */
static void notice_lines(const struct monitor *m, json_t *notices)
{
    member_set stale = 0;
    for (uint32_t i = 0; i < m->view.configuration->count; i++) {
        if (m->view.members[i].reported && m->view.members[i].report.server_lines_differ)
            stale |= MEMBER_BIT(i);
    }
    if (stale == 0)
        return;
    char text[400];
    (void)snprintf(text, sizeof text,
                   "the server lines in zoo.cfg differ from the membership on %s",
                   view_names(&m->view, stale, " and ").text);
    json_array_append_new(notices,
                          notice(&m->view, "server lines", stale, text,
                                 m->own.server_lines_differ
                                     ? m->lines.advice
                                     : "Their logs give the commands that fix it, and so does "
                                       "`synod status` with one of them as its endpoint."));
}

static member_set members_with_limits(const struct view *view, uint64_t digest)
{
    member_set found = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        if (view->members[i].reported && view->members[i].report.limits_digest == digest)
            found |= MEMBER_BIT(i);
    }
    return found;
}

/* Nor do limits that differ, or a rolling upgrade that waits for a healthy cluster would stall. */
static void notice_limits(const struct view *view, json_t *notices)
{
    char text[700];
    member_set reporting = 0;
    member_set most = 0;
    for (uint32_t i = 0; i < view->configuration->count; i++) {
        member_set same = members_with_limits(view, view->members[i].report.limits_digest);
        reporting |= same;
        most = __builtin_popcountll(same) > __builtin_popcountll(most) ? same : most;
    }
    if (most != reporting) {
        (void)snprintf(text, sizeof text, "the limits on %s differ from those on %s",
                       view_names(view, reporting & ~most, " and ").text,
                       view_names(view, most, " and ").text);
        json_array_append_new(notices,
                              notice(view, "limits differ", reporting & ~most, text,
                                     "Compare them with `synod limit list`. Then copy those of one "
                                     "member to all with `synod limit sync --from MEMBER`."));
    }
}

static void notice_faster(const struct monitor *m, json_t *notices)
{
    char texts[2][1024];
    struct text what = text_of(texts[0], sizeof texts[0]);
    struct text advice = text_of(texts[1], sizeof texts[1]);
    if (regions_advise(m, &what, &advice))
        json_array_append_new(notices, notice(&m->view, "faster setting", 0, texts[0], texts[1]));
}

static int append(const char *data, size_t size, void *out)
{
    buffer_append(out, bytes_of(data, size));
    return 0;
}

void monitor_document(struct monitor *m, const struct monitor_query *query, struct buffer *out)
{
    struct replica_agreement agreement;
    uint32_t alarms;
    json_t *document = json_object();
    json_t *members = json_array();
    json_t *notices = json_array();
    monitor_refresh(m, query);
    replica_agreement(m->config.replica, &agreement);
    (void)machine_alarms(replica_machine(m->config.replica), &alarms);
    for (uint32_t i = 0; i < m->view.configuration->count; i++)
        json_array_append_new(members, member_of(m, i));
    json_object_set_new(document, "verdict", health_of(m, agreement.era));
    json_object_set_new(document, "cluster", document_id(m->status.cluster));
    json_object_set_new(document, "member", document_id(m->status.member));
    json_object_set_new(document, "process", document_id(m->process));
    json_object_set_new(document, "version", document_string(SYNOD_VERSION));
    uint16_t cluster_version = machine_era(replica_machine(m->config.replica))->cluster_version;
    json_object_set_new(document, "cluster_version", number(cluster_version));
    json_object_set_new(document, "oldest_release",
                        document_string(oldest_release(cluster_version)));
    json_object_set_new(document, "stamp", document_string(m->stamp));
    json_object_set_new(document, "era", number(agreement.era));
    json_object_set_new(document, "engine", document_string(agreement.engine));
    json_object_set_new(document, "quorums", document_string(agreement.quorums));
    json_object_set_new(document, "acks", json_string(agreement.direct_acks ? "direct" : "leader"));
    json_object_set_new(document, "alarms", number(alarms));
    json_object_set_new(document, "members", members);
    notice_lines(m, notices);
    notice_limits(&m->view, notices);
    notice_faster(m, notices);
    for (uint32_t i = 0; i < m->health.notices_count; i++) {
        const struct warning *one = &m->health.notices[i];
        json_array_append_new(notices,
                              notice(&m->view, one->kind, one->members, one->text, one->advice));
    }
    summary_add(m, document);
    json_object_set_new(document, "notices", notices);
    if (consul_indexes(replica_machine(m->config.replica))->latest != 0)
        json_object_set_new(document, "consul", consul_of(m));
    json_t *shards = shards_document(replica_machine(m->config.replica));
    if (shards != NULL)
        json_object_set_new(document, "shards", shards);
    if (query->history)
        json_object_set_new(document, "history", history_of(m));
    (void)json_dump_callback(document, append, out, JSON_COMPACT | JSON_ENSURE_ASCII);
    json_decref(document);
}
