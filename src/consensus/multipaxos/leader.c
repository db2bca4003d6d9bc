/* Phase 2 of Multi-Paxos: the leader proposes, counts votes and commits.
 *
 * Invariant: a slot is chosen when a phase 2 quorum has accepted it in exactly this leader's
 * ballot. The leader's own vote counts only once its record is durable. Slots are pipelined, chosen
 * in any order and delivered in slot order. */
#include "consensus/multipaxos/multipaxos.h"

/* Resends to a silent peer back off: after 1, 2, 4, ... heartbeats, up to this many. */
#define RESEND_PAUSE_MAX 16

/* The first slot that is not proposed yet in this ballot. */
static uint64_t leader_frontier(const struct multipaxos *p)
{
    return p->election.phase == PHASE_TAKING_OVER ? p->takeover_next : p->next_slot;
}

static void leader_count(struct multipaxos *p, struct window_cell *cell, member_set voters)
{
    if (cell->chosen || ballot_compare(cell->vbal, p->ballot) != 0)
        return;
    cell->acks |= voters;
    if (local_phase2(&p->my, cell->acks))
        cell->chosen = true;
}

static struct multipaxos_message leader_accept(const struct multipaxos *p, uint64_t slot)
{
    struct multipaxos_message accept = multipaxos_compose(p, MESSAGE_ACCEPT);
    accept.slot = slot;
    return accept;
}

void multipaxos_propose(struct multipaxos *p, uint64_t slot, struct blob *entry, struct effects *fx)
{
    ensure(slot > p->log.delivered_upto);
    ensure(slot <= p->log.delivered_upto + p->my.config.window_slots);
    struct multipaxos_message accept = leader_accept(p, slot);
    multipaxos_broadcast(p, fx, &accept, entry);
    p->announced_upto = p->log.delivered_upto;
    struct window_cell *cell = window_claim(&p->log, slot);
    cell->acks = 0;
    if (!cell->chosen) /* a chosen value is sent to the others, but not rewritten here */
        multipaxos_accept(p, cell, p->ballot, entry, fx);
    if (p->my.config.direct_acks) {
        read_index_expose(&p->reads, slot);
        multipaxos_direct_send(p, slot, fx);
    }
}

uint32_t multipaxos_capacity(const void *engine)
{
    const struct multipaxos *p = engine;
    bool leaving = election_leaving(&p->election, &p->my, &p->reads.lease);
    if (p->election.phase != PHASE_LEADING || p->barrier == 0 || leaving)
        return 0;
    return window_left(&p->log, p->next_slot);
}

void multipaxos_on_propose(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    if (multipaxos_capacity(p) == 0) {
        effects_reject(fx, input->token, p->election.leader);
        return;
    }
    multipaxos_propose(p, p->next_slot++, input->entry, fx);
    window_note_spared(&p->log, p->next_slot - 1, input);
}

void multipaxos_on_accepted(struct multipaxos *p, struct peer *peer,
                            const struct multipaxos_message *message)
{
    if (p->my.config.direct_acks)
        multipaxos_direct_note(&p->acceptors[peer->index].votes, message);
    bool other = ballot_compare(message->ballot, p->ballot) != 0;
    if (!multipaxos_leads(p) || other)
        return; /* a reply to another leader, or to an earlier ballot */
    if (message->slot >= leader_frontier(p)) {
        p->my.counters.dropped++;
        return;
    }
    peer->hears_us = true;
    struct multipaxos_acceptor *acceptor = &p->acceptors[peer->index];
    acceptor->acked_upto = max_u64(acceptor->acked_upto, message->slot);
    struct window_cell *cell = window_find(&p->log, message->slot);
    if (cell == NULL || message->slot <= p->log.delivered_upto)
        return;
    member_set bit = peer_bit(peer);
    cell->acks |= bit;
    leader_count(p, cell, bit);
}

