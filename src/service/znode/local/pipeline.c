/* The pipeline of a connection. Requests take effect and are answered in the order of their
 * arrival, although many writes may be in flight.
 *
 * The machine delivers each result before it applies the next command. A read that follows a write
 * therefore runs in that write's callback, where it sees that write and no later one. This is
 * impossible for a read that must wait for a read round (a batched ReadIndex), or for a congested
 * client. Such a read holds back the writes after it.
 *
 * Invariant: a request that precedes a write in flight waits only for the requests before it. */
#include "service/znode/local/connection.h"

#define PIPELINE_LENGTH_MAX 1000u
#define PIPELINE_BYTES_MAX ((size_t)4 * 1024 * 1024)
#define WARN_PAUSE_NS (10 * SECOND)

enum pending_state {
    PENDING_READY,    /* can be answered once it is first */
    PENDING_IN_ROUND, /* a read that waits for a read round */
    PENDING_HELD,     /* a write that is not submitted yet */
    PENDING_IN_LOG,
};

struct pending {
    struct list link;
    struct znode_connection *connection;
    struct request request;
    enum pending_state state;
    struct znode_request call; /* without its operations */
    uint32_t ids;
    enum znode_error error; /* of a write that is READY */
    size_t bytes;           /* its share of the connection's `bytes` */
    struct buffer copy;     /* the reads and their paths; or the command, while it is held */
};

static void advance(struct znode_connection *c);

static struct pending *pending_at(struct list *link)
{
    return container_of(link, struct pending, link);
}

static struct pending *pending_new(struct znode_connection *c, const struct znode_request *call,
                                   request_done_fn done)
{
    struct pending *pending = mem_alloc(replica_mem(c->replica), sizeof *pending);
    pending->connection = c;
    pending->call = *call;
    pending->call.ops = NULL;
    pending->bytes = 0;
    request_init(&pending->request, done);
    buffer_init(&pending->copy, replica_mem(c->replica), COMMAND_BYTES_MAX);
    list_push(&c->pipeline, &pending->link);
    c->length++;
    if (c->barrier == &c->pipeline)
        c->barrier = &pending->link;
    return pending;
}

static void count_bytes(struct pending *pending, size_t bytes)
{
    pending->connection->bytes += bytes - pending->bytes;
    pending->bytes = bytes;
}

/* Call it before answering, because the front end checks the capacity in its callback. */
static void pending_leave(struct pending *pending)
{
    struct znode_connection *c = pending->connection;
    ensure(c->pipeline.next == &pending->link);
    if (c->barrier == &pending->link)
        c->barrier = pending->link.next;
    list_remove(&pending->link);
    c->length--;
    count_bytes(pending, 0);
}

static void pending_free(struct pending *pending)
{
    replica_cancel(&pending->request);
    buffer_release(&pending->copy);
    mem_free(replica_mem(pending->connection->replica), pending, sizeof *pending);
}

void znode_pipeline_cancel(struct znode_connection *c)
{
    list_each (at, &c->pipeline)
        replica_cancel(&pending_at(at)->request);
}

void znode_pipeline_release(struct znode_connection *c)
{
    list_each (at, &c->pipeline)
        pending_free(pending_at(at));
}

/* --- Writes ---------------------------------------------------------------------------------- */

static void answer_write(struct pending *pending, const struct znode_result *written)
{
    struct znode_answer answer = {.kind = pending->call.kind,
                                  .tag = pending->call.tag,
                                  .count = pending->call.count,
                                  .error = written != NULL ? ZNODE_OK : pending->error,
                                  .written = written};
    znode_answer(pending->connection, &answer);
    if (answer.kind == ZNODE_REQUEST_CLOSE)
        znode_close(pending->connection, ZNODE_CLOSED_ENDED);
}

/* The error for a write that has certainly not taken effect. ZNODE_OK: no error applies, so the
 * connection must be closed. */
