/* The parts of repacking that the store and the keyspaces share. */
#ifndef SYNOD_STORE_REPACK_INTERNAL_H
#define SYNOD_STORE_REPACK_INTERNAL_H

#include "store/repack.h"

static inline void repack_spend(struct repack *pass, uint64_t cost)
{
    pass->budget -= min_u64(pass->budget, cost);
}

/* Returns a copy of the block if it should move, or else NULL. The caller frees the old one. */
static inline void *repack_copy(struct repack *pass, struct mem *mem, const void *at, size_t size)
{
    if (!pass->packer->should_move(pass->packer, at, size))
        return NULL;
    repack_spend(pass, size);
    pass->moved += size;
    return memcpy(mem_alloc(mem, size), at, size);
}

/* Moves the nodes on the path, and updates the path. */
void tree_repack_path(struct tree *tree, struct tree_path *path, struct repack *pass);
/* Visits the keys from pass->from on, and moves the nodes. `visit` may call tree_replace. True if
 * the budget ran out first. */
bool tree_repack(struct tree *tree, struct repack *pass, void *owner,
                 void (*visit)(void *owner, struct repack *pass, const struct tree_path *path,
                               struct key *key));

#endif
