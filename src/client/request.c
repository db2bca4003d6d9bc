/*
 * A task's request: waits for a connection and a login, sends it, and decides whether to retry.
 *
 * A request is retried only if that cannot apply it twice: it never left this process, it was
 * rejected before it ran (such as for an expired token), it only reads, or its method is
 * idempotent. Otherwise the task is `in_doubt`, and its failure is reported as SYNOD_UNKNOWN.
 */
#include "client/task.h"

#include "net/rpc_methods.h"

#include <stdio.h>
#include <stdlib.h>

#define HARMLESS (SYNOD_CALL_READS | SYNOD_CALL_REPEATABLE) /* to send twice */
#define RETRY_MS 50
#define RETRY_MS_MAX 500 /* of a stream in a long outage */
/* A stream without a first response counts as resumed once it has stayed open this long. A proxy
 * holds a call for up to 5 s before it reports that it has no member. */
#define RESUMED_MS 5500
#define MOVING_RETRY_MS 20
#define MOVING_ANSWER_MS 250 /* left for the last try, or the timeout would put it in doubt */
#define LOGINS_MAX 2         /* for one request */

/* --- Transport callbacks --------------------------------------------------------------------- */

static void forget_received(struct synod_task *task)
{
    list_each (at, &task->received)
        reply_free(container_of(at, struct reply, link));
}

static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct synod_task *task = call->owner;
    (void)status; /* it stays in the call */
    task->state = REQUEST_ENDED;
    task_schedule(task);
}

/* Ends the attempt as if the transport had failed with this status. */
static void abort_call(struct synod_task *task, int code, const char *why)
{
    struct grpc_status *status = &task->call.status;
    grpc_call_cancel(&task->call);
    *status = (struct grpc_status){.sent = task->state != REQUEST_UNSENT && status->sent};
    grpc_status_set(status, code, why);
    on_end(&task->call, status);
}

void task_malformed(struct synod_task *task)
{
    forget_received(task);
    abort_call(task, GRPC_INTERNAL, "malformed response");
}

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct synod_task *task = call->owner;
    struct reply *reply = reply_decode(task->method->response, message);
    if ((task->method->flags & SYNOD_CALL_STREAMS) == 0)
        forget_received(task);
    call->bound |= task->method->resume == NULL; /* a stream would repeat its beginning */
    if (reply == NULL)
        abort_call(task, GRPC_INTERNAL, "malformed response, or out of memory");
    else
        list_push(&task->received, &reply->link);
    task_schedule(task);
}

void task_request_init(struct synod_task *task)
{
    list_init(&task->received);
    list_init(&task->stalled);
    grpc_call_init(&task->call);
    task->call.on_message = on_message;
    task->call.on_end = on_end;
    task->call.owner = task;
    task->epoch = task->cluster->connection.epoch;
}

void task_cancel(struct synod_task *task)
{
    grpc_call_cancel(&task->call);
    forget_received(task);
    task->state = REQUEST_NONE;
    task->slow_ms = 0;
}

/* Returns where the message is to be written; NULL: the task is over. */
static uint8_t *ask(struct synod_task *task, const struct task_method *method, size_t size)
{
    task_cancel(task);
    grpc_call_begin(&task->call);
    uint8_t *space = task->over || task->pool.failed ? NULL : grpc_call_message(&task->call, size);
    task->method = method;
    task->parked_method = NULL;
    if (space != NULL)
        task->state = REQUEST_UNSENT;
    else if (size > GRPC_MESSAGE_MAX)
        task_end(task, SYNOD_INVALID, 0, "the request exceeds 64 MiB");
    else
        task_end(task, SYNOD_NO_MEMORY, 0, "out of memory");
    return space;
}

void task_ask(struct synod_task *task, const struct task_method *method,
              const ProtobufCMessage *request)
{
    task->pool.failed |= request == NULL;
    uint8_t *space =
        ask(task, method, task->pool.failed ? 0 : protobuf_c_message_get_packed_size(request));
    if (space != NULL)
        protobuf_c_message_pack(request, space);
}

/* --- Logging in ------------------------------------------------------------------------------ */

