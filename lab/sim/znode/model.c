/*
 * The reference model of ZooKeeper's tree (model.h): applies writes, session commands and timers.
 * Each change adds a version to a node, so a failed transaction is undone by dropping its versions.
 */
#include "sim/znode/model.h"

#include "machine/service.h"

#include <stdio.h>

struct tree_node *tree_node(struct tree_model *m, struct bytes path)
{
    struct tree_node *parent = path.size > 1 ? tree_node(m, znode_parent(path)) : NULL;
    struct tree_node **at = parent != NULL ? &parent->next : &m->nodes;
    while (*at != NULL && bytes_compare((*at)->path, path) < 0)
        at = &(*at)->next;
    if (*at == NULL || !bytes_equal((*at)->path, path)) {
        struct tree_node *node = arena_alloc(&m->truth->arena, sizeof *node);
        *node = (struct tree_node){*at, parent, arena_copy(&m->truth->arena, path),
                                   parent != NULL ? parent->depth + 1 : 0, NULL};
        *at = node;
    }
    return *at;
}

const struct tree_version *tree_version(const struct tree_node *node, uint64_t zxid)
{
    const struct tree_version *v = node->newest;
    while (v != NULL && v->zxid > zxid)
        v = v->before;
    return v != NULL && v->exists ? v : NULL;
}

struct tree_session *tree_session(const struct tree_model *m, uint64_t id)
{
    struct tree_session *s = m->sessions;
    while (s != NULL && s->connected.id != id)
        s = s->next;
    return s;
}

static uint64_t write_key(const struct znode_session *from, uint8_t label)
{
    return hash_fold(hash_fold(from->id, from->epoch), label);
}

const struct tree_write *tree_write(const struct tree_model *m, const struct znode_session *from,
                                    uint8_t label)
{
    return map_get(&m->writes, write_key(from, label));
}

/* --- Nodes ----------------------------------------------------------------------------------- */

static struct tree_version *revise(struct tree_model *m, struct tree_node *node)
{
    struct tree_version *v = arena_zero(&m->truth->arena, sizeof *v);
    if (node->newest != NULL && node->newest->exists)
        *v = *node->newest;
    else
        v->due = CLOCK_NEVER;
    v->before = node->newest;
    v->zxid = m->zxid;
    v->exists = true;
    return node->newest = v;
}

static void happens(struct tree_model *m, enum znode_event event, const struct tree_node *node)
{
    m->changes = sim_grow(m->truth->mem, m->changes, &m->changes_capacity, m->changes_count + 1,
                          sizeof *m->changes);
    m->changes[m->changes_count++] =
        (struct tree_change){m->zxid, event, node, node->newest->rights};
}

static struct tree_version *revise_parent(struct tree_model *m, const struct tree_node *child)
{
    struct tree_version *parent = revise(m, child->parent);
    parent->stat.cversion++;
    parent->stat.pzxid = m->zxid;
    happens(m, ZNODE_CHILDREN_CHANGED, child->parent);
    return parent;
}

static void erase(struct tree_model *m, struct tree_node *node)
{
    uint64_t now = m->truth->clock.now;
    revise(m, node)->exists = false;
    happens(m, ZNODE_DELETED, node);
    struct tree_version *parent = revise_parent(m, node);
    if (--parent->stat.children > 0)
        return;
    if (parent->mode == ZNODE_CONTAINER)
        parent->due = now + parent->ttl_ms;
    else if (parent->mode >= ZNODE_TTL && parent->due == CLOCK_NEVER)
        parent->due = now;
}

static void fill(struct tree_model *m, struct tree_version *v, const struct znode_op *op)
{
    v->data = arena_copy(&m->truth->arena, op->data);
    v->null = op->null;
    v->stat.data_size = (uint32_t)op->data.size;
    v->stat.mzxid = m->zxid;
    v->stat.mtime = m->truth->wall_ms;
    if (v->mode >= ZNODE_TTL)
        v->due = m->truth->clock.now + v->ttl_ms;
}

