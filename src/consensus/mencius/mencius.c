/* The engine interface of Mencius: its message formats, how acceptors and learners handle them,
 * recovery after a lost disk, and the work that ends every step. All other inputs go to
 * Multi-Paxos. mencius.h states the invariant and defines the terms. */
#include "consensus/mencius/mencius.h"

/* --- Messages and records -------------------------------------------------------------------- */

static const struct header_kind kinds[MENCIUS_KINDS] = {
    [MENCIUS_SUGGEST] = {"SUGGEST", FIELD_ALL | FIELD_SLOT},
    [MENCIUS_SKIP] = {"SKIP", FIELD_ALL | FIELD_FROM | FIELD_SLOT},
    [MENCIUS_LEARN] = {"LEARN", FIELD_ALL | FIELD_SLOT},
    [MENCIUS_REVOKED] = {"REVOKED", FIELD_ALL | FIELD_SLOT},
    [MENCIUS_CLAIM] = {"CLAIM", FIELD_ALL | FIELD_CONNECTED},
    [MENCIUS_TURN] = {"TURN", FIELD_ALL | FIELD_SLOT},
};

static const struct header_format messages = {
    .extends = &multipaxos_messages,
    .fields = multipaxos_fields,
    .kinds = kinds,
    .kinds_count = MENCIUS_KINDS,
    .common = &lease_messages,
    .heartbeat = MESSAGE_HEARTBEAT,
    .size = sizeof(struct multipaxos_message),
};

static const struct header_format records = {
    .flags = {"forgotten", [5] = "chosen"},
    .fields = multipaxos_record_fields,
    .kinds = &(const struct header_kind){"", FIELD_ALL},
    .kinds_count = 1,
    .size = sizeof(struct multipaxos_record),
};

struct multipaxos_message mencius_compose(const struct mencius *m, uint8_t kind, uint64_t slot)
{
    struct multipaxos_message message = multipaxos_compose(&m->paxos, (enum multipaxos_kind)kind);
    message.slot = slot;
    return message;
}

/* A SUGGEST waits for the disk, because an owner that forgot a suggestion would skip the slot. A
 * Multi-Paxos leader can send early, because it never reuses a ballot after a restart. */
void mencius_send(const struct mencius *m, struct effects *fx, uint16_t to,
                  const struct multipaxos_message *message, struct blob *entry)
{
    struct bytes header = effects_header(fx, &messages, message);
    ensure(!election_undeclared(&m->paxos.election, &m->paxos.my));
    if (message->kind == MENCIUS_SUGGEST)
        effects_send(fx, to, header, entry);
    else
        effects_send_early(fx, to, header, entry);
}

void mencius_enter_ballot(struct mencius *m)
{
    if (ballot_compare(m->ballot, m->paxos.promised) == 0)
        return;
    m->ballot = m->paxos.promised;
    m->entered_ns = m->paxos.my.now;
    m->index = m->durable_upto = 0;
    m->lost = 0;
    m->followed = m->claimed = m->slow_phase1 = false;
    memset(m->members, 0, sizeof m->members);
}

/* --- Acceptor and learner -------------------------------------------------------------------- */

/* Handled like an ACCEPT, except that the sender is not followed as leader. */
static void on_suggest(struct multipaxos *p, uint16_t from,
                       const struct multipaxos_message *message, struct blob *entry,
                       struct effects *fx)
{
    int order = ballot_compare(message->ballot, p->promised);
    if (order < 0 || !multipaxos_may_vote(p))
        return;
    if (order > 0) {
        multipaxos_give_way(p);
        p->promised = message->ballot;
    }
    multipaxos_take(p, from, message, entry, fx);
}

/* Skips beyond the window are ignored. The owner resends them. */
static void on_skip(struct mencius *m, const struct peer *peer,
                    const struct multipaxos_message *message, struct effects *fx)
{
    struct multipaxos *p = &m->paxos;
    uint64_t next = p->log.delivered_upto + 1;
    uint64_t slot = mencius_slot_of(m, peer->index, message->from > next ? message->from : next);
    while (slot <= message->slot && local_may_add(&p->my, fx) && mencius_learn(m, slot, NULL, fx))
        slot += mencius_rotation(m);
}

