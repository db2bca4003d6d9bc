/* synod queue, synod topic: their flags, and the verbs that are one call. Both act on streams; they
 * differ in what kind of stream they make when there is none. */
#include "cli/cli.h"
#include "cli/stream/stream.h"
#include "service/stream/command.h"

#include <stdlib.h>

#define DURATION .kind = OPTION_DURATION, .maximum = (int64_t)(STREAM_MS_MAX * MILLISECOND)
#define NUMBER(max) .kind = OPTION_NUMBER, .maximum = (max)

static const char *keep_choice(size_t i)
{
    static const char *const choices[] = {"until-done", "all", NULL};
    return choices[i];
}

static const struct option stream_flags[] = {
    {.group = "New entries",
     .name = "delay",
     DURATION,
     .help = "let them enter only after so long"},
    {"id", OPTION_STRING, .hint = "ID",
     .help = "a repeat id: with the same one again, within the window, nothing is added"},
    {"watch", OPTION_BOOL, .group = "show", .help = "a live view, with rates, until interrupted"},
    {"prefix", OPTION_BOOL, .help = "all streams whose names begin with NAME"},
    {"keep", OPTION_STRING, .group = "set: the stream (0: no limit)", .choice = keep_choice,
     .hint = "WHAT",
     .help = "a queue keeps entries until all groups are done, a topic all within its limits"},
    {.name = "max-length",
     NUMBER(INT64_MAX),
     .help = "entries; beyond it a queue refuses, and a topic loses its oldest"},
    {.name = "max-bytes", NUMBER(INT64_MAX), .help = "the same for their size"},
    {.name = "max-age", DURATION, .help = "a topic loses older entries when a new one comes"},
    {.name = "repeat-window",
     DURATION,
     .help = "how long repeat ids are remembered; at first 100s"},
    {.name = NULL},
};

static const struct option queue_flags[] = {
    {"group", OPTION_STRING, .group = "set and work: the group (0: no limit)", .hint = "NAME",
     .help = "each group gets every job (default: the only one, or else \"workers\")"},
    {.name = "hold",
     DURATION,
     .preset = "30s",
     .help = "a job returns when its worker has been silent for so long"},
    {.name = "max-deliveries",
     NUMBER(UINT32_MAX),
     .help = "after so many attempts a job is a dead letter"},
    {"dead", OPTION_STRING, .hint = "NAME",
     .help = "the stream for dead letters; without one they stay, marked dead"},
    {.name = "max-pending",
     NUMBER(UINT32_MAX),
     .help = "jobs under way at once; 1 keeps their order"},
    {.group = "work",
     .name = "jobs",
     NUMBER(256),
     .minimum = 1,
     .preset = "1",
     .help = "commands that run at once"},
    {.name = "backoff",
     DURATION,
     .preset = "1s",
     .help = "before the second attempt; doubles with each of the next ten"},
    {"drain", OPTION_BOOL, .help = "end when no job is waiting, delayed or held"},
    {.name = NULL},
};

static const struct option topic_flags[] = {
    {"from", OPTION_STRING, .group = "follow", .hint = "ID",
     .help = "begin behind this entry (default: with the next new one)"},
    {"all", OPTION_BOOL, .help = "begin with the oldest that is kept"},
    {.name = "count", NUMBER(UINT32_MAX), .help = "end after so many entries"},
    {.name = NULL},
};

#define SHARED_HELP                                                                                \
    "Each TEXT is an entry; - is standard input. If a member fails, the next one is asked, and\n"  \
    "nothing is added twice. Redis's clients see the same streams.\n\n" SESSION_EXIT_HELP          \
    "3: no such stream or group.\n"

static const struct options_spec queue_spec = {
    .command = "queue",
    .arguments = "push NAME TEXT... | work NAME -- COMMAND... | show [NAME] | set NAME | retry "
                 "NAME [ID...] | delete NAME",
    .summary = "push jobs, work on them, and look after their queue",
    .description =
        "work runs COMMAND for each job, with the job on its standard input (as JSON if it has\n"
        "several fields) and SYNOD_JOB, SYNOD_DELIVERY and SYNOD_TOKEN set. Exit code 0: done; 65: "
        "a\n"
        "dead letter; any other: again, each time later. The hold is extended while it runs; if\n"
        "that fails, it is killed before anybody else can get the job. Interrupt once to finish\n"
        "the running jobs, twice to kill them. retry gives dead letters back to their "
        "group.\n\n" SHARED_HELP,
    .examples = "  synod queue push images cat.png dog.png\n"
                "  synod queue work images --jobs 4 -- ./resize\n"
                "  synod queue set images --max-deliveries 5 --dead images.dead\n"
                "  synod queue show images --watch\n",
    .arguments_min = 1,
    .arguments_max = -1,
    .tables = {stream_flags, queue_flags, session_flags},
};

