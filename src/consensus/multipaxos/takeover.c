/* Phase 1 of Multi-Paxos, which a new leader runs once for all slots.
 *
 * A promise arrives as ordered pages, each covering a range of slots. It counts only when its last
 * page has arrived, so a truncated promise cannot pass for a short one.
 *
 * Invariant: when a slot is proposed in the new ballot, a phase 1 quorum has reported on it, and
 * the value is the one reported with the highest ballot. A slot that an acceptor dropped from
 * memory because it is chosen (at or below its "floor") is not empty, so the candidate fetches
 * it. */
#include "consensus/multipaxos/multipaxos.h"

static void takeover_send_prepare(struct multipaxos *p, const struct peer *peer, struct effects *fx)
{
    struct multipaxos_message message = multipaxos_compose(p, MESSAGE_PREPARE);
    message.slot = p->acceptors[peer->index].pages_upto + 1;
    effects_send(fx, peer->node, effects_header(fx, &multipaxos_messages, &message), NULL);
}

void multipaxos_prepare(struct multipaxos *p, struct effects *fx)
{
    if (p->round_max >= HEADER_NUMBER_MAX)
        return; /* a peer claims the highest possible round */
    p->round_max++;
    p->ballot = (struct ballot){p->round_max, p->my.config.self, BALLOT_CLASSIC};
    p->promises = 0;
    election_campaign(&p->election, &p->my);
    /* The record precedes the PREPARE in the effect list, so a ballot that was sent is never reused
     * after a restart. */
    multipaxos_promise(p, p->ballot, fx);
    peers_each (peer, &p->my) {
        p->acceptors[peer->index].floor = 0;
        p->acceptors[peer->index].pages_upto = p->log.delivered_upto;
        takeover_send_prepare(p, peer, fx);
    }
}

void multipaxos_prepare_again(struct multipaxos *p, struct effects *fx)
{
    if (!election_repeat(&p->election, &p->my))
        return;
    peers_each (peer, &p->my)
        if ((p->promises & peer_bit(peer)) == 0)
            takeover_send_prepare(p, peer, fx);
}

void multipaxos_report(struct multipaxos *p, struct window_cell *cell, member_set from,
                       struct ballot vbal, struct blob *entry)
{
    (void)from; /* in one ballot, all acceptors accept the same value */
    window_report(&p->log, cell, vbal, entry);
}

/* Stores one reported value. False if it is too far ahead; the page is then requested again. */
static bool takeover_take_report(struct multipaxos *p, member_set from,
                                 const struct multipaxos_message *page, struct blob *entry,
                                 struct effects *fx)
{
    if (page->flags & FLAG_CHOSEN)
        return multipaxos_learn(p, page->slot, entry, fx);
    if (page->slot <= p->log.delivered_upto)
        return true;
    if (!window_fits(&p->log, page->slot))
        return false;
    struct window_cell *cell = window_claim(&p->log, page->slot);
    p->variant->report(p, cell, from, page->vbal, entry);
    return true;
}

void multipaxos_on_promise(struct multipaxos *p, struct peer *peer,
                           const struct multipaxos_message *page, struct blob *entry,
                           struct effects *fx)
{
    if (p->election.phase != PHASE_CANDIDATE || ballot_compare(page->ballot, p->ballot) != 0)
        return;
    struct multipaxos_acceptor *acceptor = &p->acceptors[peer->index];
    member_set bit = peer_bit(peer);
    if ((p->promises & bit) != 0)
        return;
    /* The page is a duplicate, or follows a gap. The timer requests the rest: a host with a full
     * disk drops the same page each time, so an immediate retry would loop forever. */
    if (page->from != acceptor->pages_upto)
        return;
    peer->hears_us = true;
    p->election.deadline = p->my.now + p->my.config.election_ns;
    if (page->flags & FLAG_LAST) {
        p->promises |= bit;
        return;
    }
    bool chosen = (page->flags & (FLAG_CHOSEN | FLAG_FLOOR)) != 0;
    bool accepted = !ballot_is_zero(page->vbal) && ballot_compare(page->vbal, p->ballot) < 0;
    if (page->slot <= page->from || (!chosen && !accepted)) {
        p->my.counters.dropped++;
        return;
    }
    if (page->flags & FLAG_FLOOR) {
        acceptor->floor = page->slot;
        peer->delivered_upto = max_u64(peer->delivered_upto, page->slot);
        if (page->slot > p->log.delivered_upto)
            multipaxos_fetch(p, fx);
    } else if (!takeover_take_report(p, bit, page, entry, fx)) {
        return;
    }
    acceptor->pages_upto = page->slot;
}

