/* One client's requests: heads in, answers out, one at a time. */
#include "front/http/internal.h"

#include <stdio.h>
#include <time.h>

#define OUTPUT_MAX ((size_t)4 * 1024 * 1024)
/* A client may send requests ahead of their answers. Past these limits the connection ends with the
 * answer that is under way, and HTTP has the client send the others again. */
#define AHEAD_INPUT_MAX ((size_t)HTTP_HEAD_MAX)
#define AHEAD_OUTPUT_MAX ((size_t)256 * 1024)
#define TYPE_TEXT "text/plain; charset=utf-8"
#define TYPE_JSON "application/json"
#define TYPE_METRICS "text/plain; version=0.0.4; charset=utf-8"

struct http_front *http_front_new(const struct http_front_config *config)
{
    struct http_front *front = mem_zero(config->mem, sizeof *front);
    front->config = *config;
    front->started_s = (double)time(NULL);
    return front;
}

void http_front_free(struct http_front *front)
{
    if (front != NULL)
        mem_free(front->config.mem, front, sizeof *front);
}

struct http_session *http_session_new(struct http_front *front, void *owner,
                                      void (*on_output)(void *owner))
{
    struct mem *mem = front->config.mem;
    struct http_session *session = mem_zero(mem, sizeof *session);
    session->front = front;
    session->owner = owner;
    session->on_output = on_output;
    request_init(&session->request, NULL);
    /* One request, and a head's size of what a client sends ahead. */
    buffer_init(&session->input, mem, (size_t)2 * HTTP_HEAD_MAX + front->config.body_bytes_max);
    buffer_init(&session->body, mem, session->input.limit);
    buffer_init(&session->output, mem, INT32_MAX);
    return session;
}

/* Heads are small; what is longer is counted. */
static bool session_hold(struct http_session *session)
{
    const struct http_front_config *config = &session->front->config;
    size_t before = session->held;
    size_t size = session->input.size + session->body.size;
    session->held = size > HTTP_HEAD_MAX ? size : 0;
    return config->hold == NULL || session->held == before ||
           config->hold(config->owner, session->held, before);
}

void http_session_free(struct http_session *session)
{
    replica_cancel(&session->request);
    buffer_release(&session->input);
    buffer_release(&session->body);
    (void)session_hold(session);
    buffer_release(&session->output);
    mem_free(session->front->config.mem, session, sizeof *session);
}

/* --- Answers ----------------------------------------------------------------------------------*/

static const char *status_phrase(unsigned status)
{
    static const struct {
        unsigned status;
        const char *phrase;
    } phrases[] = {
        {200, "OK"},
        {400, "Bad Request"},
        {401, "Unauthorized"},
        {403, "Forbidden"},
        {404, "Not Found"},
        {405, "Method Not Allowed"},
        {409, "Conflict"},
        {413, "Content Too Large"},
        {429, "Too Many Requests"},
        {431, "Request Header Fields Too Large"},
        {499, "Client Closed Request"},
        {500, "Internal Server Error"},
        {501, "Not Implemented"},
        {503, "Service Unavailable"},
        {504, "Gateway Timeout"},
        {505, "HTTP Version Not Supported"},
    };
    for (size_t i = 0; i < sizeof phrases / sizeof *phrases; i++) {
        if (phrases[i].status == status)
            return phrases[i].phrase;
    }
    return "Error";
}

void http_answer(struct http_session *session, const struct http_answer *answer)
{
    http_answer_with(session, answer, answer->status == 405 ? "Allow: GET\r\n" : "");
}

void http_answer_with(struct http_session *session, const struct http_answer *answer,
                      const char *fields)
{
    char head[768];
    int size = snprintf(head, sizeof head,
                        "HTTP/1.1 %u %s\r\n"
                        "Content-Type: %s\r\n"
                        "Content-Length: %zu\r\n"
                        "X-Content-Type-Options: nosniff\r\n"
                        "%s%s\r\n",
                        answer->status, status_phrase(answer->status), answer->type,
                        answer->body.size, fields, session->ended ? "Connection: close\r\n" : "");
    if (size > 0)
        buffer_append(&session->output, bytes_of(head, (size_t)size));
    buffer_append(&session->output, answer->body);
}

static void answer_text(struct http_session *session, unsigned status, const char *text)
{
    http_answer(session, &(struct http_answer){status, TYPE_TEXT, bytes_text(text)});
}

