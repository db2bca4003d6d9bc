/* A relay: one call of a client, and the call to a member that serves it. The request is kept until
 * the call ends. The response passes through in pieces, as fast as the client reads it.
 *
 * Invariant: a request that may change anything reaches a member at most once. */
#include "proxy/internal.h"

#include "front/grpc/encoding.h"

#define WAIT_MS 5000  /* for a member, or for the end of a move */
#define REFUSED_MS 50 /* until a write is offered to the same cluster again */
/* Without a working member, the wait ends this much earlier. The cause then reaches clients before
 * their usual timeout of 5 s. */
#define DIAGNOSIS_MS 1000
#define UNSENT_HIGH ((size_t)32 * 1024)
#define TOKEN_BYTES_MAX ((size_t)16 * 1024)
#define AGE_DIGITS_MAX 20
/* The member may send this much more than the client has read: the gRPC client's initial window for
 * relayed calls, and a loan from the output budget. */
#define WINDOW ((size_t)64 * 1024)
#define LOAN_UNARY (15 * WINDOW)
#define LOAN_STREAM (3 * WINDOW)
#define GRANT_MIN (WINDOW / 4) /* most responses end before their window needs opening */
/* A member bounds its unread output per connection, and all relays share that connection. So a few
 * clients may stop reading for 60 s, and the rest for 5 s. Both count sweeps. */
#define STALLED_TOLERATED 16U
#define STALLED_LONG 120U
#define STALLED_BRIEF 10U

struct relay {
    struct call *call;
    struct proxy *proxy;
    struct grpc_call out;
    struct backend *backend; /* while `out` is active */
    struct list waiting;
    struct list blocked;
    const struct forwarded_method *method;
    uint64_t deadline_ms;      /* of waiting; 0: it has not waited yet */
    uint64_t round;            /* of the route, for which it waits */
    uint64_t changes;          /* the route's `changes` when the request was sent */
    uint64_t retry_ms;         /* not resent to the same cluster before this time */
    enum refusal refusal;      /* with which that cluster has said that it changed nothing */
    struct buffer unconfirmed; /* a stream's next messages for an etcd, during `round` */
    struct buffer later;       /* those that have arrived since, and need another round */
    size_t held;               /* bytes of the input budget */
    uint64_t received;         /* bytes of the response */
    uint64_t granted;          /* bytes by which the member's window has been opened */
    size_t loan;               /* its part of proxy->lent */
    uint64_t progress;         /* of the client, at the last sweep */
    uint32_t stalled;          /* sweeps since that has changed */
    bool confirming;
    bool forgotten; /* a stream has sent a message, and has no copy to resend */
    bool repeatable;
    bool responding; /* a part of the response has been passed on */
    bool half_closed;
};

/* These texts must not resemble gRPC's own "no connection available": etcd's Go client would then
 * repeat a write. libsynod recognizes the one that says that nothing was changed. */
static void relay_fail(struct relay *relay, const char *what, const char *why)
{
    char text[512];
    (void)snprintf(text, sizeof text, "synod: %s (%s)", what, why);
    call_fail_text(relay->call, GRPC_UNAVAILABLE, text);
}

/* --- The request ------------------------------------------------------------------------------ */

static void relay_wait(struct relay *relay)
{
    if (relay->deadline_ms == 0)
        relay->deadline_ms = proxy_now(relay->proxy) + WAIT_MS;
    list_move(&relay->proxy->waiting, &relay->waiting);
}

static void relay_start(struct relay *relay)
{
    struct proxy *proxy = relay->proxy;
    struct upstream *upstream = route_upstream(&proxy->route);
    const struct method *method = call_method(relay->call);
    if (!relay->repeatable && call_is_late(relay->call, PAUSE_PATIENCE_MS)) {
        call_fail_text(relay->call, GRPC_UNAVAILABLE, GRPC_PROXY_PAUSED);
        return;
    }
    struct grpc_connection *lane =
        upstream_lane(upstream, method_lasts(method) ? LANE_STREAMS : LANE_CALLS);
    relay->out.needs_leader = relay->call->needs_leader;
    relay->out.fields[0] = identity_field(relay->call, upstream->active->kind);
    if (upstream->active->kind == SERVER_SYNOD)
        relay->out.fields[1] =
            (struct grpc_field){GRPC_SCOPE_FIELD, bytes_text(proxy->scope), false};
    if (relay->call->stream.old_etcd_client) /* it may list the members without a login */
        relay->out.fields[2] = (struct grpc_field){"client-api-version", bytes_text("3.4"), false};
    if (lane == NULL || route_holds_calls(&proxy->route) ||
        !grpc_call_start(&relay->out, lane, relay->method->path, 0,
                         method->duplex && !relay->half_closed)) {
        relay_wait(relay);
        return;
    }
    relay->backend = upstream->active;
    relay->changes = proxy->route.changes;
    relay->refusal = REFUSAL_NONE;
}

