/* The lifecycle of a ZooKeeper client's connection. It attaches to its session with a CONNECT
 * command, which gives it a connection epoch: a number that fences the session's earlier
 * connections. When this member has applied the CONNECT, it has applied everything that the client
 * has seen on any member. The writes of the previous connection are then applied already, or will
 * be refused.
 *
 * Any traffic from the client leads to a TOUCH: promptly for a ping, and otherwise periodically. A
 * ping is answered when its TOUCH is applied. If that takes more than a third of the session
 * timeout, the connection is closed, because a partitioned member must not let a client assume that
 * its session is alive. Any unknown outcome also closes the connection. The session survives, and
 * the client reconnects. */
#include "service/znode/local/connection.h"

#define PING_PAUSE_NS (10 * MILLISECOND)
#define TOUCH_PAUSE_NS_MAX SECOND
#define CUT_OFF_NS_MIN (2 * SECOND)
#define WORK_MAX 1000u /* per tick: touches, or watches of closed connections */
/* The ids of read-only sessions, which only the member that created them knows. */
#define READ_ONLY_IDS (UINT64_C(0xff) << 56)

static uint64_t timeout_ns(const struct znode_connection *c)
{
    return c->client->session.timeout_ms * MILLISECOND;
}

void znode_answer(struct znode_connection *c, struct znode_answer *answer)
{
    answer->zxid = znode_zxid(replica_machine(c->replica));
    if (c->client != NULL)
        c->client->callbacks->on_answer(c->client, answer);
}

/* --- Closing --------------------------------------------------------------------------------- */

void znode_disconnect(struct znode_client *client)
{
    struct znode_connection *c = client->connection;
    if (c == NULL)
        return;
    struct znodes *z = c->znodes;
    client->connection = NULL;
    c->client = NULL;
    znode_pipeline_cancel(c);
    if (c->epoch != 0)
        id_tree_remove(&z->by_session, &c->session);
    heap_remove(&z->due, &c->due);
    list_move(&z->closed, &c->link);
}

void znode_close(struct znode_connection *c, enum znode_closed why)
{
    struct znode_client *client = c->client;
    if (client == NULL)
        return;
    c->active &= why != ZNODE_CLOSED_ENDED && why != ZNODE_CLOSED_MOVED;
    znode_disconnect(client);
    client->callbacks->on_closed(client, why);
}

/* A connection that has an epoch is closed by the event for its session's end or move, before any
 * refusal arrives. */
void znode_close_for(struct znode_connection *c, enum status status, const struct result *result)
{
    enum refusal refusal = status == STATUS_OK && c->epoch == 0 ? result->refusal : REFUSAL_NONE;
    if (refusal == REFUSAL_NO_SESSION)
        znode_close(c, ZNODE_CLOSED_UNKNOWN);
    else
        znode_close(c, refusal == REFUSAL_ZXID_AHEAD ? ZNODE_CLOSED_AHEAD : ZNODE_CLOSED_MEMBER);
}

static void on_event(void *state, void *event)
{
    struct znodes *z = state;
    const struct znode_notice *notice = event;
    if (notice->change != NULL) {
        znodes_on_change(z, notice->change);
        return;
    }
    struct id_node *node = id_tree_find(&z->by_session, (int64_t)notice->session);
    if (node != NULL)
        znode_close(container_of(node, struct znode_connection, session),
                    notice->ended ? ZNODE_CLOSED_ENDED : ZNODE_CLOSED_MOVED);
}

static void close_all(struct znodes *z)
{
    while (!list_empty(&z->open))
        znode_close(container_of(z->open.next, struct znode_connection, link), ZNODE_CLOSED_MEMBER);
}

/* A snapshot has no single changes to report to watches. The clients reconnect, and find out what
 * has changed by setting their watches again. */
static void on_notice(void *state, enum replica_notice notice)
{
    if (notice == NOTICE_BEFORE_SNAPSHOT)
        close_all(state);
}

/* --- Keepalive -------------------------------------------------------------------------------- */

/* Aligns the time to a multiple of the pause, so that the touches of many connections share one log
 * entry. */
static void schedule_touch(struct znode_connection *c)
{
    uint64_t now = replica_now(c->replica);
    bool urgent = c->pings > 0 || now - c->touched_ns > timeout_ns(c) / 3;
    uint64_t pause = urgent ? PING_PAUSE_NS : TOUCH_PAUSE_NS_MAX;
    while (pause > timeout_ns(c) / 6 && pause > MILLISECOND)
        pause /= 2;
    uint64_t due = now - now % pause + pause;
    if (!c->touching && (!heap_contains(&c->due) || due < c->due.key))
        heap_set(&c->znodes->due, &c->due, due, c->number);
}

