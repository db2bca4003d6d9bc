/* Phases 2 and 3 of Zab (synchronisation and broadcast) at the leader. Each follower gets both as
 * one stream,
 *
 *     DIFF ... DIFF  NEWLEADER  PROPOSE  PROPOSE ...
 *
 * so no transaction can fall between the two phases, whenever the follower joins.
 *
 * Invariant (primary integrity): nothing is proposed until a quorum has accepted the initial
 * history in this epoch, and the leader has delivered all of it. */
#include "consensus/zab/zab.h"

/* l.2.1, and l.3.3 for a follower that joins later: a session begins where the two histories may
 * differ. */
static void synchronise(struct zab *z, struct zab_follower *f, struct zab_summary s)
{
    uint64_t upto = term_log_common(&z->history, s.last, s.last_epoch, s.delivered_upto);
    if (f->session != 0 && upto < f->began_at)
        return; /* the last session made no progress: wait for the next heartbeat */
    f->began_at = upto + 1;
    f->sent_upto = upto < z->log.last ? upto : z->log.last; /* it may have a later epoch's slots */
    f->session = ++f->sessions;
    f->told = false;
}

void zab_lead(struct zab *z, uint64_t upto, struct effects *fx)
{
    z->election.phase = PHASE_TAKING_OVER;
    election_lead(&z->election, &z->my);
    z->initial_lsn = zab_accept_history(z, upto, fx);
    z->initial_upto = z->log.last;
    z->announced_upto = z->log.delivered_upto;
    z->acked[z->my.index] = 0;
    peers_each (peer, &z->my) {
        struct zab_summary summary = z->followers[peer->index].summary;
        z->followers[peer->index] = (struct zab_follower){0};
        z->acked[peer->index] = 0;
        if (z->answered & peer_bit(peer))
            synchronise(z, &z->followers[peer->index], summary);
        else
            zab_ping(z, peer, fx);
    }
    z->answered = 0;
}

/* A leader's PING shows the follower what it has missed, so no retransmission timer is needed. */
void zab_ping(const struct zab *z, const struct peer *peer, struct effects *fx)
{
    const struct zab_follower *f = &z->followers[peer->index];
    struct zab_header header = {
        .kind = ZAB_PING, .stamp = z->my.now, .echo = peer_echo(&z->my, peer)};
    if (peer_hears(&z->my, peer) && term_log_may_vote(&z->history))
        header.flags |= ZAB_FLAG_HEARS_YOU;
    if (zab_leads(z) && f->session != 0) {
        header.session = f->session;
        header.slot = f->sent_upto;
        if ((z->answered & peer_bit(peer)) == 0 || z->acked[peer->index] < f->sent_upto)
            header.flags |= ZAB_FLAG_ANSWER;
    }
    zab_send(z, peer->node, header, fx);
}

void zab_on_follower(struct zab *z, const struct zab_message *m)
{
    uint32_t index = m->from->index;
    struct zab_follower *f = &z->followers[index];
    if (m->header.epoch != z->accepted_epoch)
        return;
    /* Every message in flight after a gap is refused. Only the first refusal names the current
     * session, so only it starts a new one. */
    if (m->header.kind == ZAB_ACKEPOCH && (f->session == 0 || f->session == m->header.session))
        synchronise(z, f, zab_summary_of(&m->header));
    if (m->header.kind == ZAB_ACK && m->header.slot <= z->log.last) {
        m->from->hears_us = true;
        z->answered |= peer_bit(m->from);
        z->acked[index] = max_u64(z->acked[index], m->header.slot);
    }
}

uint32_t zab_capacity(const void *engine)
{
    const struct zab *z = engine;
    bool open = zab_established(z) && !election_leaving(&z->election, &z->my, &z->reads.lease);
    return open ? window_left(&z->log, z->log.last + 1) : 0;
}

/* l.3.1 */
void zab_on_propose(void *engine, const struct input *input, struct effects *fx)
{
    struct zab *z = engine;
    if (zab_capacity(z) == 0 || !zab_write(z, z->log.last + 1, z->current_epoch, input->entry, fx))
        effects_reject(fx, input->token, z->election.leader);
    else
        window_note_spared(&z->log, z->log.last, input);
}

void zab_leader_tick(struct zab *z)
{
    member_set following = z->my.self;
    peers_each (peer, &z->my) {
        z->followers[peer->index].began_at = 0;
        if (!peer_up(&z->my, peer))
            z->followers[peer->index].session = 0;
        if (peer_hears(&z->my, peer) && peer->hears_us &&
            z->epochs[peer->index] == z->accepted_epoch)
            following |= peer_bit(peer);
    }
    if (!election_leader_tick(&z->election, &z->my, following))
        zab_step_down(z);
}

/* l.2.2 and l.3.2. An ACK vouches for the currentEpoch of its sender: so, unlike in Raft,
 * transactions of earlier epochs are committed by counting, too. */
static void commit(struct zab *z, struct effects *fx)
{
    if (z->initial_lsn.value <= z->my.durable.value) {
        z->answered |= z->my.self;
        z->acked[z->my.index] = term_log_durable(&z->history, z->acked[z->my.index]);
    }
    uint64_t slot = local_quorum_slot(&z->my, z->acked);
    uint64_t limit = read_index_limit(&z->reads, &z->my);
    slot = slot < limit ? slot : limit;
    z->history.commit = max_u64(z->history.commit, slot);
    term_log_deliver(&z->history, fx);
    local_told(&z->my, z->log.delivered_upto);
    if (!zab_established(z) && local_phase2(&z->my, z->answered) &&
        z->log.delivered_upto >= z->initial_upto)
        z->election.phase = PHASE_LEADING;
}

static void stream(struct zab *z, uint16_t to, struct zab_follower *f, struct effects *fx)
{
    if (f->session != 0 && f->sent_upto < z->log.base) {
        zab_send(z, to, (struct zab_header){.kind = ZAB_SNAP, .slot = z->log.base}, fx);
        f->session = 0;
    }
    while (f->session != 0 && (!f->told || f->sent_upto < z->log.last) &&
           local_may_add(&z->my, fx)) {
        struct zab_header header = {
            .kind = ZAB_NEWLEADER, .slot = f->sent_upto, .session = f->session};
        if (f->told || f->sent_upto < z->initial_upto) {
            header.kind = f->told ? ZAB_PROPOSE : ZAB_DIFF;
            header.slot = ++f->sent_upto;
        }
        f->told |= header.kind == ZAB_NEWLEADER;
        zab_send(z, to, header, fx);
    }
}

void zab_pump_leader(struct zab *z, struct effects *fx)
{
    commit(z, fx);
    peers_each (peer, &z->my) {
        uint32_t before = fx->count; /* every message carries the commit point */
        stream(z, peer->node, &z->followers[peer->index], fx);
        if (fx->count == before && z->announced_upto < z->log.delivered_upto)
            zab_send(z, peer->node, (struct zab_header){.kind = ZAB_COMMIT}, fx);
    }
    z->announced_upto = z->log.delivered_upto;
    const struct peer *next = election_successor(&z->election, &z->my);
    if (next != NULL && zab_established(z) && z->acked[next->index] == z->log.last) {
        election_transfer_sent(&z->election, &z->my);
        zab_send(z, next->node, (struct zab_header){.kind = ZAB_TRANSFER_NOW}, fx);
    }
}
