/* synod moment, and the flags --as-of and --commit-wait of other commands. They convert between
 * revisions and commit timestamps through the Clock service. */
#include "cli/keys/keys.h"

#include <synod_clock.pb-c.h>
#include <time.h>

const struct option as_of_flags[] = {
    {"as-of", OPTION_STRING, .group = "Historical reads", .hint = "TIME",
     .help = "read as of this time: 2026-12-24T18:00:00.5Z (or +01:00; local time without a zone), "
             "2026-12-24 (its start), @SECONDS since 1970, or an age such as 10m or 1d"},
    {.name = NULL},
};

const struct option commit_wait_flags[] = {
    {"commit-wait", OPTION_BOOL, .group = "Commit timestamps",
     .help = "wait until the commit timestamp has passed on every clock, so that later events have "
             "later timestamps"},
    {.name = NULL},
};

static enum exit_code ask_timestamp(struct session *session, int64_t revision, bool wait)
{
    Synod__V1__MomentRequest request = SYNOD__V1__MOMENT_REQUEST__INIT;
    request.revision = revision;
    request.wait = wait;
    return session_call(session, &rpc_moment, &request.base);
}

enum exit_code write_and_wait(struct session *session, const struct options *options,
                              const struct rpc_method *method, const ProtobufCMessage *request)
{
    enum exit_code code = session_call(session, method, request);
    if (code != EXIT_CODE_OK || !options_bool(options, "commit-wait"))
        return code;
    void *written = session_take_response(session);
    const Etcdserverpb__ResponseHeader *header =
        *(void **)((char *)written + method->response->fields[0].offset);
    code = ask_timestamp(session, header != NULL ? header->revision : 0, true);
    if (code != EXIT_CODE_OK)
        fprintf(stderr,
                "synod %s: the write succeeded, but the commit wait failed; retry it with: synod "
                "moment --commit-wait\n",
                session->command);
    protobuf_c_message_free_unpacked(session_take_response(session), NULL);
    session->rpc.response = written;
    return code;
}

static const struct options_spec spec = {
    .command = "moment",
    .summary = "show a revision's commit timestamp, or the revision at a given time",
    .arguments = "[REVISION]",
    .description =
        "Prints a revision (by default the current one), its commit timestamp in UTC, and the\n"
        "uncertainty of that timestamp.\n" SESSION_EXIT_HELP,
    .examples = "  synod moment 42\n"
                "  synod moment --as-of 1h                   the revision one hour ago\n",
    .arguments_max = 1,
    .tables = {as_of_flags, commit_wait_flags, session_flags},
};

static void print_timestamp(const struct session *session)
{
    const Synod__V1__MomentResponse *response = session_response(session);
    time_t seconds = response->moment_ms / 1000;
    struct tm parts;
    char date[64];
    if (session->json) {
        struct json json = json_begin();
        json_i64(&json, "revision", response->revision);
        json_i64(&json, "moment_ms", response->moment_ms);
        json_i64(&json, "uncertainty_ms", response->uncertainty_ms);
        json_end(&json);
        return;
    }
    printf("revision %" PRId64, response->revision);
    if (seconds > 0 && gmtime_r(&seconds, &parts) != NULL &&
        strftime(date, sizeof date, "%FT%T", &parts) > 0)
        printf(" at %s.%03dZ", date, (int)(response->moment_ms % 1000));
    if (response->uncertainty_ms > 0)
        printf(" +/- %" PRId64 " ms", response->uncertainty_ms);
    putchar('\n');
}

static enum exit_code moment(struct session *session, const struct options *options)
{
    bool as_of = options_given(options, "as-of");
    bool wait = options_bool(options, "commit-wait");
    int64_t revision = 0;
    if (options->arguments_count == 1 &&
        (as_of || !number_parse(options->arguments[0], &revision) || revision < 1))
        return usage_error(options, "specify either a revision (1 or higher) or --as-of TIME");
    enum exit_code code = as_of ? revision_as_of(session, options, &revision) : EXIT_CODE_OK;
    if (code == EXIT_CODE_OK && (wait || !as_of))
        code = ask_timestamp(session, revision, wait);
    if (code == EXIT_CODE_OK)
        print_timestamp(session);
    return code;
}

const struct subcommand cmd_moment = {&spec, .in_session = moment};
