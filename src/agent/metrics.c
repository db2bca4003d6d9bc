/* Serves the agent's metrics to Prometheus. They have a port of their own, because Consul's API has
 * no TLS and stays on the loopback interface. */
#include "agent/internal.h"

#include "front/consul/encode.h"
#include "front/http/page_server.h"
#include "front/server/exposition.h"

static void write_checks(struct agent *agent, struct buffer *out)
{
    uint64_t instances = 0;
    uint64_t unsynced = 0;
    uint64_t checks[CONSUL_CRITICAL + 1] = {0};
    list_each (at, &agent->entries) {
        const struct entry *entry = entry_of(at);
        unsynced += entry->removed || !entry->registered || entry->unreported;
        instances += !entry->removed && entry->kind == ENTRY_SERVICE;
        if (!entry->removed && entry->kind == ENTRY_CHECK)
            checks[entry->status]++;
    }
    metric_gauge(out, "synod_agent_services", "Services of this node.", instances);
    metric_gauge(out, "synod_agent_unsynced", "Services and checks that differ from the catalog.",
                 unsynced);
    metric_header(out, METRIC_GAUGE, "synod_agent_checks", "Checks of this node, by status.");
    for (size_t i = CONSUL_PASSING; i < COUNT_OF(checks); i++)
        metric_labelled(out, "synod_agent_checks", (double)checks[i], "status=\"%s\"",
                        consul_health_names[i]);
}

static const char *find_page(void *owner, struct bytes path, struct bytes *ret_body)
{
    static char storage[4096];
    struct agent *agent = owner;
    const struct liveness *l = &agent->liveness;
    struct buffer out = buffer_over(storage, sizeof storage);
    *ret_body = bytes_text("Not found. The metrics are at /metrics.\n");
    if (!bytes_is(path, "/metrics"))
        return NULL;
    metric_gauge(&out, "synod_agent_connected",
                 "1 if the cluster has confirmed this node in the last 7 s.",
                 l->acknowledged_ms != 0 && !liveness_fenced(agent));
    metric_gauge(&out, "synod_agent_token_refused", "1 if the members refuse the node's token.",
                 l->refused_ms != 0);
    metric_gauge(&out, "synod_agent_member_addresses", "Addresses of members that the agent knows.",
                 links_addresses(agent));
    metric_counter(&out, "synod_agent_renewals_total", "Confirmed renewals of the node.",
                   l->renewals_total);
    metric_counter(&out, "synod_agent_renewal_failures_total", "Failed renewals of the node.",
                   l->failures_total);
    metric_counter(&out, "synod_agent_requests_total",
                   "Requests for members that have ended, including DNS.", agent->requests_total);
    metric_counter(&out, "synod_agent_request_failures_total",
                   "Requests that no member has answered.", agent->request_failures_total);
    write_checks(agent, &out);
    *ret_body = buffer_bytes(&out);
    return "text/plain; version=0.0.4; charset=utf-8";
}

enum status agent_metrics_open(struct agent *agent, struct text *error)
{
    static struct page_server server;
    const char *url = agent->config.listen_metrics;
    struct net_address address;
    struct sockaddr_storage at;
    if (url == NULL)
        return STATUS_OK;
    if (net_address_parse_as(url, "http", &address) != NULL || address.tls || address.local ||
        !net_address_numeric(&address, &at)) {
        text_print(
            error,
            "--listen-metrics-url takes an http:// URL with an IP address and a port, such as "
            "http://0.0.0.0:8510, but not \"%s\"",
            url);
        return STATUS_INVALID;
    }
    int failed = page_server_open(&server, &agent->probes.net, &at, find_page, agent);
    server.hosts = agent->config.hosts.of;
    server.hosts_count = agent->config.hosts.count;
    if (failed == 0)
        return STATUS_OK;
    text_print(error, "cannot listen on %s: %s; change --listen-metrics-url", url,
               uv_strerror(failed));
    return STATUS_IO;
}
