/* Finds the revision to go back to in the cluster's history, and its time. Refuses a time that a
 * wrong clock has made ambiguous. */
#include "undo/internal.h"

#include <stdlib.h>
#include <synod_clock.pb-c.h>

#define LISTED_AT_EACH_END 5
#define RAISED_MS 10000 /* a larger uncertainty is worth explaining */
#define SKEW_MS 60000

/* Has moment_ms 0 if the timestamp is unknown, also to etcd. */
static Synod__V1__MomentResponse peek(struct session *session, int64_t revision)
{
    Synod__V1__MomentRequest request = SYNOD__V1__MOMENT_REQUEST__INIT;
    request.peek_revision = revision;
    if (session_try(session, &rpc_moment, &request.base) != EXIT_CODE_OK)
        return (Synod__V1__MomentResponse){0};
    return *(const Synod__V1__MomentResponse *)session_response(session);
}

static void print_candidate(struct session *session, int64_t revision)
{
    Synod__V1__MomentResponse found = peek(session, revision);
    fprintf(stderr, "  %-10" PRId64 " %s", revision,
            found.moment_ms > 0 ? format_utc((uint64_t)found.moment_ms).text : "unknown");
    if (found.moment_ms > 0 && found.uncertainty_ms > RAISED_MS) {
        int64_t clock_ms = found.moment_ms - found.uncertainty_ms;
        fprintf(stderr, "  but its member's clock showed about %.19sZ",
                format_utc(clock_ms > 0 ? (uint64_t)clock_ms : 0).text);
    }
    fputc('\n', stderr);
}

static void print_advice(const struct undo *undo, const struct as_of *as_of)
{
    bool compacted = as_of->compacted > as_of->earliest;
    char *watch = undo_watch_command(undo, compacted ? as_of->compacted : as_of->earliest + 1);
    char *preview = undo_preview_command(undo);
    if (compacted)
        fprintf(stderr, "\nRevisions before %" PRId64 " are compacted, and need --from ARCHIVE.",
                as_of->compacted);
    fputs("\nNothing was changed. ", stderr);
    if (undo->shards.moves_count > 0)
        fputs("Some of these keys have moved, and a watch cannot span shards.\n"
              "So in the next command, use a longer prefix whose keys have not moved.\n",
              stderr);
    fprintf(stderr,
            "List the changes with their revisions (stop with Ctrl-C):\n"
            "  %s\nThen preview the last revision before the mistake:\n  %s\n",
            watch, preview);
    free(watch);
    free(preview);
}

static void refuse(const struct undo *undo, const struct as_of *as_of)
{
    fprintf(stderr,
            "synod undo: a clock is or was wrong, so %s may mean\nany revision from %" PRId64
            " to %" PRId64 ". Choose one with --revision.\n",
            format_utc((uint64_t)as_of->time_ms).text, as_of->earliest, as_of->latest);
    if (llabs(as_of->member_ahead_ms) > SKEW_MS)
        fprintf(stderr, "The member's clock is %s s %s this machine's.\n",
                format_count((uint64_t)llabs(as_of->member_ahead_ms) / 1000).text,
                as_of->member_ahead_ms > 0 ? "ahead of" : "behind");
    fprintf(stderr, "\n  %-10s %s\n", "REVISION", "TIMESTAMP");
    for (int64_t revision = as_of->earliest; revision <= as_of->latest; revision++) {
        if (revision - as_of->earliest == LISTED_AT_EACH_END &&
            as_of->latest - revision > LISTED_AT_EACH_END) {
            fputs("  ...\n", stderr);
            revision = as_of->latest - LISTED_AT_EACH_END + 1;
        }
        print_candidate(undo->session, revision);
    }
    print_advice(undo, as_of);
    if (!undo->session->json)
        return;
    struct json json = json_begin();
    json_bytes(&json, "prefix", bytes_text(undo->prefix));
    json_i64(&json, "time_ms", as_of->time_ms);
    json_i64(&json, "earliest_revision", as_of->earliest);
    json_i64(&json, "latest_revision", as_of->latest);
    json_bool(&json, "complete", false);
    json_end(&json);
}

enum exit_code undo_find_revision(struct undo *undo)
{
    struct as_of as_of = {.revision = options_number(undo->options, "revision")};
    bool by_time = options_given(undo->options, "as-of");
    enum exit_code code = by_time ? as_of_ask(undo->session, undo->options, &as_of) : EXIT_CODE_OK;
    if (code == EXIT_CODE_FAILED)
        undo_explain_lost_history(undo);
    if (code != EXIT_CODE_OK)
        return code;
    if (as_of.earliest != as_of.latest) {
        undo_find_moves(undo);
        if (undo->code != EXIT_CODE_OK)
            return undo->code;
        refuse(undo, &as_of);
        return EXIT_CODE_FAILED;
    }
    Synod__V1__MomentResponse found = peek(undo->session, as_of.revision);
    if (session_exit_code(&undo->session->rpc.status) == EXIT_CODE_UNREACHABLE) {
        undo_fail(undo, EXIT_CODE_UNREACHABLE); /* rather than wait for the timeout again */
        return EXIT_CODE_UNREACHABLE;
    }
    undo->source.revision = as_of.revision;
    undo->source.time_ms = (uint64_t)(as_of.time_ms > 0 ? as_of.time_ms : found.moment_ms);
    undo->written_ms = (uint64_t)found.moment_ms;
    undo->uncertainty_ms = (uint64_t)found.uncertainty_ms;
    return EXIT_CODE_OK;
}
