/* Adds, replaces and removes znodes, and keeps their parents, timers, ACL reference counts and
 * quotas consistent. An undo log lets a failed multi restore every row. */
#include "service/znode/edit.h"

/* The previous state of a row. */
struct undo {
    struct undo *earlier;
    struct bytes key;
    struct bytes value;
    bool existed;
};

/* --- Rows ------------------------------------------------------------------------------------ */

static struct keyspace *keys_of(const struct edit *e)
{
    return e->machine->keyspaces[KEYSPACE_ZNODES];
}

static void remember(struct edit *e, struct bytes key)
{
    if (!e->undoable)
        return;
    struct arena *arena = &e->machine->scratch;
    struct undo *undo = arena_alloc(arena, sizeof *undo);
    undo->earlier = e->undo;
    undo->key = arena_copy(arena, key);
    undo->existed = keyspace_get(keys_of(e), key, &undo->value);
    undo->value = arena_copy(arena, undo->value);
    e->undo = undo;
}

struct buffer *edit_buffer(struct edit *e)
{
    buffer_clear(&e->machine->row);
    return &e->machine->row;
}

void edit_put(struct edit *e, struct bytes key, struct bytes value)
{
    remember(e, key);
    keyspace_put(keys_of(e), key, value);
}

void edit_put_number(struct edit *e, struct bytes key, uint64_t number)
{
    uint8_t value[sizeof number];
    store_u64(value, number);
    edit_put(e, key, bytes_of(value, sizeof value));
}

void edit_delete(struct edit *e, struct bytes key)
{
    remember(e, key);
    (void)keyspace_delete(keys_of(e), key);
}

void edit_timer(struct edit *e, struct bytes subject, uint64_t ms)
{
    struct znode_key buffer;
    struct znode_key timer;
    struct bytes key = znode_key(&buffer, ZNODE_ROW_DUE, subject);
    struct reader old = znode_row(e->machine, key);
    if (!old.failed)
        edit_delete(e, znode_key_numbered(&timer, ZNODE_ROW_TIMER, read_u64(&old), subject));
    if (ms == CLOCK_NEVER) {
        edit_delete(e, key);
        return;
    }
    uint64_t due = e->machine->clock.now + ms;
    edit_put_number(e, key, due);
    edit_put(e, znode_key_numbered(&timer, ZNODE_ROW_TIMER, due, subject), BYTES_EMPTY);
}

/* --- Nodes ----------------------------------------------------------------------------------- */

static void note(struct edit *e, enum znode_event event, struct bytes path, uint64_t acl)
{
    e->changes = arena_more(&e->machine->scratch, e->changes, e->changes_count, sizeof *e->changes);
    e->changes[e->changes_count++] = (struct znode_change){event, path, acl};
}

void edit_store(struct edit *e, struct bytes path, const struct znode *node)
{
    znode_pack_put(e, path, znode_encode_node(&e->machine->scratch, node));
}

void edit_store_family(struct edit *e, struct bytes path, const struct znode *node)
{
    struct znode_key key;
    struct buffer *value = edit_buffer(e);
    ensure(node->parent);
    buffer_u32(value, node->creates);
    buffer_u32(value, node->stat.children);
    buffer_u64(value, node->stat.pzxid);
    edit_put(e, znode_key_family(&key, path), buffer_bytes(value));
}

/* Registers an ephemeral node with its session, or starts the timer of a TTL node or container. */
static void attach(struct edit *e, struct bytes path, const struct znode *node)
{
    struct znode_key key;
    if (node->mode == ZNODE_EPHEMERAL)
        edit_put(e, znode_key_numbered(&key, ZNODE_ROW_EPHEMERAL, node->stat.owner, path),
                 BYTES_EMPTY);
    else if (node->mode == ZNODE_TTL || (node->mode == ZNODE_CONTAINER && node->creates > 0))
        edit_timer(e, znode_key_node(&key, path), node->ttl_ms);
}

static void detach(struct edit *e, struct bytes path, const struct znode *node)
{
    struct znode_key key;
    if (node->mode == ZNODE_EPHEMERAL)
        edit_delete(e, znode_key_numbered(&key, ZNODE_ROW_EPHEMERAL, node->stat.owner, path));
    else if (node->mode != ZNODE_PERSISTENT)
        edit_timer(e, znode_key_node(&key, path), CLOCK_NEVER);
}

/* A TTL node that expired while it had children no longer has a timer, and is deleted now. */
static void became_empty(struct edit *e, struct bytes path, const struct znode *node)
{
    struct znode_key key;
    struct znode_key due;
    struct bytes subject = znode_key_node(&key, path);
    if (node->mode == ZNODE_CONTAINER)
        edit_timer(e, subject, node->ttl_ms);
    else if (node->mode == ZNODE_TTL &&
             znode_row(e->machine, znode_key(&due, ZNODE_ROW_DUE, subject)).failed)
        edit_timer(e, subject, 0);
}

