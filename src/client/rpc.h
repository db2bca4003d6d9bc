/* A gRPC call on one connection that decodes its responses. Unlike a task, it is never retried. */
#ifndef SYNOD_CLIENT_RPC_H
#define SYNOD_CLIENT_RPC_H

#include "client/grpc/grpc.h"

struct rpc_method {
    const char *path;
    const ProtobufCMessageDescriptor *response;
    const char *how_to_check; /* how a user can check an unknown outcome; NULL: it only reads */
};

/* One call with its decoded answer. */
struct rpc {
    struct grpc_call call;
    const struct rpc_method *method;
    ProtobufCMessage *response; /* owned; NULL unless the call succeeded */
    struct grpc_status status;
    bool done;
    uint64_t started_ns;
    uint64_t ended_ns;
    /* Called for each response message; may be NULL. */
    void (*on_response)(void *owner, const void *response);
    void *owner;
};

void rpc_init(struct rpc *rpc);
void rpc_release(struct rpc *rpc);
/* Frees the last response. */
void rpc_forget(struct rpc *rpc);
/* Starts a call; `done` is set when it ends. If the connection is down, it ends at once and this
 * returns false. */
bool rpc_start(struct rpc *rpc, struct grpc_connection *connection, const struct rpc_method *method,
               const ProtobufCMessage *request, uint64_t timeout_ms);

/* Sends a message on a stream, which it starts if that is not active. A failure sets `done`. */
void rpc_stream_send(struct rpc *rpc, struct grpc_connection *connection,
                     const struct rpc_method *method, const ProtobufCMessage *request);

static inline struct bytes bytes_pb(ProtobufCBinaryData data)
{
    return bytes_of(data.data, data.len);
}

#endif