static enum znode_error error_of(enum status status, const struct result *result)
{
    enum refusal refusal = status == STATUS_OK ? result->refusal : REFUSAL_NONE;
    if (status == STATUS_NO_SPACE || refusal == REFUSAL_NO_SPACE)
        return ZNODE_QUOTA_EXCEEDED;
    bool denied = refusal == REFUSAL_DENIED || refusal == REFUSAL_USER_EMPTY ||
                  refusal == REFUSAL_USER_CHANGED;
    return denied ? ZNODE_NO_AUTH : ZNODE_OK;
}

static void on_written(struct request *request, enum status status, const struct result *result)
{
    struct pending *pending = container_of(request, struct pending, request);
    struct znode_connection *c = pending->connection;
    if (c->client == NULL)
        return;
    ensure(pending->state == PENDING_IN_LOG && c->writes > 0);
    c->writes--;
    if (status == STATUS_OK && result->refusal == REFUSAL_NONE) {
        struct replica *r = c->replica;
        if (ZNODE_RESULT(result)->over_quota &&
            time_for(&c->znodes->warn_ns, replica_now(r), WARN_PAUSE_NS))
            replica_log(r, LOG_WARN, "znodes exceed a soft quota: see " ZNODE_QUOTA_PATH);
        pending_leave(pending);
        answer_write(pending, ZNODE_RESULT(result));
        pending_free(pending);
    } else {
        pending->state = PENDING_READY;
        pending->error = error_of(status, result);
        if (pending->error == ZNODE_OK)
            znode_close_for(c, status, result);
    }
    advance(c);
}

/* If no write is in flight, any earlier request is waiting for a congested client and holds this
 * write back. */
static bool may_submit(const struct pending *pending)
{
    const struct znode_connection *c = pending->connection;
    return c->barrier == &pending->link && (c->writes > 0 || c->pipeline.next == &pending->link);
}

static void submit(struct pending *pending, const struct command *command)
{
    struct znode_connection *c = pending->connection;
    pending->state = PENDING_IN_LOG;
    c->barrier = pending->link.next;
    c->writes++;
    pending->request.sender = c->client->sender;
    replica_submit(c->replica, &pending->request, command);
}

static void submit_held(struct pending *pending)
{
    struct arena *arena = &pending->connection->znodes->scratch;
    struct bytes encoded = bytes_from(buffer_bytes(&pending->copy), sizeof(uint32_t));
    struct command command;
    enum status status = command_decode(encoded, arena, &command);
    ensure(status == STATUS_OK);
    submit(pending, &command);
    arena_reset(arena);
}

static void enqueue_write(struct znode_connection *c, const struct znode_request *call)
{
    bool closes = call->kind == ZNODE_REQUEST_CLOSE;
    const struct znode_client *client = c->client;
    const struct command command = {
        .kind = closes ? COMMAND_ZNODE_CLOSE : COMMAND_ZNODE_WRITE,
        .who = client->who,
        .payload = ZNODE_PAYLOAD(.session = client->session, .ids = client->ids,
                                 .hard_quotas = client->hard_quotas, .ops = call->ops,
                                 .ops_count = call->count)};
    struct pending *pending = pending_new(c, call, on_written);
    if (c->read_only) {
        pending->state = PENDING_READY;
        pending->error = closes ? ZNODE_OK : ZNODE_NOT_READ_ONLY;
    } else if (may_submit(pending)) {
        count_bytes(pending, command_cost(&command));
        submit(pending, &command);
    } else {
        pending->state = PENDING_HELD;
        command_encode(&pending->copy, &command);
        count_bytes(pending, pending->copy.size);
    }
}

/* --- Reads ----------------------------------------------------------------------------------- */

static void on_round(struct request *request, enum status status, const struct result *result)
{
    struct pending *pending = container_of(request, struct pending, request);
    struct znode_connection *c = pending->connection;
    if (status != STATUS_OK) {
        znode_close_for(c, status, result);
    } else if (!replica_read_holds(c->replica, request)) {
        replica_read(c->replica, request);
    } else {
        pending->state = PENDING_READY;
        advance(c);
    }
}

