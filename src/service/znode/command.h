/* The commands of ZooKeeper's tree and their results (src/service/znode/README.md). The log holds
 * requests, not their effects, and every member computes the same outcome, including errors. The
 * numbers of errors, modes, permissions and events are those of ZooKeeper's protocol. */
#ifndef SYNOD_SERVICE_ZNODE_COMMAND_H
#define SYNOD_SERVICE_ZNODE_COMMAND_H

#include "machine/machine.h"

#define SERVICE_ZNODE 6u
#define KEYSPACE_ZNODES 2u

#define COMMAND_ZNODE_CONNECT COMMAND_KIND(SERVICE_ZNODE, 1)
#define COMMAND_ZNODE_TOUCH COMMAND_KIND(SERVICE_ZNODE, 2)
#define COMMAND_ZNODE_CLOSE COMMAND_KIND(SERVICE_ZNODE, 3)
#define COMMAND_ZNODE_WRITE COMMAND_KIND(SERVICE_ZNODE, 4)
#define COMMAND_ZNODE_IMPORT COMMAND_KIND(SERVICE_ZNODE, 5)
#define COMMAND_ZNODE_ANNOUNCE COMMAND_KIND(SERVICE_ZNODE, 6)
#define COMMAND_ZNODE_BUMP COMMAND_KIND(SERVICE_ZNODE, 7)

#define REFUSAL_NO_SESSION REFUSAL(90) /* unknown session, or wrong password */
#define REFUSAL_SESSION_MOVED REFUSAL(91)
#define REFUSAL_ZXID_AHEAD REFUSAL(92)
#define REFUSAL_ZNODE_INVALID REFUSAL(93)

#define ZNODE_PATH_MAX 4096u /* bytes; a longer path names no node, and cannot be created */
#define ZNODE_DATA_MAX ((size_t)4 * 1024 * 1024)
#define ZNODE_ACL_MAX 256u /* entries of one ACL */
#define ZNODE_ACL_BYTES_MAX ((size_t)32 * 1024)
#define ZNODE_IDS_MAX 64u         /* identities of a connection */
#define ZNODE_ADDRESSES_MAX 1024u /* bytes that a member announces */
#define ZNODE_PASSWORD_SIZE 16u
#define ZNODE_TTL_MS_MAX ((UINT64_C(1) << 40) - 1)
#define ZNODE_CONTAINER_MS 60000u
#define ZNODE_ANY_VERSION (-1)
#define ZNODE_CONFIG_PATH "/zookeeper/config"
#define ZNODE_QUOTA_PATH "/zookeeper/quota"

#define ZXID_FIRST (UINT64_C(1) << 32)
/* Five years of 100,000 writes a second, which exceeds any zxid that a client saw in a lost
 * history. */
#define ZXID_BUMP (UINT64_C(1) << 44)
/* Added to the floor of a raise (machine/raise.h). Each import adds ZXID_BUMP, as did each restore
 * up to release 0.7. */
#define ZXID_RAISED (UINT64_C(1) << 52)

enum znode_error {
    ZNODE_OK = 0,
    ZNODE_RUNTIME_INCONSISTENCY = -2, /* an operation before it in its multi has failed */
    ZNODE_MARSHALLING_ERROR = -5,
    ZNODE_UNIMPLEMENTED = -6,
    ZNODE_BAD_ARGUMENTS = -8,
    ZNODE_NEW_CONFIG_NO_QUORUM = -13,
    ZNODE_RECONFIG_IN_PROGRESS = -14,
    ZNODE_NO_NODE = -101,
    ZNODE_NO_AUTH = -102,
    ZNODE_BAD_VERSION = -103,
    ZNODE_NO_CHILDREN_FOR_EPHEMERALS = -108,
    ZNODE_NODE_EXISTS = -110,
    ZNODE_NOT_EMPTY = -111,
    ZNODE_SESSION_EXPIRED = -112,
    ZNODE_INVALID_ACL = -114,
    ZNODE_AUTH_FAILED = -115,
    ZNODE_NOT_READ_ONLY = -119,
    ZNODE_NO_WATCHER = -121,
    ZNODE_RECONFIG_DISABLED = -123,
    ZNODE_QUOTA_EXCEEDED = -125,
};

enum znode_mode {
    ZNODE_PERSISTENT,
    ZNODE_EPHEMERAL,
    ZNODE_PERSISTENT_SEQUENTIAL,
    ZNODE_EPHEMERAL_SEQUENTIAL,
    ZNODE_CONTAINER,
    ZNODE_TTL,
    ZNODE_TTL_SEQUENTIAL,
};

static inline bool znode_sequential(uint32_t mode)
{
    return mode == ZNODE_PERSISTENT_SEQUENTIAL || mode == ZNODE_EPHEMERAL_SEQUENTIAL ||
           mode == ZNODE_TTL_SEQUENTIAL;
}

enum znode_right {
    ZNODE_MAY_READ = 1,
    ZNODE_MAY_WRITE = 2,
    ZNODE_MAY_CREATE = 4,
    ZNODE_MAY_DELETE = 8,
    ZNODE_MAY_ADMIN = 16,
    ZNODE_MAY_ALL = 31,
};

enum znode_event {
    ZNODE_CREATED = 1,
    ZNODE_DELETED,
    ZNODE_DATA_CHANGED,
    ZNODE_CHILDREN_CHANGED,
};

