#include "archive/options/replay.h"

#include "session/as_of.h"

#include <stdlib.h>
#include <unistd.h>

#define PROGRESS_NS (100 * MILLISECOND)

const struct option replay_flags[] = {
    {"as-of", OPTION_STRING, .group = "Point in time", .hint = "TIME",
     .help = "the state at this time: 2026-12-24T18:00:00.5Z (or +01:00; local time without a "
             "zone), @SECONDS since 1970, an age such as 10m, or latest for the last archived "
             "write"},
    {"revision", OPTION_NUMBER, .hint = "N", .maximum = INT64_MAX,
     .help = "the state right after this revision"},
    {"slot", OPTION_NUMBER, .hint = "N", .maximum = INT64_MAX,
     .help = "the state after this slot of the log"},
    {"history", OPTION_NUMBER, .hint = "N", .maximum = INT64_MAX,
     .help = "use this history of the archive, as `synod archive list` numbers them"},
    {.name = NULL},
};

static uint64_t shown_ns; /* 0: no line is visible */

void progress_show(const char *what, uint64_t done, uint64_t total)
{
    static int terminal = -1;
    if (terminal < 0)
        terminal = isatty(STDERR_FILENO);
    if (!terminal || uv_hrtime() < shown_ns + PROGRESS_NS)
        return;
    shown_ns = uv_hrtime();
    fprintf(stderr, "\r%s: %" PRIu64 "%%\033[K", what, 100 * done / max_u64(total, 1));
}

void progress_clear(void)
{
    if (shown_ns != 0)
        fputs("\r\033[K", stderr);
    shown_ns = 0;
}

/* Going on would give zeros in place of the value. */
static void on_damage(void *owner, int64_t revision)
{
    (void)owner;
    progress_clear();
    fputs("synod: a value", stderr);
    if (revision != 0)
        fprintf(stderr, " of revision %" PRId64, revision);
    fputs(" does not match its checksum; `synod archive verify` shows whether a base is damaged, "
          "and otherwise this machine's memory is faulty\n",
          stderr);
    exit(EXIT_CODE_FAILED);
}

static void warn(const char *text)
{
    progress_clear();
    print_safely(stderr, "warning: %s\n", text);
}

struct replay_source replay_source_of(const struct opened_archive *opened, struct text *error)
{
    static const struct replay_observer observer = {progress_show, warn, on_damage};
    return (struct replay_source){opened->archive, &observer, error};
}

enum exit_code replay_target_parse(const struct options *options, struct replay_target *ret_target)
{
    bool by_time = options_given(options, "as-of");
    bool by_revision = options_given(options, "revision");
    bool by_slot = options_given(options, "slot");
    int64_t value = options_number(options, by_revision ? "revision" : "slot");
    enum exit_code code = EXIT_CODE_OK;
    if (by_time + by_revision + by_slot != 1)
        return usage_error(options, "specify one of --as-of TIME, --as-of latest, --revision N and "
                                    "--slot N");
    if (!by_time)
        ret_target->kind = by_revision ? TARGET_REVISION : TARGET_SLOT;
    else if (strcmp(options_string(options, "as-of"), "latest") == 0)
        ret_target->kind = TARGET_LATEST;
    else
        code = as_of_parse(options, &value);
    ret_target->value = value > 0 ? (uint64_t)value : 0;
    ret_target->history = (uint64_t)options_number(options, "history");
    return code;
}

enum exit_code replay_to_target(struct opened_archive *opened, const struct options *options,
                                struct replayed *ret_replayed)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct replay_target target = {.kind = TARGET_TIME};
    enum exit_code code = replay_target_parse(options, &target);
    if (code != EXIT_CODE_OK)
        return code;
    bool replayed = archive_replay(replay_source_of(opened, &error), target, ret_replayed);
    progress_clear();
    return replayed ? EXIT_CODE_OK : opened_archive_fail(opened, why);
}