static bool takeover_must_fetch(const struct multipaxos *p)
{
    for (uint32_t i = 0; i < p->my.config.configuration->count; i++)
        if ((p->promises >> i & 1) != 0 && p->acceptors[i].floor > p->log.delivered_upto)
            return true;
    return false;
}

bool multipaxos_awaits(const struct multipaxos *p, uint16_t node)
{
    const struct peer *peer = local_peer(&p->my, node);
    return peer != NULL && ((p->promises & peer_bit(peer)) == 0 || takeover_must_fetch(p));
}

static bool takeover_promised(const struct multipaxos *p)
{
    member_set promises = p->promises;
    if (p->election.ballot_lsn.value <= p->my.durable.value)
        promises |= p->my.self;
    return local_phase1(&p->my, promises) && !takeover_must_fetch(p);
}

static void takeover_begin(struct multipaxos *p)
{
    uint64_t last = p->log.delivered_upto;
    uint64_t end = p->log.delivered_upto + p->my.config.window_slots;
    for (uint64_t slot = p->log.delivered_upto + 1; slot <= p->log.last && slot <= end; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        if (cell != NULL && (cell->accepted || cell->reported))
            last = slot;
    }
    p->election.phase = PHASE_TAKING_OVER;
    election_lead(&p->election, &p->my);
    p->takeover_next = p->log.delivered_upto + 1;
    p->next_slot = last + 1;
    p->barrier = 0;
    p->self_acked = p->log.delivered_upto;
    p->announced_upto = p->log.delivered_upto;
    for (uint32_t i = 0; i < p->my.config.configuration->count; i++) {
        struct multipaxos_acceptor *acceptor = &p->acceptors[i];
        acceptor->acked_upto = acceptor->unacked_slot = 0;
        acceptor->resend_next = acceptor->resend_pause = acceptor->resend_at = 0;
        acceptor->busy_wait = (struct resend_wait){0};
    }
}

/* The value with the highest ballot among this member's own and the reports, or a no-op if there is
 * none. */
static struct blob *takeover_pick(const struct window_cell *cell)
{
    if (cell == NULL)
        return NULL;
    if (cell->chosen || !cell->reported)
        return cell->entry;
    int order = cell->accepted ? ballot_compare(cell->vbal, cell->reported_vbal) : -1;
    return order > 0 ? cell->entry : cell->reported_entry;
}

/* The first ACCEPT usually announces the leader. A large one can take longer than the election
 * timeout, and followers wait for arriving data only if they know that it is their leader's. */
static void takeover_announce(struct multipaxos *p, struct effects *fx)
{
    const struct blob *first = takeover_pick(window_find(&p->log, p->takeover_next));
    if (blob_bytes(first).size >= LARGE_ENTRY_BYTES)
        multipaxos_send_heartbeats(p, fx);
}

static void takeover_propose(struct multipaxos *p, struct effects *fx)
{
    while (p->takeover_next < p->next_slot) {
        if (p->takeover_next <= p->log.delivered_upto) {
            p->takeover_next = p->log.delivered_upto + 1;
            continue;
        }
        if (!local_may_add(&p->my, fx))
            return;
        struct window_cell *cell = window_find(&p->log, p->takeover_next);
        struct blob *entry = blob_keep(takeover_pick(cell));
        multipaxos_propose(p, p->takeover_next, entry, fx);
        blob_drop(entry);
        p->takeover_next++;
    }
    p->election.phase = PHASE_LEADING;
    window_clear_reports(&p->log);
}

void multipaxos_pump_takeover(struct multipaxos *p, struct effects *fx)
{
    if (p->election.phase == PHASE_CANDIDATE && takeover_promised(p)) {
        takeover_begin(p);
        takeover_announce(p, fx);
    }
    if (p->election.phase == PHASE_TAKING_OVER)
        takeover_propose(p, fx);
}
