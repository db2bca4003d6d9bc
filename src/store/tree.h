/* Tree: a B+ tree of keys in order, which knows how many of them live.
 *
 * A slot is a key and eight bytes of it, taken behind the prefix that all keys of its node share,
 * so that a search rarely looks at keys themselves. Wide nodes that split at the right end when
 * keys arrive in order stay full. A leaf has one bit for each key that lives (a deleted key stays
 * until compaction), an inner node has the number below each child: counting a range is two
 * descents.
 *
 * Invariant: the slot of an inner node is the first key of the child beside it. */
#ifndef SYNOD_STORE_TREE_H
#define SYNOD_STORE_TREE_H

#include "store/version.h"

#define TREE_FANOUT 64u
#define TREE_DEPTH_MAX 16u

struct tree_node;

struct tree {
    struct mem *mem;
    struct tree_node *root;
    uint32_t depth; /* levels; 0: empty */
    uint64_t count; /* keys */
    uint64_t live;  /* of them, living */
    uint64_t shape; /* grows when nodes come or go */
};

struct tree_step {
    struct tree_node *node;
    uint32_t index;
};

/* The way from the root to a place in a leaf. Valid until the tree changes. */
struct tree_path {
    struct tree_step steps[TREE_DEPTH_MAX];
};

/* Where a search has ended, for the next to begin there. All zero at first; any change of the tree
 * may come between. */
struct tree_finger {
    uint64_t shape;
    struct tree_path path;
};

/* A place in the order; node NULL: past the end. Valid until keys come or go. */
struct tree_cursor {
    struct tree_node *node;
    uint32_t index;
};

void tree_init(struct tree *tree, struct mem *mem);
/* Frees the nodes; the keys are the caller's. */
void tree_release(struct tree *tree);
/* Takes out the last key without rebalancing; NULL if there is none. Afterwards the tree is fit
 * only for this function, for a forward walk and for tree_release. */
struct key *tree_discard_last(struct tree *tree);
/* Charges one freed block to the budget of a slice. */
static inline void discard_spend(uint64_t *budget, uint64_t size)
{
    const uint64_t overhead = 512; /* freeing a block takes as long as releasing so many bytes */
    *budget -= min_u64(*budget, size + overhead);
}
/* Where the key is, or where it would go. NULL if it is not there. */
struct key *tree_find(const struct tree *tree, struct bytes key, struct tree_path *ret_path);
/* The same, into the finger's path. A key in the finger's leaf costs no descent. */
struct key *tree_find_near(const struct tree *tree, struct bytes key, struct tree_finger *finger);
/* Inserts a key where tree_find did not find it. */
void tree_insert(struct tree *tree, struct tree_path *path, struct key *key, bool live);
/* Changes whether the key at the path lives. */
void tree_set_live(struct tree *tree, const struct tree_path *path, bool live);
/* Takes out a key that is there. */
void tree_remove(struct tree *tree, const struct key *key);
void tree_remove_at(struct tree *tree, const struct tree_path *path);
/* Puts a key with the same bytes in the place of the one at the path. */
void tree_replace(struct tree *tree, const struct tree_path *path, struct key *key);
/* Living keys that are less than `key`. */
uint64_t tree_rank(const struct tree *tree, struct bytes key);

/* The first key that is not less than `key`. */
struct tree_cursor tree_seek(const struct tree *tree, struct bytes key);
/* The same, of the key that a path was found for. */
struct tree_cursor tree_cursor_of(const struct tree *tree, const struct tree_path *path);
/* The living key that has so many living ones before it. */
struct tree_cursor tree_at(const struct tree *tree, uint64_t rank);
/* The first living key from the cursor on, however many deleted ones lie between. */
struct tree_cursor tree_seek_live(const struct tree *tree, struct tree_cursor from);
struct tree_cursor tree_first(const struct tree *tree);
struct tree_cursor tree_last(const struct tree *tree);
void tree_next(struct tree_cursor *cursor);
void tree_prev(struct tree_cursor *cursor);
struct key *tree_key(const struct tree_cursor *cursor);
bool tree_live(const struct tree_cursor *cursor);

/* The first eight bytes, padded with zeros, as a number that sorts as they do. */
uint64_t tree_prefix(const uint8_t *data, size_t size);
/* Walks everything and ensures every invariant; for tests. */
void tree_check(const struct tree *tree);

#endif
