/* Maintains struct local (local.h): quorum tests, peer liveness, round-trip times, allowances for
 * slow applies, and the timing of fetches. */
#include "consensus/shared/local.h"

/* Bulk work stops when only this many effects are free, to leave space for the rest of the step. */
#define EFFECTS_RESERVE 256
#define ROUND_TRIPS_A_LEASE 4

void local_init(struct local *my, const struct engine_config *config)
{
    int index = configuration_index(config->configuration, config->self);
    ensure(index >= 0);
    ensure(config->window_slots > 0);
    ensure(config->heartbeat_ns > 0);
    ensure(config->election_ns >= config->heartbeat_ns);
    memset(my, 0, sizeof *my);
    my->config = *config;
    my->lease_ns = config->lease_ns;
    my->index = (uint32_t)index;
    my->self = (member_set)1 << index;
    my->everybody = configuration_all(config->configuration);
    my->voters = configuration_voters(config->configuration);
    my->observes = (my->voters & my->self) == 0;
    for (uint32_t i = 0; i < config->configuration->count; i++)
        my->peers[i] = (struct peer){.node = config->configuration->members[i].node, .index = i};
}

uint64_t local_alive(const struct local *my)
{
    return my->config.alive_ns != 0 ? my->config.alive_ns : my->now;
}

struct peer *local_peer(const struct local *my, uint16_t node)
{
    int index = configuration_index(my->config.configuration, node);
    return index < 0 || (uint32_t)index == my->index ? NULL : (struct peer *)&my->peers[index];
}

bool local_phase1(const struct local *my, member_set set)
{
    return quorum_phase1(&my->config.configuration->quorums, set);
}

bool local_phase2(const struct local *my, member_set set)
{
    return quorum_phase2(&my->config.configuration->quorums, set);
}

bool local_suffice(const struct local *my, member_set set)
{
    return local_phase1(my, set) && local_phase2(my, set);
}

uint64_t local_quorum_slot(const struct local *my, const uint64_t held[MEMBERS_MAX])
{
    uint32_t count = my->config.configuration->count;
    uint64_t best = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (held[i] <= best)
            continue;
        member_set holders = 0;
        for (uint32_t k = 0; k < count; k++)
            holders |= (member_set)(held[k] >= held[i]) << k;
        if (local_phase2(my, holders))
            best = held[i];
    }
    return best;
}

void local_told(struct local *my, uint64_t upto)
{
    my->told_upto = max_u64(my->told_upto, upto);
}

bool local_may_add(struct local *my, const struct effects *fx)
{
    if (EFFECTS_MAX - fx->count > EFFECTS_RESERVE &&
        EFFECTS_HEADERS_MAX - fx->headers_used > (size_t)EFFECTS_RESERVE * HEADER_SIZE_MAX)
        return true;
    my->again = true;
    return false;
}

uint64_t local_lease_for(const struct local *my, uint64_t round_trip_ns)
{
    uint64_t unit = my->config.lease_ns;
    if (my->config.lease_max_ns == 0 || unit == 0)
        return unit;
    uint64_t length = (ROUND_TRIPS_A_LEASE * round_trip_ns + unit - 1) / unit * unit;
    return max_u64(unit, min_u64(length, min_u64(my->config.lease_max_ns, my->config.election_ns)));
}

void peer_set_lease_scope(struct peer *peer, struct blob *scope)
{
    blob_keep(scope);
    blob_drop(peer->lease_scope);
    peer->lease_scope = scope;
}

void local_release(struct local *my)
{
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        peer_set_lease_scope(&my->peers[i], NULL);
}

void peer_asks_for_lease(const struct local *my, struct peer *peer, uint64_t length_ns)
{
    if (length_ns == 0 || length_ns > my->config.lease_max_ns)
        return;
    peer->lease_ns = length_ns;
    peer->lease_asked_ns = my->now;
}

