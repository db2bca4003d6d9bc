/* Scripts read the words with regular expressions, so their texts are ZooKeeper's to the letter. */
#include "front/zookeeper/admin/report.h"

#include "front/http/exposition.h"

#include <stdlib.h>

#define NOT_SERVING "This ZooKeeper instance is not currently serving requests"

/* --- From documents to texts ----------------------------------------------------------------- */

static void put(struct buffer *out, const char *text)
{
    buffer_append(out, bytes_text(text));
}

static void put_value(struct buffer *out, const json_t *value, bool hexadecimal)
{
    if (json_is_string(value))
        put(out, json_string_value(value));
    else if (json_is_real(value))
        buffer_print(out, "%.4f", json_real_value(value));
    else if (hexadecimal)
        buffer_print(out, "0x%llx", (unsigned long long)json_integer_value(value));
    else if (json_is_integer(value))
        buffer_print(out, "%lld", json_integer_value(value));
}

/* In the form, {name} stands for that field, and {#name} for it in hexadecimal. */
static void fill(struct buffer *out, const json_t *fields, const char *form)
{
    for (const char *name; (name = strchr(form, '{')) != NULL;) {
        bool hexadecimal = name[1] == '#';
        buffer_append(out, bytes_of(form, (size_t)(name - form)));
        name += 1 + hexadecimal;
        size_t size = strcspn(name, "}");
        put_value(out, json_object_getn(fields, name, size), hexadecimal);
        form = name + size + 1;
    }
    put(out, form);
}

static void put_fields(struct buffer *out, json_t *fields, const char *prefix, char between)
{
    for (void *at = json_object_iter(fields); at != NULL; at = json_object_iter_next(fields, at)) {
        buffer_print(out, "%s%s%c", prefix, json_object_iter_key(at), between);
        put_value(out, json_object_iter_value(at), false);
        put(out, "\n");
    }
}

/* Paths by session, or sessions by something else. */
static void put_lists(struct buffer *out, json_t *lists, const char *behind_key)
{
    for (void *at = json_object_iter(lists); at != NULL; at = json_object_iter_next(lists, at)) {
        const json_t *list = json_object_iter_value(at);
        if (json_is_integer(json_array_get(list, 0)))
            put(out, json_object_iter_key(at));
        else
            buffer_print(out, "0x%llx", strtoull(json_object_iter_key(at), NULL, 10));
        put(out, behind_key);
        for (size_t i = 0; i < json_array_size(list); i++) {
            put(out, "\n\t");
            put_value(out, json_array_get(list, i), true);
        }
        put(out, "\n");
    }
}

static void print_connections(struct buffer *out, json_t *report)
{
    json_t *all = json_object_get(report, "connections");
    json_array_extend(all, json_object_get(report, "secure_connections"));
    for (size_t i = 0; i < json_array_size(all); i++) {
        const json_t *one = json_array_get(all, i);
        fill(out, one,
             " /{remote_socket_address}[{interest_ops}](queued={outstanding_requests},"
             "recved={packets_received},sent={packets_sent}");
        if (json_object_get(one, "session_id") != NULL)
            fill(out, one,
                 ",sid={#session_id},lop={last_operation},est={established},to={session_timeout},"
                 "lcxid={#last_cxid},lzxid={#last_zxid},lresp={last_response_time},"
                 "llat={last_latency},minlat={min_latency},avglat={avg_latency},"
                 "maxlat={max_latency}");
        put(out, ")\n");
    }
    put(out, "\n");
}

static void print_server(struct buffer *out, json_t *report)
{
    fill(out, report, "Zookeeper version: {version}\n");
    if (json_object_get(report, "connections") != NULL) {
        put(out, "Clients:\n");
        print_connections(out, report);
    }
    fill(out, json_object_get(report, "server_stats"),
         "Latency min/avg/max: {min_latency}/{avg_latency}/{max_latency}\n"
         "Received: {packets_received}\nSent: {packets_sent}\n"
         "Connections: {num_alive_client_connections}\nOutstanding: {outstanding_requests}\n"
         "Zxid: {#last_processed_zxid}\nMode: {server_state}\n");
    fill(out, report, "Node count: {node_count}\n");
}

