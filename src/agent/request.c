/* Sends a request to the current member. After a failover, a read is repeated at the next one.
 *
 * Invariant: a message that is not `repeatable` is written to a second connection only if a member
 * has answered that it changed nothing. */
#include "agent/internal.h"

#define TIMEOUT_MS 30000U
#define URGENT_MS 250U /* the patience for a message with repeat_until_ms */
#define LOSSES_MAX 8U
#define ABANDON_MS                                                                                 \
    3000U /* how long a write waits for a member that is no longer the current one                 \
           */

struct agent_request {
    struct agent *agent;
    struct list item;
    struct message message;
    answer_fn *done;
    void *owner;
    struct link *link;         /* NULL: it waits for a member */
    struct upstream *upstream; /* of the last attempt; NULL: there was none */
    struct upstream *erred;    /* the last member that responded with status 500 */
    struct upstream *left;     /* the first member that a stale read has found slow or failing */
    bool returned; /* to that one, after the others have failed too; it now waits there */
    uint64_t erred_ms;
    uint64_t started_ms;
    uint64_t sent_ms;
    unsigned losses;
    size_t size;
    uint8_t storage[];
};

struct agent_request *agent_request_new(struct agent *agent, const struct message *message,
                                        answer_fn *done, void *owner)
{
    struct message copy = *message;
    struct bytes *parts[] = {&copy.method, &copy.path,   &copy.query,
                             &copy.token,  &copy.fields, &copy.body};
    size_t size = 0;
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        size += parts[i]->size;
    struct agent_request *request = mem_alloc(agent->mem, sizeof *request + size);
    *request = (struct agent_request){.agent = agent, .done = done, .owner = owner, .size = size};
    struct writer w = writer_of(request->storage, size);
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        *parts[i] = write_copy(&w, *parts[i]);
    copy.timeout_ms = copy.timeout_ms > 0 ? copy.timeout_ms : TIMEOUT_MS;
    request->message = copy;
    list_init(&request->item);
    return request;
}

const struct message *agent_request_message(const struct agent_request *request)
{
    return &request->message;
}

void agent_request_free(struct agent_request *request)
{
    if (request == NULL)
        return;
    link_abandon(&request->link);
    list_remove(&request->item);
    mem_free(request->agent->mem, request, sizeof *request + request->size);
}

void agent_request_end_repeats(struct agent_request *request)
{
    request->message.repeat_until_ms = agent_now();
}

struct answer answer_paused(void)
{
    static const char text[] = "This agent was paused. Nothing was changed. Try again.";
    return (struct answer){.status = 500, .body = bytes_text(text), .paused = true};
}

bool answer_shows_outage(const struct answer *answer)
{
    return answer->status == 500 &&
           (answer->reply == NULL || bytes_begin(answer->body, bytes_text("No cluster leader")) ||
            bytes_begin(answer->body, bytes_text("The member is shutting down")));
}

static void finish(struct agent_request *request, struct answer answer)
{
    list_remove(&request->item);
    request->agent->requests_total++;
    request->agent->request_failures_total += answer.reply == NULL;
    answer.agent = request->agent;
    answer.message = &request->message;
    request->done(request->owner, &answer);
    agent_request_free(request);
}

static void fail(struct agent_request *request, const char *what, const char *why)
{
    char text[1024];
    bool unknown = request->message.repeat_until_ms != 0 ||
                   (request->upstream != NULL && !request->message.repeatable);
    snprintf(text, sizeof text, "%s (%s).%s", what, why,
             unknown ? " The write may still take effect." : "");
    finish(request, (struct answer){.status = 500, .body = bytes_text(text)});
}

static bool is_fenced(const struct agent_request *request)
{
    return !request->message.stale && liveness_fenced(request->agent);
}

/* Clients recognize "No cluster leader". */
static void fail_fenced(struct agent_request *request)
{
    const struct liveness *l = &request->agent->liveness;
    fail(request,
         l->token_problem ? "The members refuse this agent's node token; replace it, then send "
                            "SIGHUP to the agent"
                          : "No cluster leader has confirmed this agent's node; see `synod status` "
                            "and the last error",
         l->problem);
}

static void on_lost(struct agent_request *request, const struct http_client *client)
{
    struct agent *agent = request->agent;
    if (client->reply.outcome == HTTP_OUTCOME_TOO_LARGE) {
        fail(request, "The response is too large for the agent", "request fewer keys at once");
        return;
    }
    if (!client->own_fault)
        liveness_member_lost(request->upstream);
    if (!client->stream.answered)
        request->upstream = NULL;
    if (client->own_fault || ++request->losses == LOSSES_MAX ||
        (client->stream.answered && !request->message.repeatable))
        fail(request, "The agent's connection to a member has failed", client->why);
    liveness_tick(agent);
}

/* Without a current member, a stale read tries each member once, and then the first one again. */
static bool may_roam(const struct agent_request *request)
{
    return request->message.stale && request->agent->liveness.current == NULL && !request->returned;
}

static void roam(struct agent_request *request)
{
    if (request->left == NULL)
        request->left = request->upstream;
    liveness_member_lost(request->upstream);
}

static bool refused_after_pause(const struct http_reply *reply)
{
    return http_reply_field(reply, HTTP_PAUSED_HEADER, &(struct bytes){});
}

/* Status 500 can mean that the member is stopping, is cut off, or has had no leader since its
 * start. The next renewal shows that. */