static void handle_token(struct synod_task *task, struct reply *reply)
{
    const Etcdserverpb__AuthenticateResponse *response = reply->response;
    char **token = task->cluster->connection.token;
    *token = strdup(response->token);
    reply->pool.failed |= *token == NULL;
    task_conclude(task, reply);
}

/* Starts a login unless one is in progress. False: out of memory. */
static bool log_in(struct synod_cluster *cluster)
{
    static const struct task_method method = {
        "/etcdserverpb.Auth/Authenticate", &etcdserverpb__authenticate_response__descriptor,
        SYNOD_CALL_READS | METHOD_UNKNOWN_REFUSES, .handle = handle_token};
    Etcdserverpb__AuthenticateRequest request = ETCDSERVERPB__AUTHENTICATE_REQUEST__INIT;
    if (cluster->login != NULL)
        return true;
    request.name = cluster->client->user;
    request.password = cluster->client->password;
    free(*cluster->connection.token);
    *cluster->connection.token = NULL;
    cluster->login = client_send_to(task_once(cluster->client, &method, &request.base), cluster);
    if (cluster->login == NULL)
        return false;
    cluster->login->internal = true;
    task_orphan(cluster->login);
    return true;
}

/* If a login or cluster check has failed, the tasks that waited for it get its error as their
 * own. */
static void wake_waiting(const struct synod_task *internal, bool succeeded)
{
    struct synod *client = internal->client;
    const struct synod_reply *end = &internal->end;
    list_each (at, &client->blocked) {
        struct synod_task *task = container_of(at, struct synod_task, run);
        if (!succeeded && task->cluster == internal->cluster && task->state == REQUEST_UNSENT)
            abort_call(task, end->grpc_code != 0 ? end->grpc_code : GRPC_INTERNAL, end->message);
    }
    list_splice(&client->runnable, &client->blocked);
}

static void internal_ended(struct synod_task *task)
{
    struct synod_cluster *cluster = task->cluster;
    bool done = task->end.status == SYNOD_DONE;
    if (task == cluster->check) {
        cluster->check = NULL;
        wake_waiting(task, done);
        if (!done && task->epoch == cluster->connection.epoch)
            grpc_connection_fail(&cluster->connection,
                                 "not confirmed as the cluster that received the prefix");
    } else if (task == cluster->login) {
        cluster->logged_in = done || task->call.status.error == ERROR_AUTH_DISABLED;
        cluster->failover.confirmed |= done && task->epoch == cluster->connection.epoch;
        cluster->logins++;
        cluster->login = NULL;
        wake_waiting(task, cluster->logged_in);
    }
}

void task_retry(struct synod_task *task)
{
    task_cancel(task);
    task->client->retries++;
    task->state = REQUEST_UNSENT;
    if (task->method->resume != NULL)
        task->method->resume(task);
}

bool task_log_in_again(struct synod_task *task)
{
    struct synod_cluster *cluster = task->cluster;
    if (task->client->user == NULL || task->internal || task->expired++ >= LOGINS_MAX)
        return false;
    if (task->login == cluster->logins)
        cluster->logged_in = false;
    task_retry(task);
    return true;
}

/* --- Outages of streams ---------------------------------------------------------------------- */

/* A stream retries without end, so its user learns of an outage only from synod_outage_ms. */
static void stall(struct synod_task *task, const struct grpc_status *status)
{
    if (task->method->resume == NULL)
        return;
    task_set_message(task, status->message);
    if (list_empty(&task->stalled)) {
        task->stalled_ms = task_now(task);
        list_push(&task->client->stalled, &task->stalled);
    }
}

/* It grows during an outage, because a client may have thousands of watches. */
static uint64_t retry_pause_ms(const struct synod_task *task)
{
    uint64_t stalled_ms = list_empty(&task->stalled) ? 0 : task_now(task) - task->stalled_ms;
    return min_u64(RETRY_MS + stalled_ms / 16, RETRY_MS_MAX);
}

/* The observer of an election gets no response while there is no candidate. */
static void assume_resumed(struct synod_task *task)
{
    if (list_empty(&task->stalled) || task->state != REQUEST_SENT ||
        (task->method->flags & SYNOD_CALL_WAITS) == 0)
        return;
    task->alarm_ms = task->sent_ms + RESUMED_MS;
    if (task_now(task) >= task->alarm_ms)
        list_remove(&task->stalled);
}

