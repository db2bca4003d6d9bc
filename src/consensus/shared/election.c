/* Timers for elections and leadership transfer, shared by all engines with a leader. election.h
 * describes the design. Nothing here can break safety. */
#include "consensus/shared/election.h"

#define BACKOFF_MAX 5
/* A voter may need two syncs for its answer. The wait is bounded, because members that the
 * candidate does not reach may have a better quorum. */
#define SLOW_VOTER_TIMEOUTS 10

/* A random time between `from` and `to` percent of a heartbeat interval. */
static uint64_t election_delay(struct election *e, const struct local *my, uint32_t from,
                               uint32_t to)
{
    uint64_t unit = my->config.heartbeat_ns / 100 + 1;
    return unit * from + prng_below(&e->prng, unit * (to - from) + 1);
}

void election_init(struct election *e, const struct engine_config *config)
{
    *e = (struct election){.tick_at = TIME_NEVER, .campaign_at = TIME_NEVER};
    e->prng = prng_seed(config->seed);
}

void election_start(struct election *e, const struct local *my)
{
    uint16_t first = my->config.first;
    e->tick_at = my->now + my->config.heartbeat_ns;
    e->undisputed = first == my->config.self;
    if (e->undisputed || local_phase1(my, my->self))
        e->campaign_at = my->now;
    else if (first != NODE_NONE)
        election_wait_for_leader(e, my);
    else
        e->campaign_at = my->now + election_delay(e, my, 10, 150);
}

/* --- Waiting --------------------------------------------------------------------------------- */

static void draw_jitter(struct election *e, const struct local *my)
{
    e->jitter_ns = prng_below(&e->prng, my->config.election_ns * 3 / 10 + 1);
}

/* The silence after which the leader is suspected. A new leader gets the full timeout, because it
 * has the most work, and its delays are not known yet. */
static uint64_t patience(const struct election *e, const struct local *my)
{
    const struct peer *leader = local_peer(my, e->leader);
    if (!my->config.adaptive || leader == NULL ||
        e->leader_heard_ns - e->following_ns < my->config.election_ns)
        return my->config.election_ns;
    /* After a stall of its own, a member may not have read the leader's messages yet. */
    uint64_t stalled = max_u64(my->resumed_ns, e->leader_heard_ns) - e->leader_heard_ns;
    uint64_t distance = peers_distance(my);
    uint64_t timeout =
        max_u64(delays_timeout(&leader->delays, &my->config, e->leader_heard_ns, distance),
                delays_timeout(&my->pauses, &my->config, e->leader_heard_ns, distance));
    return min_u64(stalled + timeout, my->config.election_ns);
}

/* A replaced leader may only have paused, as under a CPU limit. Its load has moved to the next
 * leader, which may then pause too, and each election restarts all leases. So such a gap counts for
 * every leader. It may have ended during the election. */
static void note_leader(struct election *e, struct local *my, uint16_t leader)
{
    struct peer *replaced = e->last_leader != leader ? local_peer(my, e->last_leader) : NULL;
    e->last_leader = leader;
    if (replaced == NULL)
        return;
    replaced->replaced = true;
    if (my->now - replaced->delays.at_ns < my->config.election_ns)
        delays_observe(&my->pauses, &my->config, my->now,
                       my->config.heartbeat_ns + replaced->delays.longest_ns);
}

/* A leader that may be blocked by a slow entry is not suspected before this time; 0: any time. */
static uint64_t excused_until(const struct election *e, const struct local *my)
{
    const struct peer *leader = local_peer(my, e->leader);
    if (leader == NULL || leader->excused_ns == 0 || e->suspected)
        return 0;
    return leader->excused_ns + my->config.election_ns;
}

/* Is this member the best successor of its leader, according to the host? */
static bool is_favoured(const struct election *e, const struct local *my)
{
    const struct peer *leader = local_peer(my, e->leader);
    member_set rivals = my->voters & ~(leader != NULL ? peer_bit(leader) : 0);
    return (my->better & rivals) == 0 && (my->worse & rivals) != 0;
}

/* When a follower asks for an election. A delay that it measures meanwhile postpones that. */
static uint64_t campaign_time(const struct election *e, const struct local *my)
{
    uint64_t timeout = e->watching ? patience(e, my) : my->config.election_ns;
    uint64_t excused = excused_until(e, my);
    uint64_t at = e->campaign_at;
    if (timeout != my->config.election_ns || (e->watching && is_favoured(e, my)))
        at = min_u64(at, e->leader_heard_ns + timeout + e->jitter_ns / 20);
    return excused > at ? excused + e->jitter_ns : at;
}

