/*
 * Simulated ZooKeeper clients. They pipeline requests on a few paths, ping or only read, stop
 * reading answers, fall silent until their sessions expire, and move to another member, often
 * without closing the old connection. Once the cluster is healed, one more connection must be
 * accepted, and all sessions must end.
 */
#include "sim/draw.h"
#include "sim/znode/oracle.h"

#define DRAW_STREAM 24u
#define REQUESTS_MAX 600u /* in a run; then they only ping */

/* The last is not written to. */
static const char *const paths[] = {"/a",   "/a",   "/b",     "/b",  "/a/x",
                                    "/a/y", "/b/x", "/a/x/z", "/a-", "/"};

struct tree_client {
    struct tree_clients *all;
    struct tree_link *link;     /* the newest */
    struct tree_link *old;      /* the previous one, which may still be open */
    struct tree_link *watching; /* whose watches are to be set again; or NULL */
    bool only_reads;
};

struct tree_clients {
    struct tree_oracle oracle;
    struct workload *w;
    struct prng prng;
    struct znode_id friend;
    struct tree_client *clients;
    uint32_t requests;
    uint32_t busy; /* clients that have not left for good */
};

static bool chance(struct tree_clients *all, uint32_t percent)
{
    return draw_percent(&all->prng, percent);
}

static uint32_t below(struct tree_clients *all, size_t bound)
{
    return (uint32_t)prng_below(&all->prng, bound);
}

/* --- Requests -------------------------------------------------------------------------------- */

/* Usually draws an operation that can succeed, as if the client had read the tree first. */
static void draw_op(struct tree_clients *all, struct znode_op *op, struct znode_acl acl[2])
{
    static const enum znode_verb verbs[] = {ZNODE_CREATE,   ZNODE_DELETE,   ZNODE_DELETE,
                                            ZNODE_SET_DATA, ZNODE_SET_DATA, ZNODE_CHECK};
    struct tree_model *m = all->oracle.model;
    const struct tree_node *node = tree_node(m, bytes_text(paths[below(all, COUNT_OF(paths) - 1)]));
    if (tree_version(node->parent, m->zxid) == NULL && chance(all, 80))
        node = node->parent;
    const struct tree_version *v = tree_version(node, m->zxid);
    op->verb = v == NULL && chance(all, 85) ? ZNODE_CREATE : verbs[below(all, COUNT_OF(verbs))];
    op->version = v != NULL && chance(all, 30) ? v->stat.version : ZNODE_ANY_VERSION;
    for (const struct tree_node *p = node->next; op->verb == ZNODE_DELETE && p != NULL;
         p = p->next) {
        if (p->parent == node && tree_version(p, m->zxid) != NULL && chance(all, 70))
            node = p;
    }
    op->path = node->path;
    op->null = chance(all, 10);
    op->data = bytes_of("0123456789", op->null ? 0 : below(all, 11));
    op->mode = below(all, ZNODE_TTL_SEQUENTIAL + 1);
    if (node->depth == 1 && chance(all, 75))
        op->mode = chance(all, 50) ? ZNODE_PERSISTENT : ZNODE_CONTAINER;
    op->ttl_ms = 1 + below(all, 800);
    acl[0] = (struct znode_acl){ZNODE_MAY_ALL, {bytes_text("world"), bytes_text("anyone")}};
    acl[1] = (struct znode_acl){ZNODE_MAY_ALL, all->friend};
    op->acl = acl;
    op->acl_count = chance(all, 25) ? 2 : 1;
    if (op->acl_count == 2)
        acl[0].rights -= 1U << below(all, 5);
}

static void ask_write(struct tree_clients *all, struct tree_link *link)
{
    struct znode_op ops[TREE_OPS_MAX] = {{.label = (uint8_t)link->asked}};
    struct znode_acl acls[TREE_OPS_MAX][2];
    uint32_t count = chance(all, 70) ? 1 : 1 + below(all, TREE_OPS_MAX);
    for (uint32_t i = 0; i < count; i++)
        draw_op(all, &ops[i], acls[i]);
    if (count == 1 && ops[0].verb == ZNODE_CHECK)
        ops[0].verb = ZNODE_SET_ACL;
    tree_link_ask(link,
                  &(struct znode_request){.kind = ZNODE_REQUEST_WRITE, .ops = ops, .count = count});
}