static void print_dump(struct buffer *out, json_t *report)
{
    json_t *owners = json_object_get(report, "session_id_to_ephemeral_paths");
    put(out, "SessionTracker dump:\n");
    put_lists(out, json_object_get(report, "expiry_time_to_session_ids"),
              " ms on the log's clock, these expire:");
    buffer_print(out, "ephemeral nodes dump:\nSessions with Ephemerals (%zu):\n",
                 json_object_size(owners));
    put_lists(out, owners, ":");
}

static void print_watches(struct buffer *out, json_t *report)
{
    put_lists(out, json_object_iter_value(json_object_iter(report)), "");
    put(out, "\n");
}

static void print_environment(struct buffer *out, json_t *report)
{
    put(out, "Environment:\n");
    put_fields(out, report, "", '=');
}

static void print_monitor(struct buffer *out, json_t *report)
{
    put_fields(out, report, "zk_", '\t');
}

static void print_read_only(struct buffer *out, json_t *report)
{
    put(out, json_is_true(json_object_get(report, "read_only")) ? "ro" : "rw");
}

/* --- The commands ---------------------------------------------------------------------------- */

static const struct zk_command {
    const char *name;
    const char *word;
    json_t *(*report)(struct zk_front *front);
    void (*print)(struct buffer *out, json_t *report);
    const char *form;    /* to fill in; with neither it nor `print`, only the admin server has it */
    const char *instead; /* it has no meaning here */
    bool always;         /* also at a member that takes no clients */
    bool secret;         /* it names sessions or paths */
} commands[] = {
    {"configuration", "conf", zk_report_configuration,
     .form = "clientPort={client_port}\nsecureClientPort={secure_client_port}\ndataDir={data_dir}\n"
             "dataLogDir={data_log_dir}\ntickTime={tick_time}\nmaxClientCnxns={max_client_cnxns}\n"
             "minSessionTimeout={min_session_timeout}\nmaxSessionTimeout={max_session_timeout}\n"
             "serverId={server_id}\nmembership: \n{membership}"},
    {"connection_stat_reset", "crst", zk_reset_connections, .form = "Connection stats reset.\n"},
    {"connections", "cons", zk_report_connections, print_connections, .secret = true},
    {"dirs", "dirs", zk_report_dirs,
     .form = "datadir_size: {datadir_size}\nlogdir_size: {logdir_size}\n"},
    {"dump", "dump", zk_report_dump, print_dump, .secret = true},
    {"environment", "envi", zk_report_environment, print_environment, .always = true},
    {"is_read_only", "isro", zk_report_read_only, .print = print_read_only},
    {"leader", "lead", .report = zk_report_leader},
    {"monitor", "mntr", zk_report_monitor, .print = print_monitor},
    {"observers", "obsr", .report = zk_report_observers},
    {"ruok", "ruok", .form = "imok", .always = true},
    {"server_stats", "srvr", zk_report_server, .print = print_server},
    {"stat_reset", "srst", zk_reset_server, .form = "Server stats reset.\n"},
    {"stats", "stat", zk_report_stats, .print = print_server},
    {"voting_view", "", .report = zk_report_voters},
    {"watch_summary", "wchs", zk_report_watch_summary,
     .form = "{num_connections} connections watching {num_paths} paths\n"
             "Total watches:{num_total_watches}\n"},
    {"watches", "wchc", zk_report_watches, print_watches, .secret = true},
    {"watches_by_path", "wchp", zk_report_watches_by_path, print_watches, .secret = true},
    {"zabstate", "", zk_report_zab, .always = true},

    {"get_trace_mask", "gtmk", .instead = "Synod has no trace mask: see --audit-log"},
    {"set_trace_mask", "stmk", .instead = "Synod has no trace mask: see --audit-log"},
    {"hash", "hash", .instead = "Members compare their digests themselves: see synod status"},
    {"initial_configuration", "icfg", .instead = "Synod does not keep it: see configuration"},
    {"last_snapshot", "lsnp", .instead = "Snapshots go by slot, not by zxid: see /metrics"},
    {"observer_connection_stat_reset", "orst", .instead = "Observers' counters are never reset"},
    {"system_properties", "sysp", .instead = "Synod runs on no JVM: see environment"},
    {"snapshot", "snap", .instead = "Use synod snapshot save"},
    {"restore", "rest", .instead = "Use synod snapshot restore"},
    {.name = NULL},
};

static const struct zk_command *command_named(struct bytes name)
{
    for (const struct zk_command *command = commands; command->name != NULL; command++) {
        if (bytes_equal(name, bytes_text(command->name)) ||
            bytes_equal(name, bytes_text(command->word)))
            return command;
    }
    return NULL;
}

