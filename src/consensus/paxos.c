/* Single-decree Paxos: a group of members chooses one value, permanently. This file is the whole
 * algorithm, as in Lamport, "Paxos Made Simple" (2001); paxos.md has diagrams. A cluster uses it at
 * bootstrap to agree on its initial disks.
 *
 *     phase 1   PREPARE b      promise to accept nothing below ballot b
 *               PROMISE b      promised; carries the value last accepted, in `vbal`, if any
 *     phase 2   ACCEPT b v     accept v in ballot b
 *               ACCEPTED b     v is on the sender's disk
 *               REFUSED b      reply to either request: the sender promised the higher ballot b
 *               CHOSEN v       a quorum accepted v in one ballot
 *
 * It is an engine (engine.h) with a one-slot log, so the engine test tools cover it too.
 *
 * Invariant: once a phase 2 quorum has accepted a value in one ballot, every higher ballot proposes
 * that value, because every phase 1 quorum reports it to the proposer. */
#include "consensus/shared/local.h"

enum paxos_kind {
    PREPARE = 1,
    PROMISE,
    ACCEPT,
    ACCEPTED,
    REFUSED,
    CHOSEN,
    KINDS,
};

struct paxos_message {
    uint8_t kind;
    uint8_t flags;
    struct ballot ballot;
    struct ballot vbal; /* PROMISE: the ballot in which the attached value was accepted */
};

struct paxos {
    struct local my;

    /* Acceptor state. It is durable before any message reports it. */
    struct ballot promised; /* nothing below is accepted any more */
    struct ballot accepted; /* the last ballot in which it accepted a value */
    struct blob *value;     /* that value; NULL: none yet */
    struct lsn written;     /* the record that holds this state */

    /* Proposer state. In memory only, because a restarted proposer takes a new ballot. */
    struct blob *own_value; /* the value that it wants chosen; NULL: it proposes nothing */
    struct ballot ballot;   /* of its attempt; 0: none is under way */
    bool accepting;         /* the attempt is in phase 2 */
    member_set agreed;      /* the members that have promised, or accepted, in this phase */
    struct ballot highest;  /* the highest ballot in which any of them accepted a value */
    struct blob *proposal;  /* that value; in phase 2, the value proposed */
    uint64_t round;         /* the highest round seen in a REFUSED */
    uint64_t again_ns;      /* when to resend the request, or start a new ballot */
    uint32_t attempts;
    struct prng prng;

    /* The learner. */
    struct blob *chosen; /* NULL: not known here */
};

/* --- Messages and records --------------------------------------------------------------------- */

static const struct header_field fields[] = {
    {"ballot", HEADER_BALLOT, offsetof(struct paxos_message, ballot)},
    {"vbal", HEADER_BALLOT, offsetof(struct paxos_message, vbal)},
};

static const struct header_kind kinds[KINDS] = {
    [PREPARE] = {"PREPARE", 1},   [PROMISE] = {"PROMISE", 1 | 2}, [ACCEPT] = {"ACCEPT", 1},
    [ACCEPTED] = {"ACCEPTED", 1}, [REFUSED] = {"REFUSED", 1},     [CHOSEN] = {"CHOSEN", 0},
};

static const struct header_format messages = {
    .fields = fields, .kinds = kinds, .kinds_count = KINDS, .size = sizeof(struct paxos_message)};

/* A record header is just a ballot. HARD: it was promised. ENTRY: it was promised, and the value
 * was accepted in it. */
static const struct header_kind record_kind = {"", 1};

static const struct header_format records = {.fields = fields,
                                             .kinds = &record_kind,
                                             .kinds_count = 1,
                                             .size = sizeof(struct paxos_message)};

static void send(struct effects *fx, uint16_t to, struct paxos_message message, struct blob *value)
{
    effects_send(fx, to, effects_header(fx, &messages, &message), value);
}

