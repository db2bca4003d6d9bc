/* Phase 1 of Zab, discovery: a prospective leader closes all earlier epochs at a quorum, and adopts
 * the quorum's most recent history as the initial history of its epoch.
 *
 * Which member campaigns affects only progress (election.h). As in ZooKeeper it is usually the one
 * with the most recent history, so that no history has to be copied. If that member reaches no
 * quorum, another one campaigns and pulls the history, as in the paper. */
#include "consensus/zab/zab.h"

#define PAGE_BYTES (1u << 20) /* per page of a pulled history; at most window_slots / 8 slots */

/* By currentEpoch first, then by the last zxid. */
static bool more_recent(struct zab_summary a, struct zab_summary b)
{
    if (a.current != b.current)
        return a.current > b.current;
    return a.last_epoch != b.last_epoch ? a.last_epoch > b.last_epoch : a.last > b.last;
}

static struct zab_summary own_summary(const struct zab *z)
{
    return (struct zab_summary){z->current_epoch, term_log_last_term(&z->history), z->log.last, 0};
}

void zab_step_down(struct zab *z)
{
    if (z->election.phase != PHASE_FOLLOWING)
        election_back_off(&z->election, &z->my);
    if (zab_leads(z))
        election_hurry(&z->election, &z->my);
    election_step_down(&z->election, &z->my);
    read_index_reset(&z->reads);
    z->answered = 0;
    z->source = NODE_NONE;
    z->fetch_upto = z->pulled_upto = 0;
}

static void ask(const struct zab *z, uint16_t whom, struct effects *fx)
{
    struct zab_header header = {.slot = z->log.last, .session = z->election.attempt};
    header.kind = z->election.phase == PHASE_CANDIDATE ? ZAB_NEWEPOCH : ZAB_LOOKING;
    zab_send(z, whom, header, fx);
}

static void pull(const struct zab *z, struct effects *fx)
{
    uint64_t upto = z->pulled_upto > z->history.commit ? z->pulled_upto : z->history.commit;
    zab_send(z, z->source, (struct zab_header){.kind = ZAB_PULL, .slot = upto + 1}, fx);
}

void zab_ask(struct zab *z, struct effects *fx)
{
    peers_each (peer, &z->my)
        ask(z, peer->node, fx);
    if (z->source != NODE_NONE)
        pull(z, fx);
}

/* l.1.1: the new epoch is above every one that was heard of. */
void zab_campaign(struct zab *z, bool unasked, struct effects *fx)
{
    uint64_t highest = z->accepted_epoch;
    peers_each (peer, &z->my)
        highest = z->epochs[peer->index] > highest ? z->epochs[peer->index] : highest;
    if (z->election.phase != PHASE_PRE_CANDIDATE)
        zab_step_down(z);
    if (!term_log_may_vote(&z->history) || highest >= HEADER_NUMBER_MAX) {
        election_wait_for_leader(&z->election, &z->my);
    } else if (unasked) {
        zab_accept_epoch(z, highest + 1, fx);
        election_campaign(&z->election, &z->my);
        zab_ask(z, fx);
    } else if (election_ask(&z->election, &z->my)) {
        zab_ask(z, fx);
    }
}

/* f.1.1. If two members ask each other, the one with the more recent history, or else the higher
 * node number, continues. */
static void on_looking(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    struct election *e = &z->election;
    uint16_t node = m->from->node;
    bool bound = e->phase == PHASE_CANDIDATE || election_leader_is_fresh(e, &z->my) ||
                 (z->promised_to != node && election_supports(e, &z->my, z->promised_to));
    if (bound && e->leader != node)
        return;
    bool asks = e->phase == PHASE_PRE_CANDIDATE;
    struct zab_summary theirs = zab_summary_of(&m->header);
    bool better =
        more_recent(own_summary(z), theirs) ||
        (asks && !election_prefers(&z->my, m->from) && !more_recent(theirs, own_summary(z)));
    if (better && local_suffice(&z->my, peers_connected(&z->my))) {
        if (asks)
            ask(z, node, fx); /* it may still have had a leader when it was asked */
        return;
    }
    if (asks)
        zab_step_down(z);
    election_yield(e, &z->my);
    zab_send(z, node, (struct zab_header){.kind = ZAB_CEPOCH, .session = m->header.session}, fx);
}

/* f.1.2: an epoch is acknowledged to one member alone, so it has one leader at most. */
static void on_new_epoch(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    if (m->header.epoch > z->accepted_epoch) {
        zab_accept_epoch(z, m->header.epoch, fx);
        z->promised_to = m->from->node;
    }
    if (m->header.epoch != z->accepted_epoch)
        return;
    if (z->promised_to == m->from->node) {
        election_support(&z->election, &z->my);
        zab_send(z, m->from->node, (struct zab_header){.kind = ZAB_ACKEPOCH, .slot = z->log.last},
                 fx);
    } else if (z->election.phase == PHASE_CANDIDATE && z->my.config.self > m->from->node) {
        zab_campaign(z, true, fx); /* both chose this epoch, so neither may get a quorum */
    }
}

