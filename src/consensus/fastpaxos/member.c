/* Fast rounds at every member except the coordinator: proposing, voting and learning.
 *
 * The proposer picks the slot. If each acceptor used its own next free slot, one lost proposal
 * would put it permanently out of step with the others.
 *
 * Invariant: a member votes at most once per slot and fast ballot, and only in slots for which the
 * coordinator sent "any" to this incarnation (this run of the process). In lower slots, phase 1 may
 * have found a value, or an earlier incarnation may have cast a vote that was counted and then lost
 * with its disk. */
#include "consensus/fastpaxos/fastpaxos.h"

/* --- Acceptor -------------------------------------------------------------------------------- */

/* Has this member voted there in one of the present two ballots, or does it know the outcome? */
static bool taken(const struct fastpaxos *f, uint64_t slot)
{
    const struct window_cell *cell = window_find(&f->classic.log, slot);
    return cell != NULL &&
           (cell->chosen || ballot_compare(cell->vbal, fastpaxos_fast_ballot(f)) >= 0);
}

static void vote(struct fastpaxos *f, uint64_t slot, uint64_t id, struct blob *entry,
                 struct effects *fx)
{
    struct multipaxos *p = &f->classic;
    struct multipaxos_record record = {
        .ballot = fastpaxos_fast_ballot(f), .delivered_upto = p->log.delivered_upto, .id = id};
    struct bytes header = effects_header(fx, &fastpaxos_records, &record);
    struct window_cell *cell = window_claim(&p->log, slot);
    cell->lsn = effects_persist(fx, RECORD_ENTRY, slot, header, entry);
    cell->vbal = record.ballot;
    window_store(&p->log, cell, entry);
    p->recorded = p->promised;
    fastpaxos_voted(f, slot, id);
}

void fastpaxos_on_any(struct fastpaxos *f, const struct multipaxos_message *any)
{
    if (any->id != f->id)
        return;
    if (f->member.any_from == 0)
        f->member.any_from = any->slot;
    f->member.proposes = (any->flags & FLAG_FAST) != 0;
}

/* A refusal is sent to the coordinator too, so that it need not wait. */
void fastpaxos_on_proposal(struct fastpaxos *f, uint16_t from,
                           const struct multipaxos_message *proposal, struct blob *entry,
                           struct effects *fx)
{
    uint64_t slot = proposal->slot;
    struct multipaxos_message answer = {.kind = MESSAGE_VOTE, .slot = slot};
    bool any = f->member.any_from != 0 && slot >= f->member.any_from;
    if (any && window_fits(&f->classic.log, slot)) {
        if (!taken(f, slot))
            vote(f, slot, proposal->id, entry, fx);
        answer.id = fastpaxos_tally(f, slot)->id;
    }
    if (answer.id == proposal->id)
        fastpaxos_send(f, fx, from, answer, NULL);
    fastpaxos_send(f, fx, f->ballot.node, answer, NULL);
}

/* --- Proposer -------------------------------------------------------------------------------- */

/* The first slot after all that this member knows to be in use. Votes in older ballots do not
 * count. */
static uint64_t free_slot(const struct fastpaxos *f)
{
    uint64_t last = f->classic.log.last;
    while (last > f->classic.log.delivered_upto && !taken(f, last))
        last--;
    return last < f->member.any_from ? f->member.any_from : last + 1;
}

uint32_t fastpaxos_space(const struct fastpaxos *f)
{
    return f->member.any_from == 0 ? 0 : window_left(&f->classic.log, free_slot(f));
}

void fastpaxos_propose(struct fastpaxos *f, struct blob *entry, struct effects *fx)
{
    struct local *my = &f->classic.my;
    struct multipaxos_message message = {
        .kind = MESSAGE_PROPOSE, .slot = free_slot(f), .id = f->id};
    ensure(f->member.proposes);
    peers_each (peer, my)
        if ((my->voters & peer_bit(peer)) != 0)
            fastpaxos_send(f, fx, peer->node, message, entry);
    vote(f, message.slot, f->id, entry, fx);
    message.kind = MESSAGE_VOTE;
    fastpaxos_send(f, fx, f->ballot.node, message, NULL);
}

/* A member that lags, or reaches no fast quorum, would only cause collisions. */
static bool could_propose(const struct fastpaxos *f)
{
    const struct multipaxos *p = &f->classic;
    member_set heard = p->my.self;
    peers_each (peer, &p->my)
        heard |= peer_up(&p->my, peer) ? peer_bit(peer) : 0;
    return p->log.delivered_upto >= p->known_upto && fastpaxos_space(f) > 0 &&
           fastpaxos_quorum(f, heard);
}

/* A member stops proposing on its own, but starts only when the coordinator allows it. It asks once
 * per heartbeat. */
void fastpaxos_pump_member(struct fastpaxos *f, struct effects *fx)
{
    const struct multipaxos *p = &f->classic;
    struct fastpaxos_member *m = &f->member;
    bool takes_part = p->election.leader != NODE_NONE && multipaxos_may_vote(p) && !p->my.observes;
    m->proposes = m->proposes && takes_part && could_propose(f);
    if (!takes_part || m->proposes || m->asked || (m->any_from != 0 && !could_propose(f)))
        return;
    struct multipaxos_message ask = {.kind = MESSAGE_ASK, .id = f->id};
    fastpaxos_send(f, fx, p->election.leader, ask, NULL);
    m->asked = true;
}

/* --- Learner --------------------------------------------------------------------------------- */

/* The cell of a slot, if it still holds this member's fast vote for that value; else NULL. */
static struct window_cell *own_vote(struct fastpaxos *f, uint64_t slot, uint64_t id)
{
    struct window_cell *cell = window_find(&f->classic.log, slot);
    if (cell == NULL || !window_fits(&f->classic.log, slot) ||
        ballot_compare(cell->vbal, fastpaxos_fast_ballot(f)) != 0)
        return NULL;
    return fastpaxos_tally(f, slot)->id == id ? cell : NULL;
}

/* A proposer counts the votes for its values itself: that is the round trip that it saves. */
void fastpaxos_pump_learner(struct fastpaxos *f)
{
    const struct window *log = &f->classic.log;
    for (uint64_t slot = log->delivered_upto + 1; slot <= log->last; slot++) {
        struct window_cell *cell = own_vote(f, slot, f->id);
        if (cell != NULL && fastpaxos_chosen(f, fastpaxos_tally(f, slot), cell))
            cell->chosen = true;
    }
}

/* COMMIT cannot report this outcome: it identifies a value by its ballot, and a fast ballot can
 * have several values. */
void fastpaxos_on_chosen(struct fastpaxos *f, const struct multipaxos_message *chosen)
{
    struct window_cell *cell = own_vote(f, chosen->slot, chosen->id);
    if (cell != NULL)
        cell->chosen = true;
}
