#include "client/error.h"

#include "base/base.h"
#include "net/grpc_code.h"

#include <synod.h>

/* How each text begins; the first match counts. The rest of a text may contain a user's keys and
 * names. test/unit/client/error_test.c compares this table with the server. */
static const struct {
    enum server_error error;
    const char *start;
} texts[] = {
    {ERROR_TOKEN_OLD, "etcdserver: invalid auth token"},
    {ERROR_TOKEN_OLD, "etcdserver: revision of auth store is old"},
    {ERROR_TOKEN_OLD, "auth: revision in header is old"}, /* etcd 3.4 */
    {ERROR_NO_USER, "etcdserver: user name is empty"},
    {ERROR_PASSWORD_WRONG, "etcdserver: authentication failed"},
    {ERROR_PASSWORDLESS, "auth: authentication failed, password was given for no password user"},
    {ERROR_AUTH_DISABLED, "etcdserver: authentication is not enabled"},
    {ERROR_DENIED, "etcdserver: permission denied"},
    {ERROR_NO_LEADER, "etcdserver: no leader"},
    {ERROR_STOPPED, "etcdserver: server stopped"},
    {ERROR_INTERRUPTED, GRPC_OUTCOME_UNKNOWN},
    {ERROR_CORRUPT, "etcdserver: corrupt cluster"},
    {ERROR_LEARNER, "etcdserver: rpc not supported for learner"},
    {ERROR_UNHEALTHY, "etcdserver: unhealthy cluster"},
    {ERROR_CUSTOM_QUORUMS, "synod: the cluster's custom quorums would be invalid"},
    {ERROR_TOO_MANY_MEMBERS, "synod: the cluster has the maximum number of members"},
    {ERROR_OVERLOADED, "etcdserver: too many requests"},
    {ERROR_RATE_LIMIT, "synod: rate limit exceeded"},
    {ERROR_SPACE_LIMIT, "synod: space limit exceeded"},
    {ERROR_NO_SPACE, "etcdserver: mvcc: database space exceeded"},
    {ERROR_TOO_MANY_OPS, "etcdserver: too many operations"},
    {ERROR_REQUEST_TOO_LARGE, "etcdserver: request is too large"},
    {ERROR_REQUEST_TOO_LARGE, "grpc: received message "},
    {ERROR_REQUEST_TOO_LARGE, "synod: the value is larger than"},
    {ERROR_RESPONSE_WOULD_BE_TOO_LARGE,
     "grpc: trying to send message larger than max; nothing was"},
    {ERROR_RESPONSE_TOO_LARGE, "grpc: trying to send"},
    {ERROR_COMPACTED, "etcdserver: mvcc: required revision has been compacted"},
    {ERROR_NO_TIMESTAMPS, "synod: commit timestamps are not kept"},
    {ERROR_LEASE_EXISTS, "etcdserver: lease already exists"},
    {ERROR_PREFIX_MOVED, GRPC_PREFIX_MOVED_HEAD},
    {ERROR_PREFIX_MOVING, GRPC_PREFIX_MOVING_HEAD},
    {ERROR_MOVED_DURING_CALL, "synod: the key has moved to another cluster during this call"},
    {ERROR_OUTSIDE_SHARD, "synod: key outside this shard"},
    {ERROR_NOT_THE_TARGET, "synod: this cluster is not the target"},
    {ERROR_PROXY_REFUSES, "synod: a proxy does not forward"},
    {ERROR_PROXY_NO_MEMBER, "synod: the proxy got no answer from the cluster, and nothing was"},
    {ERROR_PAUSED, GRPC_MEMBER_PAUSED},
    {ERROR_PAUSED, GRPC_PROXY_PAUSED},
    {ERROR_OTHER, "synod: "},
};

static bool begins(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

const char *error_unwrap(const char *text)
{
    const char *rest = begins(text, "rpc error: code = ") ? strstr(text, " desc = ") : NULL;
    return rest != NULL ? rest + strlen(" desc = ") : text;
}

enum server_error error_from_text(const char *text)
{
    text = error_unwrap(text);
    for (size_t i = 0; text[0] != '\0' && i < COUNT_OF(texts); i++) {
        if (begins(text, texts[i].start))
            return texts[i].error;
    }
    /* etcd passes on Go's and Raft's errors in many wordings, and none may count as a refusal. */
    bool interrupted = strstr(text, "context ") || strstr(text, "stopped") ||
                       strstr(text, "timed out") || strstr(text, "request cancelled");
    return interrupted ? ERROR_INTERRUPTED : ERROR_OTHER;
}

bool error_is_setup(const char *text)
{
    return strstr(text, GRPC_IN_SETUP) != NULL;
}

bool error_is_bare_denial(const char *text)
{
    const char *denial = strstr(text, "etcdserver: permission denied");
    return denial != NULL && strcmp(denial, "etcdserver: permission denied") == 0;
}

bool synod_is_login_failure(int grpc_code, const char *message)
{
    enum server_error error = error_from_text(message != NULL ? message : "");
    return grpc_code == GRPC_UNAUTHENTICATED || error == ERROR_NO_USER ||
           error == ERROR_PASSWORD_WRONG || error == ERROR_PASSWORDLESS;
}
