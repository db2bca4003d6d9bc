/* A reader keeps one revision in memory for a read that runs in slices (bounded steps). Like a
 * saver, it delays only the freeing of memory: a compaction still takes effect at once for new
 * reads, and for the replicated state.
 *
 * Invariant: no compaction pass starts with a target above the revision of an open reader. */
#ifndef SYNOD_STORE_READER_H
#define SYNOD_STORE_READER_H

#include "store/store.h"

enum reader_state {
    READER_CLOSED,
    READER_OPEN,
    READER_CANCELLED, /* by store_cancel_readers */
    READER_LOST,      /* a snapshot that is compacted further has replaced the store */
};

/* Starts zeroed, and must not move while it is open. */
struct store_reader {
    struct list link;
    int64_t revision;
    enum reader_state state;
};

/* Opens the reader, or moves it to another revision. It passes to the next store with the watchers.
 */
void store_reader_open(struct store *store, struct store_reader *reader, int64_t revision);
/* Allowed in any state. */
void store_reader_close(struct store_reader *reader);
/* For a reader that was opened below the compacted revision: call this until it returns true. It
 * finishes a running pass that changes what the reader sees, in slices. */
bool store_reader_ready(struct store *store, const struct store_reader *reader);
/* Cancels the readers that block a compaction; returns how many. */
uint32_t store_cancel_readers(struct store *store);

/* Like range_order_begin, for a read that had to drop its order but has kept its reader. */
enum refusal range_order_restart(const struct store *store, const struct range_query *query,
                                 struct mem *mem, struct range_order *ret_order);

#endif
