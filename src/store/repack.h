/* Repacking moves keys, versions, rows and their indexes out of sparse pages, in slices (bounded
 * steps). A slice invalidates pointers that were borrowed from the store or the keyspace.
 *
 * Invariant: only addresses change. Contents, sizes and digests stay the same. */
#ifndef SYNOD_STORE_REPACK_H
#define SYNOD_STORE_REPACK_H

#include "base/packer.h"
#include "store/store.h"

/* One pass. Its position is a revision or a key, so anything may happen between two slices. */
struct repack {
    struct packer *packer;
    uint64_t budget; /* left for this slice: a visit costs READ_KEY_COST, and a move its size */
    uint64_t moved;  /* bytes */
    bool met_pins;   /* a key stayed because of store_pin_keys */
    unsigned part;   /* for the caller, which repacks several things in turn */
    bool versions_done;
    int64_t compacted; /* the pass waits until this compaction has freed its memory */
    int64_t last;      /* the store's revision when the pass began; 0: it has not begun */
    int64_t mod;       /* the walk of the history resumes at (mod, sub) */
    uint32_t sub;
    struct buffer from; /* the walk of a tree resumes at this key */
};

void repack_init(struct repack *pass, struct packer *packer, struct mem *mem);
void repack_release(struct repack *pass);
/* Both spend the budget, and return true while there is more to do. */
bool store_repack(struct store *store, struct repack *pass);
bool keyspace_repack(struct keyspace *keyspace, struct repack *pass);

/* A range_order points to keys, so its owner must pin them if it yields. Versions still move. Pins
 * pass to the next store with the watchers. */
void store_pin_keys(struct store *store);
void store_unpin_keys(struct store *store);

#endif
