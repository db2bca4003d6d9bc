/* Prints reports as the responses to four-letter words. Scripts parse these with regular
 * expressions, so the formats are exactly ZooKeeper's. */
#include "front/zookeeper/admin/admin.h"

#include <stdlib.h>
#include <time.h>

static void put_value(struct buffer *out, const json_t *value, bool hexadecimal)
{
    if (json_is_string(value))
        buffer_escaped(out, bytes_text(json_string_value(value)));
    else if (json_is_real(value))
        buffer_print(out, "%.4f", json_real_value(value));
    else if (hexadecimal)
        buffer_print(out, "0x%llx", (unsigned long long)json_integer_value(value));
    else if (json_is_integer(value))
        buffer_print(out, "%lld", json_integer_value(value));
}

void zk_print_form(struct buffer *out, const json_t *fields, const char *form)
{
    for (const char *name; (name = strchr(form, '{')) != NULL;) {
        bool hexadecimal = name[1] == '#';
        buffer_append(out, bytes_of(form, (size_t)(name - form)));
        name += 1 + hexadecimal;
        size_t size = strcspn(name, "}");
        put_value(out, json_object_getn(fields, name, size), hexadecimal);
        form = name + size + 1;
    }
    buffer_text(out, form);
}

static void put_fields(struct buffer *out, json_t *fields, const char *prefix, char between)
{
    for (void *at = json_object_iter(fields); at != NULL; at = json_object_iter_next(fields, at)) {
        buffer_print(out, "%s%s%c", prefix, json_object_iter_key(at), between);
        put_value(out, json_object_iter_value(at), false);
        buffer_text(out, "\n");
    }
}

static void put_items(struct buffer *out, const json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        buffer_text(out, "\n\t");
        put_value(out, json_array_get(list, i), true);
    }
    buffer_text(out, "\n");
}

/* Paths by session, or sessions by something else. */
static void put_lists(struct buffer *out, json_t *lists, const char *after_key)
{
    for (void *at = json_object_iter(lists); at != NULL; at = json_object_iter_next(lists, at)) {
        const json_t *list = json_object_iter_value(at);
        if (json_is_integer(json_array_get(list, 0)))
            buffer_escaped(out, bytes_text(json_object_iter_key(at)));
        else
            buffer_print(out, "0x%llx", strtoull(json_object_iter_key(at), NULL, 10));
        buffer_text(out, after_key);
        put_items(out, list);
    }
}

void zk_print_connections(struct buffer *out, json_t *report)
{
    json_t *all = json_object_get(report, "connections");
    json_array_extend(all, json_object_get(report, "secure_connections"));
    for (size_t i = 0; i < json_array_size(all); i++) {
        const json_t *one = json_array_get(all, i);
        zk_print_form(out, one,
                      " /{remote_socket_address}[{interest_ops}](queued={outstanding_requests},"
                      "recved={packets_received},sent={packets_sent}");
        if (json_object_get(one, "session_id") != NULL)
            zk_print_form(
                out, one,
                ",sid={#session_id},lop={last_operation},est={established},to={session_timeout},"
                "lcxid={#last_cxid},lzxid={#last_zxid},lresp={last_response_time},"
                "llat={last_latency},minlat={min_latency},avglat={avg_latency},"
                "maxlat={max_latency}");
        buffer_text(out, ")\n");
    }
    buffer_text(out, "\n");
}

void zk_print_server(struct buffer *out, json_t *report)
{
    zk_print_form(out, report, "Zookeeper version: {version}\n");
    if (json_object_get(report, "connections") != NULL) {
        buffer_text(out, "Clients:\n");
        zk_print_connections(out, report);
    }
    zk_print_form(
        out, json_object_get(report, "server_stats"),
        "Latency min/avg/max: {min_latency}/{avg_latency}/{max_latency}\n"
        "Received: {packets_received}\nSent: {packets_sent}\n"
        "Connections: {num_alive_client_connections}\nOutstanding: {outstanding_requests}\n"
        "Zxid: {#last_processed_zxid}\nMode: {server_state}\n");
    zk_print_form(out, report, "Node count: {node_count}\n");
}

