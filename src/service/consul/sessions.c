/* Sessions. A TTL is a timer of the log clock (replicated time, machine/clock.h), so all members
 * end a session at the same log position.
 *
 * Invariant: a session that nothing else ends lives for twice its TTL after its creation or last
 * renewal was proposed, and after each change of leader. Clients such as Patroni request half of
 * the time that they rely on. */
#include "service/consul/mutation.h"

static uint64_t lifetime_ms(const struct consul_session *session)
{
    return session->ttl_ms > 0 ? 2 * session->ttl_ms : CLOCK_NEVER;
}

static void link_one(struct mutation *m, const struct consul_session *session, struct bytes check,
                     bool linked)
{
    struct row_key key;
    (void)key_of_id(&key, ROW_SESSION_CHECK, session->node, check);
    struct bytes row = key_raw(&key, session->id);
    if (linked)
        mutation_put(m, row, BYTES_EMPTY);
    else
        mutation_delete(m, row);
}

/* Adds or removes the rows that lead from its node and checks to the session. */
static void link_all(struct mutation *m, const struct consul_session *session, bool linked)
{
    struct bytes lists[] = {session->node_checks, session->service_checks};
    link_one(m, session, BYTES_EMPTY, linked);
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        for (struct bytes check; consul_list_next(&lists[i], &check);)
            link_one(m, session, check, linked);
    }
}

/* The caller's own node gets its `serfHealth` when the session is created. */
static enum refusal checks_healthy(const struct mutation *m, const struct consul_command *c,
                                   struct bytes list)
{
    for (struct bytes id; consul_list_next(&list, &id);) {
        struct consul_check check;
        bool found = consul_check(m->machine, c->node->name, id, &check);
        if (!found && !(c->agent && bytes_is(id, CONSUL_NODE_CHECK)))
            return mutation_refuse(m, REFUSAL_CONSUL_NO_CHECK, id);
        if (found && check.status == CONSUL_CRITICAL)
            return mutation_refuse(m, REFUSAL_CONSUL_CHECK_CRITICAL, id);
    }
    return REFUSAL_NONE;
}

enum refusal session_apply_create(struct mutation *m, const struct command *command)
{
    const struct consul_command *c = CONSUL_COMMAND(command);
    struct consul_session session = *c->session;
    struct consul_node node;
    struct row_key key;
    struct bytes row = key_of(&key, ROW_SESSION, session.id);
    if (!consul_node(m->machine, c->node->name, &node) && !c->agent)
        return REFUSAL_CONSUL_NO_NODE;
    if (c->agent && node.member != 0)
        return REFUSAL_CONSUL_MEMBER_NODE;
    if (row_exists(m->machine, row))
        return REFUSAL_CONSUL_EXISTS;
    enum refusal refusal = checks_healthy(m, c, session.node_checks);
    if (refusal == REFUSAL_NONE)
        refusal = checks_healthy(m, c, session.service_checks);
    session.node = c->node->name;
    session.owner = m->machine->users.enabled ? command->who->name : BYTES_EMPTY;
    session.create_index = m->index;
    if (refusal != REFUSAL_NONE || !consul_session_valid(&session))
        return refusal != REFUSAL_NONE ? refusal : REFUSAL_CONSUL_INVALID;

    if (c->agent)
        node_adopt(m, c->node);
    struct codec encoder = mutation_encoder(m);
    code_consul_session(&encoder, &session);
    mutation_put_encoded(m, row);
    link_all(m, &session, true);
    mutation_timer(m, row, lifetime_ms(&session));
    mutation_announce(m, &m->indexes->sessions, CONSUL_TOPIC_SESSION, session.id);
    CONSUL_RESULT(&m->machine->result)->subject = session.id;
    return REFUSAL_NONE;
}

/* Returns the name of its node; empty if there was no such session. */
static struct bytes session_end(struct mutation *m, struct bytes uuid)
{
    struct consul_session session;
    struct row_key key;
    if (!consul_session(m->machine, uuid, &session))
        return BYTES_EMPTY;
    struct bytes node = mutation_keep(m, session.node);
    struct bytes row = key_of(&key, ROW_SESSION, uuid);
    keys_release(m, &session);
    link_all(m, &session, false);
    mutation_timer(m, row, CLOCK_NEVER);
    mutation_delete(m, row);
    mutation_announce(m, &m->indexes->sessions, CONSUL_TOPIC_SESSION, uuid);
    return node;
}

static enum refusal session_open(const struct mutation *m, const struct command *command,
                                 struct consul_session *ret_session)
{
    struct authority authority = mutation_authority(m);
    if (!consul_session(m->machine, CONSUL_COMMAND(command)->id, ret_session))
        return REFUSAL_CONSUL_NO_SESSION;
    /* A session from before authentication was enabled has no owner, but must stay alive. */
    if (ret_session->owner.size == 0 && command->kind == COMMAND_CONSUL_SESSION_RENEW)
        return REFUSAL_NONE;
    return consul_authorize_session(&authority, command->who, ret_session, PERMISSION_WRITE);
}

enum refusal session_apply_renew(struct mutation *m, const struct command *command)
{
    struct bytes id = CONSUL_COMMAND(command)->id;
    struct consul_session session;
    struct row_key key;
    enum refusal refusal = session_open(m, command, &session);
    if (refusal == REFUSAL_NONE)
        mutation_timer(m, key_of(&key, ROW_SESSION, id), lifetime_ms(&session));
    CONSUL_RESULT(&m->machine->result)->subject = id;
    return refusal;
}

enum refusal session_apply_destroy(struct mutation *m, const struct command *command)
{
    struct consul_session session;
    enum refusal refusal = session_open(m, command, &session);
    if (refusal == REFUSAL_NONE)
        node_prune(m, session_end(m, CONSUL_COMMAND(command)->id));
    return refusal == REFUSAL_CONSUL_NO_SESSION ? REFUSAL_NONE : refusal;
}

void session_expire(struct mutation *m, struct bytes uuid)
{
    struct consul_session session;
    struct row_key key;
    if (consul_session(m->machine, uuid, &session) && session.ttl_ms > 0 &&
        !timer_extend(m, key_of(&key, ROW_SESSION, uuid), lifetime_ms(&session)))
        node_prune(m, session_end(m, uuid));
}

void sessions_invalidate(struct mutation *m, struct bytes node, struct bytes check)
{
    struct row_key start;
    struct row_key first;
    struct bytes under = key_of_id(&start, ROW_SESSION_CHECK, node, check);
    while (rows_first_key(m->machine, under, &first)) {
        struct bytes link = bytes_of(first.data, first.size);
        mutation_delete(m, link);
        (void)session_end(m, bytes_from(link, under.size));
    }
}
