/* The error texts of streams, tokens, imports and shards. All others are those of front/etcd. */
#include "front/synod/internal.h"
#include "service/consul/command.h"
#include "service/kv/command.h"
#include "service/shard/command.h"
#include "service/stream/command.h"
#include "service/znode/command.h"

static const struct failure refusals[] = {
    [REFUSAL_NO_STREAM] = {GRPC_NOT_FOUND,
                           "synod: no such stream: publish to it or configure it first"},
    [REFUSAL_NO_GROUP] = {GRPC_NOT_FOUND,
                          "synod: the stream has no such group: configure it first"},
    [REFUSAL_GROUP_EXISTS] = {GRPC_FAILED_PRECONDITION,
                              "synod: the group already exists in this stream"},
    [REFUSAL_ID_NOT_GREATER] = {GRPC_INVALID_ARGUMENT,
                                "synod: the ID must be greater than the stream's last ID: leave it "
                                "empty to have one generated"},
    [REFUSAL_IDS_EXHAUSTED] = {GRPC_FAILED_PRECONDITION,
                               "synod: the stream has used the largest possible ID: delete it"},
    [REFUSAL_ID_BELOW_DELETED] = {GRPC_INVALID_ARGUMENT,
                                  "synod: the ID is smaller than that of a deleted entry"},
    [REFUSAL_ADDED_BELOW_LENGTH] =
        {GRPC_INVALID_ARGUMENT,
         "synod: the number of added entries is smaller than the stream's length"},
    [REFUSAL_STREAM_FULL] = {GRPC_RESOURCE_EXHAUSTED,
                             "synod: the queue is full: wait for its workers, or raise its limits"},
    [REFUSAL_GUARD] = {GRPC_ABORTED, "synod: a guard condition failed: nothing was changed"},
    [REFUSAL_NOT_LAST] = {GRPC_ALREADY_EXISTS,
                          "synod: the stream's last ID is not the one that you required: nothing "
                          "was published; read the newer entries, then retry"},
    [REFUSAL_LATE] = {GRPC_UNAVAILABLE, GRPC_MEMBER_PAUSED},
    [REFUSAL_TOKEN_OLD] = {GRPC_ABORTED, "synod: the entry was already settled, or delivered to "
                                         "another consumer: nothing was changed"},
    [REFUSAL_STREAM_INVALID] =
        {GRPC_INVALID_ARGUMENT,
         "synod: a request needs a stream, and entries with fields; a delay or a repeat ID needs "
         "an empty ID; durations must be from 0 to 139 years; dead letters need a separate stream"},
    [REFUSAL_NO_SESSION] = {GRPC_UNAVAILABLE,
                            "synod: the request's session has expired: nothing was changed, retry"},
    [REFUSAL_SESSION_MOVED] = {GRPC_UNAVAILABLE,
                               "synod: the member has restarted: nothing was changed, retry"},
    [REFUSAL_ZNODE_INVALID] =
        {GRPC_INVALID_ARGUMENT,
         "synod: a Graft request may have up to 1000 nodes and 1000 sessions; each session needs "
         "an ID and a 16-byte password, and the zxid must be below 2^62"},
    [REFUSAL_COPY_INVALID] = {GRPC_INVALID_ARGUMENT,
                              "synod: the imported changes or leases do not form a valid history"},
    [REFUSAL_COPY_MISPLACED] = {GRPC_FAILED_PRECONDITION,
                                "synod: the cluster is at a different revision than expected: stop "
                                "all other writers during an import"},
    [REFUSAL_CONSUL_INVALID] =
        {GRPC_INVALID_ARGUMENT,
         "synod: a Consul key must have 1 to 8192 bytes, a value at most 16 MiB, and an index at "
         "most 2^52; a token needs a user, a 16-byte ID and a 32-byte hash, and its description "
         "may have 512 bytes"},
    [REFUSAL_CONSUL_EXISTS] = {GRPC_ALREADY_EXISTS,
                               "synod: another token has this secret or ID: choose another secret, "
                               "or delete that token first"},
    [REFUSAL_CONSUL_NO_TOKEN] = {GRPC_NOT_FOUND,
                                 "synod: no token has this ID: see `synod user token list`"},
};

#define SHARD(refusal, text) [INDEX_OF(refusal)] = {GRPC_FAILED_PRECONDITION, "synod: " text}

static const struct failure shard_refusals[] = {
    [INDEX_OF(REFUSAL_SHARD_INVALID)] = {GRPC_INVALID_ARGUMENT,
                                         "synod: a prefix may have 256 bytes; a shard may have 16 "
                                         "local keys of 1 to 256 bytes, and "
                                         "4096 bytes of endpoints in ASCII"},
    SHARD(REFUSAL_SHARD_USED, "the target has been written to, has leases or an unfinished import, "
                              "or belongs to another move: use a new cluster"),
    SHARD(REFUSAL_SHARD_ATTEMPT, "another command has taken over this move, or has aborted it"),
    SHARD(REFUSAL_SHARD_TICKET,
          "this cluster is not the target of that move: see `synod shard list`"),
    SHARD(REFUSAL_SHARD_OVERLAP, "the prefix overlaps one that has moved: see `synod shard list`"),
    SHARD(REFUSAL_SHARD_SHARED_LEASE,
          "a lease has keys both inside and outside the prefix: give them separate leases"),
    SHARD(REFUSAL_SHARD_THAWED, "the freeze has ended before the move was committed: try again"),
    SHARD(REFUSAL_SHARD_NOT_MOVED, "this prefix has not moved: see `synod shard list`"),
    SHARD(REFUSAL_SHARD_TOO_MANY, "a cluster can move at most 64 prefixes"),
    SHARD(REFUSAL_SHARD_INCOMPLETE, "the target lacks data of the move: restore it from a backup "
                                    "that was taken after the move"),
    SHARD(REFUSAL_SHARD_NOT_RECEIVING,
          "this cluster is not receiving keys: see `synod shard list`"),
};

static struct failure of_refusal(enum refusal refusal)
{
    if (SERVICE_OF(refusal) == SERVICE_SHARD && INDEX_OF(refusal) < COUNT_OF(shard_refusals))
        return shard_refusals[INDEX_OF(refusal)];
    bool own = refusal < COUNT_OF(refusals) && refusals[refusal].text != NULL;
    return own ? refusals[refusal] : failure_of_refusal(refusal);
}

const struct error_texts synod_errors = {{[FAULT_NO_LEADER] = &failure_no_leader,
                                          [FAULT_STOPPED] = &failure_stopped,
                                          [FAULT_DEADLINE] = &failure_deadline,
                                          [FAULT_OVERLOADED] = &failure_too_many_requests,
                                          [FAULT_UPLOAD_STALLED] = &failure_upload_stalled,
                                          [FAULT_UNREAD] = &failure_not_taken},
                                         failure_of_status,
                                         of_refusal};
