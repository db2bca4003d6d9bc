/* synod archive verify: reads every object, and replays each history through all of its bases. */
#include "archive/options/replay.h"
#include "cli/archive/archive.h"
#include "world/real.h"

static const struct option flags[] = {
    {"history", OPTION_NUMBER, .group = "Verification", .hint = "N", .maximum = INT64_MAX,
     .help = "verify only this history, as `synod archive list` numbers them"},
    {"from-base", OPTION_NUMBER, .hint = "SLOT", .maximum = INT64_MAX,
     .help = "with --history: skip what precedes the base at this slot"},
    {"json", OPTION_BOOL, .help = "print the result as JSON"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "archive verify",
    .summary = "prove that an archive can be restored, by replaying it",
    .arguments = "ARCHIVE",
    .description =
        "Loads the oldest base of each history, replays the log to its end, and compares each "
        "state\n"
        "with the cluster's digests and with the later bases. It needs no cluster, and about as "
        "much\n"
        "memory as a member. It changes nothing. It cannot notice that the newest objects were\n"
        "removed, so check the time that it prints.\n"
        "Exit codes: 0 verified, 1 failed, 2 usage error, 4 the bucket is down.\n",
    .examples = "  synod archive verify s3://bucket/prod --key-file backup.key\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags, archive_flags},
};

struct verification {
    struct opened_archive opened;
    const struct options *options;
    struct arena arena;
    struct verified *histories;
    uint32_t count;
};

static void print_history(const struct verified *verified)
{
    printf("History %" PRIu64 ": ", verified->number);
    if (verified->bases_count == 0) {
        puts("its log is readable, but it has no base, so it cannot be restored");
        return;
    }
    printf("verified %" PRIu32 " base%s and slots %" PRIu64 " to %" PRIu64 " (revision %" PRId64
           "); ",
           verified->bases_count, verified->bases_count == 1 ? "" : "s", verified->bases[0].slot,
           verified->slot, verified->revision);
    if (verified->to_ms == 0)
        puts("no time is covered yet");
    else
        printf("covers %s to %s\n", format_utc(verified->from_ms).text,
               format_utc(verified->to_ms).text);
}

/* Succeeds if the history does not exist, or no longer does. */
static enum exit_code verify_numbered(struct verification *v, uint64_t number)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(why, sizeof why);
    struct verified verified;
    uint64_t slot = (uint64_t)options_number(v->options, "from-base");
    enum verify_result result =
        archive_verify(replay_source_of(&v->opened, &error), number,
                       options_given(v->options, "from-base") ? &slot : NULL, &v->arena, &verified);
    progress_clear();
    if (result == VERIFY_NO_HISTORY)
        return EXIT_CODE_OK;
    if (result != VERIFY_PASSED) {
        (void)opened_archive_fail(&v->opened, why);
        return result == VERIFY_BUCKET_DOWN ? EXIT_CODE_UNREACHABLE : EXIT_CODE_FAILED;
    }
    v->histories = arena_more(&v->arena, v->histories, v->count, sizeof verified);
    v->histories[v->count++] = verified;
    if (!options_bool(v->options, "json"))
        print_history(&verified);
    fflush(stdout);
    return EXIT_CODE_OK;
}

static void print_json(const struct verification *v)
{
    const struct verified *end = v->histories + v->count;
    uint64_t verified_ms = 0;
    struct json json = json_begin();
    json_array_begin(&json, "histories");
    for (const struct verified *at = v->histories; at < end; at++) {
        json_object_begin(&json, NULL);
        json_u64(&json, "history", at->number);
        json_u64(&json, "from_ms", at->from_ms);
        json_u64(&json, "to_ms", at->to_ms);
        json_u64(&json, "slot", at->slot);
        json_i64(&json, "revision", at->revision);
        json_u64(&json, "history_digest", at->digests.history);
        json_u64(&json, "state_digest", at->digests.state);
        json_object_end(&json);
        verified_ms = max_u64(verified_ms, at->to_ms);
    }
    json_array_end(&json);
    json_array_begin(&json, "bases");
    for (const struct verified *at = v->histories; at < end; at++) {
        for (uint32_t i = 0; i < at->bases_count; i++) {
            json_object_begin(&json, NULL);
            json_u64(&json, "history", at->number);
            json_u64(&json, "slot", at->bases[i].slot);
            json_id(&json, "id", at->bases[i].id);
            json_object_end(&json);
        }
    }
    json_array_end(&json);
    json_u64(&json, "verified_ms", verified_ms);
    json_end(&json);
}

/* A damaged history does not hide the result for the others. */
static enum exit_code verify(struct verification *v)
{
    struct archive *archive = v->opened.archive;
    uint32_t count = archive_histories_count(archive);
    uint64_t first = count > 0 ? archive_history(archive, 0)->number : 1;
    uint64_t last = count > 0 ? archive_history(archive, count - 1)->number : 0;
    enum exit_code code = EXIT_CODE_OK;
    bool restorable = false;
    if (options_given(v->options, "history"))
        first = last = (uint64_t)options_number(v->options, "history");
    if (first == last && archive_history_numbered(archive, first) == NULL)
        return opened_archive_fail(&v->opened,
                                   "there is no such history; see `synod archive list`");
    for (uint64_t number = first; number <= last; number++) {
        enum exit_code own = verify_numbered(v, number);
        code = code != EXIT_CODE_OK ? code : own;
    }
    for (uint32_t i = 0; i < v->count; i++)
        restorable |= v->histories[i].bases_count > 0;
    if (code != EXIT_CODE_OK)
        return code;
    if (!restorable)
        return opened_archive_fail(&v->opened, "nothing can be restored, because there is no base: "
                                               "check that `synod archive run` is running");
    if (options_bool(v->options, "json"))
        print_json(v);
    return EXIT_CODE_OK;
}

static enum exit_code run(struct options *options)
{
    struct verification v = {.options = options};
    if (options_given(options, "from-base") && !options_given(options, "history"))
        return usage_error(options, "--from-base needs --history");
    arena_init(&v.arena, mem_system());
    enum exit_code code = opened_archive_open(options, options->arguments[0], &v.opened);
    if (code == EXIT_CODE_OK)
        code = verify(&v);
    else if (archive_is_down(v.opened.archive))
        code = EXIT_CODE_UNREACHABLE;
    opened_archive_close(&v.opened);
    arena_release(&v.arena);
    return code;
}

const struct subcommand cmd_archive_verify = {&spec, .run = run};