/* How long a pre-vote, or an election and its announcement, may take: two round trips, plus an
 * allowance for timers and disks. */
static uint64_t candidacy(const struct local *my)
{
    return 2 * my->config.heartbeat_ns + 2 * peers_round_trip(my);
}

void election_yield(struct election *e, const struct local *my)
{
    uint64_t delay =
        my->config.heartbeat_ns + 2 * peers_round_trip(my) + election_delay(e, my, 0, 100);
    e->campaign_at = max_u64(campaign_time(e, my), my->now + delay);
    e->watching = false;
}

bool election_prefers(const struct local *my, const struct peer *peer)
{
    if (((my->better | my->worse) & peer_bit(peer)) != 0)
        return (my->better & peer_bit(peer)) != 0;
    return peer->node > my->config.self;
}

static void within(struct election *e, const struct local *my, uint64_t delay)
{
    e->campaign_at = min_u64(e->campaign_at, my->now + delay);
}

void election_hurry(struct election *e, const struct local *my)
{
    within(e, my, election_delay(e, my, 3, 30));
}

void election_retry(struct election *e, const struct local *my, bool at_once)
{
    e->backoff = 0;
    within(e, my, at_once ? election_delay(e, my, 3, 30) : election_delay(e, my, 50, 100));
}

void election_wait_for_leader(struct election *e, const struct local *my)
{
    draw_jitter(e, my);
    e->watching = false;
    e->campaign_at = my->now + my->config.election_ns + e->jitter_ns;
}

void election_back_off(struct election *e, const struct local *my)
{
    uint64_t base = (my->config.heartbeat_ns / 2) << e->backoff;
    e->watching = false;
    e->campaign_at = my->now + base + prng_below(&e->prng, base + 1);
    if (e->backoff < BACKOFF_MAX)
        e->backoff++;
}

/* --- Following a leader ----------------------------------------------------------------------- */

bool election_leader_is_fresh(const struct election *e, const struct local *my)
{
    if (e->phase >= PHASE_TAKING_OVER)
        return true;
    return e->leader != NODE_NONE && !e->suspected &&
           (my->now - e->leader_heard_ns < patience(e, my) || my->now < excused_until(e, my));
}

void election_follow(struct election *e, struct local *my, uint16_t leader)
{
    ensure(e->phase == PHASE_FOLLOWING);
    if (e->leader != leader) {
        draw_jitter(e, my);
        note_leader(e, my, leader);
        e->following_ns = my->now;
    }
    e->watching = my->config.adaptive;
    e->leader = leader;
    e->suspected = false;
    e->backoff = 0;
    e->yields_until = 0;
    e->leader_heard_ns = my->now;
    e->campaign_at = my->now + my->config.election_ns + e->jitter_ns;
}

void election_on_heard(struct election *e, struct local *my, uint16_t node)
{
    if (e->phase == PHASE_FOLLOWING && e->leader == node && !e->suspected)
        election_follow(e, my, node);
}

bool election_leader_is_sending(const struct election *e, const struct local *my)
{
    const struct peer *leader = local_peer(my, e->leader);
    return leader != NULL && peer_arriving(my, leader);
}

void election_prolong(struct election *e, const struct local *my, uint16_t node)
{
    const struct peer *sender = local_peer(my, node);
    if (e->phase == PHASE_CANDIDATE && sender != NULL && sender->hears_us)
        e->deadline = my->now + my->config.election_ns;
}

void election_suspect(struct election *e, const struct local *my)
{
    e->suspected = true;
    election_hurry(e, my);
}

void election_on_down(struct election *e, const struct local *my, uint16_t node, uint16_t supported)
{
    if (e->phase == PHASE_FOLLOWING &&
        (e->leader == node || (e->leader == NODE_NONE && supported == node)))
        election_suspect(e, my);
}

void election_support(struct election *e, const struct local *my)
{
    if (e->leader != NODE_NONE)
        return;
    election_wait_for_leader(e, my);
    e->promised_ns = my->now;
}

bool election_supports(const struct election *e, const struct local *my, uint16_t node)
{
    int index = configuration_index(my->config.configuration, node);
    return index >= 0 && !my->peers[index].down && e->promised_ns != 0 &&
           my->now - e->promised_ns < candidacy(my);
}

void election_step_down(struct election *e, struct local *my)
{
    my->counters.ballots_burned += e->phase == PHASE_CANDIDATE;
    e->phase = PHASE_FOLLOWING;
    e->leader = NODE_NONE;
    e->watching = false;
    e->suspected = false;
    e->quorum_lost = false;
    e->transfer_to = NODE_NONE;
    e->undisputed = false;
}