/* Counts the leader's own votes as they become durable, in the order written. */
void multipaxos_pump_votes(struct multipaxos *p)
{
    if (!multipaxos_leads(p))
        return;
    p->self_acked = max_u64(p->self_acked, p->log.delivered_upto);
    while (p->self_acked + 1 < leader_frontier(p)) {
        struct window_cell *cell = window_find(&p->log, p->self_acked + 1);
        ensure(cell != NULL);
        if (!cell->chosen && cell->lsn.value > p->my.durable.value)
            return;
        leader_count(p, cell, p->my.self);
        p->self_acked++;
    }
}

/* The first slot that the peer has not accepted; 0 if there is none. */
static uint64_t leader_first_unacked(const struct multipaxos *p, uint32_t index)
{
    for (uint64_t slot = p->log.delivered_upto + 1; slot < leader_frontier(p); slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        if (cell != NULL && (cell->acks >> index & 1) == 0)
            return slot;
    }
    return 0;
}

/* Resends from the first undelivered slot, up to the end of the peer's window. */
void multipaxos_resend(struct multipaxos *p, const struct peer *peer)
{
    struct multipaxos_acceptor *acceptor = &p->acceptors[peer->index];
    uint64_t end = leader_frontier(p) - 1;
    end = min_u64(end, peer->delivered_upto + p->my.config.window_slots);
    acceptor->resend_next = p->log.delivered_upto + 1;
    acceptor->resend_end = end;
    acceptor->busy_wait.since_ns = 0;
}

static void leader_pump_resend(struct multipaxos *p, struct peer *peer, struct effects *fx)
{
    struct multipaxos_acceptor *acceptor = &p->acceptors[peer->index];
    if (acceptor->resend_next != 0 && acceptor->resend_next <= p->log.delivered_upto)
        acceptor->resend_next = p->log.delivered_upto + 1;
    while (acceptor->resend_next != 0 && acceptor->resend_next <= acceptor->resend_end) {
        if (!local_may_add(&p->my, fx))
            return;
        const struct window_cell *cell = window_find(&p->log, acceptor->resend_next);
        ensure(cell != NULL);
        if ((cell->acks & peer_bit(peer)) == 0) {
            struct multipaxos_message accept = leader_accept(p, cell->slot);
            multipaxos_send(p, fx, peer->node, &accept, cell->entry);
            if (blob_bytes(cell->entry).size >= LARGE_ENTRY_BYTES)
                peer_on_backlog(&p->my, peer);
        }
        acceptor->resend_next++;
    }
    acceptor->resend_next = 0;
}

uint64_t multipaxos_resend_wait(const struct multipaxos *p, const struct peer *peer, uint64_t slot)
{
    const struct window_cell *cell = window_find(&p->log, slot);
    bool large = cell != NULL && blob_bytes(cell->entry).size >= LARGE_ENTRY_BYTES;
    return 2 * peer->round_trip_ns + (large ? 3 * p->my.config.heartbeat_ns : 0);
}

bool multipaxos_may_resend(const struct multipaxos *p, const struct peer *peer, uint64_t slot,
                           struct resend_wait *wait)
{
    struct resend entries = {.busy = peer_backlogged(&p->my, peer),
                             .position = slot,
                             .bytes = window_bytes_from(&p->log, slot, peer_bit(peer))};
    return resend_allowed(wait, entries, p->my.now, p->my.config.heartbeat_ns);
}

