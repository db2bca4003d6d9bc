/* Leader election for Multi-Paxos: heartbeats, pre-votes and stepping down. This file affects only
 * progress, never safety.
 *
 * election.h decides when to campaign and which leader to follow. A leader needs connections to
 * quorums, not the longest log: it learns what it lacks from the promises (takeover.c). */
#include "consensus/multipaxos/multipaxos.h"

/* The members that follow this leader, as far as it knows. */
static member_set followers(const struct multipaxos *p)
{
    member_set set = p->my.self;
    peers_each (peer, &p->my)
        if (peer_hears(&p->my, peer) && peer->hears_us &&
            ballot_compare(p->acceptors[peer->index].promised, p->ballot) == 0)
            set |= peer_bit(peer);
    return set;
}

void multipaxos_step_down(struct multipaxos *p)
{
    if (p->election.phase >= PHASE_CANDIDATE)
        window_clear_reports(&p->log);
    p->barrier = 0;
    election_step_down(&p->election, &p->my);
    read_index_reset(&p->reads);
}

void multipaxos_give_way(struct multipaxos *p)
{
    multipaxos_step_down(p);
    election_wait_for_leader(&p->election, &p->my);
}

/* Abandons a candidacy or leadership, and backs off. */
static void fail(struct multipaxos *p)
{
    multipaxos_step_down(p);
    election_back_off(&p->election, &p->my);
}

static void send_heartbeat(struct multipaxos *p, struct peer *peer, struct effects *fx)
{
    struct multipaxos_message message = multipaxos_compose(p, MESSAGE_HEARTBEAT);
    if (multipaxos_leads(p))
        message.flags |= FLAG_LEADING;
    if (peer_hears(&p->my, peer) && multipaxos_may_vote(p)) /* a non-voter cannot help a leader */
        message.flags |= FLAG_HEARS_YOU;
    if (peer_arriving(&p->my, peer) &&
        local_passed(&p->my, peer->stamp_ns, p->my.config.heartbeat_ns * 3 / 2)) {
        message.flags |= FLAG_RECEIVING;
        peer_on_backlog(&p->my, peer); /* its answers wait behind that data too */
    }
    message.stamp = p->my.now;
    message.echo = peer_echo(&p->my, peer);
    multipaxos_send(p, fx, peer->node, &message, NULL);
}

void multipaxos_send_heartbeats(struct multipaxos *p, struct effects *fx)
{
    peers_each (peer, &p->my)
        send_heartbeat(p, peer, fx);
}

void multipaxos_election_start(struct multipaxos *p, struct effects *fx)
{
    election_start(&p->election, &p->my);
    multipaxos_send_heartbeats(p, fx);
}

void multipaxos_heard(struct multipaxos *p, struct peer *peer,
                      const struct multipaxos_message *message)
{
    struct multipaxos_acceptor *acceptor = &p->acceptors[peer->index];
    bool state = message->kind == MESSAGE_HEARTBEAT; /* other kinds may arrive out of order */
    peer_heard(&p->my, peer, message->delivered_upto, state);
    if (state || ballot_compare(message->ballot, acceptor->promised) > 0)
        acceptor->promised = message->ballot;
    if (message->ballot.round > p->round_max)
        p->round_max = message->ballot.round;
    if (p->election.phase >= PHASE_CANDIDATE && ballot_compare(message->ballot, p->ballot) > 0) {
        bool led = multipaxos_leads(p);
        fail(p);
        if (led)
            election_hurry(&p->election, &p->my);
    }
}

bool multipaxos_follow(struct multipaxos *p, uint16_t from, struct ballot ballot,
                       struct effects *fx)
{
    if (ballot_compare(ballot, p->promised) < 0) {
        multipaxos_nack(p, from, fx);
        return false;
    }
    if (p->election.phase != PHASE_FOLLOWING || p->election.leader != from)
        multipaxos_step_down(p);
    election_follow(&p->election, &p->my, from);
    p->promised = ballot;
    return true;
}

/* This member's requests wait behind its other data, such as a catch-up. So a missing answer is no
 * reason to give up a ballot, or to ask for pre-votes less often. */
static void on_peer_receiving(struct multipaxos *p, struct peer *peer)
{
    peer_on_backlog(&p->my, peer);
    if (p->election.phase == PHASE_PRE_CANDIDATE)
        p->election.backoff = 0;
    if ((p->promises & peer_bit(peer)) == 0)
        election_prolong(&p->election, &p->my, peer->node);
}

void multipaxos_on_heartbeat(struct multipaxos *p, struct peer *peer,
                             const struct multipaxos_message *message, struct effects *fx)
{
    peer_measure(&p->my, peer, message->stamp, message->echo);
    if (message->flags & FLAG_RECEIVING)
        on_peer_receiving(p, peer);
    if (election_on_beat(&p->election, &p->my, peer, (message->flags & FLAG_HEARS_YOU) != 0))
        send_heartbeat(p, peer, fx);
    if (message->flags & FLAG_LEADING) {
        if (multipaxos_follow(p, peer->node, message->ballot, fx))
            multipaxos_learn_upto(p, message->ballot, message->delivered_upto);
    } else if (p->election.leader == peer->node && !p->election.suspected &&
               ballot_compare(message->ballot, p->promised) >= 0) {
        election_suspect(&p->election, &p->my); /* it has stepped down, or restarted */
    }
}

/* True if another candidate, possibly this member, has just begun phase 1 and should finish
 * first. */