/* --- Deciding whether to retry --------------------------------------------------------------- */

/* True if the request failed without a definite refusal, so that its outcome is open. */
static bool unanswered(const struct task_method *method, const struct grpc_status *status)
{
    if (status->code == GRPC_UNKNOWN)
        return (method->flags & METHOD_UNKNOWN_REFUSES) == 0 ||
               status->error == ERROR_INTERRUPTED || status->error == ERROR_STOPPED;
    return status->code == GRPC_UNAVAILABLE || status->code == GRPC_DEADLINE_EXCEEDED ||
           status->code == GRPC_CANCELED || status->code == GRPC_INTERNAL;
}

static bool streams(const struct synod_task *task)
{
    return (task->method->flags & SYNOD_CALL_STREAMS) != 0;
}

/* A partly read stream that cannot resume: a retry would repeat its beginning. */
static bool half_read(const struct synod_task *task)
{
    return streams(task) && task->answered && task->method->resume == NULL;
}

/* The number of addresses to try, as far as is known: one host name may have several. */
static size_t members(const struct synod_task *task)
{
    return grpc_connection_choices(&task->cluster->connection);
}

static bool impatient(const struct synod_task *task)
{
    return task->client->fail_fast && !task->patient && !task->in_doubt &&
           task->deadline_ms != GRPC_NEVER;
}

static void handle_unanswered(struct synod_task *task, const struct grpc_status *status)
{
    struct grpc_connection *connection = &task->cluster->connection;
    unsigned flags = task->method->flags;
    bool harmless = !status->sent || (flags & HARMLESS) != 0;
    /* A write that a proxy has not forwarded is not retried: a timeout would put it in doubt. */
    task->in_doubt |= status->sent && (flags & SYNOD_CALL_READS) == 0 &&
                      status->error != ERROR_UNHEALTHY && status->error != ERROR_PROXY_NO_MEMBER;
    /* A failed connection has already moved to the next endpoint. Otherwise force it to. */
    if (status->sent && task->epoch == connection->epoch && members(task) > 1)
        failover_leave(&task->cluster->failover, status->message);
    bool round = ++task->tries % members(task) == 0;
    if (!harmless || half_read(task) || task_now(task) >= task->deadline_ms ||
        (round && impatient(task))) {
        task_end(task, SYNOD_UNAVAILABLE, status->code, status->message);
        return;
    }
    stall(task, status);
    task->retry_ms = round ? task_now(task) + retry_pause_ms(task) : 0;
    task->expired = 0;
    task_retry(task);
}

/* A transient refusal: nothing was done, and the same member may soon succeed. Closing the
 * connection would put other tasks' writes in doubt. */
static bool is_transient(struct synod_task *task, const struct grpc_status *status)
{
    if (status->error == ERROR_SPACE_LIMIT)
        return false;
    return status->code == GRPC_RESOURCE_EXHAUSTED && !impatient(task) && !half_read(task) &&
           (task->patient || status->error == ERROR_OVERLOADED);
}

/* A move has paused these keys. Nothing was done, and every member would say the same. */
static void handle_moving(struct synod_task *task, const struct grpc_status *status)
{
    uint64_t retry_ms = task_now(task) + MOVING_RETRY_MS;
    uint64_t answer_ms = min_u64(MOVING_ANSWER_MS, task->client->timeout_ms / 4);
    if (retry_ms + answer_ms >= task->deadline_ms || half_read(task) ||
        (!task->client->follows && impatient(task))) {
        task_end(task, SYNOD_UNAVAILABLE, status->code, status->message);
        return;
    }
    task->retry_ms = retry_ms;
    task_retry(task);
}

/* A member refuses a write for want of a leader before it submits it. It may end a call that waits
 * at any time. */