/* A slot has one command at most, so it does not matter in which ballot it was accepted here. */
static void on_learn(struct mencius *m, uint64_t slot, struct blob *entry, struct effects *fx)
{
    const struct window_cell *cell = window_find(&m->paxos.log, slot);
    if (entry == NULL && cell != NULL)
        entry = cell->entry;
    if (entry != NULL)
        (void)mencius_learn(m, slot, entry, fx);
}

static void mencius_on_chosen(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    (void)mencius_learn(m, input->slot, input->entry, fx);
    m->paxos.missing.arriving = true;
}

/* False if a correct member could not have sent this message. */
static bool entitled(const struct mencius *m, const struct peer *peer,
                     const struct multipaxos_message *message)
{
    const struct multipaxos *p = &m->paxos;
    if (message->kind == MENCIUS_TURN)
        return message->ballot.node == peer->node;
    if (message->kind != MENCIUS_SUGGEST && message->kind != MENCIUS_SKIP)
        return true;
    bool ours =
        p->election.phase >= PHASE_CANDIDATE && ballot_compare(message->ballot, p->ballot) == 0;
    return !ballot_is_zero(message->ballot) && (!ours || mencius_in_turn(m, message->slot)) &&
           mencius_owner(p->my.config.configuration, message->slot) == peer->index;
}

static void mencius_on_message(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    struct multipaxos *p = &m->paxos;
    struct multipaxos_message message;
    struct peer *peer = multipaxos_receive(p, input, &message, fx);
    if (peer == NULL)
        return;
    mencius_note_rival(m, &message);
    if (!entitled(m, peer, &message))
        p->my.counters.dropped++;
    else if (message.kind == MENCIUS_SUGGEST)
        on_suggest(p, peer->node, &message, input->entry, fx);
    else if (message.kind == MESSAGE_ACCEPTED)
        mencius_on_accepted(m, peer, &message, fx);
    else if (message.kind == MENCIUS_SKIP)
        on_skip(m, peer, &message, fx);
    else if (message.kind == MENCIUS_LEARN)
        on_learn(m, message.slot, input->entry, fx);
    else if (message.kind == MENCIUS_REVOKED)
        (void)mencius_learn(m, message.slot, NULL, fx);
    else if (message.kind == MENCIUS_CLAIM)
        mencius_on_claim(m, peer, &message, fx);
    else if (message.kind == MENCIUS_TURN)
        mencius_on_turn(m, peer->node, &message, fx);
    else
        multipaxos_dispatch(p, peer, &message, input->entry, fx);
}

/* --- A lost disk ----------------------------------------------------------------------------- */

static void persist_forgotten(const struct mencius *m, struct effects *fx)
{
    struct multipaxos_record record = {.flags = MENCIUS_FLAG_FORGOTTEN};
    if (m->paxos.my.started && m->forgotten_upto != 0)
        effects_persist(fx, RECORD_HARD, m->forgotten_upto, effects_header(fx, &records, &record),
                        NULL);
}

static void mencius_on_forget(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    multipaxos_on_forget(engine, input, fx);
    m->members[m->paxos.my.index].turn_from = m->index = 0;
}

/* The member votes again, but may not use its slots yet: a skip or suggestion may be known only to
 * a member that recovery did not ask. It had delivered less than a rotation beyond the logs of the
 * members that were asked, because one slot of that rotation is theirs. And it used no slot more
 * than a window beyond that. */
static void mencius_on_recover(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    uint64_t upto = input->slot + mencius_rotation(m) + m->paxos.my.config.window_slots;
    m->forgotten_upto = max_u64(m->forgotten_upto, upto);
    persist_forgotten(m, fx);
    multipaxos_on_recover(engine, input, fx);
}

