/* synod queue and synod topic: their flags, and the verbs set and delete. Both act on streams,
 * and differ in the kind of stream that they create, and from which they may remove entries. */
#include "cli/cli.h"
#include "cli/stream/stream.h"
#include "service/stream/command.h"

#define DURATION .kind = OPTION_DURATION, .maximum = (int64_t)(STREAM_MS_MAX * MILLISECOND)
#define NUMBER(max) .kind = OPTION_NUMBER, .maximum = (max)

static const char *keep_choice(size_t i)
{
    static const char *const choices[] = {"until-done", "all", NULL};
    return choices[i];
}

static const struct option stream_flags[] = {
    {.group = "New entries", .name = "delay", DURATION, .help = "delay delivery by this long"},
    {"id", OPTION_STRING, .hint = "ID",
     .help = "deduplication ID; a repeat within --repeat-window adds nothing"},
    {"lines", OPTION_BOOL, .help = "read one entry from each nonempty line of standard input"},
    {"upto", OPTION_STRING, .group = "trim", .hint = "ID",
     .help = "remove the entries up to and including this one"},
    {.name = "leave",
     NUMBER(INT64_MAX),
     .minimum = 1,
     .help = "remove all but this many of the newest entries"},
    {"watch", OPTION_BOOL, .group = "show",
     .help = "refresh continuously and show rates, until Ctrl-C"},
    {"prefix", OPTION_BOOL, .help = "show all streams with the prefix NAME"},
    {"keep", OPTION_STRING, .group = "set: the stream (0: no limit)", .choice = keep_choice,
     .hint = "WHAT",
     .help = "retention; a queue keeps entries until all groups finish, and a topic keeps all "
             "within its limits"},
    {.name = "max-length",
     NUMBER(INT64_MAX),
     .help = "maximum entries; a full queue rejects new entries, and a topic drops its oldest"},
    {.name = "max-bytes",
     NUMBER(INT64_MAX),
     .rules = OPTION_UNITS,
     .help = "maximum total size, enforced like --max-length"},
    {.name = "max-age",
     DURATION,
     .help = "a topic drops entries older than this when a new one arrives"},
    {.name = "repeat-window",
     DURATION,
     .help = "how long deduplication IDs are remembered (initially 100s)"},
    {.name = NULL},
};

static const struct option queue_flags[] = {
    {"group", OPTION_STRING, .group = "set and work: the group (0: no limit)", .hint = "NAME",
     .help =
         "consumer group; each group receives every job (default: the only group, or \"workers\")"},
    {.name = "hold",
     DURATION,
     .preset = "30s",
     .help = "visibility timeout: a job is redelivered if its worker is silent for this long"},
    {.name = "max-deliveries",
     NUMBER(UINT32_MAX),
     .help = "attempts before a job becomes a dead letter"},
    {"dead", OPTION_STRING, .hint = "NAME",
     .help = "dead-letter stream; without one, dead jobs stay in place and are marked dead"},
    {.name = "max-pending",
     NUMBER(UINT32_MAX),
     .help = "maximum jobs in progress; 1 preserves their order"},
    {.group = "work",
     .name = "jobs",
     NUMBER(256),
     .minimum = 1,
     .preset = "1",
     .help = "number of commands to run in parallel"},
    {.name = "backoff",
     DURATION,
     .preset = "1s",
     .help = "delay before the second attempt; doubles for each of the next 10"},
    {.name = "time-limit",
     DURATION,
     .help = "kill a command that runs longer; that counts as a failed attempt"},
    {"drain", OPTION_BOOL, .help = "exit when no job is waiting, delayed or held"},
    {"state", OPTION_LIST, .group = "jobs", .hint = "STATE,...",
     .help = "list only these: waiting, held, retrying, delayed, dead"},
    {.name = "limit", NUMBER(INT64_MAX), .preset = "100", .help = "list at most this many; 0: all"},
    {"after", OPTION_STRING, .hint = "CURSOR", .help = "continue where the previous page ended"},
    {.name = NULL},
};

