/* The server's metrics: calls by method under gRPC's usual names and etcd's, connections, budgets.
 * doc/operations/metrics.md says how to read each. */
#include "front/server/call.h"

#define LABELS_MAX 192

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

static const char *method_labels(const struct method *method, char labels[LABELS_MAX])
{
    const char *stream = method->duplex ? "bidi_stream" : "server_stream";
    (void)snprintf(labels, LABELS_MAX, "grpc_method=\"%s\",grpc_service=\"%s\",grpc_type=\"%s\"",
                   method->name, method->service->type->name, method->stream ? stream : "unary");
    return labels;
}

static void write_by_method(const struct front *front, struct buffer *out, const char *name,
                            const char *help, enum io_stat stat)
{
    char labels[LABELS_MAX];
    metric_head(out, METRIC_COUNTER, name, help);
    for (size_t i = 0; i < front->methods_count; i++)
        metric_sample(out, name, method_labels(&front->methods[i], labels),
                      (double)front_counted(front, &front->methods[i], stat));
}

/* A rate misses the first failures unless it has seen a zero before them. Methods that nobody
 * calls are spared these lines, which would be most of the page. */
static void write_handled(const struct front *front, struct buffer *out)
{
    static const char name[] = "grpc_server_handled_total";
    char labels[LABELS_MAX];
    metric_head(out, METRIC_COUNTER, name, "Calls that came to an end, by method and code.");
    for (size_t i = 0; i < front->methods_count; i++) {
        unsigned codes =
            front_counted(front, &front->methods[i], METHOD_STARTED) > 0 ? GRPC_CODES : 1;
        method_labels(&front->methods[i], labels);
        for (unsigned code = 0; code < codes; code++)
            metric_labelled(out, name,
                            (double)front_counted(front, &front->methods[i], METHOD_HANDLED + code),
                            "grpc_code=\"%s\",%s", grpc_code_name(code), labels);
    }
}

static void write_durations(const struct front *front, struct buffer *out)
{
    static const char name[] = "grpc_server_handling_seconds";
    char labels[LABELS_MAX];
    struct histogram unary = {0};
    metric_head(out, METRIC_HISTOGRAM, name, "Calls, from headers to end, by method.");
    for (size_t i = 0; i < front->methods_count; i++) {
        struct histogram took = {0};
        front_add_durations(front, &front->methods[i], &took);
        if (took.count > 0 && !front->methods[i].waits) /* to wait for a lock is not to be slow */
            metric_buckets(out, name, method_labels(&front->methods[i], labels), &took,
                           SHORT_FIRST_NS / 1e9, 1e9);
        if (!method_lasts(&front->methods[i]))
            front_add_durations(front, &front->methods[i], &unary);
    }
    metric_seconds(out, "synod_front_call_duration_seconds", "Unary calls, from headers to end.",
                   &unary, SHORT_FIRST_NS);
}

static void write_calls(const struct front *front, struct buffer *out)
{
    static const char name[] = "etcd_server_client_requests_total";
    uint64_t started[2] = {0};
    for (size_t i = 0; i < front->methods_count; i++)
        started[front->methods[i].stream] +=
            front_counted(front, &front->methods[i], METHOD_STARTED);
    metric_head(out, METRIC_COUNTER, name, "Calls begun, by type.");
    metric_sample(out, name, "type=\"unary\"", (double)started[0]);
    metric_sample(out, name, "type=\"stream\"", (double)started[1]);
    write_by_method(front, out, "grpc_server_started_total", "Calls begun.", METHOD_STARTED);
    write_by_method(front, out, "grpc_server_msg_received_total", "Messages from clients.",
                    METHOD_RECEIVED);
    write_by_method(front, out, "grpc_server_msg_sent_total", "Messages to clients.", METHOD_SENT);
    write_handled(front, out);
    write_durations(front, out);
}

/* So that somebody is warned before clients and members turn away. */
static void write_certificates(const struct front *front, struct buffer *out)
{
    static const char name[] = "synod_tls_certificate_expiry_timestamp_seconds";
    const struct net_tls *const used[] = {front->config.tls, front->config.members_tls};
    static const char *const labels[] = {"for=\"clients\"", "for=\"members\""};
    if (used[0] == NULL && used[1] == NULL)
        return;
    metric_head(out, METRIC_GAUGE, name,
                "When this member's certificates end, or their authorities.");
    for (size_t i = 0; i < 2; i++) {
        if (used[i] != NULL)
            metric_sample(out, name, labels[i], (double)net_tls_expires(used[i]));
    }
}

static void write_protocols(struct front *front, struct buffer *out)
{
    struct front_protocol *const *all = front->config.listen_protocols;
    for (uint32_t i = 0; all != NULL && i < front->config.listen_urls_count; i++) {
        bool again = i > 0 && all[i] == all[i - 1]; /* the URLs of one flag stand together */
        if (all[i] != NULL && all[i]->metrics != NULL && !again)
            all[i]->metrics(all[i], front, out);
    }
}

void front_metrics_write(void *owner, struct buffer *out)
{
    struct front *front = owner;
    if (front->config.api != NULL) {
        write_calls(front, out);
        front->config.api->metrics(front, out);
    }
    write_certificates(front, out);
    write_protocols(front, out);
    metric_counter(out, "etcd_network_client_grpc_received_bytes_total",
                   "Bytes received from clients.", front_counted(front, NULL, BYTES_RECEIVED));
    metric_counter(out, "etcd_network_client_grpc_sent_bytes_total", "Bytes sent to clients.",
                   front_counted(front, NULL, BYTES_SENT));
    metric_gauge(out, "synod_front_connections", "Connections of clients.", front->connections);
    metric_counter(out, "synod_front_connections_accepted_total", "Connections since the start.",
                   front_counted(front, NULL, CONNECTIONS_ACCEPTED));
    metric_counter(out, "synod_front_connections_refused_total", "There were too many.",
                   front_counted(front, NULL, CONNECTIONS_REFUSED));
    metric_counter(out, "synod_front_connections_abused_total", "Closed for flooding.",
                   front_counted(front, NULL, CONNECTIONS_ABUSED));
    metric_gauge(out, "synod_front_calls", "Calls under way.", front->calls);
    metric_gauge(out, "synod_front_input_bytes", "Held of requests that still arrive, or wait.",
                 front->input_bytes);
    metric_gauge(out, "synod_front_held_bytes", "Held of answers that wait for their clients.",
                 front->held_bytes);
    metric_counter(out, "synod_front_calls_cut_total",
                   "Calls that ended because their clients did not read.", front->calls_cut);
}
