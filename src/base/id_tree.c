/* A digital search tree: what is below a node shares the bits that lead to it. */
#include "base/containers.h"

#include "base/status.h"

/* The turns on the way to an id, the first in the highest bit. Ids in a row part at once, and no
 * two ids have the same: the factor is odd. */
static uint64_t turns_to(int64_t id)
{
    return (uint64_t)id * UINT64_C(0x9e3779b97f4a7c15);
}

/* The link to the node, or the empty one where it would hang. */
static struct id_node **link_of(struct id_node **link, int64_t id)
{
    for (uint64_t turns = turns_to(id); *link != NULL && (*link)->id != id; turns <<= 1)
        link = &(*link)->child[turns >> 63];
    return link;
}

struct id_node *id_tree_find(const struct id_tree *tree, int64_t id)
{
    struct id_node *root = tree->root;
    return *link_of(&root, id);
}

void id_tree_add(struct id_tree *tree, struct id_node *node)
{
    struct id_node **link = link_of(&tree->root, node->id);
    ensure(*link == NULL);
    node->child[0] = node->child[1] = NULL;
    *link = node;
    tree->count++;
}

/* Any node below may take its place: one that has none below itself. */
void id_tree_remove(struct id_tree *tree, struct id_node *node)
{
    struct id_node **link = link_of(&tree->root, node->id);
    ensure(*link == node);
    struct id_node **leaf = link;
    while ((*leaf)->child[0] != NULL || (*leaf)->child[1] != NULL)
        leaf = &(*leaf)->child[(*leaf)->child[0] == NULL];
    struct id_node *last = *leaf;
    *leaf = NULL;
    if (last != node) {
        last->child[0] = node->child[0];
        last->child[1] = node->child[1];
        *link = last;
    }
    tree->count--;
}

struct id_node *id_tree_next(const struct id_tree *tree, const struct id_node *after)
{
    if (after == NULL)
        return tree->root;
    if (after->child[0] != NULL)
        return after->child[0];
    if (after->child[1] != NULL)
        return after->child[1];
    /* The last way to the right that was left out on the way here. */
    struct id_node *next = NULL;
    uint64_t turns = turns_to(after->id);
    for (struct id_node *at = tree->root; at != after; at = at->child[turns >> 63], turns <<= 1) {
        if (turns >> 63 == 0 && at->child[1] != NULL)
            next = at->child[1];
    }
    return next;
}