/* Adds a message to the request. False: the call has failed. */
static bool relay_add(struct relay *relay, struct bytes message)
{
    uint8_t *at = grpc_call_message(&relay->out, message.size);
    if (at != NULL)
        (void)bytes_copy(at, message);
    else
        call_fault(relay->call, FAULT_OVERLOADED);
    return at != NULL;
}

static void await_round(struct relay *relay)
{
    relay->round = route_ask(&relay->proxy->route);
    relay->deadline_ms = 0;
    relay_wait(relay);
}

static void send_confirmed(struct relay *relay)
{
    for (struct reader r = reader_of(buffer_bytes(&relay->unconfirmed)); reader_left(&r) > 0;) {
        if (!relay_add(relay, read_sized(&r)))
            return;
    }
    buffer_release(&relay->unconfirmed);
    relay->unconfirmed = relay->later;
    buffer_init(&relay->later, relay->proxy->mem, INT32_MAX);
    relay->confirming = relay->unconfirmed.size > 0;
    if (relay->confirming)
        await_round(relay);
    grpc_call_push(&relay->out, relay->half_closed && !relay->confirming);
}

/* The messages of a stream are not kept, so its client must open it again after a move. */
static void relay_resume(struct relay *relay)
{
    const struct route *route = &relay->proxy->route;
    uint64_t now = proxy_now(relay->proxy);
    bool moved = relay->changes != route->changes;
    bool ready = route->rounds_done >= relay->round && (moved || now >= relay->retry_ms);
    bool streaming = relay->confirming || relay->responding ||
                     (relay->refusal != REFUSAL_NONE && call_method(relay->call)->duplex);
    const char *problem = route_problem(route);
    if (problem == NULL && now >= relay->deadline_ms && method_lasts(call_method(relay->call)) &&
        upstream_streams_full(route_upstream(route)))
        problem = "too many streams: raise --max-concurrent-streams on the members";
    bool no_member = relay->refusal == REFUSAL_NONE && !upstream_healthy(route_upstream(route));
    if (moved && streaming && relay->call->pending != NULL && now < relay->deadline_ms)
        relay_wait(relay); /* a failure would drop the output that tells a watch where to resume */
    else if (moved && streaming)
        relay_fail(relay, "the keys have moved to another cluster", "call again");
    else if (!moved && ready && relay->refusal == REFUSAL_PREFIX_MOVED)
        call_fail_text(relay->call, GRPC_FAILED_PRECONDITION, route_why_not_followed(route));
    else if (!moved && relay->refusal != REFUSAL_NONE && now >= relay->deadline_ms)
        call_refuse(relay->call, relay->refusal);
    else if (now + (no_member ? DIAGNOSIS_MS : 0) >= relay->deadline_ms)
        relay_fail(relay, "the proxy got no answer from the cluster, and nothing was changed",
                   problem != NULL ? problem : "the member is busy or not connected");
    else if (!ready)
        relay_wait(relay);
    else if (relay->confirming)
        send_confirmed(relay);
    else
        relay_start(relay);
}

void relays_resume(struct proxy *proxy)
{
    struct list all;
    list_init(&all);
    list_splice(&all, &proxy->waiting);
    while (!list_empty(&all)) {
        struct relay *relay = container_of(all.next, struct relay, waiting);
        list_remove(&relay->waiting);
        if (!relay->call->finished)
            relay_resume(relay);
    }
}

/* The buffer of a stream is reused once all of it has been sent. */
static void on_sent(struct grpc_call *out)
{
    struct relay *relay = out->owner;
    relay->forgotten = true;
    size_t unsent = relay->unconfirmed.size + relay->later.size;
    (void)call_hold_input(relay->call, unsent, relay->held);
    relay->held = unsent;
    if (relay->call->busy && unsent < UNSENT_HIGH)
        call_resume(relay->call);
}

/* --- The response ----------------------------------------------------------------------------- */

static uint64_t relay_taken(const struct relay *relay)
{
    return relay->received - call_output_unread(relay->call);
}

/* How far the member's window may be opened now. */
static size_t relay_owed(const struct relay *relay)
{
    return max_u64(relay_taken(relay) + relay->loan, relay->granted) - relay->granted;
}

static void relay_grant(struct relay *relay, size_t size)
{
    grpc_call_consume(&relay->out, size);
    relay->granted += size;
    relay->stalled = 0;
}

/* What the member has been allowed to send cannot wait, so it is reserved. A window cannot be taken
 * back from an idle stream. Streams therefore leave half of the loans to other calls. */
