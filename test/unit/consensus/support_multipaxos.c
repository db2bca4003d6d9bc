/* What the messages of Multi-Paxos tell: in one ballot one value a slot, and everything that was
 * promised or accepted towards others is found after any crash. Fast Paxos says the same,
 * and more: one value a proposer in a slot and fast ballot, and one vote a member. */
#include "consensus/support_cluster_internal.h"

#include "base/hash.h"
#include "consensus/fastpaxos/fastpaxos.h"
#include "consensus/mencius/mencius.h"

#define PROPOSED 16384

struct oracle {
    struct {
        uint64_t slot;
        struct ballot ballot;
        uint64_t id; /* of the proposer in a fast round; else 0 */
        uint64_t value;
    } proposed[PROPOSED];
    struct {
        struct ballot promise_sent;                 /* the highest in a PROMISE or PREPARE */
        struct ballot accepted_sent[CLUSTER_SLOTS]; /* by slot, the highest in an ACCEPTED */
        uint64_t voted[CLUSTER_SLOTS];              /* if that is a fast ballot: for whose value */
    } members[CLUSTER_MAX];
    uint64_t known[CLUSTER_SLOTS]; /* by slot, the value + 1 that a member knew to be chosen */
    uint64_t owned[CLUSTER_SLOTS]; /* Mencius: the value + 1 that its owner suggested; 1: skipped */
};

/* M2: in one ballot, one value a slot; even over restarts of the proposer. */
static void oracle_proposed(struct cluster *c, const struct multipaxos_message *message,
                            const struct blob *entry)
{
    struct oracle *o = c->oracle;
    uint64_t key = hash_fold(hash_fold(message->slot, message->ballot.round), message->ballot.node);
    for (uint32_t i = 0; i < PROPOSED; i++) {
        uint32_t at = (uint32_t)(key + i) % PROPOSED;
        if (o->proposed[at].slot == 0) {
            o->proposed[at].slot = message->slot;
            o->proposed[at].ballot = message->ballot;
            o->proposed[at].id = message->id;
            o->proposed[at].value = cluster_value_of(entry);
            return;
        }
        if (o->proposed[at].slot == message->slot && o->proposed[at].id == message->id &&
            ballot_compare(o->proposed[at].ballot, message->ballot) == 0) {
            if (o->proposed[at].value != cluster_value_of(entry))
                cluster_fail(c, "two values in slot %llu and one ballot",
                             (unsigned long long)message->slot);
            return;
        }
    }
    cluster_fail(c, "the table of proposals is full");
}

static void raise_ballot(struct ballot *at, struct ballot to)
{
    if (ballot_compare(to, *at) > 0)
        *at = to;
}

/* M4, M8: what was promised or accepted towards others must be found after any crash. */
static void oracle_claimed(struct cluster *c, uint32_t from,
                           const struct multipaxos_message *message)
{
    struct oracle *o = c->oracle;
    if (message->kind == MESSAGE_PROMISE || message->kind == MESSAGE_PREPARE)
        raise_ballot(&o->members[from].promise_sent, message->ballot);
    if (message->kind != MESSAGE_ACCEPTED || message->slot >= CLUSTER_SLOTS)
        return;
    raise_ballot(&o->members[from].accepted_sent[message->slot], message->ballot);
    const struct multipaxos *p = c->members[from].host.engine;
    const struct window_cell *cell = window_find(&p->log, message->slot);
    if (cell != NULL && cell->chosen)
        o->known[message->slot] = cluster_value_of(cell->entry) + 1;
}

/* What is chosen is acknowledged in any later ballot without a new record: no leader can propose
 * anything else there. */
static bool oracle_holds_chosen(const struct cluster *c, const struct window_cell *cell)
{
    const struct oracle *o = c->oracle;
    if (cell == NULL || !cell->accepted)
        return false;
    uint64_t value = cluster_value_of(cell->entry) + 1;
    return c->chosen[cell->slot] == value || o->known[cell->slot] == value;
}

