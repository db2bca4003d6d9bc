/* Writes the synod_consul_ metrics. */
#include "front/consul/metrics.h"

#include "front/consul/api.h"
#include "front/consul/encode.h"
#include "monitor/monitor.h"

static void write_requests(const struct consul_front *api, struct buffer *out)
{
    static const char *const areas[AREAS] = {"kv",      "txn",    "session", "agent",
                                             "catalog", "health", "status"};
    const char *name = "synod_consul_requests_total";
    metric_header(out, METRIC_COUNTER, name, "Requests to Consul's HTTP API.");
    for (unsigned area = 0; area < AREAS; area++) {
        for (unsigned write = 0; write < 2; write++)
            metric_labelled(out, name, (double)api->requests[area][write], "api=\"%s\",kind=\"%s\"",
                            areas[area], write ? "write" : "read");
    }
}

static void write_checks(const struct consul_front *api, const struct machine *machine,
                         struct buffer *out)
{
    const char *name = "synod_consul_checks";
    metric_header(out, METRIC_GAUGE, name, "Consul health checks, by status.");
    for (enum consul_health status = CONSUL_PASSING; status <= CONSUL_CRITICAL; status++) {
        struct directory_cursor checks = directory_checks(api->directory, machine, status);
        metric_labelled(out, name, (double)(checks.end - checks.rank), "status=\"%s\"",
                        consul_health_names[status]);
    }
}

void consul_metrics_write(struct front_protocol *protocol, struct front *front, struct buffer *out)
{
    const struct consul_front *api = container_of(protocol, struct consul_front, router.protocol);
    const struct machine *machine = front_machine(front);
    struct consul_totals totals = consul_totals(machine);
    struct consul_wait_counts waits = consul_wait_counts(front->replica);
    write_requests(api, out);
    metric_gauge(out, "synod_consul_blocking_queries", "Blocking queries that are waiting.",
                 waits.waiting);
    metric_counter(out, "synod_consul_blocking_queries_woken_total",
                   "Blocking queries that a change has woken.", waits.woken);
    metric_counter(out, "synod_consul_blocking_queries_shared_total",
                   "Blocking queries whose answer was already encoded.", api->shared_answers);
    metric_gauge(out, "synod_consul_index", "The index of the latest change to Consul data.",
                 consul_indexes(machine)->latest);
    metric_gauge(out, "synod_consul_keys", "Consul keys.", totals.keys);
    metric_gauge(out, "synod_consul_locks", "Consul keys that a session holds.", totals.locks);
    if (front->config.monitor != NULL)
        metric_gauge(out, "synod_consul_locks_without_expiry",
                     "Consul locks whose session has no TTL and no check that can fail.",
                     monitor_locks_without_expiry(front->config.monitor));
    metric_gauge(out, "synod_consul_sessions", "Consul sessions.", totals.sessions);
    metric_gauge(out, "synod_consul_nodes", "Nodes in the catalog.", totals.nodes);
    metric_gauge(out, "synod_consul_services", "Services in the catalog.", totals.services);
    metric_gauge(out, "synod_consul_service_instances", "Service instances in the catalog.",
                 totals.instances);
    write_checks(api, machine, out);
    consul_prober_metrics(api->prober, out);
}
