/* Answers ZooKeeper's read operations from this member's state. A read sets its watch atomically,
 * so no change is missed between the two. */
#include "service/znode/local/connection.h"

bool znode_needs_round(const struct znode_connection *c, const struct znode_read *read)
{
    return read->verb == ZNODE_SYNC || (read->verb < ZNODE_SYNC && c->client->linearizable);
}

bool znode_user_may_read(const struct znode_connection *c, struct bytes path)
{
    const struct authority authority = {.users = machine_users(replica_machine(c->replica))};
    const struct key_range range = {.key = path};
    return authorize_range(&authority, c->client->who, &range, PERMISSION_READ) == REFUSAL_NONE;
}

static enum znode_error read_node(struct znode_connection *c, struct znode_ids ids,
                                  struct znode_effort *effort, struct znode_found *found)
{
    const struct machine *machine = replica_machine(c->replica);
    enum znode_read_verb verb = found->read.verb;
    struct bytes path = found->read.path;
    uint32_t rights = verb == ZNODE_GET_ACL ? ZNODE_MAY_READ | ZNODE_MAY_ADMIN : ZNODE_MAY_READ;
    if (!znode_user_may_read(c, path))
        return ZNODE_NO_AUTH;
    bool exists = znode_get(machine, path, &found->node);
    if (!exists && verb != ZNODE_EXISTS)
        return ZNODE_NO_NODE;
    if (!exists && path.size > 0 && memchr(path.data, 0, path.size) != NULL)
        return ZNODE_BAD_ARGUMENTS;
    if (exists && !znode_allows(machine, found->node.acl, ids, rights, effort))
        return ZNODE_NO_AUTH;
    if (verb == ZNODE_GET_CHILDREN)
        found->names = znode_children(machine, path);
    else if (verb == ZNODE_GET_ACL)
        found->masked = !znode_allows(machine, found->node.acl, ids, ZNODE_MAY_ADMIN, effort);
    else if (verb == ZNODE_GET_DESCENDANTS)
        found->number = znode_descendants(machine, path, NULL);
    if (found->read.watch != 0 && verb <= ZNODE_GET_CHILDREN)
        (void)znode_watch(c, path,
                          verb == ZNODE_GET_CHILDREN ? ZNODE_WATCH_CHILDREN : ZNODE_WATCH_DATA, 0);
    return exists ? ZNODE_OK : ZNODE_NO_NODE;
}

/* Restores a watch from the client's previous connection, or fires it if the client has missed a
 * change. As in a live change, a watch is consumed even if the node's ACL hides the event. A
 * deleted node has no ACL any more, and `exists` shows any client that it is gone. */
static void rewatch(struct znode_connection *c, const struct znode_read *read, uint64_t since,
                    struct znode_ids ids, struct znode_effort *effort)
{
    const struct machine *machine = replica_machine(c->replica);
    bool children = read->verb == ZNODE_REWATCH_CHILDREN;
    struct znode node;
    bool exists = znode_get(machine, read->path, &node);
    enum znode_event event = exists ? ZNODE_CREATED : ZNODE_DELETED;
    bool missed = exists == (read->verb == ZNODE_REWATCH_EXISTS);
    if (exists && !missed) {
        event = children ? ZNODE_CHILDREN_CHANGED : ZNODE_DATA_CHANGED;
        missed = (int64_t)(children ? node.stat.pzxid : node.stat.mzxid) > (int64_t)since;
    }
    if (!missed || !znode_user_may_read(c, read->path))
        (void)znode_watch(c, read->path, children ? ZNODE_WATCH_CHILDREN : ZNODE_WATCH_DATA, 0);
    else if (!exists || znode_allows(machine, node.acl, ids, ZNODE_MAY_READ, effort))
        c->client->callbacks->on_event(c->client, event, read->path, UINT64_MAX);
}

static enum znode_error read_one(struct znode_connection *c, uint64_t since, uint32_t ids,
                                 struct znode_effort *effort, struct znode_found *found)
{
    const struct znode_read *read = &found->read;
    if (c->read_only && znode_needs_round(c, read))
        return ZNODE_NOT_READ_ONLY;
    if (!znode_affords(effort)) {
        /* Clients ignore the answer to SetWatches, so an error would lose watches silently. */
        if (read->verb >= ZNODE_REWATCH_DATA)
            znode_close(c, ZNODE_CLOSED_WATCHES);
        return ZNODE_BAD_ARGUMENTS;
    }
    /* Memory for watches is shared, so unauthenticated clients must not exhaust it. */
    const struct users *users = machine_users(replica_machine(c->replica));
    if ((read->verb == ZNODE_ADD_WATCH || read->verb >= ZNODE_REWATCH_DATA) && users->enabled &&
        (c->client->who == NULL || users->provisional))
        return ZNODE_NO_AUTH;
    if (read->verb <= ZNODE_GET_DESCENDANTS)
        return read_node(c, (struct znode_ids){c->client->ids.items, ids}, effort, found);
    if (read->verb == ZNODE_CHECK_WATCHES || read->verb == ZNODE_REMOVE_WATCHES) {
        unsigned remove = read->verb == ZNODE_REMOVE_WATCHES ? read->watch : 0;
        return znode_watch(c, read->path, 0, remove) & read->watch ? ZNODE_OK : ZNODE_NO_WATCHER;
    }
    if (read->verb == ZNODE_GET_EPHEMERALS)
        found->names =
            znode_ephemerals(replica_machine(c->replica), c->client->session.id, read->path);
    else if (read->verb == ZNODE_ADD_WATCH)
        (void)znode_watch(c, read->path, read->watch, 0);
    else if (read->verb >= ZNODE_REWATCH_DATA)
        rewatch(c, read, since, (struct znode_ids){c->client->ids.items, ids}, effort);
    return ZNODE_OK;
}

void znode_read(struct znode_connection *c, const struct znode_request *request, uint32_t ids)
{
    struct arena *arena = &c->znodes->scratch;
    struct znode_found *found = arena_zero(arena, request->count * sizeof *found);
    struct znode_effort effort = {0};
    for (uint32_t i = 0; i < request->count && c->client != NULL; i++) {
        found[i].read = request->reads[i];
        found[i].error = read_one(c, request->since, ids, &effort, &found[i]);
    }
    znode_answer(c, &(struct znode_answer){.kind = ZNODE_REQUEST_READ,
                                           .tag = request->tag,
                                           .count = request->count,
                                           .found = found});
    arena_reset(arena);
}
