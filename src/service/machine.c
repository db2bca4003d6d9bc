/* Applying: entry to batch, batch to commands, command to changes of the store.
 *
 * Nothing here may depend on anything but the entries and the state: not on who is listening (that
 * only decides whether results are built), not on time, not on addresses in memory. */
#include "service/kv/operation.h"
#include "service/machine_internal.h"
#include "service/moments.h"
#include "service/service.h"

#define BATCH_FORMAT 1u
/* A command is at least its length and its kind. */
#define COMMAND_SIZE_MIN 6u
#define WALL_MASK ((UINT64_C(1) << WALL_BITS) - 1)

void batch_header_store(uint8_t at[BATCH_HEADER_SIZE], const struct batch_header *header)
{
    struct writer w = writer_of(at, BATCH_HEADER_SIZE);
    write_u16(&w, BATCH_FORMAT);
    write_u16(&w, 0);
    write_u16(&w, header->origin);
    write_u64(&w, header->incarnation);
    write_u64(&w, header->sequence);
    write_u64(&w, (header->wall_ms & WALL_MASK) | (uint64_t)header->uncertainty_ms << WALL_BITS);
    write_u32(&w, header->count);
    ensure(!w.failed && writer_size(&w) == BATCH_HEADER_SIZE);
}

enum status batch_header_load(struct bytes entry, struct batch_header *ret_header)
{
    struct reader r = reader_of(entry);
    uint16_t format = read_u16(&r);
    uint16_t flags = read_u16(&r);
    ret_header->origin = read_u16(&r);
    ret_header->incarnation = read_u64(&r);
    ret_header->sequence = read_u64(&r);
    uint64_t wall = read_u64(&r);
    ret_header->wall_ms = wall & WALL_MASK;
    ret_header->uncertainty_ms = (uint16_t)(wall >> WALL_BITS);
    ret_header->count = read_u32(&r);
    if (r.failed || format != BATCH_FORMAT || flags != 0 || ret_header->sequence == 0)
        return STATUS_INVALID;
    return ret_header->count <= reader_left(&r) / COMMAND_SIZE_MIN ? STATUS_OK : STATUS_INVALID;
}

struct machine *machine_new(struct mem *mem, const struct era *era)
{
    struct machine *machine = mem_zero(mem, sizeof *machine);
    machine->mem = mem;
    machine->era = *era;
    machine->store = store_new(mem);
    for (unsigned i = 0; i < KEYSPACES; i++)
        machine->keyspaces[i] = keyspace_new(mem);
    arena_init(&machine->scratch, mem);
    for (unsigned i = 0; i < SERVICES_MAX; i++) {
        if (services[i] != NULL && services[i]->init != NULL)
            services[i]->init(machine);
    }
    return machine;
}

void machine_free(struct machine *machine)
{
    if (machine == NULL)
        return;
    for (unsigned i = 0; i < SERVICES_MAX; i++) {
        if (services[i] != NULL && services[i]->release != NULL)
            services[i]->release(machine);
    }
    arena_release(&machine->scratch);
    store_free(machine->store);
    for (unsigned i = 0; i < KEYSPACES; i++)
        keyspace_free(machine->keyspaces[i]);
    mem_free(machine->mem, machine->sessions, machine->sessions_count * sizeof *machine->sessions);
    mem_free(machine->mem, machine, sizeof *machine);
}

void machine_listen(struct machine *machine, const struct machine_events *events)
{
    machine->events = *events;
    machine->listening = true;
}

/* --- One command --------------------------------------------------------------------------------
 */

static enum refusal authorize(struct machine *machine, const struct command *command)
{
    const struct authority authority = {&machine->users, machine->store, &machine->scratch,
                                        machine->lease_writers, NULL};
    return authorize_command(&authority, command);
}

/* Decodes, checks and carries out one command. */
static void apply_encoded(struct machine *machine, struct bytes encoded, bool results,
                          struct result *result)
{
    struct command command;
    *result = (struct result){0};
    /* What only some of the members know, none of them carries out. */
    if (command_decode(encoded, &machine->scratch, &command) != STATUS_OK ||
        command_level(&command) > machine->era.level) {
        result->refusal = REFUSAL_UNKNOWN_COMMAND;
    } else {
        result->kind = command.kind;
        result->refusal = command_check_fields(&command, UINT32_MAX);
        if (result->refusal == REFUSAL_NONE)
            result->refusal = authorize(machine, &command);
        if (result->refusal == REFUSAL_NONE && cluster_alarmed(&machine->cluster, ALARM_NO_SPACE) &&
            command_cost(&command) > 0)
            result->refusal = REFUSAL_NO_SPACE;
        if (result->refusal == REFUSAL_NONE)
            command_type(command.kind)->apply(machine, &command, results, result);
    }
    result->revision = store_revision(machine->store);
}

/* --- One batch ----------------------------------------------------------------------------------
 */