static void relay_borrow(struct relay *relay)
{
    const struct front *front = relay->call->front;
    bool lasts = method_lasts(call_method(relay->call));
    size_t loan = lasts ? LOAN_STREAM : LOAN_UNARY;
    uint64_t limit = front->config.output_bytes_max / (lasts ? 4 : 2);
    if (relay->loan > 0 || relay->proxy->lent + front->held_bytes + loan > limit)
        return;
    relay->loan = loan;
    relay->proxy->lent += loan;
}

void relay_woken(struct call *call)
{
    struct relay *relay = call->state;
    if (relay->received == 0 || call->finished || relay_owed(relay) < GRANT_MIN)
        return;
    relay_borrow(relay);
    relay_grant(relay, relay_owed(relay));
    list_remove(&relay->blocked);
}

static void on_bytes(struct grpc_call *out, struct bytes bytes)
{
    struct relay *relay = out->owner;
    struct route *route = &relay->proxy->route;
    if (route->etcd != NULL && strcmp(relay->method->path, "/etcdserverpb.Lease/LeaseGrant") == 0)
        route_note_lease(route, lease_of_grant(bytes));
    relay->responding = true;
    relay->received += bytes.size;
    if (relay->received >= relay->granted + WINDOW && list_empty(&relay->blocked))
        list_push(&relay->proxy->blocked, &relay->blocked);
    call_write(relay->call, bytes);
}

static void on_member_list(struct grpc_call *out, struct bytes message)
{
    struct relay *relay = out->owner;
    relay->responding = true;
    member_list_forward(relay->call, message);
}

static void on_field(struct grpc_call *out, struct bytes name, struct bytes value)
{
    struct relay *relay = out->owner;
    if (bytes_is(name, GRPC_AGE_FIELD) && value.size <= AGE_DIGITS_MAX)
        call_metadata(relay->call, value);
}

static bool may_repeat(const struct relay *relay, const struct grpc_status *status)
{
    if (relay->responding || relay->forgotten)
        return false;
    if (status->answered)
        return relay->repeatable && status->error == ERROR_STOPPED;
    return relay->repeatable || !status->sent;
}

/* A fence, or a member after a pause, has refused the request, so it can be sent again. etcd's
 * fence is its CORRUPT alarm. A login is held too, because all clients share the member's limit for
 * one connection. */
static bool hold_refused(struct relay *relay, const struct grpc_status *status)
{
    struct route *route = &relay->proxy->route;
    bool importing = relay->proxy->config.etcd.count > 0 && relay->changes == 0;
    bool moved = status->error == ERROR_PREFIX_MOVED;
    bool corrupt = importing && status->error == ERROR_CORRUPT;
    if (moved && !importing) {
        relay->refusal = REFUSAL_PREFIX_MOVED;
        relay->deadline_ms = 0;
        relay->round = relay->changes == route->changes ? route_ask(route) : 0;
    } else if ((moved || corrupt || status->error == ERROR_PREFIX_MOVING) && !relay->responding &&
               !call_method(relay->call)->duplex) {
        relay->refusal = corrupt ? REFUSAL_CORRUPT : REFUSAL_PREFIX_MOVING;
        relay->retry_ms = proxy_now(relay->proxy) + REFUSED_MS;
        route_hurry(route);
    } else if (status->error == ERROR_PAUSED && !relay->responding && !relay->forgotten) {
        relay->deadline_ms = 0; /* the pause may have used up an earlier wait */
        relay->retry_ms = proxy_now(relay->proxy) + REFUSED_MS;
    } else if (relay->method->forwarding == FORWARD_LOGIN &&
               status->code == GRPC_RESOURCE_EXHAUSTED) {
        relay->retry_ms = proxy_now(relay->proxy) + REFUSED_MS;
    } else {
        return false;
    }
    relay->proxy->counts.retries++;
    relay->proxy->changed |= relay->changes != route->changes;
    relay_wait(relay);
    return true;
}

static void on_end(struct grpc_call *out, const struct grpc_status *status)
{
    struct relay *relay = out->owner;
    struct call *call = relay->call;
    list_remove(&relay->blocked);
    if (call->finished || hold_refused(relay, status))
        return;
    if (may_repeat(relay, status)) {
        relay->proxy->counts.retries += status->sent;
        relay_wait(relay);
    } else if (status->answered && status->code == GRPC_OK) {
        /* A probe can wait long behind large writes, on a member that works. */
        if (!relay->repeatable && relay->method->writes_keys)
            backend_answered(relay->backend);
        call_finish(call);
    } else if (status->answered) {
        call_fail(call, identity_failure(call, status));
    } else if (relay->repeatable || call_method(call)->stream) {
        relay_fail(relay, "the proxy lost its member; call again", status->message);
    } else {
        relay->proxy->counts.in_doubt++;
        relay_fail(relay, "the proxy lost its member; the request may or may not have been applied",
                   status->message);
    }
}

