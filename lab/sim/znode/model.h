/*
 * The reference model of ZooKeeper's tree: an independent implementation, as simple as possible. It
 * forgets nothing. It has every node as of every zxid, and every change that could fire a watch.
 *
 * It covers only what simulated clients do: valid paths, no quotas, and ACLs that give all
 * permissions to any authenticated client and, in their first entry, some to everyone.
 */
#ifndef SYNOD_SIM_ZNODE_MODEL_H
#define SYNOD_SIM_ZNODE_MODEL_H

#include "sim/oracle_internal.h"

#define TREE_OPS_MAX 4u

struct tree_version {
    struct tree_version *before;
    uint64_t zxid; /* at which this version begins */
    bool exists;
    bool null;
    struct bytes data;
    struct znode_stat stat;
    uint32_t creates;
    uint32_t rights; /* permissions for everyone */
    uint32_t mode;
    uint64_t ttl_ms;
    uint64_t due; /* by the log's clock */
};

/* A path that any request has named. All of them form a list in byte order. */
struct tree_node {
    struct tree_node *next;
    struct tree_node *parent;
    struct bytes path;
    uint32_t depth;
    struct tree_version *newest;
};

struct tree_change {
    uint64_t zxid;
    enum znode_event event;
    const struct tree_node *node;
    uint32_t rights;
};

struct tree_session {
    struct tree_session *next;
    struct znode_session connected;
    uint64_t incarnation;
    uint64_t due;
    uint64_t slot;        /* of its last connect, or of its end */
    uint64_t touched_ns;  /* true time, as are the next two */
    uint64_t expired_ns;  /* 0: not expired */
    uint64_t promised_ns; /* its client may rely on it until then; set by the oracle */
    uint64_t lifetime_ns; /* of that promise */
    bool ended;
};

/* The result of a WRITE. */
struct tree_write {
    uint64_t zxid;
    enum znode_error error;
    uint32_t failed;
    struct znode_outcome outcomes[TREE_OPS_MAX];
};

struct tree_model {
    struct truth *truth;
    uint64_t zxid;
    struct tree_node *nodes;       /* the root is the first */
    struct tree_session *sessions; /* by id */
    uint32_t sessions_live;
    struct tree_change *changes;
    uint32_t changes_count;
    uint32_t changes_capacity;
    struct map writes;
    uint64_t compared; /* the last zxid at which the oracle compared a member's tree */
};

/* Allocates from the run's memory, and registers the model with `truth`, which then feeds it. */
struct tree_model *tree_model_new(struct truth *truth);
/* Called by the reference model with a command of the tree, or a TICK. */
void tree_model_apply(struct truth *truth, const struct command *command);

struct tree_node *tree_node(struct tree_model *m, struct bytes path);
/* NULL if the node did not exist at that zxid. */
const struct tree_version *tree_version(const struct tree_node *node, uint64_t zxid);
/* NULL if there never was such a session. */
struct tree_session *tree_session(const struct tree_model *m, uint64_t id);
/* Finds a write by its session and connection epoch, and the label of its first operation. NULL if
 * it has not been applied. */
const struct tree_write *tree_write(const struct tree_model *m, const struct znode_session *from,
                                    uint8_t label);

#endif
