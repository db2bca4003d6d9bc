/* The server's metrics: connections, budgets and certificates. doc/operations/metrics.md describes
 * each. */
#include "front/server/call.h"

uint64_t front_counted(const struct front *front, const struct method *method, unsigned stat)
{
    uint32_t number = method != NULL ? method->number : 0;
    uint64_t count = front->core.stats[number][stat];
    for (uint32_t i = 0; i < front->threads_count; i++)
        count += front->threads[i].stats[number][stat];
    return count;
}

void front_add_durations(const struct front *front, const struct method *method,
                         struct histogram *took)
{
    took->sum += front_counted(front, method, METHOD_TOOK_NS);
    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++) {
        uint64_t count = front_counted(front, method, METHOD_TOOK + i);
        took->buckets[i] += count;
        took->count += count;
    }
}

/* Lets operators alert before clients and peers reject an expired certificate. */
static void write_certificates(const struct front *front, struct buffer *out)
{
    static const char name[] = "synod_tls_certificate_expiry_timestamp_seconds";
    const struct net_tls *const used[] = {front->config.tls, front->config.members_tls};
    static const char *const labels[] = {"for=\"clients\"", "for=\"members\""};
    if (used[0] == NULL && used[1] == NULL)
        return;
    metric_header(out, METRIC_GAUGE, name,
                  "Unix time at which this member's certificate or its CA expires.");
    for (size_t i = 0; i < 2; i++) {
        if (used[i] != NULL)
            metric_sample(out, name, labels[i], (double)net_tls_expires(used[i]));
    }
}

static void write_protocols(struct front *front, struct buffer *out)
{
    struct front_protocol *const *all = front->config.listen_protocols;
    for (uint32_t i = 0; all != NULL && i < front->config.listen_urls_count; i++) {
        bool again = i > 0 && all[i] == all[i - 1]; /* the URLs of one protocol are adjacent */
        if (all[i] != NULL && all[i]->metrics != NULL && !again)
            all[i]->metrics(all[i], front, out);
    }
}

void front_metrics_write(struct front *front, struct buffer *out)
{
    if (front->config.api != NULL)
        front->config.api->metrics(front, out);
    write_certificates(front, out);
    write_protocols(front, out);
    metric_counter(out, "etcd_network_client_grpc_received_bytes_total",
                   "Bytes received from clients.", front_counted(front, NULL, BYTES_RECEIVED));
    metric_counter(out, "etcd_network_client_grpc_sent_bytes_total", "Bytes sent to clients.",
                   front_counted(front, NULL, BYTES_SENT));
    metric_gauge(out, "synod_front_connections", "Open client connections.",
                 front_connections(front));
    metric_counter(out, "synod_front_connections_accepted_total", "Client connections accepted.",
                   front_counted(front, NULL, CONNECTIONS_ACCEPTED));
    metric_counter(out, "synod_front_connections_refused_total",
                   "Client connections refused at the connection limit.",
                   front_counted(front, NULL, CONNECTIONS_REFUSED));
    metric_counter(out, "synod_front_connections_abused_total",
                   "Client connections closed for sending too many pings or stream resets.",
                   front_counted(front, NULL, CONNECTIONS_ABUSED));
    metric_gauge(out, "synod_front_calls", "Calls in progress.",
                 front_calls(front) - (front_calls(front) > 0)); /* except this request */
    metric_gauge(out, "synod_front_input_bytes",
                 "Memory held for requests that are arriving or waiting, in bytes.",
                 front->input_bytes);
    metric_gauge(out, "synod_front_held_bytes",
                 "Memory held for responses that clients have not read, in bytes.",
                 front->held_bytes);
    metric_counter(out, "synod_front_calls_cut_total",
                   "Calls that ended because their clients did not read.", front->calls_cut);
    if (front->replica == NULL)
        return;
    metric_counter(out, "synod_front_slow_requests_total",
                   "Requests that took longer than 100 ms, without waiting on purpose.",
                   front->load->slow_count);
    rates_metrics_write(front, out);
}