/* Progress is the call's own, or what the server counts for its connection. The member applies the
 * same test to the proxy, so any progress opens its window by at least one byte. */
static void relay_check_progress(struct relay *relay)
{
    call_send_action(relay->call, (struct mail){.kind = ACTION_PROBE}, BYTES_EMPTY);
    uint64_t progress = relay_taken(relay) + relay->call->stream.session->progress;
    if (progress != relay->progress)
        relay_grant(relay, max_u64(relay_owed(relay), 1));
    else
        relay->stalled++;
    relay->progress = progress;
}

void relays_sweep(struct proxy *proxy)
{
    uint32_t tolerated = 0;
    list_each (at, &proxy->blocked) {
        struct relay *relay = container_of(at, struct relay, blocked);
        if (relay->call->finished || call_output_unread(relay->call) == 0) {
            list_remove(&relay->blocked);
            continue;
        }
        relay_check_progress(relay);
        if (relay->stalled < STALLED_BRIEF || grpc_call_alone(&relay->out) ||
            (relay->stalled < STALLED_LONG && tolerated++ < STALLED_TOLERATED))
            continue;
        proxy->counts.stalled++;
        call_log_limit(relay->call, LIMIT_OUTPUT);
        call_cut(relay->call, FAULT_UNREAD);
    }
}

/* --- The client's call ------------------------------------------------------------------------ */

static struct relay *relay_new(struct call *call, struct bytes message)
{
    struct relay *relay = call_state(call, sizeof *relay);
    struct proxy *proxy = proxy_of(call->front);
    relay->call = call;
    relay->proxy = proxy;
    relay->method = &proxy->methods[call_method(call)->number];
    enum forwarding forwarding = relay->method->forwarding;
    relay->repeatable =
        forwarding == FORWARD_TXN ? txn_request_reads_only(message) : forwarding != FORWARD_ONCE;
    list_init(&relay->waiting);
    list_init(&relay->blocked);
    buffer_init(&relay->unconfirmed, proxy->mem, INT32_MAX);
    buffer_init(&relay->later, proxy->mem, INT32_MAX);
    grpc_call_init(&relay->out);
    relay->out.owner = relay;
    relay->out.on_end = on_end;
    relay->out.on_field = on_field;
    relay->out.on_sent = on_sent;
    if (forwarding == FORWARD_MEMBER_LIST)
        relay->out.on_message = on_member_list;
    else
        relay->out.on_bytes = on_bytes;
    proxy->counts.requests++;
    return relay;
}

void relay_message(struct call *call, struct bytes message)
{
    bool first = call->state == NULL;
    if (call->stream.token.size > TOKEN_BYTES_MAX) {
        call_refuse(call, REFUSAL_TOKEN_INVALID);
        return;
    }
    struct relay *relay = first ? relay_new(call, message) : call->state;
    size_t size = message.size + FRAMING_HEADER_SIZE;
    relay->held += size;
    if (!call_hold_input(call, size, 0)) {
        call_log_limit(call, LIMIT_INPUT_SHARE);
        call_fault(call, FAULT_OVERLOADED);
        return;
    }
    /* A frozen etcd still answers reads and renewals after the switch. So each message waits until
     * the cluster has confirmed that it has not taken over. A stream's messages share those rounds.
     */
    bool confirm = relay->proxy->route.etcd != NULL;
    call->busy = call_method(call)->duplex && ((confirm && first) || relay->held >= UNSENT_HIGH);
    if (relay->confirming) {
        buffer_sized(&relay->later, message);
    } else if (confirm && !first) {
        buffer_sized(&relay->unconfirmed, message);
        relay->confirming = true;
        await_round(relay);
    } else if (!relay_add(relay, message)) {
        return;
    } else if (confirm) {
        await_round(relay);
    } else if (first) {
        relay_start(relay);
    } else {
        grpc_call_push(&relay->out, false);
    }
}

void relay_half_closed(struct call *call)
{
    struct relay *relay = call->state;
    if (relay == NULL) {
        call_finish(call);
        return;
    }
    relay->half_closed = true;
    if (!relay->confirming)
        grpc_call_push(&relay->out, true);
}

void relay_over(struct call *call)
{
    struct relay *relay = call->state;
    list_remove(&relay->waiting);
    list_remove(&relay->blocked);
    buffer_release(&relay->unconfirmed);
    buffer_release(&relay->later);
    grpc_call_release(&relay->out);
    relay->proxy->lent -= relay->loan;
    (void)call_hold_input(call, 0, relay->held);
}
