/* Calls a method at several endpoints at once, for commands that query each member. Each target has
 * its own connection and call, on the session's loop, and nothing is retried. */
#include "cli/cli.h"

#include <stdlib.h>

/* Only the resolver's preferred IP family counts, or a dual-stack member would appear twice. A name
 * with one address stays a name. */
static size_t expand(const struct grpc_endpoint *listed, struct grpc_endpoint *ret_endpoints)
{
    struct grpc_addresses found = {0};
    size_t count = 0;
    if (grpc_endpoint_is_name(listed))
        grpc_resolve(&listed->url, &found);
    for (uint32_t i = 0; i < found.count; i++) {
        if (found.of[i].any.sa_family == found.of[0].any.sa_family)
            ret_endpoints[count++] = grpc_endpoint_pin(listed, &found.of[i]);
    }
    if (count <= 1)
        ret_endpoints[0] = *listed;
    return max_u64(count, 1);
}

void session_resolve(struct session *session)
{
    const struct synod *client = session->synod;
    free(session->resolved);
    session->endpoints = session->resolved =
        allocated(calloc(client->endpoints_count * GRPC_ADDRESSES_MAX, sizeof *session->resolved));
    session->endpoints_count = 0;
    for (size_t i = 0; i < client->endpoints_count; i++)
        session->endpoints_count +=
            expand(&client->endpoints[i], &session->endpoints[session->endpoints_count]);
    (void)grpc_client_clock(session->client.grpc); /* timeouts count from here */
}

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

bool target_is_spare(const struct target *targets, size_t count, size_t index)
{
    const struct target *target = &targets[index];
    bool other_answered = false;
    for (size_t i = 0; i < count; i++)
        other_answered |= targets[i].rpc.status.answered &&
                          strcmp(targets[i].endpoint->name, target->endpoint->name) == 0;
    return grpc_endpoint_is_pinned(target->endpoint) && !target->rpc.status.sent && other_answered;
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
