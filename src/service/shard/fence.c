/* The fence: decides which requests a cluster refuses while a prefix moves and afterwards, so that
 * only one cluster serves each key (machine/fence.h). Also decides which leases move. */
#include "service/shard/records.h"

static bool range_within(const struct key_range *range, struct bytes prefix)
{
    uint8_t buffer[FENCE_PREFIX_MAX];
    struct key_range all = shard_range(prefix, buffer);
    if (!bytes_begin(range->key, prefix))
        return false;
    return range->end.size == 0 || key_range_endless(&all) ||
           (!key_range_endless(range) && bytes_compare(range->end, all.end) <= 0);
}

static bool range_is_local(const struct key_range *range, const struct shard *own)
{
    struct reader keys = reader_of(own->local_keys);
    bool found =
        bytes_is(range->key, SHARD_COMPACTION_KEY) || bytes_is(range->key, SHARD_HEALTH_KEY);
    while (!found && reader_left(&keys) > 0)
        found = bytes_equal(read_sized(&keys), range->key);
    return found && range->end.size == 0;
}

static enum refusal fence_target(const struct shard *own, const struct touch *touch)
{
    if (own->phase == SHARD_RECEIVING)
        return touch->kind == TOUCH_COPY ? REFUSAL_NONE : REFUSAL_PREFIX_MOVING;
    if (touch->kind == TOUCH_COPY)
        return REFUSAL_SHARD_NOT_RECEIVING;
    if (touch->kind != TOUCH_RANGE || range_within(&touch->range, own->prefix) ||
        range_is_local(&touch->range, own))
        return REFUSAL_NONE;
    return REFUSAL_OUTSIDE_SHARD;
}

static bool touches(const struct machine *machine, const struct touch *touch, struct bytes prefix)
{
    struct bytes key = BYTES_EMPTY;
    switch (touch->kind) {
    case TOUCH_RANGE:
        return fence_overlaps(&touch->range, prefix);
    case TOUCH_LEASE: /* FREEZE has checked that any one of its keys stands for all */
        (void)store_lease_first_key(machine->store, touch->lease, &key);
        return bytes_begin(key, prefix);
    case TOUCH_MARK:
        return fence_has_mark(touch->lease, prefix);
    case TOUCH_SCOPE:
        return bytes_begin(touch->range.key, prefix);
    case TOUCH_HISTORY:
        return false;
    case TOUCH_COPY:
        break;
    }
    return true;
}

enum refusal shard_fence(const struct machine *machine, const struct touch *touch)
{
    struct shard shard;
    enum refusal refusal = REFUSAL_NONE;
    for (uint32_t i = 0; shard_move_at(machine, i, &shard); i++) {
        if (!touches(machine, touch, shard.prefix))
            continue;
        if (shard.phase != SHARD_FROZEN)
            return REFUSAL_PREFIX_MOVED;
        if (touch->writes)
            refusal = REFUSAL_PREFIX_MOVING;
    }
    if (refusal == REFUSAL_NONE && shard_own(machine, &shard))
        refusal = fence_target(&shard, touch);
    return refusal;
}

int64_t shard_last_shared(const struct machine *machine, const struct key_range *range,
                          struct bytes scope)
{
    struct shard move;
    int64_t last = INT64_MAX;
    for (uint32_t i = 0; shard_move_at(machine, i, &move); i++) {
        if (move.phase != SHARD_FROZEN && move.revision < last &&
            (fence_overlaps(range, move.prefix) || bytes_begin(scope, move.prefix)))
            last = move.revision;
    }
    return last;
}

bool shard_lease_moves(const struct machine *machine, int64_t lease, struct bytes prefix)
{
    struct bytes key;
    if (store_lease_first_key(machine->store, lease, &key))
        return bytes_begin(key, prefix);
    return prefix.size == 0 || fence_has_mark(lease, prefix);
}
