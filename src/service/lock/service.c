/* The service of locks and barriers. Each command is one revision, and counts keys instead of
 * reading them. Nobody waits here: that is a member's business (replica/lock/locks.h). */
#include "service/service.h"
#include "service/lock/keys.h"
#include "service/machine_internal.h"

#define LEVEL 3
#define FLAG_TRY 1u
#define FLAG_VALUE 2u
#define KEY_COST 320u /* beside the name, the party and the value */

/* As the transaction that a recipe would send: it puts its key, and reads the others. */
static enum refusal authorize_joining(const struct authority *authority,
                                      const struct principal *who, struct put put,
                                      struct key_range others)
{
    struct command command = {.kind = COMMAND_PUT, .who = who, .put = put};
    enum refusal refusal = authorize_range(authority, who, &others, PERMISSION_READ);
    return refusal == REFUSAL_NONE ? authorize_operation(authority, &command) : refusal;
}

/* --- LOCK ------------------------------------------------------------------------------------ */

static void encode_lock(struct buffer *buffer, const struct command *command)
{
    const struct command_lock *lock = &command->lock;
    buffer_u8(buffer,
              (uint8_t)((lock->try_only ? FLAG_TRY : 0) | (lock->has_value ? FLAG_VALUE : 0)));
    buffer_sized(buffer, lock->name);
    buffer_u64(buffer, (uint64_t)lock->lease);
    buffer_varint(buffer, lock->shared_by);
    if (lock->has_value)
        buffer_sized(buffer, lock->value);
}

static void decode_lock(struct decoder *d, struct command *command)
{
    struct command_lock *lock = &command->lock;
    uint8_t flags = decode_flags(d, FLAG_TRY | FLAG_VALUE);
    lock->try_only = (flags & FLAG_TRY) != 0;
    lock->has_value = (flags & FLAG_VALUE) != 0;
    lock->name = read_sized(&d->r);
    lock->lease = (int64_t)read_u64(&d->r);
    lock->shared_by = decode_u32(d);
    lock->value = lock->has_value ? read_sized(&d->r) : BYTES_EMPTY;
}

static enum refusal check_lock(const struct command *command, uint32_t txn_ops_max)
{
    (void)txn_ops_max;
    if (command->lock.name.size > LOCK_NAME_MAX)
        return REFUSAL_LOCK_NAME;
    return command->lock.lease == 0 ? REFUSAL_LEASE_NOT_FOUND : REFUSAL_NONE;
}

static enum refusal authorize_lock(const struct authority *authority, const struct command *command)
{
    const struct command_lock *lock = &command->lock;
    struct put put = {.key = lock_key(authority->arena, lock), .lease = lock->lease};
    return authorize_joining(authority, command->who, put, lock_line(authority->arena, lock->name));
}

static uint64_t cost_lock(const struct command *command)
{
    return KEY_COST + command->lock.name.size + command->lock.value.size;
}

static uint64_t count_of(const struct store *store, struct key_range range)
{
    return store_count(store, &range);
}

/* In any mode. With two, a lease could wait for itself. */
static uint64_t places_of_lease(struct machine *machine, struct command_lock lock)
{
    struct arena *arena = &machine->scratch;
    lock.shared_by = 0;
    return count_of(machine->store, (struct key_range){.key = lock_key(arena, &lock)}) +
           count_of(machine->store, lock_line_shared_of(arena, lock.name, lock.lease));
}