static const struct options_spec topic_spec = {
    .command = "topic",
    .arguments = "publish NAME TEXT... | follow NAME | show [NAME] | set NAME | delete NAME",
    .summary = "publish messages that everybody sees in one order, and follow them",
    .description =
        "follow prints the id and the text of each entry. When its member fails it goes on at\n"
        "another, without a gap and without repeating anything.\n\n" SHARED_HELP,
    .examples = "  synod topic publish deploys 'api 1.4 is out'\n"
                "  synod topic follow deploys --all\n"
                "  synod topic set deploys --max-age 24h\n",
    .arguments_min = 1,
    .arguments_max = -1,
    .tables = {stream_flags, topic_flags, session_flags},
};

#define METHOD(name, path, type)                                                                   \
    const struct rpc_method rpc_##name = {                                                         \
        STREAM_PATH path, &synod__v1__##type##_response__descriptor, "synod queue show"}

METHOD(publish, "Publish", publish);
METHOD(configure, "Configure", configure);
METHOD(delete, "Delete", configure);
METHOD(retry, "Retry", retry);

/* Flags and their fields; those of the group are last. */
#define STREAM_SETTINGS 5u
#define SETTINGS 9u
static char *const settings[SETTINGS][2] = {{"keep", "queue"},
                                            {"max-length", "max_length"},
                                            {"max-bytes", "max_bytes"},
                                            {"max-age", "max_age_ms"},
                                            {"repeat-window", "repeat_window_ms"},
                                            {"hold", "hold_ms"},
                                            {"max-deliveries", "max_deliveries"},
                                            {"dead", "dead"},
                                            {"max-pending", "max_pending"}};

enum exit_code stream_configure(struct session *session, const struct options *options,
                                const char *group)
{
    Synod__V1__ConfigureRequest request = SYNOD__V1__CONFIGURE_REQUEST__INIT;
    Synod__V1__Settings of_stream = SYNOD__V1__SETTINGS__INIT;
    Synod__V1__GroupSettings of_group = SYNOD__V1__GROUP_SETTINGS__INIT;
    char *changes[SETTINGS];
    for (size_t i = 0; i < (group != NULL ? SETTINGS : STREAM_SETTINGS); i++) {
        if (options_given(options, settings[i][0]))
            changes[request.n_changes++] = settings[i][1];
    }
    request.stream = pb_text(options->arguments[1]);
    request.partial = true;
    request.changes = changes;
    request.settings = &of_stream;
    of_stream.queue = options_given(options, "keep")
                          ? strcmp(options_string(options, "keep"), "all") != 0
                          : options->spec == &queue_spec;
    of_stream.max_length = (uint64_t)options_number(options, "max-length");
    of_stream.max_bytes = (uint64_t)options_number(options, "max-bytes");
    of_stream.max_age_ms = stream_flag_ms(options, "max-age");
    of_stream.repeat_window_ms = stream_flag_ms(options, "repeat-window");
    if (group != NULL) {
        request.group = pb_text(group);
        request.group_settings = &of_group;
        of_group.hold_ms = stream_flag_ms(options, "hold");
        of_group.max_deliveries = (uint32_t)options_number(options, "max-deliveries");
        of_group.max_pending = (uint32_t)options_number(options, "max-pending");
        of_group.dead = pb_text(options_string(options, "dead"));
    }
    return stream_call(session, &rpc_configure, &request.base);
}

static enum exit_code set(struct session *session, const struct options *options)
{
    const char *group = NULL;
    bool of_group = false; /* a group that nobody asked for would hold every job back */
    for (size_t i = STREAM_SETTINGS; options->spec == &queue_spec && i < SETTINGS; i++)
        of_group |= options_given(options, settings[i][0]) || options_given(options, "group");
    enum exit_code code = of_group ? stream_choose_group(session, options, &group) : EXIT_CODE_OK;
    if (code == EXIT_CODE_OK)
        code = stream_configure(session, options, group);
    if (code == EXIT_CODE_OK && stream_show(session, options) != EXIT_CODE_OK)
        fprintf(stderr, "synod %s: it is set, but cannot be shown\n", session->command);
    return code;
}

static enum exit_code publish_one(struct session *session, const struct options *options,
                                  ProtobufCBinaryData body)
{
    struct synod_publish_options wanted = {stream_flag_ms(options, "delay"),
                                           synod_text(options_string(options, "id"))};
    struct synod_task *task =
        synod_publish(session->synod, synod_text(options->arguments[1]), from_wire(body), &wanted);
    const struct synod_reply *reply = session_wait(session, task);
    enum exit_code code = session_note(session, reply);
    const char *id = reply->bytes.data;
    if (code != EXIT_CODE_OK)
        session_explain(session, &rpc_publish, code);
    else if (session->json)
        printf("{\"id\":\"%s\",\"delayed\":%s}\n", id, id[0] == '\0' ? "true" : "false");
    else
        puts(id[0] != '\0' ? id : "delayed");
    synod_end(task);
    return code;
}

