/* synod watch: prints changes as they happen, until Ctrl-C. */
#include "cli/commands.h"
#include "cli/json.h"
#include "cli/print.h"
#include "cli/range.h"
#include "cli/watcher.h"

static const struct option flags[] = {
    {.group = "Watching",
     .name = "rev",
     .kind = OPTION_NUMBER,
     .maximum = INT64_MAX,
     .hint = "REVISION",
     .help = "begin with this revision, out of the history; without it, with what comes next"},
    {.name = "prev", .kind = OPTION_BOOL, .help = "also print what was there before"},
    {.name = "no-put", .kind = OPTION_BOOL, .help = "only deletions"},
    {.name = "no-delete", .kind = OPTION_BOOL, .help = "only puts"},
    {.name = "count",
     .kind = OPTION_NUMBER,
     .maximum = INT64_MAX,
     .help = "end after this many events"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "watch",
    .summary = "print changes as they happen",
    .arguments = "KEY [RANGE_END]",
    .description =
        "One line for each event: revision, put or delete, key, value. --json prints one object a\n"
        "line. Goes on over failures of members. Ends with Ctrl-C, exit code 0.\n"
        "Exit codes: 0 ended, 1 refused or cancelled by the server, 2 usage, 4 no member "
        "reachable.\n",
    .examples = "  synod watch config\n"
                "  synod watch service/ --prefix --prev\n"
                "  synod watch '' --prefix --rev 1            the whole history, then what comes\n"
                "  synod watch job --count 1 && ./run-job\n",
    .arguments_min = 1,
    .arguments_max = 2,
    .tables = {range_flags, flags, session_flags},
};

struct printer {
    bool json;
    int64_t count; /* events still to print; 0: no end */
};

static void print_event_json(const struct synod_pair *event)
{
    struct json json = json_of(stdout);
    json_object_begin(&json, NULL);
    json_text(&json, "type", event->deleted ? "delete" : "put");
    Mvccpb__KeyValue kv = kv_of(event);
    json_key_value(&json, "kv", &kv, !event->deleted);
    if (event->before != NULL) {
        kv = kv_of(event->before);
        json_key_value(&json, "prev_kv", &kv, true);
    }
    json_object_end(&json);
    json_line(&json);
}

static void print_event(const struct synod_pair *event)
{
    bool deleted = event->deleted;
    bool terminal = terminal_stdout();
    const char *tab = terminal ? "  " : "\t";
    printf(terminal ? "%8" PRId64 "%s%-6s%s" : "%" PRId64 "%s%s%s", event->mod_revision, tab,
           deleted ? "delete" : "put", tab);
    print_escaped(stdout, bytes_synod(event->key));
    if (!deleted) {
        fputs(tab, stdout);
        print_escaped(stdout, bytes_synod(event->value));
    }
    if (event->before != NULL) {
        printf("%s(was ", tab);
        print_escaped(stdout, bytes_synod(event->before->value));
        putchar(')');
    }
    putchar('\n');
}

static bool print_events(void *owner, const struct synod_pair *events, size_t count)
{
    struct printer *printer = owner;
    for (size_t i = 0; i < count; i++) {
        if (printer->json)
            print_event_json(&events[i]);
        else
            print_event(&events[i]);
        if (printer->count > 0 && --printer->count == 0)
            return false;
    }
    return fflush(stdout) == 0; /* or whoever read our output is gone */
}

static enum exit_code watch(struct session *session, const struct options *options)
{
    struct printer printer = {session->json, options_number(options, "count")};
    struct range range;
    enum exit_code code = range_read(options, &range);
    if (code != EXIT_CODE_OK)
        return code;
    struct synod_watch_options wanted = {.revision = options_number(options, "rev"),
                                         .before = options_bool(options, "prev"),
                                         .no_puts = options_bool(options, "no-put"),
                                         .no_deletions = options_bool(options, "no-delete")};
    return watcher_run(session, &range, &wanted, print_events, &printer);
}

int cmd_watch(int argc, char **argv)
{
    return session_command(&spec, argc, argv, watch);
}
