/* Each target has a connection and a call of its own, on the session's loop. */
#include "cli/cli.h"

#include <stdlib.h>

struct target *targets_ask(struct session *session, const struct rpc_method *method,
                           const struct grpc_endpoint *endpoints, size_t count)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT; /* it has no fields */
    (void)session_login(session); /* if that fails, the members say why */
    return targets_call(session, method, &request.base, session->timeout_ms, endpoints, count);
}

struct target *targets_call(struct session *session, const struct rpc_method *method,
                            const ProtobufCMessage *request, uint64_t timeout_ms,
                            const struct grpc_endpoint *endpoints, size_t count)
{
    struct target *targets = allocated(calloc(count + 1, sizeof *targets));
    for (size_t i = 0; i < count; i++) {
        struct target *target = &targets[i];
        target->endpoint = &endpoints[i];
        target->connection.endpoints = target->endpoint;
        target->connection.endpoints_count = 1;
        target->connection.dial_timeout_ms = timeout_ms / 2;
        rpc_init(&target->rpc);
        grpc_connection_open(&target->connection, session->client.grpc);
        (void)rpc_start(&target->rpc, &target->connection, method, request, timeout_ms);
    }
    for (size_t i = 0; i < count; i++)
        while (!targets[i].rpc.done)
            uv_run(&session->client.loop, UV_RUN_ONCE);
    return targets;
}

const Etcdserverpb__StatusResponse *target_response(const struct target *target)
{
    return (const void *)target->rpc.response;
}

void targets_free(struct session *session, struct target *targets, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        rpc_release(&targets[i].rpc);
        grpc_connection_close(&targets[i].connection);
    }
    cli_host_close_handles(&session->client);
    free(targets);
}