static bool supports_another(const struct multipaxos *p, const struct peer *by)
{
    return p->election.phase == PHASE_CANDIDATE ||
           (p->promised.node != by->node &&
            election_supports(&p->election, &p->my, p->promised.node));
}

void multipaxos_on_pre_prepare(struct multipaxos *p, struct peer *peer,
                               const struct multipaxos_message *message, struct effects *fx)
{
    struct election *e = &p->election;
    struct multipaxos_message reply = multipaxos_compose(p, MESSAGE_PRE_PROMISE);
    reply.id = message->id;
    reply.from = p->log.base;
    if (e->leader == peer->node ||
        (!election_leader_is_fresh(e, &p->my) && !supports_another(p, peer))) {
        reply.flags |= FLAG_WILLING;
        /* A member that must fetch first would keep this one waiting for its whole catch-up. */
        bool current = message->delivered_upto >= p->log.base;
        if (current && e->phase == PHASE_PRE_CANDIDATE && (p->my.better & peer_bit(peer)) != 0)
            multipaxos_step_down(p);
        if (current && e->phase == PHASE_FOLLOWING)
            election_yield(e, &p->my);
    }
    multipaxos_send(p, fx, peer->node, &reply, NULL);
}

void multipaxos_on_pre_promise(struct multipaxos *p, struct peer *peer,
                               const struct multipaxos_message *message)
{
    if (p->election.phase != PHASE_PRE_CANDIDATE || message->id != p->election.attempt)
        return;
    peer->hears_us = true;
    p->acceptors[peer->index].floor = message->from;
    if (message->flags & FLAG_WILLING)
        p->willing |= peer_bit(peer);
}

static void campaign(struct multipaxos *p, struct effects *fx)
{
    struct election *e = &p->election;
    bool undisputed = e->undisputed;
    multipaxos_step_down(p); /* even a non-voter forgets its leader */
    if (!multipaxos_may_vote(p)) {
        election_wait_for_leader(e, &p->my);
        return;
    }
    if (undisputed) {
        multipaxos_prepare(p, fx);
        e->undisputed = true;
        return;
    }
    if (!election_ask(e, &p->my))
        return;
    p->willing = p->my.self;
    struct multipaxos_message message = multipaxos_compose(p, MESSAGE_PRE_PREPARE);
    message.id = e->attempt;
    multipaxos_broadcast(p, fx, &message, NULL);
}

void multipaxos_on_transfer_now(struct multipaxos *p, uint16_t from,
                                const struct multipaxos_message *message, struct effects *fx)
{
    if (p->election.phase != PHASE_FOLLOWING || p->election.leader != from ||
        !multipaxos_may_vote(p) || ballot_compare(message->ballot, p->promised) != 0 ||
        !read_lease_lets(&p->reads.lease, p->my.now, p->my.config.self))
        return; /* the leader will repeat it */
    multipaxos_learn_upto(p, message->ballot, message->delivered_upto);
    multipaxos_step_down(p);
    multipaxos_prepare(p, fx);
}

void multipaxos_on_peer(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    struct peer *peer = local_peer(&p->my, input->from);
    read_index_on_peer(&p->reads, peer->node);
    if (input->lost_state)
        multipaxos_peer_lost(p, peer->index);
    if (input->up) {
        send_heartbeat(p, peer, fx);
        if (multipaxos_leads(p))
            multipaxos_resend(p, peer);
    } else {
        election_on_down(&p->election, &p->my, peer->node, p->promised.node);
    }
}

/* Starts phase 1 once enough members to lead have granted the pre-vote. If one of them has dropped
 * from memory slots that are missing here, those are fetched first, because its promise could not
 * report them. */
void multipaxos_pump_election(struct multipaxos *p, struct effects *fx)
{
    if (p->election.phase != PHASE_PRE_CANDIDATE || !local_suffice(&p->my, p->willing) ||
        !read_lease_lets(&p->reads.lease, p->my.now, p->my.config.self))
        return;
    peers_each (peer, &p->my) {
        if ((p->willing & peer_bit(peer)) == 0 ||
            p->acceptors[peer->index].floor <= p->log.delivered_upto)
            continue;
        if (local_passed(&p->my, p->missing.asked_ns, p->my.config.heartbeat_ns / 2))
            multipaxos_fetch(p, fx);
        return;
    }
    multipaxos_prepare(p, fx);
}

void multipaxos_on_time(void *engine, const struct input *input, struct effects *fx)
{
    struct multipaxos *p = engine;
    (void)input;
    switch (election_due(&p->election, &p->my, &p->reads.lease)) {
    case ELECTION_CAMPAIGN:
        campaign(p, fx);
        break;
    case ELECTION_REPEAT:
        multipaxos_prepare_again(p, fx);
        break;
    case ELECTION_GIVE_UP:
        fail(p);
        break;
    case ELECTION_NOTHING:
        break;
    }
    if (!election_tick(&p->election, &p->my))
        return;
    if (multipaxos_leads(p) && !election_leader_tick(&p->election, &p->my, followers(p)))
        fail(p);
    multipaxos_send_heartbeats(p, fx);
    if (multipaxos_leads(p))
        peers_each (peer, &p->my)
            multipaxos_resend_if_stalled(p, peer);
    read_index_tick(&p->reads, multipaxos_reads(p), fx);
    missing_tick(&p->missing, &p->my, p->log.delivered_upto, fx);
}
