/* Passes a member's snapshot on to a caller, as fast as the caller reads it.
 *
 * The response has the member's Content-Length. If the transfer fails, the caller's connection
 * closes short of that length, which HTTP clients report as an error. The server itself closes the
 * connection of a caller that stops reading. */
#include "agent/internal.h"

#include "front/consul/snapshot.h"

#define SILENCE_MS 30000U

struct transfer {
    struct agent *agent;
    struct call *call;
    struct link *link;    /* NULL: the member's response has ended */
    struct timer silence; /* runs while the agent waits for the member, not for the caller */
};

static void break_off(struct transfer *transfer, const char *why)
{
    link_abandon(&transfer->link);
    agent_log(transfer->agent, LOG_WARN, "a member stopped sending a snapshot; save it again",
              "reason", "%s", why);
    call_fail_text(transfer->call, ERROR_500, why);
}

static void on_silence(struct timer *timer)
{
    break_off(container_of(timer, struct transfer, silence), "no data for 30 s");
}

void transfer_continue(struct transfer *transfer)
{
    if (transfer->link == NULL || transfer->call->finished)
        return;
    bool has_space = call_await_space(transfer->call);
    link_pause(transfer->link, !has_space);
    if (has_space)
        timer_set(transfer->agent->probes.timers, &transfer->silence, SILENCE_MS);
    else
        timer_clear(transfer->agent->probes.timers, &transfer->silence);
}

static void on_piece(void *owner, struct bytes piece, uint64_t left)
{
    struct transfer *transfer = owner;
    (void)left;
    call_write(transfer->call, piece);
    transfer_continue(transfer);
}

static void on_done(void *owner, const struct http_client *client)
{
    struct transfer *transfer = owner;
    transfer->link = NULL;
    timer_clear(transfer->agent->probes.timers, &transfer->silence);
    if (client->reply.outcome == HTTP_OUTCOME_OK)
        call_finish(transfer->call);
    else
        break_off(transfer, client->why);
}

static bool is_snapshot(const struct answer *answer)
{
    struct bytes type;
    return answer->link != NULL && answer->left != HTTP_REPLY_UNSIZED &&
           http_reply_field(answer->reply, "Content-Type", &type) &&
           bytes_is(type, CONSUL_SNAPSHOT_TYPE);
}

/* Without authentication, a member with TLS gives a snapshot to any client on its HTTPS port, and
 * to none on a plain port. The agent's ports are plain. */
static bool relies_on_tls(const struct answer *answer)
{
    return link_client(answer->link)->address.tls &&
           !http_reply_field(answer->reply, CONSUL_SNAPSHOT_ROOT_HEADER, &(struct bytes){0});
}

/* False: the call has its response. To `curl -f`, any status below 400 is a success. */
static bool admit(struct call *call, const struct answer *answer)
{
    if (answer->status >= 400)
        caller_respond(call, answer);
    else if (!is_snapshot(answer))
        http_respond_text(call, 500,
                          "The response from the address in --join is not a snapshot with a "
                          "Content-Length. Request the snapshot from a member directly.");
    else if (relies_on_tls(answer))
        http_respond_text(
            call, 403,
            "Permission denied: the member serves snapshots over TLS, and the agent's "
            "port has none. Use the member's https address, or `synod snapshot save`. "
            "The agent passes a snapshot on only if authentication is enabled and the "
            "request has a root token.");
    else
        return true;
    return false;
}

struct transfer *transfer_begin(struct call *call, const struct answer *answer)
{
    struct link *link = answer->link;
    if (!admit(call, answer)) {
        link_abandon(&link);
        return NULL;
    }
    struct transfer *transfer = mem_alloc(answer->agent->mem, sizeof *transfer);
    *transfer = (struct transfer){.agent = answer->agent, .call = call, .link = link};
    timer_init(&transfer->silence, on_silence);
    link_hand_over(link, (struct link_events){on_done, on_piece}, transfer);
    caller_respond_header(call, answer, answer->body.size + answer->left);
    on_piece(transfer, answer->body, answer->left);
    return transfer;
}

void transfer_free(struct transfer *transfer)
{
    if (transfer == NULL)
        return;
    link_abandon(&transfer->link);
    timer_clear(transfer->agent->probes.timers, &transfer->silence);
    mem_free(transfer->agent->mem, transfer, sizeof *transfer);
}
