/* The services that `synod import` uses. synod.v1.Tree imports ZooKeeper's nodes with their whole
 * Stat, and synod.v1.Import imports etcd's history with its revisions. */
#include "front/synod/internal.h"
#include "service/znode/read.h"

#define IMPORT_MAX 1000u
#define LEAVES_MAX 256u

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

static void call_leaves(struct call *call, const void *message)
{
    const Synod__V1__LeavesRequest *request = message;
    struct bytes paths[LEAVES_MAX];
    ProtobufCBinaryData fields[LEAVES_MAX];
    Synod__V1__LeavesResponse response = SYNOD__V1__LEAVES_RESPONSE__INIT;
    response.paths = fields;
    response.n_paths = znode_leaves(front_machine(call->front), message_bytes(request->path),
                                    &call->front->arena, paths, LEAVES_MAX);
    for (size_t i = 0; i < response.n_paths; i++)
        fields[i] = message_data(paths[i]);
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

const struct method import_methods[] = {
    {"Limits", NULL, ACCESS_ROOT, .fresh = true, .request = call_import_limits},
    {"Copy", NULL, ACCESS_ROOT, .fresh = true, .request = call_copy},
    {0},
};

const struct method tree_methods[] = {
    {"Graft", NULL, ACCESS_ROOT, .fresh = true, .request = call_import},
    {"Leaves", NULL, ACCESS_ROOT, .fresh = true, .request = call_leaves},
    {0},
};
