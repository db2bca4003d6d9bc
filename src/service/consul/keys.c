/* Operations on keys and locks. A request to /v1/kv is a transaction of one operation. */
#include "service/consul/mutation.h"

/* Deleting a larger tree raises the floor (tombstones.c) instead of leaving a tombstone for each
 * key. */
#define TREE_TOMBSTONES_MAX 1024u
#define RESULT_OVERHEAD 128u

struct run {
    const struct machine *machine;
    struct mutation *mutation; /* NULL: all operations only read */
    struct arena *arena;
    struct consul_result *result;
    bool answers;    /* entries are collected */
    uint64_t bytes;  /* the size of the results; counted on every member */
    uint32_t failed; /* the number of failed operations */
};

/* --- Rows ------------------------------------------------------------------------------------- */

static struct bytes held_key(struct row_key *row, struct bytes session, struct bytes key)
{
    (void)key_of(row, ROW_HELD, session);
    return key_raw(row, key);
}

/* `old` has index 0 if the key does not exist. A write that changes nothing is skipped. */
static void entry_put(struct mutation *m, const struct consul_entry *old, struct consul_entry entry)
{
    struct row_key row;
    bool same_holder = bytes_equal(old->session, entry.session);
    if (old->modify_index != 0 && same_holder && old->flags == entry.flags &&
        bytes_equal(old->value, entry.value))
        return;
    if (!same_holder && old->session.size > 0)
        mutation_delete(m, held_key(&row, old->session, entry.key));
    if (!same_holder && entry.session.size > 0)
        mutation_put(m, held_key(&row, entry.session, entry.key), BYTES_EMPTY);
    entry.create_index = old->modify_index != 0 ? old->create_index : m->index;
    entry.modify_index = m->index;
    struct codec c = mutation_encoder(m);
    code_consul_entry(&c, &entry);
    mutation_put_encoded(m, key_of(&row, ROW_ENTRY, entry.key));
    mutation_announce(m, &m->indexes->keys, CONSUL_TOPIC_KEY, entry.key);
}

/* The entry's key must not be borrowed from its row. */
static void entry_delete(struct mutation *m, const struct consul_entry *entry, bool tombstone)
{
    struct row_key row;
    if (entry->modify_index == 0)
        return;
    if (entry->session.size > 0)
        mutation_delete(m, held_key(&row, entry->session, entry->key));
    mutation_delete(m, key_of(&row, ROW_ENTRY, entry->key));
    if (tombstone)
        tombstone_add(m, entry->key);
    else
        m->indexes->floor = m->index;
    mutation_announce(m, &m->indexes->keys, CONSUL_TOPIC_KEY, entry->key);
}

static void tree_delete(struct mutation *m, struct bytes prefix)
{
    struct row_key start;
    struct row_key first;
    struct bytes under = key_of(&start, ROW_ENTRY, prefix);
    for (uint64_t count = 0; rows_first_key(m->machine, under, &first); count++) {
        struct consul_entry entry;
        ensure(consul_entry(m->machine, bytes_of(first.data + 1, first.size - 1), &entry));
        entry_delete(m, &entry, count < TREE_TOMBSTONES_MAX);
    }
}

void keys_release(struct mutation *m, const struct consul_session *session)
{
    struct row_key start;
    struct row_key first;
    struct row_key delay;
    struct bytes under = key_of(&start, ROW_HELD, session->id);
    uint64_t delay_ms = session->lock_delay_ns / MILLISECOND; /* mutation_timer rounds up */
    while (rows_first_key(m->machine, under, &first)) {
        struct bytes held = bytes_of(first.data, first.size);
        struct consul_entry old;
        mutation_delete(m, held);
        if (!consul_entry(m->machine, bytes_from(held, under.size), &old))
            continue;
        struct consul_entry released = old;
        released.session = BYTES_EMPTY;
        if (session->deletes)
            entry_delete(m, &old, true);
        else
            entry_put(m, &old, released);
        if (session->lock_delay_ns > 0)
            mutation_timer(m, key_of(&delay, ROW_LOCK_DELAY, old.key),
                           min_u64(delay_ms, CONSUL_LOCK_DELAY_MS_MAX));
    }
}

/* --- Results ---------------------------------------------------------------------------------- */

/* Later operations may change the row, so results have copies. */
static struct consul_entry entry_copy(const struct run *run, struct consul_entry entry)
{
    entry.key = arena_copy(run->arena, entry.key);
    entry.value = arena_copy(run->arena, entry.value);
    entry.session = arena_copy(run->arena, entry.session);
    return entry;
}