void znode_keep_alive(struct znode_client *client)
{
    struct znode_connection *c = client->connection;
    if (c == NULL || c->active || c->epoch == 0)
        return;
    c->active = true;
    schedule_touch(c);
}

static void answer_pings(struct znode_connection *c, uint32_t count)
{
    ensure(count <= c->pings);
    c->pings -= count;
    for (uint32_t i = 0; i < count; i++)
        znode_answer(c, &(struct znode_answer){.kind = ZNODE_REQUEST_PING, .tag = c->ping_tag});
}

void znode_ping(struct znode_connection *c, uint64_t tag)
{
    c->ping_tag = tag;
    c->pings++;
    if (c->read_only)
        answer_pings(c, 1);
    else
        schedule_touch(c);
}

static struct command touch_of(const struct znode_connection *c)
{
    return (struct command){
        .kind = COMMAND_ZNODE_TOUCH,
        .payload = ZNODE_PAYLOAD(.session = {.id = (uint64_t)c->session.id, .epoch = c->epoch})};
}

static void touch(struct znode_connection *c, uint64_t now)
{
    const struct command command = touch_of(c);
    ensure(c->epoch != 0 && !c->touching);
    c->touching = true;
    c->active = false;
    c->touched_ns = now;
    c->pings_covered = c->pings;
    heap_set(&c->znodes->due, &c->due, now + timeout_ns(c) / 3, c->number);
    replica_submit(c->replica, &c->touch, &command);
}

static void on_session_attached(struct znode_connection *c, const struct znode_result *result)
{
    c->client->session.id = result->session;
    c->client->session.epoch = c->epoch = result->epoch;
    c->session.id = (int64_t)result->session;
    id_tree_add(&c->znodes->by_session, &c->session);
    c->client->callbacks->on_open(c->client);
}

static void on_touched(struct request *request, enum status status, const struct result *result)
{
    struct znode_connection *c = container_of(request, struct znode_connection, touch);
    if (c->client == NULL)
        return;
    if (status != STATUS_OK || result->refusal != REFUSAL_NONE) {
        znode_close_for(c, status, result);
    } else if (c->epoch == 0) {
        on_session_attached(c, ZNODE_RESULT(result));
    } else {
        c->touching = false;
        heap_remove(&c->znodes->due, &c->due);
        answer_pings(c, c->pings_covered);
        if (c->active && c->client != NULL)
            schedule_touch(c);
    }
}

/* --- Without a quorum ------------------------------------------------------------------------ */

static uint64_t cut_off_at(const struct replica *r)
{
    return replica_cut_off_at(r, max_u64(2 * replica_election_timeout(r), CUT_OFF_NS_MIN));
}

bool znode_cut_off(const struct replica *r)
{
    return replica_now(r) >= cut_off_at(r);
}

/* Closes all connections when the member loses or regains its leader. Read-write clients then try
 * another member, and read-only clients reconnect to get a replicated session. */
static void follow_quorum(struct znodes *z, uint64_t now)
{
    bool cut_off = now >= cut_off_at(z->replica);
    if (cut_off != z->cut_off || replica_serving(z->replica) == STATUS_CORRUPT)
        close_all(z);
    z->cut_off = cut_off;
}

/* A client with a replicated session is disconnected, because this member cannot know whether the
 * session has ended. */
static void open_read_only(struct znode_connection *c)
{
    struct znode_client *client = c->client;
    if (client->session.id >= READ_ONLY_IDS) {
        znode_close(c, ZNODE_CLOSED_UNKNOWN);
    } else if (!client->read_only || client->session.id != 0 ||
               replica_readable(c->replica) != STATUS_OK ||
               client->zxid_seen > znode_zxid(replica_machine(c->replica))) {
        znode_close(c, ZNODE_CLOSED_MEMBER);
    } else {
        c->read_only = true;
        client->session.id = READ_ONLY_IDS | replica_random(c->replica);
        c->session.id = (int64_t)client->session.id;
        client->callbacks->on_open(client);
    }
}

/* --- The hooks -------------------------------------------------------------------------------- */

