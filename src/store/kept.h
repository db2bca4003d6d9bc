/* The versions that compaction has removed from the store, but a backup has yet to read.
 *
 * A kept version is not copied. It gets a private copy of its key, which counts the backups that
 * keep it, and moves to another allocator, so that it no longer counts against the quota. */
#ifndef SYNOD_STORE_KEPT_H
#define SYNOD_STORE_KEPT_H

#include "store/version.h"

/* One backup's versions, in the order of the history. */
struct kept {
    struct heap ahead;     /* for the current walk */
    struct heap behind;    /* for the second walk, while the first one runs */
    struct version *given; /* the one that the backup has borrowed; or NULL */
};

/* `mem` is the allocator of all kept versions. */
void kept_init(struct kept *kept, struct mem *mem);
void kept_release(struct kept *kept);
/* Detaches a version from its key and its allocator. It must then be given to kept_add. */
void kept_detach(struct version *v, struct mem *from, struct mem *to);
/* `passed`: the first walk has seen it. */
void kept_add(struct kept *kept, struct version *v, bool passed);
/* Takes the oldest version, if that precedes `bound`, which may be NULL. The result lives until the
 * next call, or with `again` until the second walk has taken it. */
const struct version *kept_take(struct kept *kept, const struct version *bound, bool again);
/* Begins the second walk. The first one has taken all versions. */
void kept_rewind(struct kept *kept);

#endif
