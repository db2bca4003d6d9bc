/* ZooKeeper's tree as a row of the service table: validation, permissions, quota costs and timers
 * of its commands, and its handling of restores. */
#include "service/znode/command.h"
#include "service/znode/edit.h"

#define ZNODE_CLUSTER_VERSION CLOCK_CLUSTER_VERSION
#define SEQUENCE_SKIP 65537u /* a prime, so that every millisecond gives another remainder */
#define NODE_COST 128u       /* in addition to path, data and ACL */
#define ZXID_FLOOR_MAX (UINT64_C(1) << 62)

/* --- Before applying ------------------------------------------------------------------------- */

/* Refuses only what no front end sends. A client's mistake becomes an error of its operation
 * instead. */
static enum refusal check(const struct command *command)
{
    const struct znode_command *z = ZNODE_COMMAND(command);
    bool import = command->kind == COMMAND_ZNODE_IMPORT;
    bool valid = z->ids.count <= ZNODE_IDS_MAX && (!import || z->zxid <= ZXID_FLOOR_MAX) &&
                 z->server.address.size + z->server.client_address.size <= ZNODE_ADDRESSES_MAX;
    for (uint32_t i = 0; i < z->sessions_count; i++)
        valid &= z->sessions[i].id != 0;
    for (uint32_t i = 0; i < z->ops_count; i++) {
        const struct znode_op *op = &z->ops[i];
        valid &= (op->verb >= ZNODE_COPY) == import && op->data.size <= ZNODE_DATA_MAX &&
                 (op->verb != ZNODE_SET_ACL || z->ops_count == 1);
    }
    return valid ? REFUSAL_NONE : REFUSAL_ZNODE_INVALID;
}

static struct bytes with_byte(struct arena *arena, struct bytes path, uint8_t last)
{
    uint8_t *whole = arena_alloc(arena, path.size + 1);
    bytes_copy(whole, path);
    whole[path.size] = last;
    return bytes_of(whole, path.size + 1);
}

/* A path needs the same permission as the key of that name. A session needs no user, because a
 * client can authenticate only once it has a session. */
static enum refusal authorize(const struct authority *authority, const struct command *command)
{
    const struct znode_command *z = ZNODE_COMMAND(command);
    enum refusal refusal = REFUSAL_NONE;
    for (uint32_t i = 0; i < z->ops_count && refusal == REFUSAL_NONE; i++) {
        const struct znode_op *op = &z->ops[i];
        struct key_range range = {.key = op->path};
        if (op->verb == ZNODE_CREATE && znode_sequential(op->mode)) {
            range.key = with_byte(authority->arena, op->path, '-');
            range.end = with_byte(authority->arena, op->path, '9' + 1);
        }
        refusal = authorize_range(authority, command->who, &range,
                                  op->verb == ZNODE_CHECK ? PERMISSION_READ : PERMISSION_WRITE);
    }
    return refusal;
}

static uint64_t cost(const struct command *command)
{
    const struct znode_command *z = ZNODE_COMMAND(command);
    uint64_t bytes = (uint64_t)z->sessions_count * NODE_COST;
    uint64_t ids = 0;
    for (uint32_t i = 0; i < z->ids.count; i++)
        ids += z->ids.items[i].scheme.size + z->ids.items[i].id.size;
    for (uint32_t i = 0; i < z->ops_count; i++) {
        const struct znode_op *op = &z->ops[i];
        if (op->data.size > 0 || op->acl_count > 0)
            bytes += NODE_COST + 3 * op->path.size + op->data.size;
        for (uint32_t k = 0; k < op->acl_count; k++) /* any may be "auth"; an ACL has two rows */
            bytes += 2 * (op->acl[k].who.scheme.size + op->acl[k].who.id.size + ids);
    }
    return bytes;
}

static void describe(struct text *fields, const struct command *command)
{
    const struct znode_command *z = ZNODE_COMMAND(command);
    if (z->ops_count == 0)
        return;
    describe_text(fields, "path", z->ops[0].path);
    describe_number(fields, "operations", z->ops_count);
}

/* --- Applying -------------------------------------------------------------------------------- */

/* After history was lost. A session may have ended in the lost history, and must not come back. Its
 * client also could not learn from its watches that nodes were rolled back. */