static void mencius_on_record(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    struct multipaxos_record record;
    if (input->type == RECORD_HARD && header_decode(&records, input->header, &record) &&
        record.flags == MENCIUS_FLAG_FORGOTTEN)
        m->forgotten_upto = input->slot;
    else
        multipaxos_on_record(engine, input, fx);
}

static void mencius_on_snapshot(void *engine, const struct input *input, struct effects *fx)
{
    persist_forgotten(engine, fx);
    multipaxos_on_snapshot(engine, input, fx);
}

static void mencius_on_start(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    multipaxos_on_start(engine, input, fx);
    if (m->paxos.restate)
        persist_forgotten(m, fx);
}

/* --- The step -------------------------------------------------------------------------------- */

static size_t mencius_size(const struct engine_config *config)
{
    return sizeof(struct mencius) + window_size(config, 0);
}

/* A slot of the leader lets the others complete the rotation that it begins. */
static uint64_t rotation_end(const struct multipaxos *p)
{
    return mencius_slot_of((const struct mencius *)p, p->my.index, p->log.last + 1) - 1;
}

static void mencius_init(void *engine, const struct engine_config *config)
{
    static const struct multipaxos_variant variant = {.messages = &messages,
                                                      .records = &records,
                                                      .report = multipaxos_report,
                                                      .shares_ballot = true,
                                                      .last = rotation_end};
    struct mencius *m = memset(engine, 0, mencius_size(config));
    multipaxos_setup(&m->paxos, config, &variant, m->cells);
}

static void mencius_on_time(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    bool tick = m->paxos.my.now >= m->paxos.election.tick_at;
    multipaxos_on_time(engine, input, fx);
    if (!tick)
        return;
    mencius_owner_tick(m);
    mencius_revocation_tick(m);
}

/* Exposes slots to reads (read_index.h). Other members deliver slots before the leader does. But
 * while it leads, no member gets past a leader-owned slot that it has not declared chosen, so every
 * completed write lies below the first such slot. */
static void expose(struct mencius *m)
{
    struct multipaxos *p = &m->paxos;
    uint64_t slot = mencius_slot_of(m, p->my.index, p->log.delivered_upto + 1);
    while (window_find(&p->log, slot) != NULL && window_find(&p->log, slot)->chosen)
        slot += mencius_rotation(m);
    if (slot - 1 > p->log.delivered_upto && slot - 1 > p->reads.exposed_upto)
        read_index_expose(&p->reads, slot - 1);
}

/* Fetches once on first hearing the leader, because no member resends what the leader delivered
 * before its ballot. */
static void pump_fetch(struct mencius *m, struct effects *fx)
{
    if (m->followed || m->paxos.election.leader == NODE_NONE) {
        multipaxos_pump_fetch(&m->paxos, fx);
        return;
    }
    m->followed = true;
    multipaxos_fetch(&m->paxos, fx);
}

static void mencius_settle(void *engine, struct effects *fx)
{
    struct mencius *m = engine;
    struct multipaxos *p = &m->paxos;
    read_index_settle(&p->reads, multipaxos_reads(p), fx);
    multipaxos_pump_election(p, fx);
    mencius_enter_ballot(m);
    mencius_pump_durable(m, fx);
    multipaxos_pump_deliveries(p, fx);
    multipaxos_pump_takeover(p, fx);
    mencius_pump_barrier(m);
    mencius_pump_index(m, fx);
    mencius_pump_durable(m, fx);
    multipaxos_pump_deliveries(p, fx);
    peers_each (peer, &p->my)
        mencius_pump_resend(m, peer, fx);
    mencius_pump_claim(m, fx);
    mencius_pump_leader(m, fx);
    multipaxos_pump_pages(p, fx);
    if (multipaxos_ready(p))
        expose(m);
    read_index_pump(&p->reads, multipaxos_reads(p), fx);
    pump_fetch(m, fx);
    p->my.again |= p->reads.count > 0 && read_index_unsettled(&p->reads, p->log.delivered_upto);
    if (!mencius_revoking(m)) /* to clients, even a brief loss of the leader is an outage */
        election_emit_role(&p->election, &p->my, multipaxos_ready(p), p->promised, fx);
}

