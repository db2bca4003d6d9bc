/* /status.json: view and verdict as one document. Anybody may read it, as the metrics: it holds
 * nothing of what clients have stored. src/monitor/README.md describes its fields. */
#include "monitor/internal.h"

#include <jansson.h>

/* Names come from flags and peers: they may be no UTF-8, and must not drive a terminal. */
static json_t *string(const char *given)
{
    char room[1024];
    struct text text = text_of(room, sizeof room);
    json_t *valid = json_string(given);
    text_add(&text, given);
    for (size_t i = 0; i < text.size; i++) {
        if ((uint8_t)room[i] < ' ' || (valid == NULL && (uint8_t)room[i] > '~'))
            room[i] = '?';
    }
    json_decref(valid);
    return json_string(room);
}

static json_t *number(uint64_t value)
{
    return json_integer((json_int_t)value);
}

static json_t *id(uint64_t value)
{
    return json_sprintf("%llx", (unsigned long long)value);
}

static json_t *ids(const struct view *view, member_set set)
{
    json_t *array = json_array();
    for (; set != 0; set &= set - 1)
        json_array_append_new(array, id(view->configuration->members[__builtin_ctzll(set)].id));
    return array;
}

static json_t *report_of(const struct view *view, uint32_t place)
{
    const struct report *report = &view->members[place].report;
    const struct member *member = &view->configuration->members[place];
    const char *role = !report->votes                   ? "learner"
                       : report->leader == member->node ? "leader"
                       : member->rank == 0              ? "witness"
                                                        : "follower";
    json_t *object = json_pack("{ss so}", "role", role, "version", string(report->version));
    const char *name;
    uint64_t value;
    for (size_t i = 0; (name = report_figure(report, i, &value)) != NULL; i++)
        json_object_set_new(object, name, number(value));
    return object;
}

/* In a word or two: the first finding about it. */
static const char *state_of(const struct cluster_verdict *verdict, uint32_t place)
{
    for (uint32_t i = 0; i < verdict->findings_count; i++) {
        if (verdict->findings[i].members & PLACE(place))
            return verdict->findings[i].kind;
    }
    return verdict->alive & PLACE(place) ? "up" : "silent";
}

static json_t *member_of(const struct monitor *m, uint32_t place)
{
    const struct view *view = &m->view;
    const struct view_member *member = &view->members[place];
    json_t *object = json_object();
    json_object_set_new(object, "id", id(view->configuration->members[place].id));
    json_object_set_new(object, "node", number(view->configuration->members[place].node));
    json_object_set_new(object, "name", string(member->name));
    json_object_set_new(object, "client_url", string(member->client_url));
    json_object_set_new(object, "metrics_url", string(member->report.metrics_url));
    json_object_set_new(object, "alive", json_boolean(m->verdict.alive & PLACE(place)));
    json_object_set_new(object, "state", string(state_of(&m->verdict, place)));
    if (m->verdict.silent_ms[place] < SILENT_EVER)
        json_object_set_new(object, "silent_ms", number(m->verdict.silent_ms[place]));
    if (member->reported) {
        json_object_set_new(object, "hears", ids(view, m->verdict.hears[place]));
        json_object_set_new(object, "round_trip_us", number(member->round_trip_us));
        json_object_set_new(object, "lag_slots", number(member->lag_slots));
        json_object_set_new(object, "report", report_of(view, place));
    }
    return object;
}

/* Of several members' verdicts, the one of the greatest weight is shown: that of a member that sees
 * the cluster serve, then of the latest era, then with the most reports, then the leader's. */
static uint64_t weight(const struct monitor *m, uint32_t era)
{
    uint64_t reports = 0;
    for (uint32_t i = 0; i < m->view.configuration->count; i++)
        reports += m->view.members[i].reported;
    return (uint64_t)(m->verdict.leader >= 0) << 40 | (uint64_t)era << 8 | reports << 1 |
           (m->verdict.leader == (int)m->view.self);
}

static json_t *verdict_of(const struct monitor *m, uint32_t era)
{
    static const char *const healths[] = {"healthy", "degraded", "unavailable"};
    const struct cluster_verdict *verdict = &m->verdict;
    json_t *findings = json_array();
    for (uint32_t i = 0; i < verdict->findings_count; i++) {
        const struct finding *finding = &verdict->findings[i];
        json_array_append_new(findings,
                              json_pack("{ss so so so}", "kind", finding->kind, "members",
                                        ids(&m->view, finding->members), "text",
                                        string(finding->text), "advice", string(finding->advice)));
    }
    return json_pack("{ss so so so so}", "health", healths[verdict->health], "text",
                     string(verdict->headline), "failures_tolerated", number(verdict->tolerated),
                     "findings", findings, "weight", number(weight(m, era)));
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

static int append(const char *data, size_t size, void *out)
{
    buffer_append(out, bytes_of(data, size));
    return 0;
}

void monitor_document(struct monitor *m, const struct monitor_question *question,
                      struct buffer *out)
{
    struct replica_agreement agreement;
    uint32_t alarms;
    json_t *document = json_object();
    json_t *members = json_array();
    monitor_judge(m, question);
    replica_agreement(m->config.replica, &agreement);
    (void)machine_alarms(replica_machine(m->config.replica), &alarms);
    for (uint32_t i = 0; i < m->view.configuration->count; i++)
        json_array_append_new(members, member_of(m, i));
    json_object_set_new(document, "verdict", verdict_of(m, agreement.era));
    json_object_set_new(document, "cluster", id(m->status.cluster));
    json_object_set_new(document, "member", id(m->status.member));
    json_object_set_new(document, "version", string(SYNOD_VERSION));
    json_object_set_new(document, "era", number(agreement.era));
    json_object_set_new(document, "engine", string(agreement.engine));
    json_object_set_new(document, "quorums", string(agreement.quorums));
    json_object_set_new(document, "alarms", number(alarms));
    json_object_set_new(document, "members", members);
    if (question->history)
        json_object_set_new(document, "history", history_of(m));
    (void)json_dump_callback(document, append, out, JSON_COMPACT);
    json_decref(document);
}
