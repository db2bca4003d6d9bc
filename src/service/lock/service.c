/* The replicated commands of locks and barriers, whose state is ordinary keys (keys.h). Each
 * command makes at most one revision, and counts keys instead of reading them. Waiting is done by
 * the local part (local/locks.h). */
#include "machine/state.h"
#include "service/lock/command.h"
#include "service/lock/keys.h"

#define LOCK_CLUSTER_VERSION 3
#define KEY_COST 320u /* in addition to the name, the party and the value */

/* Requires the same permissions as etcd's recipe, which puts its own key and reads the others. */
static enum refusal authorize_joining(const struct authority *authority,
                                      const struct principal *who, struct put put,
                                      struct key_range others)
{
    struct command command = {.kind = COMMAND_PUT, .who = who, .put = put};
    enum refusal refusal = authorize_range(authority, who, &others, PERMISSION_READ);
    return refusal == REFUSAL_NONE ? authorize_operation(authority, &command) : refusal;
}

/* --- LOCK ------------------------------------------------------------------------------------ */

static void code_lock(struct codec *c, struct command *command)
{
    struct command_lock *lock = LOCK_COMMAND(command);
    code_flags(c, (bool *[]){&lock->try_only, &lock->has_value}, 2);
    code_sized(c, &lock->name);
    code_u64(c, (uint64_t *)&lock->lease);
    code_varint32(c, &lock->shared_by, UINT32_MAX);
    if (lock->has_value)
        code_sized(c, &lock->value);
}

static enum refusal check_lock(const struct command *command)
{
    const struct command_lock *lock = LOCK_COMMAND(command);
    if (lock->name.size > LOCK_NAME_MAX)
        return REFUSAL_LOCK_NAME;
    return lock->lease == 0 ? REFUSAL_LEASE_NOT_FOUND : REFUSAL_NONE;
}

static enum refusal authorize_lock(const struct authority *authority, const struct command *command)
{
    const struct command_lock *lock = LOCK_COMMAND(command);
    struct put put = {.key = lock_key(authority->arena, lock), .lease = lock->lease};
    return authorize_joining(authority, command->who, put, lock_keys(authority->arena, lock->name));
}

static uint64_t cost_lock(const struct command *command)
{
    const struct command_lock *lock = LOCK_COMMAND(command);
    return KEY_COST + lock->name.size + lock->value.size;
}

static uint64_t count_of(const struct store *store, struct key_range range)
{
    return store_count(store, &range);
}

/* Counts the lease's keys in the queue, in any mode. With two, a lease could wait for itself. */
static uint64_t keys_of_lease(struct machine *machine, struct command_lock lock)
{
    struct arena *arena = &machine->scratch;
    lock.shared_by = 0;
    return count_of(machine->store, (struct key_range){.key = lock_key(arena, &lock)}) +
           count_of(machine->store, lock_keys_shared_of(arena, lock.name, lock.lease));
}

/* `again`: this key already exists. `all`: the number of keys in the wait queue. */
static enum refusal admit_lock(struct machine *machine, const struct command_lock *lock,
                               const struct put *put, bool again, uint64_t all)
{
    if (store_put_check(machine->store, put) != REFUSAL_NONE)
        return REFUSAL_LEASE_NOT_FOUND;
    if (keys_of_lease(machine, *lock) > again)
        return REFUSAL_LOCK_MODE;
    return all - again >= LOCK_QUEUE_MAX ? REFUSAL_QUEUE_TOO_LONG : REFUSAL_NONE;
}

static enum refusal apply_lock(struct machine *machine, const struct command *command)
{
    struct lock_result *result = LOCK_RESULT(&machine->result);
    const struct command_lock *lock = LOCK_COMMAND(command);
    struct store *store = machine->store;
    struct arena *arena = &machine->scratch;
    struct put put = {.key = lock_key(arena, lock), .value = lock->value, .lease = lock->lease};
    struct kv before;
    bool again = store_get(store, put.key, NULL, &before);
    uint64_t all = count_of(store, lock_keys(arena, lock->name));
    enum refusal refusal = admit_lock(machine, lock, &put, again, all);
    if (refusal != REFUSAL_NONE)
        return refusal;
    bool exclusive = count_of(store, lock_keys_shared(arena, lock->name)) < all;
    result->ahead = (uint32_t)(all - again);
    result->acquired = lock_holds(lock->shared_by, all - again, exclusive);
    if (lock->try_only && !result->acquired && !again)
        return REFUSAL_NONE;
    /* An existing key is put again, so that its new mod revision voids a WITHDRAW in flight. */
    put.ignore_value = again && !lock->has_value;
    store_begin(store);
    store_put(store, &put);
    int64_t revision = store_commit(store);
    result->token = again ? before.create_revision : revision;
    return REFUSAL_NONE;
}

