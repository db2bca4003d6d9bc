/* Writes a ZooKeeper tree to the cluster. It comes from a server (live.c) or files (files.c). */
#ifndef SYNOD_MIGRATE_ZOOKEEPER_GRAFT_H
#define SYNOD_MIGRATE_ZOOKEEPER_GRAFT_H

#include "migrate/import.h"
#include "service/znode/jute.h"
#include "service/znode/rows.h"

#include <synod_tree.pb-c.h>

#define GRAFT_BATCH_MAX 500u

struct graft {
    struct import *import;
    struct bytes path;
    struct bytes top; /* the same, or the first of its ancestors that the cluster lacks */
    uint64_t zxid;    /* the source's, as far as it is known */
    uint64_t sessions_written;
    Synod__V1__TreeNode *nodes[GRAFT_BATCH_MAX]; /* in the import's arena */
    Synod__V1__TreeSession *sessions[GRAFT_BATCH_MAX];
    size_t nodes_count;
    size_t sessions_count;
};

/* Finds `top`, and returns whether the cluster has nodes at the path. It writes nothing. */
bool graft_locate(struct graft *g);
/* After the checks: with --replace, deletes the cluster's nodes at the path. */
void graft_prepare(struct graft *g);
/* The least size of a request that has this node. */
size_t graft_node_bytes(const struct znode_op *op);
/* Is it `top` or a descendant? */
bool path_within(struct bytes path, struct bytes top);
/* Is it at or below the path, or on the way there from `top`? */
bool graft_wants(const struct graft *g, struct bytes path);
/* Add a COPY or a PRUNE, or a session, to the batch. They are copied, and written in this order. */
void graft_node(struct graft *g, const struct znode_op *op);
void graft_session(struct graft *g, const struct znode_session *session);
void graft_flush(struct graft *g);

/* `servers` is HOST:PORT,... */
void graft_from_servers(struct graft *g, struct bytes servers);
void graft_from_files(struct graft *g, const char *directory);

#endif
