#include "session/as_of.h"

#include <ctype.h>
#include <strings.h>
#include <synod_clock.pb-c.h>
#include <time.h>

#define YEAR_10000_S INT64_C(253402300800)

const struct rpc_method rpc_moment = {"/synod.v1.Clock/Moment",
                                      &synod__v1__moment_response__descriptor, NULL};
static const struct rpc_method rpc_as_of = {"/synod.v1.Clock/AsOf",
                                            &synod__v1__moment_response__descriptor, NULL};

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