static void *znodes_open(struct replica *r, const struct local_config *config)
{
    struct mem *mem = replica_mem(r);
    struct znodes *z = mem_zero(mem, sizeof *z);
    (void)config;
    z->replica = r;
    list_init(&z->open);
    list_init(&z->closed);
    map_init(&z->numbered, mem);
    heap_init(&z->due, mem);
    arena_init(&z->scratch, mem);
    z->watches = keyspace_new(mem);
    return z;
}

void znode_connect(struct replica *r, struct znode_client *client)
{
    ensure(client->connection == NULL);
    if (replica_serving(r) != STATUS_OK) {
        client->callbacks->on_closed(client, ZNODE_CLOSED_MEMBER);
        return;
    }
    struct znodes *z = local_state(r, SERVICE_ZNODE);
    struct znode_connection *c = mem_alloc(replica_mem(r), sizeof *c);
    *c = (struct znode_connection){.replica = r,
                                   .znodes = z,
                                   .client = client,
                                   .number = ++z->connections,
                                   .touched_ns = replica_now(r),
                                   .barrier = &c->pipeline};
    follow_quorum(z, c->touched_ns);
    list_init(&c->pipeline);
    heap_item_init(&c->due);
    request_init(&c->touch, on_touched);
    list_push(&z->open, &c->link);
    map_put(&z->numbered, c->number, c);
    client->connection = c;
    if (z->cut_off) {
        open_read_only(c);
        return;
    }
    const struct command command = {
        .kind = COMMAND_ZNODE_CONNECT,
        .payload = ZNODE_PAYLOAD(.session = client->session, .zxid = client->zxid_seen)};
    uint64_t next = znode_session_predict(replica_machine(r));
    /* The top byte of an ID is the number of a server. */
    z->resumes_ahead += client->session.id >= next && client->session.id >> 56 == next >> 56;
    client->read_only = false;
    replica_submit(r, &c->touch, &command);
}

uint64_t znode_resumes_ahead(const struct replica *r)
{
    const struct znodes *z = local_state(r, SERVICE_ZNODE);
    return z->resumes_ahead;
}

static void free_closed(struct znodes *z, uint64_t budget)
{
    struct replica *r = z->replica;
    for (; budget > 0 && !list_empty(&z->closed); budget--) {
        struct znode_connection *c = container_of(z->closed.next, struct znode_connection, link);
        if (znode_unwatch_one(c))
            continue;
        if (c->active && replica_serving(r) == STATUS_OK) { /* its last traffic also counts */
            const struct command command = touch_of(c);
            replica_propose(r, &command);
        }
        znode_pipeline_release(c);
        replica_cancel(&c->touch);
        list_remove(&c->link);
        (void)map_take(&z->numbered, c->number);
        mem_free(replica_mem(r), c, sizeof *c);
    }
}

static void znodes_stop(void *state)
{
    close_all(state);
    free_closed(state, UINT64_MAX);
}

static void znodes_close(void *state)
{
    struct znodes *z = state;
    ensure(z->totals.watches + z->totals.paths + z->totals.connections + z->recursive == 0);
    keyspace_free(z->watches);
    arena_release(&z->scratch);
    heap_release(&z->due);
    map_release(&z->numbered);
    mem_free(replica_mem(z->replica), z, sizeof *z);
}

/* A member that never had a client does no work here. */
static void znodes_tick(void *state, uint64_t now)
{
    struct znodes *z = state;
    if (z->connections == 0)
        return;
    follow_quorum(z, now);
    for (uint32_t i = 0; i < WORK_MAX; i++) {
        struct heap_item *top = heap_top(&z->due);
        if (top == NULL || top->key > now)
            break;
        struct znode_connection *c = container_of(top, struct znode_connection, due);
        if (c->touching)
            znode_close(c, ZNODE_CLOSED_MEMBER);
        else
            touch(c, now);
    }
    free_closed(z, WORK_MAX);
}

static uint64_t znodes_deadline(const void *state)
{
    const struct znodes *z = state;
    const struct replica *r = z->replica;
    if (z->connections == 0)
        return TIME_NEVER;
    if (!list_empty(&z->closed))
        return replica_now(r);
    const struct heap_item *top = heap_top(&z->due);
    uint64_t wake = z->cut_off ? TIME_NEVER : cut_off_at(r);
    return top != NULL && top->key < wake ? top->key : wake;
}

const struct local_part znode_local = {
    .open = znodes_open,
    .tick = znodes_tick,
    .deadline = znodes_deadline,
    .on_event = on_event,
    .on_notice = on_notice,
    .stop = znodes_stop,
    .close = znodes_close,
};
