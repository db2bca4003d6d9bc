/* The service synod.v1.Tree, by which `synod import zookeeper` writes nodes with their whole Stat.
 */
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"
#include "service/service.h"

#include <stdio.h>
#include <synod_tree.pb-c.h>

#define GRAFT_MAX 1000u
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

static void on_grafted(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    Synod__V1__GraftResponse response = SYNOD__V1__GRAFT_RESPONSE__INIT;
    char text[256];
    if (call == NULL)
        return;
    if (result->znode.error != ZNODE_OK) {
        snprintf(text, sizeof text,
                 "synod: node %u of the request gets ZooKeeper's error %d, and nothing was "
                 "changed: let nobody else write there during an import",
                 result->znode.failed + 1, result->znode.error);
        call_fail_text(call, GRPC_FAILED_PRECONDITION, text);
        return;
    }
    response.zxid = znode_zxid(replica_machine(call->front->replica));
    call_reply(call, &response.base);
}

void call_graft(struct call *call, struct bytes message)
{
    const Synod__V1__GraftRequest *request =
        call_decode(call, &synod__v1__graft_request__descriptor, message);
    if (request == NULL)
        return;
    if (request->n_nodes > GRAFT_MAX || request->n_sessions > GRAFT_MAX) {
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
            continue; /* without an id it is refused */
        sessions[i] = (struct znode_session){.id = session->id, .timeout_ms = session->timeout_ms};
        memcpy(sessions[i].password, session->password.data, ZNODE_PASSWORD_SIZE);
    }
    const struct command command = {.kind = COMMAND_ZNODE_GRAFT,
                                    .znode = {.zxid = request->zxid,
                                              .ops = ops,
                                              .ops_count = (uint32_t)request->n_nodes,
                                              .sessions = sessions,
                                              .sessions_count = (uint32_t)request->n_sessions}};
    call_submit(call, &command, on_grafted);
}

void call_leaves(struct call *call, struct bytes message)
{
    const Synod__V1__LeavesRequest *request =
        call_decode(call, &synod__v1__leaves_request__descriptor, message);
    if (request == NULL)
        return;
    struct bytes paths[LEAVES_MAX];
    ProtobufCBinaryData fields[LEAVES_MAX];
    Synod__V1__LeavesResponse response = SYNOD__V1__LEAVES_RESPONSE__INIT;
    response.paths = fields;
    response.n_paths =
        znode_leaves(replica_machine(call->front->replica), message_bytes(request->path),
                     &call->front->arena, paths, LEAVES_MAX);
    for (size_t i = 0; i < response.n_paths; i++)
        fields[i] = message_data(paths[i]);
    call_reply(call, &response.base);
}
