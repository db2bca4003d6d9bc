/* The table of admin commands, and their execution as four-letter words or for the admin server. */
#include "front/zookeeper/admin/admin.h"

#define NOT_SERVING "This ZooKeeper instance is not currently serving requests"

static const struct zk_command {
    const char *name;
    const char *word;
    json_t *(*report)(struct zk_front *front);
    void (*print)(struct buffer *out, json_t *report);
    const char *form;    /* for zk_print_form; without it or `print`, admin server only */
    const char *instead; /* the response to an unsupported command */
    bool always;         /* works even if the member serves no clients */
    bool secret;         /* it names sessions or paths */
} commands[] = {
    {"configuration", "conf", zk_report_configuration, .print = zk_print_configuration},
    {"connection_stat_reset", "crst", zk_reset_connections, .form = "Connection stats reset.\n"},
    {"connections", "cons", zk_report_connections, zk_print_connections, .secret = true},
    {"dirs", "dirs", zk_report_dirs,
     .form = "datadir_size: {datadir_size}\nlogdir_size: {logdir_size}\n"},
    {"dump", "dump", zk_report_dump, zk_print_dump, .secret = true},
    {"environment", "envi", zk_report_environment, zk_print_environment, .always = true},
    {"is_read_only", "isro", zk_report_read_only, .print = zk_print_read_only},
    {"leader", "lead", .report = zk_report_leader},
    {"monitor", "mntr", zk_report_monitor, .print = zk_print_monitor},
    {"observers", "obsr", .report = zk_report_observers},
    {"ruok", "ruok", .form = "imok", .always = true},
    {"server_stats", "srvr", zk_report_server, .print = zk_print_server},
    {"stat_reset", "srst", zk_reset_server, .form = "Server stats reset.\n"},
    {"stats", "stat", zk_report_stats, .print = zk_print_server},
    {"voting_view", "", .report = zk_report_voters},
    {"watch_summary", "wchs", zk_report_watch_summary,
     .form = "{num_connections} connections watching {num_paths} paths\n"
             "Total watches:{num_total_watches}\n"},
    {"watches", "wchc", zk_report_watches, zk_print_watches, .secret = true},
    {"watches_by_path", "wchp", zk_report_watches_by_path, zk_print_watches, .secret = true},
    {"zabstate", "", zk_report_zab, .always = true},

    {"get_trace_mask", "gtmk", .instead = "Synod has no trace mask: see --audit-log"},
    {"set_trace_mask", "stmk", .instead = "Synod has no trace mask: see --audit-log"},
    {"hash", "hash",
     .instead = "Members compare their state hashes automatically: see synod status"},
    {"initial_configuration", "icfg",
     .instead = "Synod does not keep the initial configuration: see configuration"},
    {"last_snapshot", "lsnp", .instead = "Synod's snapshots have no zxid: see /metrics"},
    {"observer_connection_stat_reset", "orst", .instead = "Observers' counters are never reset"},
    {"system_properties", "sysp", .instead = "Synod does not run on a JVM: see environment"},
    {"snapshot", "snap", .instead = "Use synod snapshot save"},
    {"restore", "rest", .instead = "Use synod snapshot restore"},
    {.name = NULL},
};

static const struct zk_command *command_named(struct bytes name)
{
    if (bytes_is(name, "config") || bytes_is(name, "env")) /* these two have a third name */
        name = bytes_text(name.data[0] == 'c' ? "conf" : "envi");
    for (const struct zk_command *command = commands; command->name != NULL; command++) {
        if (bytes_is(name, command->name) || bytes_is(name, command->word))
            return command;
    }
    return NULL;
}

/* The reason to refuse the command, or NULL. */
static const char *objection(struct zk_front *front, const struct zk_command *command)
{
    if (command->instead != NULL)
        return command->instead;
    if (command->secret && machine_users(zk_machine(front))->enabled)
        return "Sessions and paths are not shown while authentication is enabled";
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
    } else if (why_not != NULL && command->print == zk_print_read_only) {
        buffer_text(out, "null");
    } else if (why_not != NULL) {
        buffer_print(out, "%s\n", why_not);
    } else {
        json_t *report = command->report != NULL ? command->report(front) : NULL;
        if (command->print != NULL)
            command->print(out, report);
        else if (command->form != NULL)
            zk_print_form(out, report, command->form);
        else
            buffer_print(out, "Ask the admin server for /commands/%s\n", command->name);
        if (json_object_get(report, "truncated") != NULL)
            buffer_text(out, "(truncated)\n");
        json_decref(report);
    }
}

/* Sends `out` and closes the connection. Releases `out` and resets front->arena. */
static void zk_answer_last(struct zk_front *front, struct call *call, struct buffer *out)
{
    call_write(call, buffer_bytes(out));
    call_finish(call);
    buffer_release(out);
    arena_reset(&front->arena);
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
    zk_answer_last(client->front, client->call, out);
    return true;
}

/* --- Pages of the admin server --------------------------------------------------------------- */

static int on_json(const char *text, size_t size, void *out)
{
    buffer_append(out, bytes_of(text, size));
    return 0;
}

void zk_write_links(struct bytes prefix, struct buffer *out)
{
    for (const struct zk_command *each = commands; each->instead == NULL; each++)
        buffer_print(out, "<a href=\"%.*s/%s\">%s</a>\n<br/>\n", (int)prefix.size,
                     (const char *)prefix.data, each->name, each->name);
}

void zk_write_command(struct zk_front *front, struct bytes name, struct buffer *out)
{
    const struct zk_command *command = command_named(name);
    json_t *error = command != NULL ? json_string(objection(front, command))
                                    : json_sprintf("Unknown command: %.*s", (int)name.size,
                                                   (const char *)name.data);
    bool reports = command != NULL && error == NULL && command->report != NULL;
    json_t *report = reports ? command->report(front) : json_object();
    name = command != NULL ? bytes_text(command->name) : name;
    json_object_set_new(report, "command", json_stringn((const char *)name.data, name.size));
    json_object_set_new(report, "error", error != NULL ? error : json_null());
    (void)json_dump_callback(report, on_json, out,
                             JSON_INDENT(2) | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(6));
    buffer_text(out, "\n");
    json_decref(report);
}