static int compare_times(const void *a, const void *b)
{
    long long x = strtoll(*(const char *const *)a, NULL, 10);
    long long y = strtoll(*(const char *const *)b, NULL, 10);
    return (x > y) - (x < y);
}

/* Lists by Unix time in ms, the earliest first. Dates have the form of Java's Date.toString. */
static void put_expiries(struct buffer *out, json_t *sets)
{
    size_t size = (json_object_size(sets) + 1) * sizeof(const char *);
    const char **times = mem_alloc(out->mem, size);
    size_t count = 0;
    size_t items = 0;
    for (void *at = json_object_iter(sets); at != NULL; at = json_object_iter_next(sets, at)) {
        times[count++] = json_object_iter_key(at);
        items += json_array_size(json_object_iter_value(at));
    }
    qsort(times, count, sizeof *times, compare_times);
    buffer_print(out, "Sets (%zu)/(%zu):\n", count, items);
    for (size_t i = 0; i < count; i++) {
        const json_t *set = json_object_get(sets, times[i]);
        time_t seconds = strtoll(times[i], NULL, 10) / 1000;
        struct tm parts;
        char date[64] = "";
        if (gmtime_r(&seconds, &parts) != NULL)
            (void)strftime(date, sizeof date, "%a %b %d %H:%M:%S UTC %Y", &parts);
        buffer_print(out, "%zu expire at %s:", json_array_size(set), date);
        put_items(out, set);
    }
    mem_free(out->mem, times, size);
}

void zk_print_dump(struct buffer *out, json_t *report)
{
    json_t *owners = json_object_get(report, "session_id_to_ephemeral_paths");
    buffer_text(out, "SessionTracker dump:\nSession ");
    put_expiries(out, json_object_get(report, "expiry_time_to_session_ids"));
    buffer_print(out, "ephemeral nodes dump:\nSessions with Ephemerals (%zu):\n",
                 json_object_size(owners));
    put_lists(out, owners, ":");
    buffer_text(out, "Connections dump:\nConnections ");
    put_expiries(out, json_object_get(report, "expiry_time_to_connections"));
}

void zk_print_watches(struct buffer *out, json_t *report)
{
    put_lists(out, json_object_iter_value(json_object_iter(report)), "");
    buffer_text(out, "\n");
}

/* The membership is the only value with several lines. */
void zk_print_configuration(struct buffer *out, json_t *report)
{
    const char *membership = json_string_value(json_object_get(report, "membership"));
    zk_print_form(
        out, report,
        "clientPort={client_port}\nsecureClientPort={secure_client_port}\ndataDir={data_dir}\n"
        "dataLogDir={data_log_dir}\ntickTime={tick_time}\nmaxClientCnxns={max_client_cnxns}\n"
        "minSessionTimeout={min_session_timeout}\nmaxSessionTimeout={max_session_timeout}\n"
        "serverId={server_id}\n");
    if (membership != NULL && *membership != '\0') /* it is empty for a standalone server */
        buffer_text(out, "membership: \n");
    for (struct bytes rest = bytes_text(membership != NULL ? membership : ""); rest.size > 0;) {
        buffer_escaped(out, bytes_cut(&rest, '\n'));
        buffer_text(out, rest.size > 0 ? "\n" : "");
    }
}

void zk_print_environment(struct buffer *out, json_t *report)
{
    buffer_text(out, "Environment:\n");
    put_fields(out, report, "", '=');
}

void zk_print_monitor(struct buffer *out, json_t *report)
{
    put_fields(out, report, "zk_", '\t');
}

void zk_print_read_only(struct buffer *out, json_t *report)
{
    buffer_text(out, json_is_true(json_object_get(report, "read_only")) ? "ro" : "rw");
}
