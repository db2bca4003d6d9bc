/* /health, as load balancers and old probes ask it, and /livez and /readyz with their named checks,
 * as Kubernetes does. */
#include "front/http/internal.h"

static const char *const check_names[CHECKS] = {"data_corruption", "serializable_read",
                                                "linearizable_read", "non_learner"};

/* The checks that a path names, a bit for each; 0: it is no such page. */
static unsigned checks_of(struct bytes path)
{
    struct reader r = reader_of(path);
    unsigned all = read_if(&r, "/readyz")  ? (1U << CHECKS) - 1
                   : read_if(&r, "/livez") ? 1U << CHECK_SERIALIZABLE_READ
                                           : 0;
    if (!read_if(&r, "/"))
        return reader_done(&r) ? all : 0;
    struct bytes name = read_rest(&r);
    for (unsigned check = 0; check < CHECKS; check++) {
        if (bytes_is(name, check_names[check]))
            return all & 1U << check;
    }
    return 0;
}

/* --- What is wrong ----------------------------------------------------------------------------*/

static const char *alarm_problem(struct http_front *front, struct bytes query)
{
    static const char *const names[] = {"NONE", "NOSPACE", "CORRUPT"};
    static const char *const problems[] = {NULL, "ALARM NOSPACE", "ALARM CORRUPT"};
    uint32_t count;
    const struct alarm *alarms = machine_alarms(replica_machine(front->config.replica), &count);
    for (uint32_t i = 0; i < count; i++) {
        unsigned kind = alarms[i].kind;
        if (kind <= ALARM_CORRUPT && !http_query_has(query, "exclude", names[kind]))
            return problems[kind];
    }
    return NULL;
}

static const char *read_problem(enum status status)
{
    switch (status) {
    case STATUS_OK:
        return NULL;
    case STATUS_CORRUPT:
        return "etcdserver: corrupt cluster";
    case STATUS_STOPPED:
        return "etcdserver: server stopped";
    default:
        return "etcdserver: request timed out";
    }
}

static const char *check_problem(struct http_front *front, const struct replica_status *status,
                                 enum check check, enum status read)
{
    switch (check) {
    case CHECK_DATA_CORRUPTION:
        return status->diverged || alarm_problem(front, bytes_text("exclude=NOSPACE")) != NULL
                   ? "alarm activated: CORRUPT"
                   : NULL;
    case CHECK_SERIALIZABLE_READ:
        return status->serving && !status->diverged ? NULL : "etcdserver: not capable";
    case CHECK_LINEARIZABLE_READ:
        return read_problem(read);
    default:
        return status->votes ? NULL : "the member is a learner";
    }
}

/* --- Answers ----------------------------------------------------------------------------------*/

static bool check_wanted(const struct http_request *request, unsigned check)
{
    return (checks_of(request->path) & 1U << check) != 0 &&
           !http_query_has(request->query, "exclude", check_names[check]);
}

bool http_health_needs_read(struct http_front *front, const struct http_request *request)
{
    if (!bytes_is(request->path, "/health"))
        return check_wanted(request, CHECK_LINEARIZABLE_READ);
    struct replica_status status;
    replica_status(front->config.replica, &status);
    /* Without a leader the answer is known; a probe should not wait for the timeout to get it. */
    return !http_query_has(request->query, "serializable", "true") && status.leader != 0;
}

static void count_check(struct health_count *count, bool holds)
{
    count->good += holds;
    count->bad += !holds;
    count->holds = holds;
}

unsigned http_probe_write(struct http_front *front, const struct http_request *request,
                          enum status read, struct buffer *out)
{
    struct replica_status status;
    bool failed = false;
    bool readiness = bytes_begin(request->path, bytes_text("/readyz"));
    if (checks_of(request->path) == 0) {
        buffer_text(out, "404 page not found\n");
        return 404;
    }
    replica_status(front->config.replica, &status);
    for (unsigned check = 0; check < CHECKS; check++) {
        if (!check_wanted(request, check))
            continue;
        const char *problem = check_problem(front, &status, (enum check)check, read);
        failed |= problem != NULL;
        count_check(&front->checks[readiness][check], problem == NULL);
        if (problem == NULL)
            buffer_print(out, "[+]%s ok\n", check_names[check]);
        else
            buffer_print(out, "[-]%s failed: %s\n", check_names[check], problem);
    }
    if (failed)
        return 503;
    if (!http_query_has(request->query, "verbose", NULL))
        buffer_clear(out);
    buffer_text(out, "ok\n");
    return 200;
}

unsigned http_health_write(struct http_front *front, struct bytes query, enum status read,
                           struct buffer *out)
{
    struct replica_status status;
    replica_status(front->config.replica, &status);
    const char *problem = alarm_problem(front, query);
    if (problem == NULL && status.leader == 0 && !http_query_has(query, "serializable", "true"))
        problem = "RAFT NO LEADER";
    if (read == STATUS_OK && (status.diverged || !status.serving))
        read = status.diverged ? STATUS_CORRUPT : STATUS_STOPPED;
    count_check(&front->health, problem == NULL && read == STATUS_OK);
    if (problem != NULL)
        buffer_print(out, "{\"health\":\"false\",\"reason\":\"%s\"}\n", problem);
    else if (read != STATUS_OK)
        buffer_print(out, "{\"health\":\"false\",\"reason\":\"RANGE ERROR:%s\"}\n",
                     read_problem(read));
    else
        buffer_text(out, "{\"health\":\"true\",\"reason\":\"\"}");
    return front->health.holds ? 200 : 503;
}

/* --- Metrics ----------------------------------------------------------------------------------*/

#define CHECK_LABELS "name=\"%s\",type=\"%s\""

/* Of the checks that somebody has asked for: a counter of all results, or a gauge of the last. */
static void write_checks(const struct http_front *front, struct buffer *out, enum metric_type type,
                         const char *name, const char *help)
{
    metric_head(out, type, name, help);
    for (unsigned i = 0; i < 2 * CHECKS; i++) {
        const struct health_count *count = &front->checks[i / CHECKS][i % CHECKS];
        const char *check = check_names[i % CHECKS];
        const char *page = i < CHECKS ? "livez" : "readyz";
        if (count->good + count->bad == 0)
            continue;
        if (type == METRIC_GAUGE) {
            metric_labelled(out, name, count->holds, CHECK_LABELS, check, page);
            continue;
        }
        metric_labelled(out, name, (double)count->good, CHECK_LABELS ",status=\"success\"", check,
                        page);
        metric_labelled(out, name, (double)count->bad, CHECK_LABELS ",status=\"error\"", check,
                        page);
    }
}

void http_health_metrics(const struct http_front *front, struct buffer *out)
{
    metric_counter(out, "etcd_server_health_success", "Times that /health said yes.",
                   front->health.good);
    metric_counter(out, "etcd_server_health_failures", "Times that /health said no.",
                   front->health.bad);
    write_checks(front, out, METRIC_GAUGE, "etcd_server_healthcheck",
                 "Whether a check held the last time.");
    write_checks(front, out, METRIC_COUNTER, "etcd_server_healthchecks_total",
                 "Checks, by result.");
}