static void handle_no_leader(struct synod_task *task, const struct grpc_status *status)
{
    task->in_doubt |= status->sent && (task->method->flags &
                                       (SYNOD_CALL_READS | SYNOD_CALL_WAITS)) == SYNOD_CALL_WAITS;
    if (task_now(task) >= task->deadline_ms) {
        task_end(task, SYNOD_UNAVAILABLE, status->code, status->message);
        return;
    }
    if (task->epoch == task->cluster->connection.epoch)
        failover_no_leader(&task->cluster->failover);
    stall(task, status);
    task->retry_ms = task_now(task) + retry_pause_ms(task);
    task_retry(task);
}

/* Nothing was done, and the server runs again. Closing the connection would put other tasks' writes
 * in doubt. */
static void handle_paused(struct synod_task *task, const struct grpc_status *status)
{
    if (task_now(task) + RETRY_MS >= task->deadline_ms || half_read(task)) {
        task_end(task, SYNOD_UNAVAILABLE, status->code, status->message);
        return;
    }
    task->retry_ms = task_now(task) + RETRY_MS;
    task_retry(task);
}

static void refuse(struct synod_task *task, const struct grpc_status *status)
{
    bool compacted = status->error == ERROR_COMPACTED;
    if (task->method->refused == NULL || !task->method->refused(task, status))
        task_end(task, compacted ? SYNOD_COMPACTED : SYNOD_REFUSED, status->code, status->message);
}

void task_refuse(struct synod_task *task, enum server_error error, const char *why)
{
    struct grpc_status status = {.code = GRPC_FAILED_PRECONDITION, .error = error};
    snprintf(status.message, sizeof status.message, "%s", why);
    refuse(task, &status);
}

/* A member that has diverged, or whose disk is full, refuses a request before it submits it, so
 * another may be asked. */
static void handle_corrupt(struct synod_task *task, const struct grpc_status *status)
{
    struct grpc_connection *connection = &task->cluster->connection;
    if (++task->corrupt >= members(task) || half_read(task) ||
        task_now(task) >= task->deadline_ms) {
        refuse(task, status);
        return;
    }
    if (task->epoch == connection->epoch)
        failover_leave(&task->cluster->failover, status->message);
    task->retry_ms = 0;
    task->expired = 0;
    task_retry(task);
}

static void handle_error(struct synod_task *task, const struct grpc_status *status)
{
    const struct task_method *method = task->method;
    if (grpc_status_needs_login(status) && !half_read(task) && task_log_in_again(task))
        return;
    bool oversized = status->oversized || status->error == ERROR_RESPONSE_TOO_LARGE;
    if (oversized || status->error == ERROR_RESPONSE_WOULD_BE_TOO_LARGE) {
        task->in_doubt |= oversized && (method->flags & SYNOD_CALL_READS) == 0;
        task_end(task, SYNOD_REFUSED, GRPC_RESOURCE_EXHAUSTED, status->message);
    } else if (status->error == ERROR_PREFIX_MOVING ||
               (status->error == ERROR_MOVED_DURING_CALL && (method->flags & HARMLESS) != 0)) {
        handle_moving(task, status);
    } else if (status->error == ERROR_PAUSED) {
        handle_paused(task, status);
    } else if (status->error == ERROR_NO_LEADER && task->call.needs_leader) {
        handle_no_leader(task, status);
    } else if (is_transient(task, status) && task_now(task) + RETRY_MS < task->deadline_ms) {
        task->retry_ms = task_now(task) + RETRY_MS;
        task_retry(task);
    } else if (status->error == ERROR_CORRUPT ||
               (status->error == ERROR_NO_SPACE && task->client->leaves_full)) {
        handle_corrupt(task, status);
    } else if (unanswered(method, status)) {
        handle_unanswered(task, status);
    } else if (status->error != ERROR_PREFIX_MOVED || half_read(task) || !route_follow(task)) {
        refuse(task, status);
    }
}

static void handle_first(struct synod_task *task)
{
    struct reply *reply = container_of(task->received.next, struct reply, link);
    struct list unclaimed;
    list_init(&unclaimed);
    list_move(&unclaimed, &reply->link);
    list_remove(&task->stalled);
    task->answered = true;
    task->corrupt = 0;
    (task->method->handle != NULL ? task->method->handle : task_conclude)(task, reply);
    if (!list_empty(&unclaimed))
        reply_free(reply);
}

