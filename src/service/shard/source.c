/* The commands at the cluster that gives up a prefix. Its COMMIT is the only decision of a move. */
#include "service/shard/records.h"

/* --- FREEZE ----------------------------------------------------------------------------------- */

struct lease_sides {
    struct bytes prefix;
    int64_t lease; /* of the previous key */
    bool inside;   /* that key */
    bool shared;
};

static void note_side(void *owner, struct bytes key, int64_t lease)
{
    struct lease_sides *sides = owner;
    bool inside = bytes_begin(key, sides->prefix);
    sides->shared |= lease == sides->lease && inside != sides->inside;
    sides->lease = lease;
    sides->inside = inside;
}

/* Such a lease would be renewed in only one of the two clusters. */
static bool has_shared_lease(const struct machine *machine, struct bytes prefix)
{
    struct lease_sides sides = {.prefix = prefix};
    if (prefix.size > 0)
        (void)store_visit_leased(machine->store, UINT32_MAX, note_side, &sides);
    return sides.shared;
}

enum refusal shard_check_move(const struct machine *machine, struct bytes prefix)
{
    struct shard other;
    uint32_t count = 0;
    if (shard_own(machine, &other)) {
        if (other.phase == SHARD_RECEIVING)
            return REFUSAL_PREFIX_MOVING;
        if (!bytes_begin(prefix, other.prefix))
            return REFUSAL_OUTSIDE_SHARD;
    }
    for (; shard_move_at(machine, count, &other); count++) {
        if (bytes_begin(prefix, other.prefix) || bytes_begin(other.prefix, prefix))
            return other.phase == SHARD_FROZEN ? REFUSAL_PREFIX_MOVING : REFUSAL_SHARD_OVERLAP;
    }
    if (count == SHARD_MOVES_MAX)
        return REFUSAL_SHARD_TOO_MANY;
    return has_shared_lease(machine, prefix) ? REFUSAL_SHARD_SHARED_LEASE : REFUSAL_NONE;
}

enum refusal shard_apply_prepare(struct machine *machine, const struct command *command)
{
    return shard_check_move(machine, SHARD_COMMAND(command)->shard.prefix);
}

enum refusal shard_apply_freeze(struct machine *machine, const struct command *command)
{
    const struct shard *asked = &SHARD_COMMAND(command)->shard;
    enum refusal refusal = shard_apply_prepare(machine, command);
    if (refusal != REFUSAL_NONE)
        return refusal;
    shard_store(machine, &(struct shard){.phase = SHARD_FROZEN,
                                         .prefix = asked->prefix,
                                         .cluster = asked->cluster,
                                         .ticket = asked->ticket,
                                         .number = ++machine->clock.tokens,
                                         .revision = store_revision(machine->store),
                                         .last_revision = store_revision(machine->store),
                                         .endpoints = asked->endpoints,
                                         .thaw_ms = machine->clock.now + SHARD_FREEZE_MS});
    return REFUSAL_NONE;
}

/* --- The end of a freeze ---------------------------------------------------------------------- */

/* A freeze is named by its number. Two freezes can have the same revision, because granting a lease
 * makes none. */
static bool find_freeze(const struct machine *machine, const struct shard *asked,
                        struct shard *ret_move)
{
    return shard_move_of(machine, asked->prefix, ret_move) && ret_move->number == asked->number;
}

enum refusal shard_apply_thaw(struct machine *machine, const struct command *command)
{
    const struct shard *asked = &SHARD_COMMAND(command)->shard;
    struct shard move;
    if (!find_freeze(machine, asked, &move))
        return REFUSAL_NONE;
    if (move.phase != SHARD_FROZEN)
        return REFUSAL_PREFIX_MOVED;
    shard_move_delete(machine, asked->prefix);
    return REFUSAL_NONE;
}

