/* Calls a method at several endpoints at once, for commands that query each member. Each target has
 * its own connection and call, on the session's loop, and nothing is retried. */
#include "session/session.h"

#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#define SLOW_LOOKUP_MS 500

/* Only the resolver's preferred IP family counts, or a dual-stack member would appear twice. A name
 * with one address stays a name. */
static size_t expand(const struct grpc_endpoint *listed, const struct grpc_addresses *found,
                     struct grpc_endpoint *ret_endpoints)
{
    size_t count = 0;
    for (uint32_t i = 0; i < found->count; i++) {
        if (found->of[i].any.sa_family == found->of[0].any.sa_family)
            ret_endpoints[count++] = grpc_endpoint_pin(listed, &found->of[i]);
    }
    if (count <= 1)
        ret_endpoints[0] = *listed;
    return max_u64(count, 1);
}

struct name {
    int lookup; /* -1: none */
    bool pending;
    struct grpc_addresses found;
};

/* Waits for all lookups until the timeout, but only briefly once another endpoint can be dialled.
 * Returns whether that took long. */
static bool await_names(struct session *session, struct name *names, size_t count)
{
    uint64_t began_ms = grpc_client_clock(session->client.grpc);
    struct pollfd *waiting = allocated(calloc(count, sizeof *waiting));
    for (;;) {
        uint64_t limit_ms = session->timeout_ms;
        nfds_t pending = 0;
        for (size_t i = 0; i < count; i++) {
            struct name *name = &names[i];
            name->pending = name->lookup >= 0 && !grpc_lookup_read(name->lookup, &name->found);
            if (name->pending)
                waiting[pending++] = (struct pollfd){.fd = name->lookup, .events = POLLIN};
            else if (name->lookup < 0 || name->found.count > 0)
                limit_ms = min_u64(limit_ms, SLOW_LOOKUP_MS);
        }
        uint64_t waited_ms = grpc_client_clock(session->client.grpc) - began_ms;
        if (pending == 0 || waited_ms >= limit_ms) {
            free(waiting);
            return waited_ms >= SLOW_LOOKUP_MS;
        }
        (void)poll(waiting, pending, GRPC_TICK_MS);
        uv_run(&session->client.loop, UV_RUN_NOWAIT);
    }
}

void session_resolve(struct session *session)
{
    const struct grpc_endpoint *listed = session->synod->endpoints;
    size_t count = session->synod->endpoints_count;
    struct grpc_client *grpc = session->client.grpc;
    struct name *names = allocated(calloc(count, sizeof *names));
    for (size_t i = 0; i < count; i++)
        names[i].lookup =
            grpc_endpoint_is_name(&listed[i]) ? grpc_lookup_resume(grpc, &listed[i].url) : -1;
    bool slow = await_names(session, names, count);
    free(session->resolved);
    session->endpoints = session->resolved =
        allocated(calloc(count * GRPC_ADDRESSES_MAX, sizeof *session->resolved));
    session->endpoints_count = 0;
    for (size_t i = 0; i < count; i++) {
        size_t added =
            expand(&listed[i], &names[i].found, &session->endpoints[session->endpoints_count]);
        session->endpoints_count += added;
        if (names[i].lookup >= 0 && added == 1 && (slow || names[i].pending))
            grpc_lookup_park(grpc, &listed[i].url, names[i].lookup); /* for its connection */
        else if (names[i].lookup >= 0)
            close(names[i].lookup);
    }
    free(names);
}

void session_roster_open(struct session *session, struct roster *ret_roster)
{
    *ret_roster =
        (struct roster){&session->client.loop, session->client.grpc, session->synod->timeout_ms,
                        .confidential = session->login.name[0] != '\0'};
    session_resolve(session);
    roster_open(ret_roster, session->endpoints, session->endpoints_count);
}

enum exit_code session_roster(struct session *session, struct roster *ret_roster)
{
    Etcdserverpb__MemberListRequest request = ETCDSERVERPB__MEMBER_LIST_REQUEST__INIT;
    enum exit_code code = session_try(session, &rpc_member_list, &request.base);
    session_roster_open(session, ret_roster);
    roster_learn(ret_roster, session_take_response(session));
    return code;
}

struct target *targets_ask(struct session *session, const struct rpc_method *method,
                           const struct grpc_endpoint *endpoints, size_t count)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT; /* it has no fields */
    (void)session_login(session); /* if that fails, the members say why */
    return targets_call(session, method, &request.base, session->synod->timeout_ms, endpoints,
                        count);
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

void targets_free(struct session *session, struct target *targets, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        rpc_release(&targets[i].rpc);
        grpc_connection_close(&targets[i].connection);
    }
    session_host_close_handles(&session->client);
    free(targets);
}
