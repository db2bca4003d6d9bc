/* A connection's life. It takes its seat through the log: when that is applied here, so is all that
 * its client was ever told anywhere, and what its last connection left under way is decided.
 *
 * Whatever the client sends leads to a TOUCH, soon for a ping and else now and then. A ping is
 * answered when that is applied. If it is not within a third of the timeout, the connection is
 * closed: a member that is cut off must not let a client believe in its session. In any other doubt
 * it is closed too. The session goes on, and every client knows how to come back. */
#include "replica/znode/connection.h"

#define PING_PAUSE_NS (10 * MILLISECOND)
#define TOUCH_PAUSE_NS_MAX SECOND
#define CUT_OFF_NS_MIN (2 * SECOND)
#define WORK_MAX 1000u /* in one turn: touches, or watches of closed connections */
/* Sessions of a member without a quorum, which no other member knows. */
#define READ_ONLY_IDS (UINT64_C(0xff) << 56)

static uint64_t timeout_ns(const struct znode_connection *c)
{
    return c->client->session.timeout_ms * MILLISECOND;
}

void znode_answer(struct znode_connection *c, struct znode_answer *answer)
{
    answer->zxid = znode_zxid(c->replica->machine);
    if (c->client != NULL)
        c->client->callbacks->on_answer(c->client, answer);
}

/* --- Closing --------------------------------------------------------------------------------- */

void znode_disconnect(struct znode_client *client)
{
    struct znode_connection *c = client->connection;
    if (c == NULL)
        return;
    struct znodes *z = c->replica->znodes;
    client->connection = NULL;
    c->client = NULL;
    if (c->seat != 0)
        id_tree_remove(&z->seated, &c->session);
    heap_remove(&z->due, &c->due);
    list_move(&z->closed, &c->link);
}

void znode_close(struct znode_connection *c, enum znode_closed why)
{
    struct znode_client *client = c->client;
    if (client == NULL)
        return;
    c->heard &= why != ZNODE_CLOSED_ENDED && why != ZNODE_CLOSED_MOVED;
    znode_disconnect(client);
    client->callbacks->on_closed(client, why);
}

/* The end or the move of a seated session has closed its connection before any refusal comes. */
void znode_close_for(struct znode_connection *c, enum status status, const struct result *result)
{
    enum refusal refusal = status == STATUS_OK && c->seat == 0 ? result->refusal : REFUSAL_NONE;
    if (refusal == REFUSAL_NO_SESSION)
        znode_close(c, ZNODE_CLOSED_UNKNOWN);
    else
        znode_close(c, refusal == REFUSAL_ZXID_AHEAD ? ZNODE_CLOSED_AHEAD : ZNODE_CLOSED_MEMBER);
}

void znodes_on_unseated(void *owner, uint64_t session, bool ended)
{
    const struct znodes *z = ((struct replica *)owner)->znodes;
    struct id_node *node = z != NULL ? id_tree_find(&z->seated, (int64_t)session) : NULL;
    if (node != NULL)
        znode_close(container_of(node, struct znode_connection, session),
                    ended ? ZNODE_CLOSED_ENDED : ZNODE_CLOSED_MOVED);
}

void znodes_close_all(struct replica *r)
{
    while (r->znodes != NULL && !list_empty(&r->znodes->open))
        znode_close(container_of(r->znodes->open.next, struct znode_connection, link),
                    ZNODE_CLOSED_MEMBER);
}

/* --- Staying alive --------------------------------------------------------------------------- */

/* At a multiple of the pause, so that the touches of many connections share one entry. */
static void plan_touch(struct znode_connection *c)
{
    uint64_t now = replica_now(c->replica);
    bool urgent = c->pings > 0 || now - c->touched_ns > timeout_ns(c) / 3;
    uint64_t pause = urgent ? PING_PAUSE_NS : TOUCH_PAUSE_NS_MAX;
    while (pause > timeout_ns(c) / 6 && pause > MILLISECOND)
        pause /= 2;
    uint64_t due = now - now % pause + pause;
    if (!c->touching && (!heap_contains(&c->due) || due < c->due.key))
        heap_set(&c->replica->znodes->due, &c->due, due, c->number);
}

void znode_heard(struct znode_client *client)
{
    struct znode_connection *c = client->connection;
    if (c == NULL || c->heard || c->seat == 0)
        return;
    c->heard = true;
    plan_touch(c);
}

static void answer_pings(struct znode_connection *c, uint32_t count)
{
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
        plan_touch(c);
}

static struct command touch_of(const struct znode_connection *c)
{
    return (struct command){.kind = COMMAND_ZNODE_TOUCH,
                            .znode.session = {.id = (uint64_t)c->session.id, .seat = c->seat}};
}

static void touch(struct znode_connection *c, uint64_t now)
{
    const struct command command = touch_of(c);
    c->touching = true;
    c->heard = false;
    c->touched_ns = now;
    c->pings_touch = c->pings;
    heap_set(&c->replica->znodes->due, &c->due, now + timeout_ns(c) / 3, c->number);
    replica_submit(c->replica, &c->touch, &command);
}

static void take_seat(struct znode_connection *c, const struct znode_result *result)
{
    c->client->session.id = result->session;
    c->client->session.seat = c->seat = result->seat;
    c->session.id = (int64_t)result->session;
    id_tree_add(&c->replica->znodes->seated, &c->session);
    c->client->callbacks->on_open(c->client);
}