enum refusal shard_apply_commit(struct machine *machine, const struct command *command)
{
    struct shard move;
    struct kv kv;
    if (!find_freeze(machine, &SHARD_COMMAND(command)->shard, &move))
        return REFUSAL_SHARD_THAWED;
    if (move.phase != SHARD_FROZEN)
        return REFUSAL_NONE;
    move.phase = SHARD_MOVED;
    move.thaw_ms = 0;
    move.revision = store_revision(machine->store); /* readers have seen it in response headers */
    move.has_compaction_key =
        store_get(machine->store, bytes_text(SHARD_COMPACTION_KEY), NULL, &kv) &&
        !bytes_begin(kv.key, move.prefix);
    shard_store(machine, &move);
    return REFUSAL_NONE;
}

static uint64_t first_freeze(const struct machine *machine, struct shard *ret_move)
{
    struct shard move;
    uint64_t due = CLOCK_NEVER;
    for (uint32_t i = 0; fence_active(machine) && shard_move_at(machine, i, &move); i++) {
        if (move.phase == SHARD_FROZEN && move.thaw_ms < due) {
            due = move.thaw_ms;
            *ret_move = move;
        }
    }
    return due;
}

uint64_t shard_thaw_due(const struct machine *machine)
{
    struct shard move;
    return first_freeze(machine, &move);
}

uint32_t shard_thaw_fire(struct machine *machine)
{
    struct shard move;
    if (first_freeze(machine, &move) != CLOCK_NEVER)
        shard_move_delete(machine, move.prefix);
    return 1;
}

/* --- After COMMIT ----------------------------------------------------------------------------- */

static bool find_moved(const struct machine *machine, struct bytes prefix, struct shard *ret_move)
{
    return shard_move_of(machine, prefix, ret_move) && ret_move->phase != SHARD_FROZEN;
}

/* The ticket shows that it is the same target, even if a restore has changed its cluster ID. */
enum refusal shard_apply_redirect(struct machine *machine, const struct command *command)
{
    const struct shard *asked = &SHARD_COMMAND(command)->shard;
    struct shard move;
    if (!find_moved(machine, asked->prefix, &move))
        return REFUSAL_SHARD_NOT_MOVED;
    if (!bytes_equal(move.ticket, asked->ticket))
        return REFUSAL_SHARD_TICKET;
    move.cluster = asked->cluster;
    move.endpoints = asked->endpoints;
    shard_store(machine, &move);
    return REFUSAL_NONE;
}

void shard_forget_endpoints(struct machine *machine)
{
    struct shard move;
    for (uint32_t i = 0; shard_move_at(machine, i, &move); i++) {
        move.endpoints = BYTES_EMPTY;
        shard_store(machine, &move);
    }
}

/* A lease goes with its last key. Without a key, it would count as this cluster's again. */
static void drop_key(struct machine *machine, const struct kv *kv)
{
    struct bytes other;
    (void)store_delete(machine->store, &(struct key_range){.key = kv->key});
    if (kv->lease != 0 && !store_lease_first_key(machine->store, kv->lease, &other))
        (void)store_lease_revoke(machine->store, kv->lease);
}

enum refusal shard_apply_drop(struct machine *machine, const struct command *command)
{
    struct bytes prefix = SHARD_COMMAND(command)->shard.prefix;
    uint8_t buffer[FENCE_PREFIX_MAX];
    struct shard move;
    struct range_result found;
    if (!find_moved(machine, prefix, &move))
        return REFUSAL_SHARD_NOT_MOVED;
    const struct range_query query = {
        .range = shard_range(prefix, buffer), .limit = SHARD_DROP_KEYS, .keys_only = true};
    enum refusal refusal = store_range(machine->store, &query, &machine->scratch, &found);
    if (refusal != REFUSAL_NONE)
        return refusal;
    store_begin(machine->store);
    for (uint32_t i = 0; i < found.kvs_count; i++)
        drop_key(machine, &found.kvs[i]);
    (void)store_commit(machine->store);
    uint64_t left = SHARD_RESULT(&machine->result)->keys_left =
        store_count(machine->store, &query.range);
    move.phase = left == 0 ? SHARD_DROPPED : SHARD_MOVED;
    shard_store(machine, &move);
    return REFUSAL_NONE;
}
