/* The Fast Paxos coordinator: the Multi-Paxos leader, which lets other members propose directly
 * while collisions are rare.
 *
 * It is in every fast quorum. So once it has voted for a value, the fast round can choose no other,
 * and that value is safe in the classic round that follows. Coordinated recovery (section 3.2 of
 * the paper) therefore waits for no votes. The coordinator accepts the value in the classic ballot
 * at once, with one record for both votes, and recovers by sending the ACCEPT that it held back.
 * Other slots stay fast.
 *
 * Invariant: its log is that of a Multi-Paxos leader, with proposals in arrival order. So a
 * collision neither loses nor reorders a member's proposals. */
#include "consensus/fastpaxos/fastpaxos.h"

/* A collision adds PENALTY, and a successful fast round subtracts 1. Rounds become classic at the
 * limit: after 4 collisions in a row, or a sustained rate above 1 in 9. */
#define PENALTY 8
#define PENALTY_LIMIT (4 * PENALTY)
/* Classic mode lasts one election timeout, doubled up to this many times while fast mode keeps
 * failing early. */
#define BACKOFF_MAX 5

/* --- Fast or classic ------------------------------------------------------------------------- */

/* Phase 1 found nothing after the barrier (the leader's first no-op), so any value is safe
 * there. */
void fastpaxos_on_ask(struct fastpaxos *f, const struct peer *peer, uint64_t id, struct effects *fx)
{
    struct multipaxos_message any = {.kind = MESSAGE_ANY,
                                     .flags = f->coordinator.fast ? FLAG_FAST : 0,
                                     .slot = f->classic.next_slot,
                                     .id = id};
    f->coordinator.ids[peer->index] = id;
    if (f->classic.barrier != 0)
        fastpaxos_send(f, fx, peer->node, any, NULL);
}

/* The members that can be expected to vote. */
static member_set present(const struct fastpaxos *f)
{
    member_set set = peers_connected(&f->classic.my);
    peers_each (peer, &f->classic.my)
        if (f->coordinator.ids[peer->index] == 0)
            set &= ~peer_bit(peer);
    return set;
}

static bool should_be_fast(const struct fastpaxos *f)
{
    const struct multipaxos *p = &f->classic;
    const struct fastpaxos_coordinator *c = &f->coordinator;
    if (c->fast ? c->penalty >= PENALTY_LIMIT : p->my.now < c->until)
        return false;
    if (p->reads.local.granted.holders != 0)
        return false; /* a proposer would not wait for follower lease holders */
    if (local_phase2(&p->my, p->my.self))
        return false; /* it decides alone: classic rounds take one round trip as well */
    return multipaxos_capacity(p) > 0 && fastpaxos_quorum(f, present(f) & ~p->my.sick);
}

void fastpaxos_pump_mode(struct fastpaxos *f, struct effects *fx)
{
    const struct local *my = &f->classic.my;
    struct fastpaxos_coordinator *c = &f->coordinator;
    if (should_be_fast(f) == c->fast)
        return;
    if (c->fast && my->now >= c->until)
        c->backoff = 0;
    c->until = my->now + (my->config.election_ns << c->backoff);
    if (c->fast && c->backoff < BACKOFF_MAX)
        c->backoff++;
    c->fast = !c->fast;
    c->penalty = 0;
    peers_each (peer, my)
        if (c->ids[peer->index] != 0)
            fastpaxos_on_ask(f, peer, c->ids[peer->index], fx);
}

/* --- Proposals -------------------------------------------------------------------------------- */

static void vote(struct fastpaxos *f, uint16_t proposer, uint64_t id, struct blob *entry,
                 struct effects *fx)
{
    struct multipaxos *p = &f->classic;
    uint64_t slot = p->next_slot++;
    multipaxos_accept(p, window_claim(&p->log, slot), p->ballot, entry, fx);
    struct tally *tally = fastpaxos_voted(f, slot, id);
    tally->open = true;
    tally->deadline = p->my.now + p->my.config.heartbeat_ns / 2 + 2 * peers_round_trip(&p->my);
    read_index_expose(&p->reads, slot);
    struct multipaxos_message answer = {.kind = MESSAGE_VOTE, .slot = slot, .id = id};
    fastpaxos_send(f, fx, proposer, answer, NULL);
}

