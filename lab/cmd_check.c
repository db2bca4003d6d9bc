/* `synod check`: decides whether a recorded history is linearizable. It runs two independent
 * checkers (lab/check/README.md), and prints their results as text or JSON.
 *
 * Invariant: exit code 0 means that a checker finished, on a history that could have shown a
 * violation. A history in which nothing succeeded proves nothing, and neither does a search that
 * ran out of budget. */
#include "base/unicode.h"
#include "check/check.h"
#include "check/history_file.h"
#include "lab.h"
#include "terminal/terminal.h"
#include "world/real.h"

#include <errno.h>
#include <time.h>

static const struct option flags[] = {
    {"general", OPTION_BOOL, .group = "Flags",
     .help =
         "run only the general checker, which ignores revisions and searches for a valid order"},
    {"revisions", OPTION_BOOL,
     .help = "run only the revision checker, which verifies the order given by the revisions"},
    {"partial", OPTION_BOOL, .help = "the history omits some clients' writes; implies --revisions"},
    {"steps", OPTION_NUMBER, .hint = "N", .maximum = INT64_C(1) << 40,
     .help = "search budget; 0 selects a default that takes a few seconds at most"},
    {"json", OPTION_BOOL, .help = "print the result as one JSON object"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "check",
    .summary = "check a recorded history for linearizability",
    .arguments = "HISTORY",
    .description =
        "HISTORY is a JSON Lines file (- for standard input) of client requests, their timing\n"
        "and their responses (doc/formats/history.md).\n\n"
        "Two independent checkers examine it. One uses the revisions in the responses. The\n"
        "other searches for an order of operations that explains them. If no such order\n"
        "exists, they report the operation that cannot be ordered and the operations\n"
        "concurrent with it.\n\n"
        "Exit codes: 0 linearizable, 1 not linearizable, 2 usage error, or the history is\n"
        "unreadable or vacuous (no read or no write succeeded), 3 undecided within the budget.\n",
    .examples = "  synod check history.jsonl\n"
                "  synod check history.jsonl --json | jq .verdict\n"
                "  synod check --partial part-of-the-clients.jsonl\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags},
};

enum check_exit {
    EXIT_LINEARIZABLE = 0,
    EXIT_VIOLATION = 1,
    EXIT_USELESS = 2,
    EXIT_UNDECIDED = 3,
};

struct tier {
    const char *name;
    void (*check)(const struct history *history, struct mem *mem,
                  const struct check_options *options, struct check_verdict *ret_verdict);
    bool wanted;
    double seconds;
    struct check_verdict verdict;
};

#define SHOWN_PREFIX 10u
#define SHOWN_CONCURRENT 20u
#define LINE_MAX_CHARACTERS 2000

static const char *outcome_name(enum check_outcome outcome)
{
    static const char *const names[] = {[CHECK_OK] = "linearizable",
                                        [CHECK_VIOLATION] = "violation",
                                        [CHECK_UNDECIDED] = "undecided",
                                        [CHECK_VACUOUS] = "vacuous"};
    return names[outcome];
}

static bool is_concurrent(const struct history *h, uint32_t one, uint32_t other)
{
    const struct history_operation *a = &h->operations[one];
    const struct history_operation *b = &h->operations[other];
    return one != other && b->outcome != HISTORY_FAILED && a->call <= b->end && b->call <= a->end;
}

/* --- Reading ---------------------------------------------------------------------------------- */

/* Reads the whole file into the buffer. Prints a message and returns false on an error. */
static bool read_file(const char *path, struct buffer *buffer)
{
    bool is_stdin = strcmp(path, "-") == 0;
    FILE *file = is_stdin ? stdin : fopen(path, "rb");
    bool fine = file != NULL;
    size_t got = 1;
    while (fine && got > 0) {
        uint8_t block[65536];
        got = fread(block, 1, sizeof block, file);
        buffer_append(buffer, bytes_of(block, got));
        fine = !ferror(file) && !buffer->failed;
    }
    if (!fine)
        fprintf(stderr, "synod check: %s: %s\n", path,
                buffer->failed ? "too large" : strerror(errno));
    if (file != NULL && !is_stdin)
        fclose(file);
    return fine;
}

static struct history *read_history(const char *path, struct mem *mem)
{
    struct history *history = NULL;
    struct buffer file;
    char why[256];
    struct text error = text_of(why, sizeof why);
    buffer_init(&file, mem, (size_t)1 << 34);
    if (read_file(path, &file)) {
        history = history_new(mem);
        if (history_read(history, bom_skip(buffer_bytes(&file)), &error) != STATUS_OK) {
            fprintf(stderr, "synod check: %s: %s\n", path, why);
            history_free(history);
            history = NULL;
        }
    }
    buffer_release(&file);
    return history;
}

/* --- Text output ------------------------------------------------------------------------------ */

static void print_operation(const struct history *h, uint32_t number)
{
    char line[LINE_MAX_CHARACTERS];
    struct text text = text_of(line, sizeof line);
    check_describe(h, number, &text);
    const struct history_operation *o = &h->operations[number];
    printf("    line %-5" PRIu32 " %12" PRIu64 " ", number + 2, o->call);
    if (o->end == UINT64_MAX)
        printf("%12s", "-");
    else
        printf("%12" PRIu64, o->end);
    printf("  %s%s\n", line, text.truncated ? "..." : "");
}

/* Prints answered operations first, then unanswered ones, newest first, because old ones rarely
 * matter. */
static void print_concurrent(const struct history *h, uint32_t culprit)
{
    uint32_t count = 0;
    for (int unknown = 0; unknown < 2; unknown++) {
        for (uint32_t i = 0; i < h->count; i++) {
            uint32_t at = unknown ? h->count - 1 - i : i;
            if (!is_concurrent(h, culprit, at) ||
                (h->operations[at].outcome == HISTORY_UNKNOWN) != unknown)
                continue;
            if (count++ == 0)
                printf("  concurrent with it:\n");
            if (count <= SHOWN_CONCURRENT)
                print_operation(h, at);
        }
    }
    if (count > SHOWN_CONCURRENT)
        printf("    ... %" PRIu32 " in total\n", count);
    if (count == 0)
        printf("  no concurrent operations\n");
}

static void print_violation(const struct history *h, const struct check_verdict *v)
{
    printf("  cannot be placed (%s):\n", v->rule);
    print_operation(h, v->culprit);
    printf("  because %s\n", v->what);
    if (v->other != CHECK_NONE) {
        printf("  compare:\n");
        print_operation(h, v->other);
    }
    print_concurrent(h, v->culprit);
    uint32_t first = v->prefix_count > SHOWN_PREFIX ? v->prefix_count - SHOWN_PREFIX : 0;
    printf("  the longest linearizable prefix has %" PRIu32 " operations%s\n", v->prefix_count,
           v->prefix_count > 0 ? "; its last operations, in order:" : "");
    for (uint32_t i = first; i < v->prefix_count; i++)
        print_operation(h, v->prefix[i]);
}

static void print_tier(const struct history *h, const struct tier *tier)
{
    const struct check_verdict *v = &tier->verdict;
    double rate = tier->seconds > 0 ? (double)v->checked / tier->seconds : 0;
    printf("%-9s  %s%s: %" PRIu32 " operations checked, %.3f s, %.0f/s\n", tier->name,
           v->outcome == CHECK_VIOLATION ? "NOT " : "",
           v->outcome == CHECK_VIOLATION   ? "linearizable"
           : v->outcome == CHECK_VACUOUS   ? "vacuous (no read or no write succeeded)"
           : v->outcome == CHECK_UNDECIDED ? "undecided within the budget"
                                           : outcome_name(v->outcome),
           v->checked, tier->seconds, rate);
    if (v->outcome == CHECK_VIOLATION)
        print_violation(h, v);
}

static void print_counts(const struct history *h)
{
    uint32_t counts[3] = {0};
    for (uint32_t i = 0; i < h->count; i++)
        counts[h->operations[i].outcome]++;
    printf("history    %" PRIu32 " operations: %" PRIu32 " ok, %" PRIu32 " failed, %" PRIu32
           " unknown\n",
           h->count, counts[HISTORY_OK], counts[HISTORY_FAILED], counts[HISTORY_UNKNOWN]);
}

/* --- JSON output ------------------------------------------------------------------------------ */

static void json_operation(struct json *json, const struct history *h, const char *key,
                           uint32_t number)
{
    char line[LINE_MAX_CHARACTERS];
    struct text text = text_of(line, sizeof line);
    check_describe(h, number, &text);
    json_object_begin(json, key);
    json_u64(json, "operation", number);
    json_u64(json, "line", (uint64_t)number + 2);
    json_u64(json, "client", h->operations[number].client);
    json_bytes(json, "text", bytes_text(line));
    json_object_end(json);
}

static void json_violation(struct json *json, const struct history *h,
                           const struct check_verdict *v)
{
    json_text(json, "rule", v->rule);
    json_bytes(json, "because", bytes_text(v->what));
    json_operation(json, h, "cannot_be_placed", v->culprit);
    if (v->other != CHECK_NONE)
        json_operation(json, h, "compare", v->other);
    json_array_begin(json, "concurrent");
    for (uint32_t i = 0; i < h->count; i++) {
        if (is_concurrent(h, v->culprit, i))
            json_u64(json, NULL, i);
    }
    json_array_end(json);
    json_array_begin(json, "longest_prefix");
    for (uint32_t i = 0; i < v->prefix_count; i++)
        json_u64(json, NULL, v->prefix[i]);
    json_array_end(json);
}

static void json_all(const struct history *h, const struct tier *tiers, size_t count,
                     enum check_outcome outcome)
{
    struct json json = json_of(stdout);
    json_object_begin(&json, NULL);
    json_text(&json, "verdict", outcome_name(outcome));
    json_u64(&json, "operations", h->count);
    json_array_begin(&json, "checkers");
    for (size_t i = 0; i < count; i++) {
        if (!tiers[i].wanted)
            continue;
        json_object_begin(&json, NULL);
        json_text(&json, "checker", tiers[i].name);
        json_text(&json, "verdict", outcome_name(tiers[i].verdict.outcome));
        json_u64(&json, "checked", tiers[i].verdict.checked);
        json_u64(&json, "steps", tiers[i].verdict.steps);
        json_double(&json, "seconds", tiers[i].seconds);
        if (tiers[i].verdict.outcome == CHECK_VIOLATION)
            json_violation(&json, h, &tiers[i].verdict);
        json_object_end(&json);
    }
    json_array_end(&json);
    json_object_end(&json);
    json_line(&json);
}

/* --- The command ------------------------------------------------------------------------------ */

static double now_seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* A violation is the worst outcome, followed by undecided, then vacuous. */
static enum check_outcome worse(enum check_outcome a, enum check_outcome b)
{
    static const int weights[] = {
        [CHECK_OK] = 0, [CHECK_VACUOUS] = 1, [CHECK_UNDECIDED] = 2, [CHECK_VIOLATION] = 3};
    return weights[a] > weights[b] ? a : b;
}

static int check(const struct options *options, struct mem *mem, struct history *h)
{
    static const int codes[] = {[CHECK_OK] = EXIT_LINEARIZABLE,
                                [CHECK_VIOLATION] = EXIT_VIOLATION,
                                [CHECK_UNDECIDED] = EXIT_UNDECIDED,
                                [CHECK_VACUOUS] = EXIT_USELESS};
    bool general = options_bool(options, "general");
    bool revisions = options_bool(options, "revisions") || options_bool(options, "partial");
    struct check_options how = {.partial = options_bool(options, "partial"),
                                .steps = (uint64_t)options_number(options, "steps")};
    struct tier tiers[] = {
        {.name = "revisions", .check = check_revisions, .wanted = revisions || !general},
        {.name = "general", .check = check_general, .wanted = general || !revisions},
    };
    size_t count = sizeof tiers / sizeof tiers[0];
    enum check_outcome outcome = CHECK_OK;
    bool json = options_bool(options, "json");
    if (!json)
        print_counts(h);
    for (size_t i = 0; i < count; i++) {
        if (!tiers[i].wanted)
            continue;
        double began = now_seconds();
        tiers[i].check(h, mem, &how, &tiers[i].verdict);
        tiers[i].seconds = now_seconds() - began;
        outcome = worse(outcome, tiers[i].verdict.outcome);
        if (!json)
            print_tier(h, &tiers[i]);
    }
    if (json)
        json_all(h, tiers, count, outcome);
    else
        printf("%s\n", outcome == CHECK_VIOLATION ? "not linearizable" : outcome_name(outcome));
    for (size_t i = 0; i < count; i++) {
        if (tiers[i].wanted)
            check_verdict_release(&tiers[i].verdict);
    }
    return codes[outcome];
}

int cmd_check(int argc, char **argv)
{
    struct options options;
    enum options_result result = options_parse(&options, &spec, argc, argv);
    if (result != OPTIONS_RUN)
        return options_exit_code(result);
    int code = EXIT_USELESS;
    if (options_bool(&options, "partial") && options_bool(&options, "general")) {
        options_complain(
            &spec, "--general needs the complete history and cannot be combined with --partial");
    } else {
        struct mem *mem = mem_system();
        struct history *history = read_history(options.arguments[0], mem);
        if (history != NULL) {
            code = check(&options, mem, history);
            history_free(history);
        }
    }
    options_release(&options);
    return code;
}
