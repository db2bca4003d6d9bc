/* A digital search tree for IDs that clients choose. All nodes of a subtree share the bits of the
 * path to it, so the depth is at most 64 without any rebalancing. */
#include "base/containers.h"

#include "base/status.h"

/* The path to an ID, one bit per level, highest first. The multiplication spreads consecutive IDs.
 * The factor is odd, so no two IDs have the same path. */
static uint64_t path_to(int64_t id)
{
    return (uint64_t)id * UINT64_C(0x9e3779b97f4a7c15);
}

/* The link to the node with this ID, or the empty link where it would be inserted. */
static struct id_node **link_of(struct id_node **link, int64_t id)
{
    for (uint64_t path = path_to(id); *link != NULL && (*link)->id != id; path <<= 1)
        link = &(*link)->child[path >> 63];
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

/* Any descendant may replace the node, so a leaf is used. */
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
    /* The deepest right branch that the path to this node did not take. */
    struct id_node *next = NULL;
    uint64_t path = path_to(after->id);
    for (struct id_node *at = tree->root; at != after; at = at->child[path >> 63], path <<= 1) {
        if (path >> 63 == 0 && at->child[1] != NULL)
            next = at->child[1];
    }
    return next;
}