/* The round trip to the nearest live members that can confirm a read round; 0 if there are none. */
static uint64_t confirmation_distance(const struct local *my)
{
    uint64_t nearest = TIME_NEVER;
    for (const struct peer *farthest = peer_next(my, NULL); farthest != NULL;
         farthest = peer_next(my, farthest)) {
        member_set others = my->everybody & ~my->self;
        peers_each (peer, my)
            if (peer_up(my, peer) && peer->distance_ns <= farthest->distance_ns)
                others &= ~peer_bit(peer);
        if (!local_phase1(my, others))
            nearest = min_u64(nearest, farthest->distance_ns);
    }
    return nearest != TIME_NEVER ? nearest : 0;
}

/* What the peers have recently asked for, and what this member needs to hold a lease as leader. */
static uint64_t lease_wanted(const struct local *my)
{
    uint64_t asked = 0;
    peers_each (peer, my)
        if (!local_passed(my, peer->lease_asked_ns, my->config.election_ns))
            asked = max_u64(asked, peer->lease_ns);
    bool reads = my->config.lease_reads || my->config.local_reads;
    if (my->config.lease_max_ns == 0 || (asked == 0 && !reads))
        return 0;
    bool near = local_lease_for(my, peers_distance(my)) == my->config.lease_ns;
    return max_u64(asked, local_lease_for(my, near ? 0 : confirmation_distance(my)));
}

void local_status(const struct local *my, struct engine_status *ret_status)
{
    ret_status->lease_wanted_ns = lease_wanted(my);
    ret_status->forgot = my->nonvoting;
    ret_status->counters = my->counters;
    ret_status->peers_count = 0;
    peers_each (peer, my)
        ret_status->peers[ret_status->peers_count++] = (struct engine_peer){
            .node = peer->node,
            .up = peer_up(my, peer),
            .reads_locally = !local_passed(my, peer->reads_locally_ns, my->config.election_ns),
            .delivered_upto = peer->delivered_upto,
            .heard_ns = peer->heard_ns,
            .round_trip_ns = peer->round_trip_ns};
}

/* --- Peers ----------------------------------------------------------------------------------- */

struct peer *peer_next(const struct local *my, const struct peer *last)
{
    uint32_t index = last == NULL ? 0 : last->index + 1;
    if (index == my->index)
        index++;
    return index < my->config.configuration->count ? (struct peer *)&my->peers[index] : NULL;
}

/* Drops the allowances of the slots that the peer has applied. Only the others still excuse it. */
static void peer_applied(const struct local *my, struct peer *peer, uint64_t upto)
{
    uint64_t left_ns = 0;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < peer->allowances_count; i++) {
        if (peer->allowances[i].slot <= upto)
            continue;
        left_ns += peer->allowances[i].ns;
        peer->allowances[kept++] = peer->allowances[i];
    }
    peer->allowances_count = kept;
    peer->applied_upto = upto;
    peer->excused_ns = kept == 0 ? 0 : min_u64(peer->excused_ns, my->now + left_ns);
}

static void peer_allow(struct peer *peer, const struct slow_entry *slow, uint64_t now)
{
    if (peer->allowances_count < ALLOWANCES_MAX)
        peer->allowances[peer->allowances_count++] = (struct allowance){0};
    struct allowance *newest = &peer->allowances[peer->allowances_count - 1];
    newest->slot = max_u64(newest->slot, slow->slot);
    newest->ns = min_u64(newest->ns + slow->allowance_ns, SLOW_SILENCE_MAX_NS);
    uint64_t until = max_u64(peer->excused_ns, now) + slow->allowance_ns;
    peer->excused_ns = min_u64(until, peer->heard_ns + SLOW_SILENCE_MAX_NS);
}

void peer_heard(struct local *my, struct peer *peer, uint64_t delivered_upto, bool state)
{
    /* A gap that spans a stall of this member may be this member's own. */
    if (!peer->gap_ignored && peer->heard_ns != 0 && peer->heard_ns >= my->resumed_ns)
        delays_observe(peer->replaced ? &my->pauses : &peer->delays, &my->config, my->now,
                       my->now - peer->heard_ns);
    peer->heard_ns = my->now;
    peer->down = peer->gap_ignored = peer->replaced = false;
    if (state || delivered_upto > peer->delivered_upto)
        peer->delivered_upto = delivered_upto;
    /* Other messages may be sent between the delivery of a slot and its apply. */
    if (state)
        peer_applied(my, peer, delivered_upto);
}