bool election_ask(struct election *e, const struct local *my)
{
    ensure(e->phase == PHASE_FOLLOWING);
    e->watching = false;
    if (my->now < e->yields_until) {
        e->campaign_at = e->yields_until;
        return false;
    }
    if (!local_suffice(my, peers_connected(my))) {
        e->campaign_at = my->now + election_delay(e, my, 50, 100);
        return false;
    }
    e->phase = PHASE_PRE_CANDIDATE;
    e->attempt++;
    e->deadline = my->now + candidacy(my);
    return true;
}

/* A member that granted the last leader a lease does not answer until it expires, so repeat several
 * times per lease. */
static uint64_t repeat_pause(const struct local *my)
{
    uint64_t pause = my->config.heartbeat_ns;
    uint64_t quarter = my->config.lease_ns / 4;
    return (quarter > 0 && quarter < pause ? quarter : pause) + peers_round_trip(my);
}

void election_campaign(struct election *e, struct local *my)
{
    e->phase = PHASE_CANDIDATE;
    e->deadline = my->now + my->config.election_ns;
    e->repeat_at = my->now + repeat_pause(my);
    e->slow_voter_until = my->now + SLOW_VOTER_TIMEOUTS * my->config.election_ns;
    my->counters.elections++;
}

bool election_undeclared(const struct election *e, const struct local *my)
{
    return e->phase == PHASE_CANDIDATE && e->ballot_lsn.value > my->durable.value;
}

bool election_repeat(struct election *e, const struct local *my)
{
    e->repeat_at = my->now + repeat_pause(my);
    bool undeclared = election_undeclared(e, my);
    if (undeclared || (my->now < e->slow_voter_until && peers_need_slow_disk(my, ~my->self)))
        e->deadline = my->now + my->config.election_ns;
    return !undeclared;
}

bool election_on_beat(struct election *e, struct local *my, struct peer *peer, bool hears_us)
{
    if (e->undisputed && e->phase == PHASE_CANDIDATE)
        e->repeat_at = my->now;
    peer->hears_us = hears_us;
    return !hears_us && peer_may_ping(my, peer);
}

void election_lead(struct election *e, struct local *my)
{
    note_leader(e, my, my->config.self);
    e->leader = NODE_NONE;
    e->backoff = 0;
    e->led_since_ns = my->now;
}

bool election_tick(struct election *e, const struct local *my)
{
    if (my->now < e->tick_at)
        return false;
    e->tick_at = my->now + my->config.heartbeat_ns;
    return true;
}

bool election_leader_tick(struct election *e, const struct local *my, member_set followers)
{
    bool followed =
        my->now - e->led_since_ns < my->config.election_ns || local_phase2(my, followers);
    bool again = e->quorum_lost;
    e->quorum_lost = !followed;
    if (e->transfer_to != NODE_NONE && my->now >= e->transfer_deadline)
        e->transfer_to = NODE_NONE;
    return followed || !again;
}

/* --- The clock ------------------------------------------------------------------------------- */

enum election_due election_due(const struct election *e, const struct local *my,
                               const struct read_lease *lease)
{
    switch (e->phase) {
    case PHASE_FOLLOWING:
        return my->now >= campaign_time(e, my) && read_lease_lets(lease, my->now, my->config.self)
                   ? ELECTION_CAMPAIGN
                   : ELECTION_NOTHING;
    case PHASE_PRE_CANDIDATE:
    case PHASE_CANDIDATE:
        if (my->now >= e->deadline && !election_undeclared(e, my))
            return ELECTION_GIVE_UP;
        return e->phase == PHASE_CANDIDATE && my->now >= e->repeat_at ? ELECTION_REPEAT
                                                                      : ELECTION_NOTHING;
    case PHASE_TAKING_OVER:
    case PHASE_LEADING:
        break;
    }
    return ELECTION_NOTHING;
}

uint64_t election_wake(const struct election *e, const struct local *my,
                       const struct read_lease *lease)
{
    uint64_t free_at = read_lease_free_at(lease, my->config.self);
    uint64_t wake = e->tick_at;
    if (my->again)
        return my->now;
    if (e->phase == PHASE_FOLLOWING)
        wake = min_u64(wake, max_u64(campaign_time(e, my), free_at));
    if (e->phase == PHASE_PRE_CANDIDATE && free_at > my->now)
        wake = min_u64(wake, free_at);
    if ((e->phase == PHASE_PRE_CANDIDATE || e->phase == PHASE_CANDIDATE) &&
        !election_undeclared(e, my))
        wake = min_u64(wake, e->deadline);
    if (e->phase == PHASE_CANDIDATE)
        wake = min_u64(wake, e->repeat_at);
    return wake;
}