static uint16_t mencius_proposer(const void *engine)
{
    const struct mencius *m = engine;
    uint16_t leader = multipaxos_proposer(engine);
    return leader != NODE_NONE && mencius_has_turn(m) ? m->paxos.my.config.self : leader;
}

static void mencius_status(const void *engine, struct engine_status *ret_status)
{
    const struct mencius *m = engine;
    multipaxos_status(engine, ret_status);
    ret_status->next_slot = m->paxos.log.last + 1;
}

/* --- Check and fingerprint ------------------------------------------------------------------- */

static void mencius_check(const void *engine)
{
    const struct mencius *m = engine;
    const struct multipaxos *p = &m->paxos;
    multipaxos_check(engine);
    ensure(!p->my.started || ballot_compare(m->ballot, p->promised) == 0);
    if (!mencius_has_turn(m))
        return;
    ensure(multipaxos_may_vote(p));
    for (uint64_t slot = mencius_slot_of(m, p->my.index, p->log.delivered_upto + 1);
         slot < m->index; slot += mencius_rotation(m)) {
        if (!mencius_in_turn(m, slot))
            continue;
        const struct window_cell *cell = window_find(&p->log, slot);
        ensure(cell != NULL);
        ensure(cell->chosen || ballot_compare(cell->vbal, m->ballot) == 0);
    }
}

static uint64_t mencius_fingerprint(const void *engine)
{
    const struct mencius *m = engine;
    const struct multipaxos *p = &m->paxos;
    uint64_t hash = hash_fold(multipaxos_fingerprint(engine), m->forgotten_upto);
    hash = FOLD(hash, m->index, m->durable_upto, m->transfer_upto, m->lost);
    hash = FOLD(hash, m->followed, m->claimed, m->slow_phase1, mencius_revoking(m));
    if (p->election.phase >= PHASE_CANDIDATE && p->barrier == 0)
        hash = hash_fold(hash, mencius_phase1_is_slow(m));
    for (uint32_t i = 0; i < p->my.config.configuration->count; i++)
        hash = hash_bytes(hash_fold(hash, m->barred_ticks[i]),
                          bytes_of(&m->members[i], sizeof m->members[i]));
    for (uint64_t slot = p->log.delivered_upto + 1; slot <= p->log.last; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        hash = hash_fold(hash, cell != NULL ? (uint64_t)cell->acks << 1 | cell->skipped : 0);
    }
    return hash;
}

const struct engine_ops engine_mencius = {
    .name = "mencius",
    .id = 4,
    .owner = mencius_owner,
    .size = mencius_size,
    .init = mencius_init,
    .release = multipaxos_release,
    .extends = &engine_multipaxos,
    .on = {[INPUT_RECORD] = mencius_on_record,
           [INPUT_START] = mencius_on_start,
           [INPUT_TIME] = mencius_on_time,
           [INPUT_MESSAGE] = mencius_on_message,
           [INPUT_PROPOSE] = mencius_on_propose,
           [INPUT_CHOSEN] = mencius_on_chosen,
           [INPUT_SNAPSHOT] = mencius_on_snapshot,
           [INPUT_PEER] = mencius_on_peer,
           [INPUT_TRANSFER] = mencius_on_transfer,
           [INPUT_FORGET] = mencius_on_forget,
           [INPUT_RECOVER] = mencius_on_recover},
    .settle = mencius_settle,
    .wake = multipaxos_wake,
    .proposer = mencius_proposer,
    .capacity = mencius_capacity,
    .status = mencius_status,
    .undelivered = multipaxos_undelivered,
    .check = mencius_check,
    .fingerprint = mencius_fingerprint,
    .messages = &messages,
    .records = &records,
};