static void apply_lock(struct machine *machine, const struct command *command, bool results,
                       struct result *result)
{
    (void)results;
    const struct command_lock *lock = &command->lock;
    struct store *store = machine->store;
    struct arena *arena = &machine->scratch;
    struct put put = {.key = lock_key(arena, lock), .value = lock->value, .lease = lock->lease};
    struct kv before;
    bool again = store_get(store, put.key, &before);
    uint64_t all = count_of(store, lock_line(arena, lock->name));
    result->refusal = store_put_check(store, &put);
    if (result->refusal == REFUSAL_NONE && places_of_lease(machine, *lock) > again)
        result->refusal = REFUSAL_LOCK_MODE;
    if (result->refusal == REFUSAL_NONE && all - again >= LOCK_LINE_MAX)
        result->refusal = REFUSAL_LINE_TOO_LONG;
    if (result->refusal != REFUSAL_NONE)
        return;
    bool exclusive = count_of(store, lock_line_shared(arena, lock->name)) < all;
    result->lock = (struct result_lock){.ahead = (uint32_t)(all - again)};
    result->lock.acquired = lock_holds(lock->shared_by, result->lock.ahead, exclusive);
    if (lock->try_only && !result->lock.acquired && !again)
        return;
    /* Also a key that is there: its new mod revision disarms a WITHDRAW. */
    put.ignore_value = again && !lock->has_value;
    store_begin(store);
    (void)store_put(store, &put, NULL);
    int64_t revision = store_commit(store);
    result->lock.token = again ? before.create_revision : revision;
}

static void describe_lock(struct text *fields, const struct command *command)
{
    describe_text(fields, "name", command->lock.name);
    describe_lease(fields, command->lock.lease);
}

/* --- WITHDRAW -------------------------------------------------------------------------------- */

static void encode_withdraw(struct buffer *buffer, const struct command *command)
{
    buffer_sized(buffer, command->withdraw.key);
    buffer_u64(buffer, (uint64_t)command->withdraw.token);
}

static void decode_withdraw(struct decoder *d, struct command *command)
{
    command->withdraw.key = read_sized(&d->r);
    command->withdraw.token = (int64_t)read_u64(&d->r);
}

static void apply_withdraw(struct machine *machine, const struct command *command, bool results,
                           struct result *result)
{
    (void)results;
    struct key_range place = {.key = command->withdraw.key};
    struct kv kv;
    result->withdrawn =
        store_get(machine->store, place.key, &kv) && kv.mod_revision == command->withdraw.token;
    if (!result->withdrawn)
        return;
    store_begin(machine->store);
    (void)store_delete(machine->store, &place, &machine->scratch, NULL);
    store_commit(machine->store);
}

/* --- ARRIVE ---------------------------------------------------------------------------------- */

static void encode_arrive(struct buffer *buffer, const struct command *command)
{
    buffer_sized(buffer, command->arrive.name);
    buffer_sized(buffer, command->arrive.party);
    buffer_u64(buffer, (uint64_t)command->arrive.lease);
    buffer_varint(buffer, command->arrive.parties);
    buffer_varint(buffer, command->arrive.phase);
}

static void decode_arrive(struct decoder *d, struct command *command)
{
    command->arrive.name = read_sized(&d->r);
    command->arrive.party = read_sized(&d->r);
    command->arrive.lease = (int64_t)read_u64(&d->r);
    command->arrive.parties = decode_u32(d);
    command->arrive.phase = read_varint(&d->r);
}

static enum refusal check_arrive(const struct command *command, uint32_t txn_ops_max)
{
    (void)txn_ops_max;
    const struct command_arrive *arrive = &command->arrive;
    if (arrive->name.size == 0 || arrive->name.size > LOCK_NAME_MAX ||
        arrive->party.size > LOCK_NAME_MAX)
        return REFUSAL_LOCK_NAME;
    if (arrive->party.size == 0 || arrive->phase == 0 || arrive->parties == 0 ||
        arrive->parties > BARRIER_PARTIES_MAX)
        return REFUSAL_ARRIVAL_INVALID;
    return REFUSAL_NONE;
}

/* Anybody may be the last, who deletes the arrivals and writes the phase. */
static enum refusal authorize_arrive(const struct authority *authority,
                                     const struct command *command)
{
    const struct command_arrive *arrive = &command->arrive;
    struct key_range arrivals = barrier_arrivals(authority->arena, arrive->name, arrive->phase);
    struct put put = {.key = arrive->name, .lease = arrive->lease, .want_previous = true};
    enum refusal refusal = authorize_range(authority, command->who, &arrivals, PERMISSION_WRITE);
    return refusal == REFUSAL_NONE ? authorize_joining(authority, command->who, put, arrivals)
                                   : refusal;
}

static uint64_t cost_arrive(const struct command *command)
{
    return 2 * (KEY_COST + command->arrive.name.size) + command->arrive.party.size;
}