static void on_pull(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    struct zab_header header = {.kind = ZAB_HISTORY, .slot = m->header.slot};
    uint64_t bytes = 0;
    bool repeated = z->served_epoch == z->accepted_epoch && header.slot <= z->served_upto;
    struct resend page = {.busy = repeated && peer_backlogged(&z->my, m->from),
                          .position = header.slot,
                          .bytes = window_bytes_from(&z->log, header.slot, 0)};
    if (!resend_allowed(&z->page_wait, page, z->my.now, z->my.config.heartbeat_ns))
        return; /* the last page may still be on its way; the candidate asks again */
    for (; header.flags == 0 && header.slot > z->log.base && header.slot <= z->log.last;
         header.slot++) {
        bytes += blob_bytes(window_find(&z->log, header.slot)->entry).size;
        if (bytes >= PAGE_BYTES || header.slot - m->header.slot == z->my.config.window_slots / 8 ||
            !local_may_add(&z->my, fx))
            header.flags = ZAB_FLAG_ANSWER;
        zab_send(z, m->from->node, header, fx);
        z->served_epoch = z->accepted_epoch;
        z->served_upto = header.slot;
    }
}

static void on_history(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    if (m->header.slot <= z->pulled_upto || m->header.slot <= z->history.commit)
        return;
    if (!term_log_holds(&z->history, m->header.slot - 1, m->header.prev_epoch)) {
        /* The transaction follows a gap. Or the history contradicts what is committed, and so has
         * nothing to add to it. */
        if (m->header.slot - 1 == z->history.commit)
            zab_lead(z, z->history.commit, fx);
    } else if (zab_take(z, m, fx)) {
        z->pulled_upto = m->header.slot;
        z->election.deadline = z->my.now + z->my.config.election_ns;
        if (m->header.flags & ZAB_FLAG_ANSWER)
            pull(z, fx);
    }
}

void zab_on_discovery(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    enum phase phase = z->election.phase;
    uint8_t kind = m->header.kind;
    bool same = m->header.epoch == z->accepted_epoch;
    if (kind == ZAB_LOOKING) {
        on_looking(z, m, fx);
    } else if (kind == ZAB_CEPOCH && phase == PHASE_PRE_CANDIDATE) {
        z->answered |= m->header.session == z->election.attempt ? peer_bit(m->from) : 0;
    } else if (kind == ZAB_NEWEPOCH) {
        on_new_epoch(z, m, fx);
    } else if (kind == ZAB_ACKEPOCH && same && phase == PHASE_CANDIDATE) {
        z->answered |= peer_bit(m->from);
        m->from->hears_us = true;
        z->followers[m->from->index].summary = zab_summary_of(&m->header);
    } else if (kind == ZAB_PULL && same) {
        on_pull(z, m, fx);
    } else if (kind == ZAB_HISTORY && same && m->from->node == z->source) {
        on_history(z, m, fx);
    }
}

/* l.1.2. First fetches whatever any member of the quorum has delivered: a member that lost its disk
 * has fetched again what it had acknowledged, but its currentEpoch does not show that. Returns the
 * member whose history must be pulled, if any. */
static uint16_t select_history(struct zab *z, struct effects *fx)
{
    struct zab_summary best = own_summary(z);
    uint16_t owner = NODE_NONE;
    peers_each (peer, &z->my) {
        struct zab_summary s = z->followers[peer->index].summary;
        if ((z->answered & peer_bit(peer)) == 0)
            continue;
        /* A longer history that ends in an earlier epoch cannot continue the committed one. Too
         * many disks have lost data then, and that member sees the conflict when it is
         * synchronised. */
        if (s.delivered_upto > z->fetch_upto &&
            s.last_epoch >= term_log_term(&z->history, z->history.commit))
            z->fetch_upto = s.delivered_upto;
        if (s.delivered_upto > z->history.commit && s.delivered_upto <= s.last &&
            term_log_holds(&z->history, s.last, s.last_epoch))
            z->history.commit = s.delivered_upto;
        if (more_recent(s, best)) {
            best = s;
            owner = peer->node;
        }
    }
    if (z->fetch_upto > z->history.commit)
        return NODE_NONE;
    if (best.last > z->history.commit && !term_log_holds(&z->history, best.last, best.last_epoch))
        return owner;
    zab_lead(z, best.last, fx);
    return NODE_NONE;
}

bool zab_awaits(const struct zab *z, uint16_t node)
{
    const struct peer *peer = local_peer(&z->my, node);
    if (z->source != NODE_NONE)
        return node == z->source;
    return peer != NULL && ((z->answered & peer_bit(peer)) == 0 || z->fetch_upto != 0);
}

void zab_pump_discovery(struct zab *z, struct effects *fx)
{
    if (z->election.phase == PHASE_PRE_CANDIDATE &&
        local_suffice(&z->my, z->answered | z->my.self) &&
        read_lease_lets(&z->reads.lease, z->my.now, z->my.config.self))
        zab_campaign(z, true, fx);
    bool closed = z->election.phase == PHASE_CANDIDATE &&
                  !election_undeclared(&z->election, &z->my) &&
                  local_phase1(&z->my, z->answered | z->my.self);
    uint16_t source = closed ? select_history(z, fx) : NODE_NONE;
    if (source == z->source)
        return;
    z->source = source;
    z->pulled_upto = 0;
    if (source != NODE_NONE)
        pull(z, fx);
}