static enum znode_error create(struct tree_model *m, uint64_t session, const struct znode_op *op,
                               struct znode_outcome *outcome)
{
    struct tree_node *node = tree_node(m, op->path);
    if (znode_sequential(op->mode)) {
        char path[128];
        snprintf(path, sizeof path, "%.*s%010u", (int)op->path.size, (const char *)op->path.data,
                 node->parent->newest->creates);
        node = tree_node(m, bytes_text(path));
    }
    if (tree_version(node, m->zxid) != NULL)
        return ZNODE_NODE_EXISTS;
    if (node->parent->newest->stat.owner != 0)
        return ZNODE_NO_CHILDREN_FOR_EPHEMERALS;
    struct tree_version *v = revise(m, node);
    v->mode = op->mode;
    v->ttl_ms = op->ttl_ms;
    v->rights = op->acl[0].rights;
    v->stat.czxid = v->stat.pzxid = m->zxid;
    v->stat.ctime = m->truth->wall_ms;
    if (op->mode == ZNODE_EPHEMERAL || op->mode == ZNODE_EPHEMERAL_SEQUENTIAL)
        v->stat.owner = session;
    fill(m, v, op);
    happens(m, ZNODE_CREATED, node);
    struct tree_version *parent = revise_parent(m, node);
    parent->creates++;
    parent->stat.children++;
    *outcome = (struct znode_outcome){.path = node->path, .stat = v->stat};
    return ZNODE_OK;
}

static enum znode_error operate(struct tree_model *m, const struct znode_command *z,
                                const struct znode_op *op, struct znode_outcome *outcome)
{
    static const uint32_t needs[] = {ZNODE_MAY_CREATE, ZNODE_MAY_DELETE, ZNODE_MAY_WRITE,
                                     ZNODE_MAY_ADMIN, ZNODE_MAY_READ};
    struct tree_node *node = tree_node(m, op->path);
    const struct tree_version *old = tree_version(node, m->zxid);
    const struct tree_version *guard =
        op->verb <= ZNODE_DELETE ? tree_version(node->parent, m->zxid) : old;
    ensure(op->verb <= ZNODE_CHECK);
    if (guard == NULL)
        return ZNODE_NO_NODE;
    if (z->ids.count == 0 && (guard->rights & needs[op->verb]) == 0)
        return ZNODE_NO_AUTH;
    if (op->verb == ZNODE_CREATE)
        return create(m, z->session.id, op, outcome);
    if (old == NULL)
        return ZNODE_NO_NODE;
    if (op->version != -1 &&
        op->version != (op->verb == ZNODE_SET_ACL ? old->stat.aversion : old->stat.version))
        return ZNODE_BAD_VERSION;
    if (op->verb == ZNODE_DELETE && old->stat.children > 0)
        return ZNODE_NOT_EMPTY;
    if (op->verb == ZNODE_DELETE) {
        erase(m, node);
    } else if (op->verb == ZNODE_SET_DATA) {
        fill(m, revise(m, node), op);
        node->newest->stat.version++;
        outcome->stat = node->newest->stat;
        happens(m, ZNODE_DATA_CHANGED, node);
    } else if (op->verb == ZNODE_SET_ACL) {
        revise(m, node)->rights = op->acl[0].rights;
        node->newest->stat.aversion++;
        outcome->stat = node->newest->stat;
    }
    return ZNODE_OK;
}

static void operate_all(struct tree_model *m, const struct znode_command *z)
{
    struct tree_write *w = arena_zero(&m->truth->arena, sizeof *w);
    uint32_t changes = m->changes_count;
    ensure(z->ops_count > 0 && z->ops_count <= TREE_OPS_MAX);
    w->zxid = ++m->zxid;
    map_put(&m->writes, write_key(&z->session, z->ops[0].label), w);
    for (uint32_t i = 0; i < z->ops_count && w->error == ZNODE_OK; i++) {
        w->error = operate(m, z, &z->ops[i], &w->outcomes[i]);
        w->failed = w->error != ZNODE_OK ? i : 0;
    }
    if (w->error == ZNODE_OK)
        return;
    m->changes_count = changes;
    for (struct tree_node *node = m->nodes; node != NULL; node = node->next) {
        while (node->newest != NULL && node->newest->zxid == m->zxid)
            node->newest = node->newest->before;
    }
}

/* --- Sessions and time ----------------------------------------------------------------------- */

static void touch(struct tree_model *m, struct tree_session *s)
{
    s->due = m->truth->clock.now + s->connected.timeout_ms;
    s->touched_ns = m->truth->now;
}