static void ask_read(struct tree_clients *all, struct tree_link *link)
{
    struct znode_read read = {.path = bytes_text(paths[below(all, COUNT_OF(paths))])};
    uint32_t verbs = chance(all, 50) ? ZNODE_GET_ACL : ZNODE_REWATCH_DATA;
    read.verb = chance(all, 8) ? ZNODE_SYNC : (enum znode_read_verb)below(all, verbs);
    if (read.verb <= ZNODE_GET_CHILDREN)
        read.watch = chance(all, 70);
    else if (read.verb == ZNODE_ADD_WATCH)
        read.watch = chance(all, 50) ? ZNODE_WATCH_PERSISTENT : ZNODE_WATCH_RECURSIVE;
    else if (read.verb > ZNODE_ADD_WATCH)
        read.watch = (uint8_t)(1 + below(all, ZNODE_WATCH_ANY));
    tree_link_ask(link, &(struct znode_request){.reads = &read, .count = 1});
}

static void set_watches(struct tree_link *link, const struct tree_link *old)
{
    struct znode_read reads[3 * TREE_WATCHES_MAX];
    struct znode_request request = {.reads = reads, .since = link->client.zxid_seen};
    for (const struct tree_watch *w = old->watches; w < old->watches + old->watches_count; w++) {
        uint8_t lasting = w->kinds & (ZNODE_WATCH_PERSISTENT | ZNODE_WATCH_RECURSIVE);
        enum znode_read_verb data = w->missing ? ZNODE_REWATCH_EXISTS : ZNODE_REWATCH_DATA;
        if (w->kinds & ZNODE_WATCH_DATA)
            reads[request.count++] = (struct znode_read){data, 0, w->node->path};
        if (w->kinds & ZNODE_WATCH_CHILDREN)
            reads[request.count++] = (struct znode_read){ZNODE_REWATCH_CHILDREN, 0, w->node->path};
        if (lasting != 0)
            reads[request.count++] = (struct znode_read){ZNODE_ADD_WATCH, lasting, w->node->path};
    }
    if (request.count > 0)
        tree_link_ask(link, &request);
}

static bool runs(struct workload *w, uint32_t member)
{
    return !sim_paused(w->sim, member) && workload_up(w, member);
}

static bool usable(struct workload *w, const struct tree_link *link)
{
    return link != NULL && link->open && link->client.connection != NULL &&
           link->asked < UINT8_MAX && runs(w, link->member);
}

static void burst(struct tree_client *c, struct tree_link *link)
{
    struct tree_clients *all = c->all;
    link->client.congested = chance(all, 10);
    znode_resume(&link->client);
    for (uint32_t left = 1 + below(all, 7); left > 0 && usable(all->w, link); left--) {
        if (!c->only_reads && link->ping_ns == 0 && chance(all, 15))
            tree_link_ask(link, &(struct znode_request){.kind = ZNODE_REQUEST_PING});
        else if (link->asked - link->answered == TREE_PIPELINE_MAX ||
                 all->requests++ >= REQUESTS_MAX)
            return;
        else if (c->only_reads || chance(all, 55))
            ask_read(all, link);
        else if (chance(all, 99))
            ask_write(all, link);
        else
            tree_link_ask(link, &(struct znode_request){.kind = ZNODE_REQUEST_CLOSE});
    }
}

/* --- Connections ----------------------------------------------------------------------------- */

static void hang_up(struct workload *w, struct tree_link *link)
{
    if (link == NULL || link->client.connection == NULL)
        return;
    znode_disconnect(&link->client);
    (void)workload_up(w, link->member); /* schedules a loop iteration */
}

static void move(struct tree_client *c)
{
    struct tree_clients *all = c->all;
    struct workload *w = all->w;
    uint32_t member = below(all, sim_members(w->sim));
    if (!runs(w, member) || (w->stopped && !sim_belongs(w->sim, member)))
        return;
    hang_up(w, c->old);
    c->old = c->link;
    if (c->old->open)
        c->watching = c->old;
    if (chance(all, 50))
        hang_up(w, c->old);
    c->link = mem_zero(w->mem, sizeof *c->link);
    c->link->oracle = &all->oracle;
    c->link->member = member;
    struct znode_client *client = &c->link->client;
    client->session = c->old->client.session;
    client->ids = c->old->client.ids;
    client->zxid_seen = c->old->seen;
    client->read_only = !w->stopped && chance(all, 50);
    client->linearizable = chance(all, 20);
    if (c->old->expired || chance(all, 5))
        client->session.id = 0;
    if (client->session.id == 0 || chance(all, 2)) /* or a wrong password */
        client->session.password[below(all, ZNODE_PASSWORD_SIZE)]++;
    tree_link_connect(c->link);
}

