/* The Multi-Paxos learner: delivers chosen slots in order, without gaps.
 *
 * Replay relies on one rule: when a slot is delivered, the last ENTRY record written for it holds
 * the chosen value. Each record stores how far its writer had delivered. So replay delivers the
 * same slots with the same values, and needs no larger window than the writer did.
 *
 * The rule does not hold below a snapshot received from another member, where the log may contain
 * values that were accepted but never chosen. So the hard state records the last such jump. If that
 * snapshot is lost and an older one is loaded, the member neither delivers nor votes across the
 * hole. It fetches those slots like any other missing ones, and then votes again.
 *
 * A member marks a stored value as chosen only if it accepted it in exactly the ballot whose leader
 * announces the commit. It fetches anything else. Marking whatever is stored is the classic cause
 * of divergence. */
#include "consensus/multipaxos/multipaxos.h"

static void learner_nonvoting(struct multipaxos *p)
{
    p->my.nonvoting = true;
    p->my.counters.dropped++;
}

static void learner_replay_value(struct multipaxos *p, const struct input *input,
                                 const struct multipaxos_record *record)
{
    if (input->slot <= p->log.delivered_upto)
        return; /* in the snapshot, or delivered: it cannot have changed since */
    if (input->slot > HEADER_NUMBER_MAX || !window_reach(&p->log, input->slot)) {
        learner_nonvoting(p);
        return;
    }
    struct window_cell *cell = window_find(&p->log, input->slot);
    if (input->type == RECORD_ACCEPT && cell == NULL) {
        learner_nonvoting(p); /* the value that this record accepts again is lost */
        return;
    }
    cell = window_claim(&p->log, input->slot);
    if (input->type == RECORD_ENTRY)
        window_store(&p->log, cell, input->entry);
    cell->vbal = record->ballot;
    cell->lsn = input->lsn;
    cell->chosen = (record->flags & FLAG_CHOSEN) != 0;
}

void multipaxos_on_record(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    struct multipaxos_record record;
    if (p->my.started || !header_decode(p->variant->records, input->header, &record)) {
        learner_nonvoting(p);
        return;
    }
    p->my.durable = input->lsn;
    if (ballot_compare(record.ballot, p->promised) > 0) {
        p->promised = p->recorded = record.ballot;
        p->election.ballot_lsn = input->lsn;
    }
    if (input->type == RECORD_HARD && input->slot > p->log.delivered_upto &&
        input->slot > p->hole_upto)
        p->hole_upto = input->slot; /* that snapshot is lost, and an older one was loaded */
    if (record.delivered_upto > p->replay_upto)
        p->replay_upto = record.delivered_upto;
    multipaxos_pump_deliveries(p, fx);
    if (input->type == RECORD_ENTRY || input->type == RECORD_ACCEPT)
        learner_replay_value(p, input, &record);
}

void multipaxos_on_end(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    if (input->slot > p->replay_upto)
        p->replay_upto = input->slot;
    multipaxos_pump_deliveries(p, fx);
}

static bool learner_may_deliver(const struct multipaxos *p, struct window_cell *cell)
{
    if (cell == NULL || !cell->accepted)
        return false;
    if (cell->slot <= p->replay_upto && cell->slot > p->hole_upto)
        cell->chosen = true;
    if (!cell->chosen && p->my.config.direct_acks && p->election.phase == PHASE_FOLLOWING)
        cell->chosen = multipaxos_direct_chosen(p, cell);
    return cell->chosen && cell->slot <= read_index_limit(&p->reads, &p->my);
}

void multipaxos_pump_deliveries(struct multipaxos *p, struct effects *fx)
{
    for (;;) {
        struct window_cell *cell = window_find(&p->log, p->log.delivered_upto + 1);
        if (!learner_may_deliver(p, cell))
            return;
        if (!local_may_add(&p->my, fx))
            return;
        effects_deliver(fx, cell->slot, (struct bytes){0}, cell->entry);
        window_deliver(&p->log);
    }
}

