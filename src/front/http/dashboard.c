/* The dashboard's two addresses: the page at /, and what it is made from at /status.json. */
#include "front/http/internal.h"

#define DOCUMENT_MAX ((size_t)1024 * 1024)
#define DAY_MINUTES 1440

extern const struct bytes dashboard_page; /* dashboard.html */

/* It loads nothing, cannot turn a text into markup, and is shown in nobody's frame. */
void http_dashboard_answer(struct http_session *session)
{
    static const char fields[] =
        "Content-Security-Policy: default-src 'none'; script-src 'unsafe-inline'; style-src "
        "'unsafe-inline'; img-src data:; connect-src *; require-trusted-types-for 'script'; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n"
        "Cache-Control: no-cache\r\n";
    http_answer_with(
        session, &(struct http_answer){200, "text/html; charset=utf-8", dashboard_page}, fields);
}

void http_status_write(struct http_front *front, struct bytes query, struct buffer *ret_document)
{
    struct monitor_question question = {.history = http_query_has(query, "history", NULL)};
    int64_t number;
    if (http_query_number(query, "era", &number))
        question.era = (uint32_t)number;
    if (http_query_number(query, "running", &number))
        question.running = (member_set)number;
    question.zoned =
        http_query_number(query, "zone", &number) && number > -DAY_MINUTES && number < DAY_MINUTES;
    question.zone_minutes = question.zoned ? (int)number : 0;
    buffer_init(ret_document, front->config.mem, DOCUMENT_MAX);
    if (front->config.monitor != NULL)
        monitor_document(front->config.monitor, &question, ret_document);
}

/* The only answer that a page of another origin may read: each member's dashboard asks all. */
void http_status_answer(struct http_session *session)
{
    struct buffer document;
    http_status_write(session->front, session->head.query, &document);
    http_answer_with(session,
                     &(struct http_answer){200, "application/json", buffer_bytes(&document)},
                     "Access-Control-Allow-Origin: *\r\nCache-Control: no-store\r\n");
    buffer_release(&document);
}