static void add_result(struct run *run, struct consul_entry entry, bool with_value)
{
    struct consul_result *result = run->result;
    entry.value = with_value ? entry.value : BYTES_EMPTY;
    run->bytes += RESULT_OVERHEAD + entry.key.size + entry.value.size;
    if (!run->answers || run->bytes > CONSUL_RESULTS_MAX)
        return;
    result->entries = arena_more(run->arena, result->entries, result->entries_count, sizeof entry);
    result->entries[result->entries_count++] = entry_copy(run, entry);
}

static void fail(struct run *run, uint32_t index, const struct consul_op *op,
                 enum consul_cause cause)
{
    struct consul_result *result = run->result;
    struct consul_failure failure = {.op_index = index, .cause = cause, .op = *op};
    (void)consul_entry(run->machine, op->key, &failure.found);
    failure.found.value = BYTES_EMPTY;
    failure.found = entry_copy(run, failure.found);
    result->failures =
        arena_more(run->arena, result->failures, result->failures_count, sizeof failure);
    result->failures[result->failures_count++] = failure;
    run->failed++;
}

/* --- Operations ------------------------------------------------------------------------------- */

bool keys_held_by(const struct consul_entry *entry, struct bytes session)
{
    char text[CONSUL_UUID_TEXT];
    if (entry->session.size == 0)
        return session.size == 0;
    return consul_same_name(consul_uuid_format(entry->session.data, text), session);
}

static enum consul_cause may_lock(const struct run *run, const struct consul_op *op,
                                  const struct consul_entry *old, uint8_t *ret_uuid)
{
    struct consul_session session;
    if (op->session.size == 0)
        return CONSUL_CAUSE_SESSION_EMPTY;
    if (!consul_uuid_parse(op->session, ret_uuid))
        return CONSUL_CAUSE_SESSION_MALFORMED;
    if (!consul_session(run->machine, bytes_of(ret_uuid, CONSUL_UUID_SIZE), &session))
        return CONSUL_CAUSE_SESSION_UNKNOWN;
    return old->session.size == 0 || keys_held_by(old, op->session) ? CONSUL_CAUSE_NONE
                                                                    : CONSUL_CAUSE_HELD;
}

static enum consul_cause run_write(struct run *run, const struct consul_op *op,
                                   const struct consul_entry *old)
{
    uint8_t uuid[CONSUL_UUID_SIZE];
    struct consul_entry entry = *old;
    entry.value = op->value;
    entry.flags = op->flags;
    if (op->verb == CONSUL_CAS && op->index != old->modify_index)
        return CONSUL_CAUSE_STALE;
    if (op->verb == CONSUL_LOCK) {
        enum consul_cause cause = may_lock(run, op, old, uuid);
        if (cause != CONSUL_CAUSE_NONE)
            return cause;
        entry.lock_index += old->session.size == 0;
        entry.session = bytes_of(uuid, sizeof uuid);
    } else if (op->verb == CONSUL_UNLOCK) {
        if (op->session.size == 0)
            return CONSUL_CAUSE_SESSION_EMPTY;
        if (!keys_held_by(old, op->session))
            return CONSUL_CAUSE_HELD;
        entry.session = BYTES_EMPTY;
    }
    entry_put(run->mutation, old, entry);
    if (run->answers)
        ensure(consul_entry(run->machine, op->key, &entry));
    add_result(run, entry, false);
    return CONSUL_CAUSE_NONE;
}

static enum consul_cause run_read(struct run *run, const struct consul_op *op,
                                  const struct consul_entry *entry)
{
    bool exists = entry->modify_index != 0;
    if (op->verb == CONSUL_UNKNOWN)
        return CONSUL_CAUSE_VERB_UNKNOWN;
    if (op->verb == CONSUL_CHECK_NOT_EXISTS)
        return exists ? CONSUL_CAUSE_EXISTS : CONSUL_CAUSE_NONE;
    if (!exists && op->verb != CONSUL_GET_OR_EMPTY)
        return CONSUL_CAUSE_MISSING;
    if (op->verb == CONSUL_CHECK_INDEX && entry->modify_index != op->index)
        return CONSUL_CAUSE_STALE;
    if (op->verb == CONSUL_CHECK_SESSION && !keys_held_by(entry, op->session))
        return CONSUL_CAUSE_HELD;
    add_result(run, *entry, op->verb == CONSUL_GET || op->verb == CONSUL_GET_OR_EMPTY);
    return CONSUL_CAUSE_NONE;
}