static bool waits_to_open(const struct tree_link *link)
{
    const struct workload *w = link->oracle->w;
    return !link->open && link->client.connection != NULL &&
           sim_now(w->sim) - link->ping_ns < w->options->timeout_ns;
}

/* `last`: its connection was begun after the other clients had stopped. */
static void wake(void *owner, uint64_t last)
{
    struct tree_client *c = owner;
    struct tree_clients *all = c->all;
    struct workload *w = all->w;
    const struct tree_link *link = c->link;
    uint64_t timeout_ns = link->client.session.timeout_ms * WORKLOAD_MS;
    if (sim_violated(w->sim) ||
        (w->stopped && (c != all->clients || w->truth->cluster_version < CLUSTER_VERSION_FLOOR ||
                        (last && link->open)))) {
        hang_up(w, c->link);
        hang_up(w, c->old);
        all->busy--;
        return;
    }
    if (usable(w, c->old) && chance(all, 30))
        burst(c, c->old);
    if (usable(w, link) && !w->stopped && chance(all, 93)) {
        if (c->watching != NULL)
            set_watches(c->link, c->watching);
        c->watching = NULL;
        if (chance(all, 2))
            tree_oracle_back_up(&all->oracle, replica_machine(sim_replica(w->sim, link->member)));
        burst(c, c->link);
    } else if (!waits_to_open(link)) {
        move(c);
    }
    uint64_t mean_ns = !w->stopped && chance(all, 3) ? timeout_ns : 120 * WORKLOAD_MS;
    uint64_t pause_ns = draw_between(&all->prng, 1, 2 * mean_ns);
    sim_at(w->sim, sim_now(w->sim) + pause_ns, wake, c, last || (w->stopped && c->link != link));
}

/* --- The part -------------------------------------------------------------------------------- */

static void *start(struct workload *w)
{
    const struct sim_options *o = w->options;
    if (o->znode_clients == 0)
        return NULL;
    struct tree_clients *all = mem_alloc(w->mem, sizeof *all);
    *all = (struct tree_clients){.oracle = {.w = w, .sim = w->sim},
                                 .w = w,
                                 .prng = draw_stream(o->seed, DRAW_STREAM),
                                 .friend = {bytes_text("digest"), bytes_text("friend:hash")},
                                 .busy = o->znode_clients};
    all->oracle.model = tree_model_new(w->truth);
    buffer_init(&all->oracle.backup, w->mem, SIZE_MAX / 2);
    all->clients = mem_zero(w->mem, o->znode_clients * sizeof *all->clients);
    for (uint32_t i = 0; i < o->znode_clients; i++) {
        struct tree_link *none = mem_zero(w->mem, sizeof *none);
        none->oracle = &all->oracle;
        none->client.ids = (struct znode_ids){&all->friend, i % 2};
        none->client.session.timeout_ms = (uint32_t)(draw_logarithmic(&all->prng, 200, 3000) +
                                                     10 * (o->delay_ns + o->disk_ns) / WORKLOAD_MS);
        all->clients[i] = (struct tree_client){.all = all, .link = none, .only_reads = i == 2};
        sim_at(w->sim, sim_now(w->sim), wake, &all->clients[i], false);
    }
    return all;
}

/* Connection i % 2 of client i / 2, or NULL if it is not connected to this member. */
static struct tree_link *link_at(const struct tree_clients *all, uint32_t i, uint32_t member)
{
    struct tree_link *link = i % 2 ? all->clients[i / 2].old : all->clients[i / 2].link;
    return link != NULL && link->member == member && link->client.connection != NULL ? link : NULL;
}

static void member_down(void *part, uint32_t member)
{
    const struct tree_clients *all = part;
    for (uint32_t i = 0; i < 2 * all->w->options->znode_clients; i++) {
        struct tree_link *link = link_at(all, i, member);
        if (link != NULL)
            znode_disconnect(&link->client);
    }
}

static void iteration(void *part, uint32_t member)
{
    const struct tree_clients *all = part;
    for (uint32_t i = 0; i < 2 * all->w->options->znode_clients; i++) {
        struct tree_link *link = link_at(all, i, member);
        if (link != NULL && link->open)
            tree_link_check(link, replica_machine(sim_replica(all->w->sim, member)));
    }
}

static bool quiet(const void *part)
{
    const struct tree_clients *all = part;
    return all->busy == 0 && all->oracle.model->sessions_live == 0;
}

static void judge(void *part)
{
    tree_oracle_judge(&((struct tree_clients *)part)->oracle);
}

const struct workload_part znode_part = {start, member_down, iteration, quiet, judge};
