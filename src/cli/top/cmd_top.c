/* synod top: its flags, the single report, and the loop of the live view. */
#include "cli/top/top.h"

#include <stdlib.h>

#define REFRESH_NS UINT64_C(1000000000)
#define PATIENCE_NS (REFRESH_NS / 2) /* a frame waits this long for a slow member */

/* In the order of enum top_list. */
static const char *list_name(size_t i)
{
    static const char *const names[] = {"client", "user", "prefix"};
    return i < COUNT_OF(names) ? names[i] : NULL;
}

static const struct option flags[] = {
    {"by", OPTION_STRING, .group = "Flags", .choice = list_name, .hint = "WHAT",
     .help = "list only clients, users or prefixes"},
    {"slow", OPTION_BOOL, .help = "list only the recent slow requests"},
    {"once", OPTION_BOOL, .help = "print one report and exit; implied by --json and by a pipe"},
    {"space", OPTION_BOOL, .help = "print what fills the store, by prefix"},
    {"depth", OPTION_NUMBER, .preset = "2", .minimum = 1, .maximum = 16,
     .help = "with --space: group keys by this many path segments after PREFIX"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "top",
    .arguments = "[--space [PREFIX]]",
    .arguments_max = 1,
    .summary = "show the busiest clients and prefixes, or what fills the store",
    .description =
        "One endpoint is enough; the other members are discovered from it, and their figures\n"
        "are summed. A member that does not answer is named and left out. With authentication\n"
        "enabled, this command requires root.\n\n"
        "  WRITES, READS   requests per second\n"
        "  WRITTEN, READ   bytes per second, including refused writes and watch events\n"
        "  REFUSED         requests per second that overload, a limit or the quota refused\n"
        "                  or delayed\n"
        "  SLOW            slow requests per second\n"
        "  BUSY            time of the members' core threads; 100% is one whole thread\n"
        "  LOAD            share of all bytes, requests and time\n\n"
        "Keys: o overview, c clients, u users, p prefixes, s slow requests, Space pause, q quit.\n"
        "Columns that do not fit are omitted; --json includes all lists and columns.\n"
        "--space walks the keys of one member once, and waits up to 2 minutes by default.\n"
        "Exit codes: 0 at least one member answered, 1 rejected by the server, 2 usage error,\n"
        "4 no member answered.\n",
    .examples = "  synod top\n"
                "  synod top --by user --once\n"
                "  synod top --space\n"
                "  synod top --space /registry/ --depth 1\n",
    .tables = {flags, session_flags},
};

static enum exit_code explain(const struct session *session, const struct grpc_status *status)
{
    if (grpc_status_needs_login(status) || status->error == ERROR_DENIED)
        fprintf(stderr, "synod top: authentication is enabled, and only a user with the root role "
                        "may see clients and keys; add --user root\n");
    else if (status->code == GRPC_UNIMPLEMENTED)
        fprintf(stderr, "synod top: this endpoint is a proxy, or runs etcd; choose a member of a "
                        "Synod cluster with --endpoints\n");
    else
        session_print_error(session, status);
    return session_exit_code(status);
}

static void report(const struct top_poll *poll, const struct options *options, enum top_list list,
                   struct top_window window, FILE *out)
{
    struct top_load load;
    struct top_advice advice;
    top_load_sum(&load, poll);
    top_advise(&load, options, &advice);
    if (poll->session->json)
        top_load_json(&load, advice.command);
    else
        top_show(&load, &advice, list, window, out);
    top_load_release(&load);
}

static void draw(const struct top_poll *poll, const struct options *options, enum top_list list,
                 bool paused)
{
    struct top_window window = screen_window();
    char *text = NULL;
    size_t size = 0;
    FILE *out = allocated(open_memstream(&text, &size));
    report(poll, options, list, (struct top_window){window.columns, max_u64(window.lines, 2) - 1},
           out);
    fclose(out);
    screen_draw(bytes_of(text, size),
                paused
                    ? " Paused. Press Space to continue, or q to quit. "
                    : " q quit  o overview  c clients  u users  p prefixes  s slow  Space pause ",
                window);
    free(text);
}

static void run_live(struct top_poll *poll, const struct options *options, enum top_list list)
{
    static const char list_keys[] = {'c', 'u', 'p', 's', 'o'}; /* in the order of enum top_list */
    struct session_host *host = &poll->session->client;
    uint64_t asked_ns = uv_hrtime();
    bool paused = false;
    bool frame_due = false;
    screen_open(host);
    for (int key = SCREEN_REDRAW; key != 'q' && !ferror(stdout); key = screen_key()) {
        const char *choice = memchr(list_keys, key, sizeof list_keys);
        list = choice != NULL ? (enum top_list)(choice - list_keys) : list;
        paused ^= key == ' ';
        if (!paused && uv_hrtime() - asked_ns >= REFRESH_NS) {
            top_poll_ask(poll);
            asked_ns = uv_hrtime();
            frame_due = true;
        }
        bool ready = !paused && frame_due &&
                     (top_poll_collect(poll) || uv_hrtime() - asked_ns >= PATIENCE_NS);
        frame_due &= !ready;
        if (ready || key != 0)
            draw(poll, options, list, paused);
        uv_run(&host->loop, UV_RUN_ONCE);
    }
    screen_close(host);
}

static enum exit_code show_load(struct top_poll *poll, const struct options *options,
                                enum top_list list)
{
    struct session *session = poll->session;
    bool live = !session->json && !options_bool(options, "once") && screen_available();
    uint64_t started_ns = uv_hrtime();
    while (!top_poll_collect(poll) &&
           !(live && poll->answers > 0 && uv_hrtime() - started_ns >= PATIENCE_NS))
        uv_run(&session->client.loop, UV_RUN_ONCE);
    if (poll->answers == 0 && poll->refusal != NULL)
        return explain(session, poll->refusal);
    if (poll->answers == 0) {
        for (size_t i = 0; i < poll->members_count; i++)
            print_safely(stderr, "synod top: %s: %s\n", poll->members[i].name,
                         poll->members[i].problem);
        fprintf(stderr, "synod top: no member reported its load; check --endpoints, and run "
                        "`synod status`\n");
        return EXIT_CODE_UNREACHABLE;
    }
    if (live)
        run_live(poll, options, list);
    else
        report(poll, options, list, (struct top_window){screen_window().columns, 0}, stdout);
    return EXIT_CODE_OK;
}

static enum exit_code top(struct session *session, const struct options *options)
{
    struct top_poll poll;
    bool space = options_bool(options, "space");
    bool slow = options_bool(options, "slow");
    const char *by = options_string(options, "by");
    enum top_list list = slow ? TOP_SLOW : TOP_OVERVIEW;
    for (size_t i = 0; list_name(i) != NULL; i++)
        list = strcmp(by, list_name(i)) == 0 ? (enum top_list)i : list;
    if (space + slow + (by[0] != '\0') > 1)
        return usage_error(options, "give only one of --by, --slow and --space");
    if (!space && (options->arguments_count > 0 || options_given(options, "depth")))
        return usage_error(options, "PREFIX and --depth require --space");
    enum exit_code code = session_login_or_explain(session);
    if (code != EXIT_CODE_OK)
        return code;
    if (space)
        return top_space(session, options) ? EXIT_CODE_OK : explain(session, &session->rpc.status);
    top_poll_open(&poll, session);
    code = show_load(&poll, options, list);
    top_poll_close(&poll);
    return code;
}

const struct subcommand cmd_top = {&spec, .in_session = top};
