/* gRPC's status codes, and their names as Go prints them and metrics use them. */
#ifndef SYNOD_NET_GRPC_CODE_H
#define SYNOD_NET_GRPC_CODE_H

/* An HTTP/2 setting from the experimental range, which other servers ignore. The `synod` command
 * sends it, so that a member can admit the operator when a leak has used up its connections. */
#define GRPC_SETTING_OPERATOR 0xf5d0

enum grpc_code {
    GRPC_OK = 0,
    GRPC_CANCELED = 1,
    GRPC_UNKNOWN = 2,
    GRPC_INVALID_ARGUMENT = 3,
    GRPC_DEADLINE_EXCEEDED = 4,
    GRPC_NOT_FOUND = 5,
    GRPC_ALREADY_EXISTS = 6,
    GRPC_PERMISSION_DENIED = 7,
    GRPC_RESOURCE_EXHAUSTED = 8,
    GRPC_FAILED_PRECONDITION = 9,
    GRPC_ABORTED = 10,
    GRPC_OUT_OF_RANGE = 11,
    GRPC_UNIMPLEMENTED = 12,
    GRPC_INTERNAL = 13,
    GRPC_UNAVAILABLE = 14,
    GRPC_DATA_LOSS = 15,
    GRPC_UNAUTHENTICATED = 16,
};
#define GRPC_CODES 17

/* A static string such as "DeadlineExceeded"; "Unknown" for an invalid code. */
const char *grpc_code_name(unsigned code);

/* In synod.v1, GRPC_UNKNOWN with this message prefix means that a write may have been applied. */
#define GRPC_OUTCOME_UNKNOWN "synod: outcome unknown"

/* Part of each refusal by a member that serves only root (machine/auth/setup.h). */
#define GRPC_IN_SETUP "until authentication is enabled"

/* Clients recognize these errors by how their texts begin. The request has changed nothing. */
#define GRPC_PREFIX_MOVED_HEAD "synod: prefix moved"
#define GRPC_PREFIX_MOVING_HEAD "synod: prefix is moving"
#define GRPC_PREFIX_MOVED                                                                          \
    GRPC_PREFIX_MOVED_HEAD ": another cluster has these keys; see `synod shard list`"
#define GRPC_PREFIX_UNCONFIRMED                                                                    \
    GRPC_PREFIX_MOVED_HEAD                                                                         \
    ": this cluster was restored or recovered, and names no target; unless it is a test "          \
    "copy, run `synod shard repair PREFIX --to TARGET` on it"
#define GRPC_PREFIX_MOVING                                                                         \
    GRPC_PREFIX_MOVING_HEAD ": nothing was changed; retry, or see `synod shard list`"

/* Whole texts, with GRPC_UNAVAILABLE. The request may be sent again at once. */
#define GRPC_MEMBER_PAUSED                                                                         \
    "synod: this member was paused or had fallen behind: nothing was changed, retry"
#define GRPC_PROXY_PAUSED "synod: this proxy was paused: nothing was changed, retry"

#endif
