/* Raft's leader election. A member casts one vote per term, makes it durable before replying, and
 * votes only for a log that holds every entry that may be committed. So a term has at most one
 * leader (Election Safety), whose log holds every committed entry.
 *
 * The rest is about progress. election.h decides when to campaign and which leader to follow. Every
 * message carries its sender's term, even a refusal, so no member stays isolated in another term.
 * If two pre-candidates ask each other, the one with the better log, or else the higher node
 * number, continues. */
#include "consensus/raft/raft.h"

/* The members that follow this leader, as far as it knows. */
static member_set followers(const struct raft *p)
{
    member_set set = p->my.self;
    peers_each (peer, &p->my)
        if (peer_hears(&p->my, peer) && peer->hears_us && p->progress[peer->index].term == p->term)
            set |= peer_bit(peer);
    return set;
}

/* Stops leading or campaigning, and forgets the current leader. */
static void raft_step_down(struct raft *p)
{
    p->barrier = 0;
    p->ordered = false;
    p->behind_upto = 0;
    election_step_down(&p->election, &p->my);
    read_index_reset(&p->reads);
}

void raft_give_way(struct raft *p)
{
    if (p->election.phase == PHASE_FOLLOWING)
        return;
    raft_step_down(p);
    election_wait_for_leader(&p->election, &p->my);
}

/* Abandons a candidacy or leadership, and backs off. */
static void fail(struct raft *p)
{
    raft_step_down(p);
    election_back_off(&p->election, &p->my);
}

struct lsn raft_persist_hard(struct raft *p, uint8_t flags, struct effects *fx)
{
    struct raft_record record = {
        .flags = flags, .term = p->term, .vote = p->vote, .delivered_upto = p->log.delivered_upto};
    bool jump = (flags & RAFT_FLAG_JUMP) != 0;
    return effects_persist(fx, RECORD_HARD, jump ? p->log.delivered_upto : 0,
                           effects_header(fx, &raft_records, &record), NULL);
}

static void enter_term(struct raft *p, uint64_t term)
{
    ensure(term > p->term);
    p->term = term;
    p->vote = NODE_NONE;
    p->term_leader = NODE_NONE;
    p->history.verified = 0;
    p->history.known_upto = 0;
}

/* Moves to a higher term, which deposes the previous leader. */
void raft_adopt_term(struct raft *p, uint64_t term, struct effects *fx)
{
    bool led = raft_leads(p);
    bool stood = p->election.phase != PHASE_FOLLOWING;
    raft_step_down(p);
    enter_term(p, term);
    raft_persist_hard(p, 0, fx);
    if (stood)
        election_back_off(&p->election, &p->my);
    if (led)
        election_hurry(&p->election, &p->my);
}

static void send_beat(struct raft *p, struct peer *peer, struct effects *fx)
{
    struct raft_message message = raft_compose(p, RAFT_BEAT);
    if (raft_leads(p)) {
        const struct raft_progress *progress = &p->progress[peer->index];
        message.flags |= RAFT_FLAG_LEADING;
        raft_fill_probe(p, progress, &message);
        if (progress->stream != RAFT_STREAMING || progress->match + 1 < progress->next)
            message.flags |= RAFT_FLAG_ANSWER;
    }
    if (peer_hears(&p->my, peer) && !p->my.nonvoting) /* a non-voter cannot help a leader */
        message.flags |= RAFT_FLAG_HEARS_YOU;
    message.stamp = p->my.now;
    message.echo = peer_echo(&p->my, peer);
    raft_send(p, fx, peer->node, &message, NULL);
}

void raft_election_start(struct raft *p, struct effects *fx)
{
    election_start(&p->election, &p->my);
    peers_each (peer, &p->my)
        send_beat(p, peer, fx);
}

/* True for a request whose term must not be adopted, because only the sender may be in it: a
 * PreVote, or a RequestVote while a leader is live. A transfer that the leader ordered is
 * exempt. */
static bool ignores_term(const struct raft *p, const struct raft_message *message)
{
    if (message->kind == RAFT_PRE_VOTE)
        return true;
    return message->kind == RAFT_VOTE && (message->flags & RAFT_FLAG_TRANSFER) == 0 &&
           election_leader_is_fresh(&p->election, &p->my);
}

