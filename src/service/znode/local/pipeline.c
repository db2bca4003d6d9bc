/* The line: a connection's requests take effect and are answered in the order in which they came,
 * though many of its writes are under way at once.
 *
 * The machine hands over each result before it applies the next command. So a read behind a write
 * is made in that write's callback: it sees the write, and none behind it. That fails only for a
 * read that has to wait for something else: for a read round, or for its client to take answers.
 * Such a request holds back the writes behind it.
 *
 * Invariant: no request in front of a write that is under way waits for anything but its turn. */
#include "service/znode/local/connection.h"

#define LINE_LENGTH_MAX 1000u
#define LINE_BYTES_MAX ((size_t)4 * 1024 * 1024)
#define WARN_PAUSE_NS (10 * SECOND)

enum turn_state {
    TURN_READY,    /* can be answered when it is the first */
    TURN_IN_ROUND, /* a read that waits for a read round */
    TURN_HELD,     /* a write that is not submitted yet */
    TURN_IN_LOG,
};

struct turn {
    struct list link;
    struct znode_connection *connection;
    struct request request;
    enum turn_state state;
    struct znode_request asked; /* without its operations */
    uint32_t ids;
    enum znode_error error; /* of a write that is READY */
    size_t bytes;           /* for which it counts */
    struct buffer copy;     /* the reads and their paths; or the command, while it is held */
};

static void advance(struct znode_connection *c);

static struct turn *turn_at(struct list *link)
{
    return container_of(link, struct turn, link);
}

static struct turn *turn_new(struct znode_connection *c, const struct znode_request *asked,
                             request_done_fn done)
{
    struct turn *turn = mem_alloc(replica_mem(c->replica), sizeof *turn);
    turn->connection = c;
    turn->asked = *asked;
    turn->asked.ops = NULL;
    turn->bytes = 0;
    request_init(&turn->request, done);
    buffer_init(&turn->copy, replica_mem(c->replica), COMMAND_BYTES_MAX);
    list_push(&c->line, &turn->link);
    c->length++;
    if (c->held == &c->line)
        c->held = &turn->link;
    return turn;
}

static void count_bytes(struct turn *turn, size_t bytes)
{
    turn->connection->bytes += bytes - turn->bytes;
    turn->bytes = bytes;
}

/* Before its answer, in which the front asks whether there is room again. */
static void turn_leave(struct turn *turn)
{
    struct znode_connection *c = turn->connection;
    ensure(c->line.next == &turn->link);
    if (c->held == &turn->link)
        c->held = turn->link.next;
    list_remove(&turn->link);
    c->length--;
    count_bytes(turn, 0);
}

static void turn_free(struct turn *turn)
{
    replica_cancel(&turn->request);
    buffer_release(&turn->copy);
    mem_free(replica_mem(turn->connection->replica), turn, sizeof *turn);
}

void znode_line_release(struct znode_connection *c)
{
    list_each (at, &c->line)
        turn_free(turn_at(at));
}

/* --- Writes ---------------------------------------------------------------------------------- */

static void answer_write(struct turn *turn, const struct znode_result *written)
{
    struct znode_answer answer = {.kind = turn->asked.kind,
                                  .tag = turn->asked.tag,
                                  .count = turn->asked.count,
                                  .error = written != NULL ? ZNODE_OK : turn->error,
                                  .written = written};
    znode_answer(turn->connection, &answer);
    if (answer.kind == ZNODE_REQUEST_CLOSE)
        znode_close(turn->connection, ZNODE_CLOSED_ENDED);
}

/* What a write that has surely not taken effect is answered with; OK: there is no such answer. */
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
    struct turn *turn = container_of(request, struct turn, request);
    struct znode_connection *c = turn->connection;
    if (c->client == NULL)
        return;
    c->writes--;
    if (status == STATUS_OK && result->refusal == REFUSAL_NONE) {
        struct replica *r = c->replica;
        if (ZNODE_RESULT(result)->over_quota &&
            time_for(&c->znodes->warn_ns, replica_now(r), WARN_PAUSE_NS))
            replica_log(r, LOG_WARN, "znodes exceed a soft quota: see " ZNODE_QUOTA_PATH);
        turn_leave(turn);
        answer_write(turn, ZNODE_RESULT(result));
        turn_free(turn);
    } else {
        turn->state = TURN_READY;
        turn->error = error_of(status, result);
        if (turn->error == ZNODE_OK)
            znode_close_for(c, status, result);
    }
    advance(c);
}

/* With none under way, what stands in front of it waits for the client to take its answers. */
static bool may_submit(const struct turn *turn)
{
    const struct znode_connection *c = turn->connection;
    return c->held == &turn->link && (c->writes > 0 || c->line.next == &turn->link);
}

static void submit(struct turn *turn, const struct command *command)
{
    struct znode_connection *c = turn->connection;
    turn->state = TURN_IN_LOG;
    c->held = turn->link.next;
    c->writes++;
    replica_submit(c->replica, &turn->request, command);
}

static void submit_held(struct turn *turn)
{
    struct arena *arena = &turn->connection->znodes->scratch;
    struct bytes encoded = bytes_from(buffer_bytes(&turn->copy), sizeof(uint32_t));
    struct command command;
    enum status status = command_decode(encoded, arena, &command);
    ensure(status == STATUS_OK);
    submit(turn, &command);
    arena_reset(arena);
}

