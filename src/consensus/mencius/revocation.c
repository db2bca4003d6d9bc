/* Revocation (rule 3 of Mencius): when the log waits for a failed owner, the leader takes a higher
 * ballot. Phase 1 finds any value that the owner may have had chosen, and stops acceptors from
 * accepting more from it. The leader then proposes no-ops in that owner's slots. Only the leader
 * revokes, so revokers never compete.
 *
 * One promise covers all slots, as in Multi-Paxos. So a new ballot ends every owner's turn (its
 * right to use its slots), and healthy owners claim theirs again at once. A member without a turn
 * forwards its writes to the leader.
 *
 * Invariant: a turn begins after every slot that the leader has found or proposed in its ballot,
 * and lasts as long as the ballot. */
#include "consensus/mencius/mencius.h"

/* An owner that blocked the log until it was revoked gets no turn for this many election
 * timeouts. */
#define BARRED_TIMEOUTS 30

/* An election timeout, in heartbeats. */
static uint32_t patience(const struct local *my)
{
    return (uint32_t)(my->config.election_ns / my->config.heartbeat_ns);
}

bool mencius_phase1_is_slow(const struct mencius *m)
{
    return local_passed(&m->paxos.my, m->entered_ns, 2 * m->paxos.my.config.election_ns);
}

/* Phase 1 is over: no-ops complete the rotation, and the last of them is the barrier. */
void mencius_pump_barrier(struct mencius *m)
{
    struct multipaxos *p = &m->paxos;
    if (p->election.phase != PHASE_LEADING || p->barrier != 0)
        return;
    uint64_t last = p->takeover_next > m->forgotten_upto ? p->takeover_next : m->forgotten_upto;
    p->barrier = mencius_slot_of(m, p->my.index, last + 1) - 1;
    mencius_take_turn(m, p->barrier + 1);
    m->index = p->takeover_next;
    m->slow_phase1 |= mencius_phase1_is_slow(m);
}

/* Another member leads in this round while this member's ballot still waits for the disk. The
 * PREPARE cannot be withdrawn, and will depose that leader. */
void mencius_note_rival(struct mencius *m, const struct multipaxos_message *message)
{
    const struct multipaxos *p = &m->paxos;
    bool leads = message->kind == MESSAGE_ACCEPT || (message->flags & FLAG_LEADING) != 0;
    if (leads && message->ballot.round == p->ballot.round &&
        election_undeclared(&p->election, &p->my))
        m->slow_phase1 = true;
}

/* --- Getting a turn -------------------------------------------------------------------------- */

static bool may_own(const struct mencius *m)
{
    const struct multipaxos *p = &m->paxos;
    return multipaxos_may_vote(p) && !p->my.observes && p->log.delivered_upto >= m->forgotten_upto;
}

/* Claims a turn once per heartbeat, provided that the promise is durable. An owner that cannot
 * reach a voter keeps reporting that, because the leader knows whether that voter is up. */
void mencius_pump_claim(struct mencius *m, struct effects *fx)
{
    const struct multipaxos *p = &m->paxos;
    if (m->claimed || p->election.leader == NODE_NONE || !may_own(m) ||
        p->election.ballot_lsn.value > p->my.durable.value)
        return;
    m->claimed = true;
    struct multipaxos_message claim = mencius_compose(m, MENCIUS_CLAIM, 0);
    claim.id = peers_connected(&p->my);
    if (!mencius_has_turn(m) || (p->my.voters & ~claim.id) != 0)
        mencius_send(m, fx, p->election.leader, &claim, NULL);
}

/* All members wait for an owner, so it gets a turn only if it keeps up and reaches every live
 * voter. */
void mencius_on_claim(struct mencius *m, struct peer *peer,
                      const struct multipaxos_message *message, struct effects *fx)
{
    const struct multipaxos *p = &m->paxos;
    struct mencius_member *member = &m->members[peer->index];
    if (p->barrier == 0 || ballot_compare(message->ballot, m->ballot) != 0)
        return;
    peer->hears_us = true;
    member_set there = peers_connected(&p->my) & p->my.voters;
    bool reaches = (there & ~message->id & ~p->my.self) == 0;
    bool keeps_up = peer->delivered_upto + p->my.config.window_slots / 2 >= p->log.delivered_upto;
    if (reaches)
        member->unfit_ticks = 0;
    else if (member->unfit_ticks <= patience(&p->my))
        member->unfit_ticks += 2; /* each tick takes one off */
    bool barred = m->barred_ticks[peer->index] > 0 || (p->my.sick & peer_bit(peer)) != 0;
    if (member->turn_from == 0 && reaches && keeps_up && !barred)
        member->turn_from = m->index > p->barrier ? m->index : p->barrier + 1;
    if (member->turn_from == 0)
        return;
    struct multipaxos_message turn = mencius_compose(m, MENCIUS_TURN, member->turn_from);
    mencius_send(m, fx, peer->node, &turn, NULL);
}

void mencius_on_turn(struct mencius *m, uint16_t from, const struct multipaxos_message *message,
                     struct effects *fx)
{
    struct multipaxos *p = &m->paxos;
    if (!multipaxos_follow(p, from, message->ballot, fx))
        return;
    mencius_enter_ballot(m);
    if (mencius_has_turn(m) || !may_own(m))
        return;
    uint64_t next = p->log.delivered_upto + 1;
    mencius_take_turn(m, message->slot > next ? message->slot : next);
}

/* --- Losing a turn ---------------------------------------------------------------------------- */