void multipaxos_learn_upto(struct multipaxos *p, struct ballot ballot, uint64_t upto)
{
    int order = ballot_compare(ballot, p->known_ballot);
    if (p->variant->shares_ballot)
        return;
    local_told(&p->my, upto);
    if (order < 0 || (order == 0 && upto <= p->known_upto))
        return;
    uint64_t from = order == 0 ? p->known_upto : 0;
    from = max_u64(from, p->log.delivered_upto);
    p->known_ballot = ballot;
    p->known_upto = upto;
    for (uint64_t slot = from + 1; slot <= upto && slot <= p->log.last; slot++) {
        struct window_cell *cell = window_find(&p->log, slot);
        if (cell != NULL && cell->accepted && ballot_compare(cell->vbal, ballot) == 0)
            cell->chosen = true;
    }
}

bool multipaxos_learn(struct multipaxos *p, uint64_t slot, struct blob *entry, struct effects *fx)
{
    if (slot <= p->log.delivered_upto)
        return true;
    if (!window_fits(&p->log, slot))
        return false;
    if (multipaxos_leads(p) && slot >= p->next_slot && !p->variant->shares_ballot)
        multipaxos_give_way(p); /* another leader proposed this */
    struct window_cell *cell = window_claim(&p->log, slot);
    bool same = cell->accepted && multipaxos_entries_equal(cell->entry, entry);
    bool proposed = multipaxos_leads(p) && ballot_compare(cell->vbal, p->ballot) == 0;
    if (proposed && !same)
        multipaxos_give_way(p); /* a higher ballot chose another value: this one is deposed */
    if (cell->chosen) {
        if (!same)
            effects_conflict(fx, slot);
        return true;
    }
    if (!same) {
        struct multipaxos_record record = {.flags = FLAG_CHOSEN,
                                           .delivered_upto = p->log.delivered_upto};
        struct bytes header = effects_header(fx, p->variant->records, &record);
        cell->lsn = effects_persist(fx, RECORD_ENTRY, slot, header, entry);
        cell->vbal = (struct ballot){0};
        window_store(&p->log, cell, entry);
    }
    cell->chosen = true;
    return true;
}

void multipaxos_on_chosen(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    if (input->slot == 0 || !multipaxos_learn(p, input->slot, input->entry, fx))
        p->my.counters.dropped++;
    p->missing.arriving = true;
}

/* True if this leader has a proposal up to `upto` that it does not know to be chosen. */
static bool learner_in_doubt(const struct multipaxos *p, uint64_t upto)
{
    for (uint64_t slot = p->log.delivered_upto + 1; slot <= upto && slot <= p->log.last; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        if (cell != NULL && !cell->chosen && ballot_compare(cell->vbal, p->ballot) == 0)
            return true;
    }
    return false;
}

void multipaxos_on_snapshot(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    uint64_t slot = input->slot;
    if (slot > p->log.delivered_upto) {
        /* A slot that this leader never proposed was chosen under a newer leader. Also, a snapshot
         * does not show whether this leader's own proposals won, which its next COMMIT would
         * claim. */
        if (multipaxos_leads(p) && (slot >= p->next_slot || learner_in_doubt(p, slot)))
            multipaxos_give_way(p);
        window_jump(&p->log, slot);
        p->jumped_upto = slot;
        if (multipaxos_leads(p) && p->takeover_next <= slot)
            p->takeover_next = slot + 1;
    }
    if (p->my.started)
        multipaxos_persist_hard(p, fx);
    else
        p->restate = true; /* what was promised is not replayed yet */
}

void multipaxos_fetch(struct multipaxos *p, struct effects *fx)
{
    missing_ask(&p->missing, &p->my, p->log.delivered_upto, fx);
}

/* Fetches if the leader reports the next slot as chosen but this member did not accept it from that
 * leader. Connections preserve order, so that ACCEPT will not arrive any more. */
void multipaxos_pump_fetch(struct multipaxos *p, struct effects *fx)
{
    bool more = missing_more(&p->missing, &p->my, p->log.delivered_upto);
    bool lost = p->known_upto > p->log.delivered_upto && !p->my.again && !multipaxos_leads(p);
    if (more || (lost && !missing_asked(&p->missing, &p->my)))
        multipaxos_fetch(p, fx);
}