static enum exit_code publish(struct session *session, const struct options *options)
{
    if (options_given(options, "id") && options->arguments_count > 3)
        return usage_error(options, "--id is for one entry");
    enum exit_code code =
        options->spec == &queue_spec ? stream_configure(session, options, NULL) : EXIT_CODE_OK;
    for (int i = 2; code == EXIT_CODE_OK && i < options->arguments_count; i++) {
        ProtobufCBinaryData input = {0};
        const char *text = options->arguments[i];
        if (strcmp(text, "-") == 0 && !read_all(text, session->command, &input.data, &input.len))
            return EXIT_CODE_FAILED;
        code = publish_one(session, options, input.data != NULL ? input : pb_text(text));
        free(input.data);
    }
    return code;
}

static enum exit_code retry(struct session *session, const struct options *options)
{
    Synod__V1__RetryRequest request = SYNOD__V1__RETRY_REQUEST__INIT;
    char after[STREAM_ID_TEXT_SIZE] = "0";
    const char *group;
    uint64_t count = 0;
    enum exit_code code = stream_choose_group(session, options, &group);
    request.stream = pb_text(options->arguments[1]);
    request.group = pb_text(group);
    request.ids = options->arguments + 2;
    request.n_ids = (size_t)options->arguments_count - 2;
    request.after = after;
    while (code == EXIT_CODE_OK && after[0] != '\0') {
        code = stream_call(session, &rpc_retry, &request.base);
        const Synod__V1__RetryResponse *response = session_response(session);
        if (code != EXIT_CODE_OK)
            break;
        count += response->count;
        snprintf(after, sizeof after, "%s", response->next);
    }
    if (code != EXIT_CODE_OK)
        return code;
    printf(session->json ? "{\"retried\":%" PRIu64 "}\n" : "%" PRIu64 " back in the queue\n",
           count);
    if (count < request.n_ids)
        fputs("synod queue: not all of these ids are those of dead jobs\n", stderr);
    return count < request.n_ids ? EXIT_CODE_NOTHING : code;
}

static enum exit_code remove_stream(struct session *session, const struct options *options)
{
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.stream = pb_text(options->arguments[1]);
    if (options->spec == &queue_spec)
        request.group = pb_text(options_string(options, "group"));
    enum exit_code code = session_call(session, &rpc_delete, &request.base);
    if (code == EXIT_CODE_OK)
        puts(session->json ? "{\"deleted\":true}" : "deleted");
    return session->rpc.status.code == GRPC_NOT_FOUND ? EXIT_CODE_NOTHING : code;
}

#define GROUP_FLAGS " group hold max-deliveries dead max-pending "

static const struct verb {
    const char *name;
    const struct options_spec *only; /* NULL: of both commands */
    int least;                       /* arguments behind it */
    int most;
    const char *flags; /* that it takes, between spaces */
    enum exit_code (*run)(struct session *session, const struct options *options);
} verbs[] = {
    {"push", &queue_spec, 2, INT32_MAX, " delay id ", publish},
    {"work", &queue_spec, 2, INT32_MAX, GROUP_FLAGS "jobs backoff drain ", stream_work},
    {"retry", &queue_spec, 1, INT32_MAX, " group ", retry},
    {"publish", &topic_spec, 2, INT32_MAX, " delay id ", publish},
    {"follow", &topic_spec, 1, 1, " from all count ", stream_follow},
    {"show", NULL, 0, 1, " watch prefix ", stream_show},
    {"set", NULL, 1, 1, GROUP_FLAGS "keep max-length max-bytes max-age repeat-window ", set},
    {"delete", NULL, 1, 1, " group ", remove_stream},
};

static enum exit_code run_verb(struct session *session, const struct options *options,
                               const struct verb *verb)
{
    int count = options->arguments_count - 1;
    if (count < verb->least || count > verb->most)
        return usage_error(options, "too %s arguments for %s", count < verb->least ? "few" : "many",
                           verb->name);
    for (const struct option *const *table = options->spec->tables; *table != session_flags;
         table++) {
        for (const struct option *flag = *table; flag->name != NULL; flag++) {
            char word[32];
            snprintf(word, sizeof word, " %s ", flag->name);
            if (options_given(options, flag->name) && strstr(verb->flags, word) == NULL)
                return usage_error(options, "%s does not take --%s", verb->name, flag->name);
        }
    }
    if (options->spec == &queue_spec && options_given(options, "group") &&
        options_string(options, "group")[0] == '\0')
        return usage_error(options, "--group needs a name");
    return verb->run(session, options);
}

static enum exit_code run(struct session *session, const struct options *options)
{
    for (const struct verb *verb = verbs; verb < verbs + COUNT_OF(verbs); verb++) {
        if (strcmp(verb->name, options->arguments[0]) == 0 &&
            (verb->only == NULL || verb->only == options->spec))
            return run_verb(session, options, verb);
    }
    return usage_error(options, "there is no \"%s %s\"", session->command, options->arguments[0]);
}

const struct subcommand cmd_queue = {&queue_spec, .in_session = run};

const struct subcommand cmd_topic = {&topic_spec, .in_session = run};
