/* Keys, transactions, locks and sessions in the Consul model (model.h). */
#include "sim/consul/model.h"
#include "sim/consul/oracle.h"

/* A transaction works on a copy, which replaces the keys only if all operations succeed. */
struct draft {
    const struct consul_model *m;
    struct plain_key keys[PLAIN_KEYS];
    uint32_t written;  /* a bit for each key */
    uint32_t acquired; /* likewise */
    uint64_t entries;  /* the hashes of the two kinds of result */
    uint64_t failures;
};

uint64_t consul_fold_entry(uint64_t hash, uint32_t key, struct plain_key entry)
{
    return hash_bytes(hash_fold(hash, key), bytes_of(&entry, sizeof entry));
}

uint64_t consul_fold_failure(uint64_t hash, uint32_t op_index, enum consul_cause cause)
{
    return hash_fold(hash_fold(hash + 1, op_index), cause);
}

/* Only reads return values. */
static void answer(struct draft *d, uint32_t k, bool with_value)
{
    struct plain_key entry = d->keys[k];
    entry.value = with_value && entry.create != 0 ? entry.value : 0;
    d->entries = consul_fold_entry(d->entries, k, entry);
}

static uint32_t session_of(const struct consul_op *op)
{
    uint8_t uuid[CONSUL_UUID_SIZE];
    return consul_uuid_parse(op->session, uuid) ? plain_session_number(bytes_of(uuid, sizeof uuid))
                                                : 0;
}

static enum consul_cause condition(const struct draft *d, const struct consul_op *op,
                                   const struct plain_key *key)
{
    uint32_t session = session_of(op);
    bool exists = key->create != 0;
    if ((op->verb == CONSUL_LOCK || op->verb == CONSUL_UNLOCK) && session == 0)
        return CONSUL_CAUSE_SESSION_EMPTY;
    if (op->verb == CONSUL_LOCK && d->m->state.sessions[session].create == 0)
        return CONSUL_CAUSE_SESSION_UNKNOWN;
    if (!exists && (op->verb == CONSUL_GET || op->verb == CONSUL_CHECK_INDEX ||
                    op->verb == CONSUL_CHECK_SESSION))
        return CONSUL_CAUSE_MISSING;
    if (exists && op->verb == CONSUL_CHECK_NOT_EXISTS)
        return CONSUL_CAUSE_EXISTS;
    if (op->index != key->modify && (op->verb == CONSUL_CAS || op->verb == CONSUL_CHECK_INDEX ||
                                     (op->verb == CONSUL_DELETE_CAS && exists)))
        return CONSUL_CAUSE_STALE;
    if (key->holder != session && (op->verb == CONSUL_UNLOCK || op->verb == CONSUL_CHECK_SESSION ||
                                   (op->verb == CONSUL_LOCK && key->holder != 0)))
        return CONSUL_CAUSE_HELD;
    return CONSUL_CAUSE_NONE;
}

static void write_key(struct draft *d, uint32_t k, const struct consul_op *op)
{
    struct plain_key *key = &d->keys[k];
    struct plain_key old = *key;
    key->value = plain_value(op->value, op->flags);
    if (op->verb == CONSUL_LOCK && key->holder == 0) {
        key->holder = session_of(op);
        key->lock_index++;
        d->acquired |= 1U << k;
    } else if (op->verb == CONSUL_UNLOCK) {
        key->holder = 0;
    }
    if (old.create == 0)
        key->create = d->m->index;
    if (memcmp(key, &old, sizeof old) != 0) {
        key->modify = d->m->index;
        d->written |= 1U << k;
    }
    answer(d, k, false);
}

static void delete_key(struct draft *d, uint32_t k)
{
    d->written |= (uint32_t)(d->keys[k].create != 0) << k;
    d->keys[k] = (struct plain_key){0};
}

static enum consul_cause run(struct draft *d, const struct consul_op *op)
{
    if (op->verb == CONSUL_DELETE_TREE || op->verb == CONSUL_GET_TREE) {
        for (uint32_t k = 0; k < PLAIN_KEYS; k++) {
            if (d->keys[k].create == 0 || !bytes_begin(bytes_text(plain_keys[k]), op->key))
                continue;
            if (op->verb == CONSUL_GET_TREE)
                answer(d, k, true);
            else
                delete_key(d, k);
        }
        return CONSUL_CAUSE_NONE;
    }
    uint32_t k = PLAIN_FIND(plain_keys, op->key);
    enum consul_cause cause = condition(d, op, &d->keys[k]);
    if (cause != CONSUL_CAUSE_NONE || op->verb == CONSUL_CHECK_NOT_EXISTS)
        return cause;
    if (op->verb == CONSUL_DELETE || op->verb == CONSUL_DELETE_CAS)
        delete_key(d, k);
    else if (op->verb < CONSUL_GET)
        write_key(d, k, op);
    else
        answer(d, k, op->verb == CONSUL_GET || op->verb == CONSUL_GET_OR_EMPTY);
    return CONSUL_CAUSE_NONE;
}

