#include "client/rpc.h"

#include "client/client.h"

#include <time.h>

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND + (uint64_t)now.tv_nsec;
}

void rpc_forget(struct rpc *rpc)
{
    if (rpc->response != NULL)
        protobuf_c_message_free_unpacked(rpc->response, NULL);
    rpc->response = NULL;
}

static void on_rpc_message(struct grpc_call *call, struct bytes message)
{
    struct rpc *rpc = call->owner;
    rpc_forget(rpc);
    if (message_is_shallow(rpc->method->response, message))
        rpc->response =
            protobuf_c_message_unpack(rpc->method->response, NULL, message.size, message.data);
    if (rpc->response != NULL && rpc->on_response != NULL)
        rpc->on_response(rpc->owner, rpc->response);
}

static void on_rpc_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct rpc *rpc = call->owner;
    rpc->status = *status;
    rpc->ended_ns = now_ns();
    rpc->done = true;
    if (status->code == GRPC_OK && rpc->response == NULL)
        grpc_status_set(&rpc->status, GRPC_INTERNAL, "malformed response");
}

void rpc_init(struct rpc *rpc)
{
    memset(rpc, 0, sizeof *rpc);
    grpc_call_init(&rpc->call);
    rpc->call.on_message = on_rpc_message;
    rpc->call.on_end = on_rpc_end;
    rpc->call.owner = rpc;
}

void rpc_release(struct rpc *rpc)
{
    grpc_call_release(&rpc->call);
    rpc_forget(rpc);
}

bool rpc_start(struct rpc *rpc, struct grpc_connection *connection, const struct rpc_method *method,
               const ProtobufCMessage *request, uint64_t timeout_ms)
{
    rpc_forget(rpc);
    rpc->method = method;
    rpc->done = false;
    rpc->started_ns = now_ns();
    if (connection->state != GRPC_CLOSED) /* the loop may not have run for a while */
        grpc_client_clock(connection->client);
    grpc_call_begin(&rpc->call);
    if (grpc_call_pack(&rpc->call, request) &&
        grpc_call_start(&rpc->call, connection, method->path, timeout_ms, false))
        return true;
    rpc->done = true;
    rpc->status = (struct grpc_status){.code = GRPC_UNAVAILABLE, .cause = connection->cause};
    memcpy(rpc->status.message, connection->error, sizeof connection->error);
    return false;
}

void rpc_stream_send(struct rpc *rpc, struct grpc_connection *connection,
                     const struct rpc_method *method, const ProtobufCMessage *request)
{
    bool begins = !grpc_call_active(&rpc->call);
    rpc->method = method;
    rpc->done = false;
    rpc->status = (struct grpc_status){.code = GRPC_OK};
    if (begins)
        grpc_call_begin(&rpc->call);
    bool packed = grpc_call_pack(&rpc->call, request);
    if (packed && !begins) {
        grpc_call_push(&rpc->call, false);
    } else if (!packed || !grpc_call_start(&rpc->call, connection, method->path, 0, true)) {
        rpc->done = true;
        rpc->status.code = GRPC_UNAVAILABLE;
    }
}
