/* etcd's error catalog: the server's faults, the refusals of the state machine, and the statuses of
 * replica requests. Clients compare the texts that etcd defines, so those must not change. */
#include "front/etcd/handler.h"
#include "quorum/releases.h"
#include "service/lock/command.h"

const struct failure failure_no_leader = {GRPC_UNAVAILABLE, "etcdserver: no leader"};
const struct failure failure_not_leader = {GRPC_FAILED_PRECONDITION, "etcdserver: not leader"};
const struct failure failure_stopped = {GRPC_UNAVAILABLE, "etcdserver: server stopped"};
const struct failure failure_deadline = {GRPC_DEADLINE_EXCEEDED, "context deadline exceeded"};
const struct failure failure_too_many_requests = {GRPC_RESOURCE_EXHAUSTED,
                                                  "etcdserver: too many requests"};
const struct failure failure_upload_stalled = {
    GRPC_UNAVAILABLE, "synod: the request stopped arriving and was not executed; send it again"};
const struct failure failure_not_taken = {
    GRPC_UNAVAILABLE, /* so that watch clients resume where they were */
    "etcdserver: the response was not read in time, and its memory was needed; retry the request"};

static const struct failure refusals[] = {
    [REFUSAL_COMPACTED] = {GRPC_OUT_OF_RANGE,
                           "etcdserver: mvcc: required revision has been compacted"},
    [REFUSAL_FUTURE_REVISION] = {GRPC_OUT_OF_RANGE,
                                 "etcdserver: mvcc: required revision is a future revision"},
    [REFUSAL_KEY_EMPTY] = {GRPC_INVALID_ARGUMENT, "etcdserver: key is not provided"},
    [REFUSAL_KEY_NOT_FOUND] = {GRPC_INVALID_ARGUMENT, "etcdserver: key not found"},
    [REFUSAL_VALUE_PROVIDED] = {GRPC_INVALID_ARGUMENT, "etcdserver: value is provided"},
    [REFUSAL_LEASE_PROVIDED] = {GRPC_INVALID_ARGUMENT, "etcdserver: lease is provided"},
    [REFUSAL_LEASE_NOT_FOUND] = {GRPC_NOT_FOUND, "etcdserver: requested lease not found"},
    [REFUSAL_LEASE_EXISTS] = {GRPC_FAILED_PRECONDITION, "etcdserver: lease already exists"},
    [REFUSAL_LEASE_TTL_TOO_LARGE] = {GRPC_OUT_OF_RANGE, "etcdserver: too large lease TTL"},
    [REFUSAL_TOO_MANY_OPS] = {GRPC_INVALID_ARGUMENT,
                              "etcdserver: too many operations in txn request"},
    [REFUSAL_DUPLICATE_KEY] = {GRPC_INVALID_ARGUMENT,
                               "etcdserver: duplicate key given in txn request"},
    [REFUSAL_INVALID_SORT] = {GRPC_INVALID_ARGUMENT, "etcdserver: invalid sort option"},
    [REFUSAL_TOO_LARGE] = {GRPC_INVALID_ARGUMENT, "etcdserver: request is too large"},
    [REFUSAL_NO_SPACE] = {GRPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"},
    [REFUSAL_CORRUPT] = {GRPC_DATA_LOSS, "etcdserver: corrupt cluster"},
    [REFUSAL_UNKNOWN_COMMAND] = {GRPC_FAILED_PRECONDITION, "etcdserver: not capable"},
    [REFUSAL_VALUE_DAMAGED] = {GRPC_FAILED_PRECONDITION,
                               "synod: this member damaged the value while compressing it, so "
                               "nothing was written: retry at another member"},
    [REFUSAL_READS_TOO_MUCH] = {GRPC_RESOURCE_EXHAUSTED,
                                "grpc: trying to send message larger than max; request less at "
                                "once: set a limit and read page by page, or request keys only"},
    [REFUSAL_UPGRADE_UNFINISHED] = {GRPC_FAILED_PRECONDITION,
                                    "synod: this feature needs the new cluster version: upgrade "
                                    "all members, and then run `" FINISH_UPGRADE_COMMAND "`"},
    [REFUSAL_ERA_OVER] =
        {GRPC_FAILED_PRECONDITION,
         "synod: another client has changed the cluster configuration: check it, then retry"},
    [REFUSAL_MEMBER_NOT_FOUND] = {GRPC_NOT_FOUND, "etcdserver: member not found"},
    [REFUSAL_MEMBER_ADDRESS_TAKEN] = {GRPC_FAILED_PRECONDITION,
                                      "etcdserver: Peer URLs already exists"},
    [REFUSAL_MEMBER_VOTES] = {GRPC_FAILED_PRECONDITION,
                              "etcdserver: can only promote a learner member"},
    [REFUSAL_MEMBER_BEHIND] = {GRPC_FAILED_PRECONDITION,
                               "etcdserver: can only promote a learner member which is in sync "
                               "with leader"},
    [REFUSAL_MEMBER_TOO_MANY_LEARN] = {GRPC_FAILED_PRECONDITION,
                                       "etcdserver: too many learner members in cluster"},
    [REFUSAL_MEMBER_TOO_MANY] = {GRPC_FAILED_PRECONDITION,
                                 "synod: the cluster has the maximum number of members"},
    /* etcd does not set a code for this one. */
    [REFUSAL_MEMBER_NOT_ENOUGH_STARTED] = {GRPC_UNKNOWN,
                                           "etcdserver: re-configuration failed due to not enough "
                                           "started members"},
    [REFUSAL_MEMBER_QUORUMS] =
        {GRPC_FAILED_PRECONDITION,
         "synod: the cluster's custom quorums would be invalid after this change; switch to "
         "majority quorums first: synod member quorum majority"},
    [REFUSAL_MEMBER_UNHEALTHY] = {GRPC_UNAVAILABLE, "etcdserver: unhealthy cluster"},
    [REFUSAL_LOCK_NAME] =
        {GRPC_INVALID_ARGUMENT,
         "synod: the name of a lock, a barrier or a party must have 1 to 1024 bytes"},
    [REFUSAL_LOCK_MODE] =
        {GRPC_FAILED_PRECONDITION,
         "synod: this lease already holds or waits for the lock in another mode: release it first"},
    [REFUSAL_QUEUE_TOO_LONG] = {GRPC_RESOURCE_EXHAUSTED,
                                "synod: a wait queue is limited to 20000 keys: retry later, or use "
                                "a name that is not the prefix of other keys"},
    [REFUSAL_ARRIVAL_INVALID] = {GRPC_INVALID_ARGUMENT,
                                 "synod: an arrival needs a party name, a phase (from 1) and the "
                                 "number of parties (1 to 10000)"},
    [REFUSAL_NO_BARRIER] =
        {GRPC_FAILED_PRECONDITION,
         "synod: the key with that name is not a barrier: use another name, or delete the key"},
    [REFUSAL_BARRIER_AHEAD] =
        {GRPC_FAILED_PRECONDITION,
         "synod: the barrier is still in an earlier phase: arrive in that one first"},
    [REFUSAL_BARRIER_PARTIES] = {GRPC_FAILED_PRECONDITION,
                                 "synod: the parties that have arrived expect a different number "
                                 "of parties: see synod barrier show"},
    [REFUSAL_PREFIX_MOVED] = {GRPC_FAILED_PRECONDITION, GRPC_PREFIX_MOVED},
    [REFUSAL_PREFIX_MOVING] = {GRPC_UNAVAILABLE, GRPC_PREFIX_MOVING},
    [REFUSAL_OUTSIDE_SHARD] = {GRPC_FAILED_PRECONDITION,
                               "synod: key outside this shard: see `synod shard list`"},
    [REFUSAL_ROOT_MISSING] = {GRPC_FAILED_PRECONDITION, "etcdserver: root user does not exist"},
    [REFUSAL_ROOT_POWERLESS] = {GRPC_FAILED_PRECONDITION,
                                "etcdserver: root user does not have root role"},
    [REFUSAL_USER_EMPTY] = {GRPC_INVALID_ARGUMENT, "etcdserver: user name is empty"},
    [REFUSAL_USER_EXISTS] = {GRPC_FAILED_PRECONDITION, "etcdserver: user name already exists"},
    [REFUSAL_USER_NOT_FOUND] = {GRPC_FAILED_PRECONDITION, "etcdserver: user name not found"},
    [REFUSAL_ROLE_EMPTY] = {GRPC_INVALID_ARGUMENT, "etcdserver: role name is empty"},
    [REFUSAL_ROLE_EXISTS] = {GRPC_FAILED_PRECONDITION, "etcdserver: role name already exists"},
    [REFUSAL_ROLE_NOT_FOUND] = {GRPC_FAILED_PRECONDITION, "etcdserver: role name not found"},
    [REFUSAL_ROLE_NOT_GRANTED] = {GRPC_FAILED_PRECONDITION,
                                  "etcdserver: role is not granted to the user"},
    [REFUSAL_PERMISSION_NOT_GIVEN] = {GRPC_INVALID_ARGUMENT, "etcdserver: permission not given"},
    [REFUSAL_PERMISSION_NOT_GRANTED] = {GRPC_FAILED_PRECONDITION,
                                        "etcdserver: permission is not granted to the role"},
    [REFUSAL_USERS_INVALID] = {GRPC_INVALID_ARGUMENT, "etcdserver: invalid auth management"},
    [REFUSAL_DENIED] = {GRPC_PERMISSION_DENIED, "etcdserver: permission denied"},
    [REFUSAL_USER_CHANGED] = {GRPC_INVALID_ARGUMENT, "etcdserver: revision of auth store is old"},
    [REFUSAL_TOKEN_INVALID] = {GRPC_UNAUTHENTICATED, "etcdserver: invalid auth token"},
    [REFUSAL_PASSWORD_WRONG] = {GRPC_INVALID_ARGUMENT,
                                "etcdserver: authentication failed, invalid user ID or password"},
    /* etcd does not set a code for this one. */
    [REFUSAL_PASSWORDLESS] = {GRPC_UNKNOWN,
                              "auth: authentication failed, password was given for no "
                              "password user"},
    [REFUSAL_USERS_DISABLED] = {GRPC_FAILED_PRECONDITION,
                                "etcdserver: authentication is not enabled"},
};

struct failure failure_of_refusal(enum refusal refusal)
{
    ensure(refusal != REFUSAL_NONE);
    bool listed = refusal < COUNT_OF(refusals) && refusals[refusal].text != NULL;
    return listed ? refusals[refusal] : generic_errors.of_refusal(refusal);
}

struct failure failure_of_status(enum status status)
{
    switch (status) {
    case STATUS_BUSY:
        return failure_too_many_requests;
    case STATUS_STOPPED:
        return failure_stopped;
    case STATUS_NO_SPACE:
        return failure_of_refusal(REFUSAL_NO_SPACE);
    case STATUS_CORRUPT:
        return failure_of_refusal(REFUSAL_CORRUPT);
    case STATUS_TOO_LARGE:
        return failure_of_refusal(REFUSAL_TOO_LARGE);
    case STATUS_NOT_LEADER:
        return failure_not_leader;
    case STATUS_INSTALLING:
        return (struct failure){GRPC_UNAVAILABLE,
                                "synod: this member is installing a snapshot: try another member"};
    case STATUS_CATCHING_UP:
        return (struct failure){GRPC_UNAVAILABLE, "synod: this member has not received the "
                                                  "cluster's data yet: try another member"};
    case STATUS_STALE:
        return (struct failure){GRPC_UNAVAILABLE, /* so that clients try another member */
                                "synod: this member cannot reach the leader, and its data may be "
                                "older than its --max-staleness allows: try another member"};
    default:
        /* As in etcd, having no leader until the request's deadline is also a timeout. */
        return (struct failure){GRPC_UNAVAILABLE, "etcdserver: request timed out"};
    }
}