void mencius_on_peer(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    const struct peer *peer = local_peer(&m->paxos.my, input->from);
    multipaxos_on_peer(engine, input, fx);
    if (input->lost_state && m->members[peer->index].turn_from != 0)
        m->lost |= peer_bit(peer);
    if (input->up && mencius_has_turn(m))
        m->members[peer->index].resend_next = peer->delivered_upto + 1;
}

void mencius_revocation_tick(struct mencius *m)
{
    m->claimed = false;
    peers_each (peer, &m->paxos.my) {
        if (m->barred_ticks[peer->index] > 0)
            m->barred_ticks[peer->index]--;
        if (m->members[peer->index].unfit_ticks > 0)
            m->members[peer->index].unfit_ticks--;
    }
}

/* The next slot. If every quorum needs a slow disk, it is that of a disconnected owner, because
 * waiting for the slots before it would postpone its revocation by several syncs. */
static uint64_t awaited_slot(const struct mencius *m)
{
    const struct multipaxos *p = &m->paxos;
    uint64_t next = p->log.delivered_upto + 1;
    if (!peers_need_slow_disk(&p->my, p->my.everybody))
        return next;
    members_each (i, p->my.voters & ~peers_connected(&p->my)) {
        uint64_t slot = mencius_slot_of(m, i, next);
        const struct window_cell *cell = window_find(&p->log, slot);
        if (slot <= mencius_horizon(m) && mencius_in_turn(m, slot) &&
            (cell == NULL || !cell->chosen))
            return slot;
    }
    return next;
}

/* Revokes only when the log is waiting for the owner. In an idle cluster a failed owner is
 * harmless. */
static void revoke_if_held_up(struct mencius *m, struct effects *fx)
{
    struct multipaxos *p = &m->paxos;
    uint64_t slot = awaited_slot(m);
    uint32_t owner = mencius_owner(p->my.config.configuration, slot);
    if (slot > mencius_horizon(m) || owner == p->my.index || !mencius_in_turn(m, slot))
        return;
    const struct mencius_member *own = &m->members[p->my.index];
    member_set connected = peers_connected(&p->my);
    /* Phase 1 must not depend on a sick owner, or the revocation would only add to the wait. */
    bool sick = (p->my.sick >> owner & 1) != 0 && local_suffice(&p->my, connected & ~p->my.sick);
    bool gone = sick || ((connected & ~m->lost) >> owner & 1) == 0 ||
                m->members[owner].unfit_ticks >= patience(&p->my);
    bool overdue = own->stuck_upto + 1 == slot && own->stuck_ticks > patience(&p->my) &&
                   !peers_need_slow_disk(&p->my, p->my.everybody);
    /* A slow leader leaves the new ballot to the others, if they are a quorum. */
    bool slow = (m->slow_phase1 || (!gone && (p->my.sick & p->my.self) != 0)) &&
                local_suffice(&p->my, connected & ~p->my.self);
    if (!gone && !overdue)
        return;
    if (!slow && local_suffice(&p->my, connected)) {
        /* If the owner has delivered the slot, it is this member that lags. */
        bool waited = own->stuck_upto + 1 == slot && own->stuck_ticks > patience(&p->my) / 2;
        if (sick || (waited && p->my.peers[owner].delivered_upto < slot))
            m->barred_ticks[owner] = BARRED_TIMEOUTS * patience(&p->my);
        multipaxos_step_down(p);
        multipaxos_prepare(p, fx);
        mencius_enter_ballot(m);
    } else if (overdue || slow) {
        multipaxos_give_way(p); /* to a member with a faster disk, or better links */
    }
}

bool mencius_revoking(const struct mencius *m)
{
    const struct multipaxos *p = &m->paxos;
    const struct election *e = &p->election;
    /* A new leadership would cost the host another slow commit before it renews leases. */
    bool slow =
        e->host_role == ROLE_LEADER && p->my.slow_disks != 0 && p->my.now < e->slow_voter_until;
    if (e->host_leader != m->ballot.node || ballot_compare(e->host_ballot, m->ballot) >= 0 ||
        (!slow && local_passed(&p->my, m->entered_ns, p->my.config.election_ns)))
        return false;
    if (e->host_role == ROLE_LEADER)
        return e->phase >= PHASE_CANDIDATE && !multipaxos_ready(p);
    return e->leader == NODE_NONE;
}

/* --- Leadership transfer ---------------------------------------------------------------------- */

void mencius_on_transfer(void *engine, const struct input *input, struct effects *fx)
{
    struct mencius *m = engine;
    m->transfer_upto = m->paxos.log.delivered_upto;
    multipaxos_on_transfer(engine, input, fx);
}

/* The other owners keep suggesting, so the successor is never fully caught up. Its phase 1 finds
 * the slots in flight. */
static void hand_over(struct mencius *m, struct effects *fx)
{
    struct multipaxos *p = &m->paxos;
    const struct peer *successor = election_successor(&p->election, &p->my);
    if (successor == NULL || successor->delivered_upto + mencius_rotation(m) < m->transfer_upto)
        return;
    election_transfer_sent(&p->election, &p->my);
    struct multipaxos_message order = mencius_compose(m, MESSAGE_TRANSFER_NOW, 0);
    mencius_send(m, fx, successor->node, &order, NULL);
}

void mencius_pump_leader(struct mencius *m, struct effects *fx)
{
    if (!multipaxos_ready(&m->paxos) || m->paxos.my.again)
        return;
    const struct peer *successor = local_peer(&m->paxos.my, m->paxos.election.transfer_to);
    if (successor != NULL && peer_up(&m->paxos.my, successor))
        hand_over(m, fx);
    else
        revoke_if_held_up(m, fx);
}
