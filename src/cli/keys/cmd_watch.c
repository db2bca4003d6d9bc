/* synod watch: prints changes as they happen, until Ctrl-C. */
#include "cli/follow.h"
#include "cli/keys/keys.h"

static const struct option flags[] = {
    {"rev", OPTION_NUMBER, .group = "Watching", .maximum = INT64_MAX, .hint = "REVISION",
     .help = "start at this revision (default: the next change)"},
    {"prev", OPTION_BOOL, .help = "also print the previous value"},
    {"no-put", OPTION_BOOL, .help = "print only deletions"},
    {"no-delete", OPTION_BOOL, .help = "print only puts"},
    {"count", OPTION_NUMBER, .maximum = INT64_MAX, .help = "exit after this many events"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "watch",
    .summary = "watch keys and print their changes",
    .arguments = "KEY [RANGE_END]",
    .description =
        "Prints one line per event: revision, put or delete, key, value. --json prints one\n"
        "object per line. The watch resumes on another member after a failure. While its\n"
        "member has no leader, it prints a warning and keeps trying. Stop it with Ctrl-C.\n"
        "Exit codes: 0 stopped, 1 rejected or cancelled by the server, 2 usage error, 4 no\n"
        "member has been reachable for --timeout, or the watch could not begin.\n",
    .examples = "  synod watch config\n"
                "  synod watch service/ --prefix --prev\n"
                "  synod watch '' --prefix --rev 1            all history, then new changes\n"
                "  synod watch job --count 1 && ./run-job\n",
    .arguments_min = 1,
    .arguments_max = 2,
    .tables = {range_flags, flags, session_flags},
};

enum exit_code watcher_run(struct session *session, const struct range *range,
                           struct synod_watch_options *options, watcher_events_fn on_events,
                           void *owner)
{
    struct watcher watcher = {&options->revision, on_events, owner};
    return follow_with_reports(session, watcher_start(session, range, options),
                               FOLLOW_WHILE_REACHABLE, watcher_hand_on, &watcher);
}

struct printer {
    bool json;
    int64_t count; /* events still to print; 0: no end */
};

static void print_event_json(const struct synod_pair *event)
{
    struct json json = json_begin();
    json_text(&json, "type", event->deleted ? "delete" : "put");
    Mvccpb__KeyValue kv = kv_of(event);
    json_key_value(&json, "kv", &kv, !event->deleted);
    if (event->before != NULL) {
        kv = kv_of(event->before);
        json_key_value(&json, "prev_kv", &kv, true);
    }
    json_end(&json);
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
        print_value(bytes_synod(event->value), "");
    }
    if (event->before != NULL) {
        printf("%s(was ", tab);
        print_value(bytes_synod(event->before->value), "");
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
    return fflush(stdout) == 0; /* false: the reader of our output is gone */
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

const struct subcommand cmd_watch = {&spec, .in_session = watch, .follows = true};
