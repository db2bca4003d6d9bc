#include "session/copying.h"

#include <unistd.h>

/* etcd counts all remaining keys for each page, so pages should be few, but responses are limited
 * in size. Pages begin small, also after a failure, and grow while they are below PAGE_BYTES. */
#define PAGE_KEYS_MIN 16
#define PAGE_KEYS_MAX 16384
#define PAGE_BYTES ((size_t)4 * 1024 * 1024)
#define RATE_LIMIT_PAUSE_US 100000U
#define SOURCE_PAUSE_US 250000U

enum exit_code copying_open(struct session *session, const struct options *options,
                            const char *side, const char *name)
{
    static const char *const flags[] = {"cacert", "cert", "key", "user", "password"};
    const struct options_spec plain = {.command = options->spec->command,
                                       .tables = {session_flags}};
    struct options theirs;
    char error[256];
    options_init(&theirs, &plain);
    bool good =
        options_set(&theirs, "endpoints", options->arguments[0], error, sizeof error) &&
        options_set(&theirs, "timeout", options_text(options, "timeout"), error, sizeof error);
    for (size_t i = 0; good && i < COUNT_OF(flags); i++) {
        char flag[32];
        snprintf(flag, sizeof flag, "%s-%s", side, flags[i]);
        good = options_set(&theirs, flags[i], options_string(options, flag), error, sizeof error);
    }
    enum exit_code code = good ? session_open(session, &theirs) : usage_error(options, "%s", error);
    session->command = name;
    options_release(&theirs);
    return code;
}

void copying_any_size(struct session *session)
{
    session->synod->grpc.any_size = true;
}

ProtobufCBinaryData copying_keep(struct arena *arena, struct bytes bytes)
{
    return pb_bytes(arena_copy(arena, bytes));
}

bool waited_for_rate_limit(const struct session *session)
{
    enum server_error error = session->rpc.status.error;
    bool limited = error == ERROR_RATE_LIMIT || error == ERROR_OVERLOADED;
    if (limited)
        usleep(RATE_LIMIT_PAUSE_US);
    return limited;
}

enum exit_code try_patiently(struct session *session, const struct rpc_method *method,
                             const ProtobufCMessage *request)
{
    enum exit_code code;
    do
        code = session_try(session, method, request);
    while (waited_for_rate_limit(session));
    return code;
}

void source_report_away(const struct session *source, const char *reason)
{
    print_safely(stderr, "synod %s: %s; waiting for the source to return\n", source->command,
                 reason);
}

void source_report_back(const struct session *source)
{
    print_safely(stderr, "synod %s: reachable again; continuing\n", source->command);
}

void source_forget_login(struct session *source)
{
    source->synod->home.logged_in = false;
}

enum exit_code source_try(struct session *source, const struct rpc_method *method,
                          const ProtobufCMessage *request)
{
    enum exit_code code = session_try(source, method, request);
    if (code != EXIT_CODE_UNREACHABLE || !source->synod->home.connection.reached)
        return code;
    source_report_away(source, source->rpc.status.message);
    while (code == EXIT_CODE_UNREACHABLE) {
        usleep(SOURCE_PAUSE_US);
        source_forget_login(source);
        code = session_try(source, method, request);
    }
    if (code == EXIT_CODE_OK)
        source_report_back(source);
    return code;
}

struct pages pages_of(struct session *session, const struct range *range, int64_t revision,
                      enum exit_code *code)
{
    struct pages pages = {.session = session, .request = ETCDSERVERPB__RANGE_REQUEST__INIT};
    pages.code = code;
    pages.method = &rpc_range;
    pages.request.key = range->key;
    pages.request.range_end = range->end;
    pages.request.revision = revision;
    pages.request.limit = PAGE_KEYS_MIN;
    return pages;
}

void pages_release(struct pages *pages)
{
    if (pages->page != NULL)
        etcdserverpb__range_response__free_unpacked(pages->page, NULL);
    pages->page = NULL;
    pages->taken = 0;
}

static void pages_fetch(struct pages *pages)
{
    Etcdserverpb__RangeRequest *request = &pages->request;
    struct buffer next;
    buffer_init(&next, session_mem(), INT32_MAX);
    if (pages->page != NULL) {
        buffer_append(&next, bytes_pb(pages->page->kvs[pages->taken - 1]->key));
        buffer_u8(&next, 0);
        request->key = (ProtobufCBinaryData){next.size, next.data};
        bool small = etcdserverpb__range_response__get_packed_size(pages->page) < PAGE_BYTES;
        if (request->limit != (small ? PAGE_KEYS_MAX : PAGE_KEYS_MIN))
            request->limit = small ? request->limit * 2 : request->limit / 2;
    }
    pages_release(pages);
    if (session_try(pages->session, pages->method, &request->base) != EXIT_CODE_OK) {
        request->limit = PAGE_KEYS_MIN;
        if (pages->of_source)
            *pages->code = source_try(pages->session, pages->method, &request->base);
        else if (pages->patient)
            *pages->code = try_patiently(pages->session, pages->method, &request->base);
        else
            *pages->code = session_try(pages->session, pages->method, &request->base);
        if (!pages->quiet)
            session_explain(pages->session, pages->method, *pages->code);
    }
    buffer_release(&next);
    pages->page = session_take_response(pages->session);
    if (request->revision == 0 && *pages->code == EXIT_CODE_OK && pages->page->header != NULL)
        request->revision = pages->page->header->revision;
}

const Mvccpb__KeyValue *pages_next(struct pages *pages)
{
    const Etcdserverpb__RangeResponse *page = pages->page;
    if (*pages->code != EXIT_CODE_OK)
        return NULL;
    if (page == NULL || (page->more && page->n_kvs > 0 && pages->taken == page->n_kvs))
        pages_fetch(pages);
    if (*pages->code != EXIT_CODE_OK || pages->taken == pages->page->n_kvs)
        return NULL;
    return pages->page->kvs[pages->taken++];
}