static void on_touched(struct request *request, enum status status, const struct result *result)
{
    struct znode_connection *c = container_of(request, struct znode_connection, touch);
    if (c->client == NULL)
        return;
    if (status != STATUS_OK || result->refusal != REFUSAL_NONE) {
        znode_close_for(c, status, result);
    } else if (c->seat == 0) {
        take_seat(c, &result->znode);
    } else {
        c->touching = false;
        heap_remove(&c->replica->znodes->due, &c->due);
        answer_pings(c, c->pings_touch);
        if (c->heard && c->client != NULL)
            plan_touch(c);
    }
}

/* --- Without a quorum ------------------------------------------------------------------------ */

static uint64_t cut_off_at(const struct replica *r)
{
    return replica_cut_off_at(r, max_u64(2 * r->config.election_ns, CUT_OFF_NS_MIN));
}

bool znode_cut_off(const struct replica *r)
{
    return replica_now(r) >= cut_off_at(r);
}

/* Clients that can write look for another member; read-only ones come back to get a session. */
static void follow_quorum(struct replica *r, uint64_t now)
{
    bool cut_off = now >= cut_off_at(r);
    if (cut_off != r->znodes->cut_off || r->diverged)
        znodes_close_all(r);
    r->znodes->cut_off = cut_off;
}

/* A replicated session may have ended elsewhere, or not: nothing can be said about it. */
static void open_read_only(struct znode_connection *c)
{
    struct znode_client *client = c->client;
    if (client->session.id >= READ_ONLY_IDS) {
        znode_close(c, ZNODE_CLOSED_UNKNOWN);
    } else if (!client->read_only || client->session.id != 0 ||
               client->zxid_seen > znode_zxid(c->replica->machine)) {
        znode_close(c, ZNODE_CLOSED_MEMBER);
    } else {
        c->read_only = true;
        client->session.id = READ_ONLY_IDS | replica_random(c->replica);
        c->session.id = (int64_t)client->session.id;
        client->callbacks->on_open(client);
    }
}

/* --- The part -------------------------------------------------------------------------------- */

static struct znodes *znodes_new(struct mem *mem)
{
    struct znodes *z = mem_zero(mem, sizeof *z);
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
    if (r->znodes == NULL)
        r->znodes = znodes_new(r->mem);
    struct znodes *z = r->znodes;
    struct znode_connection *c = mem_alloc(r->mem, sizeof *c);
    *c = (struct znode_connection){.replica = r,
                                   .client = client,
                                   .number = ++z->connections,
                                   .touched_ns = replica_now(r),
                                   .held = &c->line};
    follow_quorum(r, c->touched_ns);
    list_init(&c->line);
    heap_item_init(&c->due);
    request_init(&c->touch, on_touched);
    list_push(&z->open, &c->link);
    map_put(&z->numbered, c->number, c);
    client->connection = c;
    if (z->cut_off) {
        open_read_only(c);
        return;
    }
    const struct command seat = {.kind = COMMAND_ZNODE_SEAT,
                                 .znode = {.session = client->session, .zxid = client->zxid_seen}};
    client->read_only = false;
    replica_submit(r, &c->touch, &seat);
}

static void free_closed(struct replica *r, uint64_t budget)
{
    struct znodes *z = r->znodes;
    for (; budget > 0 && !list_empty(&z->closed); budget--) {
        struct znode_connection *c = container_of(z->closed.next, struct znode_connection, link);
        if (znode_unwatch_one(c))
            continue;
        if (c->heard && replica_serving(r) == STATUS_OK) { /* its last words count too */
            const struct command command = touch_of(c);
            propose_internal(r, &command);
        }
        znode_line_release(c);
        replica_cancel(&c->touch);
        list_remove(&c->link);
        (void)map_take(&z->numbered, c->number);
        mem_free(r->mem, c, sizeof *c);
    }
}

void znodes_stop(struct replica *r)
{
    struct znodes *z = r->znodes;
    if (z == NULL)
        return;
    znodes_close_all(r);
    free_closed(r, UINT64_MAX);
    ensure(z->totals.watches + z->totals.paths + z->totals.connections + z->recursive == 0);
    keyspace_free(z->watches);
    arena_release(&z->scratch);
    heap_release(&z->due);
    map_release(&z->numbered);
    mem_free(r->mem, z, sizeof *z);
    r->znodes = NULL;
}

void znodes_tick(struct replica *r, uint64_t now)
{
    if (r->znodes == NULL)
        return;
    follow_quorum(r, now);
    for (uint32_t i = 0; i < WORK_MAX; i++) {
        struct heap_item *top = heap_top(&r->znodes->due);
        if (top == NULL || top->key > now)
            break;
        struct znode_connection *c = container_of(top, struct znode_connection, due);
        if (c->touching)
            znode_close(c, ZNODE_CLOSED_MEMBER);
        else
            touch(c, now);
    }
    free_closed(r, WORK_MAX);
}

uint64_t znodes_wake(const struct replica *r)
{
    const struct znodes *z = r->znodes;
    if (z == NULL)
        return TIME_NEVER;
    if (!list_empty(&z->closed))
        return replica_now(r);
    const struct heap_item *top = heap_top(&z->due);
    uint64_t wake = z->cut_off ? TIME_NEVER : cut_off_at(r);
    return top != NULL && top->key < wake ? top->key : wake;
}
