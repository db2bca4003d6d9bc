/* Reads a ZooKeeper tree once before anything is written: checks that it can be imported, and for
 * --check compares it with the cluster's. It keeps only counts and one batch of nodes. */
#ifndef SYNOD_MIGRATE_ZOOKEEPER_SURVEY_H
#define SYNOD_MIGRATE_ZOOKEEPER_SURVEY_H

#include "migrate/copy/guard.h"
#include "migrate/zookeeper/graft.h"

#define SURVEY_BATCH_MAX 128u

struct survey;

struct survey_stat {
    bool found;
    bool unreadable; /* the source's ACL hides its Stat */
    struct znode_stat stat;
};

struct survey_source {
    void *owner;
    /* Passes on every node for which graft_wants is true. */
    void (*walk)(void *owner, struct survey *survey);
    /* Looks up at most SURVEY_BATCH_MAX paths. */
    void (*find)(void *owner, const struct bytes *paths, size_t count,
                 struct survey_stat *ret_stats);
    /* For a server: survey_audit, and whether it is the cluster itself. */
    void (*identify)(void *owner, struct evidence *evidence, bool audits);
    /* For files: reports whether they are all that the source has. */
    void (*check)(void *owner);
    bool files;    /* the modes of containers and TTL nodes are known */
    bool sessions; /* ephemeral nodes are copied */
};

void survey_node(struct survey *survey, const struct znode_op *op);
/* The source's ACL hides this node, or the password hashes in its ACL. */
void survey_unreadable(struct survey *survey, struct bytes path);

/* Sets `top`. If the copy may begin, records the import, calls graft_prepare, and returns true. */
bool survey_tree(struct graft *g, const struct survey_source *source);

/* NULL after a failure. Valid until the next call. */
const Synod__V1__ReadNodesResponse *survey_read_nodes(struct import *import,
                                                      const Synod__V1__ReadNodesRequest *request);
/* audit.c: adds what the cluster's nodes at the path say about the source. For --check, it also
 * reports those that the source lacks. */
void survey_audit(struct graft *g, const struct survey_source *source, struct evidence *evidence);

/* Each side maintains the usage of a quota itself, and counts its own ephemeral nodes in it. */
static inline bool is_quota_usage(struct bytes path)
{
    return bytes_begin(path, bytes_text("/zookeeper/quota/")) &&
           bytes_is(bytes_from(path, znode_parent(path).size), "/zookeeper_stats");
}

#endif
