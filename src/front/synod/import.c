/* The services that `synod import` uses. synod.v1.Tree imports ZooKeeper's nodes with their whole
 * Stat, and synod.v1.Import imports etcd's history with its revisions. */
#include "front/synod/internal.h"
#include "service/consul/read.h"
#include "service/znode/read.h"

#define IMPORT_MAX 1000u
#define LEAVES_MAX 256u
#define PAGE_NODES_MAX 128u
#define PAGE_BYTES ((size_t)256 * 1024) /* a page ends with the node that reaches this */

static struct znode_op op_of(struct arena *arena, const Synod__V1__TreeNode *node)
{
    if (node->gone)
        return (struct znode_op){.verb = ZNODE_PRUNE, .path = message_bytes(node->path)};
    struct znode_acl *acl = arena_alloc(arena, node->n_acl * sizeof *acl);
    struct znode_stat *stat = arena_alloc(arena, sizeof *stat);
    for (size_t i = 0; i < node->n_acl; i++)
        acl[i] = (struct znode_acl){
            node->acl[i]->rights,
            {message_bytes(node->acl[i]->scheme), message_bytes(node->acl[i]->id)}};
    *stat = (struct znode_stat){.czxid = node->czxid,
                                .mzxid = node->mzxid,
                                .pzxid = node->pzxid,
                                .ctime = node->ctime,
                                .mtime = node->mtime,
                                .owner = node->owner,
                                .version = node->version,
                                .cversion = node->cversion,
                                .aversion = node->aversion,
                                .children = node->children};
    return (struct znode_op){.verb = ZNODE_COPY,
                             .path = message_bytes(node->path),
                             .data = message_bytes(node->data),
                             .null = node->null_data,
                             .acl = acl,
                             .acl_count = (uint32_t)node->n_acl,
                             .mode = node->mode,
                             .ttl_ms = node->ttl_ms,
                             .stat = stat};
}

static void on_imported(struct call *call, const struct result *result)
{
    Synod__V1__GraftResponse response = SYNOD__V1__GRAFT_RESPONSE__INIT;
    char text[256];
    if (ZNODE_RESULT(result)->error != ZNODE_OK) {
        snprintf(text, sizeof text,
                 "synod: node %u of the request failed with ZooKeeper error %d, and nothing was "
                 "changed: stop all other writers during an import",
                 ZNODE_RESULT(result)->failed + 1, ZNODE_RESULT(result)->error);
        call_fail_text(call, GRPC_FAILED_PRECONDITION, text);
        return;
    }
    response.zxid = znode_zxid(front_machine(call->front));
    call_reply(call, &response.base);
}

static void call_import(struct call *call, const void *message)
{
    const Synod__V1__GraftRequest *request = message;
    if (request->n_nodes > IMPORT_MAX || request->n_sessions > IMPORT_MAX) {
        call_refuse(call, REFUSAL_ZNODE_INVALID);
        return;
    }
    struct arena *arena = &call->front->arena;
    struct znode_op *ops = arena_alloc(arena, request->n_nodes * sizeof *ops);
    struct znode_session *sessions = arena_zero(arena, request->n_sessions * sizeof *sessions);
    for (size_t i = 0; i < request->n_nodes; i++)
        ops[i] = op_of(arena, request->nodes[i]);
    for (size_t i = 0; i < request->n_sessions; i++) {
        const Synod__V1__TreeSession *session = request->sessions[i];
        if (session->password.len != ZNODE_PASSWORD_SIZE)
            continue; /* its ID stays 0, so the command is refused */
        sessions[i] = (struct znode_session){.id = session->id, .timeout_ms = session->timeout_ms};
        memcpy(sessions[i].password, session->password.data, ZNODE_PASSWORD_SIZE);
    }
    const struct command command = {
        .kind = COMMAND_ZNODE_IMPORT,
        .payload = ZNODE_PAYLOAD(.zxid = request->zxid, .ops = ops,
                                 .ops_count = (uint32_t)request->n_nodes, .sessions = sessions,
                                 .sessions_count = (uint32_t)request->n_sessions)};
    call_submit(call, &command, on_imported);
}

/* May the client learn that this path exists below `top`? False: the call has failed. */
static bool may_list(struct call *call, struct bytes top, struct bytes path)
{
    bool may = protected_znodes_visible(call) ||
               znode_listable_part(front_machine(call->front), top, path).size == path.size;
    if (!may)
        protected_znodes_refuse(call);
    return may;
}

/* The same for a node's data and ACL. */
static bool may_describe(struct call *call, struct bytes path)
{
    const struct machine *machine = front_machine(call->front);
    struct znode node;
    bool may = protected_znodes_visible(call) || !znode_get(machine, path, &node) ||
               !znode_acl_protects(machine, node.acl);
    if (!may)
        protected_znodes_refuse(call);
    return may;
}