struct znode_stat {
    uint64_t czxid;
    uint64_t mzxid;
    uint64_t pzxid;
    uint64_t ctime; /* milliseconds since 1970 */
    uint64_t mtime;
    uint64_t owner; /* the session of an ephemeral node, else 0 */
    int32_t version;
    int32_t cversion;
    int32_t aversion;
    uint32_t data_size;
    uint32_t children;
};

/* An identity of a connection: "ip" with its address as text, "digest" with user:hash, "x509" with
 * a name, or "super". ACLs may also name "world", "auth", and "ip" with a prefix length. */
struct znode_id {
    struct bytes scheme;
    struct bytes id;
};

struct znode_ids {
    const struct znode_id *items;
    uint32_t count; /* up to ZNODE_IDS_MAX */
};

struct znode_acl {
    uint32_t rights;
    struct znode_id who;
};

enum znode_verb {
    ZNODE_CREATE,   /* data, acl, mode, ttl_ms */
    ZNODE_DELETE,   /* version */
    ZNODE_SET_DATA, /* data, version */
    ZNODE_SET_ACL,  /* acl, version (of the ACL); must be the only operation */
    ZNODE_CHECK,    /* version */
    ZNODE_FAIL,     /* error: rejected by the front end, but still ordered, with a zxid */
    /* Only in an IMPORT. Neither changes the sequence number or the pzxid of the parent. */
    ZNODE_COPY,  /* like CREATE, plus stat; replaces an existing node, but keeps its children */
    ZNODE_PRUNE, /* deletes the node if it exists and has no children */
};

/* Paths, modes, TTLs and ACLs are as the client sent them, and are validated when the command is
 * applied. */
struct znode_op {
    enum znode_verb verb;
    uint8_t label; /* chosen by the front end, such as an opcode; returned in the outcome */
    bool null;     /* data is null, not just empty */
    struct bytes path;
    struct bytes data;
    const struct znode_acl *acl;
    uint32_t acl_count;
    int32_t version;
    uint32_t mode; /* enum znode_mode */
    enum znode_error error;
    uint64_t ttl_ms; /* of a container: how long it stays once empty; 0: ZNODE_CONTAINER_MS */
    const struct znode_stat *stat;
};

/* A session has one connection at a time. Each new connection gets the next connection epoch
 * through the log, and commands with an earlier epoch are refused. */
struct znode_session {
    uint64_t id;
    uint64_t epoch; /* the connection epoch, from 1 */
    uint32_t timeout_ms;
    uint8_t password[ZNODE_PASSWORD_SIZE];
};

#define ZNODE_SERVER_ANY UINT64_MAX /* the first free number from its node number on */

/* A line of /zookeeper/config: server.NUMBER=ADDRESS:ROLE;CLIENT_ADDRESS. The role comes from the
 * cluster's configuration. */
struct znode_server {
    uint64_t member;
    uint64_t number;             /* its myid, or ZNODE_SERVER_ANY */
    struct bytes address;        /* host:port:port */
    struct bytes client_address; /* host:port, or empty */
};

/* The fields that each command uses:
 *
 *   CONNECT   session (id 0: a new one, with this password), zxid (the last that the client saw)
 *   TOUCH     session (id and epoch); restarts its timeout
 *   CLOSE     session (id and epoch)
 *   WRITE     session (id and epoch), ids, hard_quotas, ops; atomic, under one zxid
 *   IMPORT    zxid (the tree's rises above it), sessions, ops; from another tree, ignoring ACLs
 *   ANNOUNCE  server; ignored unless it is a member
 *   BUMP      none; only in old logs: all sessions end, and the zxid grows by ZXID_BUMP */
struct znode_command {
    struct znode_session session;
    uint64_t zxid;
    struct znode_ids ids;
    bool hard_quotas;
    const struct znode_op *ops;
    uint32_t ops_count;
    const struct znode_session *sessions;
    uint32_t sessions_count;
    struct znode_server server;
};

struct znode_outcome {
    uint8_t label;
    struct bytes path;      /* of a create, with its sequence number */
    struct znode_stat stat; /* directly after a create or a set */
};

struct znode_result {
    enum znode_error error; /* of the first failed operation; then nothing has changed */
    uint32_t failed;        /* the index of that operation */
    const struct znode_outcome *outcomes; /* on success, one for each operation */
    bool over_quota;                      /* a soft limit is exceeded */
    uint64_t session;                     /* the ID, after a CONNECT */
    uint64_t epoch;
};

/* A change that is reported to watches once the command has made all its changes. */
struct znode_change {
    enum znode_event event;
    struct bytes path;
    uint64_t acl; /* the number of the node's ACL at that time */
};

#define ZNODE_COMMAND(command) PAYLOAD_AS(struct znode_command, command)
#define ZNODE_PAYLOAD(...) PAYLOAD_OF(struct znode_command, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct znode_command);
#define ZNODE_RESULT(result) PAYLOAD_AS(struct znode_result, result)
RESULT_PAYLOAD_FITS(struct znode_result);

/* For the local part. */
struct znode_notice {
    const struct znode_change *change; /* under the current zxid; NULL: it is about `session` */
    uint64_t session; /* it has moved to another connection, or has ended without a CLOSE */
    bool ended;
};

#endif