/* Resends, with backoff, proposals that went unanswered for at least a heartbeat interval. */
void multipaxos_resend_if_stalled(struct multipaxos *p, struct peer *peer)
{
    struct multipaxos_acceptor *acceptor = &p->acceptors[peer->index];
    uint64_t heartbeat_ns = p->my.config.heartbeat_ns;
    uint64_t unacked = leader_first_unacked(p, peer->index);
    if (unacked == 0 || unacked != acceptor->unacked_slot) {
        acceptor->unacked_slot = unacked;
        acceptor->resend_pause = heartbeat_ns;
        acceptor->resend_at = p->my.now + multipaxos_resend_wait(p, peer, unacked);
        return;
    }
    if (p->my.now < acceptor->resend_at || !peer_up(&p->my, peer) ||
        !multipaxos_may_resend(p, peer, unacked, &acceptor->busy_wait))
        return;
    multipaxos_resend(p, peer);
    acceptor->resend_at = p->my.now + acceptor->resend_pause;
    if (acceptor->resend_pause < RESEND_PAUSE_MAX * heartbeat_ns)
        acceptor->resend_pause *= 2;
}

void multipaxos_peer_lost(struct multipaxos *p, uint32_t index)
{
    member_set bit = (member_set)1 << index;
    p->promises &= ~bit;
    p->willing &= ~bit;
    p->acceptors[index].promised = (struct ballot){0};
    p->acceptors[index].acked_upto = 0;
    p->acceptors[index].pages_upto = 0;
    p->acceptors[index].votes = (struct multipaxos_votes){0};
    for (uint64_t slot = p->log.delivered_upto + 1; slot <= p->log.last; slot++) {
        struct window_cell *cell = window_find(&p->log, slot);
        if (cell != NULL)
            cell->acks &= ~bit;
    }
}

static uint64_t leader_progress_of(const struct multipaxos *p, const struct peer *peer)
{
    uint64_t acked_upto = p->acceptors[peer->index].acked_upto;
    return acked_upto > peer->delivered_upto ? acked_upto : peer->delivered_upto;
}

void multipaxos_on_transfer(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    uint64_t progress[MEMBERS_MAX];
    (void)fx;
    for (uint32_t i = 0; i < p->my.config.configuration->count; i++)
        progress[i] = leader_progress_of(p, &p->my.peers[i]);
    if (multipaxos_leads(p))
        election_transfer(&p->election, &p->my, &p->reads.lease, input->node, progress);
}

/* Tells the successor to take over once nothing is in flight and it has caught up, so that there is
 * no gap. */
static void leader_pump_transfer(struct multipaxos *p, struct effects *fx)
{
    const struct peer *successor = election_successor(&p->election, &p->my);
    if (successor == NULL || !multipaxos_ready(p))
        return;
    bool settled = p->log.delivered_upto + 1 == p->next_slot &&
                   leader_progress_of(p, successor) >= p->log.delivered_upto;
    if (!settled)
        return;
    election_transfer_sent(&p->election, &p->my);
    struct multipaxos_message message = multipaxos_compose(p, MESSAGE_TRANSFER_NOW);
    multipaxos_send(p, fx, successor->node, &message, NULL);
}

/* A new leader's first own proposal is a no-op, the barrier. Once it is delivered, everything
 * chosen in lower ballots is delivered too, and no value from them can surface later. */
static void leader_propose_barrier(struct multipaxos *p, struct effects *fx)
{
    if (p->election.phase != PHASE_LEADING || p->barrier != 0)
        return;
    if (p->next_slot > p->log.delivered_upto + p->my.config.window_slots)
        return;
    p->barrier = p->next_slot++;
    multipaxos_propose(p, p->barrier, NULL, fx);
}

void multipaxos_pump_leader(struct multipaxos *p, struct effects *fx)
{
    if (!multipaxos_leads(p))
        return;
    leader_propose_barrier(p, fx);
    peers_each (peer, &p->my)
        leader_pump_resend(p, peer, fx);
    local_told(&p->my, p->log.delivered_upto);
    if (p->announced_upto < p->log.delivered_upto) {
        struct multipaxos_message commit = multipaxos_compose(p, MESSAGE_COMMIT);
        multipaxos_broadcast(p, fx, &commit, NULL);
        p->announced_upto = p->log.delivered_upto;
    }
    leader_pump_transfer(p, fx);
}
