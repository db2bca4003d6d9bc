/* The Raft leader: appends to its own log, never truncates it, and replicates it to all members.
 *
 * Invariant: an entry of an earlier term is never committed by counting replicas (figure 8 of the
 * paper shows why). Only an entry of the current term is, once a phase 2 quorum has it on disk, and
 * that commits all entries before it. So a leader starts its term with a no-op. */
#include "consensus/raft/raft.h"

static void leader_probe_from(struct raft_progress *progress, uint64_t next)
{
    progress->stream = RAFT_PROBING;
    progress->asked = false;
    progress->next = next;
}

/* Becomes leader. The no-op doubles as the first probe, because most logs already match. */
void raft_lead(struct raft *p, struct effects *fx)
{
    p->election.phase = PHASE_LEADING;
    election_lead(&p->election, &p->my);
    p->term_leader = p->my.config.self;
    p->self_acked = p->log.delivered_upto;
    p->announced_upto = p->log.delivered_upto;
    p->behind_upto = 0;
    bool reach = window_reach(&p->log, p->log.last + 1);
    ensure(reach); /* can_campaign() checked that it fits */
    raft_append(p, p->term, NULL, fx);
    p->barrier = p->log.last;
    for (uint32_t i = 0; i < p->my.config.configuration->count; i++) {
        leader_probe_from(&p->progress[i], p->log.last);
        p->progress[i].match = 0;
    }
}

uint32_t raft_capacity(const void *engine)
{
    const struct raft *p = engine;
    if (!raft_leads(p) || election_leaving(&p->election, &p->my, &p->reads.lease))
        return 0;
    return window_left(&p->log, p->log.last + 1);
}

void raft_on_propose(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    if (raft_capacity(p) == 0 || !window_reach(&p->log, p->log.last + 1)) {
        effects_reject(fx, input->token, p->election.leader);
        return;
    }
    raft_append(p, p->term, input->entry, fx);
    window_note_spared(&p->log, p->log.last, input);
}

void raft_on_appended(struct raft *p, struct peer *peer, const struct raft_message *message)
{
    struct raft_progress *progress = &p->progress[peer->index];
    if (!raft_leads(p) || message->term != p->term)
        return; /* a reply to another leader, or to an earlier term */
    if (message->slot > p->log.last) {
        p->my.counters.dropped++;
        return;
    }
    peer->hears_us = true;
    progress->match = max_u64(progress->match, message->slot);
    bool met = progress->stream == RAFT_PROBING ? message->slot + 1 >= progress->next
                                                : message->slot >= p->log.base;
    if (progress->stream != RAFT_STREAMING && met) {
        progress->stream = RAFT_STREAMING;
        progress->next = progress->match + 1;
    }
    if (progress->next <= progress->match)
        progress->next = progress->match + 1;
}

/* The new nextIndex after a rejection: after the last local entry that may match, judging by the
 * conflicting term. Slots that the peer has delivered certainly match. */
static uint64_t leader_backtrack(const struct raft *p, const struct peer *peer,
                                 const struct raft_message *message)
{
    uint64_t match = p->progress[peer->index].match;
    uint64_t next = message->first;
    if (message->log_term != 0) {
        uint64_t at = message->slot - 1 < p->log.last ? message->slot - 1 : p->log.last;
        while (at >= message->first && at > p->log.base &&
               term_log_term(&p->history, at) > message->log_term)
            at--;
        if (at >= message->first && term_log_term(&p->history, at) == message->log_term)
            next = at + 1;
    }
    if (next <= match)
        next = match + 1;
    if (next <= peer->delivered_upto && peer->delivered_upto < message->slot)
        next = peer->delivered_upto + 1;
    return next;
}

void raft_on_reject(struct raft *p, struct peer *peer, const struct raft_message *message)
{
    struct raft_progress *progress = &p->progress[peer->index];
    if (!raft_leads(p) || message->term != p->term)
        return;
    peer->hears_us = true;
    bool late = progress->stream == RAFT_STREAMING ? message->slot >= progress->next
                                                   : message->slot + 1 != progress->next;
    if (late || message->slot <= progress->match)
        return; /* a stale rejection */
    /* Every append in flight after a gap is rejected too, and each rejection would resend them all.
     * So react at most once per round trip. */
    bool streaming = progress->stream == RAFT_STREAMING;
    if (streaming && !local_passed(&p->my, progress->missed_ns, peer->round_trip_ns))
        return;
    if (streaming)
        progress->missed_ns = p->my.now;
    leader_probe_from(progress, leader_backtrack(p, peer, message));
}

void raft_pump_commit(struct raft *p)
{
    if (!raft_leads(p))
        return;
    uint64_t held[MEMBERS_MAX];
    peers_each (peer, &p->my)
        held[peer->index] = p->progress[peer->index].match;
    held[p->my.index] = p->self_acked = term_log_durable(&p->history, p->self_acked);
    uint64_t slot = local_quorum_slot(&p->my, held);
    uint64_t limit = read_index_limit(&p->reads, &p->my);
    slot = slot < limit ? slot : limit;
    if (slot > p->history.commit && term_log_term(&p->history, slot) == p->term)
        p->history.commit = slot;
}