static void ask_write(struct znode_connection *c, const struct znode_request *asked)
{
    bool closes = asked->kind == ZNODE_REQUEST_CLOSE;
    const struct znode_client *client = c->client;
    const struct command command = {
        .kind = closes ? COMMAND_ZNODE_CLOSE : COMMAND_ZNODE_WRITE,
        .who = client->who,
        .payload = ZNODE_PAYLOAD(.session = client->session, .ids = client->ids,
                                 .hard_quotas = client->hard_quotas, .ops = asked->ops,
                                 .ops_count = asked->count)};
    struct turn *turn = turn_new(c, asked, on_written);
    if (c->read_only) {
        turn->state = TURN_READY;
        turn->error = closes ? ZNODE_OK : ZNODE_NOT_READ_ONLY;
    } else if (may_submit(turn)) {
        count_bytes(turn, command_cost(&command));
        submit(turn, &command);
    } else {
        turn->state = TURN_HELD;
        command_encode(&turn->copy, &command);
        count_bytes(turn, turn->copy.size);
    }
}

/* --- Reads ----------------------------------------------------------------------------------- */

static void on_round(struct request *request, enum status status, const struct result *result)
{
    struct turn *turn = container_of(request, struct turn, request);
    struct znode_connection *c = turn->connection;
    if (status != STATUS_OK) {
        znode_close_for(c, status, result);
    } else if (!replica_read_holds(c->replica, request)) {
        replica_read(c->replica, request);
    } else {
        turn->state = TURN_READY;
        advance(c);
    }
}

static void copy_reads(struct turn *turn, const struct znode_request *asked)
{
    size_t size = asked->count * sizeof *asked->reads;
    for (uint32_t i = 0; i < asked->count; i++)
        size += asked->reads[i].path.size;
    void *room = buffer_extend(&turn->copy, size + 1);
    ensure(room != NULL);
    struct znode_read *reads = room;
    struct writer paths = writer_of(reads + asked->count, size - asked->count * sizeof *reads);
    for (uint32_t i = 0; i < asked->count; i++) {
        reads[i] = asked->reads[i];
        reads[i].path = write_copy(&paths, asked->reads[i].path);
    }
    turn->asked.reads = reads;
    count_bytes(turn, size);
}

static void ask_read(struct znode_connection *c, const struct znode_request *asked)
{
    bool round = asked->count > 0 && !c->read_only && znode_needs_round(c, &asked->reads[0]);
    if (!round && c->length == 0) {
        znode_read(c, asked, c->client->ids.count);
        return;
    }
    struct turn *turn = turn_new(c, asked, on_round);
    turn->ids = c->client->ids.count;
    turn->state = round ? TURN_IN_ROUND : TURN_READY;
    copy_reads(turn, asked);
    if (round)
        replica_read(c->replica, &turn->request);
}

/* --- The line -------------------------------------------------------------------------------- */

static bool answer_first(struct znode_connection *c)
{
    struct turn *turn = turn_at(c->line.next);
    if (turn->state != TURN_READY || (c->client->congested && c->writes == 0))
        return false;
    turn_leave(turn);
    if (turn->asked.kind == ZNODE_REQUEST_READ)
        znode_read(c, &turn->asked, turn->ids);
    else
        answer_write(turn, NULL);
    turn_free(turn);
    return true;
}

static bool pass_held(struct znode_connection *c)
{
    if (c->held == &c->line)
        return false;
    struct turn *turn = turn_at(c->held);
    if (turn->state == TURN_READY)
        c->held = turn->link.next;
    else if (turn->state == TURN_HELD && may_submit(turn))
        submit_held(turn);
    else
        return false;
    return true;
}

static void advance(struct znode_connection *c)
{
    if (c->advancing) /* a write was refused while it was being submitted */
        return;
    c->advancing = true;
    while (c->client != NULL && c->length > 0 && (answer_first(c) || pass_held(c)))
        continue;
    c->advancing = false;
}

void znode_ask(struct znode_client *client, const struct znode_request *request)
{
    struct znode_connection *c = client->connection;
    ensure(c != NULL && (c->seat != 0 || c->read_only) && !c->advancing);
    znode_heard(client);
    if (replica_serving(c->replica) == STATUS_CORRUPT)
        znode_close(c, ZNODE_CLOSED_MEMBER);
    else if (request->kind == ZNODE_REQUEST_READ)
        ask_read(c, request);
    else if (request->kind == ZNODE_REQUEST_PING)
        znode_ping(c, request->tag);
    else
        ask_write(c, request);
    advance(c);
}

/* A write for which the member has no room would cost its client the connection. */
bool znode_has_room(const struct znode_client *client)
{
    const struct znode_connection *c = client->connection;
    return c != NULL && c->length + c->pings < LINE_LENGTH_MAX && c->bytes < LINE_BYTES_MAX &&
           (c->writes == 0 || !replica_crowded(c->replica));
}

void znode_resume(struct znode_client *client)
{
    if (client->connection != NULL)
        advance(client->connection);
}