void peer_ignore_gap(struct peer *peer)
{
    peer->gap_ignored = true;
    peer->stamp = 0;
}

/* Every member wakes once per heartbeat interval. The quarter allows for the timer's precision. */
void local_advance(struct local *my, uint64_t now)
{
    if (my->started && now > my->now + my->config.heartbeat_ns + my->config.heartbeat_ns / 4)
        my->resumed_ns = now;
    my->now = max_u64(my->now, now);
}

void peers_excuse(struct local *my, const struct slow_entry *slow, uint64_t now)
{
    peers_each (peer, my) {
        if (!peer_up(my, peer))
            continue;
        if (peer->applied_upto < slow->slot)
            peer_allow(peer, slow, now);
        if (slow->blocked)
            peer->excused_ns = max_u64(peer->excused_ns, now);
    }
}

uint64_t peers_excused_silence(const struct local *my)
{
    uint64_t longest = 0;
    peers_each (peer, my)
        if (peer->excused_ns > my->now)
            longest = max_u64(longest, peer->excused_ns - peer->heard_ns);
    return longest;
}

bool peer_hears(const struct local *my, const struct peer *peer)
{
    return peer->heard_ns != 0 &&
           my->now < max_u64(peer->heard_ns, peer->excused_ns) + my->config.election_ns;
}

bool peer_up(const struct local *my, const struct peer *peer)
{
    return !peer->down && peer_hears(my, peer);
}

void peer_on_backlog(const struct local *my, struct peer *peer)
{
    if (local_passed(my, peer->backlog_ns, 2 * my->config.heartbeat_ns))
        peer->backlog_began_ns = my->now;
    peer->backlog_ns = my->now;
}

/* After a long backlog the buffers along the path are full, and need time to drain too. A proxy
 * can buffer any amount, which only the receiver sees. 4 heartbeats leave time for a report. */
bool peer_backlogged(const struct local *my, const struct peer *peer)
{
    uint64_t drain = min_u64(peer->backlog_ns - peer->backlog_began_ns, my->config.election_ns);
    return !local_passed(my, peer->backlog_ns,
                         4 * my->config.heartbeat_ns + peer->round_trip_ns + drain);
}

bool peer_arriving(const struct local *my, const struct peer *peer)
{
    return !local_passed(my, peer->arriving_ns, 2 * my->config.heartbeat_ns);
}

member_set peers_connected(const struct local *my)
{
    member_set set = my->self;
    peers_each (peer, my)
        if (peer_up(my, peer) && peer->hears_us)
            set |= peer_bit(peer);
    return set;
}

bool peers_need_slow_disk(const struct local *my, member_set among)
{
    if ((my->slow_disks & among) == 0)
        return false;
    member_set connected = peers_connected(my);
    return local_suffice(my, connected) &&
           !local_suffice(my, connected & ~(my->slow_disks & among));
}

bool peer_may_ping(struct local *my, struct peer *peer)
{
    if (my->now - peer->pinged_ns < my->config.heartbeat_ns / 4)
        return false;
    peer->pinged_ns = my->now;
    return true;
}

uint64_t peer_echo(const struct local *my, const struct peer *peer)
{
    return peer->stamp != 0 ? peer->stamp + (my->now - peer->stamp_ns) : 0;
}

void peer_measure(struct local *my, struct peer *peer, uint64_t stamp, uint64_t echo)
{
    /* Only the peer's own clock shows whether it stalled at the same time as this member. */
    if (peer->stamp != 0 && stamp > peer->stamp && peer->stamp_ns < my->resumed_ns)
        delays_observe(&peer->delays, &my->config, my->now, stamp - peer->stamp);
    peer->stamp = stamp;
    peer->stamp_ns = my->now;
    if (echo == 0 || echo > my->now)
        return;
    uint64_t sample = my->now - echo;
    if (sample > my->config.election_ns)
        return; /* an echo from before a restart */
    peer->round_trip_ns =
        peer->round_trip_ns == 0 ? sample + 1 : (peer->round_trip_ns * 7 + sample) / 8 + 1;
    peer->distance_ns = min_u64(sample, peer->round_trip_ns);
}

