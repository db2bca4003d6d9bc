/* Finds the keys that have changed since a revision.
 *
 * Invariant: a node's `changed` is at least the revision of every version of its subtree's keys.
 * Both halves of a split inherit it, and a merge takes the later one. */
#include "store/tree_node.h"

#define SLOTS_PER_STEP 4 /* of tree_changes.budget */

void tree_mark(struct tree *tree, const struct tree_path *path, int64_t revision)
{
    for (uint32_t level = 0; level < tree->depth; level++)
        path->steps[level].node->changed = revision;
}

/* `from` and `to` are the steps of the range's ends in this node; NULL if it extends beyond. */
static void node_visit_changed(struct tree_node *node, const struct tree_step *from,
                               const struct tree_step *to, struct tree_changes *changes)
{
    if (node->changed < changes->since)
        return;
    uint32_t first = from != NULL ? from->index : 0;
    uint32_t end = to != NULL ? to->index + !node->leaf : node->count;
    changes->budget -= 1 + ((int32_t)end - (int32_t)first) / SLOTS_PER_STEP;
    for (uint32_t i = first; i < end && changes->budget >= 0; i++) {
        if (!node->leaf)
            node_visit_changed(node_children(node)[i], from != NULL && i == first ? from + 1 : NULL,
                               to != NULL && i + 1 == end ? to + 1 : NULL, changes);
        else if (node->slots[i].key->newest->mod >= changes->since)
            changes->visit(changes, node->slots[i].key);
    }
}

void tree_visit_changed(const struct tree *tree, const struct key_range *range,
                        struct tree_changes *changes)
{
    struct tree_path from;
    struct tree_path to;
    const struct key *key = tree_find(tree, range->key, &from);
    if (key_range_single(range) || tree->root == NULL) {
        if (key != NULL)
            changes->visit(changes, key);
        return;
    }
    bool endless = key_range_endless(range);
    if (!endless)
        tree_find(tree, range->end, &to);
    node_visit_changed(tree->root, from.steps, endless ? NULL : to.steps, changes);
}
