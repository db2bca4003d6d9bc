/* Reads a ZooKeeper tree once before anything is written: checks that it can be imported, and for
 * --check compares it with the cluster's. It keeps only counts and one batch of nodes. */
#ifndef SYNOD_CLI_IMPORT_SURVEY_H
#define SYNOD_CLI_IMPORT_SURVEY_H

#include "cli/import/import.h"

#define SURVEY_BATCH_MAX 128u

struct survey;

struct survey_source {
    void *owner;
    /* Passes on every node for which import_wants is true. */
    void (*walk)(void *owner, struct survey *survey);
    /* Says which of at most SURVEY_BATCH_MAX paths exist. */
    void (*find)(void *owner, const struct bytes *paths, size_t count, bool *ret_found);
    bool files;    /* the modes of containers and TTL nodes are known */
    bool sessions; /* ephemeral nodes are copied */
};

void survey_node(struct survey *survey, const struct znode_op *op);
/* The source's ACL hides this node, or the password hashes in its ACL. */
void survey_unreadable(struct survey *survey, struct bytes path);

/* Returns whether the copy may begin. It also sets import->top. */
bool survey_tree(struct import *import, const struct survey_source *source);

#endif