void raft_heard(struct raft *p, struct peer *peer, const struct raft_message *message,
                struct effects *fx)
{
    struct raft_progress *progress = &p->progress[peer->index];
    bool state = message->kind == RAFT_BEAT; /* other kinds may arrive out of order */
    peer_heard(&p->my, peer, message->delivered_upto, state);
    if (state || message->term > progress->term)
        progress->term = message->term;
    if (message->term > p->term && !ignores_term(p, message))
        raft_adopt_term(p, message->term, fx);
}

bool raft_follow(struct raft *p, uint16_t from, uint64_t term, struct effects *fx)
{
    if (term < p->term) {
        struct raft_message nack = raft_compose(p, RAFT_NACK);
        raft_send(p, fx, from, &nack, NULL);
        return false;
    }
    if (p->term_leader != NODE_NONE && p->term_leader != from) {
        p->my.counters.dropped++; /* a term cannot have two leaders */
        return false;
    }
    p->term_leader = from;
    if (p->election.phase != PHASE_FOLLOWING || p->election.leader != from)
        raft_step_down(p);
    election_follow(&p->election, &p->my, from);
    return true;
}

void raft_on_beat(struct raft *p, struct peer *peer, const struct raft_message *message,
                  struct effects *fx)
{
    struct election *e = &p->election;
    peer_measure(&p->my, peer, message->stamp, message->echo);
    if (election_on_beat(e, &p->my, peer, (message->flags & RAFT_FLAG_HEARS_YOU) != 0))
        send_beat(p, peer, fx);
    if (message->flags & RAFT_FLAG_LEADING) {
        raft_on_probe(p, peer, message, (message->flags & RAFT_FLAG_ANSWER) != 0, fx);
    } else if (e->leader == peer->node && !e->suspected && message->term >= p->term) {
        election_suspect(e, &p->my); /* it has stepped down, or restarted */
    } else if (message->term < p->term && peer->pinged_ns != p->my.now) {
        peer->pinged_ns = p->my.now; /* it missed a term, and cannot win until it knows */
        send_beat(p, peer, fx);
    }
}

/* --- Voting ---------------------------------------------------------------------------------- */

/* True if this member has just voted for another candidate, which should finish first. */
static bool supports_another(const struct raft *p, const struct peer *by)
{
    return p->vote != by->node && p->vote != p->my.config.self &&
           election_supports(&p->election, &p->my, p->vote);
}

bool raft_log_covered_by(const struct raft *p, uint64_t term, uint64_t slot)
{
    uint64_t own = term_log_last_term(&p->history);
    return term != own ? term > own : slot >= p->log.last;
}

static bool covers(const struct raft *p, const struct raft_message *message)
{
    return raft_log_covered_by(p, message->log_term, message->slot);
}

/* If both members are pre-candidates, the one with the better log, or else the preferred one,
 * continues. */
static bool yields(const struct raft *p, const struct peer *peer,
                   const struct raft_message *message)
{
    if (p->election.phase == PHASE_CANDIDATE)
        return false;
    /* A peer that has refused this attempt still heard the leader then, and is not asked again. */
    if (p->election.phase == PHASE_FOLLOWING || (p->refused & peer_bit(peer)) != 0)
        return true;
    bool same =
        message->log_term == term_log_last_term(&p->history) && message->slot == p->log.last;
    return !same || election_prefers(&p->my, peer);
}

/* True if this member offers no log repair: it has no vote, has heard a leader recently, or could
 * lead with its log itself. */
static bool keeps_log(const struct raft *p)
{
    return !term_log_may_vote(&p->history) || election_leader_is_fresh(&p->election, &p->my) ||
           local_suffice(&p->my, peers_connected(&p->my));
}

void raft_on_pre_vote(struct raft *p, struct peer *peer, const struct raft_message *message,
                      struct effects *fx)
{
    struct election *e = &p->election;
    struct raft_message reply = raft_compose(p, RAFT_PRE_VOTE_REPLY);
    reply.id = message->id;
    reply.asked = message->term + 1;
    bool free_to = e->leader == peer->node ||
                   (!election_leader_is_fresh(e, &p->my) && !supports_another(p, peer));
    if (term_log_may_vote(&p->history) && reply.asked > p->term && free_to && covers(p, message) &&
        yields(p, peer, message)) {
        reply.flags |= RAFT_FLAG_GRANTED;
        if (e->phase == PHASE_PRE_CANDIDATE)
            raft_step_down(p);
        election_yield(e, &p->my);
    }
    raft_send(p, fx, peer->node, &reply, NULL);
    if (!covers(p, message) && !keeps_log(p))
        raft_repair(p, peer->node, message, fx);
}