static void count_child(struct edit *e, struct bytes path, struct znode *parent, bool comes)
{
    if (!parent->parent) {
        parent->parent = true;
        edit_store(e, path, parent);
    }
    parent->stat.children = comes ? parent->stat.children + 1 : parent->stat.children - 1;
    if (!e->imports) {
        parent->creates += comes;
        parent->stat.pzxid = e->zxid;
    }
    edit_store_family(e, path, parent);
    if (parent->stat.children == 0)
        became_empty(e, path, parent);
    note(e, ZNODE_CHILDREN_CHANGED, path, parent->acl);
}

void edit_add(struct edit *e, struct bytes path, const struct znode *node, struct znode *parent)
{
    edit_store(e, path, node);
    attach(e, path, node);
    znode_acl_use(e, node->acl, 1);
    note(e, ZNODE_CREATED, path, node->acl);
    count_child(e, znode_parent(path), parent, true);
    znode_quota_count(e, path, (struct znode_usage){1, (int64_t)node->data.size});
}

void edit_replace(struct edit *e, struct bytes path, const struct znode *old,
                  const struct znode *node)
{
    edit_store(e, path, node);
    if (node->acl != old->acl) {
        znode_acl_use(e, node->acl, 1);
        znode_acl_use(e, old->acl, -1);
    }
    bool set = node->stat.mzxid != old->stat.mzxid || node->stat.version != old->stat.version;
    if (e->imports || (set && node->mode == ZNODE_TTL)) {
        detach(e, path, old);
        attach(e, path, node);
    }
    if (set)
        note(e, ZNODE_DATA_CHANGED, path, node->acl);
    znode_quota_count(e, path,
                      (struct znode_usage){0, (int64_t)node->data.size - (int64_t)old->data.size});
}

void edit_remove(struct edit *e, struct bytes path)
{
    struct znode_key key;
    struct znode node;
    struct znode parent;
    if (!znode_get(e->machine, path, &node))
        return;
    znode_pack_put(e, path, BYTES_EMPTY);
    if (node.parent)
        edit_delete(e, znode_key_family(&key, path));
    detach(e, path, &node);
    znode_acl_use(e, node.acl, -1);
    note(e, ZNODE_DELETED, path, node.acl);
    if (znode_get(e->machine, znode_parent(path), &parent))
        count_child(e, znode_parent(path), &parent, false);
    znode_quota_count(e, path, (struct znode_usage){-1, -(int64_t)node.data.size});
}

/* --- Beginning and end ----------------------------------------------------------------------- */

/* The built-in nodes. As in ZooKeeper, they do not count as creates, so the cversions of their
 * parents are negative. */
static void make_first_nodes(struct edit *e)
{
    const struct znode_acl readable = {ZNODE_MAY_READ, {bytes_text("world"), bytes_text("anyone")}};
    const struct znode_op op = {.acl = &readable, .acl_count = 1};
    struct znode config = {.stat = {.version = -1, .aversion = -1}};
    bool valid = znode_acl_number(e, &op, (struct znode_ids){0}, &config.acl);
    ensure(valid);
    znode_acl_use(e, config.acl, 1);
    edit_store(e, bytes_text(ZNODE_CONFIG_PATH), &config);
    edit_store(e, bytes_text(ZNODE_QUOTA_PATH), &(struct znode){0});
    for (uint32_t children = 1; children <= 2; children++) {
        const struct znode node = {.parent = true, .stat.children = children};
        struct bytes path = bytes_text(children == 1 ? "/" : "/zookeeper");
        edit_store(e, path, &node);
        edit_store_family(e, path, &node);
    }
}

void edit_begin(struct edit *e, struct machine *machine, uint64_t floor)
{
    struct znode_key key;
    uint64_t last = znode_cache(machine)->zxid;
    *e = (struct edit){.machine = machine};
    if (last == 0) {
        make_first_nodes(e);
        uint64_t raised = machine_raised_to(machine);
        last = raised != 0 ? ZXID_RAISED + raised : ZXID_FIRST;
    }
    e->zxid = znode_cache(machine)->zxid = (last > floor ? last : floor) + 1;
    edit_put_number(e, znode_key(&key, ZNODE_ROW_ZXID, BYTES_EMPTY), e->zxid);
}

void edit_undo(struct edit *e)
{
    ensure(e->undoable || e->changes_count == 0);
    for (; e->undo != NULL; e->undo = e->undo->earlier) {
        if (e->undo->existed)
            keyspace_put(keys_of(e), e->undo->key, e->undo->value);
        else
            (void)keyspace_delete(keys_of(e), e->undo->key);
    }
    e->changes_count = 0;
}

void edit_end(struct edit *e)
{
    for (size_t i = 0; i < e->changes_count; i++)
        machine_emit(e->machine, SERVICE_ZNODE, &(struct znode_notice){.change = &e->changes[i]});
    e->undoable = false;
    znode_acl_sweep(e); /* last, because a deletion's event is checked against the node's ACL */
}