void raft_fill_probe(const struct raft *p, const struct raft_progress *progress,
                     struct raft_message *message)
{
    message->slot = progress->stream == RAFT_LAGGING ? p->log.base : progress->next - 1;
    if (message->slot < p->log.base)
        message->slot = p->log.base; /* it is told to fetch in this step */
    message->prev_term = term_log_term(&p->history, message->slot);
}

void raft_peer_lost(struct raft *p, uint32_t index)
{
    struct raft_progress *progress = &p->progress[index];
    p->granted &= ~((member_set)1 << index);
    progress->match = 0;
    progress->term = 0;
    leader_probe_from(progress, p->log.last + 1);
}

/* Stops streaming to a silent peer until it answers. Heartbeats keep probing it. */
void raft_leader_tick(struct raft *p)
{
    peers_each (peer, &p->my) {
        struct raft_progress *progress = &p->progress[peer->index];
        if (progress->stream == RAFT_STREAMING && !peer_up(&p->my, peer)) {
            leader_probe_from(progress, progress->match + 1);
            progress->asked = true;
        }
        if (progress->stream == RAFT_LAGGING)
            progress->asked = false; /* repeat BEHIND */
    }
}

void raft_on_transfer(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    uint64_t progress[MEMBERS_MAX];
    (void)fx;
    for (uint32_t i = 0; i < p->my.config.configuration->count; i++)
        progress[i] = p->progress[i].match;
    if (raft_leads(p))
        election_transfer(&p->election, &p->my, &p->reads.lease, input->node, progress);
}

/* Transfers once the successor has the whole log, so that no member has a better one. */
static void leader_pump_transfer(struct raft *p, struct effects *fx)
{
    const struct peer *successor = election_successor(&p->election, &p->my);
    if (successor == NULL || !raft_ready(p) || p->progress[successor->index].match < p->log.last)
        return;
    election_transfer_sent(&p->election, &p->my);
    struct raft_message message = raft_compose(p, RAFT_TRANSFER_NOW);
    raft_send(p, fx, successor->node, &message, NULL);
}

static void leader_send_append(const struct raft *p, const struct peer *peer, struct effects *fx)
{
    const struct window_cell *cell = window_find(&p->log, p->progress[peer->index].next);
    ensure(cell != NULL);
    struct raft_message message = raft_compose(p, RAFT_APPEND);
    message.slot = cell->slot;
    message.log_term = cell->term;
    message.prev_term = term_log_term(&p->history, cell->slot - 1);
    raft_send(p, fx, peer->node, &message, cell->entry);
}

static void leader_ask(struct raft *p, const struct peer *peer, struct effects *fx)
{
    struct raft_progress *progress = &p->progress[peer->index];
    if (progress->asked)
        return;
    progress->asked = true;
    if (progress->stream == RAFT_PROBING && progress->next == p->barrier &&
        p->barrier == p->log.last) {
        leader_send_append(p, peer, fx); /* the no-op is as small as a probe */
        return;
    }
    bool lags = progress->stream == RAFT_LAGGING;
    struct raft_message message = raft_compose(p, lags ? RAFT_BEHIND : RAFT_PROBE);
    if (lags)
        message.slot = p->log.base;
    else
        raft_fill_probe(p, progress, &message);
    raft_send(p, fx, peer->node, &message, NULL);
}

static void leader_pump_peer(struct raft *p, const struct peer *peer, struct effects *fx)
{
    struct raft_progress *progress = &p->progress[peer->index];
    if (progress->stream != RAFT_LAGGING && progress->next <= p->log.base) {
        progress->stream = RAFT_LAGGING;
        progress->asked = false;
    }
    if (progress->stream != RAFT_STREAMING) {
        leader_ask(p, peer, fx);
        return;
    }
    while (progress->next <= p->log.last && local_may_add(&p->my, fx)) {
        leader_send_append(p, peer, fx);
        progress->next++;
    }
}

/* Sends the new commit index, except to peers that just got it with an append. */
static void leader_announce(struct raft *p, const bool *appended, struct effects *fx)
{
    if (p->announced_upto == p->log.delivered_upto)
        return;
    p->announced_upto = p->log.delivered_upto;
    struct raft_message commit = raft_compose(p, RAFT_COMMIT);
    peers_each (peer, &p->my)
        if (!appended[peer->index])
            raft_send(p, fx, peer->node, &commit, NULL);
}

void raft_pump_leader(struct raft *p, struct effects *fx)
{
    if (!raft_leads(p))
        return;
    bool appended[MEMBERS_MAX] = {false};
    peers_each (peer, &p->my) {
        const struct raft_progress *progress = &p->progress[peer->index];
        uint64_t next = progress->next;
        leader_pump_peer(p, peer, fx);
        appended[peer->index] = progress->next > next;
    }
    local_told(&p->my, p->log.delivered_upto);
    leader_announce(p, appended, fx);
    leader_pump_transfer(p, fx);
}