static void attach(struct tree_model *m, struct tree_session *s, const struct znode_session *asked)
{
    if (asked->id == 0) {
        struct tree_session **end = &m->sessions;
        while (*end != NULL)
            end = &(*end)->next;
        s = *end = arena_zero(&m->truth->arena, sizeof *s);
        s->connected = *asked;
        s->connected.id = UINT64_C(1) << 56 | ++m->zxid;
        s->connected.epoch = 0;
        m->sessions_live++;
    }
    if (s == NULL || s->ended ||
        memcmp(s->connected.password, asked->password, ZNODE_PASSWORD_SIZE) != 0)
        return;
    s->connected.epoch++;
    s->incarnation = m->truth->incarnation;
    s->slot = m->truth->slot + 1;
    touch(m, s);
}

static void end_session(struct tree_model *m, struct tree_session *s)
{
    s->ended = true;
    s->due = CLOCK_NEVER;
    s->slot = m->truth->slot + 1;
    m->sessions_live--;
    m->zxid++;
    for (struct tree_node *node = m->nodes; node != NULL; node = node->next) {
        if (tree_version(node, m->zxid) != NULL && node->newest->stat.owner == s->connected.id)
            erase(m, node);
    }
}

/* Of those that are due together, nodes come first, from the top down. False: none is due. */
static bool run_timer(struct tree_model *m)
{
    const struct clock *clock = &m->truth->clock;
    struct tree_node *node = NULL;
    struct tree_session *session = NULL;
    uint64_t due = clock->now + 1;
    for (struct tree_node *p = m->nodes; p != NULL; p = p->next) {
        const struct tree_version *v = tree_version(p, m->zxid);
        if (v != NULL && (v->due < due || (v->due == due && node && p->depth < node->depth)))
            due = (node = p)->newest->due;
    }
    for (struct tree_session *s = m->sessions; s != NULL; s = s->next) {
        if (s->due < due)
            due = (session = s)->due;
    }
    if (session != NULL && clock->now < clock->base + session->connected.timeout_ms) {
        session->due = clock->base + session->connected.timeout_ms;
    } else if (session != NULL) {
        session->expired_ns = m->truth->now;
        end_session(m, session);
    } else if (node != NULL && node->newest->stat.children > 0) {
        node->newest->due = CLOCK_NEVER;
    } else if (node != NULL) {
        m->zxid++;
        erase(m, node);
    }
    return due <= clock->now;
}

void tree_model_apply(struct truth *truth, const struct command *command)
{
    struct tree_model *m = truth->tree;
    const struct znode_command *z = ZNODE_COMMAND(command);
    if (m == NULL)
        return;
    if (command->kind == COMMAND_TICK) {
        while (command->tick.owner != 0 && run_timer(m))
            continue;
        return;
    }
    struct tree_session *s = tree_session(m, z->session.id);
    if (command->kind == COMMAND_ZNODE_CONNECT)
        attach(m, s, &z->session);
    else if (s == NULL || s->ended || s->connected.epoch != z->session.epoch ||
             s->incarnation != truth->incarnation)
        return;
    else if (command->kind == COMMAND_ZNODE_TOUCH)
        touch(m, s);
    else if (command->kind == COMMAND_ZNODE_CLOSE)
        end_session(m, s);
    else
        operate_all(m, z);
}

struct tree_model *tree_model_new(struct truth *truth)
{
    static const struct {
        const char *path;
        uint32_t rights;
        struct znode_stat stat;
    } first[] = {
        {"/", ZNODE_MAY_ALL, {.cversion = -1, .children = 1}},
        {"/zookeeper", ZNODE_MAY_ALL, {.cversion = -2, .children = 2}},
        {ZNODE_CONFIG_PATH, ZNODE_MAY_READ, {.version = -1, .aversion = -1}},
        {ZNODE_QUOTA_PATH, ZNODE_MAY_ALL, {0}},
    };
    struct tree_model *m = mem_alloc(truth->mem, sizeof *m);
    *m = (struct tree_model){.truth = truth, .zxid = ZXID_FIRST};
    map_init(&m->writes, truth->mem);
    for (size_t i = 0; i < sizeof first / sizeof *first; i++) {
        struct tree_version *v = revise(m, tree_node(m, bytes_text(first[i].path)));
        v->rights = first[i].rights;
        v->stat = first[i].stat;
    }
    return truth->tree = m;
}