static void on_response(void *owner, const struct http_client *client)
{
    struct agent_request *request = owner;
    const struct http_reply *reply = &client->reply;
    request->link = NULL;
    if (is_fenced(request)) {
        fail_fenced(request);
        return;
    }
    if (reply->outcome != HTTP_OUTCOME_OK) {
        on_lost(request, client);
    } else if (refused_after_pause(reply) && ++request->losses < LOSSES_MAX) {
        request->upstream = NULL; /* it counts as unsent */
    } else if (reply->status == 500 && may_roam(request)) {
        roam(request);
    } else if (reply->status == 500 && request->message.repeatable && !request->returned &&
               request->erred != request->upstream) {
        request->erred = request->upstream;
        request->erred_ms = agent_now();
        liveness_verify(request->agent);
    } else {
        finish(request, (struct answer){reply->status, buffer_bytes(&reply->body), .reply = reply});
    }
}

/* A response that streams ends the request with its first piece. So it is never repeated, and
 * neither the request's timeout nor a later fence cuts it. */
static void on_first_piece(void *owner, struct bytes piece, uint64_t left)
{
    struct agent_request *request = owner;
    struct link *link = request->link;
    if (is_fenced(request)) {
        fail_fenced(request);
        return;
    }
    request->link = NULL;
    finish(request,
           (struct answer){200, piece, &link_client(link)->reply, .link = link, .left = left});
}

/* NULL: the request must wait. Without a current member, a stale read tries the others in turn. */
static struct upstream *choose(struct agent_request *request)
{
    struct agent *agent = request->agent;
    struct liveness *l = &agent->liveness;
    if (l->current != NULL && l->current == request->erred &&
        l->acknowledged_ms < request->erred_ms) {
        liveness_verify(agent);
        return NULL;
    }
    if (l->current != NULL || !request->message.stale)
        return l->current;
    if (request->returned && request->link != NULL)
        return request->upstream;
    for (size_t i = 0; i < agent->upstreams_count; i++) {
        if (upstream_is_usable(&agent->upstreams[l->fallback]))
            return &agent->upstreams[l->fallback];
        l->fallback = (l->fallback + 1) % agent->upstreams_count;
    }
    return NULL;
}

/* A blocking query that is repeated waits only for the rest of its time. */
static void send_to(struct agent_request *request, struct upstream *upstream, uint64_t now)
{
    struct message message = request->message;
    if (message.wait_ms > 0)
        message.wait_ms -= min_u64(message.wait_ms - 1, now - request->started_ms);
    request->upstream = upstream;
    request->returned = upstream == request->left;
    request->sent_ms = now;
    request->link =
        link_send(upstream, &message, (struct link_events){on_response, on_first_piece}, request);
}

static bool is_spent(const struct agent_request *request, uint64_t now)
{
    uint64_t until_ms = request->message.repeat_until_ms;
    return request->sent_ms != 0 && until_ms != 0 && now >= until_ms;
}

static void advance(struct agent_request *request)
{
    struct agent *agent = request->agent;
    const struct message *message = &request->message;
    uint64_t now = agent_now();
    uint64_t patience_ms = message->repeat_until_ms != 0 ? URGENT_MS : AGENT_PATIENCE_MS;
    bool sent = request->link != NULL && link_client(request->link)->stream.answered;
    bool receiving = request->link != NULL && link_client(request->link)->reply.received > 0;
    bool slow = request->link != NULL && (message->wait_ms == 0 || !sent) &&
                now >= request->sent_ms + patience_ms && !receiving;
    if (slow && agent->liveness.acknowledged_ms <= request->sent_ms)
        liveness_verify(agent);
    if (slow && may_roam(request))
        roam(request);
    struct upstream *upstream = choose(request);
    bool moves = upstream != NULL && (request->link == NULL || upstream != request->upstream);
    bool spent = is_spent(request, now);
    bool timed_out = now >= request->started_ms + message->wait_ms + message->timeout_ms ||
                     (moves && now >= request->sent_ms + ABANDON_MS);
    if (is_fenced(request) || (liveness_cut_off(agent) && !receiving)) {
        fail_fenced(request);
    } else if (moves && !sent && message->writer != NULL &&
               call_is_late(message->writer, PAUSE_PATIENCE_MS)) {
        finish(request, answer_paused());
    } else if (moves && !spent && (!sent || message->repeatable)) {
        link_abandon(&request->link);
        send_to(request, upstream, now);
    } else if (timed_out || (spent && request->link == NULL)) {
        fail(request, "No cluster leader answered in time", "see `synod status`");
    }
}

void agent_request_start(struct agent_request *request)
{
    request->started_ms = agent_now();
    list_push(&request->agent->requests, &request->item);
    advance(request);
}

/* An answer can cancel or start other requests. */
void agent_requests_advance(struct agent *agent)
{
    struct list rest;
    size_t received = 0;
    list_init(&rest);
    list_splice(&rest, &agent->requests);
    while (!list_empty(&rest)) {
        struct agent_request *request = container_of(rest.next, struct agent_request, item);
        size_t size = request->link != NULL ? link_client(request->link)->reply.body.size : 0;
        list_move(&agent->requests, &request->item);
        if (received + size > AGENT_RESPONSES_MAX) {
            fail(request, "The agent is receiving too many large responses", "try again");
        } else {
            received += size;
            advance(request);
        }
    }
}