/* All but the arrival that is about to be put: a key changes at most once in a revision. */
static void delete_others(struct machine *machine, struct key_range arrivals, struct bytes own)
{
    struct key_range before = {arrivals.key, own};
    struct key_range behind = {bytes_of(own.data, own.size + 1), arrivals.end};
    (void)store_delete(machine->store, &before, &machine->scratch, NULL);
    (void)store_delete(machine->store, &behind, &machine->scratch, NULL);
}

/* In the phase that the barrier is in. The first to arrive deletes what an earlier run has left
 * there, so any one arrival tells whether they all count. */
static enum refusal join_phase(struct machine *machine, const struct command_arrive *arrive)
{
    struct store *store = machine->store;
    struct arena *arena = &machine->scratch;
    char room[16];
    struct text parties = text_of(room, sizeof room);
    text_u64(&parties, arrive->parties);
    struct put put = {
        .key = barrier_key(arena, arrive), .value = bytes_text(room), .lease = arrive->lease};
    struct range_query query = {.range = barrier_arrivals(arena, arrive->name, arrive->phase),
                                .limit = 1};
    struct range_result others;
    struct kv before;
    struct kv barrier;
    (void)store_range(store, &query, arena, &others);
    bool runs = store_get(store, arrive->name, &barrier);
    bool first =
        others.kvs_count == 0 || !runs || others.kvs[0].mod_revision < barrier.mod_revision;
    if (!first && !bytes_equal(others.kvs[0].value, put.value))
        return REFUSAL_BARRIER_PARTIES;
    if (store_put_check(store, &put) != REFUSAL_NONE)
        return REFUSAL_LEASE_NOT_FOUND;
    bool last = (first ? 1 : others.count + !store_get(store, put.key, &before)) >= arrive->parties;
    store_begin(store);
    if (last) {
        (void)store_delete(store, &query.range, arena, NULL);
    } else {
        if (first)
            delete_others(machine, query.range, put.key);
        (void)store_put(store, &put, NULL);
    }
    put =
        (struct put){.key = arrive->name, .value = barrier_phase_text(arena, arrive->phase + last)};
    if (last || !runs)
        (void)store_put(store, &put, NULL);
    store_commit(store);
    return REFUSAL_NONE;
}

static void apply_arrive(struct machine *machine, const struct command *command, bool results,
                         struct result *result)
{
    (void)results;
    struct command_arrive arrive = command->arrive;
    uint64_t phase = barrier_phase(machine->store, arrive.name, INT64_MAX, 0, &machine->scratch);
    if (phase == 0)
        result->refusal = REFUSAL_NO_BARRIER;
    else if (arrive.phase > phase)
        result->refusal = REFUSAL_BARRIER_AHEAD;
    else if (arrive.phase == phase)
        result->refusal = join_phase(machine, &arrive);
    result->arrive.phase =
        barrier_phase(machine->store, arrive.name, INT64_MAX, 0, &machine->scratch);
}

static void describe_arrive(struct text *fields, const struct command *command)
{
    describe_text(fields, "name", command->arrive.name);
    describe_text(fields, "party", command->arrive.party);
}

static const struct command_type types[] = {
    [PLACE_OF(COMMAND_LOCK)] = {.level = LEVEL,
                                .data = true,
                                .encode = encode_lock,
                                .decode = decode_lock,
                                .check = check_lock,
                                .authorize = authorize_lock,
                                .cost = cost_lock,
                                .apply = apply_lock,
                                .describe = describe_lock},
    [PLACE_OF(COMMAND_ARRIVE)] = {.level = LEVEL,
                                  .data = true,
                                  .encode = encode_arrive,
                                  .decode = decode_arrive,
                                  .check = check_arrive,
                                  .authorize = authorize_arrive,
                                  .cost = cost_arrive,
                                  .apply = apply_arrive,
                                  .describe = describe_arrive},
    [PLACE_OF(COMMAND_WITHDRAW)] = {.level = LEVEL,
                                    .data = true,
                                    .encode = encode_withdraw,
                                    .decode = decode_withdraw,
                                    .apply = apply_withdraw},
};

const struct service lock_service = {
    .types = types,
    .types_count = sizeof types / sizeof *types,
};