static const struct option topic_flags[] = {
    {"from", OPTION_STRING, .group = "follow", .hint = "ID",
     .help = "start after this entry ID (default: the next new entry)"},
    {"all", OPTION_BOOL, .help = "start at the oldest retained entry"},
    {.name = "count", NUMBER(UINT32_MAX), .help = "exit after this many entries"},
    {"skip-gaps", OPTION_BOOL,
     .help = "warn and continue if entries were removed before they were read"},
    {.name = NULL},
};

#define SHARED_HELP                                                                                \
    "Each TEXT is one entry (- for standard input). Entries are sent in batches and keep\n"        \
    "their order. If a member fails, the request is retried on the next one without\n"             \
    "adding duplicates. Redis clients see the same streams.\n\n"                                   \
    "`synod queue` refuses to remove a topic's entries or change its limits, and\n"                \
    "`synod topic` refuses the same for a queue.\n\n" SESSION_EXIT_HELP                            \
    "Exit code 3 means that the stream, group or job was not found.\n"

static const struct options_spec queue_spec = {
    .command = "queue",
    .arguments =
        "push NAME TEXT... | work NAME -- COMMAND... | show [NAME] | jobs NAME | set NAME | "
        "retry NAME [ID...] | release NAME ID... | remove NAME ID... | cancel NAME ID... | purge "
        "NAME | trim NAME | delete NAME",
    .summary = "push and process jobs, and manage job queues",
    .description =
        "work runs COMMAND for each job. The job is on standard input (as JSON if it has\n"
        "several fields), and SYNOD_JOB, SYNOD_DELIVERY and SYNOD_TOKEN are set. Exit code 0\n"
        "completes the job, 65 makes it a dead letter, and any other code retries it with\n"
        "backoff. A failure is stored with the job, with the last line of COMMAND's standard\n"
        "error. The visibility timeout is extended while COMMAND runs. If that fails,\n"
        "COMMAND is killed before another worker can receive the job. Press Ctrl-C once to\n"
        "finish the running jobs, or twice to kill them.\n\n"
        "  jobs     list jobs with their state, consumer, attempts and last error\n"
        "  retry    return dead jobs to their group; without IDs, all of them\n"
        "  release  deliver held or retrying jobs again now, to any worker. A held job's\n"
        "           attempt does not count, and its worker kills the command when it next\n"
        "           extends the visibility timeout\n"
        "  remove   delete jobs in any state, for all groups. A job that is in a dead-letter\n"
        "           stream is deleted only there\n"
        "  cancel   delete delayed jobs, unless they have become due\n"
        "  purge    delete all jobs, but keep the settings and the dead-letter stream\n"
        "  trim     delete the oldest jobs\n"
        "  delete   delete the queue with its settings, or only one --group\n\n" SHARED_HELP,
    .examples = "  synod queue push images cat.png dog.png\n"
                "  ls *.png | synod queue push images --lines\n"
                "  synod queue work images --jobs 4 --time-limit 5m -- ./resize\n"
                "  synod queue jobs images --state retrying,dead\n"
                "  synod queue set images --max-deliveries 5 --dead images.dead\n"
                "  synod queue show images --watch\n",
    .arguments_min = 1,
    .arguments_max = -1,
    .tables = {stream_flags, queue_flags, session_flags},
};

