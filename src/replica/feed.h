/* Feeds: an archiver reads this member's chosen entries or its snapshot through a front end.
 *
 * A feed has one request at a time. `done` is called once for each accepted request, in a later
 * loop iteration or disk callback, unless the feed is closed first. Its arguments are borrowed. */
#ifndef SYNOD_REPLICA_FEED_H
#define SYNOD_REPLICA_FEED_H

#include "replica/request.h"

#define FEEDS_MAX 16u
/* A feed's pin ends this long after its last request. */
#define FEED_IDLE_NS (600 * SECOND)

struct feed;

struct feed_piece {
    uint64_t slot; /* the requested one, or that of the snapshot */
    /* For replica_feed_follow. */
    const struct journal_entry *entries;
    uint32_t count;
    bool trimmed; /* this member cannot serve the slot, and waiting does not help */
    /* For replica_feed_base. */
    uint64_t size;     /* of the file */
    struct bytes data; /* its next bytes, verified; empty after its end */
};

/* `piece` is NULL unless the status is OK. Any request can fail with STOPPED, or with a status of
 * replica_readable. */
typedef void (*feed_done_fn)(void *owner, enum status status, const struct feed_piece *piece);

/* NULL: FEEDS_MAX are open. Close every feed before the replica. */
struct feed *replica_feed_open(struct replica *replica, void *owner, feed_done_fn done);
/* The log stays pinned for a short time, so that an archiver can reconnect. */
void replica_feed_close(struct feed *feed);
/* Requests chosen entries from `slot` on, which is not 0: at most 1 MiB, or one larger entry. If
 * there are none, it waits up to `wait_ns`. Pins the log from `keep_slot` on; 0: from `slot`.
 * Unless this returns OK, `done` is not called. */
enum status replica_feed_follow(struct feed *feed, uint64_t slot, uint64_t keep_slot,
                                uint64_t wait_ns) MUST_CHECK;
/* Requests the next piece of a snapshot, and pins the file and the log after it. The first request
 * selects a snapshot of at least `min_slot`, which is written if necessary. Further failures:
 *   TIMEOUT    This member has not applied `min_slot`.
 *   NO_SPACE   The snapshot could not be written.
 *   IO         The file is damaged or unreadable. The next transfer gets a new one.
 *   NOT_FOUND  The pin has ended. */
enum status replica_feed_base(struct feed *feed, uint64_t min_slot) MUST_CHECK;

/* Changes when the cluster is restored or recovered by force (identity.h). */
uint64_t replica_generation(const struct replica *replica);
/* A random ID of the cluster, never 0. It survives restarts and the replacement of all members. A
 * cluster that is bootstrapped again, restored or recovered gets another one. */
uint64_t replica_lineage(const struct replica *replica);

#endif