static void describe_lock(struct text *fields, const struct command *command)
{
    const struct command_lock *lock = LOCK_COMMAND(command);
    describe_text(fields, "name", lock->name);
    describe_lease(fields, lock->lease);
}

/* --- WITHDRAW -------------------------------------------------------------------------------- */

static void code_withdraw(struct codec *c, struct command *command)
{
    struct command_withdraw *withdraw = WITHDRAW_COMMAND(command);
    code_sized(c, &withdraw->key);
    code_u64(c, (uint64_t *)&withdraw->token);
}

static enum refusal apply_withdraw(struct machine *machine, const struct command *command)
{
    const struct command_withdraw *withdraw = WITHDRAW_COMMAND(command);
    struct key_range range = {.key = withdraw->key};
    struct kv kv;
    if (!store_get(machine->store, range.key, NULL, &kv) || kv.mod_revision != withdraw->token)
        return REFUSAL_NONE;
    LOCK_RESULT(&machine->result)->withdrawn = true;
    store_begin(machine->store);
    (void)store_delete(machine->store, &range);
    store_commit(machine->store);
    return REFUSAL_NONE;
}

/* --- ARRIVE ---------------------------------------------------------------------------------- */

static void code_arrive(struct codec *c, struct command *command)
{
    struct command_arrive *arrive = ARRIVE_COMMAND(command);
    code_sized(c, &arrive->name);
    code_sized(c, &arrive->party);
    code_u64(c, (uint64_t *)&arrive->lease);
    code_varint32(c, &arrive->parties, UINT32_MAX);
    code_varint(c, &arrive->phase);
}

static enum refusal check_arrive(const struct command *command)
{
    const struct command_arrive *arrive = ARRIVE_COMMAND(command);
    if (arrive->name.size == 0 || arrive->name.size > LOCK_NAME_MAX ||
        arrive->party.size > LOCK_NAME_MAX)
        return REFUSAL_LOCK_NAME;
    if (arrive->party.size == 0 || arrive->phase == 0 || arrive->parties == 0 ||
        arrive->parties > BARRIER_PARTIES_MAX)
        return REFUSAL_ARRIVAL_INVALID;
    return REFUSAL_NONE;
}

/* Any party may be the last one, which deletes the arrivals and writes the phase. */
static enum refusal authorize_arrive(const struct authority *authority,
                                     const struct command *command)
{
    const struct command_arrive *arrive = ARRIVE_COMMAND(command);
    struct key_range arrivals = barrier_arrivals(authority->arena, arrive->name, arrive->phase);
    struct put put = {.key = arrive->name, .lease = arrive->lease, .want_previous = true};
    enum refusal refusal = authorize_range(authority, command->who, &arrivals, PERMISSION_WRITE);
    return refusal == REFUSAL_NONE ? authorize_joining(authority, command->who, put, arrivals)
                                   : refusal;
}

static uint64_t cost_arrive(const struct command *command)
{
    const struct command_arrive *arrive = ARRIVE_COMMAND(command);
    return 2 * (KEY_COST + arrive->name.size) + arrive->party.size;
}

/* Spares the arrival that is about to be put, because a key changes at most once in a revision. */
static void delete_others(struct machine *machine, struct key_range arrivals, struct bytes own)
{
    struct key_range before = {arrivals.key, own};
    /* barrier_key puts a zero byte after `own`. Including it gives the next possible key. */
    struct key_range behind = {bytes_of(own.data, own.size + 1), arrivals.end};
    (void)store_delete(machine->store, &before);
    (void)store_delete(machine->store, &behind);
}

/* Records an arrival in the barrier's current phase. A run of a barrier lasts until its key is
 * deleted, and the name can then be used again. The first party deletes the arrivals that an
 * earlier run has left in the phase, so any one arrival shows whether all of them belong to this
 * run. */