static void call_leaves(struct call *call, const void *message)
{
    const Synod__V1__LeavesRequest *request = message;
    struct bytes paths[LEAVES_MAX];
    ProtobufCBinaryData fields[LEAVES_MAX];
    Synod__V1__LeavesResponse response = SYNOD__V1__LEAVES_RESPONSE__INIT;
    response.paths = fields;
    response.n_paths = znode_leaves(front_machine(call->front), message_bytes(request->path),
                                    &call->front->arena, paths, LEAVES_MAX);
    for (size_t i = 0; i < response.n_paths; i++) {
        if (!may_list(call, message_bytes(request->path), paths[i]))
            return;
        fields[i] = message_data(paths[i]);
    }
    call_reply(call, &response.base);
}

/* Returns the size of its data and ACL. */
static size_t describe_node(struct call *call, Synod__V1__TreeNode *message)
{
    const struct machine *machine = front_machine(call->front);
    struct arena *arena = &call->front->arena;
    struct znode node;
    message->gone = !znode_get(machine, message_bytes(message->path), &node);
    if (message->gone)
        return 0;
    message->data = message_data(node.data);
    message->null_data = node.null;
    message->mode = node.mode;
    message->ttl_ms = node.ttl_ms;
    message->czxid = node.stat.czxid;
    message->mzxid = node.stat.mzxid;
    message->pzxid = node.stat.pzxid;
    message->ctime = node.stat.ctime;
    message->mtime = node.stat.mtime;
    message->owner = node.stat.owner;
    message->version = node.stat.version;
    message->aversion = node.stat.aversion;
    message->cversion = node.stat.cversion;
    message->children = node.stat.children;
    struct reader list = znode_acl_list(machine, node.acl);
    size_t size = node.data.size + reader_left(&list);
    for (struct znode_acl entry; znode_acl_next(&list, &entry);) {
        Synod__V1__TreeAcl *acl = message_new(arena, &synod__v1__tree_acl__descriptor);
        acl->rights = entry.rights;
        acl->scheme = message_data(entry.who.scheme);
        acl->id = message_data(entry.who.id);
        message->acl =
            arena_more(arena, message->acl, (uint32_t)message->n_acl, sizeof(Synod__V1__TreeAcl *));
        message->acl[message->n_acl++] = acl;
    }
    return size;
}

static struct bytes join(struct arena *arena, struct bytes a, struct bytes b)
{
    uint8_t *data = arena_alloc(arena, a.size + b.size);
    (void)bytes_copy(data, a);
    (void)bytes_copy(data + a.size, b);
    return bytes_of(data, a.size + b.size);
}

/* The node after `path`, depth first; empty at the end of the subtree. `path` may be deleted. */
static struct bytes next_path(struct call *call, struct bytes subtree, struct bytes path)
{
    struct arena *arena = &call->front->arena;
    for (struct bytes name, from = BYTES_EMPTY;;) {
        struct znode_names names = znode_children_from(front_machine(call->front), path, from);
        if (znode_names_next(&names, &name))
            return join(arena, path.size > 1 ? join(arena, path, bytes_text("/")) : path, name);
        if (path.size <= subtree.size)
            return BYTES_EMPTY;
        struct bytes parent = znode_parent(path);
        from = join(arena, bytes_from(path, parent.size + (parent.size > 1)), bytes_of("", 1));
        path = parent;
    }
}

static void call_read_nodes(struct call *call, const void *message)
{
    const Synod__V1__ReadNodesRequest *request = message;
    Synod__V1__TreeNode *nodes[PAGE_NODES_MAX];
    Synod__V1__ReadNodesResponse response = SYNOD__V1__READ_NODES_RESPONSE__INIT;
    struct bytes subtree = message_bytes(request->subtree);
    struct bytes path = message_bytes(request->after);
    bool lists = subtree.size > 0;
    struct znode top;
    if (lists && !call_require(
                     call,
                     znode_path_valid(subtree) &&
                         (path.size == 0 || (znode_path_valid(path) && bytes_begin(path, subtree))),
                     "synod: subtree must be a znode's path, and after a path in it"))
        return;
    for (size_t size = 0; response.n_nodes < PAGE_NODES_MAX && size < PAGE_BYTES;) {
        if (lists && path.size > 0)
            path = next_path(call, subtree, path);
        else if (lists && znode_get(front_machine(call->front), subtree, &top))
            path = subtree;
        if (lists ? path.size == 0 : response.n_nodes == request->n_paths)
            break;
        Synod__V1__TreeNode *node =
            message_new(&call->front->arena, &synod__v1__tree_node__descriptor);
        node->path = lists ? message_data(path) : request->paths[response.n_nodes];
        if (lists ? !may_list(call, subtree, path) : !may_describe(call, message_bytes(node->path)))
            return;
        size += node->path.len + (lists ? 0 : describe_node(call, node));
        nodes[response.n_nodes++] = node;
    }
    response.nodes = nodes;
    response.packet_bytes_max = call->front->config.editing.znode_bytes_max;
    response.skips_acls = call->front->config.editing.skip_acls;
    call_reply(call, &response.base);
}

