/* Pages over HTTP/2. A browser or a probe that finds out in TLS that HTTP/2 is spoken uses it, and
 * asks for the same pages as over HTTP/1.1. So it is asked in its words, and answered by the same
 * session: here on the core thread, in a call that is none of gRPC's. */
#include "front/server/call.h"

struct page {
    struct call *call;
    struct http_session *session;
};

static void on_answered(void *owner)
{
    const struct page *page = owner;
    call_write(page->call, buffer_bytes(http_session_output(page->session)));
    call_finish(page->call);
}

static void call_page(struct call *call, struct bytes request)
{
    struct page *page = call_state(call, sizeof *page);
    page->call = call;
    page->session = http_session_new(call->front->http, page, on_answered);
    (void)http_session_receive(page->session, request);
    if (!http_session_waiting(page->session))
        on_answered(page);
}

static void call_page_over(struct call *call)
{
    const struct page *page = call->state;
    http_session_free(page->session);
}

const struct method page_method = {
    .name = "GET", .access = ACCESS_ANYBODY, .message = call_page, .over = call_page_over};