/* --- Leadership transfer ---------------------------------------------------------------------- */

static uint16_t furthest(const struct local *my, const uint64_t progress[MEMBERS_MAX])
{
    const struct peer *best = NULL;
    peers_each (peer, my)
        if (peer_up(my, peer) && peer->hears_us && (my->voters & peer_bit(peer)) != 0 &&
            (best == NULL || progress[peer->index] > progress[best->index]))
            best = peer;
    return best == NULL ? NODE_NONE : best->node;
}

void election_transfer(struct election *e, const struct local *my, const struct read_lease *lease,
                       uint16_t node, const uint64_t progress[MEMBERS_MAX])
{
    if (node == NODE_NONE)
        node = furthest(my, progress);
    int index = configuration_index(my->config.configuration, node);
    if (index < 0 || (uint32_t)index == my->index)
        return;
    uint64_t free_at = read_lease_free_at(lease, node);
    e->transfer_to = node;
    e->transfer_at = free_at > my->now ? free_at : my->now;
    e->transfer_deadline = e->transfer_at + my->config.election_ns;
}

bool election_leaving(const struct election *e, const struct local *my,
                      const struct read_lease *lease)
{
    return e->transfer_to != NODE_NONE && read_lease_lets(lease, my->now, e->transfer_to);
}

const struct peer *election_successor(const struct election *e, const struct local *my)
{
    if (e->transfer_to == NODE_NONE || my->now < e->transfer_at)
        return NULL;
    int index = configuration_index(my->config.configuration, e->transfer_to);
    ensure(index >= 0);
    return &my->peers[index];
}

void election_transfer_sent(struct election *e, const struct local *my)
{
    e->transfer_at = my->now + my->config.heartbeat_ns;
    /* Any other leader would have to ask those who support the successor, and be refused. */
    if (local_phase1(my, my->self))
        e->yields_until = my->now + candidacy(my);
}

/* --- Reporting to the host -------------------------------------------------------------------- */

static enum role role_of(const struct election *e, bool ready)
{
    if (ready)
        return ROLE_LEADER;
    return e->phase >= PHASE_CANDIDATE ? ROLE_CANDIDATE : ROLE_FOLLOWER;
}

uint16_t election_leader(const struct election *e, const struct local *my, bool ready)
{
    return ready ? my->config.self : e->leader;
}

void election_emit_role(struct election *e, struct local *my, bool ready, struct ballot ballot,
                        struct effects *fx)
{
    enum role role = role_of(e, ready);
    uint16_t leader = election_leader(e, my, ready);
    bool ballot_matters = leader != NODE_NONE || role == ROLE_CANDIDATE;
    if (role == e->host_role && leader == e->host_leader &&
        (!ballot_matters || ballot_compare(ballot, e->host_ballot) == 0))
        return;
    /* Hearing a suspected leader again is no change. */
    if (leader != NODE_NONE &&
        (leader != e->counted_leader || ballot_compare(ballot, e->counted_ballot) != 0)) {
        my->counters.leader_changes++;
        e->counted_leader = leader;
        e->counted_ballot = ballot;
    }
    e->host_role = role;
    e->host_leader = leader;
    e->host_ballot = ballot;
    effects_role(fx, role, leader, ballot);
}

void election_status(const struct election *e, const struct local *my, bool ready,
                     struct engine_status *ret_status)
{
    local_status(my, ret_status);
    ret_status->role = role_of(e, ready);
    ret_status->leader = election_leader(e, my, ready);
}

/* --- Fingerprint ----------------------------------------------------------------------------- */

uint64_t election_fold(const struct election *e, const struct local *my, uint64_t hash)
{
    hash = FOLD(hash, e->campaign_at <= e->tick_at, e->deadline <= e->tick_at,
                e->repeat_at <= e->tick_at, my->now - e->leader_heard_ns < my->config.election_ns,
                local_passed(my, e->promised_ns, candidacy(my)));
    if (e->phase >= PHASE_TAKING_OVER)
        hash = FOLD(hash, local_passed(my, e->led_since_ns, my->config.election_ns), e->quorum_lost,
                    e->transfer_to, my->now >= e->transfer_at, my->now >= e->transfer_deadline);
    return FOLD(hash, e->phase, e->leader, e->suspected, e->host_role, e->host_leader, e->attempt,
                my->now < e->yields_until);
}
