/* The local HTTP port: admits requests, and relays them to a member. */
#include "agent/internal.h"

#include "front/http/origin.h"

void caller_respond_header(struct call *call, const struct answer *answer, uint64_t size)
{
    static const char *const names[] = {"X-Consul-Index",
                                        "X-Consul-KnownLeader",
                                        "X-Consul-LastContact",
                                        "X-Consul-Effective-Consistency",
                                        "X-Consul-ContentHash",
                                        "Content-Encoding",
                                        "Content-Security-Policy",
                                        "Vary",
                                        "Location",
                                        "Allow",
                                        "Retry-After",
                                        HTTP_PAUSED_HEADER};
    struct http_header headers[COUNT_OF(names) + 1] = {{0}};
    struct http_response response = {answer->status, HTTP_TYPE_TEXT, headers, .body.size = size};
    struct arena arena;
    struct bytes value;
    arena_init(&arena, call->front->mem);
    if (answer->reply != NULL && http_reply_field(answer->reply, "Content-Type", &value))
        response.type = arena_string(&arena, value);
    for (size_t i = 0, count = 0; answer->reply != NULL && i < COUNT_OF(names); i++) {
        if (http_reply_field(answer->reply, names[i], &value))
            headers[count++] = (struct http_header){names[i], arena_string(&arena, value)};
    }
    if (answer->paused)
        headers[0] = (struct http_header){HTTP_PAUSED_HEADER, "true"};
    http_respond_header(call, &response);
    arena_release(&arena);
}

void caller_respond(struct call *call, const struct answer *answer)
{
    caller_respond_header(call, answer, answer->body.size);
    call_write_shared(call, answer->body); /* one change can answer many blocking queries alike */
    call_finish(call);
}

static void on_answer(void *owner, const struct answer *answer)
{
    struct call *call = owner;
    struct relay *relay = call->state;
    relay->request = NULL;
    if (answer->message->streams)
        relay->transfer = transfer_begin(call, answer);
    else if (answer->status != 500 || !bytes_is(answer->message->method, "GET") ||
             !own_state_respond(answer->agent, call, answer->message))
        caller_respond(call, answer);
}

static void on_woken(struct call *call)
{
    struct relay *relay = call->state;
    if (relay->transfer != NULL)
        transfer_continue(relay->transfer);
}

static void on_over(struct call *call)
{
    struct relay *relay = call->state;
    agent_request_free(relay->request);
    transfer_free(relay->transfer);
    if (relay->change != NULL)
        change_detach(relay->change);
    if (relay->report != NULL)
        ttl_report_detach(relay->report);
    (void)call_hold_input(call, 0, call->input_held);
}

static bool is_below(const struct route_request *request, const char *prefix)
{
    return bytes_begin(request->path, bytes_text(prefix));
}

bool route_matches(const char *route, struct bytes path, struct bytes *ret_name)
{
    struct bytes own = bytes_text(route);
    bool matches = own.data[own.size - 1] == '/' ? bytes_begin(path, own) : bytes_equal(path, own);
    *ret_name = matches ? bytes_from(path, own.size) : BYTES_EMPTY;
    return matches;
}

/* False: the call has its response. */
static bool admit(struct call *call, const struct route_request *request, struct bytes token)
{
    if (!bytes_is(request->method, "GET") &&
        http_header_value(request, CONSUL_PROBE_HEADER, &(struct bytes){0}))
        http_respond_text(call, 403, "A health check may not write to Consul's API");
    else if (is_below(request, "/v1/synod/"))
        http_respond_text(call, 400, "This is an agent. Give --join the addresses of members.");
    else if (!token_is_valid(token))
        http_respond_text(call, 400, AGENT_TOKEN_RULE);
    else
        return http_admit_browser(call, request);
    return false;
}

/* 0 if the read does not block, or if the member will refuse its ?wait. */
static uint64_t wait_ms_of(struct arena *arena, struct bytes query)
{
    struct bytes value;
    int64_t ns = 0;
    if ((!http_query_has(query, "index", NULL) && !http_query_has(query, "hash", NULL)) ||
        (http_query_value(arena, &query, "wait", &value) && value.size > 0 &&
         !consul_parse_duration(value, &ns)))
        return 0;
    return (consul_wait_ns(ns) + MILLISECOND - 1) / MILLISECOND;
}

/* Consul's agent answers these without its servers. None of them shows a session or a lock. */
static bool is_own_state(const struct route_request *request)
{
    return is_below(request, "/v1/agent/") || is_below(request, "/v1/catalog/datacenters");
}

/* With ?max_stale, the member decides whether its state is recent enough. But the agent may have
 * lost its node meanwhile, so that is not enough for a read that can show a lock. Operators need
 * the state of the cluster most when it has no quorum. */