static uint32_t session_place(const struct machine *machine, uint16_t origin)
{
    uint32_t low = 0;
    uint32_t high = machine->sessions_count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (machine->sessions[middle].origin < origin)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct session *machine_session_open(struct machine *machine, uint16_t origin)
{
    uint32_t at = session_place(machine, origin);
    uint32_t count = machine->sessions_count;
    if (at < count && machine->sessions[at].origin == origin)
        return &machine->sessions[at];
    machine->sessions =
        mem_resize(machine->mem, machine->sessions, count * sizeof *machine->sessions,
                   (count + 1) * sizeof *machine->sessions);
    memmove(machine->sessions + at + 1, machine->sessions + at,
            (count - at) * sizeof *machine->sessions);
    machine->sessions[at] = (struct session){.origin = origin};
    machine->sessions_count++;
    return &machine->sessions[at];
}

uint64_t machine_session(const struct machine *machine, uint16_t origin, uint64_t incarnation)
{
    uint32_t at = session_place(machine, origin);
    if (at == machine->sessions_count || machine->sessions[at].origin != origin ||
        machine->sessions[at].incarnation != incarnation)
        return 0;
    return machine->sessions[at].sequence;
}

/* Do the commands fill the entry exactly? */
static bool batch_framed(struct bytes entry, uint32_t count)
{
    struct reader r = reader_of(entry);
    read_bytes(&r, BATCH_HEADER_SIZE);
    for (uint32_t i = 0; i < count && !r.failed; i++)
        read_bytes(&r, read_u32(&r));
    return reader_done(&r);
}

/* Takes the batch's turn in its session, if it is its turn. */
static enum batch_outcome batch_admit(struct machine *machine, const struct batch_header *header)
{
    struct session *session = machine_session_open(machine, header->origin);
    if (header->incarnation < session->incarnation)
        return BATCH_DUPLICATE;
    uint64_t last = header->incarnation == session->incarnation ? session->sequence : 0;
    if (header->sequence <= last)
        return BATCH_DUPLICATE;
    if (header->sequence > last + 1)
        return BATCH_GAP;
    session->incarnation = header->incarnation;
    session->sequence = header->sequence;
    return BATCH_APPLIED;
}

static void batch_apply(struct machine *machine, const struct batch_header *header,
                        struct bytes entry, bool own)
{
    const struct machine_events *events = &machine->events;
    int64_t revision = store_revision(machine->store);
    machine->incarnation = header->incarnation;
    machine->wall_ms = header->wall_ms;
    machine->batch_work = 0;
    moments_open(machine, header);
    struct reader r = reader_of(entry);
    read_bytes(&r, BATCH_HEADER_SIZE);
    for (uint32_t i = 0; i < header->count; i++) {
        struct result result;
        apply_encoded(machine, read_bytes(&r, read_u32(&r)), own, &result);
        machine->digest = hash_fold(machine->digest, (uint64_t)result.refusal);
        if (own && events->on_result != NULL)
            events->on_result(events->owner, header->sequence, i, &result);
        arena_reset(&machine->scratch);
    }
    moments_note(machine, header, revision);
}

/* Digests are compared wherever they stand. Saying one twice does nothing, and a member whose log
 * differs may find no batch in its turn any more: then nothing else could tell it. */
static void batch_hear(struct machine *machine, const struct batch_header *header,
                       struct bytes entry)
{
    struct reader r = reader_of(entry);
    read_bytes(&r, BATCH_HEADER_SIZE);
    for (uint32_t i = 0; i < header->count; i++) {
        struct command command;
        if (command_decode(read_bytes(&r, read_u32(&r)), &machine->scratch, &command) ==
                STATUS_OK &&
            command.kind == COMMAND_DIGEST)
            command_type(COMMAND_DIGEST)->apply(machine, &command, false, &(struct result){0});
    }
}

/* Is this the listener's own batch, whose results it waits for? */
static bool batch_own(const struct machine *machine, const struct batch_header *header)
{
    return machine->listening && header->origin == machine->events.node &&
           header->incarnation == machine->events.incarnation;
}

static enum batch_outcome machine_apply_batch(struct machine *machine, struct bytes entry)
{
    struct batch_header header;
    if (batch_header_load(entry, &header) != STATUS_OK) {
        machine->invalid_batches++;
        return BATCH_INVALID;
    }
    bool own = batch_own(machine, &header);
    enum batch_outcome outcome = BATCH_INVALID;
    if (batch_framed(entry, header.count))
        outcome = batch_admit(machine, &header);
    else
        machine->invalid_batches++;
    if (outcome == BATCH_APPLIED)
        batch_apply(machine, &header, entry, own);
    else if (outcome != BATCH_INVALID)
        batch_hear(machine, &header, entry);
    if (own && machine->events.on_batch != NULL)
        machine->events.on_batch(machine->events.owner, header.sequence, outcome);
    return outcome;
}

void machine_apply(struct machine *machine, uint64_t slot, struct bytes entry)
{
    ensure(slot == machine->slot + 1);
    machine->digest = hash_fold(machine->digest, slot);
    if (entry.size > 0) {
        enum batch_outcome outcome = machine_apply_batch(machine, entry);
        machine->digest = hash_fold(machine->digest, (uint64_t)outcome << 32 | crc32c(0, entry));
        arena_reset(&machine->scratch);
    }
    machine->slot = slot;
    if (slot % MACHINE_DIGEST_INTERVAL == 0) {
        struct digest_point point = {slot, machine_digest(machine)};
        machine->points[machine->points_count++ % DIGEST_POINTS] = point;
    }
}

uint64_t machine_slot(const struct machine *machine)
{
    return machine->slot;
}

struct store *machine_store(struct machine *machine)
{
    return machine->store;
}

struct keyspace *machine_keyspace(const struct machine *machine, enum keyspace_id id)
{
    ensure(id < KEYSPACES);
    return machine->keyspaces[id];
}

uint64_t machine_keyspaces_size(const struct machine *machine)
{
    uint64_t size = 0;
    for (unsigned i = 0; i < KEYSPACES; i++)
        size += keyspace_size(machine->keyspaces[i]);
    return size;
}

bool machine_needs_time(const struct machine *machine)
{
    uint64_t rows = 0;
    for (unsigned i = KEYSPACE_FIRST_SERVICE; i < KEYSPACES; i++)
        rows += keyspace_rows(machine->keyspaces[i]);
    return rows > 0;
}

void machine_txn_read(struct machine *machine, const struct txn *txn, struct arena *arena,
                      uint64_t budget, struct result *ret_result)
{
    struct command command = {.kind = COMMAND_TXN, .txn = *txn};
    enum refusal refusal = command_check_fields(&command, UINT32_MAX);
    if (refusal == REFUSAL_NONE) {
        txn_read(machine->store, txn, arena, budget, ret_result);
        return;
    }
    *ret_result = (struct result){
        .kind = COMMAND_TXN, .refusal = refusal, .revision = store_revision(machine->store)};
}

/* What is not used adds nothing: members that do not know it have the same digest. */
uint64_t machine_digest(const struct machine *machine)
{
    const struct clock *clock = &machine->clock;
    uint64_t digest = hash_fold(machine->digest, store_digest(machine->store));
    if (clock->shift > 0)
        digest = hash_fold(hash_fold(digest, clock->now), clock->tokens);
    for (unsigned i = KEYSPACE_FIRST_SERVICE; i < KEYSPACES; i++) {
        if (keyspace_rows(machine->keyspaces[i]) > 0)
            digest = hash_fold(digest, keyspace_digest(machine->keyspaces[i]));
    }
    return digest;
}

void machine_digest_point(const struct machine *machine, uint64_t *ret_slot, uint64_t *ret_digest)
{
    struct digest_point none = {0};
    const struct digest_point *point = &none;
    if (machine->points_count > 0)
        point = &machine->points[(machine->points_count - 1) % DIGEST_POINTS];
    *ret_slot = point->slot;
    *ret_digest = point->digest;
}

const struct alarm *machine_alarms(const struct machine *machine, uint32_t *ret_count)
{
    *ret_count = machine->cluster.alarms_count;
    return machine->cluster.alarms;
}

const struct command_member *machine_members(const struct machine *machine, uint32_t *ret_count)
{
    *ret_count = machine->cluster.members_count;
    return machine->cluster.members;
}

uint64_t machine_members_changes(const struct machine *machine)
{
    return machine->members_changes;
}

const struct users *machine_users(const struct machine *machine)
{
    return &machine->users;
}

enum status machine_take_users(struct machine *machine, const struct users *users)
{
    struct buffer whole;
    uint64_t size;
    uint64_t digest = users_digest(users, &size);
    ensure(machine->slot == 0 && machine->users.users_count + machine->users.roles_count == 0);
    if (size > USERS_BYTES_MAX)
        return STATUS_TOO_LARGE;
    buffer_init(&whole, machine->mem, SIZE_MAX / 2);
    users_save(users, &whole);
    struct reader r = reader_of(buffer_bytes(&whole));
    users_load(&r, &machine->users);
    bool done = reader_done(&r);
    buffer_release(&whole);
    if (machine->era.level < USERS_LEVEL) /* or a snapshot would leave them out */
        machine->era.level = USERS_LEVEL;
    machine->digest = hash_fold(machine->digest, digest);
    return done ? STATUS_OK : STATUS_INVALID;
}

const struct era *machine_era(const struct machine *machine)
{
    return &machine->era;
}

uint64_t machine_term(const struct machine *machine)
{
    uint64_t term = machine->cluster.term;
    return machine->era.round > term ? machine->era.round : term;
}

uint16_t machine_lessor(const struct machine *machine, uint64_t *ret_round)
{
    *ret_round = machine->cluster.lessor_round;
    return machine->cluster.lessor;
}

uint64_t machine_invalid_batches(const struct machine *machine)
{
    return machine->invalid_batches;
}