/* Sends to every peer that has not agreed yet. */
static void send_to_all(struct paxos *p, enum paxos_kind kind, struct blob *value,
                        struct effects *fx)
{
    peers_each (peer, &p->my)
        if ((p->agreed & peer_bit(peer)) == 0)
            send(fx, peer->node, (struct paxos_message){.kind = (uint8_t)kind, .ballot = p->ballot},
                 value);
}

static uint64_t slot_of(const struct paxos *p)
{
    return p->my.config.begin_slot + 1;
}

static void hold(struct blob **at, struct blob *value)
{
    struct blob *before = *at;
    *at = blob_keep(value);
    blob_drop(before);
}

/* --- The acceptor ---------------------------------------------------------------------------- */

static void persist(struct paxos *p, enum record_type type, struct effects *fx)
{
    const struct paxos_message record = {.ballot = p->promised};
    bool entry = type == RECORD_ENTRY;
    p->written = effects_persist(fx, type, entry ? slot_of(p) : 0,
                                 effects_header(fx, &records, &record), entry ? p->value : NULL);
}

static bool promise(struct paxos *p, struct ballot ballot, struct effects *fx)
{
    int order = ballot_compare(ballot, p->promised);
    if (order > 0) {
        p->promised = ballot;
        persist(p, RECORD_HARD, fx);
    }
    return order >= 0;
}

static bool accept(struct paxos *p, struct ballot ballot, struct blob *value, struct effects *fx)
{
    if (ballot_compare(ballot, p->promised) < 0)
        return false;
    if (ballot_compare(ballot, p->accepted) > 0) { /* otherwise it is a duplicate */
        p->promised = p->accepted = ballot;
        hold(&p->value, value);
        persist(p, RECORD_ENTRY, fx);
    }
    return true;
}

/* --- The learner ----------------------------------------------------------------------------- */

static void learn(struct paxos *p, struct blob *value, struct effects *fx)
{
    if (p->chosen != NULL || value == NULL)
        return;
    hold(&p->chosen, value);
    effects_deliver(fx, slot_of(p), (struct bytes){0}, value);
}

/* --- The proposer ---------------------------------------------------------------------------- */

/* Dueling proposers could preempt each other forever. So a proposer backs off for a random time,
 * which grows with each attempt, and also after it has agreed to another proposer's request. */
static void wait_a_while(struct paxos *p)
{
    uint64_t least = p->my.config.heartbeat_ns << (p->attempts < 5 ? p->attempts : 5);
    p->again_ns = p->my.now + least + prng_below(&p->prng, least);
}

static void begin(struct paxos *p, struct effects *fx)
{
    uint64_t round = p->round > p->promised.round ? p->round : p->promised.round;
    p->ballot = (struct ballot){round + 1, p->my.config.self, BALLOT_CLASSIC};
    p->accepting = false;
    p->agreed = 0;
    /* Its own acceptor is asked like the others. */
    p->highest = p->accepted;
    hold(&p->proposal, p->value);
    (void)promise(p, p->ballot, fx);
    send_to_all(p, PREPARE, NULL, fx);
}

static void on_promise(struct paxos *p, const struct peer *peer,
                       const struct paxos_message *message, struct blob *value)
{
    p->agreed |= peer_bit(peer);
    if (ballot_compare(message->vbal, p->highest) <= 0)
        return;
    p->highest = message->vbal;
    hold(&p->proposal, value);
}

/* Starts phase 2. A value that may have been chosen is proposed again. The proposer uses its own
 * value only if there is none. */
static void propose(struct paxos *p, struct effects *fx)
{
    if (p->proposal == NULL)
        hold(&p->proposal, p->own_value);
    p->accepting = true;
    p->agreed = 0;
    send_to_all(p, ACCEPT, p->proposal, fx);
    (void)accept(p, p->ballot, p->proposal, fx);
}