static void answer_version(struct http_session *session)
{
    const char *api = session->front->config.api_version;
    char body[256];
    int size = snprintf(body, sizeof body,
                        "{\"etcdserver\":\"%s\",\"etcdcluster\":\"%s\",\"storage\":\"%s\","
                        "\"synod\":\"%s\"}",
                        api, api, api, SYNOD_VERSION);
    struct bytes text = bytes_of(body, size > 0 ? (size_t)size : 0);
    http_answer(session, &(struct http_answer){200, TYPE_JSON, text});
}

static void answer_metrics(struct http_session *session)
{
    struct buffer body;
    buffer_init(&body, session->front->config.mem, OUTPUT_MAX / 2);
    http_metrics_write(session->front, &body);
    http_answer(session, &(struct http_answer){200, TYPE_METRICS, buffer_bytes(&body)});
    buffer_release(&body);
}

/* --- Requests ---------------------------------------------------------------------------------*/

static void session_continue(struct http_session *session);

static void session_done(struct http_session *session)
{
    session->waiting = false;
    session->told = false;
    buffer_consume(&session->input, session->head_size);
    session->head_size = 0;
    if (session->input.size == 0)
        buffer_release(&session->input);
    (void)session_hold(session); /* less than before */
}

static void on_read(struct request *request, enum status status, const struct result *result)
{
    struct http_session *session = container_of(request, struct http_session, request);
    (void)result;
    /* The input has moved if more was appended to it. */
    (void)http_parse(buffer_bytes(&session->input), &session->head, &session->head_size);
    http_health_answer(session, &session->head, status);
    session_done(session);
    session_continue(session);
    session->on_output(session->owner);
}

static void answer_health(struct http_session *session)
{
    if (!http_health_needs_read(session->front, &session->head)) {
        http_health_answer(session, &session->head, STATUS_OK);
        session_done(session);
        return;
    }
    session->waiting = true;
    request_init(&session->request, on_read);
    replica_read(session->front->config.replica, &session->request);
}

/* --- What is posted ---------------------------------------------------------------------------*/

/* Not from within the loop over the requests that are there: it goes on itself. */
static void session_answered(struct http_session *session)
{
    session_done(session);
    if (session->looping)
        return;
    session_continue(session);
    session->on_output(session->owner);
}

void http_session_reply(struct http_session *session, unsigned status, struct bytes json)
{
    http_answer(session, &(struct http_answer){status, TYPE_JSON, json});
    session_answered(session);
}

void http_session_piece(struct http_session *session, struct bytes json)
{
    char head[192];
    int size = 0;
    if (!session->piecewise)
        size = snprintf(head, sizeof head,
                        "HTTP/1.1 200 OK\r\nContent-Type: " TYPE_JSON
                        "\r\nTransfer-Encoding: chunked\r\n%s\r\n",
                        session->ended ? "Connection: close\r\n" : "");
    size += snprintf(head + size, sizeof head - (size_t)size, "%zx\r\n", json.size);
    buffer_append(&session->output, bytes_of(head, (size_t)size));
    buffer_append(&session->output, json);
    buffer_append(&session->output, bytes_text("\r\n"));
    session->piecewise = json.size > 0;
    if (json.size == 0)
        session_answered(session);
    else if (!session->looping)
        session->on_output(session->owner);
}

static void session_post(struct http_session *session, struct bytes body)
{
    const struct http_front_config *config = &session->front->config;
    session->waiting = true;
    if (!config->post(session->owner, &session->head, body)) {
        http_session_reply(
            session, 404,
            bytes_text("{\"error\":\"Not Found\",\"code\":5,\"message\":\"Not Found\"}"));
    }
}

/* The answer may take hours: the memory of the request is given back now. */
static void session_keep_ahead(struct http_session *session)
{
    struct buffer input = session->input;
    size_t ahead = input.size - session->head_size;
    buffer_init(&session->input, input.mem, input.limit);
    if (ahead > AHEAD_INPUT_MAX)
        session->ended = true;
    else if (ahead > 0)
        buffer_append(&session->input, bytes_of(input.data + session->head_size, ahead));
    session->head_size = 0;
    buffer_release(&input);
}