static enum refusal join_phase(struct machine *machine, const struct command_arrive *arrive)
{
    struct store *store = machine->store;
    struct arena *arena = &machine->scratch;
    char buffer[16];
    struct text parties = text_of(buffer, sizeof buffer);
    text_u64(&parties, arrive->parties);
    struct put put = {
        .key = barrier_key(arena, arrive), .value = bytes_text(buffer), .lease = arrive->lease};
    struct range_query query = {.range = barrier_arrivals(arena, arrive->name, arrive->phase),
                                .limit = 1};
    struct range_result others;
    struct kv before;
    struct kv barrier;
    (void)store_range(store, &query, arena, &others);
    bool runs = store_get(store, arrive->name, NULL, &barrier);
    bool first =
        others.kvs_count == 0 || !runs || others.kvs[0].mod_revision < barrier.mod_revision;
    if (!first && !bytes_equal(others.kvs[0].value, put.value))
        return REFUSAL_BARRIER_PARTIES;
    if (store_put_check(store, &put) != REFUSAL_NONE)
        return REFUSAL_LEASE_NOT_FOUND;
    bool last =
        (first ? 1 : others.count + !store_get(store, put.key, NULL, &before)) >= arrive->parties;
    store_begin(store);
    if (last) {
        (void)store_delete(store, &query.range);
    } else {
        if (first)
            delete_others(machine, query.range, put.key);
        store_put(store, &put);
    }
    put =
        (struct put){.key = arrive->name, .value = barrier_phase_text(arena, arrive->phase + last)};
    if (last || !runs)
        store_put(store, &put);
    store_commit(store);
    return REFUSAL_NONE;
}

static enum refusal apply_arrive(struct machine *machine, const struct command *command)
{
    struct command_arrive arrive = *ARRIVE_COMMAND(command);
    uint64_t phase = barrier_phase(machine->store, arrive.name, INT64_MAX, 0, &machine->scratch);
    enum refusal refusal = REFUSAL_NONE;
    if (phase == 0)
        refusal = REFUSAL_NO_BARRIER;
    else if (arrive.phase > phase)
        refusal = REFUSAL_BARRIER_AHEAD;
    else if (arrive.phase == phase)
        refusal = join_phase(machine, &arrive);
    LOCK_RESULT(&machine->result)->phase =
        barrier_phase(machine->store, arrive.name, INT64_MAX, 0, &machine->scratch);
    return refusal;
}

static void describe_arrive(struct text *fields, const struct command *command)
{
    const struct command_arrive *arrive = ARRIVE_COMMAND(command);
    describe_text(fields, "name", arrive->name);
    describe_text(fields, "party", arrive->party);
}

static struct footprint footprint(const struct command *command, struct arena *arena)
{
    const struct command_lock *lock = LOCK_COMMAND(command);
    const struct command_arrive *arrive = ARRIVE_COMMAND(command);
    if (command->kind == COMMAND_LOCK)
        return (struct footprint){{{TOUCH_RANGE, true, .range = lock_keys(arena, lock->name)},
                                   {TOUCH_LEASE, true, .lease = lock->lease}},
                                  2};
    if (command->kind == COMMAND_ARRIVE)
        return (struct footprint){{{TOUCH_RANGE, true, .range = lock_keys(arena, arrive->name)},
                                   {TOUCH_RANGE, true, .range.key = arrive->name},
                                   {TOUCH_LEASE, true, .lease = arrive->lease}},
                                  3};
    return (struct footprint){{{TOUCH_RANGE, true, .range.key = WITHDRAW_COMMAND(command)->key}},
                              1};
}

static const struct command_type types[] = {
    [INDEX_OF(COMMAND_LOCK)] = {.cluster_version = LOCK_CLUSTER_VERSION,
                                .data = true,
                                .code = code_lock,
                                .check = check_lock,
                                .authorize = authorize_lock,
                                .footprint = footprint,
                                .cost = cost_lock,
                                .apply = apply_lock,
                                .describe = describe_lock},
    [INDEX_OF(COMMAND_ARRIVE)] = {.cluster_version = LOCK_CLUSTER_VERSION,
                                  .data = true,
                                  .code = code_arrive,
                                  .check = check_arrive,
                                  .authorize = authorize_arrive,
                                  .footprint = footprint,
                                  .cost = cost_arrive,
                                  .apply = apply_arrive,
                                  .describe = describe_arrive},
    [INDEX_OF(COMMAND_WITHDRAW)] = {.cluster_version = LOCK_CLUSTER_VERSION,
                                    .data = true,
                                    .code = code_withdraw,
                                    .footprint = footprint,
                                    .apply = apply_withdraw},
};

const struct service lock_service = {.types = types, .types_count = COUNT_OF(types)};
