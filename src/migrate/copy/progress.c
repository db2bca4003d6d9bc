/* Reports the progress and the first failure of an import or a move. */
#include "migrate/copy/progress.h"

#include "migrate/import.h"

#include <signal.h>
#include <stdarg.h>

#define RETRY_MS 200U

void import_fail(struct import *import, enum exit_code code, const char *format, ...)
{
    va_list arguments;
    if (import->code != EXIT_CODE_OK)
        return;
    import->code = code;
    va_start(arguments, format);
    (void)vsnprintf(import->failure, sizeof import->failure, format, arguments);
    va_end(arguments);
    va_start(arguments, format);
    fprintf(stderr, "synod %s: ", import->options->spec->command);
    vprint_safely(stderr, format, arguments);
    fputc('\n', stderr);
    va_end(arguments);
}

void import_note(struct import *import, const struct session *side, enum exit_code code)
{
    import->code = code;
    if (code != EXIT_CODE_OK)
        (void)snprintf(import->failure, sizeof import->failure, "%.80s: %.400s", side->command,
                       side->rpc.status.message);
}

void import_confirm(struct import *import, const char *otherwise)
{
    char answer[16] = "";
    struct sigaction handler;
    (void)sigaction(SIGINT, &(struct sigaction){.sa_handler = SIG_DFL}, &handler);
    (void)fputs("\nType yes to continue: ", stderr);
    if (fgets(answer, sizeof answer, stdin) == NULL || strcmp(answer, "yes\n") != 0)
        import_fail(import, EXIT_CODE_FAILED, "not confirmed; %s", otherwise);
    (void)sigaction(SIGINT, &handler, NULL);
}

enum exit_code import_try(struct import *import, const struct rpc_method *method,
                          const ProtobufCMessage *request)
{
    for (bool first = true;; first = false) {
        enum exit_code code = session_try(import->session, method, request);
        if (!import->expiring || (code != EXIT_CODE_UNREACHABLE && code != EXIT_CODE_IN_DOUBT))
            return code;
        if (first)
            print_safely(stderr,
                         "synod import: %s; waiting for the cluster. Keep this run going: the "
                         "lease timers are starting, and no run can resume after an expiry\n",
                         import->session->rpc.status.message);
        uv_sleep(RETRY_MS);
    }
}

bool import_too_large(const struct import *import)
{
    const struct grpc_status *status = &import->session->rpc.status;
    return status->error == ERROR_REQUEST_TOO_LARGE ||
           strstr(status->message, "received message larger than max") != NULL;
}

void import_explain(const struct import *import, const struct rpc_method *method,
                    enum exit_code code)
{
    const struct session *session = import->session;
    if (code == EXIT_CODE_UNREACHABLE && import->recorded) {
        session_print_error(session, &session->rpc.status);
        if (!import->source->advises_after_failure)
            fputs("The import is unfinished. Once the cluster serves, run it again.\n", stderr);
    } else {
        session_explain(session, method, code);
    }
    if (code != EXIT_CODE_OK && session->rpc.status.error == ERROR_NO_SPACE)
        fputs("If the quota is used up, raise --quota-backend-bytes on every member, then run "
              "`synod alarm disarm`. If one member's disk is full, list the others too.\n",
              stderr);
}

void import_report(struct import *import, const char *state, const char *more)
{
    import->state = state;
    import->reported_ns = uv_hrtime();
    if (import->code != EXIT_CODE_OK)
        return;
    if (import->session->json) {
        struct json json = json_begin();
        json_text(&json, "state", state);
        json_u64(&json, "read", import->read);
        json_u64(&json, "written", import->written);
        json_u64(&json, "deleted", import->deleted);
        import->source->report(import, &json);
        if (import->switched)
            json_u64(&json, "pause_ms", import->pause_ms);
        json_end(&json);
    } else {
        printf("%-9s  ", state);
        import->source->report(import, NULL);
        printf("\n%s", more);
    }
    fflush(stdout);
}

void import_progress(struct import *import)
{
    if (uv_hrtime() - import->reported_ns > SECOND)
        import_report(import, import->state, "");
}

static void on_tick(void *owner)
{
    struct import *import = owner;
    bool works = strcmp(import->state, "checking") == 0 || strcmp(import->state, "copying") == 0 ||
                 strcmp(import->state, "comparing") == 0;
    if (works && !import->check.compares && uv_hrtime() - import->reported_ns > 2 * SECOND &&
        synod_outage_ms(import->session->synod, NULL) == 0 &&
        (import->source_session == NULL ||
         synod_outage_ms(import->source_session->synod, NULL) == 0))
        import_report(import, import->state, "");
}

static void set_ticks(struct import *import, void (*function)(void *owner))
{
    struct session *sides[] = {import->session, import->source_session};
    for (size_t i = 0; i < COUNT_OF(sides) && sides[i] != NULL; i++) {
        sides[i]->client.on_tick = function;
        sides[i]->client.owner = import;
    }
}

void import_init(struct import *import, const struct import_source *source, struct session *target,
                 const struct options *options)
{
    *import = (struct import){.source = source,
                              .session = target,
                              .options = options,
                              .state = "copying",
                              .reported_ns = uv_hrtime()};
    arena_init(&import->arena, session_mem());
    set_ticks(import, on_tick);
}

void import_tick(struct import *import, struct session *source)
{
    import->source_session = source;
    set_ticks(import, on_tick);
}

void import_release(struct import *import)
{
    set_ticks(import, NULL);
    arena_release(&import->arena);
}
