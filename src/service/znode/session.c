/* ZooKeeper sessions. Each is a timer of the log clock (replicated time, machine/clock.h), which
 * CONNECT and TOUCH restart. All members therefore end a session at the same log position, and no
 * member has to decide that it has expired.
 *
 * Invariant: a session lives for at least its timeout after an accepted CONNECT or TOUCH was
 * proposed, and after each change of leader. */
#include "service/znode/edit.h"

/* Sessions are admitted even when the quota is used up, so that clients can free space. */
#define SESSIONS_MAX 1000000u
/* ZooKeeper's session IDs begin with a server number. A zxid after it makes them unique. */
#define ID_SERVER (UINT64_C(1) << 56)

static struct bytes session_key(struct znode_key *key, uint64_t id)
{
    return znode_key_numbered(key, ZNODE_ROW_SESSION, id, BYTES_EMPTY);
}

/* Returns the rest of its row. */
static struct reader load(const struct machine *machine, uint64_t id, struct znode_session *session)
{
    struct znode_key key;
    struct codec c = {.in = znode_row(machine, session_key(&key, id))};
    *session = (struct znode_session){0};
    znode_code_session(&c, session);
    session->id = id;
    return c.in;
}

bool znode_session(const struct machine *machine, uint64_t id, struct znode_session *ret_session)
{
    return !load(machine, id, ret_session).failed;
}

bool znode_session_next(const struct machine *machine, struct znode_session *session)
{
    struct znode_key key;
    struct row row;
    struct bytes after = znode_key_numbered(&key, ZNODE_ROW_SESSION, session->id, bytes_text("+"));
    return keyspace_seek(machine->keyspaces[KEYSPACE_ZNODES], after, &row) &&
           row.key.data[0] == ZNODE_ROW_SESSION && row.key.size == ZNODE_KEY_NUMBERED &&
           znode_session(machine, load_be64(row.key.data + 1), session);
}

uint64_t znode_session_predict(const struct machine *machine)
{
    return ID_SERVER | (znode_zxid(machine) + 1) % ID_SERVER;
}

uint64_t znode_session_due(const struct machine *machine, uint64_t id)
{
    struct znode_key key;
    struct znode_key due;
    struct reader row = znode_row(machine, znode_key(&due, ZNODE_ROW_DUE, session_key(&key, id)));
    return read_u64(&row);
}

/* The batches of one incarnation of a member are applied without gaps, but those of its next
 * incarnation need not continue them. A connection epoch is therefore valid for one incarnation
 * only, so that no write takes effect after a lost one. */
enum refusal znode_session_check(const struct machine *machine, const struct znode_session *claim)
{
    struct znode_session session;
    struct reader row = load(machine, claim->id, &session);
    if (row.failed)
        return REFUSAL_NO_SESSION;
    bool current = session.epoch == claim->epoch && read_u64(&row) == machine->incarnation;
    return current ? REFUSAL_NONE : REFUSAL_SESSION_MOVED;
}

static void set_timer(struct machine *machine, uint64_t id, uint64_t ms)
{
    struct znode_key key;
    edit_timer(&(struct edit){.machine = machine}, session_key(&key, id), ms);
}

void znode_session_store(struct edit *e, const struct znode_session *session)
{
    struct znode_key key;
    struct buffer *value = edit_buffer(e);
    znode_code_session(&(struct codec){.out = value}, (struct znode_session *)session);
    buffer_u64(value, e->machine->incarnation);
    edit_put(e, session_key(&key, session->id), buffer_bytes(value));
    edit_timer(e, session_key(&key, session->id), session->timeout_ms);
}

void znode_session_touch(struct machine *machine, uint64_t id)
{
    struct znode_session session;
    if (znode_session(machine, id, &session))
        set_timer(machine, id, session.timeout_ms);
}

static void disconnect(const struct machine *machine, uint64_t id, bool ended)
{
    machine_emit(machine, SERVICE_ZNODE, &(struct znode_notice){.session = id, .ended = ended});
}

/* Compares in constant time. */
static bool same_password(const struct znode_session *a, const struct znode_session *b)
{
    unsigned difference = 0;
    for (size_t i = 0; i < ZNODE_PASSWORD_SIZE; i++)
        difference |= (unsigned)(a->password[i] ^ b->password[i]);
    return difference == 0;
}

enum refusal znode_apply_connect(struct machine *machine, const struct command *command)
{
    const struct znode_command *z = ZNODE_COMMAND(command);
    struct znode_session session = z->session;
    struct znode_session known;
    struct edit e = {.machine = machine};
    if (z->zxid > znode_zxid(machine))
        return REFUSAL_ZXID_AHEAD;
    if (session.id != 0) {
        if (!znode_session(machine, session.id, &known) || !same_password(&session, &known))
            return REFUSAL_NO_SESSION;
        session.epoch = known.epoch + 1;
        disconnect(machine, session.id, false);
    } else if (znode_totals(machine).sessions >= SESSIONS_MAX) {
        return REFUSAL_NO_SPACE;
    } else {
        session.epoch = 1;
        do { /* an imported session may have the id */
            edit_begin(&e, machine, 0);
            edit_end(&e);
            session.id = ID_SERVER | e.zxid % ID_SERVER;
        } while (znode_session(machine, session.id, &known));
    }
    znode_session_store(&e, &session);
    ZNODE_RESULT(&machine->result)->session = session.id;
    ZNODE_RESULT(&machine->result)->epoch = session.epoch;
    return REFUSAL_NONE;
}

uint32_t znode_session_end(struct machine *machine, uint64_t id, bool asked)
{
    struct znode_key key;
    struct edit e;
    if (!asked) /* first, because an event would tell the client that it is still connected */
        disconnect(machine, id, true);
    edit_begin(&e, machine, 0);
    struct znode_names names = znode_ephemerals(machine, id, BYTES_EMPTY);
    struct bytes *paths = arena_alloc(&machine->scratch, names.count * sizeof *paths);
    uint32_t count = 0;
    for (struct bytes path; znode_names_next(&names, &path);)
        paths[count++] = arena_copy(&machine->scratch, path);
    for (uint32_t i = 0; i < count; i++)
        edit_remove(&e, paths[i]);
    set_timer(machine, id, CLOCK_NEVER);
    edit_delete(&e, session_key(&key, id));
    edit_end(&e);
    return count;
}

/* A session gets its whole timeout after a change of leader. The clock stopped while there was no
 * leader, but the client may have been connected to the old leader, and be waiting before it tries
 * another member. */
uint32_t znode_session_overdue(struct machine *machine, uint64_t id)
{
    struct znode_session session;
    uint64_t led_ms = machine->clock.now - machine->clock.base;
    if (!znode_session(machine, id, &session) || led_ms >= session.timeout_ms)
        return znode_session_end(machine, id, false);
    set_timer(machine, id, session.timeout_ms - led_ms);
    return 0;
}