static void oracle_remembered(const struct cluster *c, uint32_t index)
{
    const struct oracle *o = c->oracle;
    const struct cluster_member *m = &c->members[index];
    const struct multipaxos *p = m->host.engine;
    const struct ballot *accepted_sent = o->members[index].accepted_sent;
    if (!multipaxos_may_vote(p))
        return; /* it knows that it forgot */
    if (ballot_compare(p->promised, o->members[index].promise_sent) < 0)
        cluster_fail(c, "member %u forgot a promise", index + 1);
    for (uint64_t slot = p->log.delivered_upto + 1; slot < CLUSTER_SLOTS; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        if (ballot_is_zero(accepted_sent[slot]) || (cell != NULL && cell->chosen))
            continue;
        if (oracle_holds_chosen(c, cell))
            continue;
        if (cell == NULL || ballot_compare(cell->vbal, accepted_sent[slot]) < 0)
            cluster_fail(c, "member %u forgot what it accepted at slot %llu", index + 1,
                         (unsigned long long)slot);
    }
}

static void oracle_sent(struct cluster *c, uint32_t from, uint16_t to, struct bytes header,
                        const struct blob *entry)
{
    (void)to;
    struct multipaxos_message message;
    if (!header_decode(c->options.ops->messages, header, &message))
        cluster_fail(c, "an engine sent a malformed message");
    if (message.kind == MESSAGE_ACCEPT)
        oracle_proposed(c, &message, entry);
    oracle_claimed(c, from, &message);
}

static void oracle_owned(struct cluster *c, uint32_t from, uint64_t slot, uint64_t value)
{
    struct oracle *o = c->oracle;
    if (mencius_owner(&c->configuration, slot) != from)
        cluster_fail(c, "member %u does not own slot %llu", from + 1, (unsigned long long)slot);
    if (o->owned[slot] != 0 && o->owned[slot] != value + 1)
        cluster_fail(c, "member %u uses slot %llu twice", from + 1, (unsigned long long)slot);
    o->owned[slot] = value + 1;
}

/* Mencius says the same, and more: in all its lives an owner suggests one command in a slot or
 * skips it, and nobody speaks of any other command there. */
static void oracle_sent_mencius(struct cluster *c, uint32_t from, uint16_t to, struct bytes header,
                                const struct blob *entry)
{
    const struct oracle *o = c->oracle;
    struct multipaxos_message message;
    oracle_sent(c, from, to, header, entry);
    (void)header_decode(engine_mencius.messages, header, &message);
    if (message.slot >= CLUSTER_SLOTS)
        return;
    if (message.kind == MENCIUS_SUGGEST)
        oracle_proposed(c, &message, entry);
    if (message.kind == MENCIUS_SKIP)
        for (uint64_t slot = message.from; slot <= message.slot; slot++)
            if (mencius_owner(&c->configuration, slot) == from)
                oracle_owned(c, from, slot, 0);
    if (entry != NULL && o->owned[message.slot] != cluster_value_of(entry) + 1)
        oracle_owned(c, from, message.slot, cluster_value_of(entry));
}

const struct cluster_protocol cluster_mencius = {
    .ops = &engine_mencius,
    .oracle_size = sizeof(struct oracle),
    .sent = oracle_sent_mencius,
    .remembered = oracle_remembered,
};

const struct cluster_protocol cluster_multipaxos = {
    .ops = &engine_multipaxos,
    .oracle_size = sizeof(struct oracle),
    .sent = oracle_sent,
    .remembered = oracle_remembered,
};

static void oracle_sent_fast(struct cluster *c, uint32_t from, uint16_t to, struct bytes header,
                             const struct blob *entry)
{
    struct oracle *o = c->oracle;
    struct multipaxos_message message;
    oracle_sent(c, from, to, header, entry);
    (void)header_decode(&fastpaxos_messages, header, &message);
    if (message.kind == MESSAGE_PROPOSE)
        oracle_proposed(c, &message, entry);
    if (message.kind != MESSAGE_VOTE || message.id == 0 || message.slot >= CLUSTER_SLOTS)
        return;
    struct ballot *accepted = &o->members[from].accepted_sent[message.slot];
    uint64_t *voted = &o->members[from].voted[message.slot];
    if (ballot_compare(message.ballot, o->members[from].promise_sent) < 0)
        cluster_fail(c, "member %u votes below its promise", from + 1);
    message.ballot.kind = BALLOT_FAST;
    if (ballot_compare(message.ballot, *accepted) == 0 && *voted != message.id)
        cluster_fail(c, "member %u votes twice in slot %llu", from + 1,
                     (unsigned long long)message.slot);
    raise_ballot(accepted, message.ballot);
    *voted = message.id;
}

const struct cluster_protocol cluster_fastpaxos = {
    .ops = &engine_fastpaxos,
    .oracle_size = sizeof(struct oracle),
    .sent = oracle_sent_fast,
    .remembered = oracle_remembered,
};