static void settle(void *engine, struct effects *fx)
{
    struct paxos *p = engine;
    if (ballot_is_zero(p->ballot) || p->chosen != NULL)
        return;
    /* Its own vote counts like any other: only once it is durable. */
    struct ballot own = p->accepting ? p->accepted : p->promised;
    if (ballot_compare(own, p->ballot) == 0 && p->written.value <= p->my.durable.value)
        p->agreed |= p->my.self;
    if (!p->accepting && local_phase1(&p->my, p->agreed)) {
        propose(p, fx);
    } else if (p->accepting && local_phase2(&p->my, p->agreed)) {
        p->agreed = 0;
        send_to_all(p, CHOSEN, p->proposal, fx);
        learn(p, p->proposal, fx);
    }
}

/* --- Inputs ---------------------------------------------------------------------------------- */

static void answer(struct paxos *p, uint16_t from, const struct paxos_message *question,
                   struct blob *value, struct effects *fx)
{
    bool prepares = question->kind == PREPARE;
    struct paxos_message yes = {.kind = prepares ? PROMISE : ACCEPTED, .ballot = question->ballot};
    if (p->chosen != NULL) {
        send(fx, from, (struct paxos_message){.kind = CHOSEN}, p->chosen);
    } else if (prepares ? promise(p, question->ballot, fx)
                        : accept(p, question->ballot, value, fx)) {
        yes.vbal = prepares ? p->accepted : (struct ballot){0};
        send(fx, from, yes, prepares ? p->value : NULL);
        wait_a_while(p);
    } else {
        send(fx, from, (struct paxos_message){.kind = REFUSED, .ballot = p->promised}, NULL);
    }
}

static void on_message(void *engine, const struct input *input, struct effects *fx)
{
    struct paxos *p = engine;
    struct paxos_message m;
    const struct peer *peer = local_peer(&p->my, input->from);
    if (peer == NULL || !p->my.started || !header_decode(&messages, input->header, &m) ||
        (m.kind == ACCEPT && input->entry == NULL) ||
        (m.kind == PROMISE && ballot_is_zero(m.vbal) != (input->entry == NULL))) {
        p->my.counters.dropped++;
        return;
    }
    int order = ballot_compare(m.ballot, p->ballot);
    if (m.kind == PREPARE || m.kind == ACCEPT) {
        answer(p, input->from, &m, input->entry, fx);
    } else if (m.kind == PROMISE && order == 0 && !p->accepting) {
        on_promise(p, peer, &m, input->entry);
    } else if (m.kind == ACCEPTED && order == 0 && p->accepting) {
        p->agreed |= peer_bit(peer);
    } else if (m.kind == REFUSED && order > 0 && !ballot_is_zero(p->ballot)) {
        p->round = m.ballot.round > p->round ? m.ballot.round : p->round;
        p->ballot = (struct ballot){0};
    } else if (m.kind == CHOSEN) {
        learn(p, input->entry, fx);
    }
}

static void on_propose(void *engine, const struct input *input, struct effects *fx)
{
    struct paxos *p = engine;
    if (p->own_value != NULL || input->entry == NULL) {
        effects_reject(fx, input->token, NODE_NONE);
        return;
    }
    hold(&p->own_value, input->entry);
    if (p->chosen != NULL)
        return;
    begin(p, fx);
    wait_a_while(p);
}

static uint64_t wake(const void *engine)
{
    const struct paxos *p = engine;
    return p->own_value != NULL && p->chosen == NULL ? p->again_ns : TIME_NEVER;
}

/* Resends the request, in case messages were lost. If a higher ballot exists, the current one
 * cannot succeed, so a new one starts. */
static void on_time(void *engine, const struct input *input, struct effects *fx)
{
    struct paxos *p = engine;
    (void)input;
    if (wake(p) > p->my.now)
        return;
    if (ballot_is_zero(p->ballot) || ballot_compare(p->ballot, p->promised) < 0) {
        p->attempts++;
        begin(p, fx);
    } else {
        send_to_all(p, p->accepting ? ACCEPT : PREPARE, p->accepting ? p->proposal : NULL, fx);
    }
    wait_a_while(p);
}