static void count(struct raft *p, struct peer *peer, bool granted)
{
    peer->hears_us = true;
    if (granted)
        p->granted |= peer_bit(peer);
    else
        p->refused |= peer_bit(peer);
}

void raft_on_pre_vote_reply(struct raft *p, struct peer *peer, const struct raft_message *message)
{
    /* Match on the requested term, because the responder's own term may be lower. */
    if (p->election.phase == PHASE_PRE_CANDIDATE && message->id == p->election.attempt &&
        message->asked == p->term + 1)
        count(p, peer, (message->flags & RAFT_FLAG_GRANTED) != 0);
}

void raft_on_vote(struct raft *p, struct peer *peer, const struct raft_message *message,
                  struct effects *fx)
{
    bool free_to = p->vote == NODE_NONE || p->vote == peer->node;
    bool grant = term_log_may_vote(&p->history) && message->term == p->term && free_to &&
                 p->election.phase == PHASE_FOLLOWING && covers(p, message);
    if (grant && p->vote != peer->node) {
        p->vote = peer->node;
        raft_persist_hard(p, 0, fx);
    }
    struct raft_message reply = raft_compose(p, RAFT_VOTE_REPLY);
    reply.id = message->id;
    if (!grant) {
        raft_send(p, fx, peer->node, &reply, NULL);
        return;
    }
    election_support(&p->election, &p->my);
    reply.flags |= RAFT_FLAG_GRANTED;
    raft_send_durable(fx, peer->node, &reply);
}

void raft_on_vote_reply(struct raft *p, struct peer *peer, const struct raft_message *message)
{
    bool granted = (message->flags & RAFT_FLAG_GRANTED) != 0;
    if (p->election.phase == PHASE_CANDIDATE && message->id == p->election.attempt &&
        (!granted || message->term == p->term))
        count(p, peer, granted);
}

/* --- Campaigning ------------------------------------------------------------------------------ */

static void ask(struct raft *p, member_set whom, struct effects *fx)
{
    bool votes = p->election.phase == PHASE_CANDIDATE;
    struct raft_message message = raft_compose(p, votes ? RAFT_VOTE : RAFT_PRE_VOTE);
    message.slot = p->log.last;
    message.log_term = term_log_last_term(&p->history);
    message.id = p->election.attempt;
    if (votes && p->ordered)
        message.flags |= RAFT_FLAG_TRANSFER;
    peers_each (peer, &p->my) {
        if ((whom & peer_bit(peer)) == 0)
            continue;
        if (votes)
            raft_send_durable(fx, peer->node, &message);
        else
            raft_send(p, fx, peer->node, &message, NULL);
    }
}

/* Starts a new term and votes for itself. Both are durable before any peer hears of them, and
 * before the own vote counts. */
static void start_election(struct raft *p, struct effects *fx)
{
    election_campaign(&p->election, &p->my);
    p->election.attempt++; /* a pre-vote is no vote */
    p->granted = p->refused = 0;
    enter_term(p, p->term + 1);
    p->vote = p->my.config.self;
    p->election.ballot_lsn = raft_persist_hard(p, 0, fx);
    ask(p, p->my.everybody, fx);
}

static bool can_campaign(const struct raft *p)
{
    return term_log_may_vote(&p->history) && p->term < HEADER_NUMBER_MAX &&
           p->log.last < HEADER_NUMBER_MAX && p->log.last - p->log.delivered_upto < p->log.capacity;
}

static void campaign(struct raft *p, struct effects *fx)
{
    bool undisputed = p->election.undisputed;
    raft_step_down(p);
    if (!can_campaign(p)) {
        election_wait_for_leader(&p->election, &p->my);
    } else if (undisputed) {
        start_election(p, fx);
        p->election.undisputed = true;
    } else if (election_ask(&p->election, &p->my)) {
        p->granted = p->refused = 0;
        ask(p, p->my.everybody, fx);
    }
}