static void receive(struct synod_task *task)
{
    while (!list_empty(&task->received) && streams(task))
        handle_first(task);
    if (task->state == REQUEST_SENT && task->method->resume != NULL &&
        task->unread > TASK_UNREAD_MAX)
        task_retry(task);
    if (task->state != REQUEST_ENDED)
        return;
    if (task->call.status.code != GRPC_OK) {
        handle_error(task, &task->call.status);
    } else if (!list_empty(&task->received)) {
        task->state = REQUEST_NONE;
        task->expired = 0;
        task->in_doubt |= (task->method->flags & SYNOD_CALL_READS) == 0; /* until the reply */
        handle_first(task);
    } else if (streams(task) && task->method->resume == NULL) {
        task_end(task, SYNOD_DONE, 0, "there are no more replies");
    } else {
        abort_call(task, GRPC_INTERNAL, "the call ended without a response");
    }
}

void task_receive(struct synod_task *task)
{
    receive(task);
    if (task->over && task->internal)
        internal_ended(task);
}

/* --- Sending --------------------------------------------------------------------------------- */

/* Is it a write that a member without a leader would only put in doubt, or a wait that it would
 * never end? Unlisted methods may need no quorum. */
static bool needs_quorum(const struct synod_task *task)
{
    const struct task_method *method = task->method;
    if (members(task) == 1 || method->path == NULL || streams(task) ||
        task->cluster->failover.diverged)
        return false;
    struct bytes path = bytes_text(method->path);
    if ((method->flags & SYNOD_CALL_WAITS) != 0 && (method->flags & HARMLESS) != 0 &&
        bytes_begin(path, bytes_text("/synod.v1.")))
        return true;
    const struct rpc_traits *traits =
        (method->flags & SYNOD_CALL_READS) == 0 ? rpc_traits_of(method->path) : NULL;
    return traits != NULL && traits->kind == RPC_WRITE;
}

/* Starts, or continues, to count how long the request waits for its member. */
static void expect_progress(struct synod_task *task)
{
    uint64_t stall_ms = members(task) > 1 ? task->cluster->failover.stall_ms : 0;
    if (stall_ms == 0 || task->slow_ms > task_now(task))
        return;
    if (task->slow_ms != 0)
        failover_check(&task->cluster->failover);
    task->slow_ms = task_now(task) + stall_ms;
}

static void send_now(struct synod_task *task)
{
    struct synod *client = task->client;
    struct grpc_connection *connection = &task->cluster->connection;
    const struct task_method *method = task->method;
    bool others = members(task) > 1;
    uint64_t limit = others ? task->attempt_ms : 0;
    if ((method->flags & SYNOD_CALL_WAITS) != 0)
        task->deadline_ms = GRPC_NEVER;
    else if (!streams(task) && (limit == 0 || limit > client->timeout_ms))
        limit = client->timeout_ms;
    task->sent_ms = task_now(task);
    task->epoch = connection->epoch;
    task->login = task->cluster->logins;
    task->slow_ms = 0;
    task->call.bound = (method->flags & HARMLESS) == 0;
    task->call.needs_leader = method->resume != NULL || needs_quorum(task);
    route_announce(task);
    if (method->path == NULL) {
        task_succeed(task);
    } else if (grpc_call_start(&task->call, connection, method->path, limit,
                               (method->flags & METHOD_STAYS_OPEN) != 0)) {
        task->state = REQUEST_SENT;
        if ((method->flags & SYNOD_CALL_WAITS) == 0 && method->resume == NULL)
            expect_progress(task);
    } else {
        abort_call(task, GRPC_UNAVAILABLE, connection->error);
    }
}

/* No member can be reached: all have refused since the task began, or its deadline has passed. */
static bool no_member_left(const struct synod_task *task)
{
    const struct grpc_connection *connection = &task->cluster->connection;
    size_t count = members(task);
    return connection->state != GRPC_READY && (task_now(task) >= task->deadline_ms ||
                                               (impatient(task) && connection->refusals >= count &&
                                                connection->epoch - task->epoch >= count));
}

/* Sends the request, or waits for what it needs: a connection, its check, a login, its leases,
 * a quorum. */
