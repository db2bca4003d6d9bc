/*
 * Writes imported znodes and sessions to the cluster in batches.
 *
 * One request is in flight at a time, and an unknown outcome ends the import: after a retry, the
 * first attempt could still be applied on top of newer requests.
 */
#include "migrate/zookeeper/graft.h"
#include "migrate/copy/record.h"
#include "session/copying.h"

#define BATCH_BYTES_MAX ((size_t)256 * 1024) /* a larger node is written alone */

static const struct rpc_method rpc_graft = {"/synod.v1.Tree/Graft",
                                            &synod__v1__graft_response__descriptor, "import again"};
static const struct rpc_method rpc_leaves = {"/synod.v1.Tree/Leaves",
                                             &synod__v1__leaves_response__descriptor, NULL};

/* --- Writing --------------------------------------------------------------------------------- */

void graft_flush(struct graft *g)
{
    struct import *import = g->import;
    Synod__V1__GraftRequest request = SYNOD__V1__GRAFT_REQUEST__INIT;
    /* The source's zxid may advance, even through elections, while its clients migrate. */
    request.zxid = g->zxid + ZXID_BUMP;
    request.nodes = g->nodes;
    request.n_nodes = g->nodes_count;
    request.sessions = g->sessions;
    request.n_sessions = g->sessions_count;
    if (request.n_nodes + request.n_sessions > 0)
        record_before_write(import);
    if (import->code == EXIT_CODE_OK && request.n_nodes + request.n_sessions > 0) {
        import->code = session_try(import->session, &rpc_graft, &request.base);
        import_explain(import, &rpc_graft, import->code);
        import_progress(import);
        if (import->code != EXIT_CODE_OK && request.n_nodes > 0 && import_too_large(import))
            print_safely(stderr,
                         "The request with the node %s has %zu bytes. Raise --max-request-bytes on "
                         "every member, and import again.\n",
                         check_name(bytes_pb(request.nodes[0]->path)).text,
                         protobuf_c_message_get_packed_size(&request.base));
    }
    g->nodes_count = g->sessions_count = 0;
    arena_reset(&import->arena);
}

static void describe(struct arena *arena, const struct znode_op *op, Synod__V1__TreeNode *node)
{
    node->data = copying_keep(arena, op->data);
    node->null_data = op->null;
    node->mode = op->mode;
    node->ttl_ms = op->ttl_ms;
    node->czxid = op->stat->czxid;
    node->mzxid = op->stat->mzxid;
    node->pzxid = op->stat->pzxid;
    node->ctime = op->stat->ctime;
    node->mtime = op->stat->mtime;
    node->owner = op->stat->owner;
    node->version = op->stat->version;
    node->aversion = op->stat->aversion;
    node->cversion = op->stat->cversion;
    node->children = op->stat->children;
    node->n_acl = op->acl_count;
    node->acl = arena_alloc(arena, op->acl_count * sizeof(Synod__V1__TreeAcl *));
    for (uint32_t i = 0; i < op->acl_count; i++) {
        Synod__V1__TreeAcl *acl = node->acl[i] = arena_alloc(arena, sizeof *acl);
        synod__v1__tree_acl__init(acl);
        acl->rights = op->acl[i].rights;
        acl->scheme = copying_keep(arena, op->acl[i].who.scheme);
        acl->id = copying_keep(arena, op->acl[i].who.id);
    }
}

size_t graft_node_bytes(const struct znode_op *op)
{
    size_t size = op->path.size + op->data.size;
    for (uint32_t i = 0; i < op->acl_count; i++)
        size += op->acl[i].who.scheme.size + op->acl[i].who.id.size;
    return size;
}

void graft_node(struct graft *g, const struct znode_op *op)
{
    if (g->import->arena.used + graft_node_bytes(op) > BATCH_BYTES_MAX)
        graft_flush(g);
    Synod__V1__TreeNode *node = arena_alloc(&g->import->arena, sizeof *node);
    if (!znode_path_valid(op->path) || op->acl_count > ZNODE_ACL_MAX)
        import_fail(g->import, EXIT_CODE_FAILED,
                    "%.*s: the limits are %u bytes per path and %u entries per ACL: change this "
                    "node at the source",
                    (int)op->path.size, (const char *)op->path.data, ZNODE_PATH_MAX, ZNODE_ACL_MAX);
    synod__v1__tree_node__init(node);
    node->path = copying_keep(&g->import->arena, op->path);
    node->gone = op->verb == ZNODE_PRUNE;
    if (node->gone) {
        g->import->deleted++;
    } else {
        g->import->written++;
        describe(&g->import->arena, op, node);
    }
    g->nodes[g->nodes_count++] = node;
    if (g->nodes_count == GRAFT_BATCH_MAX || g->import->arena.used > BATCH_BYTES_MAX)
        graft_flush(g);
}

void graft_session(struct graft *g, const struct znode_session *session)
{
    Synod__V1__TreeSession *message = arena_alloc(&g->import->arena, sizeof *message);
    synod__v1__tree_session__init(message);
    message->id = session->id;
    message->timeout_ms = session->timeout_ms;
    message->password =
        copying_keep(&g->import->arena, bytes_of(session->password, ZNODE_PASSWORD_SIZE));
    g->sessions[g->sessions_count++] = message;
    g->sessions_written++;
    if (g->sessions_count == GRAFT_BATCH_MAX)
        graft_flush(g);
}

/* --- The destination path -------------------------------------------------------------------- */

/* Does the cluster have nodes there, other than the built-in ones? `prune` deletes some leaves. */
static bool occupied(struct graft *g, struct bytes path, bool prune)
{
    struct import *import = g->import;
    Synod__V1__LeavesRequest request = SYNOD__V1__LEAVES_REQUEST__INIT;
    bool found = false;
    request.path = copying_keep(&import->arena, path);
    if (import->code == EXIT_CODE_OK)
        import_note(import, import->session,
                    session_call(import->session, &rpc_leaves, &request.base));
    if (import->code != EXIT_CODE_OK)
        return false;
    Synod__V1__LeavesResponse *leaves = session_take_response(import->session);
    for (size_t i = 0; i < leaves->n_paths; i++) {
        const struct znode_op op = {.verb = ZNODE_PRUNE, .path = bytes_pb(leaves->paths[i])};
        found |= !znode_permanent(op.path);
        if (prune && !znode_permanent(op.path))
            graft_node(g, &op);
    }
    protobuf_c_message_free_unpacked(&leaves->base, NULL);
    graft_flush(g);
    return found;
}

bool graft_locate(struct graft *g)
{
    g->top = g->path;
    while (!znode_permanent(znode_parent(g->top)) && !occupied(g, znode_parent(g->top), false))
        g->top = znode_parent(g->top);
    return occupied(g, g->path, false);
}

void graft_prepare(struct graft *g)
{
    bool replace = g->import->replaces;
    while (occupied(g, g->path, replace)) {
        if (!replace)
            import_fail(g->import, EXIT_CODE_FAILED,
                        "a client has created nodes at %s during the checks: stop it, and import "
                        "again",
                        (const char *)g->path.data);
    }
}

bool path_within(struct bytes path, struct bytes top)
{
    return bytes_begin(path, top) &&
           (top.size == 1 || path.size == top.size || path.data[top.size] == '/');
}

bool graft_wants(const struct graft *g, struct bytes path)
{
    return !path_within(path, bytes_text(ZNODE_CONFIG_PATH)) && path_within(path, g->top) &&
           (path_within(path, g->path) || path_within(g->path, path));
}