static void call_copy(struct call *call, const void *message)
{
    const Synod__V1__CopyRequest *request = message;
    struct arena *arena = &call->front->arena;
    struct kv *changes = arena_alloc(arena, request->n_changes * sizeof *changes);
    struct lease_info *leases = arena_alloc(arena, request->n_leases * sizeof *leases);
    for (size_t i = 0; i < request->n_changes; i++) {
        const Mvccpb__KeyValue *kv = request->changes[i];
        changes[i] = (struct kv){message_bytes(kv->key),
                                 message_bytes(kv->value),
                                 kv->create_revision,
                                 kv->mod_revision,
                                 kv->version,
                                 .lease = kv->lease};
    }
    for (size_t i = 0; i < request->n_leases; i++)
        leases[i] =
            (struct lease_info){.id = request->leases[i]->id, .ttl = request->leases[i]->ttl};
    const struct command command = {
        .kind = COMMAND_COPY,
        .payload = COPY_PAYLOAD(.after = request->after, .upto = request->upto,
                                .without_past = request->without_past, .changes = changes,
                                .changes_count = (uint32_t)request->n_changes, .leases = leases,
                                .leases_count = (uint32_t)request->n_leases)};
    call_submit(call, &command, reply_empty);
}

static void call_import_limits(struct call *call, const void *message)
{
    Synod__V1__ImportLimitsResponse response = SYNOD__V1__IMPORT_LIMITS_RESPONSE__INIT;
    (void)message;
    response.request_bytes = call->front->config.request_bytes_max;
    call_reply(call, &response.base);
}

static void describe_sessions(const struct machine *machine,
                              const Synod__V1__ImportClientsRequest *request,
                              Synod__V1__ImportClientsResponse *response)
{
    struct znode_session session = {0};
    while (!response->has_zookeeper_clients && znode_session_next(machine, &session))
        response->has_zookeeper_clients = session.epoch > 0;
    response->has_zookeeper_session =
        znode_session(machine, request->zookeeper_session, &session) &&
        bytes_equal(bytes_of(session.password, ZNODE_PASSWORD_SIZE),
                    message_bytes(request->zookeeper_password));
    response->consul_sessions = consul_totals(machine).sessions;
}

static void call_clients(struct call *call, const void *message)
{
    const Synod__V1__ImportClientsRequest *request = message;
    struct front *front = call->front;
    Synod__V1__ImportClientsResponse response = SYNOD__V1__IMPORT_CLIENTS_RESPONSE__INIT;
    if (!call_require(call, request->prefix.len <= FENCE_PREFIX_MAX,
                      "synod: a prefix may have at most 256 bytes"))
        return;
    describe_sessions(front_machine(front), request, &response);
    if (front->config.consul_protocol != NULL) {
        response.consul_connections = front->config.consul_protocol->connections;
        response.consul_connections_total = front->config.consul_protocol->accepted;
    }
    if (request->observe)
        direct_observe(front, message_bytes(request->prefix));
    const struct direct_clients *direct = front->direct;
    if (direct != NULL && bytes_equal(message_bytes(request->prefix),
                                      bytes_of(direct->prefix, direct->prefix_size))) {
        response.n_direct = direct->count;
        response.direct =
            message_list(&front->arena, &synod__v1__direct_client__descriptor, direct->count);
        for (size_t i = 0; i < direct->count; i++) {
            response.direct[i]->host =
                arena_string(&front->arena, load_name_bytes(&direct->clients[i].host));
            response.direct[i]->user = message_data(load_name_bytes(&direct->clients[i].user));
        }
    }
    call_reply(call, &response.base);
}

const struct method import_methods[] = {
    {"Clients", NULL, ACCESS_ROOT, .fresh = true, .request = call_clients},
    {"Limits", NULL, ACCESS_ROOT, .fresh = true, .request = call_import_limits},
    {"Copy", NULL, ACCESS_ROOT, .fresh = true, .request = call_copy},
    {0},
};

const struct method tree_methods[] = {
    {"Graft", NULL, ACCESS_ROOT, .fresh = true, .request = call_import},
    {"Leaves", NULL, ACCESS_ROOT, .fresh = true, .request = call_leaves},
    {"ReadNodes", NULL, ACCESS_ROOT, .fresh = true, .request = call_read_nodes},
    {0},
};