static void on_record(void *engine, const struct input *input, struct effects *fx)
{
    struct paxos *p = engine;
    struct paxos_message record;
    (void)fx;
    if (!header_decode(&records, input->header, &record))
        return;
    p->promised = record.ballot;
    p->written = p->my.durable = input->lsn;
    if (input->type != RECORD_ENTRY)
        return;
    p->accepted = record.ballot;
    hold(&p->value, input->entry);
}

static void on_chosen(void *engine, const struct input *input, struct effects *fx)
{
    learn(engine, input->entry, fx);
}

/* Reads are not supported. A member learns the chosen value by proposing. */
static void on_read(void *engine, const struct input *input, struct effects *fx)
{
    (void)engine;
    effects_read_fail(fx, input->token);
}

/* --- The table ------------------------------------------------------------------------------- */

static size_t size_of(const struct engine_config *config)
{
    (void)config;
    return sizeof(struct paxos);
}

static void init(void *engine, const struct engine_config *config)
{
    struct paxos *p = engine;
    memset(p, 0, sizeof *p);
    local_init(&p->my, config);
    p->round = config->begin_round;
    p->prng = prng_seed(config->seed);
}

static void release(void *engine)
{
    struct paxos *p = engine;
    hold(&p->value, NULL);
    hold(&p->own_value, NULL);
    hold(&p->proposal, NULL);
    hold(&p->chosen, NULL);
}

/* Every member is its own proposer. */
static uint16_t proposer(const void *engine)
{
    return ((const struct paxos *)engine)->my.config.self;
}

/* A member proposes at most once. */
static uint32_t capacity(const void *engine)
{
    const struct paxos *p = engine;
    return p->my.started && p->own_value == NULL && p->chosen == NULL;
}

static void status(const void *engine, struct engine_status *ret_status)
{
    const struct paxos *p = engine;
    *ret_status = (struct engine_status){.role = ROLE_FOLLOWER, .ballot = p->promised};
    ret_status->delivered_upto = p->my.config.begin_slot + (p->chosen != NULL);
    ret_status->next_slot = slot_of(p) + (p->value != NULL);
    local_status(&p->my, ret_status);
}

static void check(const void *engine)
{
    const struct paxos *p = engine;
    ensure(ballot_compare(p->accepted, p->promised) <= 0);
    ensure(ballot_is_zero(p->accepted) == (p->value == NULL));
    ensure(ballot_compare(p->ballot, p->promised) <= 0); /* it promised its own ballot */
    ensure(ballot_is_zero(p->highest) || p->proposal != NULL);
    ensure(!p->accepting || p->proposal != NULL);
}

static uint64_t fingerprint(const void *engine)
{
    const struct paxos *p = engine;
    uint64_t hash = local_fold_lsn(&p->my, local_fold(&p->my, 0), p->written);
    hash = fold_ballot(fold_ballot(hash, p->promised), p->accepted);
    hash = fold_ballot(fold_ballot(hash, p->ballot), p->highest);
    hash = fold_entry(fold_entry(hash, p->value), p->own_value);
    hash = fold_entry(fold_entry(hash, p->proposal), p->chosen);
    return FOLD(hash, p->round << 1 | p->accepting, p->agreed);
}

/* Other inputs do not apply: there is no leader and no other slot, and a member that has lost its
 * promises must not take part. */
const struct engine_ops engine_paxos = {
    .name = "paxos",
    .size = size_of,
    .init = init,
    .release = release,
    .on = {[INPUT_RECORD] = on_record,
           [INPUT_TIME] = on_time,
           [INPUT_MESSAGE] = on_message,
           [INPUT_PROPOSE] = on_propose,
           [INPUT_READ] = on_read,
           [INPUT_CHOSEN] = on_chosen},
    .settle = settle,
    .wake = wake,
    .proposer = proposer,
    .capacity = capacity,
    .status = status,
    .check = check,
    .fingerprint = fingerprint,
    .messages = &messages,
    .records = &records,
};