static const struct options_spec topic_spec = {
    .command = "topic",
    .arguments = "publish NAME TEXT... | follow NAME | show [NAME] | set NAME | trim NAME | purge "
                 "NAME | remove NAME ID... | cancel NAME ID... | delete NAME",
    .summary = "publish and follow totally ordered messages",
    .description =
        "follow prints the ID and text of each entry. If its member fails, it resumes on\n"
        "another member without gaps or duplicates. It exits with 76 if entries were removed\n"
        "before it read them, or if a restore of the cluster took back entries that it has\n"
        "printed.\n\n"
        "  trim     delete the oldest entries\n"
        "  purge    delete all entries, but keep the settings\n"
        "  remove   delete the entries with these IDs\n"
        "  cancel   delete delayed entries; `synod queue jobs NAME` lists their IDs\n"
        "  delete   delete the topic with its settings\n\n" SHARED_HELP,
    .examples = "  synod topic publish deploys 'api 1.4 is out'\n"
                "  synod topic follow deploys --all\n"
                "  synod topic set deploys --max-age 24h\n"
                "  synod topic trim deploys --leave 1000\n",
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

bool stream_is_queue(const struct options *options)
{
    return options->spec == &queue_spec;
}

Synod__V1__Kind stream_kind(const struct options *options)
{
    return stream_is_queue(options) ? SYNOD__V1__KIND__KIND_QUEUE : SYNOD__V1__KIND__KIND_TOPIC;
}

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
    /* A conversion names both kinds, and must succeed when it is repeated. */
    bool converts = (of_stream.queue != 0) != stream_is_queue(options);
    request.kind = converts ? SYNOD__V1__KIND__KIND_ANY : stream_kind(options);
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
    bool of_group = false; /* an unwanted group would keep every job in the queue */
    for (size_t i = STREAM_SETTINGS; options->spec == &queue_spec && i < SETTINGS; i++)
        of_group |= options_given(options, settings[i][0]) || options_given(options, "group");
    enum exit_code code = of_group ? stream_choose_group(session, options, &group) : EXIT_CODE_OK;
    if (code == EXIT_CODE_OK)
        code = stream_configure(session, options, group);
    if (code == EXIT_CODE_OK && stream_show(session, options) != EXIT_CODE_OK)
        fprintf(stderr, "synod %s: the settings were applied, but cannot be displayed\n",
                session->command);
    return code;
}

static enum exit_code remove_stream(struct session *session, const struct options *options)
{
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.stream = pb_text(options->arguments[1]);
    if (options->spec == &queue_spec)
        request.group = pb_text(options_string(options, "group"));
    if (request.group.len == 0) /* a topic loses no entries with a group */
        request.kind = stream_kind(options);
    enum exit_code code = session_call(session, &rpc_delete, &request.base);
    if (code == EXIT_CODE_OK)
        puts(session->json ? "{\"deleted\":true}" : "deleted");
    return session->rpc.status.code == GRPC_NOT_FOUND ? EXIT_CODE_NOTHING : code;
}

#define GROUP_FLAGS " group hold max-deliveries dead max-pending "

static const struct verb {
    const char *name;
    const struct options_spec *only; /* NULL: of both commands */
    int least;                       /* arguments after the verb */
    int most;
    const char *flags; /* that it takes, between spaces */
    enum exit_code (*run)(struct session *session, const struct options *options);
} verbs[] = {
    {"push", &queue_spec, 1, INT32_MAX, " delay id lines ", stream_publish},
    {"work", &queue_spec, 2, INT32_MAX, GROUP_FLAGS "jobs backoff time-limit drain ", stream_work},
    {"jobs", &queue_spec, 1, 1, " group state limit after ", stream_jobs},
    {"retry", &queue_spec, 1, INT32_MAX, " group ", stream_retry},
    {"release", &queue_spec, 2, INT32_MAX, " group ", stream_release},
    {"remove", NULL, 2, INT32_MAX, " group ", stream_remove},
    {"cancel", NULL, 2, INT32_MAX, "", stream_cancel},
    {"publish", &topic_spec, 1, INT32_MAX, " delay id lines ", stream_publish},
    {"follow", &topic_spec, 1, 1, " from all count skip-gaps ", stream_follow},
    {"show", NULL, 0, 1, " watch prefix ", stream_show},
    {"set", NULL, 1, 1, GROUP_FLAGS "keep max-length max-bytes max-age repeat-window ", set},
    {"purge", NULL, 1, 1, "", stream_purge},
    {"trim", NULL, 1, 1, " upto leave ", stream_trim},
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
        return usage_error(options, "--group requires a name");
    return verb->run(session, options);
}

static enum exit_code run(struct session *session, const struct options *options)
{
    for (const struct verb *verb = verbs; verb < verbs + COUNT_OF(verbs); verb++) {
        if (strcmp(verb->name, options->arguments[0]) == 0 &&
            (verb->only == NULL || verb->only == options->spec))
            return run_verb(session, options, verb);
    }
    return usage_error(options, "unknown subcommand \"%s %s\"", session->command,
                       options->arguments[0]);
}

const struct subcommand cmd_queue = {&queue_spec, .in_session = run};

const struct subcommand cmd_topic = {&topic_spec, .in_session = run};
