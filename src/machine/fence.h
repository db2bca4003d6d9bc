/* The fence: decides whether this cluster still serves the keys that a request touches. This file
 * finds out what a command touches. The rules belong to the one service that has a `fence` hook
 * (service/shard). A cluster that has never moved a prefix refuses nothing.
 *
 * A request may have a *scope*: the prefix of the proxy that it came through. It then counts as
 * touching that prefix, even if it names no key. The ID of a lease that it is granted has that
 * prefix's *mark*, so the lease moves with the prefix even while it has no keys. */
#ifndef SYNOD_MACHINE_FENCE_H
#define SYNOD_MACHINE_FENCE_H

#include "machine/machine.h"

#define FENCE_CLUSTER_VERSION 6 /* of a command with a scope */
#define FENCE_PREFIX_MAX 256U

/* A request that is refused for one of these reasons has changed nothing. */
#define REFUSAL_PREFIX_MOVED REFUSAL(94)
#define REFUSAL_PREFIX_MOVING REFUSAL(95)
#define REFUSAL_OUTSIDE_SHARD REFUSAL(96)

static inline bool refusal_is_fence(enum refusal refusal)
{
    return refusal == REFUSAL_PREFIX_MOVED || refusal == REFUSAL_PREFIX_MOVING ||
           refusal == REFUSAL_OUTSIDE_SHARD;
}

enum touch_kind {
    TOUCH_RANGE,
    TOUCH_LEASE,   /* the keys that are attached to it */
    TOUCH_MARK,    /* the prefix whose mark a lease has; never judged when a command is applied */
    TOUCH_SCOPE,   /* `range.key` is the prefix; the empty one stands for the store as a whole */
    TOUCH_HISTORY, /* a compaction */
    TOUCH_COPY,    /* revisions from another cluster */
};

struct touch {
    enum touch_kind kind;
    bool writes;
    struct key_range range;
    int64_t lease;
};

#define FOOTPRINT_MAX 3

/* What a command touches in the store, besides its operation. */
struct footprint {
    struct touch touches[FOOTPRINT_MAX];
    uint32_t count;
};

/* False: the fence refuses nothing. */
bool fence_active(const struct machine *machine);
/* Changes when the fence does. */
uint64_t fence_digest(const struct machine *machine);
enum refusal fence_touch(const struct machine *machine, const struct touch *touch);
/* Covers both branches of a transaction, so the outcome does not depend on its comparisons. */
enum refusal fence_command(const struct machine *machine, const struct command *command,
                           struct arena *arena);

/* An ID for a new lease, with the scope's mark. The empty scope has none. */
int64_t fence_lease_id(struct bytes scope, uint64_t random);
bool fence_has_mark(int64_t lease, struct bytes prefix);
/* The first lease that the command names with the mark of another prefix than `scope`; or 0. The
 * front end asks fence_mark about it, before it submits the command and again when it is applied.
 */
int64_t fence_foreign_lease(const struct command *command, struct bytes scope, struct arena *arena);

/* Can a key with this prefix be in the range? */
static inline bool fence_overlaps(const struct key_range *range, struct bytes prefix)
{
    if (bytes_begin(range->key, prefix))
        return true;
    return range->end.size > 0 && bytes_compare(range->key, prefix) < 0 &&
           (key_range_endless(range) || bytes_compare(range->end, prefix) > 0);
}

static inline enum refusal fence_read(const struct machine *machine, const struct key_range *range)
{
    return fence_touch(machine, &(struct touch){TOUCH_RANGE, .range = *range});
}

static inline enum refusal fence_scope(const struct machine *machine, struct bytes scope,
                                       bool writes)
{
    return fence_touch(machine, &(struct touch){TOUCH_SCOPE, writes, .range.key = scope});
}

static inline enum refusal fence_lease(const struct machine *machine, int64_t id, bool writes)
{
    return fence_touch(machine, &(struct touch){TOUCH_LEASE, writes, .lease = id});
}

static inline enum refusal fence_mark(const struct machine *machine, int64_t id, bool writes)
{
    return id == 0 ? REFUSAL_NONE
                   : fence_touch(machine, &(struct touch){TOUCH_MARK, writes, .lease = id});
}

/* Is this cluster receiving a prefix? It then refuses all clients, and its leases do not expire. */
static inline bool fence_receiving(const struct machine *machine)
{
    return fence_touch(machine, &(struct touch){.kind = TOUCH_HISTORY}) != REFUSAL_NONE;
}

#endif
