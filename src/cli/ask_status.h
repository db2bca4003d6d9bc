/* Ask status: several members are asked for their status at once. One that does not answer costs
 * the timeout, never the answers of the others. */
#ifndef SYNOD_CLI_ASK_STATUS_H
#define SYNOD_CLI_ASK_STATUS_H

#include "cli/membership.h"
#include "cli/session.h"

/* --cluster */
extern const struct option targets_flags[];

struct target {
    const struct grpc_endpoint *endpoint; /* borrowed */
    struct grpc_connection connection;
    struct rpc rpc;
};

/* Where the members take clients; those that say so. Free with free(). */
struct grpc_endpoint *members_endpoints(const struct membership *list, size_t *ret_count);
/* Calls a method that takes an empty request at all endpoints, and waits until each has answered or
 * will not. One target for each. */
struct target *targets_ask(struct session *session, const struct rpc_method *method,
                           const struct grpc_endpoint *endpoints, size_t count);
/* The same with any request and timeout, and without logging in. */
struct target *targets_call(struct session *session, const struct rpc_method *method,
                            const ProtobufCMessage *request, uint64_t timeout_ms,
                            const struct grpc_endpoint *endpoints, size_t count);
/* To rpc_status. NULL: it did not answer; rpc.status says why. */
const Etcdserverpb__StatusResponse *target_response(const struct target *target);
void targets_free(struct session *session, struct target *targets, size_t count);

#endif