static void send_when_ready(struct synod_task *task, bool admitted)
{
    struct synod *client = task->client;
    struct synod_cluster *cluster = task->cluster;
    bool connected = cluster->connection.state == GRPC_READY;
    bool checked = cluster->checked || task == cluster->check;
    bool known = client->user == NULL || cluster->logged_in || task->internal;
    if (connected && checked && known && admitted &&
        (!needs_quorum(task) || failover_admits(&cluster->failover))) {
        send_now(task);
        return;
    }
    if (list_empty(&task->run))
        list_push(&client->blocked, &task->run);
    route_refresh(task);
    if (connected && !(checked ? known || log_in(cluster) : route_check(cluster)))
        abort_call(task, GRPC_INTERNAL, "out of memory");
}

void task_send(struct synod_task *task)
{
    bool admitted = task->state == REQUEST_UNSENT && route_choose(task);
    struct grpc_connection *connection = &task->cluster->connection;
    if (task->state != REQUEST_UNSENT && task->state != REQUEST_SENT)
        return;
    if (connection->state == GRPC_CLOSED)
        grpc_connection_open(connection, &task->client->grpc);
    if (no_member_left(task)) {
        if (connection->failures == 0)
            grpc_connection_fail(connection, "the server is not responding");
        task->deadline_ms = task_now(task);
        abort_call(task, GRPC_UNAVAILABLE, connection->error);
    } else if (task_now(task) >= task->deadline_ms) {
        if (task->state == REQUEST_UNSENT && unanswered(task->method, &task->call.status) &&
            task->call.status.message[0] != '\0' && !grpc_status_needs_login(&task->call.status))
            on_end(&task->call, NULL); /* the last failure says more than a timeout */
        else if (task->state == REQUEST_UNSENT && task->cluster->failover.leaderless)
            abort_call(task, GRPC_UNAVAILABLE, "etcdserver: no leader");
        else if (task->state == REQUEST_UNSENT && needs_quorum(task) &&
                 task->epoch != connection->epoch)
            abort_call(task, GRPC_UNAVAILABLE, connection->error);
        else
            abort_call(task, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
    }
    if (task->state == REQUEST_SENT && task->slow_ms != 0 && !half_read(task))
        expect_progress(task);
    if (task->state == REQUEST_UNSENT && task->method->resume != NULL &&
        task->unread > TASK_UNREAD_MAX / 2)
        list_remove(&task->stalled); /* it waits for its user */
    else if (task->state == REQUEST_UNSENT && task_now(task) >= task->retry_ms)
        send_when_ready(task, admitted);
    assume_resumed(task);
}

/* --- Raw calls ------------------------------------------------------------------------------- */

struct raw_call {
    struct synod_task task;
    struct task_method method;
};

static void handle_piece(struct synod_task *task, struct reply *reply)
{
    if (task->deadline_ms != GRPC_NEVER)
        task->deadline_ms = grpc_deadline(task_now(task), task->client->timeout_ms);
    reply->pool.failed |= task->unread > GRPC_MESSAGE_MAX;
    task_reply(task, reply);
}

struct synod_task *synod_call(struct synod *client, const char *path, struct synod_bytes request,
                              unsigned flags)
{
    if (path == NULL || path[0] != '/' || flags >= METHOD_STAYS_OPEN)
        return task_invalid(
            client, "a call takes a path like /package.Service/Method, and SYNOD_CALL_ flags");
    struct raw_call *raw = task_new(client, sizeof *raw);
    if (raw == NULL)
        return NULL;
    raw->method.path = (const char *)pool_join(&raw->task.pool, synod_text(path), "").data;
    raw->method.flags = flags | METHOD_UNKNOWN_REFUSES;
    raw->method.handle = (flags & SYNOD_CALL_STREAMS) != 0 ? handle_piece : NULL;
    uint8_t *space = ask(&raw->task, &raw->method, request.size);
    if (space != NULL)
        memcpy(space, to_wire(request).data, request.size);
    return task_start(&raw->task);
}

struct synod_task *synod_connect(struct synod *client)
{
    static const struct task_method nothing = {.flags = SYNOD_CALL_READS};
    Etcdserverpb__StatusRequest empty = ETCDSERVERPB__STATUS_REQUEST__INIT;
    return task_once(client, &nothing, &empty.base);
}