static void copy_reads(struct pending *pending, const struct znode_request *call)
{
    size_t size = call->count * sizeof *call->reads;
    for (uint32_t i = 0; i < call->count; i++)
        size += call->reads[i].path.size;
    void *buffer = buffer_extend(&pending->copy, size + 1);
    ensure(buffer != NULL);
    struct znode_read *reads = buffer;
    struct writer paths = writer_of(reads + call->count, size - call->count * sizeof *reads);
    for (uint32_t i = 0; i < call->count; i++) {
        reads[i] = call->reads[i];
        reads[i].path = write_copy(&paths, call->reads[i].path);
    }
    pending->call.reads = reads;
    count_bytes(pending, size);
}

static bool may_read(const struct znode_connection *c, const struct znode_request *call)
{
    const struct znode_callbacks *callbacks = c->client->callbacks;
    return call->count == 0 || callbacks->may_read == NULL || callbacks->may_read(c->client, call);
}

static void enqueue_read(struct znode_connection *c, const struct znode_request *call)
{
    bool round = call->count > 0 && !c->read_only && znode_needs_round(c, &call->reads[0]);
    if (!round && c->length == 0 && may_read(c, call)) {
        znode_read(c, call, c->client->ids.count);
        return;
    }
    struct pending *pending = pending_new(c, call, on_round);
    pending->ids = c->client->ids.count;
    pending->state = round ? PENDING_IN_ROUND : PENDING_READY;
    copy_reads(pending, call);
    if (round)
        replica_read(c->replica, &pending->request);
}

/* --- Order ------------------------------------------------------------------------------------ */

static bool answer_first(struct znode_connection *c)
{
    struct pending *pending = pending_at(c->pipeline.next);
    if (pending->state != PENDING_READY || (c->client->congested && c->writes == 0))
        return false;
    if (pending->call.kind == ZNODE_REQUEST_READ && c->writes == 0 && !may_read(c, &pending->call))
        return false;
    pending_leave(pending);
    if (pending->call.kind == ZNODE_REQUEST_READ)
        znode_read(c, &pending->call, pending->ids);
    else
        answer_write(pending, NULL);
    pending_free(pending);
    return true;
}

static bool advance_barrier(struct znode_connection *c)
{
    if (c->barrier == &c->pipeline)
        return false;
    struct pending *pending = pending_at(c->barrier);
    if (pending->state == PENDING_READY)
        c->barrier = pending->link.next;
    else if (pending->state == PENDING_HELD && may_submit(pending))
        submit_held(pending);
    else
        return false;
    return true;
}

static void advance(struct znode_connection *c)
{
    if (c->advancing) /* a write was refused while it was being submitted */
        return;
    c->advancing = true;
    while (c->client != NULL && c->length > 0 && (answer_first(c) || advance_barrier(c)))
        continue;
    c->advancing = false;
}

void znode_submit(struct znode_client *client, const struct znode_request *request)
{
    struct znode_connection *c = client->connection;
    ensure(c != NULL && (c->epoch != 0 || c->read_only) && !c->advancing);
    znode_keep_alive(client);
    if (replica_serving(c->replica) == STATUS_CORRUPT)
        znode_close(c, ZNODE_CLOSED_MEMBER);
    else if (request->kind == ZNODE_REQUEST_READ)
        enqueue_read(c, request);
    else if (request->kind == ZNODE_REQUEST_PING)
        znode_ping(c, request->tag);
    else
        enqueue_write(c, request);
    advance(c);
}

/* A write that the replica rejects as BUSY would close the connection, so a backlogged replica gets
 * only one write at a time. */
bool znode_has_capacity(const struct znode_client *client)
{
    const struct znode_connection *c = client->connection;
    return c != NULL && c->length + c->pings < PIPELINE_LENGTH_MAX &&
           c->bytes < PIPELINE_BYTES_MAX && (c->writes == 0 || !replica_backlogged(c->replica));
}

void znode_resume(struct znode_client *client)
{
    if (client->connection != NULL)
        advance(client->connection);
}