void raft_on_transfer_now(struct raft *p, uint16_t from, const struct raft_message *message,
                          struct effects *fx)
{
    if (p->election.phase != PHASE_FOLLOWING || p->election.leader != from ||
        message->term != p->term || !can_campaign(p) ||
        !read_lease_lets(&p->reads.lease, p->my.now, p->my.config.self))
        return; /* the leader will repeat it */
    raft_step_down(p);
    p->ordered = true;
    start_election(p, fx);
}

/* The members that granted the pre-vote or vote. Empty until the own vote is durable, because no
 * request can have left before that. */
static member_set supporters(const struct raft *p)
{
    return election_undeclared(&p->election, &p->my) ? 0 : p->granted | p->my.self;
}

/* The members that have granted the request, or still could. */
static member_set possible_votes(const struct raft *p)
{
    member_set set = p->my.self | p->granted;
    peers_each (peer, &p->my)
        if (p->election.undisputed || peer_up(&p->my, peer))
            set |= peer_bit(peer) & ~p->refused;
    return set;
}

/* An election needs a phase 1 quorum. A pre-vote also needs a phase 2 quorum, so that the winner
 * can commit. */
static bool enough(const struct raft *p, member_set set)
{
    return p->election.phase == PHASE_CANDIDATE ? local_phase1(&p->my, set)
                                                : local_suffice(&p->my, set);
}

void raft_pump_election(struct raft *p, struct effects *fx)
{
    enum phase phase = p->election.phase;
    if (phase != PHASE_PRE_CANDIDATE && phase != PHASE_CANDIDATE)
        return;
    if (enough(p, supporters(p))) {
        if (phase == PHASE_CANDIDATE)
            raft_lead(p, fx);
        else if (read_lease_lets(&p->reads.lease, p->my.now, p->my.config.self))
            start_election(p, fx); /* otherwise it wakes when the lease has run out */
    } else if (!enough(p, possible_votes(p))) {
        fail(p); /* lost: no need to wait for it */
    }
}

void raft_on_forget(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    (void)input;
    (void)fx;
    p->my.nonvoting = true;
    p->history.verified = 0;
    raft_give_way(p);
}

/* Vote recovery. The member may have voted for any candidate in that term, so it does not vote in
 * it again. It may also have granted a lease. */
void raft_on_recover(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    uint64_t term = input->ballot.round;
    ensure(p->my.started);
    ensure(p->election.phase == PHASE_FOLLOWING);
    if (term > p->term)
        raft_adopt_term(p, term, fx);
    if (term == p->term && p->vote == NODE_NONE)
        p->vote = p->my.config.self;
    raft_persist_hard(p, 0, fx);
    read_lease_start(&p->reads.lease, p->my.now);
    p->my.nonvoting = false;
}

/* --- Peers and time -------------------------------------------------------------------------- */

void raft_on_peer(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    struct peer *peer = local_peer(&p->my, input->from);
    read_index_on_peer(&p->reads, peer->node);
    if (input->lost_state)
        raft_peer_lost(p, peer->index);
    if (input->up)
        send_beat(p, peer, fx);
    else
        election_on_down(&p->election, &p->my, peer->node, p->vote);
}

static void election_time(struct raft *p, struct effects *fx)
{
    switch (election_due(&p->election, &p->my, &p->reads.lease)) {
    case ELECTION_CAMPAIGN:
        campaign(p, fx);
        break;
    case ELECTION_REPEAT:
        if (election_repeat(&p->election, &p->my))
            ask(p, p->my.everybody & ~p->granted, fx);
        break;
    case ELECTION_GIVE_UP:
        fail(p);
        break;
    case ELECTION_NOTHING:
        break;
    }
}

void raft_on_time(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    (void)input;
    election_time(p, fx);
    if (!election_tick(&p->election, &p->my))
        return;
    if (raft_leads(p) && !election_leader_tick(&p->election, &p->my, followers(p)))
        fail(p);
    if (raft_leads(p))
        raft_leader_tick(p);
    peers_each (peer, &p->my)
        send_beat(p, peer, fx);
    read_index_tick(&p->reads, raft_reads(p), fx);
    /* While data from the leader is arriving, do not fetch: the leader streams the missing entries,
     * or sends BEHIND. */
    if (!raft_leads(p) && !election_leader_is_sending(&p->election, &p->my))
        missing_tick(&p->missing, &p->my, p->log.delivered_upto, fx);
}
