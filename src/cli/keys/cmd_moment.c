/* synod moment, and the flags --as-of and --commit-wait of other commands. They convert between
 * revisions and commit timestamps through the Clock service. */
#include "cli/keys/keys.h"

#include <ctype.h>
#include <strings.h>
#include <synod_clock.pb-c.h>
#include <time.h>

#define YEAR_10000_S INT64_C(253402300800)

const struct rpc_method rpc_moment = {"/synod.v1.Clock/Moment",
                                      &synod__v1__moment_response__descriptor, NULL};
static const struct rpc_method rpc_as_of = {"/synod.v1.Clock/AsOf",
                                            &synod__v1__moment_response__descriptor, NULL};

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

/* Consumes a fraction of a second, if there is one, and returns its milliseconds. */
static int64_t read_fraction(const char **text)
{
    int64_t ms = 0;
    if (**text != '.' && **text != ',')
        return 0;
    for (int64_t unit = 100; isdigit((unsigned char)*++*text); unit /= 10)
        ms += unit * (**text - '0');
    return ms;
}

static bool read_two_digits(const char **text, int *ret_value)
{
    const char *at = *text;
    if (!isdigit((unsigned char)at[0]) || !isdigit((unsigned char)at[1]))
        return false;
    *ret_value = (at[0] - '0') * 10 + (at[1] - '0');
    *text += 2;
    return true;
}

/* Z, UTC, +01, +0100 or +01:00. musl's strptime has no %z, %s or %F. */
static bool parse_zone(const char *text, int *ret_offset_s)
{
    int hours = 0;
    int minutes = 0;
    *ret_offset_s = 0;
    while (isspace((unsigned char)*text))
        text++;
    if (strcasecmp(text, "Z") == 0 || strcasecmp(text, "UTC") == 0)
        return true;
    char sign = *text++;
    if ((sign != '+' && sign != '-') || !read_two_digits(&text, &hours))
        return false;
    text += *text == ':';
    if (*text != '\0' && !read_two_digits(&text, &minutes))
        return false;
    *ret_offset_s = (sign == '-' ? -60 : 60) * (hours * 60 + minutes);
    return *text == '\0' && minutes < 60;
}

static bool parse_epoch(const char *text, int64_t *ret_ms)
{
    int64_t seconds = 0;
    if (!isdigit((unsigned char)*text))
        return false;
    for (; isdigit((unsigned char)*text) && seconds < YEAR_10000_S; text++)
        seconds = seconds * 10 + (*text - '0');
    *ret_ms = seconds * 1000 + read_fraction(&text);
    return *text == '\0' && seconds < YEAR_10000_S;
}

/* Reads a date, and as much of a time of day as follows. Returns the rest, or NULL. */
static const char *read_date(const char *text, struct tm *parts, int64_t *ret_ms)
{
    *ret_ms = 0;
    if (strspn(text, "0123456789") != 4) /* %Y would take 24-12-26 for the year 24 */
        return NULL;
    const char *rest = strptime(text, "%Y-%m-%d", parts);
    if (rest == NULL || (toupper((unsigned char)*rest) != 'T' && *rest != ' ') ||
        !isdigit((unsigned char)rest[1]))
        return rest;
    rest = strptime(rest + 1, "%H:%M", parts);
    if (rest == NULL || *rest != ':')
        return rest;
    rest = strptime(rest + 1, "%S", parts);
    if (rest != NULL)
        *ret_ms = read_fraction(&rest);
    return rest;
}

static bool parse_date(const char *text, int64_t *ret_ms)
{
    struct tm parts = {.tm_isdst = -1};
    int64_t ms;
    const char *rest = read_date(text, &parts, &ms);
    /* 2026-12-24-18:00 is more likely a time of day than a zone. */
    if (rest == NULL || (*rest == '-' && memchr(text, ':', (size_t)(rest - text)) == NULL))
        return false;
    int day = parts.tm_mday;
    int offset_s = 0;
    bool local = *rest == '\0';
    if (!local && !parse_zone(rest, &offset_s))
        return false;
    *ret_ms = (local ? mktime(&parts) : timegm(&parts) - offset_s) * 1000 + ms;
    return parts.tm_mday == day; /* no 30th of February */
}

static int64_t clock_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static bool parse_time(const char *text, int64_t *ret_ms)
{
    int64_t ago_ns;
    if (text[0] == '@')
        return parse_epoch(text + 1, ret_ms);
    const char *age = text + (text[0] == '-');
    if (*age == '+' || *age == '-' || !duration_parse(age, &ago_ns))
        return parse_date(text, ret_ms);
    *ret_ms = clock_ms() - ago_ns / 1000000;
    return true;
}

enum exit_code as_of_parse(const struct options *options, int64_t *ret_ms)
{
    const char *text = options_string(options, "as-of");
    if (duration_overflows(text))
        return usage_error(options, "the age in --as-of " DURATION_LIMIT);
    if (!parse_time(text, ret_ms))
        return usage_error(options,
                           "--as-of takes a time like 2026-12-24T18:00:00Z, 2026-12-24, "
                           "@1798135200, or an age like 10m or 1d, not \"%s\"",
                           text);
    return EXIT_CODE_OK;
}

enum exit_code as_of_ask(struct session *session, const struct options *options,
                         struct as_of *ret_as_of)
{
    Synod__V1__AsOfRequest request = SYNOD__V1__AS_OF_REQUEST__INIT;
    enum exit_code code = as_of_parse(options, &request.time_ms);
    if (code != EXIT_CODE_OK)
        return code;
    request.client_clock_ms = clock_ms();
    code = session_call(session, &rpc_as_of, &request.base);
    if (code != EXIT_CODE_OK)
        return code;
    const Synod__V1__MomentResponse *response = session_response(session);
    *ret_as_of = (struct as_of){request.time_ms, response->revision, response->earliest_revision,
                                response->latest_revision, .compacted = response->compact_revision};
    ret_as_of->member_ahead_ms = response->member_clock_ms - request.client_clock_ms;
    return code;
}

enum exit_code revision_as_of(struct session *session, const struct options *options,
                              int64_t *ret_revision)
{
    struct as_of as_of;
    enum exit_code code = as_of_ask(session, options, &as_of);
    if (code != EXIT_CODE_OK)
        return code;
    *ret_revision = as_of.revision;
    if (as_of.earliest != as_of.latest)
        fprintf(stderr,
                "warning: a clock is or was wrong, so that time may mean any revision from %" PRId64
                " to %" PRId64 ".\nUsing revision %" PRId64 ".\n",
                as_of.earliest, as_of.latest, as_of.revision);
    return code;
}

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