uint64_t peers_round_trip(const struct local *my)
{
    uint64_t longest = 0;
    peers_each (peer, my)
        if (peer_up(my, peer) && peer->round_trip_ns > longest)
            longest = peer->round_trip_ns;
    return longest;
}

uint64_t peers_distance(const struct local *my)
{
    uint64_t longest = 0;
    peers_each (peer, my)
        if (peer_up(my, peer))
            longest = max_u64(longest, peer->distance_ns);
    return longest;
}

/* --- Fingerprint ----------------------------------------------------------------------------- */

bool local_passed(const struct local *my, uint64_t since, uint64_t duration)
{
    return since == 0 || my->now - since >= duration;
}

uint64_t fold_ballot(uint64_t hash, struct ballot ballot)
{
    return FOLD(hash, ballot.round, ballot.node, ballot.kind);
}

uint64_t fold_entry(uint64_t hash, const struct blob *entry)
{
    return hash_bytes(hash_fold(hash, entry != NULL), blob_bytes(entry));
}

uint64_t local_fold_lsn(const struct local *my, uint64_t hash, struct lsn lsn)
{
    return hash_fold(hash, lsn.value > my->durable.value ? lsn.value - my->durable.value : 0);
}

uint64_t local_fold(const struct local *my, uint64_t hash)
{
    hash = hash_fold(hash, (uint64_t)my->index << 3 | (uint64_t)my->started << 2 |
                               (uint64_t)my->nonvoting << 1 | (uint64_t)my->again);
    for (uint32_t i = 0; i < my->config.configuration->count; i++) {
        const struct peer *peer = &my->peers[i];
        uint64_t flags = (uint64_t)peer->down | (uint64_t)peer->hears_us << 1;
        flags |= (uint64_t)local_passed(my, peer->heard_ns, my->config.election_ns) << 2;
        flags |= (uint64_t)local_passed(my, peer->pinged_ns, my->config.heartbeat_ns / 4) << 3;
        flags |= (uint64_t)(peer->pinged_ns == my->now) << 4;
        hash = FOLD(hash, flags, peer->delivered_upto);
    }
    return hash;
}

/* --- Fetching missing slots ------------------------------------------------------------------- */

static bool anybody_has(const struct local *my, uint64_t slot)
{
    peers_each (peer, my)
        if (peer->delivered_upto >= slot && peer_up(my, peer))
            return true;
    return false;
}

void missing_ask(struct missing *missing, const struct local *my, uint64_t upto, struct effects *fx)
{
    if (!anybody_has(my, upto + 1))
        return;
    missing->asked_ns = my->now;
    missing->asked_upto = upto;
    effects_fetch(fx, upto + 1);
}

bool missing_asked(const struct missing *missing, const struct local *my)
{
    return !local_passed(my, missing->asked_ns, my->config.heartbeat_ns / (my->nonvoting ? 16 : 1));
}

/* Data is arriving from a peer whose messages do not show the slot as delivered yet. The entry may
 * be among that data, so fetching it would send it twice. From a sick peer, data may be arriving
 * forever. */
static bool may_be_arriving(const struct local *my, uint64_t slot)
{
    peers_each (peer, my)
        if (peer->delivered_upto < slot && peer_arriving(my, peer) &&
            (my->sick >> peer->index & 1) == 0)
            return true;
    return false;
}

void missing_tick(struct missing *missing, const struct local *my, uint64_t upto,
                  struct effects *fx)
{
    bool stuck = upto == missing->ticked_upto && !may_be_arriving(my, upto + 1);
    missing->ticked_upto = upto;
    if (stuck && !my->again && my->now - missing->asked_ns >= my->config.heartbeat_ns / 2)
        missing_ask(missing, my, upto, fx);
}

bool missing_more(struct missing *missing, const struct local *my, uint64_t upto)
{
    bool more = missing->arriving && !my->again && upto > missing->asked_upto;
    missing->arriving = false;
    return more;
}

uint64_t missing_fold(const struct missing *missing, const struct local *my, uint64_t hash)
{
    return FOLD(hash, missing->arriving, missing->asked_upto, missing->ticked_upto,
                local_passed(my, missing->asked_ns, my->config.heartbeat_ns / 2),
                local_passed(my, missing->asked_ns, my->config.heartbeat_ns));
}
