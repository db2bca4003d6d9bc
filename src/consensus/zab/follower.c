/* Phases 2 and 3 of Zab (synchronisation and broadcast) at a follower, which adopts its leader's
 * history.
 *
 * Invariant: a follower sends no ACK, and takes no proposal, before it has accepted the whole
 * initial history. Every message carries the zxid that it continues, so the history never has a
 * gap. */
#include "consensus/zab/zab.h"

static void ask_to_synchronise(const struct zab *z, uint64_t session, struct effects *fx)
{
    struct zab_header header = {.kind = ZAB_ACKEPOCH, .slot = z->log.last, .session = session};
    zab_send(z, z->election.leader, header, fx);
}

/* f.2.1 (DIFF, NEWLEADER) and f.3.1 (PROPOSE). A PING is handled as an empty proposal. */
static void on_stream(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    const struct zab_header *h = &m->header;
    bool brings = h->kind == ZAB_DIFF || h->kind == ZAB_PROPOSE;
    bool synchronised = z->current_epoch == z->accepted_epoch;
    bool early = !synchronised && (h->kind == ZAB_PROPOSE || h->kind == ZAB_PING);
    uint64_t prev = brings ? h->slot - 1 : h->slot;
    bool continues = term_log_holds(&z->history, prev, brings ? h->prev_epoch : h->slot_epoch);
    if (!continues && term_log_refuses(&z->history, prev, fx))
        return;
    if (!continues || early || h->session == 0) {
        ask_to_synchronise(z, h->session, fx);
        return;
    }
    if (brings && !zab_take(z, m, fx))
        return;
    if (h->kind == ZAB_NEWLEADER && !synchronised)
        zab_accept_history(z, h->slot, fx);
    term_log_verify(&z->history, h->slot);
    struct zab_header ack = {.kind = ZAB_ACK, .slot = z->history.verified};
    if (h->kind == ZAB_PING ? h->flags & ZAB_FLAG_ANSWER : h->kind != ZAB_DIFF)
        zab_send(z, m->from->node, ack, fx);
}

bool zab_on_leader(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    uint8_t kind = m->header.kind;
    if (m->header.epoch < z->accepted_epoch) {
        if (peer_may_ping(&z->my, m->from))
            zab_ping(z, m->from, fx); /* tells it of the later epoch */
        return false;
    }
    zab_accept_epoch(z, m->header.epoch, fx);
    if (z->election.leader != m->from->node)
        zab_step_down(z);
    election_follow(&z->election, &z->my, m->from->node);
    term_log_learn(&z->history, m->header.delivered_upto); /* f.2.2 and f.3.2 */
    if (!term_log_follows(&z->history))
        z->fetch_upto = z->history.known_upto;
    else if (kind == ZAB_SNAP)
        z->fetch_upto = m->header.slot;
    else if (kind == ZAB_PING || (kind >= ZAB_DIFF && kind <= ZAB_PROPOSE))
        on_stream(z, m, fx);
    else if (kind == ZAB_TRANSFER_NOW &&
             read_lease_lets(&z->reads.lease, z->my.now, z->my.config.self))
        zab_campaign(z, true, fx);
    return true;
}

void zab_pump_fetch(struct zab *z, struct effects *fx)
{
    bool more = missing_more(&z->missing, &z->my, z->log.delivered_upto);
    if (z->fetch_upto != 0 && z->fetch_upto <= z->log.delivered_upto) {
        z->fetch_upto = 0;
        if (z->election.leader != NODE_NONE && term_log_follows(&z->history))
            ask_to_synchronise(z, 0, fx);
    }
    if (more || (z->fetch_upto != 0 && !z->my.again && !missing_asked(&z->missing, &z->my)))
        missing_ask(&z->missing, &z->my, z->log.delivered_upto, fx);
}