/* The undo log needs a copy of the tree, which counts like a result. */
static void run_delete_tree(struct run *run, struct bytes prefix)
{
    struct consul_cursor cursor = consul_entries(run->machine, prefix);
    for (struct consul_entry entry; run->mutation->undoable && run->bytes <= CONSUL_RESULTS_MAX &&
                                    consul_entries_next(&cursor, &entry);)
        run->bytes += RESULT_OVERHEAD + entry.key.size + entry.value.size;
    if (run->bytes <= CONSUL_RESULTS_MAX)
        tree_delete(run->mutation, prefix);
}

/* Deleting a tree cannot fail. If no later operation concerns its keys, it can wait until the
 * transaction has succeeded, and then needs no undo log. */
static bool is_deferred(const struct consul_command *command, uint32_t index)
{
    const struct consul_op *op = &command->ops[index];
    if (op->verb != CONSUL_DELETE_TREE)
        return false;
    for (const struct consul_op *later = op + 1; later < command->ops + command->ops_count;
         later++) {
        if (later->verb != CONSUL_DELETE_TREE &&
            (bytes_begin(later->key, op->key) ||
             (later->verb == CONSUL_GET_TREE && bytes_begin(op->key, later->key))))
            return false;
    }
    return true;
}

/* An operation that fails changes nothing. */
static enum consul_cause run_op(struct run *run, const struct consul_op *op)
{
    struct consul_entry entry;
    if (op->verb == CONSUL_DELETE_TREE) {
        run_delete_tree(run, op->key);
        return CONSUL_CAUSE_NONE;
    }
    if (op->verb == CONSUL_GET_TREE) {
        struct consul_cursor cursor = consul_entries(run->machine, op->key);
        while (run->bytes <= CONSUL_RESULTS_MAX && consul_entries_next(&cursor, &entry))
            add_result(run, entry, true);
        return CONSUL_CAUSE_NONE;
    }
    bool exists = consul_entry(run->machine, op->key, &entry);
    if (op->verb >= CONSUL_GET)
        return run_read(run, op, &entry);
    if (op->verb < CONSUL_DELETE)
        return run_write(run, op, &entry);
    if (op->verb == CONSUL_DELETE_CAS && exists && entry.modify_index != op->index)
        return CONSUL_CAUSE_STALE;
    entry_delete(run->mutation, &entry, true);
    return CONSUL_CAUSE_NONE;
}

/* Like Consul, it continues after a failure, so that the client gets every error. */
static enum refusal run_ops(struct run *run, const struct consul_command *command)
{
    for (uint32_t i = 0; i < command->ops_count; i++) {
        struct row_key key;
        const struct consul_op *op = &command->ops[i];
        if (op->verb == CONSUL_LOCK &&
            timer_running(run->machine, key_of(&key, ROW_LOCK_DELAY, op->key)))
            fail(run, i, op, CONSUL_CAUSE_LOCK_DELAY);
    }
    uint32_t count = run->failed == 0 ? command->ops_count : 0;
    for (uint32_t i = 0; i < count; i++) {
        enum consul_cause cause =
            is_deferred(command, i) ? CONSUL_CAUSE_NONE : run_op(run, &command->ops[i]);
        if (cause != CONSUL_CAUSE_NONE)
            fail(run, i, &command->ops[i], cause);
    }
    if (run->failed > 0)
        run->result->entries_count = 0;
    return run->bytes > CONSUL_RESULTS_MAX ? REFUSAL_READS_TOO_MUCH : REFUSAL_NONE;
}

enum refusal keys_apply(struct mutation *m, const struct command *command)
{
    struct machine *machine = m->machine;
    struct run run = {.machine = machine,
                      .mutation = m,
                      .arena = &machine->scratch,
                      .result = CONSUL_RESULT(&machine->result),
                      .answers = machine->answers};
    const struct consul_command *c = CONSUL_COMMAND(command);
    m->undoable = c->ops_count > 1;
    enum refusal refusal = run_ops(&run, c);
    if (refusal != REFUSAL_NONE || run.failed > 0) {
        if (m->undoable)
            mutation_undo(m);
        return refusal;
    }
    m->undoable = false;
    for (uint32_t i = 0; i < c->ops_count; i++) {
        if (is_deferred(c, i))
            tree_delete(m, c->ops[i].key);
    }
    return REFUSAL_NONE;
}

enum refusal consul_read_ops(const struct machine *machine, const struct consul_command *command,
                             struct arena *arena, struct consul_result *ret_result)
{
    struct run run = {.machine = machine, .arena = arena, .result = ret_result, .answers = true};
    *ret_result = (struct consul_result){0};
    for (uint32_t i = 0; i < command->ops_count; i++)
        ensure(command->ops[i].verb >= CONSUL_GET);
    return run_ops(&run, command);
}
