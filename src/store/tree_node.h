/* The layout of a node, for the files that implement tree.h. */
#ifndef SYNOD_STORE_TREE_NODE_H
#define SYNOD_STORE_TREE_NODE_H

#include "store/tree.h"

#define NODE_SHARED 32U

struct tree_slot {
    uint64_t prefix; /* the 8 bytes after the shared ones, big-endian, padded with zeros */
    struct key *key;
};

/* In an inner node, the slots are followed by the children and their counts of live keys.
 *
 * Invariant: all keys of the node share their first `skip` bytes, and the slots' prefixes start
 * there. Inserting a key that shares fewer lowers `skip`. */
struct tree_node {
    uint32_t skip; /* leading bytes that all keys of the node share, or fewer */
    bool leaf;
    uint8_t count;
    uint8_t capacity; /* a leaf that is the root grows up to TREE_FANOUT */
    uint8_t run_end;  /* leaf: the index after the last inserted key; a hint for splitting */
    uint64_t live;    /* leaf: bit i is set if the key in slot i is live */
    int64_t changed;  /* no key in the subtree has a later version (tree_mark) */
    struct tree_node *prev;
    struct tree_node *next;      /* leaves in order */
    uint8_t shared[NODE_SHARED]; /* the first of the shared bytes, so that no key need be fetched */
    struct tree_slot slots[];
};

static inline struct tree_node **node_children(struct tree_node *node)
{
    return (struct tree_node **)(void *)(node->slots + TREE_FANOUT);
}

#endif