static void end_sessions(struct machine *machine)
{
    for (struct znode_session session = {0}; znode_session_next(machine, &session);)
        (void)znode_session_end(machine, session.id, false);
}

static void bump(struct machine *machine)
{
    struct edit e;
    if (znode_zxid(machine) == 0)
        return;
    edit_begin(&e, machine, znode_zxid(machine) + ZXID_BUMP);
    edit_end(&e);
    end_sessions(machine);
}

/* Curator's cache lists a node's children again only if its cversion has changed, so it would never
 * see a child that is back. The counter has only 31 bits, so it follows the clock at one a second.
 * A counter that is ahead of that gets a skip that varies with the time, so that the restores of
 * one backup still differ. */
static void skip_sequence_numbers(struct edit *e)
{
    struct keyspace *rows = e->machine->keyspaces[KEYSPACE_ZNODES];
    uint32_t skip = SEQUENCE_SKIP + (uint32_t)(machine_raised_to(e->machine) % SEQUENCE_SKIP);
    uint32_t floor =
        (uint32_t)min_u64(machine_raised_to(e->machine) / RAISE_PER_SECOND, INT32_MAX / 2);
    struct znode_key key;
    struct bytes next = znode_key(&key, ZNODE_ROW_FAMILY, BYTES_EMPTY);
    for (struct row row; keyspace_seek(rows, next, &row) && row.key.data[0] == ZNODE_ROW_FAMILY;) {
        struct reader family = reader_of(row.value);
        struct znode node = {.parent = true, .creates = read_u32(&family), .stat.pzxid = e->zxid};
        struct bytes path =
            bytes_from(znode_key(&key, ZNODE_ROW_FAMILY, bytes_from(row.key, 1)), 1);
        node.stat.children = read_u32(&family);
        if (node.creates > 0 && node.creates < INT32_MAX / 2) {
            node.creates = (uint32_t)max_u64(node.creates + skip, floor);
            edit_store_family(e, path, &node);
        }
        next = znode_key_add(&key, bytes_of("", 1));
    }
}

/* A tree that is still unused gets its first zxid from edit_begin. */
static void raised(struct machine *machine)
{
    struct edit e;
    if (znode_zxid(machine) == 0)
        return;
    edit_begin(&e, machine,
               raise_counter(znode_zxid(machine), ZXID_RAISED + machine_raised_to(machine)));
    skip_sequence_numbers(&e);
    edit_end(&e);
    end_sessions(machine);
}

static enum refusal apply(struct machine *machine, const struct command *command)
{
    const struct znode_command *z = ZNODE_COMMAND(command);
    if (command->kind == COMMAND_ZNODE_IMPORT)
        znode_apply_ops(machine, z, true);
    else if (command->kind == COMMAND_ZNODE_ANNOUNCE)
        znode_announce(machine, &z->server);
    else
        bump(machine);
    return REFUSAL_NONE;
}

static enum refusal apply_in_session(struct machine *machine, const struct command *command)
{
    const struct znode_command *z = ZNODE_COMMAND(command);
    enum refusal refusal = znode_session_check(machine, &z->session);
    if (refusal != REFUSAL_NONE)
        return refusal;
    if (command->kind == COMMAND_ZNODE_WRITE)
        znode_apply_ops(machine, z, false);
    else if (command->kind == COMMAND_ZNODE_TOUCH)
        znode_session_touch(machine, z->session.id);
    else
        (void)znode_session_end(machine, z->session.id, true);
    return REFUSAL_NONE;
}

/* --- Timers ---------------------------------------------------------------------------------- */

/* The key of the earliest timer; empty if there is none. */
static struct bytes first_timer(const struct machine *machine)
{
    static const uint8_t first = ZNODE_ROW_TIMER;
    struct row row;
    bool found = znode_zxid(machine) != 0 &&
                 keyspace_seek(machine->keyspaces[KEYSPACE_ZNODES], bytes_of(&first, 1), &row) &&
                 row.key.data[0] == first && row.key.size > ZNODE_KEY_NUMBERED + ZNODE_KEY_NODE;
    return found ? row.key : BYTES_EMPTY;
}