uint64_t model_transaction(struct consul_model *m, const struct consul_command *c)
{
    struct draft d = {.m = m};
    memcpy(d.keys, m->state.keys, sizeof d.keys);
    for (uint32_t i = 0; i < c->ops_count; i++) {
        if (c->ops[i].verb == CONSUL_LOCK &&
            m->locks[PLAIN_FIND(plain_keys, c->ops[i].key)].due != 0)
            d.failures = consul_fold_failure(d.failures, i, CONSUL_CAUSE_LOCK_DELAY);
    }
    if (d.failures != 0)
        return d.failures;
    for (uint32_t i = 0; i < c->ops_count; i++) {
        enum consul_cause cause = run(&d, &c->ops[i]);
        if (cause != CONSUL_CAUSE_NONE)
            d.failures = consul_fold_failure(d.failures, i, cause);
    }
    if (d.failures != 0)
        return d.failures;
    memcpy(m->state.keys, d.keys, sizeof d.keys);
    for (uint32_t k = 0; k < PLAIN_KEYS; k++) {
        if (d.written >> k & 1)
            m->written[k] = m->index;
        if ((d.acquired >> k & 1) && m->locks[k].lost_by != 0) {
            consul_check_delay(m, k);
            m->locks[k].lost_by = 0;
        }
    }
    return d.entries;
}

/* --- Sessions --------------------------------------------------------------------------------- */

uint64_t model_session_create(struct consul_model *m, const struct consul_command *c)
{
    uint32_t number = plain_session_number(c->session->id);
    uint32_t n = PLAIN_FIND(plain_nodes, c->node->name);
    struct model_session *session = &m->sessions[number];
    const struct plain_node *node = &m->state.nodes[n];
    struct bytes lists[] = {c->session->node_checks, c->session->service_checks};
    uint32_t checks = 0;
    if (!c->agent && node->own.create == 0)
        return REFUSAL_CONSUL_NO_NODE;
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        for (struct bytes id; consul_list_next(&lists[i], &id);) {
            uint32_t check = PLAIN_FIND(plain_checks, id);
            if (node->checks[check].create == 0 && !(c->agent && check == PLAIN_SERF_HEALTH))
                return REFUSAL_CONSUL_NO_CHECK;
            if (node->checks[check].status == CONSUL_CRITICAL)
                return REFUSAL_CONSUL_CHECK_CRITICAL;
            checks |= 1U << check;
        }
    }
    if (c->agent)
        model_adopt(m, c->node);
    m->state.sessions[number] = (struct plain_session){m->index, n};
    session->lifetime_ms = 2 * c->session->ttl_ms;
    session->delay_ms = c->session->lock_delay_ns / MILLISECOND;
    session->due = session->lifetime_ms > 0 ? model_after(m, session->lifetime_ms) : 0;
    session->checks = checks;
    session->deletes = c->session->deletes;
    return REFUSAL_NONE;
}

void model_session_end(struct consul_model *m, uint32_t number)
{
    struct model_session *session = &m->sessions[number];
    m->state.sessions[number] = (struct plain_session){0};
    session->due = 0;
    consul_check_promise(m, number);
    for (uint32_t k = 0; k < PLAIN_KEYS; k++) {
        struct plain_key *key = &m->state.keys[k];
        if (key->holder != number)
            continue;
        key->holder = 0;
        key->modify = m->index;
        if (session->deletes)
            *key = (struct plain_key){0};
        m->written[k] = m->index;
        m->locks[k] = (struct model_lock){
            session->delay_ms > 0 ? model_after(m, session->delay_ms) : 0, number};
    }
}

void model_invalidate(struct consul_model *m, uint32_t node, uint32_t check)
{
    for (uint32_t s = 1; s < PLAIN_SESSIONS; s++) {
        if (m->state.sessions[s].create != 0 && m->state.sessions[s].node == node &&
            (check == PLAIN_NONE || (m->sessions[s].checks >> check & 1)))
            model_session_end(m, s);
    }
}