static bool allows_stale(const struct route_request *request)
{
    return http_query_has(request->query, "stale", NULL) ||
           http_query_has(request->query, "cached", NULL) ||
           (http_query_has(request->query, "max_stale", NULL) &&
            (is_below(request, "/v1/catalog/") || is_below(request, "/v1/health/"))) ||
           !is_below(request, "/v1/") || is_below(request, "/v1/status/") ||
           is_below(request, "/v1/operator/") || is_own_state(request);
}

/* The agent's member has applied the agent's writes, so a stale read still shows them. */
static struct bytes forwarded_query(struct arena *arena, const struct route_request *request)
{
    if (!bytes_is(request->method, "GET") || !is_own_state(request) ||
        http_query_has(request->query, "consistent", NULL))
        return request->query;
    size_t capacity = request->query.size + sizeof "stale&";
    struct text query = text_of(arena_alloc(arena, capacity), capacity);
    text_add(&query, request->query.size > 0 ? "stale&" : "stale");
    text_bytes(&query, request->query);
    return bytes_text(query.data);
}

static struct bytes forwarded_fields(struct arena *arena, const struct route_request *request)
{
    static const char *const names[] = {"Accept", "Accept-Encoding"};
    size_t capacity = request->headers.size + 16;
    struct text fields = text_of(arena_alloc(arena, capacity), capacity);
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        struct bytes value;
        if (http_header_value(request, names[i], &value))
            text_print(&fields, "%s: %s\r\n", names[i], arena_string(arena, value));
    }
    return bytes_text(fields.data);
}

/* A load balancer does not wait long, so a read that the registry can answer waits only briefly for
 * a member. While the members refuse the node's token, they work, and answer themselves. */
static bool take_own_read(struct agent *agent, struct call *call, struct message *message)
{
    const struct relay *relay = call->state;
    bool lacks_members = liveness_fenced(agent) && !agent->liveness.token_problem;
    own_state_prepare(agent, relay->path, message);
    if (outage_acts_alone(agent) || lacks_members)
        return own_state_respond(agent, call, message);
    if (agent->liveness.acknowledged_ms != 0 && own_state_can_answer(agent, relay->path, message))
        message->timeout_ms = AGENT_PATIENCE_MS;
    return false;
}

static void on_request(struct call *call, const struct route_request *request)
{
    struct agent *agent = request->owner;
    struct arena *arena = &call->front->arena;
    struct bytes token = request_token(arena, request);
    bool reads = bytes_is(request->method, "GET");
    if (!admit(call, request, token))
        return;
    /* A snapshot has password hashes, so it never gets the agent's default token. */
    bool snapshot = reads && bytes_is(request->path, "/v1/snapshot");
    bool creates_session = is_below(request, "/v1/session/create");
    struct message message = {
        .method = request->method,
        .path = request->raw_path,
        .query = forwarded_query(arena, request),
        .token = token.size > 0 || snapshot ? token : optional_text(agent->config.default_token),
        .fields = forwarded_fields(arena, request),
        .body = request->body,
        .for_node = (is_below(request, "/v1/agent/") && !is_below(request, "/v1/agent/members")) ||
                    creates_session,
        .repeatable = reads || is_below(request, "/v1/session/renew/"),
        .stale = reads && allows_stale(request),
        .streams = snapshot,
        .wait_ms = reads ? wait_ms_of(arena, request->query) : 0};
    struct relay *relay = call_state(call, sizeof *relay + request->path.size);
    relay->path = bytes_copy(relay->storage, request->path);
    relay->prefers_text = request_prefers(request, "text/plain");
    if (reads && take_own_read(agent, call, &message))
        return;
    if (!message.repeatable && call_is_late(call, PAUSE_PATIENCE_MS)) {
        const struct answer refusal = answer_paused();
        caller_respond(call, &refusal);
    } else if (!call_hold_input(call, request->body.size, 0)) {
        call_fault(call, FAULT_OVERLOADED);
    } else if (!change_accept(agent, call, request->path, &message) &&
               !ttl_report_accept(agent, call, &message)) {
        message.writer = message.repeatable ? NULL : call;
        relay->request = agent_request_new(agent, &message, on_answer, call);
        agent_request_start(relay->request);
    }
}

#define ROUTE .path = "*", .handle = on_request, .decodes_path = true, .over = on_over

const struct http_route agent_routes[] = {
    {.method = "GET", ROUTE, .waits = true, .woken = on_woken},
    {ROUTE, .body_max = AGENT_REQUEST_MAX,
     .too_large = "Request body is too large for the agent, max size: 17 MiB."},
    {0},
};