/* False: the body is not all there. */
static bool session_take_body(struct http_session *session)
{
    struct bytes body = BYTES_EMPTY;
    struct bytes input = buffer_bytes(&session->input);
    input = bytes_of(input.data + session->head_size, input.size - session->head_size);
    enum http_parsed parsed =
        session->head.body_size > session->front->config.body_bytes_max
            ? HTTP_PARSED_TOO_LARGE
            : http_parse_body(input, &session->head, &session->body, &body, &session->body_used);
    if (parsed == HTTP_PARSED_MORE && session->head.waits && !session->told) {
        session->told = true;
        buffer_append(&session->output, bytes_text("HTTP/1.1 100 Continue\r\n\r\n"));
    }
    if (parsed == HTTP_PARSED_MORE)
        return false;
    session->head_size += session->body_used;
    session->body_used = 0;
    if (parsed == HTTP_PARSED_REQUEST) {
        session_post(session, body);
        buffer_release(&session->body);
        if (session->waiting)
            session_keep_ahead(session);
        (void)session_hold(session);
    } else {
        session->ended = true;
        answer_text(session, parsed == HTTP_PARSED_BAD ? 400 : 413, "the body is refused\n");
    }
    return true;
}

static void session_answer(struct http_session *session)
{
    struct bytes path = session->head.path;
    if (http_health_is(path) && bytes_equal(session->head.method, bytes_text("GET"))) {
        answer_health(session);
        return;
    }
    if (!bytes_equal(session->head.method, bytes_text("GET")))
        answer_text(session, 405, "Method Not Allowed\n");
    else if (bytes_equal(path, bytes_text("/")))
        http_dashboard_answer(session);
    else if (bytes_equal(path, bytes_text("/status.json")))
        http_status_answer(session);
    else if (bytes_equal(path, bytes_text("/version")))
        answer_version(session);
    else if (bytes_equal(path, bytes_text("/metrics")))
        answer_metrics(session);
    else
        answer_text(session, 404, "404 page not found\n");
    session_done(session);
}

static void session_reject(struct http_session *session, enum http_parsed parsed)
{
    session->ended = true;
    if (parsed == HTTP_PARSED_TOO_LARGE)
        answer_text(session, 431, "Request Header Fields Too Large\n");
    else if (parsed == HTTP_PARSED_VERSION)
        answer_text(session, 505, "HTTP Version Not Supported\n");
    else
        answer_text(session, 400, "Bad Request\n");
}

/* One request; false: it is not all there. */
static bool session_next(struct http_session *session)
{
    enum http_parsed parsed =
        http_parse(buffer_bytes(&session->input), &session->head, &session->head_size);
    if (parsed == HTTP_PARSED_MORE)
        return false;
    if (parsed != HTTP_PARSED_REQUEST) {
        session_reject(session, parsed);
        return true;
    }
    struct bytes path = session->head.path;
    bool posts = session->front->config.post != NULL && path.size > 7 &&
                 (memcmp(path.data, "/v3", 3) == 0 || memcmp(path.data, "/synod/", 7) == 0) &&
                 bytes_equal(session->head.method, bytes_text("POST"));
    /* Other bodies are not read, so what follows a request with one cannot be understood. */
    session->ended = !session->head.keep_alive || (session->head.has_body && !posts) ||
                     session->output.size > AHEAD_OUTPUT_MAX;
    if (posts && !session_take_body(session)) {
        session->ended = false;
        return false;
    }
    if (!posts)
        session_answer(session);
    return true;
}

/* Answers what the input holds, until one has to wait. */
static void session_continue(struct http_session *session)
{
    session->looping = true;
    while (!session->waiting && !session->ended && session->input.size > 0) {
        if (!session_next(session))
            break;
    }
    session->looping = false;
}

bool http_session_receive(struct http_session *session, struct bytes bytes)
{
    if (session->waiting && session->input.size + bytes.size > session->head_size + AHEAD_INPUT_MAX)
        session->ended = true;
    if (session->ended)
        return true; /* the rest of a conversation that is over */
    buffer_append(&session->input, bytes);
    if (session->input.failed || session->output.size > OUTPUT_MAX / 2 || !session_hold(session)) {
        session_reject(session, HTTP_PARSED_TOO_LARGE);
        return false;
    }
    session_continue(session);
    return !session->ended;
}

struct buffer *http_session_output(struct http_session *session)
{
    return &session->output;
}

bool http_session_idle(const struct http_session *session)
{
    return !session->waiting && session->input.size == 0;
}

bool http_session_waiting(const struct http_session *session)
{
    return session->waiting;
}

bool http_session_ended(const struct http_session *session)
{
    return session->ended;
}
