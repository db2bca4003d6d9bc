/* synod plan: recommends where to place members, and predicts the clients' latency. Reads the input
 * (question.c), optionally measures a running cluster, and prints the result (answer.c). */
#include "cli/cli.h"
#include "cli/plan/question.h"
#include "cli/status/survey.h"

#include <stdlib.h>
#include <unistd.h>

static const struct options_spec spec = {
    .command = "plan",
    .summary = "plan member placement across regions and predict latency",
    .arguments = "FILE|LINE...",
    .description =
        "Compares layouts of 3, 5 and 7 members with every leader, quorum system, engine and\n"
        "read mode. Prints the best layouts and the command that starts each member. It\n"
        "changes nothing. Give one setting per line in a file (- for standard input), or one\n"
        "per quoted argument:\n\n"
        "  members   vir/3 iow ams tok     candidate sites; /3 means three zones\n"
        "  clients   vir 60% ams 40%       default: evenly at all sites\n"
        "  load      50/s reads 90% value 256\n"
        "                                  the default; add steady if writes are evenly spaced\n"
        "  survive   region                or zone, region+1, or 2 members; default: 1\n"
        "  still     10m                   maximum write downtime per year\n"
        "  rtt       cloud                 the default, for the regions below\n"
        "  rtt       office ams 9ms        any other round trip; 1ms within a site\n"
        "  rtt       from 10.0.0.1:2379    measured by that cluster; each member is a site\n"
        "  machines  sync 300us uplink 125MB/s disk 200MB/s\n\n"
        "To narrow the search:\n\n"
        "  layout    vir* ams tok          exactly these members, in ID order; * is the leader\n"
        "  quorum    majority              with a layout, any quorum system over m1, m2, ...\n"
        "  engine    raft zab\n"
        "  read-mode quorum lease\n"
        "  acks      leader                or direct\n\n"
        "Regions (the first three letters are enough): virginia, iowa, washington (also sea),\n"
        "toronto, saopaulo, dublin, london, amsterdam, frankfurt, pune, singapore, tokyo,\n"
        "sydney. The common regions of AWS, Google Cloud and Azure are known by their own names\n"
        "(us-east-1, europe-west4, japaneast), with estimated round trips. Keywords ignore case.\n"
        "The connection flags apply only to \"rtt from\".\n"
        "Exit codes: 0 success, 1 no layout meets the goals, 2 usage error, 4 cannot measure.\n",
    .examples =
        "  synod plan \"members vir iow ams tok\" \"clients vir 70% tok 30%\" \"survive region\"\n"
        "  synod plan \"layout vir* ams tok\" \"engine raft\" \"read-mode local\" --json\n"
        "  synod plan \"rtt from 10.0.0.1:2379\" \"layout m1 m2 m3\"\n"
        "  synod plan sites.txt\n",
    .arguments_min = 1,
    .arguments_max = -1,
    .tables = {session_flags},
};

/* An argument with a space in it is a setting, unless a file has that name. */
static enum exit_code read_argument(struct question *q, const struct options *options,
                                    const char *argument)
{
    uint8_t *data = NULL;
    size_t size = strlen(argument);
    bool file = strcmp(argument, "-") == 0 || access(argument, F_OK) == 0;
    if (!file && strchr(argument, ' ') == NULL)
        return usage_error(options,
                           "file \"%s\" not found; to pass a setting as an argument, quote it: "
                           "\"members vir ams tok\"",
                           argument);
    if (!file)
        data = allocated(strdup(argument));
    else if (!read_text(argument, spec.command, &data, &size))
        return EXIT_CODE_USAGE;
    bool good = strlen((char *)data) == size;
    if (!good)
        snprintf(q->error, sizeof q->error, "%s is not UTF-8 text", argument);
    for (char *rest = (char *)data; good && rest != NULL;)
        good = question_read(q, strsep(&rest, "\n"));
    free(data);
    return good ? EXIT_CODE_OK : usage_error(options, "%s", q->error);
}

/* What one member has measured to the others. */
static bool take_round_trips(struct question *q, const json_t *document)
{
    const json_t *self = status_member(document, field_id(document, "member"));
    const json_t *members = json_object_get(document, "members");
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *peer = json_array_get(members, i);
        const char *name = field_text(peer, "name");
        double rtt = json_number_value(json_object_get(peer, "round_trip_us")) / 1000;
        if (peer != self && name[0] != '\0' &&
            !question_measured(q, field_text(self, "name"), name, rtt > 0 ? rtt : -1))
            return false;
    }
    return true;
}

static enum exit_code measure(struct question *q, struct options *options)
{
    struct session session;
    struct survey survey = {0};
    if (!options_set(options, "endpoints", q->endpoint, q->error, sizeof q->error))
        return usage_error(options, "%s", q->error);
    enum exit_code code = session_open(&session, options);
    if (code != EXIT_CODE_OK)
        return code;
    survey_take(&survey, &session);
    for (void *at = json_object_iter(survey.answers); at != NULL && code == EXIT_CODE_OK;
         at = json_object_iter_next(survey.answers, at))
        if (!take_round_trips(q, json_object_iter_value(at)))
            code = usage_error(options, "%s", q->error);
    if (survey.best == NULL) {
        print_safely(stderr,
                     "synod plan: %s reports no round-trip times; check it with: synod status "
                     "--endpoints %s\n",
                     q->endpoint, q->endpoint);
        code = EXIT_CODE_UNREACHABLE;
    }
    q->cluster = json_deep_copy(survey.best);
    running_load(q);
    survey_release(&survey);
    session_release(&session);
    return code;
}

static const char *obstacle(const struct question *q, const struct plan_choices *choices)
{
    if (choices->count > 0)
        return "no layout meets the downtime limit: allow more sites or zones, or raise the "
               "\"still\" limit";
    if (choices->layouts > 0)
        return "no layout sustains this write rate, or the modes are incompatible: direct acks "
               "require multipaxos and no local reads; raft and zab require a q1 of more than half";
    if (q->goals.domain == PLAN_NOTHING)
        return "no layout survives that: tolerating N failures takes 2N+1 members, with at most 3 "
               "per site; to drop the requirement, use: survive 0";
    return "no layout survives that: losing one site or zone requires members in 3 of them, or in "
           "4 to also lose a member";
}

static enum exit_code plan(struct question *q, struct options *options)
{
    struct plan_choices choices;
    enum exit_code code = EXIT_CODE_OK;
    for (int i = 0; i < options->arguments_count && code == EXIT_CODE_OK; i++)
        code = read_argument(q, options, options->arguments[i]);
    if (code == EXIT_CODE_OK && q->endpoint[0] != '\0')
        code = measure(q, options);
    if (code != EXIT_CODE_OK)
        return code;
    if (!question_finish(q))
        return usage_error(options, "%s", q->error);
    plan_search(&q->world, &q->goals, &choices);
    if (options_bool(options, "json"))
        answer_print_json(q, &choices);
    else if (choices.count > 0)
        answer_print(q, &choices);
    if (choices.count > 0 && choices.of[0].merit == PLAN_FASTEST)
        return EXIT_CODE_OK;
    fflush(stdout);
    print_safely(stderr, "synod plan: %s\n", obstacle(q, &choices));
    return EXIT_CODE_FAILED;
}

static enum exit_code run(struct options *options)
{
    struct question question;
    question_init(&question);
    enum exit_code code = plan(&question, options);
    json_decref(question.cluster);
    return code;
}

const struct subcommand cmd_plan = {&spec, .run = run};