void fastpaxos_coordinate(struct fastpaxos *f, const struct peer *peer,
                          const struct multipaxos_message *proposal, struct blob *entry,
                          struct effects *fx)
{
    struct multipaxos *p = &f->classic;
    uint64_t slot = proposal->slot;
    const struct window_cell *cell = window_find(&p->log, slot);
    if (!f->coordinator.fast)
        fastpaxos_on_ask(f, peer, proposal->id, fx); /* it may have missed the mode change */
    if (multipaxos_capacity(p) == 0)
        return; /* rounds are classic now; the proposer's host resends */
    if (cell != NULL && multipaxos_entries_equal(cell->entry, entry))
        return; /* a duplicate */
    /* Proposals for earlier slots have not arrived, and may never arrive: fill in no-ops. */
    while (p->next_slot < slot && window_fits(&p->log, slot) && local_may_add(&p->my, fx))
        multipaxos_propose(p, p->next_slot++, NULL, fx);
    if (f->coordinator.fast && slot == p->next_slot && cell == NULL) {
        vote(f, peer->node, proposal->id, entry, fx);
    } else { /* it has lost its slot, and gets the next one */
        multipaxos_propose(p, p->next_slot++, entry, fx);
        f->coordinator.penalty += f->coordinator.fast ? PENALTY : 0;
    }
}

/* --- Votes ------------------------------------------------------------------------------------ */

/* Ends the fast round of a slot. If it chose the value, members that voted for it only need CHOSEN.
 * All others get the ACCEPT of the classic round, and Multi-Paxos does the rest. */
static void close_round(struct fastpaxos *f, struct tally *tally, const struct window_cell *cell,
                        struct effects *fx)
{
    struct multipaxos *p = &f->classic;
    struct multipaxos_message chosen = {
        .kind = MESSAGE_CHOSEN, .slot = cell->slot, .id = tally->id};
    struct multipaxos_message accept = multipaxos_compose(p, MESSAGE_ACCEPT);
    accept.slot = cell->slot;
    tally->open = false;
    peers_each (peer, &p->my) {
        if (!cell->chosen || (tally->votes & peer_bit(peer)) == 0) {
            multipaxos_send(p, fx, peer->node, &accept, cell->entry);
            continue;
        }
        fastpaxos_send(f, fx, peer->node, chosen, NULL);
        if (p->acceptors[peer->index].acked_upto < cell->slot) /* a transfer waits for this */
            p->acceptors[peer->index].acked_upto = cell->slot;
    }
}

static void check_round(struct fastpaxos *f, struct tally *tally, struct effects *fx)
{
    struct fastpaxos_coordinator *c = &f->coordinator;
    struct window_cell *cell = window_find(&f->classic.log, tally->slot);
    ensure(cell != NULL);
    if (fastpaxos_chosen(f, tally, cell)) {
        cell->chosen = true;
        c->penalty -= c->penalty > 0 ? 1 : 0;
    } else if (f->classic.my.now >= tally->deadline) {
        c->penalty = PENALTY_LIMIT; /* a voter is slow: every round would wait as long */
    } else if (!fastpaxos_quorum(f, tally->votes | (present(f) & ~tally->against))) {
        c->penalty += PENALTY;
    } else if (!cell->chosen) {
        return;
    }
    close_round(f, tally, cell, fx);
}

void fastpaxos_pump_rounds(struct fastpaxos *f, struct effects *fx)
{
    struct multipaxos *p = &f->classic;
    for (uint64_t slot = p->log.delivered_upto + 1; slot <= p->reads.exposed_upto; slot++) {
        struct tally *tally = fastpaxos_tally(f, slot);
        if (tally->open && local_may_add(&p->my, fx))
            check_round(f, tally, fx);
    }
}