/* Why it is not carried out; NULL: it is. */
static const char *objection(struct zk_front *front, const struct zk_command *command)
{
    if (command->instead != NULL)
        return command->instead;
    if (command->secret && machine_users(zk_machine(front))->enabled)
        return "Sessions and paths are not shown while the cluster's users are enabled";
    return command->always || zk_mode(front) != NULL ? NULL : NOT_SERVING;
}

/* zkServer.sh needs srvr, and read-only clients ask isro to find a better member. */
static bool whitelisted(const struct zookeeper_config *config, const char *word)
{
    bool listed = strcmp(word, "srvr") == 0 || (config->read_only && strcmp(word, "isro") == 0);
    for (size_t i = 0; i < config->words_count; i++)
        listed |= strcmp(config->words[i], word) == 0 || strcmp(config->words[i], "*") == 0;
    return listed;
}

static void answer_word(struct zk_front *front, const struct zk_command *command,
                        struct buffer *out)
{
    const char *why_not = objection(front, command);
    if (!whitelisted(&front->config, command->word)) {
        buffer_print(out, "%s is not executed because it is not in the whitelist.\n",
                     command->word);
    } else if (why_not != NULL && command->print == print_read_only) {
        put(out, "null");
    } else if (why_not != NULL) {
        buffer_print(out, "%s\n", why_not);
    } else {
        json_t *report = command->report != NULL ? command->report(front) : NULL;
        if (command->print != NULL)
            command->print(out, report);
        else if (command->form != NULL)
            fill(out, report, command->form);
        else
            buffer_print(out, "Ask the admin server for /commands/%s\n", command->name);
        if (json_object_get(report, "truncated") != NULL)
            put(out, "(truncated)\n");
        json_decref(report);
    }
}

bool zk_take_word(struct zk_client *client, struct bytes input)
{
    struct buffer *out = &client->front->out;
    const struct zk_command *command =
        input.size >= ZK_LENGTH_SIZE ? command_named(bytes_of(input.data, ZK_LENGTH_SIZE)) : NULL;
    if (command == NULL)
        return false;
    buffer_clear(out);
    answer_word(client->front, command, out);
    call_write(client->call, buffer_bytes(out));
    call_finish(client->call);
    buffer_release(out);
    arena_reset(&client->front->arena);
    return true;
}

static int on_json(const char *text, size_t size, void *out)
{
    buffer_append(out, bytes_of(text, size));
    return 0;
}

void zk_command_page(struct zk_front *front, struct bytes name, struct buffer *out)
{
    if (name.size == 0) {
        for (const struct zk_command *each = commands; each->instead == NULL; each++)
            buffer_print(out, "<a href=\"/commands/%s\">%s</a>\n<br/>\n", each->name, each->name);
        return;
    }
    const struct zk_command *command = command_named(name);
    json_t *error = command != NULL ? json_string(objection(front, command))
                                    : json_sprintf("Unknown command: %.*s", (int)name.size,
                                                   (const char *)name.data);
    bool reports = command != NULL && error == NULL && command->report != NULL;
    json_t *report = reports ? command->report(front) : json_object();
    name = command != NULL ? bytes_text(command->name) : name;
    json_object_set_new(report, "command", json_stringn((const char *)name.data, name.size));
    json_object_set_new(report, "error", error != NULL ? error : json_null());
    (void)json_dump_callback(report, on_json, out, JSON_INDENT(2) | JSON_REAL_PRECISION(6));
    put(out, "\n");
    json_decref(report);
    arena_reset(&front->arena);
}

void zk_write_metrics(struct front_protocol *protocol, struct front *carrier, struct buffer *out)
{
    static const char help[] = "As in ZooKeeper's mntr.";
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    front->carrier = carrier;
    json_t *report = zk_report_monitor(front);
    metric_gauge(out, "zk_up", "Whether it takes ZooKeeper's clients.", zk_mode(front) != NULL);
    for (void *at = json_object_iter(report); at != NULL; at = json_object_iter_next(report, at)) {
        const json_t *value = json_object_iter_value(at);
        char name[64];
        snprintf(name, sizeof name, "zk_%s", json_object_iter_key(at));
        if (json_is_string(value))
            metric_info(out, name, help, strrchr(name, '_') + 1, json_string_value(value));
        else
            metric_gauge(out, name, help, json_number_value(value));
    }
    json_decref(report);
}
