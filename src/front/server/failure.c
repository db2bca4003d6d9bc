/* Generic error texts. An API normally provides its own (struct error_texts). */
#include "front/server/front.h"

static const struct failure no_leader = {GRPC_UNAVAILABLE, "no leader"};
static const struct failure stopped = {GRPC_UNAVAILABLE, "the member is shutting down"};
static const struct failure deadline = {GRPC_DEADLINE_EXCEEDED, "deadline exceeded"};
static const struct failure overloaded = {GRPC_RESOURCE_EXHAUSTED, "too many requests"};
static const struct failure stalled = {GRPC_UNAVAILABLE, "the request stopped arriving"};
static const struct failure unread = {GRPC_UNAVAILABLE, "the response was not read in time"};

static struct failure of_status(enum status status)
{
    if (status == STATUS_INSTALLING || status == STATUS_CATCHING_UP)
        return (struct failure){GRPC_UNAVAILABLE, status_text(status)};
    return status == STATUS_BUSY      ? overloaded
           : status == STATUS_STOPPED ? stopped
                                      : (struct failure){GRPC_UNAVAILABLE, "the request failed"};
}

static struct failure of_refusal(enum refusal refusal)
{
    return refusal == REFUSAL_DENIED
               ? (struct failure){GRPC_PERMISSION_DENIED, "permission denied"}
               : (struct failure){GRPC_FAILED_PRECONDITION, "the request was refused"};
}

const struct error_texts generic_errors = {{[FAULT_NO_LEADER] = &no_leader,
                                            [FAULT_STOPPED] = &stopped,
                                            [FAULT_DEADLINE] = &deadline,
                                            [FAULT_OVERLOADED] = &overloaded,
                                            [FAULT_UPLOAD_STALLED] = &stalled,
                                            [FAULT_UNREAD] = &unread},
                                           of_status,
                                           of_refusal};
