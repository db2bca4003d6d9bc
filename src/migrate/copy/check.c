/* Collects and prints the findings of an import's checks (check.h). */
#include "migrate/copy/check.h"

#include <stdarg.h>

static constexpr size_t FINDING_BYTES_MAX = 1024;

struct check_name check_name(struct bytes name)
{
    struct check_name result;
    struct text text = text_of(result.text, sizeof result.text);
    text_quote(&text, name, sizeof result.text - 17);
    return result;
}

static void report(struct import *import, enum finding_level level, const char *kind,
                   const char *text)
{
    bool refuses = level == FINDING_PROBLEM;
    const char *title = refuses ? "problem" : "warning";
    if (import->code != EXIT_CODE_OK)
        return;
    import->check.problems += refuses;
    import->check.warnings += !refuses;
    if (import->check.only && import->session->json) {
        struct json json = json_begin();
        json_text(&json, "state", title);
        json_text(&json, "kind", kind);
        json_text(&json, "text", text);
        json_end(&json);
    } else if (import->check.only) {
        print_safely(stdout, "%s: %s\n", title, text);
    } else {
        print_safely(stderr, "synod %s: %s%s\n", import->options->spec->command,
                     refuses ? "" : "warning: ", text);
    }
    fflush(stdout);
}

void check_finding(struct import *import, enum finding_level level, const char *kind,
                   const char *format, ...)
{
    char text[FINDING_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    report(import, level, kind, text);
}

void check_risk(struct import *import, enum risk risk, const char *format, ...)
{
    char text[FINDING_BYTES_MAX], with_override[FINDING_BYTES_MAX + 64];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (risk_accepted(import, risk)) {
        report(import, FINDING_WARNING, risk_name(risk), text);
        return;
    }
    snprintf(with_override, sizeof with_override, "%s. To accept this risk, add --accept=%s", text,
             risk_name(risk));
    report(import, FINDING_PROBLEM, risk_name(risk), with_override);
}

bool check_conclude(struct import *import)
{
    const struct import_check *check = &import->check;
    if (!check->only && check->problems > 0)
        import_fail(import, EXIT_CODE_FAILED, "nothing was written by this run");
    return import->code == EXIT_CODE_OK && !check->only;
}

void check_difference(struct import *import, struct bytes name, const char *how)
{
    if (import->code != EXIT_CODE_OK || import->check.differences++ >= CHECK_DIFFERENCES_SHOWN)
        return;
    if (import->session->json) {
        struct json json = json_begin();
        json_text(&json, "state", "difference");
        json_bytes(&json, "name", name);
        json_text(&json, "text", how);
        json_end(&json);
    } else {
        fputs("difference: ", stdout);
        print_escaped(stdout, name);
        print_safely(stdout, " %s\n", how);
    }
    fflush(stdout);
}

static void print_counts(const struct import *import, const char *state)
{
    const struct import_check *check = &import->check;
    if (import->session->json) {
        struct json json = json_begin();
        json_text(&json, "state", state);
        json_u64(&json, "problems", check->problems);
        json_u64(&json, "warnings", check->warnings);
        json_bool(&json, "compares", check->compares);
        json_u64(&json, "compared", check->compared);
        json_u64(&json, "differences", check->differences);
        json_end(&json);
    } else {
        printf("%-9s  %" PRIu64 " problem%s, %" PRIu64 " warning%s", state, check->problems,
               check->problems == 1 ? "" : "s", check->warnings, check->warnings == 1 ? "" : "s");
        if (check->compares)
            printf("; %" PRIu64 " compared, %" PRIu64 " different", check->compared,
                   check->differences);
        putchar('\n');
    }
    fflush(stdout);
}

void check_compared(struct import *import)
{
    import->check.compared++;
    if (uv_hrtime() - import->reported_ns <= SECOND)
        return;
    import->reported_ns = uv_hrtime();
    print_counts(import, "comparing");
}

/* The error itself is already on standard error. */
static void print_failure(struct import *import)
{
    enum exit_code code = import->code;
    const char *message = import->session->rpc.status.message;
    import->code = EXIT_CODE_OK;
    check_finding(import, FINDING_PROBLEM, "error", "%s",
                  import->failure[0] != '\0' ? import->failure
                  : message[0] != '\0'       ? message
                                             : "the check could not run: see standard error");
    print_counts(import, "failed");
    import->code = code;
}

void check_report(struct import *import)
{
    const struct import_check *check = &import->check;
    if (import->code != EXIT_CODE_OK && import->session->json)
        print_failure(import);
    if (import->code != EXIT_CODE_OK)
        return;
    /* That is no problem for a run, which resumes it. But the copy is not ready for clients. */
    bool unfinished = check->compares && import->earlier.resumes;
    bool good = check->problems == 0 && check->differences == 0 && !unfinished;
    print_counts(import, good ? "passed" : "failed");
    if (good && !import->session->json && !check->split)
        puts(check->compares
                 ? "This cluster has exactly the data that the source lets this login read."
                 : "This cluster has none of the data yet. The import can begin.");
    else if (good && !import->session->json)
        puts("The split can begin.");
    import->code = good ? EXIT_CODE_OK : EXIT_CODE_FAILED;
}