static uint64_t due(const struct machine *machine)
{
    struct bytes timer = first_timer(machine);
    return timer.size > 0 ? load_be64(timer.data + 1) : CLOCK_NEVER;
}

static uint32_t fire(struct machine *machine)
{
    struct bytes timer = arena_copy(&machine->scratch, first_timer(machine));
    struct bytes subject = bytes_from(timer, ZNODE_KEY_NUMBERED);
    struct bytes path = bytes_from(subject, ZNODE_KEY_NODE);
    struct edit e = {.machine = machine};
    struct znode_key key;
    struct znode node;
    ensure(subject.size > ZNODE_KEY_NODE);
    edit_delete(&e, timer);
    edit_delete(&e, znode_key(&key, ZNODE_ROW_DUE, subject));
    if (subject.data[0] == ZNODE_ROW_SESSION && subject.size == ZNODE_KEY_NUMBERED)
        return 1 + znode_session_overdue(machine, load_be64(subject.data + 1));
    if (znode_get(machine, path, &node) && node.stat.children == 0) {
        edit_begin(&e, machine, 0);
        edit_remove(&e, path);
        edit_end(&e);
    }
    return 1;
}

/* --- State ----------------------------------------------------------------------------------- */

static enum status loaded(struct machine *machine, bool backup)
{
    struct znode_key key;
    struct reader row = znode_row(machine, znode_key(&key, ZNODE_ROW_ZXID, BYTES_EMPTY));
    znode_cache(machine)->zxid = read_u64(&row);
    znode_cache(machine)->quotas = znode_children(machine, bytes_text(ZNODE_QUOTA_PATH)).count > 0;
    znode_cache(machine)->protects |= znode_any_protected(machine);
    bool empty = keyspace_rows(machine->keyspaces[KEYSPACE_ZNODES]) == 0;
    if (!empty && znode_cache(machine)->zxid <= ZXID_FIRST)
        return STATUS_INVALID;
    if (backup) {
        end_sessions(machine);
        znode_configure(machine, true); /* its addresses would lead clients to the old cluster */
        arena_reset(&machine->scratch);
    }
    return STATUS_OK;
}

static void reconfigured(struct machine *machine)
{
    znode_configure(machine, false);
}

static uint64_t visits_ephemerals(struct machine *machine, const struct command *command)
{
    struct znode_key key;
    uint64_t session = ZNODE_COMMAND(command)->session.id;
    struct bytes prefix = znode_key_numbered(&key, ZNODE_ROW_EPHEMERAL, session, BYTES_EMPTY);
    return machine_prefix_visits(machine->keyspaces[KEYSPACE_ZNODES], prefix, &machine->scratch);
}

#define COMMON                                                                                     \
    .cluster_version = ZNODE_CLUSTER_VERSION, .timed = true, .code = znode_code_command,           \
    .check = check, .describe = describe
#define IN_SESSION COMMON, .data = true, .authorize = authorize, .apply = apply_in_session

static const struct command_type types[] = {
    [INDEX_OF(COMMAND_ZNODE_CONNECT)] = {COMMON, .data = true, .authorize = authorize,
                                         .apply = znode_apply_connect},
    [INDEX_OF(COMMAND_ZNODE_TOUCH)] = {IN_SESSION, .renews = true},
    [INDEX_OF(COMMAND_ZNODE_CLOSE)] = {IN_SESSION, .visits = visits_ephemerals},
    [INDEX_OF(COMMAND_ZNODE_WRITE)] = {IN_SESSION, .cost = cost, .bulk = true},
    [INDEX_OF(COMMAND_ZNODE_IMPORT)] = {COMMON, .apply = apply, .cost = cost, .bulk = true},
    [INDEX_OF(COMMAND_ZNODE_ANNOUNCE)] = {COMMON, .apply = apply},
    [INDEX_OF(COMMAND_ZNODE_BUMP)] = {COMMON, .apply = apply},
};

const struct service znode_service = {
    .types = types,
    .types_count = COUNT_OF(types),
    .keyspace = KEYSPACE_ZNODES,
    .confined = true,
    .cache_size = sizeof(struct znode_cache),
    .loaded = loaded,
    .reconfigured = reconfigured,
    .raised = raised,
    .due = due,
    .fire = fire,
};
